//! The certificates that new connections use. They are replaced as a whole when the files change.

use std::sync::{Arc, PoisonError, RwLock};

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::CertificateDer;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::certificate::UnixSeconds;
use super::identity::Identity;

/// How long after a renewal the previous certificate stays valid for handshakes that began with it.
const PREVIOUS_GRACE_SECONDS: i64 = 60;

/// The parsed contents of the TLS files.
#[derive(Clone, Debug)]
pub(super) struct Loaded {
    pub(super) identity: Identity,
    /// The previous certificate, which a handshake in progress may still use.
    pub(super) previous: Option<PreviousCertificate>,
    /// The verifier of client certificates.
    pub(super) clients: Option<Arc<dyn ClientCertVerifier>>,
    /// The verifier of node certificates.
    pub(super) nodes: Option<Arc<dyn ClientCertVerifier>>,
}

/// A certificate that was replaced.
#[derive(Clone, Debug)]
pub(super) struct PreviousCertificate {
    certificate: CertificateDer<'static>,
    /// When the certificate stops being accepted.
    until: UnixSeconds,
}

impl Loaded {
    /// Returns this node's certificate.
    pub(super) fn certificate(&self) -> &CertificateDer<'static> {
        &self.identity.certified.cert[0]
    }

    /// Returns whether `certificate` is this node's current or recently replaced certificate.
    pub(super) fn is_own(&self, certificate: &CertificateDer<'_>, now: UnixSeconds) -> bool {
        let is_former =
            |previous: &PreviousCertificate| previous.certificate == *certificate && now < previous.until;
        certificate == self.certificate() || self.previous.as_ref().is_some_and(is_former)
    }
}

/// Holds the current certificates.
#[derive(Debug)]
pub(super) struct CurrentCertificates(RwLock<Arc<Loaded>>);

impl CurrentCertificates {
    pub(super) fn new(loaded: Loaded) -> Self {
        Self(RwLock::new(Arc::new(loaded)))
    }

    pub(super) fn get(&self) -> Arc<Loaded> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Installs newly loaded certificates.
    pub(super) fn replace(&self, loaded: Loaded, now: UnixSeconds) {
        let before = self.get();
        let previous = if before.certificate() == loaded.certificate() {
            // Only other files have changed.
            before.previous.clone()
        } else {
            let until = before.identity.details.valid_until.min(UnixSeconds(now.0 + PREVIOUS_GRACE_SECONDS));
            Some(PreviousCertificate { certificate: before.certificate().clone(), until })
        };
        let loaded = Arc::new(Loaded { previous, ..loaded });
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = loaded;
    }
}

impl ResolvesServerCert for CurrentCertificates {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.get().identity.certified))
    }
}

impl ResolvesClientCert for CurrentCertificates {
    fn resolve(&self, _authorities: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.get().identity.certified))
    }

    fn has_certs(&self) -> bool {
        true
    }
}
