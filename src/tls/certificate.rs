//! What a certificate says of itself.

use core::fmt;

use ringmain_wire::ids::{NodeId, TimestampMs};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;

use super::pem;

/// What a node's certificate has among its names, with the node's number behind it.
const NODE_URI: &str = "urn:ringmain:node:";
const DAY_SECONDS: i64 = 86_400;

/// The name that makes a certificate that of a node.
pub(crate) fn uri_of_node(node: NodeId) -> String {
    format!("{NODE_URI}{node}")
}

/// The node that a certificate is made out for, in DER as a connection shows it. Other nodes may only be believed what theirs says: hosts
/// have several nodes, and nodes move.
#[must_use]
pub fn node_of(certificate: &[u8]) -> Option<NodeId> {
    Certificate::read(certificate)?.node
}

/// A certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    pub(crate) subject: String,
    pub(crate) valid_from: Moment,
    /// The end of the validity period.
    pub valid_until: Moment,
    /// Whether it may vouch for others.
    pub(crate) is_authority: bool,
    /// Whether it vouches for itself alone.
    pub(super) is_self_issued: bool,
    /// Whether it may be shown by whoever is connected to.
    pub(super) is_for_servers: bool,
    /// The same for whoever connects.
    pub(super) is_for_clients: bool,
    /// Hosts, by name and address.
    pub hosts: Vec<String>,
    /// The node ID that the certificate names, if any.
    pub node: Option<NodeId>,
}

/// A point in time, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(pub i64);

impl Moment {
    /// Whole days until then, none once it is past.
    pub fn days_from(self, now: Self) -> u64 {
        u64::try_from((self.0 - now.0) / DAY_SECONDS).unwrap_or(0)
    }
}

impl From<TimestampMs> for Moment {
    fn from(time: TimestampMs) -> Self {
        Self(time.get() / 1000)
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match ASN1Time::from_timestamp(self.0) {
            Ok(time) => write!(out, "{}", time.to_datetime().date()),
            Err(_) => write!(out, "second {}", self.0),
        }
    }
}

impl Certificate {
    /// The same of the first certificate in a file of text.
    pub fn read_pem(file: &[u8]) -> Option<Self> {
        let sections = pem::sections(file).ok()?;
        Self::read(&sections.iter().find(|section| section.is_certificate())?.der)
    }

    /// What stands in a certificate in DER; nothing where it is none.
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
            valid_from: Moment(read.validity().not_before.timestamp()),
            valid_until: Moment(read.validity().not_after.timestamp()),
            is_authority: read.is_ca(),
            is_self_issued: read.subject().as_raw() == read.issuer().as_raw(),
            // Without a list of usages it is good for all.
            is_for_servers: usages.is_none_or(|usages| usages.any || usages.server_auth),
            is_for_clients: usages.is_none_or(|usages| usages.any || usages.client_auth),
            hosts,
            node,
        })
    }
}

fn subject(read: &X509Certificate<'_>) -> String {
    match read.subject().to_string() {
        none if none.is_empty() => "nobody by name".to_owned(),
        name => name,
    }
}

fn address(octets: &[u8]) -> Option<String> {
    let version_4 = <[u8; 4]>::try_from(octets).map(|octets| std::net::IpAddr::from(octets).to_string());
    version_4
        .or_else(|_| <[u8; 16]>::try_from(octets).map(|octets| std::net::IpAddr::from(octets).to_string()))
        .ok()
}

/// Whether the one of `issuer` may have signed that of `issued`, as their names tell.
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
        let day = |days: i64| Moment(days * DAY_SECONDS);
        assert_eq!(day(15).days_from(day(1)), 14);
        assert_eq!(Moment(day(15).0 - 1).days_from(day(1)), 13);
        assert_eq!(day(1).days_from(day(15)), 0);
        assert_eq!(day(20_000).to_string(), "2024-10-04");
    }
}
