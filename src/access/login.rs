//! Logins: what a client and the broker say to each other until it is known who the client is. The protocols carry the messages.

use core::fmt;
use core::time::Duration;
use std::sync::Arc;

use ringmain_client::scram::{Mechanism, Nonces};

use super::certificates::UserRules;
use super::plain::PlainLogin;
use super::scram::{Challenge, Credentials, Opening, Refusal};
use super::throttle::LoginThrottle;
use super::users::Users;
use super::vouching::Voucher;

/// Who has to log in, from the most lenient mode to the strictest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Demand {
    /// Nobody can.
    #[default]
    Off,
    /// Whoever wants to.
    Optional,
    /// Everybody, before anything else.
    Required,
}

impl Demand {
    /// The value of `--auth`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Optional => "optional",
            Self::Required => "required",
        }
    }

    /// The mode that `as u8` gives this number for. One that this release does not know counts as the strictest.
    pub const fn of_number(number: u8) -> Self {
        match number {
            0 => Self::Off,
            1 => Self::Optional,
            _ => Self::Required,
        }
    }
}

/// How a client wants to log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// Without showing the password.
    Scram(Mechanism),
    /// With the password as it is.
    Plain,
}

/// Longest message of a login, in bytes.
const MESSAGE_BYTES_MAX: usize = 16 * 1024;
/// SASL's name of showing the password.
const PLAIN: &str = "PLAIN";

impl Way {
    /// The ways that are offered, with SASL's names. A password is only taken as it is where nobody else can read it.
    pub fn offered(is_encrypted: bool) -> impl Iterator<Item = (&'static str, Self)> {
        let scram = Mechanism::ALL.into_iter().map(|mechanism| (mechanism.name(), Self::Scram(mechanism)));
        scram.chain(is_encrypted.then_some((PLAIN, Self::Plain)))
    }

    /// SASL's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Scram(mechanism) => mechanism.name(),
            Self::Plain => PLAIN,
        }
    }
}

/// What a shard needs for logins.
#[derive(Debug)]
pub struct Logins {
    /// The mode in force: that of the cluster. It changes while the node runs.
    pub demand: Demand,
    /// The `--auth` of this node.
    pub configured: Demand,
    /// The node runs with `--auth-bypass`: it enforces no mode.
    pub is_bypassed: bool,
    /// The source of SCRAM nonces.
    pub nonces: Nonces,
    /// Who clients are that show a certificate; none where nobody is asked for one.
    pub certificates: Option<UserRules>,
    /// After this time Kafka clients have to log in again; never, without it.
    pub lifetime: Option<Duration>,
    /// What the gateway of this node has, if it has one.
    pub voucher: Option<Voucher>,
    /// Shared with the other shards and the gateway through the voucher.
    pub throttle: Arc<LoginThrottle>,
}

impl Logins {
    /// `secret` has to be new with each start, and different on each shard.
    pub fn new(demand: Demand, secret: &[u8; 32]) -> Self {
        Self {
            demand,
            configured: demand,
            is_bypassed: false,
            nonces: Nonces::new(secret),
            certificates: None,
            lifetime: None,
            voucher: None,
            throttle: Arc::default(),
        }
    }

    /// The same; encrypted clients are asked for certificates, which say by these rules who they are.
    pub fn with_certificates(self, rules: Option<UserRules>) -> Self {
        Self { certificates: rules, ..self }
    }

    /// The same; Kafka clients have to log in again after this time.
    pub fn with_lifetime(self, lifetime: Option<Duration>) -> Self {
        Self { lifetime, ..self }
    }

    /// With `--auth-bypass` set to `is_bypassed`.
    pub fn with_bypass(self, is_bypassed: bool) -> Self {
        Self { is_bypassed, ..self }
    }

    /// The same where whoever has `voucher` speaks for others.
    pub fn with_voucher(self, voucher: Voucher) -> Self {
        Self { throttle: Arc::clone(&voucher.throttle), voucher: Some(voucher), ..self }
    }
}

impl Default for Logins {
    /// For a node where nobody logs in.
    fn default() -> Self {
        Self::new(Demand::Off, &[0; 32])
    }
}

/// How far a client has come with its login.
#[derive(Debug, Default)]
pub enum Login {
    /// It has said nothing of one.
    #[default]
    None,
    /// It has said how.
    Begun(Way),
    /// It has to prove that it knows the password.
    Challenged(Mechanism, Arc<str>, Box<(Challenge, Credentials)>),
    /// Its password is being checked.
    Checking(Arc<str>, Credentials),
}

/// What a client is told next.
#[derive(Debug)]
pub enum Step {
    /// To go on, with that.
    Challenge(String),
    /// That it is this user, with what proves the broker in turn.
    Known(Arc<str>, String),
    /// Nothing before its password is checked, which takes milliseconds.
    Check(PasswordCheck),
}

/// A password to be checked.
pub struct PasswordCheck {
    credentials: Credentials,
    password: String,
}

impl PasswordCheck {
    /// Whether it is the right one.
    pub fn carry_out(self) -> bool {
        self.credentials.accept(&self.password)
    }
}

impl fmt::Debug for PasswordCheck {
    /// Without the password.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("PasswordCheck").field("credentials", &self.credentials).finish_non_exhaustive()
    }
}

