//! Logs failed handshakes, at most one warning a minute however often clients retry.

use core::fmt;
use core::time::Duration;

use rustls::{AlertDescription, CertificateError, Error};

use ringmain_shard::computation::ComputationError;
use ringmain_shard::event::{DialError, Ends};
use ringmain_shard::time::Mono;

/// Minimum interval between two warnings.
const REPEAT_EVERY: Duration = Duration::from_secs(60);

/// The reason why a handshake failed.
#[derive(Debug)]
pub(super) enum Problem {
    /// The peer closed the connection.
    Gone,
    /// The handshake timed out.
    Late,
    /// The peer sent more than any handshake needs.
    TooLarge,
    /// Too many other handshakes are in progress, or they hold too much memory.
    Overloaded,
    /// One of the two ends rejected the other.
    Rejected(Error),
    /// The step could not be computed, because of overload or a bug.
    ComputationError(ComputationError),
}

impl fmt::Display for Problem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        use AlertDescription::{AccessDenied, BadCertificate, CertificateUnknown, UnknownCA};
        match self {
            Self::Gone => out.write_str("the other end closed the connection"),
            Self::Late => out.write_str("it took too long"),
            Self::TooLarge => out.write_str("the other end sends more than any handshake takes"),
            Self::Overloaded => out.write_str("too many others were connecting"),
            Self::Rejected(
                error @ Error::AlertReceived(AccessDenied | BadCertificate | CertificateUnknown | UnknownCA),
            ) => {
                write!(out, "the other end does not trust the certificate that it was shown ({error})")
            }
            Self::Rejected(Error::NoCertificatesPresented) => {
                out.write_str("the other end has shown no certificate")
            }
            Self::Rejected(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                out.write_str("the certificate of the other end is not signed by a trusted authority")
            }
            Self::Rejected(Error::InvalidCertificate(CertificateError::Revoked)) => {
                out.write_str("the certificate of the other end has been revoked")
            }
            Self::Rejected(Error::InvalidCertificate(CertificateError::Other(error))) => match &*error.to_string() {
                "UnsupportedCertVersion" => out.write_str(
                    "the certificate of the other end has X.509 version 1; have it issued again with an extension: openssl x509 -req … \
                     -extfile <(echo extendedKeyUsage=clientAuth)",
                ),
                "CaUsedAsEndEntity" => out.write_str(
                    "the other end has shown a CA certificate that is not trusted; add it to --tls-client-ca if it is self-signed",
                ),
                other => write!(out, "the certificate of the other end is invalid: {other}"),
            },
            Self::Rejected(error) => error.fmt(out),
            Self::ComputationError(ComputationError::Busy) => {
                out.write_str("the broker is too busy to compute the handshake")
            }
            Self::ComputationError(ComputationError::Panicked) => {
                out.write_str("an internal error occurred in the broker")
            }
        }
    }
}

impl From<&Problem> for DialError {
    fn from(problem: &Problem) -> Self {
        match problem {
            Problem::Late => Self::TimedOut,
            problem => Self::Insecure(problem.to_string()),
        }
    }
}

/// The time of the last warning, and the number of failures suppressed since.
#[derive(Debug, Default)]
pub(super) struct Failures {
    logged_at: Option<Mono>,
    unreported: u64,
}

impl Failures {
    /// Logs a failed handshake with a client or node that uses TLS.
    pub(super) fn report(&mut self, now: Mono, ends: Option<Ends>, problem: &Problem) {
        // The address of another node is not known here; that node logs the failure itself.
        let other = ends.map_or_else(|| "another node".to_owned(), |ends| ends.remote.ip().to_string());
        // A peer that disconnects in mid-handshake was usually stopped, or has connected elsewhere.
        let is_common = matches!(problem, Problem::Gone);
        if is_common || self.logged_at.is_some_and(|logged_at| now.since(logged_at) < REPEAT_EVERY) {
            self.unreported += u64::from(!is_common);
            return tracing::debug!("a TLS handshake with {other} failed: {problem}");
        }
        self.logged_at = Some(now);
        let unreported = core::mem::take(&mut self.unreported);
        tracing::warn!(untold = unreported, "a TLS handshake with {other} failed: {problem}");
    }
}
