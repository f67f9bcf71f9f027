//! Verifies a broker's certificate. Unlike rustls alone, it accepts a self-signed CA certificate that is itself trusted, which is what
//! `openssl req -x509` makes.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::crypto_provider;
use super::problem::is_ca_as_end_entity;

/// The certificates that a client trusts.
#[derive(Debug)]
pub(super) struct Trust {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    webpki: Arc<WebPkiServerVerifier>,
}

impl Trust {
    /// Returns `None` if none of the certificates can be parsed.
    pub(super) fn new(certificates: Vec<CertificateDer<'static>>) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        // Host stores contain some certificates that can no longer be parsed.
        roots.add_parsable_certificates(certificates.iter().cloned());
        let webpki = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), crypto_provider());
        Some(Self { certificates, webpki: webpki.build().ok()? })
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.webpki.verify_server_cert(certificate, intermediates, name, ocsp_response, now) {
            // webpki has checked the validity period by the time it returns this error. A test ensures that.
            Err(error) if is_ca_as_end_entity(&error) && self.certificates.contains(certificate) => {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use rustls::pki_types::pem::PemObject;

    use super::*;
    use crate::security::testing::Authority;

    #[test]
    fn a_trusted_self_signed_certificate_needs_the_right_name_and_time() {
        let own = || CertificateDer::from_pem_slice(Authority::new().pem().as_bytes()).unwrap();
        let (trusted, other) = (own(), own());
        let trust = Trust::new(vec![trusted.clone()]).unwrap();
        let is_valid = |certificate, name: &'static str, year: u64| {
            let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 86_400));
            trust.verify_server_cert(certificate, &[], &name.try_into().unwrap(), &[], now).is_ok()
        };
        assert!(is_valid(&trusted, "127.0.0.1", 2030));
        assert!(!is_valid(&trusted, "localhost", 2030));
        assert!(!is_valid(&trusted, "127.0.0.1", 1971) && !is_valid(&trusted, "127.0.0.1", 5000));
        assert!(!is_valid(&other, "127.0.0.1", 2030));
    }
}
