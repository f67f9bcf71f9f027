//! The flags that say how a cluster logs in to the source of a mirror.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::Args;
use ringmain_client::Endpoint;
use ringmain_wire::native::mirror::{OAUTHBEARER, Secret, Source, SourceLogin, SourceTls, TokenEndpoint};
use ringmain_wire::text;

use crate::failure::Failure;
use crate::password;

const KAFKA_PORT: u16 = 9092;
/// The maximum size of a PEM file. Its contents are stored in the metadata log.
const PEM_BYTES_MAX: u64 = 256 << 10;

/// TLS and SASL settings for a source.
#[derive(Clone, Debug, Default, Args)]
pub struct SourceArguments {
    /// Connect to the source over TLS. Without --source-ca, each node trusts the authorities of its host.
    #[arg(long, help_heading = "Source")]
    source_tls: bool,
    /// Trust the authorities in this PEM file; implies --source-tls.
    #[arg(long, value_name = "FILE", help_heading = "Source")]
    source_ca: Option<PathBuf>,
    /// The client certificate for the source, as PEM; implies --source-tls.
    #[arg(long, value_name = "FILE", requires = "source_key", help_heading = "Source")]
    source_cert: Option<PathBuf>,
    /// The certificate's key, as PEM.
    #[arg(long, value_name = "FILE", requires = "source_cert", help_heading = "Source")]
    source_key: Option<PathBuf>,
    /// Log in to the source as this user.
    #[arg(long, value_name = "NAME", requires = "source_password_file", help_heading = "Source")]
    source_user: Option<String>,
    /// The file whose first line is that user's password; - reads stdin.
    #[arg(long, value_name = "FILE", requires = "source_user", help_heading = "Source")]
    source_password_file: Option<String>,
    /// Log in with OAUTHBEARER, with tokens from this endpoint. The user and the password are then the client's id and secret.
    #[arg(long, value_name = "URL", requires = "source_user", help_heading = "Source")]
    source_token_url: Option<String>,
    /// The scopes of those tokens, separated by spaces.
    #[arg(long, value_name = "SCOPES", requires = "source_token_url", help_heading = "Source")]
    source_scope: Option<String>,
    /// Trust the authorities in this PEM file for that endpoint [default: those of each node's host].
    #[arg(long, value_name = "FILE", requires = "source_token_url", help_heading = "Source")]
    source_token_ca: Option<PathBuf>,
    /// The SASL mechanism [default: SCRAM-SHA-256, or OAUTHBEARER with --source-token-url].
    #[arg(
        long,
        value_name = "NAME",
        value_parser = ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", OAUTHBEARER],
        ignore_case = true,
        requires = "source_user",
        help_heading = "Source"
    )]
    source_mechanism: Option<String>,
}

impl SourceArguments {
    /// Reads the files, and describes the source that has Kafka listeners at `brokers`.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or is not PEM.
    pub fn read(&self, brokers: Vec<String>) -> Result<Source, Failure> {
        let ca = self.source_ca.as_deref().map(read_pem).transpose()?;
        let identity = match (&self.source_cert, &self.source_key) {
            (Some(certificate), Some(key)) => Some((read_pem(certificate)?, Secret(read_pem(key)?))),
            _ => None,
        };
        let default_mechanism = if self.source_token_url.is_some() { OAUTHBEARER } else { "SCRAM-SHA-256" };
        let login = match (&self.source_user, &self.source_password_file) {
            (Some(user), Some(path)) => Some(SourceLogin {
                mechanism: self.source_mechanism.as_deref().unwrap_or(default_mechanism).to_ascii_uppercase(),
                user: user.clone(),
                password: Secret(password::read(path)?),
            }),
            _ => None,
        };
        let uses_tls = self.source_tls || ca.is_some() || identity.is_some();
        Ok(Source { brokers, tls: uses_tls.then_some(SourceTls { ca, identity }), login })
    }

    /// Describes the endpoint for tokens, if there is one.
    pub(super) fn token_endpoint(&self) -> Result<Option<TokenEndpoint>, Failure> {
        let ca = self.source_token_ca.as_deref().map(read_pem).transpose()?;
        Ok(self.source_token_url.clone().map(|url| TokenEndpoint {
            url,
            scope: self.source_scope.clone(),
            ca,
        }))
    }
}

fn read_pem(path: &Path) -> Result<String, Failure> {
    let problem = match File::open(path).and_then(|file| text::read(file, PEM_BYTES_MAX)) {
        Ok(text) if text.contains("-----BEGIN ") => return Ok(text),
        Err(error) if error.kind() != ErrorKind::InvalidData => format!("cannot be read: {error}"),
        _ => "is not a PEM file".to_owned(),
    };
    Err(Failure::usage(format!("{} {problem}", path.display())))
}

/// The bootstrap brokers of a source, each as `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Brokers(pub Vec<String>);

/// Parses `kafka://HOST:PORT,…`. The scheme and the ports are optional.
///
/// # Errors
/// Returns an error that describes the expected format.
pub fn parse_brokers(text: &str) -> Result<Brokers, String> {
    let addresses = text.split(',').map(|address| {
        let address = address.trim();
        let address = address.strip_prefix("kafka://").unwrap_or(address).trim_end_matches('/');
        let endpoint =
            Endpoint::parse(address, KAFKA_PORT).ok().filter(|_| !address.contains(['/', '@', '?']));
        endpoint.map(|endpoint| endpoint.to_string())
    });
    addresses.collect::<Option<_>>().map(Brokers).ok_or_else(|| {
        "expected Kafka listeners, also for a Ringmain source, as in kafka://a:9092,b:9092".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_get_the_default_port_and_other_urls_are_rejected() {
        let brokers = parse_brokers("kafka://a:1, b,kafka://[::1]:3/").unwrap();
        assert_eq!(brokers.0, ["a:1", "b:9092", "[::1]:3"]);
        for wrong in ["", "kafka://", "a:1,", "ringmain://a:1", "kafka://user@a:1", "a:x", "a/b"] {
            assert!(parse_brokers(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_ca_implies_tls_and_must_be_pem() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let arguments = SourceArguments { source_ca: Some(file.path().into()), ..SourceArguments::default() };
        assert!(arguments.read(Vec::new()).unwrap_err().text().ends_with("is not a PEM file"));
        std::fs::write(&file, "-----BEGIN CERTIFICATE-----").unwrap();
        assert!(arguments.read(Vec::new()).unwrap().tls.is_some_and(|tls| tls.ca.is_some()));
        assert_eq!(SourceArguments::default().read(Vec::new()), Ok(Source::default()));
    }
}
