//! The authentication exchange between a client and the broker. The wire protocols only carry its messages.

use core::fmt;
use core::time::Duration;
use std::sync::Arc;

use ringmain_wire::scram::{Mechanism, Nonces};

use super::certificates::UserRules;
use super::gateway_auth::ImpersonationAuth;
use super::plain::PlainLogin;
use super::scram::{Challenge, Credentials, Opening, Refusal};
use super::throttle::LoginThrottle;
use super::tokens::{TokenError, TokenVerifier};
use super::users::Users;

/// The authentication mode, ordered from the most lenient to the strictest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Demand {
    /// Clients cannot authenticate.
    #[default]
    Off,
    /// Clients may authenticate.
    Optional,
    /// Clients must authenticate before anything else.
    Required,
}

impl Demand {
    /// Returns the corresponding value of `--auth`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Optional => "optional",
            Self::Required => "required",
        }
    }

    /// The inverse of `as u8`. A mode that this release does not know counts as the strictest.
    pub const fn of_number(number: u8) -> Self {
        match number {
            0 => Self::Off,
            1 => Self::Optional,
            _ => Self::Required,
        }
    }
}

/// The SASL mechanism that a client has chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// SCRAM, which does not reveal the password.
    Scram(Mechanism),
    /// PLAIN, which sends the password in plaintext.
    Plain,
    /// OAUTHBEARER, which sends a token of the identity provider.
    Token,
}

/// The maximum size of an authentication message, in bytes.
const MESSAGE_BYTES_MAX: usize = 16 * 1024;
/// The SASL name of the plaintext mechanism.
const PLAIN: &str = "PLAIN";

impl Way {
    /// Returns the offered mechanisms with their SASL names. PLAIN is offered only on encrypted connections.
    pub fn offered(is_encrypted: bool) -> impl Iterator<Item = (&'static str, Self)> {
        let scram = Mechanism::ALL.into_iter().map(|mechanism| (mechanism.name(), Self::Scram(mechanism)));
        scram.chain(is_encrypted.then_some((PLAIN, Self::Plain)))
    }

    /// Returns the SASL name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Scram(mechanism) => mechanism.name(),
            Self::Plain => PLAIN,
            Self::Token => "OAUTHBEARER",
        }
    }
}

/// The authentication settings and state of a shard.
#[derive(Debug)]
pub struct Logins {
    /// The effective mode, which is the cluster's. It can change while the node runs.
    pub demand: Demand,
    /// The `--auth` of this node. Without one, it keeps the mode that is stored with the data.
    pub configured: Option<Demand>,
    /// Whether this node requires client certificates. `None` if it neither does, nor has an explicit `--tls optional`.
    pub requires_certificates: Option<bool>,
    /// The cluster has no user yet, and is about to get the one of `--super-user`.
    pub awaits_first_user: bool,
    /// The node runs with `--auth-bypass`: it enforces no mode.
    pub is_bypassed: bool,
    /// The source of SCRAM nonces.
    pub nonces: Nonces,
    /// The rules that map client certificates to users. `None` if no certificates are requested.
    pub certificates: Option<UserRules>,
    /// The time after which Kafka clients must re-authenticate. `None` means never.
    pub lifetime: Option<Duration>,
    /// The impersonation credential of this node's gateway, if there is a gateway.
    pub impersonation: Option<ImpersonationAuth>,
    /// Shared with the other shards and the gateway through the impersonation credential.
    pub throttle: Arc<LoginThrottle>,
    /// Set if clients may authenticate with tokens.
    pub tokens: Option<Arc<TokenVerifier>>,
}

impl Logins {
    /// Creates the state of a shard. `secret` must be unique to this run and shard. [`Demand::Off`] stands for a missing `--auth`, unless
    /// it is [confirmed](Self::with_open_by_choice).
    pub fn new(demand: Demand, secret: &[u8; 32]) -> Self {
        Self {
            demand,
            configured: (demand != Demand::Off).then_some(demand),
            requires_certificates: None,
            awaits_first_user: false,
            is_bypassed: false,
            nonces: Nonces::new(secret),
            certificates: None,
            lifetime: None,
            impersonation: None,
            throttle: Arc::default(),
            tokens: None,
        }
    }

    /// Sets whether the node runs with an explicit `--auth off`.
    pub fn with_open_by_choice(self, is_open: bool) -> Self {
        Self { configured: self.configured.or(is_open.then_some(Demand::Off)), ..self }
    }

    /// Sets [`requires_certificates`](Self::requires_certificates).
    pub fn with_certificates_required(self, requires_certificates: Option<bool>) -> Self {
        Self { requires_certificates, ..self }
    }

    /// Requests certificates from TLS clients and maps them to users by these rules.
    pub fn with_certificates(self, rules: Option<UserRules>) -> Self {
        Self { certificates: rules, ..self }
    }

    /// Requires Kafka clients to re-authenticate after `lifetime`.
    pub fn with_lifetime(self, lifetime: Option<Duration>) -> Self {
        Self { lifetime, ..self }
    }

    /// Accepts the tokens that `tokens` accepts.
    pub fn with_tokens(self, tokens: Option<Arc<TokenVerifier>>) -> Self {
        Self { tokens, ..self }
    }

