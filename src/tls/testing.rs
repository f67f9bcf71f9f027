//! Test certificates, in files like those that users have.

#![expect(missing_docs, reason = "fixtures of tests")]
#![expect(clippy::unwrap_used, reason = "fixtures of tests")]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use rcgen::{
    CertificateRevocationListParams, Issuer, KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber,
    date_time_ymd,
};
use ringmain_wire::ids::{NodeId, TimestampMs};
use ringmain_wire::pem;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;

use super::issue::{Authority, Holder, Host, Issued};
use super::{TlsSettings, provider};

/// A temporary directory of certificate and key files.
pub struct Desk {
    directory: TempDir,
    pub authority: Authority,
}

impl Desk {
    #[expect(clippy::new_without_default, reason = "it creates files")]
    pub fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (authority, issued) = Authority::make("test", now().into());
        let desk = Self { directory, authority };
        desk.put("ca.pem", issued.certificate.as_bytes());
        desk.put("ca.key", issued.key.as_bytes());
        desk
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn put(&self, name: &str, bytes: &[u8]) -> PathBuf {
        fs::write(self.path(name), bytes).unwrap();
        self.path(name)
    }

    pub fn copy(&self, fixture: &str) -> PathBuf {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls");
        self.put(fixture, &fs::read(folder.join(fixture)).unwrap())
    }

    pub fn issue(&self, holder: &Holder) -> Issued {
        self.authority.issue(holder, now().into(), 90)
    }

    /// Returns the CA's certificate and key.
    pub fn ca(&self) -> Issued {
        let read = |name: &str| fs::read_to_string(self.path(name)).unwrap();
        Issued { certificate: read("ca.pem"), key: read("ca.key") }
    }

    /// Returns settings with the certificate and key of a broker at `host`.
    pub fn settings(&self, host: &str, node: Option<u32>) -> TlsSettings {
        self.put_pair("node", &self.issue(&broker(host, node)))
    }

    pub fn put_pair(&self, name: &str, issued: &Issued) -> TlsSettings {
        let certificate = self.put(&format!("{name}.pem"), issued.certificate.as_bytes());
        let key = self.put(&format!("{name}.key"), issued.key.as_bytes());
        TlsSettings { key: Some(key), ..TlsSettings::new(certificate) }
    }

    /// Returns a client configuration that trusts the CA and presents a certificate if one is given.
    pub fn client(&self, issued: Option<&Issued>) -> Arc<ClientConfig> {
        let mut roots = RootCertStore::empty();
        roots.add(certificate(&fs::read(self.path("ca.pem")).unwrap())).unwrap();
        let config = ClientConfig::builder_with_provider(provider());
        let config = config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        Arc::new(match issued {
            Some(Issued { certificate: text, key }) => {
                let key = PemObject::from_pem_slice(key.as_bytes()).unwrap();
                config.with_client_auth_cert(vec![certificate(text.as_bytes())], key).unwrap()
            }
            None => config.with_no_client_auth(),
        })
    }
}

/// Returns the real time, which rustls uses. The value stays constant throughout a test.
#[expect(clippy::disallowed_methods, reason = "rustls reads the same clock")]
pub fn now() -> TimestampMs {
    static NOW: LazyLock<TimestampMs> = LazyLock::new(|| {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
        TimestampMs(since.as_millis() as i64)
    });
    *NOW
}

pub fn broker(host: &str, node: Option<u32>) -> Holder {
    Holder::Node { hosts: vec![Host::parse(host).unwrap()], node: node.map(NodeId) }
}

pub fn someone() -> Holder {
    Holder::Client { name: "orders".to_owned() }
}

pub fn certificate(pem: &[u8]) -> CertificateDer<'static> {
    pem::sections(pem).unwrap().remove(0).der.into()
}

pub fn issuer(authority: &Issued) -> Issuer<'static, KeyPair> {
    let key = KeyPair::from_pem(&authority.key).unwrap();
    Issuer::from_ca_cert_der(&certificate(authority.certificate.as_bytes()), key).unwrap()
}

/// Returns a revocation list as PEM.
pub fn revocation_list(authority: &Issued, revoked: &[&Issued]) -> String {
    let entry = |issued: &&Issued| {
        let der = certificate(issued.certificate.as_bytes());
        let (_, read) = x509_parser::parse_x509_certificate(&der).unwrap();
        let serial_number = SerialNumber::from_slice(read.raw_serial());
        RevokedCertParams {
            serial_number,
            revocation_time: date_time_ymd(2024, 1, 1),
            reason_code: None,
            invalidity_date: None,
        }
    };
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2024, 1, 1),
        next_update: date_time_ymd(2024, 2, 1),
        crl_number: SerialNumber::from_slice(&[1]),
        issuing_distribution_point: None,
        revoked_certs: revoked.iter().map(entry).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    list.signed_by(&issuer(authority)).unwrap().pem().unwrap()
}
