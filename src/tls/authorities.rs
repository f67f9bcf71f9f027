//! Loads trusted certificate authorities.

use std::sync::Arc;

use ringmain_client::{KeyStoreFormat, crypto_provider, is_ca_as_end_entity};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{DistinguishedName, Error, RootCertStore};

use super::certificate::{Certificate, UnixSeconds};
use super::files::{Found, TlsError};
use super::identity::{certificates_in, certificates_of, open_pkcs12, password_in};

/// The authorities in a file.
#[derive(Clone, Debug)]
pub(super) struct Authorities {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    webpki: Arc<dyn ClientCertVerifier>,
}

impl Authorities {
    /// Loads a PEM file or a PKCS12 truststore.
    ///
    /// # Errors
    /// Returns an error if a certificate is not a CA certificate, or if all have expired.
    pub(super) fn load(file: &Found, password: Option<&Found>, now: UnixSeconds) -> Result<Self, TlsError> {
        let certificates = if KeyStoreFormat::of(&file.bytes) == Some(KeyStoreFormat::Pkcs12) {
            truststore(file, password)?
        } else {
            certificates_of(file)?
        };
        let roots = Arc::new(roots_of(file, &certificates, now)?);
        let webpki = WebPkiClientVerifier::builder_with_provider(roots, crypto_provider())
            .build()
            .map_err(|error| file.error(error, "name the authorities that are needed"))?;
        Ok(Self { certificates, webpki })
    }

    /// Returns the authorities' names, from which a client chooses among its certificates.
    pub(super) fn subjects(&self) -> &[DistinguishedName] {
        self.webpki.root_hint_subjects()
    }

    /// Checks that a certificate is from one of the authorities, or is itself one of them, as those of `openssl req -x509` are.
    pub(super) fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        match self.webpki.verify_client_cert(certificate, intermediates, now) {
            // webpki has checked the validity period by the time it returns this error.
            Err(error) if is_ca_as_end_entity(&error) && self.certificates.contains(certificate) => Ok(()),
            verified => verified.map(drop),
        }
    }
}

fn truststore(file: &Found, password: Option<&Found>) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let password = password.map(password_in).transpose()?;
    let archive =
        open_pkcs12(file, None).or_else(|_| open_pkcs12(file, password.as_deref())).map_err(|_| {
            let remedy = "convert it: openssl pkcs12 -in FILE -nokeys -out ca.pem";
            file.error(
                "this truststore cannot be opened with --tls-password-file, or without a password",
                remedy,
            )
        })?;
    Ok(certificates_in(&archive))
}

fn roots_of(
    file: &Found,
    certificates: &[CertificateDer<'static>],
    now: UnixSeconds,
) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    let mut expired = None;
    for certificate in certificates {
        let Some(about) = Certificate::read(certificate) else {
            return Err(file.error("a certificate in it is damaged", "copy or make the file again"));
        };
        // A self-signed certificate may be trusted in place of an authority.
        if !about.is_authority && !about.is_self_issued {
            let problem = format_args!("the certificate of {} is not a CA certificate", about.subject);
            return Err(file.error(problem, "name the certificate of the authority that has signed it"));
        }
        if about.valid_until <= now {
            expired = Some(about.valid_until);
            continue;
        }
        roots.add(certificate.clone()).map_err(|error| {
            file.error(
                format_args!("the authority {} cannot be used: {error}", about.subject),
                "leave it out",
            )
        })?;
    }
    match expired.filter(|_| roots.is_empty()) {
        Some(on) => {
            Err(file
                .error(format_args!("the authority has expired on {on}"), "name the one that followed it"))
        }
        None => Ok(roots),
    }
}
