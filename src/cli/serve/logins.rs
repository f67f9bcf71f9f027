//! The flags and settings for client authentication and session lifetime.

use core::time::Duration;

use clap::Args;
use ringmain_access::certificates::UserRules;
use ringmain_access::login::Demand;
use ringmain_access::users::AlterUser;
use ringmain_commands::failure::Failure;
use ringmain_commands::user::new_user;

use super::checked;
use crate::cli::config::Values;
use crate::cli::config::addresses::parse_address_or_off;
use crate::cli::config::keys::deployment::{SUPER_USER, SUPER_USER_PASSWORD_FILE};
use crate::cli::config::keys::{find, parse_demand};
use crate::cli::config::periods::parse_lifetime;

#[derive(Debug, Args)]
pub(super) struct LoginArguments {
    /// Whether clients may authenticate, or must before they are served; a cluster enforces the strictest mode of its nodes [default: off].
    #[arg(long, value_name = "off|optional|required", value_parser = checked("listen.auth"))]
    auth: Option<String>,
    /// Serve clients without authentication or ACLs, whatever the cluster requires, so that a locked-out operator can regain access. All
    /// client ports must be on loopback.
    #[arg(long)]
    auth_bypass: bool,
    /// A super user that is created if the cluster has no user, so that it can require authentication from its first start.
    #[arg(long, value_name = "NAME", value_parser = checked(SUPER_USER.name))]
    super_user: Option<String>,
    /// File whose first line is the initial password of that user.
    #[arg(long, value_name = "FILE")]
    super_user_password_file: Option<String>,
    /// Time after which Kafka clients must reauthenticate, a minute or more [default: off].
    #[arg(long, value_name = "TIME|off", value_parser = checked("listen.login_lifetime"))]
    login_lifetime: Option<String>,
    /// The login lifetime for tests, which cannot wait for minutes.
    #[arg(long, value_name = "SECONDS", hide = true)]
    login_seconds: Option<u64>,
}

impl LoginArguments {
    /// Returns the flag values, each with the name of its setting.
    pub(super) const fn flags(&self) -> [(&'static str, &Option<String>); 4] {
        [
            ("listen.auth", &self.auth),
            ("listen.login_lifetime", &self.login_lifetime),
            (SUPER_USER.name, &self.super_user),
            (SUPER_USER_PASSWORD_FILE.name, &self.super_user_password_file),
        ]
    }

    /// Returns the time after which Kafka clients must reauthenticate, if any.
    ///
    /// # Errors
    /// As [`lifetime`].
    pub(super) fn lifetime(&self, values: &Values) -> Result<Option<Duration>, Failure> {
        let lifetime = lifetime(values)?;
        Ok(self.login_seconds.map(Duration::from_secs).or(lifetime))
    }

    /// Returns whether this node skips authentication and ACL checks. This is a flag and not a setting, so that no file or variable can
    /// leave it enabled.
    ///
    /// # Errors
    /// Returns an error if clients could connect from other hosts.
    pub(super) fn bypass(&self, values: &Values) -> Result<bool, Failure> {
        if self.auth_bypass {
            check_loopback(values)?;
        }
        Ok(self.auth_bypass)
    }
}

/// Returns the user to create if the cluster has none.
///
/// # Errors
/// Returns an error if the name or the password is missing, or nobody could log in.
pub(super) fn first_user(values: &Values) -> Result<Option<AlterUser>, Failure> {
    let [user, file] = [SUPER_USER, SUPER_USER_PASSWORD_FILE].map(|key| values.spoken(key.name));
    match (values.text(SUPER_USER.name), values.text(SUPER_USER_PASSWORD_FILE.name)) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) if values.get("listen.auth", parse_demand)? == Demand::Off => {
            Err(Failure::usage(format!("{user}: authentication is off")).hint("add --auth required"))
        }
        (Some(name), Some(file)) => new_user(name, Some(file), true).map(Some),
        _ => Err(Failure::usage(format!("{user} and {file} go together: set both or neither"))),
    }
}

