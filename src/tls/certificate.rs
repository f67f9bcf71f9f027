//! Parses the fields of a certificate.

use core::fmt;

use ringmain_wire::ids::{NodeId, TimestampMs};
use ringmain_wire::pem;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;

/// Prefix of the URI among a node certificate's alternative names. The node id follows it.
const NODE_URI: &str = "urn:ringmain:node:";
const DAY_SECONDS: i64 = 86_400;

/// Returns the URI that identifies a node in its certificate.
pub(crate) fn uri_of_node(node: NodeId) -> String {
    format!("{NODE_URI}{node}")
}

/// Returns the node that a DER certificate from a connection was issued for. Only the certificate can identify another node: a host can run
/// several nodes, and nodes move.
#[must_use]
pub fn node_of(certificate: &[u8]) -> Option<NodeId> {
    Certificate::read(certificate)?.node
}

/// A certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    pub(crate) subject: String,
    pub(crate) valid_from: UnixSeconds,
    /// The end of the validity period.
    pub valid_until: UnixSeconds,
    /// Whether the certificate may sign others.
    pub(crate) is_authority: bool,
    /// Whether the certificate is its own issuer.
    pub(super) is_self_issued: bool,
    /// Whether the certificate is valid for server authentication.
    pub(super) allows_server_auth: bool,
    /// Whether the certificate is valid for client authentication.
    pub(super) allows_client_auth: bool,
    /// Host names and IP addresses.
    pub hosts: Vec<String>,
    /// The node ID that the certificate names, if any.
    pub node: Option<NodeId>,
}

/// A point in time, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnixSeconds(pub i64);

impl UnixSeconds {
    /// Returns the whole days from `now` until this time, or 0 if it has passed.
    pub fn days_from(self, now: Self) -> u64 {
        u64::try_from((self.0 - now.0) / DAY_SECONDS).unwrap_or(0)
    }
}

impl From<TimestampMs> for UnixSeconds {
    fn from(time: TimestampMs) -> Self {
        Self(time.get() / 1000)
    }
}

impl fmt::Display for UnixSeconds {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match ASN1Time::from_timestamp(self.0) {
            Ok(time) => write!(out, "{}", time.to_datetime().date()),
            Err(_) => write!(out, "second {}", self.0),
        }
    }
}

impl Certificate {
    /// Parses the first certificate in a PEM file.
    pub fn read_pem(file: &[u8]) -> Option<Self> {
        let sections = pem::sections(file).ok()?;
        Self::read(&sections.iter().find(|section| section.is_certificate())?.der)
    }

    /// Parses a DER certificate. Returns `None` if it is invalid.
    pub(crate) fn read(der: &[u8]) -> Option<Self> {
        let (_, read) = x509_parser::parse_x509_certificate(der).ok()?;
        let usages = read.extended_key_usage().ok()?.map(|usages| usages.value);
        let names = read.subject_alternative_name().ok()?;
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let mut hosts = Vec::new();
        let mut node = None;
        for name in names {
            match name {
                GeneralName::DNSName(name) => hosts.push((*name).to_owned()),
                GeneralName::IPAddress(octets) => hosts.extend(address(octets)),
                GeneralName::URI(uri) => {
                    node = node.or_else(|| uri.strip_prefix(NODE_URI)?.parse().ok().map(NodeId));
                }
                _ => {}
            }
        }
        Some(Self {
            subject: subject(&read),
            valid_from: UnixSeconds(read.validity().not_before.timestamp()),
            valid_until: UnixSeconds(read.validity().not_after.timestamp()),
            is_authority: read.is_ca(),
            is_self_issued: read.subject().as_raw() == read.issuer().as_raw(),
            // Without an extended key usage, the certificate is valid for all purposes.
            allows_server_auth: usages.is_none_or(|usages| usages.any || usages.server_auth),
            allows_client_auth: usages.is_none_or(|usages| usages.any || usages.client_auth),
            hosts,
            node,
        })
    }
}

fn subject(read: &X509Certificate<'_>) -> String {
    match read.subject().to_string() {
        none if none.is_empty() => "an unnamed subject".to_owned(),
        name => name,
    }
}

fn address(octets: &[u8]) -> Option<String> {
    let version_4 = <[u8; 4]>::try_from(octets).map(|octets| std::net::IpAddr::from(octets).to_string());
    version_4
        .or_else(|_| <[u8; 16]>::try_from(octets).map(|octets| std::net::IpAddr::from(octets).to_string()))
        .ok()
}

/// Returns the `SubjectPublicKeyInfo` of a certificate. Unlike rustls, this also reads X.509 version 1.
pub(super) fn public_key_of(der: &[u8]) -> Option<&[u8]> {
    Some(x509_parser::parse_x509_certificate(der).ok()?.1.tbs_certificate.subject_pki.raw)
}

/// Returns whether the certificate `issuer` may have signed `issued`, based on their names.
pub(super) fn is_issuer(issuer: &[u8], issued: &[u8]) -> bool {
    let read = |der| x509_parser::parse_x509_certificate(der).ok().map(|(_, read)| read);
    match (read(issuer), read(issued)) {
        (Some(issuer), Some(issued)) => issuer.subject().as_raw() == issued.issuer().as_raw(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_are_whole_and_none_are_left_of_what_is_over() {
        let day = |days: i64| UnixSeconds(days * DAY_SECONDS);
        assert_eq!(day(15).days_from(day(1)), 14);
        assert_eq!(UnixSeconds(day(15).0 - 1).days_from(day(1)), 13);
        assert_eq!(day(1).days_from(day(15)), 0);
        assert_eq!(day(20_000).to_string(), "2024-10-04");
    }
}
