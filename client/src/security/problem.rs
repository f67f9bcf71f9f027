//! Explains why a TLS connection failed and what to do about it.

use core::fmt;
use std::io;

use rustls::{AlertDescription, CertificateError, Error};

use crate::error::Fault;

/// The webpki error for an authority's certificate used as an end-entity certificate. rustls has no variant for it.
const CA_USED_AS_END_ENTITY: &str = "CaUsedAsEndEntity";
/// The webpki error for X.509 versions before 3.
const UNSUPPORTED_VERSION: &str = "UnsupportedCertVersion";
const SECONDS_PER_DAY: u64 = 24 * 60 * 60;

/// The reason a TLS connection failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TlsProblem {
    /// The broker's certificate was not issued by an authority that this client trusts.
    Untrusted,
    /// The broker's certificate is not for the name or address that was dialled.
    WrongName {
        /// The names that the certificate is valid for.
        names: Vec<String>,
    },
    /// The broker's certificate has expired.
    Expired {
        /// Whole days since it expired.
        days: u64,
    },
    /// The broker's certificate is not valid yet.
    NotYetValid {
        /// Whole days until it becomes valid.
        days: u64,
    },
    /// The broker presents an authority's certificate, which is for issuing others, as its own.
    Authority,
    /// The broker's certificate has X.509 version 1, which cannot name hosts.
    Version1,
    /// The broker requires a client certificate, and this client has none.
    CertificateDemanded,
    /// The broker does not accept this client's certificate.
    CertificateRefused {
        /// The broker's TLS alert.
        reason: String,
    },
    /// The other side does not speak TLS.
    NotSpoken,
    /// The other side closed the connection without responding: it does not speak TLS, or it was stopping.
    HungUp,
    /// Any other TLS error.
    Other {
        /// The TLS error message.
        reason: String,
    },
}

impl TlsProblem {
    /// Returns the problem behind `error`, if TLS ended the connection.
    pub(super) fn of(error: &io::Error, has_certificate: bool) -> Option<Self> {
        let error = error.get_ref()?;
        if let Some(known) = error.downcast_ref::<Self>() {
            return Some(known.clone());
        }
        Some(match error.downcast_ref::<Error>()? {
            Error::InvalidCertificate(error) => Self::of_certificate(error),
            // Any response of a plaintext port to a TLS handshake ends up here.
            Error::InvalidMessage(_) => Self::NotSpoken,
            Error::AlertReceived(alert) => Self::of_alert(*alert, has_certificate),
            other => Self::Other { reason: other.to_string() },
        })
    }

    fn of_certificate(error: &CertificateError) -> Self {
        match error {
            // A recreated authority has the same name as the previous one but a different key.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Self::Untrusted,
            CertificateError::NotValidForNameContext { presented, .. } => {
                Self::WrongName { names: presented.iter().filter_map(|name| dialled_name(name)).collect() }
            }
            CertificateError::ExpiredContext { time, not_after } => {
                Self::Expired { days: time.as_secs().saturating_sub(not_after.as_secs()) / SECONDS_PER_DAY }
            }
            CertificateError::NotValidYetContext { time, not_before } => Self::NotYetValid {
                days: not_before.as_secs().saturating_sub(time.as_secs()) / SECONDS_PER_DAY,
            },
            CertificateError::Other(error) if error.to_string() == CA_USED_AS_END_ENTITY => Self::Authority,
            CertificateError::Other(error) if error.to_string() == UNSUPPORTED_VERSION => Self::Version1,
            other => Self::Other { reason: other.to_string() },
        }
    }

    fn of_alert(alert: AlertDescription, has_certificate: bool) -> Self {
        match alert {
            AlertDescription::CertificateRequired => Self::CertificateDemanded,
            // This is how Java reports a missing certificate.
            AlertDescription::BadCertificate if !has_certificate => Self::CertificateDemanded,
            AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::AccessDenied
            | AlertDescription::DecryptError
                if has_certificate =>
            {
                Self::CertificateRefused { reason: format!("{alert:?}") }
            }
            other => Self::Other { reason: format!("the broker ended the handshake: {other:?}") },
        }
    }