fn check_loopback(values: &Values) -> Result<(), Failure> {
    for name in ["listen.native", "listen.kafka", "listen.kafka_tls", "listen.http"] {
        let address =
            values.text(name).map(|_| values.get(name, parse_address_or_off)).transpose()?.flatten();
        if let Some(address) = address.filter(|address| !address.ip().is_loopback()) {
            let spoken = values.spoken(name);
            let message =
                format!("--auth-bypass with {spoken} {address}: other hosts would be served without a login");
            return Err(
                Failure::usage(message).hint(format!("use 127.0.0.1:{} for this start", address.port()))
            );
        }
    }
    Ok(())
}

/// Returns the rules that map client certificates to users.
///
/// # Errors
/// Returns an error if rules are configured but client certificates or authentication are disabled.
pub(super) fn user_rules(values: &Values) -> Result<UserRules, Failure> {
    const NAME: &str = "listen.tls_user_rules";
    let rules = values.get(NAME, UserRules::parse)?;
    if is_requested(values, NAME) {
        check_auth_enabled(values, NAME)?;
        if values.text("listen.tls_client_ca").is_none() {
            let message = format!("{}: clients show no certificates", values.spoken(NAME));
            return Err(Failure::usage(message).hint("name the authority of those with --tls-client-ca"));
        }
    }
    Ok(rules)
}

/// Returns the time after which Kafka clients must reauthenticate, if any.
///
/// # Errors
/// Returns an error if a lifetime is configured but authentication is disabled.
pub(super) fn lifetime(values: &Values) -> Result<Option<Duration>, Failure> {
    const NAME: &str = "listen.login_lifetime";
    let lifetime = values.get(NAME, parse_lifetime)?;
    if lifetime.is_some() {
        check_auth_enabled(values, NAME)?;
    }
    Ok(lifetime)
}

/// Returns whether a setting differs from its default. Being set is not enough: a generated configuration file lists the defaults too.
fn is_requested(values: &Values, name: &str) -> bool {
    find(name).is_some_and(|key| values.text(key.name) != Some(key.default))
}

pub(super) fn check_auth_enabled(values: &Values, name: &str) -> Result<(), Failure> {
    if values.get("listen.auth", parse_demand)? != Demand::Off {
        return Ok(());
    }
    let message = format!("{}: nobody logs in to this broker", values.spoken(name));
    Err(Failure::usage(message).hint("add --auth optional or --auth required"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_bypassed_on_loopback_only() {
        let check = |flags: &[(&'static str, &str)]| {
            let flags = flags.iter().map(|&(name, text)| (name, text.to_owned())).collect();
            check_loopback(&Values::resolve(&flags, std::iter::empty(), None).unwrap())
        };
        assert_eq!(check(&[("listen.kafka", "off"), ("listen.rpc", "0.0.0.0:33092")]), Ok(()));
        for name in ["listen.native", "listen.kafka", "listen.kafka_tls", "listen.http"] {
            assert!(check(&[(name, "0.0.0.0:7000")]).is_err(), "{name}");
        }
    }

    #[test]
    fn what_says_who_clients_are_needs_clients_who_say_it() {
        let values = |flags: &[(&'static str, &str)]| {
            let flags = flags.iter().map(|&(name, text)| (name, text.to_owned())).collect();
            Values::resolve(&flags, std::iter::empty(), None).unwrap()
        };
        let (auth, rules) = (("listen.auth", "required"), ("listen.tls_user_rules", "RULE:.*/x/"));
        let authority = ("listen.tls_client_ca", "ca.pem");
        let reported = |flags: &[_]| user_rules(&values(flags)).map(drop);
        let refused = |message: &str, hint: &str| Err(Failure::usage(message).hint(hint));
        let log_in = "add --auth optional or --auth required";
        assert_eq!([reported(&[]), reported(&[auth, authority, rules])], [Ok(()), Ok(())]);
        assert_eq!(
            reported(&[authority, rules]),
            refused("--tls-user-rules: nobody logs in to this broker", log_in)
        );
        let name_one = "name the authority of those with --tls-client-ca";
        assert_eq!(
            reported(&[auth, rules]),
            refused("--tls-user-rules: clients show no certificates", name_one)
        );

        let hour = ("listen.login_lifetime", "1h");
        assert_eq!(lifetime(&values(&[auth, hour])), Ok(Some(Duration::from_secs(3600))));
        let alone = lifetime(&values(&[hour])).map(drop);
        assert_eq!(alone, refused("--login-lifetime: nobody logs in to this broker", log_in));
    }
}
