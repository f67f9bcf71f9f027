//! The entities that quotas apply to.

use core::fmt;
use core::net::IpAddr;

use ringmain_wire::native::quotas::QuotaSubject;

/// Maximum length of a name in an entity, in bytes.
pub(super) const NAME_BYTES_MAX: usize = 1_024;

/// An attribute that identifies a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The authenticated user.
    User,
    /// The client id.
    Client,
    /// The client's address.
    Address,
}

impl Subject {
    /// All subjects.
    pub const ALL: [Self; 3] = [Self::User, Self::Client, Self::Address];

    /// Returns Kafka's name for this entity type.
    pub const fn word(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Client => "client-id",
            Self::Address => "ip",
        }
    }

    /// Parses Kafka's name for an entity type.
    pub fn of_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|subject| subject.word() == word)
    }
}

/// The name in one part of an entity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    /// A specific name.
    Is(String),
    /// The default, for every name without a quota of its own.
    Default,
}

impl Name {
    /// Converts from the wire format, where `None` means the default.
    pub fn of(text: Option<&str>) -> Self {
        text.map_or(Self::Default, |text| Self::Is(text.to_owned()))
    }

    /// Converts to the wire format.
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Is(text) => Some(text),
            Self::Default => None,
        }
    }
}

/// A user, a client id, both, or an address.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entity {
    pub(super) address: Option<Name>,
    pub(super) user: Option<Name>,
    pub(super) client: Option<Name>,
}

impl Entity {
    /// Builds an entity from its types and names.
    ///
    /// # Errors
    /// Returns why the entity is invalid, with Kafka's message where there is one.
    pub fn parse<'a>(parts: impl IntoIterator<Item = (&'a str, Option<&'a str>)>) -> Result<Self, String> {
        let mut entity = Self::default();
        for (kind, name) in parts {
            let subject = Subject::of_word(kind)
                .ok_or_else(|| format!("Unhandled client quota entity type: {kind:.100}"))?;
            let position = match subject {
                Subject::User => &mut entity.user,
                Subject::Client => &mut entity.client,
                Subject::Address => &mut entity.address,
            };
            if position.replace(checked(subject, name)?).is_some() {
                return Err(format!("Invalid client quota entity, duplicate entity entry {kind}"));
            }
        }
        match (entity.address.is_some(), entity.user.is_some() || entity.client.is_some()) {
            (false, false) => Err("Invalid empty client quota entity".to_owned()),
            (true, true) => Err(
                "Invalid quota entity combination, IP entity should not be combined with User or ClientId"
                    .to_owned(),
            ),
            _ => Ok(entity),
        }
    }

    /// Returns the entity's name for `subject`, if it has one.
    pub const fn name(&self, subject: Subject) -> Option<&Name> {
        match subject {
            Subject::User => self.user.as_ref(),
            Subject::Client => self.client.as_ref(),
            Subject::Address => self.address.as_ref(),
        }
    }

    /// Iterates over the entity's subjects and names.
    pub fn parts(&self) -> impl Iterator<Item = (Subject, &Name)> {
        Subject::ALL.into_iter().filter_map(|subject| Some((subject, self.name(subject)?)))
    }

    /// Returns the entity's parts in the format of the native protocol.
    pub fn subjects(&self) -> Vec<QuotaSubject> {
        let subject = |(subject, name): (Subject, &Name)| QuotaSubject {
            kind: subject.word().to_owned(),
            name: name.text().map(str::to_owned),
        };
        self.parts().map(subject).collect()
    }
}

/// Validates a name. An address is normalized to the form that connections report.
fn checked(subject: Subject, name: Option<&str>) -> Result<Name, String> {
    let (kind, Some(name)) = (subject.word(), name) else { return Ok(Name::Default) };
    if name.is_empty() {
        return Err(format!("Empty {kind} not supported"));
    }
    if name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
        return Err(format!("a {kind} has at most {NAME_BYTES_MAX} bytes, and no control characters"));
    }
    if subject != Subject::Address {
        return Ok(Name::Is(name.to_owned()));
    }
    match name.parse::<IpAddr>() {
        Ok(address) => Ok(Name::Is(address.to_canonical().to_string())),
        Err(_) => Err(format!("{name:?} is not an IP address; host names and networks are not supported")),
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (subject, name)) in self.parts().enumerate() {
            out.write_str(if index == 0 { "" } else { " with " })?;
            match name {
                Name::Is(name) => write!(out, "{} {name:?}", subject.word())?,
                Name::Default => write!(out, "the default {}", subject.word())?,
            }
        }
        Ok(())
    }
}
