//! The TLS flags of every command that connects to a broker, and the errors for failed TLS connections.

use std::path::PathBuf;
use std::str::FromStr;

use clap::{Args, ValueHint};
use ringmain_client::{ClientError, Security, Tls, TlsProblem};

use super::failure::Failure;

/// The trusted authorities and the client certificate.
#[derive(Clone, Debug, Default, Args)]
pub struct TlsArguments {
    /// Connect over TLS and trust the authorities in this PEM file; `system` uses those that this host trusts.
    #[arg(long, env = "RINGMAIN_CA", value_name = "FILE|system", value_hint = ValueHint::FilePath, help_heading = "Encryption")]
    ca: Option<Trusted>,
    /// The client certificate for a broker that requires one, as PEM.
    #[arg(long, env = "RINGMAIN_CERT", value_name = "FILE", requires = "ca", help_heading = "Encryption")]
    cert: Option<PathBuf>,
    /// The certificate's key [default: in the same file].
    #[arg(
        long,
        env = "RINGMAIN_CERT_KEY",
        value_name = "FILE",
        requires = "cert",
        help_heading = "Encryption"
    )]
    cert_key: Option<PathBuf>,
}

/// The authorities that verify a broker's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Trusted {
    /// Connections are not encrypted. An empty variable means this too.
    Disabled,
    Host,
    File(String),
}

impl FromStr for Trusted {
    type Err = std::convert::Infallible;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(match text {
            "" => Self::Disabled,
            "system" => Self::Host,
            path => Self::File(path.to_owned()),
        })
    }
}

impl TlsArguments {
    /// Returns the TLS settings for connections.
    ///
    /// # Errors
    /// Returns an error if a file is unreadable or invalid.
    pub(crate) fn security(&self) -> Result<Security, ClientError> {
        let tls = match &self.ca {
            None | Some(Trusted::Disabled) => return Ok(Security::default()),
            Some(Trusted::Host) => Tls::trusting_host()?,
            Some(Trusted::File(path)) => Tls::trusting_file(path)?,
        };
        let Some(certificate) = &self.cert else { return Ok(tls.into()) };
        let key = self.cert_key.as_ref().unwrap_or(certificate);
        Ok(tls.with_certificate_files(certificate, key)?.into())
    }

    /// Returns these settings as parameters of a URL for `bench`.
    pub fn parameters(&self) -> Vec<(&'static str, String)> {
        let trusted = match &self.ca {
            None | Some(Trusted::Disabled) => return Vec::new(),
            Some(Trusted::Host) => "system".to_owned(),
            Some(Trusted::File(path)) => path.clone(),
        };
        let files = [("cert", &self.cert), ("cert-key", &self.cert_key)];
        let files =
            files.into_iter().filter_map(|(key, path)| Some((key, path.as_ref()?.display().to_string())));
        std::iter::once(("ca", trusted)).chain(files).collect()
    }
}

/// Returns the failure for a TLS connection to `address` that could not be established.
pub fn failure(address: &str, problem: &TlsProblem) -> Failure {
    let hint = match problem {
        TlsProblem::Untrusted => "give --ca the file of the authority that has issued it",
        TlsProblem::CertificateDemanded => "give this client one with --cert and --cert-key",
        TlsProblem::NotSpoken | TlsProblem::HungUp => {
            "switch TLS on in the broker, or leave out --ca and RINGMAIN_CA"
        }
        other => other.remedy(),
    };
    Failure::failed("cannot_encrypt", format!("no encrypted connection to {address}: {problem}")).hint(hint)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Command {
        #[command(flatten)]
        tls: TlsArguments,
    }

    fn parse(arguments: &[&str]) -> Result<TlsArguments, String> {
        let arguments = std::iter::once("ringmain").chain(arguments.iter().copied());
        Command::try_parse_from(arguments).map(|command| command.tls).map_err(|error| error.to_string())
    }

    #[test]
    fn what_protects_connections_can_stand_in_a_url() {
        let parameters = |arguments: &[&str]| parse(arguments).unwrap().parameters();
        let owned = |key, value: &str| (key, value.to_owned());
        assert_eq!(parameters(&[]), []);
        assert_eq!(parameters(&["--ca", ""]), [], "as a variable that is empty");
        assert_eq!(parameters(&["--ca", "system"]), [owned("ca", "system")]);
        assert_eq!(
            parameters(&["--ca", "a.pem", "--cert", "b.pem", "--cert-key", "b.key"]),
            [owned("ca", "a.pem"), owned("cert", "b.pem"), owned("cert-key", "b.key")]
        );
        assert!(parse(&["--cert", "b.pem"]).unwrap_err().contains("--ca <FILE|system>"));
    }

    #[test]
    fn a_file_that_is_missing_is_named() {
        let missing = parse(&["--ca", "/nowhere/ca.pem"]).unwrap().security().unwrap_err();
        assert_eq!(
            missing.to_string(),
            "cannot read /nowhere/ca.pem: No such file or directory (os error 2)"
        );
        assert!(parse(&["--ca", ""]).unwrap().security().is_ok());
    }
}
