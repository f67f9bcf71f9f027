//! Decides whether the topic that a redrive writes to can take a letter without harm.
//!
//! A letter is an old record. Where the latest record of a key is its value, it would bring an old value back, and where writers must state
//! a condition, it would repeat an event that nobody has decided on. Such jobs run from another topic.

use std::collections::BTreeMap;

use ringmain_access::permissions::Operation;
use ringmain_client::{Client, ClientError, Record};
use ringmain_metadata::config::keyed::{APPEND_CONDITIONS, Conditions};
use ringmain_metadata::config::{ACL_INHERIT_FROM, ENCRYPTION, READ_ONLY, SettingsInForce};
use ringmain_wire::native::mirror::{MirrorRequest, TopicState};
use ringmain_wire::native::permissions::AuthorizedOperationsRequest;

use super::redrive::{Redrive, Targets, Topic};

/// The topics that a run writes to, by name.
pub(super) type Destinations = BTreeMap<String, Destination>;

/// A topic that gets letters.
pub(super) struct Destination {
    pub(super) topic: Topic,
    settings: SettingsInForce,
    /// The user may not see its settings, so `settings` has the defaults.
    is_hidden: bool,
    /// The mirror that it follows. Only a dry run asks, since any other gets the broker's refusal.
    mirror: Option<String>,
}

/// Describes the topic that the request names for all letters, or else the jobs' own.
pub(super) async fn describe(
    client: &Client,
    request: &Redrive<'_>,
    targets: &Targets,
) -> Result<Destinations, ClientError> {
    let mut topics = targets.clone();
    if let Some(to) = request.to {
        topics.retain(|name, _| name == to);
        if topics.is_empty() {
            client.refreshed_topic(to).await?;
            topics.insert(to.to_owned(), Topic::describe(client, to).await?);
        }
    }
    let mut mirrors = Vec::new();
    if request.dry_run {
        match client.mirror(MirrorRequest::Status(None)).await {
            Err(error) if error.is_not_permitted() => {}
            status => mirrors = status?,
        }
    }
    let mut destinations = Destinations::new();
    for (name, topic) in topics {
        let rights = AuthorizedOperationsRequest { topic: Some(name.clone()), group: None };
        let rights = client.authorized_operations(rights).await?;
        let mirror = mirrors.iter().find(|mirror| {
            mirror.topics.iter().any(|it| it.name == name && it.state == TopicState::Mirroring)
        });
        let destination = Destination {
            settings: SettingsInForce::of(&topic.settings),
            is_hidden: rights.is_restricted
                && !rights.topic.contains(&Operation::DescribeConfigs.to_string()),
            mirror: mirror.map(|it| it.name.clone()),
            topic,
        };
        destinations.insert(name, destination);
    }
    Ok(destinations)
}

impl Destination {
    /// Returns the size up to which a batch fits, whatever its framing adds.
    pub(super) const fn safe_batch_bytes(&self) -> usize {
        self.settings.records.max_message_bytes as usize / 2
    }

    /// Returns whether only the broker can tell if it takes a letter of this size.
    pub(super) fn may_refuse(&self, bytes: usize) -> bool {
        let validation = self.settings.validation;
        self.is_hidden || bytes > self.safe_batch_bytes() || validation.is_used() && !validation.is_trial
    }

    /// Returns why it must not get a letter of the topic `origin`, and what to do instead.
    pub(super) fn obstacle(
        &self,
        letter: &Record,
        (origin, source): (&str, &Topic),
        request: &Redrive<'_>,
    ) -> Option<String> {
        let (name, settings) = (request.to.unwrap_or(origin), &self.settings);
        let is_protected = name == origin
            || self.topic.originals().any(|it| it == origin)
                && (self.topic.is_encrypted() || !source.is_encrypted());
        let cause = if let Some(mirror) = &self.mirror {
            return Some(format!("{name} follows another cluster until `ringmain mirror promote {mirror}`"));
        } else if settings.is_read_only {
            return Some(format!(
                "{name} has {READ_ONLY}=true; after a failover, redrive on the promoted cluster, and otherwise unset that"
            ));
        } else if !is_protected && !request.unprotected {
            format!("{name} must inherit the ACLs of {origin}, and be encrypted if that is")
        } else if settings.keys.conditions == Conditions::Required {
            format!("{name} has {APPEND_CONDITIONS}=required, and a letter has no condition")
        } else if settings.is_compacted() && letter.key.is_none() {
            format!("{name} is compacted, and the letter has no key")
        } else if request.to.is_some() {
            return None;
        } else if self.is_hidden {
            return Some(format!(
                "seeing whether it would replace a value in {name} needs `describe-configs` on that topic; --to {name} sends it anyway"
            ));
        } else if letter.key.is_some() && (settings.is_compacted() || settings.keys.has_index) {
            format!("it would replace the latest value of its key in {name}, which only --to {name} allows")
        } else {
            return None;
        };
        Some(format!("{cause}; {}", detour(origin, source)))
    }
}

/// Says how to run the jobs of the topic `origin` without writing to it.
pub(super) fn detour(origin: &str, source: &Topic) -> String {
    let encryption = if source.is_encrypted() { format!(" --config {ENCRYPTION}=on") } else { String::new() };
    format!(
        "run the job from another topic: enter `ringmain topic create {origin}.retries --config {ACL_INHERIT_FROM}={origin}{encryption}`, \
         subscribe the workers to that too, and redrive with --to {origin}.retries"
    )
}