    /// Sets whether the node runs with `--auth-bypass`.
    pub fn with_bypass(self, is_bypassed: bool) -> Self {
        Self { is_bypassed, ..self }
    }

    /// Lets the holder of `impersonation` impersonate users.
    pub fn with_impersonation(self, impersonation: ImpersonationAuth) -> Self {
        Self { throttle: Arc::clone(&impersonation.throttle), impersonation: Some(impersonation), ..self }
    }
}

impl Default for Logins {
    /// Returns the state for a node without authentication.
    fn default() -> Self {
        Self::new(Demand::Off, &[0; 32])
    }
}

/// A client's progress in authenticating.
#[derive(Debug, Default)]
pub enum Login {
    /// The client has not started to authenticate.
    #[default]
    None,
    /// The client has chosen a mechanism.
    Begun(Way),
    /// The client has to prove that it knows the password.
    Challenged(Mechanism, Arc<str>, Box<(Challenge, Credentials)>),
    /// The client's password is being verified.
    Checking(Arc<str>, Credentials),
    /// The client has to acknowledge that its token is refused.
    TokenRefused(TokenError),
}

/// The next step of an authentication exchange.
#[derive(Debug)]
pub enum Step {
    /// Send this challenge to the client.
    Challenge(String),
    /// The client is authenticated as this user. The message proves the broker's identity in turn.
    Known(Arc<str>, String),
    /// Send nothing until the password is verified, which takes milliseconds.
    Check(PasswordCheck),
}

/// A password to be checked.
pub struct PasswordCheck {
    credentials: Credentials,
    password: String,
}

impl PasswordCheck {
    /// Returns whether the password is correct.
    pub fn carry_out(self) -> bool {
        self.credentials.accept(&self.password)
    }
}

impl fmt::Debug for PasswordCheck {
    /// Omits the password.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("PasswordCheck").field("credentials", &self.credentials).finish_non_exhaustive()
    }
}

impl Login {
    /// Returns the mechanism of the exchange in progress.
    pub fn way(&self) -> Option<Way> {
        match self {
            Self::None => None,
            Self::Begun(way) => Some(*way),
            Self::Challenged(mechanism, ..) => Some(Way::Scram(*mechanism)),
            Self::Checking(..) => Some(Way::Plain),
            Self::TokenRefused(_) => Some(Way::Token),
        }
    }

    /// Returns the user that the client claims to be, once it has named one.
    pub fn user(&self) -> Option<Arc<str>> {
        match self {
            Self::None | Self::Begun(_) | Self::TokenRefused(_) => None,
            Self::Challenged(_, user, _) | Self::Checking(user, _) => Some(Arc::clone(user)),
        }
    }

    /// Handles the client's next message of a password mechanism. An error ends the exchange.
    ///
    /// # Errors
    /// Returns the reason for the rejection. The client is only told that it was rejected.
    pub fn handle(&mut self, message: &[u8], users: &Users, logins: &mut Logins) -> Result<Step, Refusal> {
        let begun = core::mem::take(self);
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(Refusal::Malformed);
        }
        // Clients never retry after they were told that their password is wrong.
        if logins.awaits_first_user && users.count() == 0 {
            return Err(Refusal::NotNow);
        }
        match begun {
            Self::Begun(Way::Scram(mechanism)) => {
                let opening = Opening::parse(message)?;
                let user: Arc<str> = opening.user().into();
                let credentials = users.credentials(&user, mechanism);
                let (challenge, response) = opening.challenge(credentials.clone(), &logins.nonces.draw());
                *self = Self::Challenged(mechanism, user, Box::new((challenge, credentials)));
                Ok(Step::Challenge(response))
            }
            Self::Challenged(_, user, challenge) => {
                let (challenge, credentials) = *challenge;
                let proof = challenge.finish(message)?;
                // The client may have been slow, and the password may have changed in the meantime.
                if users.has_credentials(&user, &credentials) {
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
            Self::None | Self::Checking(..) | Self::Begun(Way::Token) | Self::TokenRefused(_) => {
                Err(Refusal::Malformed)
            }
        }
    }

    /// Handles the result of a password check. Returns the user if the password was correct.
    pub fn handle_checked(&mut self, is_right: bool, users: &Users) -> Result<Arc<str>, Refusal> {
        match core::mem::take(self) {
            Self::Checking(user, credentials) if is_right && users.has_credentials(&user, &credentials) => {
                Ok(user)
            }
            _ => Err(Refusal::WrongProof),
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::scram::AwaitsChallenge;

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
    fn a_login_before_the_first_user_exists_is_to_be_retried() {
        let mut logins = Logins { awaits_first_user: true, ..Logins::default() };
        let opening = AwaitsChallenge::new(Mechanism::Sha256, "ann", b"pencil", "nonce".to_owned()).message();
        for (way, message) in [(Way::Plain, "\0ann\0pencil"), (Way::Scram(Mechanism::Sha256), &opening)] {
            let mut begin = |users| Login::Begun(way).handle(message.as_bytes(), &users, &mut logins).err();
            assert_eq!([Users::default(), users()].map(&mut begin), [Some(Refusal::NotNow), None]);
        }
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
