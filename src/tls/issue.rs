//! Generates a certificate authority and certificates signed by it, for evaluation or a private network.

use core::time::Duration;
use std::net::IpAddr;

use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, date_time_ymd,
};
use ringmain_client::private_key_of;
use ringmain_wire::ids::NodeId;
use ringmain_wire::pem::{self, Section};
use rustls::pki_types::CertificateDer;

use super::certificate::{Certificate, UnixSeconds, uri_of_node};

const DAY: Duration = Duration::from_secs(86_400);
/// An authority outlives its certificates, because replacing it means updating everyone who trusts it.
const AUTHORITY_DAYS: u32 = 3650;
/// Maximum length of the common name. Clients check the alternative names instead.
const COMMON_NAME_MAX: usize = 64;
/// Certificates are backdated by this much, so that clients with slow clocks accept them.
const BACKDATE: Duration = Duration::from_secs(3600);

/// Certificate and key, as PEM.
#[derive(Clone)]
pub struct Issued {
    /// The certificate, as PEM.
    pub certificate: String,
    /// The private key, as PEM.
    pub key: String,
}

/// The subject of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holder {
    /// A broker with these hosts, and its node id in a cluster.
    Node {
        /// The host names and addresses that the certificate is valid for.
        hosts: Vec<Host>,
        /// The node ID to put in the certificate, if any.
        node: Option<NodeId>,
    },
    /// A client of a broker.
    Client {
        /// The client's name, used as the certificate's subject.
        name: String,
    },
}

/// A host address or name. Certificates distinguish the two.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Host {
    /// An IP address.
    Address(IpAddr),
    /// A DNS name.
    Name(Ia5String),
}

impl core::fmt::Display for Host {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Address(address) => write!(out, "{address}"),
            Self::Name(name) => out.write_str(name.as_str()),
        }
    }
}

/// A certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    until: UnixSeconds,
}

impl Authority {
    /// Creates an authority, distinguished from others by `tag`, and returns it with its certificate and key.
    pub fn make(tag: &str, now: UnixSeconds) -> (Self, Issued) {
        let mut parameters = parameters(&format!("Ringmain CA {tag}"), now, AUTHORITY_DAYS);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = new_key();
        let certificate = parameters.self_signed(&key).expect("the key can sign");
        let issued = Issued { certificate: certificate.pem(), key: key.serialize_pem() };
        let until = UnixSeconds(parameters.not_after.unix_timestamp());
        (Self { issuer: Issuer::new(parameters, key), until }, issued)
    }

    /// Loads an existing authority from its PEM certificate and key.
    ///
    /// # Errors
    /// Returns what is wrong with the certificate or key.
    pub fn read(certificate: &[u8], key: &[u8]) -> Result<Self, String> {
        let certificate = pem::sections(certificate)?.into_iter().find(Section::is_certificate);
        let certificate = CertificateDer::from(certificate.ok_or("it holds no certificate")?.der);
        let key = pem::sections(key).ok().and_then(|sections| sections.iter().find_map(private_key_of));
        let key = key.ok_or("its key cannot be read")?;
        let about = Certificate::read(&certificate).ok_or("its certificate is damaged")?;
        if !about.is_authority {
            return Err("it is not a CA certificate".to_owned());
        }
        let key = KeyPair::try_from(&key).map_err(|_| "its key cannot be used: it must be PKCS#8")?;
        let is_its_key = x509_parser::parse_x509_certificate(&certificate)
            .is_ok_and(|(_, read)| read.public_key().raw == key.subject_public_key_info());
        if !is_its_key {
            return Err("its key belongs to another certificate".to_owned());
        }
        let issuer = Issuer::from_ca_cert_der(&certificate, key).map_err(|error| error.to_string())?;
        Ok(Self { issuer, until: about.valid_until })
    }

    /// Returns when the authority expires.
    pub const fn until(&self) -> UnixSeconds {
        self.until
    }

    /// Issues a certificate for `days` days, or until the authority expires if that is sooner.
    pub fn issue(&self, holder: &Holder, now: UnixSeconds, days: u32) -> Issued {
        let days = u32::try_from(self.until.days_from(now)).unwrap_or(u32::MAX).min(days);
        let mut parameters = match holder {
            Holder::Node { hosts, node } => {
                let name = hosts.first().map(Host::to_string).filter(|name| name.len() <= COMMON_NAME_MAX);
                let mut parameters = parameters(name.as_deref().unwrap_or("ringmain"), now, days);
                parameters.subject_alt_names = hosts.iter().cloned().map(SanType::from).collect();
                parameters.subject_alt_names.extend(node.map(|node| {
                    SanType::URI(uri_of_node(node).try_into().expect("it has plain letters and digits"))
                }));
                // Nodes connect to each other.
                parameters.extended_key_usages =
                    vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
                parameters
            }
            Holder::Client { name } => {
                let mut parameters = parameters(name, now, days);
                parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
                parameters
            }
        };
        // Python and OpenSSL require these two in strict mode.
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.use_authority_key_identifier_extension = true;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        let key = new_key();
        let certificate = parameters.signed_by(&key, &self.issuer).expect("the authority can sign");
        Issued { certificate: certificate.pem(), key: key.serialize_pem() }
    }
}

impl From<Host> for SanType {
    fn from(host: Host) -> Self {
        match host {
            Host::Address(address) => Self::IpAddress(address),
            Host::Name(name) => Self::DnsName(name),
        }
    }
}

/// Generates an ECDSA P-256 key, which all clients support and which is cheapest for a server.
fn new_key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("there are random numbers")
}

fn parameters(name: &str, now: UnixSeconds, days: u32) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    let now = date_time_ymd(1970, 1, 1) + Duration::from_secs(u64::try_from(now.0).unwrap_or(0));
    parameters.not_before = now - BACKDATE;
    parameters.not_after = now + DAY * days;
    parameters
}

impl Host {
    /// Parses a host address or name.
    ///
    /// # Errors
    /// Returns an error if the text is neither an address nor a name.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
        if let Ok(address) = bare.parse() {
            return Ok(Self::Address(address));
        }
        let name = text.trim_end_matches('.').to_lowercase();
        let is_label = |label: &str| {
            let is_letter =
                |envelope: char| envelope.is_ascii_alphanumeric() || matches!(envelope, '-' | '_');
            (1..=63).contains(&label.len())
                && label.chars().all(is_letter)
                && !label.starts_with('-')
                && !label.ends_with('-')
        };
        // A wildcard is allowed only as the first label.
        let labels = name.strip_prefix("*.").unwrap_or(&name);
        if name.len() > 253 || !labels.split('.').all(is_label) {
            return Err(
                "expected names and addresses of hosts without ports, as in broker-1.example.com,10.0.0.1"
                    .to_owned(),
            );
        }
        name.try_into().map(Self::Name).map_err(|error: Error| error.to_string())
    }
}