    /// Returns advice on how to fix the problem.
    pub fn remedy(&self) -> &'static str {
        match self {
            Self::Untrusted => "trust the authority that has issued it",
            Self::WrongName { names } if names.is_empty() => {
                "give the broker one that has its names and addresses as subjectAltName"
            }
            Self::WrongName { .. } => {
                "connect to one of these, or give the broker a certificate for this one, too"
            }
            Self::Expired { .. } => "renew it",
            Self::NotYetValid { .. } => "see whether the clocks of both hosts are right",
            Self::Authority => "trust that very certificate, or have the authority issue one for the broker",
            Self::Version1 => {
                "have it issued again with the broker's names: openssl x509 -req … -extfile <(echo subjectAltName=DNS:NAME)"
            }
            Self::CertificateDemanded => "give this client a certificate and its key",
            Self::CertificateRefused { .. } => {
                "use one that is neither expired nor revoked, of an authority that the broker trusts"
            }
            Self::NotSpoken | Self::HungUp => "switch TLS on in the broker, or connect without it",
            Self::Other { .. } => "see the broker's log",
        }
    }

    /// Returns who has to act.
    pub(crate) const fn fault(&self) -> Fault {
        match self {
            Self::WrongName { .. }
            | Self::Expired { .. }
            | Self::NotYetValid { .. }
            | Self::Authority
            | Self::Version1
            | Self::Other { .. } => Fault::Fatal,
            Self::Untrusted
            | Self::CertificateDemanded
            | Self::CertificateRefused { .. }
            | Self::NotSpoken => Fault::Caller,
            Self::HungUp => Fault::Retriable,
        }
    }
}

impl fmt::Display for TlsProblem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Untrusted => out.write_str("its certificate is from nobody whom this client trusts"),
            Self::WrongName { names } if names.is_empty() => out.write_str("its certificate is for no name"),
            Self::WrongName { names } => write!(out, "its certificate is for {} only", names.join(", ")),
            Self::Expired { days: 0 } => out.write_str("its certificate has expired today"),
            Self::Expired { days } => write!(out, "its certificate has expired ({days} days ago)"),
            Self::NotYetValid { days } => {
                write!(out, "its certificate is not valid yet ({days} days to go)")
            }
            Self::Authority => out.write_str("its certificate is that of an authority itself"),
            Self::Version1 => out.write_str("its certificate has X.509 version 1, which names no hosts"),
            Self::CertificateDemanded => out.write_str("it takes only clients with a certificate"),
            Self::CertificateRefused { reason } => {
                write!(out, "it does not accept this client's certificate ({reason})")
            }
            Self::NotSpoken | Self::HungUp => out.write_str("it gives no answer over TLS"),
            Self::Other { reason } => out.write_str(reason),
        }
    }
}

impl std::error::Error for TlsProblem {}

/// Returns whether a certificate was refused because it is a CA certificate.
pub fn is_ca_as_end_entity(error: &Error) -> bool {
    is_from_webpki(error, CA_USED_AS_END_ENTITY)
}

/// Returns whether a certificate was refused because it has X.509 version 1.
pub fn is_version_1(error: &Error) -> bool {
    is_from_webpki(error, UNSUPPORTED_VERSION)
}

fn is_from_webpki(error: &Error, name: &str) -> bool {
    matches!(error, Error::InvalidCertificate(CertificateError::Other(error)) if error.to_string() == name)
}

/// Extracts `localhost` from webpki's `DnsName("localhost")`. Returns `None` for other kinds of names, which are never dialled.
fn dialled_name(name: &str) -> Option<String> {
    let inner = name.strip_prefix("DnsName(").or_else(|| name.strip_prefix("IpAddress("))?;
    Some(inner.strip_suffix(')')?.trim_matches('"').to_owned())
}
