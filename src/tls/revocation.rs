//! Loads revocation lists and checks certificates against them.
//!
//! rustls consults only the first list with the issuer's name, whichever key has signed it. So each list has its own verifier, and this
//! module only selects the lists that concern a certificate.

use std::collections::BTreeSet;
use std::sync::Arc;

use ringmain_client::crypto_provider;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{Error, RootCertStore};
use x509_parser::{parse_x509_certificate, parse_x509_crl};

use super::files::{Found, TlsError};
use super::identity::sections_of;
use super::in_use::CurrentCertificates;

/// The current revocation lists, for checking connections that are already open.
#[derive(Clone, Debug)]
pub struct Revocations(pub(super) Arc<CurrentCertificates>);

impl Revocations {
    /// Returns a number that changes whenever the lists may have changed.
    pub fn generation(&self) -> u64 {
        self.0.get().generation
    }

    /// Returns whether a certificate in a peer's chain is revoked. The chain is DER, leaf first.
    pub fn is_revoked(&self, chain: &[impl AsRef<[u8]>]) -> bool {
        let chain: Vec<_> = chain.iter().map(|der| CertificateDer::from(der.as_ref())).collect();
        let Some((certificate, others)) = chain.split_first() else { return false };
        self.0.get().check_revocation(certificate, others, UnixTime::now()).is_err()
    }
}

/// A revocation list whose signature has been checked.
#[derive(Clone, Debug)]
pub(super) struct RevocationList {
    /// The public key of the authority that has signed the list.
    key: Vec<u8>,
    serials: BTreeSet<Vec<u8>>,
    /// Trusts only that authority, and has only this list.
    webpki: Arc<dyn ClientCertVerifier>,
}

impl RevocationList {
    /// Loads all lists in a file. Each must be signed by one of `authorities`, or by an intermediate CA whose certificate is in the file.
    pub(super) fn load_all(
        file: &Found,
        mut authorities: Vec<CertificateDer<'static>>,
    ) -> Result<Vec<Self>, TlsError> {
        if file.bytes[0] == 0x30 {
            return Ok(vec![Self::load(file, &file.bytes, &authorities)?]);
        }
        let sections = sections_of(file)?;
        let intermediates = sections.iter().filter(|section| section.is_certificate());
        authorities.extend(intermediates.map(|section| CertificateDer::from(section.der.clone())));
        let lists = sections.iter().filter(|section| section.label == "X509 CRL");
        let lists: Vec<Self> =
            lists.map(|section| Self::load(file, &section.der, &authorities)).collect::<Result<_, _>>()?;
        if lists.is_empty() {
            return Err(file.error("it holds no revocation list", "name the output of openssl ca -gencrl"));
        }
        Ok(lists)
    }

    fn load(file: &Found, der: &[u8], authorities: &[CertificateDer<'static>]) -> Result<Self, TlsError> {
        let (_, list) = parse_x509_crl(der)
            .map_err(|_| file.error("a revocation list in it is damaged", "copy or make the file again"))?;
        let issuer = list.issuer();
        let signer = authorities.iter().find_map(|authority| {
            let (_, read) = parse_x509_certificate(authority).ok()?;
            let key = read.public_key().subject_public_key.data.to_vec();
            let is_signer = read.subject().as_raw() == issuer.as_raw()
                && has_signed(&key, list.tbs_cert_list.as_ref(), &list.signature_value.data);
            is_signer.then_some((authority, key))
        });
        let Some((authority, key)) = signer else {
            return Err(file.error(
                format_args!("the revocation list of {issuer} is not signed by a client or node authority"),
                "remove the list, or, if it is from an intermediate CA, append that CA's certificate to this file",
            ));
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates([authority.clone()]);
        let webpki = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), crypto_provider())
            .with_crls([CertificateRevocationListDer::from(der.to_vec())])
            .allow_unknown_revocation_status()
            .build()
            .map_err(|error| {
                file.error(
                    format_args!("the revocation list of {issuer} cannot be used ({error})"),
                    "it must be a full list of version 2: set crlnumber in the CA's configuration, and run openssl ca -gencrl again",
                )
            })?;
        let serials = list.iter_revoked_certificates().map(|revoked| revoked.raw_serial().to_vec()).collect();
        Ok(Self { key, serials, webpki })
    }

    /// Fails if this list revokes a certificate of the chain. Success does not mean that the chain is trusted.
    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        // Every error counts, because a peer can add certificates that make webpki report another one in place of the revocation.
        if self.concerns(certificate) || others.iter().any(|other| self.concerns(other)) {
            self.webpki.verify_client_cert(certificate, others, now)?;
        }
        Ok(())
    }

    /// Returns whether a certificate is from this list's authority and has a listed serial number, or cannot be parsed.
    fn concerns(&self, certificate: &[u8]) -> bool {
        let Ok((_, read)) = parse_x509_certificate(certificate) else { return true };
        self.serials.contains(read.raw_serial())
            && has_signed(&self.key, read.tbs_certificate.as_ref(), &read.signature_value.data)
    }
}

/// Returns whether one of the provider's algorithms accepts the signature. webpki does not expose this check for lists.
fn has_signed(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let algorithms = crypto_provider().signature_verification_algorithms.all;
    algorithms.iter().any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}
