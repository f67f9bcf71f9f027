//! The certificates that new connections use. They are replaced as a whole when the files change.

use std::sync::{Arc, PoisonError, RwLock};

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::CertificateDer;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::certificate::Moment;
use super::identity::Identity;

/// How long after a renewal the previous certificate stays valid for handshakes that began with it.
const PREVIOUS_GRACE_SECONDS: i64 = 60;

/// The parsed contents of the TLS files.
#[derive(Clone, Debug)]
pub(super) struct Loaded {
    pub(super) identity: Identity,
    /// The previous certificate, which a handshake in progress may still use.
    pub(super) former: Option<Former>,
    /// The verifier of client certificates.
    pub(super) clients: Option<Arc<dyn ClientCertVerifier>>,
    /// The verifier of node certificates.
    pub(super) nodes: Option<Arc<dyn ClientCertVerifier>>,
}

/// A certificate that was replaced.
#[derive(Clone, Debug)]
pub(super) struct Former {
    certificate: CertificateDer<'static>,
    /// When the certificate stops being accepted.
    until: Moment,
}

impl Loaded {
    /// Returns this node's certificate.
    pub(super) fn certificate(&self) -> &CertificateDer<'static> {
        &self.identity.certified.cert[0]
    }

    /// Returns whether `certificate` is this node's current or recently replaced certificate.
    pub(super) fn is_own(&self, certificate: &CertificateDer<'_>, now: Moment) -> bool {
        let is_former = |former: &Former| former.certificate == *certificate && now < former.until;
        certificate == self.certificate() || self.former.as_ref().is_some_and(is_former)
    }
}

/// Holds the current certificates.
#[derive(Debug)]
pub(super) struct InUse(RwLock<Arc<Loaded>>);

impl InUse {
    pub(super) fn new(loaded: Loaded) -> Self {
        Self(RwLock::new(Arc::new(loaded)))
    }

    pub(super) fn get(&self) -> Arc<Loaded> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Installs newly loaded certificates.
    pub(super) fn replace(&self, loaded: Loaded, now: Moment) {
        let before = self.get();
        let former = if before.certificate() == loaded.certificate() {
            // Only other files have changed.
            before.former.clone()
        } else {
            let until = before.identity.about.valid_until.min(Moment(now.0 + PREVIOUS_GRACE_SECONDS));
            Some(Former { certificate: before.certificate().clone(), until })
        };
        let loaded = Arc::new(Loaded { former, ..loaded });
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = loaded;
    }
}

impl ResolvesServerCert for InUse {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.get().identity.certified))
    }
}

impl ResolvesClientCert for InUse {
    fn resolve(&self, _authorities: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.get().identity.certified))
    }

    fn has_certs(&self) -> bool {
        true
    }
}