impl Login {
    /// How it is being tried.
    pub fn way(&self) -> Option<Way> {
        match self {
            Self::None => None,
            Self::Begun(way) => Some(*way),
            Self::Challenged(mechanism, ..) => Some(Way::Scram(*mechanism)),
            Self::Checking(..) => Some(Way::Plain),
        }
    }

    /// The user that the client claims to be, once it has named one.
    pub fn user(&self) -> Option<Arc<str>> {
        match self {
            Self::None | Self::Begun(_) => None,
            Self::Challenged(_, user, _) | Self::Checking(user, _) => Some(Arc::clone(user)),
        }
    }

    /// The next message of the client. Where it fails, the login is over.
    ///
    /// # Errors
    /// Why it is not let in. It is never told more than that it is not.
    pub fn handle(&mut self, message: &[u8], users: &Users, logins: &mut Logins) -> Result<Step, Refusal> {
        let begun = core::mem::take(self);
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(Refusal::Malformed);
        }
        match begun {
            Self::Begun(Way::Scram(mechanism)) => {
                let opening = Opening::parse(message)?;
                let user: Arc<str> = opening.user().into();
                let credentials = users.credentials(&user, mechanism);
                let (challenge, answer) = opening.challenge(credentials.clone(), &logins.nonces.draw());
                *self = Self::Challenged(mechanism, user, Box::new((challenge, credentials)));
                Ok(Step::Challenge(answer))
            }
            Self::Challenged(_, user, challenge) => {
                let (challenge, credentials) = *challenge;
                let proof = challenge.finish(message)?;
                // It may have taken its time, and the password may be another one by now.
                if users.keeps(&user, &credentials) {
                    Ok(Step::Known(user, proof))
                } else {
                    Err(Refusal::WrongProof)
                }
            }
            Self::Begun(Way::Plain) => {
                let PlainLogin { user, password } = PlainLogin::parse(message).ok_or(Refusal::Malformed)?;
                let credentials = users.newest_credentials(user);
                *self = Self::Checking(user.into(), credentials.clone());
                Ok(Step::Check(PasswordCheck { credentials, password: password.to_owned() }))
            }
            Self::None | Self::Checking(..) => Err(Refusal::Malformed),
        }
    }

    /// The password was checked: gives the user if it was right.
    pub fn handle_checked(&mut self, is_right: bool, users: &Users) -> Result<Arc<str>, Refusal> {
        match core::mem::take(self) {
            Self::Checking(user, credentials) if is_right && users.keeps(&user, &credentials) => Ok(user),
            _ => Err(Refusal::WrongProof),
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_client::scram::AwaitsChallenge;

    use super::*;
    use crate::users::{Secret, User};

    fn users() -> Users {
        let login = |mechanism| {
            let kept = Credentials::of_password(mechanism, "pencil", b"salt".to_vec(), 4_096).unwrap();
            (mechanism, kept)
        };
        let user = User { is_super: false, logins: Mechanism::ALL.map(login).into() };
        let mut users = Users::default();
        users.set("ann", &user, &Secret(vec![7; 32]));
        users
    }

    fn log_in(way: Way, user: &str, password: &str) -> Result<Arc<str>, Refusal> {
        let (users, mut logins, mut login) =
            (users(), Logins::new(Demand::Required, &[7; 32]), Login::Begun(way));
        let Way::Scram(mechanism) = way else {
            let message = format!("\0{user}\0{password}");
            let Step::Check(check) = login.handle(message.as_bytes(), &users, &mut logins)? else { panic!() };
            return login.handle_checked(check.carry_out(), &users);
        };
        let client = AwaitsChallenge::new(mechanism, user, password.as_bytes(), "nonce".to_owned());
        let Step::Challenge(challenge) = login.handle(client.message().as_bytes(), &users, &mut logins)?
        else {
            panic!()
        };
        let (client, proof) = client.handle_challenge(challenge.as_bytes()).unwrap();
        let Step::Known(known, outcome) = login.handle(proof.as_bytes(), &users, &mut logins)? else {
            panic!()
        };
        client.handle_outcome(outcome.as_bytes()).unwrap();
        Ok(known)
    }

    #[test]
    fn who_knows_the_password_is_let_in_whichever_way_and_nobody_else() {
        for (name, way) in Way::offered(true) {
            assert_eq!(log_in(way, "ann", "pencil").as_deref(), Ok("ann"), "{name}");
            for (user, password) in [("ann", "pen"), ("bob", "pencil")] {
                assert_eq!(log_in(way, user, password), Err(Refusal::WrongProof), "{name}");
            }
        }
        assert!(Way::offered(false).all(|(_, way)| way != Way::Plain), "others can read it");
    }

    #[test]
    fn a_password_that_has_changed_meanwhile_is_no_longer_one() {
        let (mut users, mut logins) = (users(), Logins::default());
        let mut login = Login::Begun(Way::Plain);
        let Ok(Step::Check(check)) = login.handle(b"\0ann\0pencil", &users, &mut logins) else { panic!() };
        users.set("ann", &User::default(), &Secret::default());
        assert!(check.carry_out());
        assert_eq!(login.handle_checked(true, &users), Err(Refusal::WrongProof));
    }

    #[test]
    fn a_login_that_failed_is_over() {
        let (users, mut logins, mut login) =
            (users(), Logins::default(), Login::Begun(Way::Scram(Mechanism::Sha256)));
        assert!(login.handle(b"nonsense", &users, &mut logins).is_err());
        assert!(matches!(login, Login::None));
        assert_ne!(logins.nonces.draw(), logins.nonces.draw());
    }
}
