//! Arguments that many commands share.

use std::time::Duration;

use clap::{Args, ValueEnum};
use ringmain_client::driver::PORT_DEFAULT;
use ringmain_client::{Endpoint, Security};

use super::encryption::TlsArguments;
use super::failure::Failure;
use super::login::LoginArguments;
use super::time::parse_duration;

/// The formats of results, errors and logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text.
    Text,
    /// JSON for programs: one document, or one object per line.
    Json,
}

/// How to reach a broker.
#[derive(Clone, Debug, Args)]
pub struct BrokerArguments {
    /// Native address of the broker, or several separated by commas.
    #[arg(
        long,
        env = "RINGMAIN_BROKER",
        default_value = "127.0.0.1:7092",
        value_name = "ADDR[,ADDR…]",
        value_parser = parse_brokers
    )]
    pub broker: String,
    /// How long to wait for anything, in seconds or with a unit (500ms, 2m) [default: 30, to produce: 120].
    #[arg(long, value_name = "SECONDS", value_parser = parse_timeout)]
    pub timeout: Option<Duration>,
    #[command(flatten)]
    pub(crate) tls: TlsArguments,
    #[command(flatten)]
    pub(crate) login: LoginArguments,
}

impl BrokerArguments {
    /// Returns the arguments for a broker that this command has started itself.
    pub fn own(broker: String) -> Self {
        Self { broker, timeout: None, tls: TlsArguments::default(), login: LoginArguments::default() }
    }

    /// Returns the TLS and login settings for connections.
    ///
    /// # Errors
    /// Returns an error if a file is unreadable or invalid.
    pub fn security(&self) -> Result<Security, Failure> {
        self.login.add_to(self.tls.security()?)
    }
}

/// Parses broker addresses. Also accepts the URLs that `bench` reads from the same variable.
pub(crate) fn parse_brokers(text: &str) -> Result<String, String> {
    let addresses = text.split(',').map(|address| {
        let address = address.trim();
        let address = address
            .strip_prefix("ringmain://")
            .map_or(address, |rest| rest.strip_suffix('/').unwrap_or(rest));
        if address.contains("://") {
            return Err(format!(
                "{address:?} is not the address of a Ringmain broker: expected HOST:PORT or ringmain://HOST:PORT"
            ));
        }
        Endpoint::parse(address, PORT_DEFAULT).map_err(|error| error.to_string())?;
        Ok(address)
    });
    Ok(addresses.collect::<Result<Vec<_>, String>>()?.join(","))
}

pub(crate) fn parse_timeout(text: &str) -> Result<Duration, String> {
    parse_duration(text).and_then(|timeout| {
        if timeout.is_zero() { Err("must be more than 0".to_owned()) } else { Ok(timeout) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_may_be_named_as_a_url() {
        let brokers = parse_brokers("ringmain://a:1, b:2,ringmain://[::1]:3/");
        assert_eq!(brokers.as_deref(), Ok("a:1,b:2,[::1]:3"));
        assert!(parse_brokers("kafka://a:1").is_err() && parse_brokers("ringmain://").is_err());
    }
}
