//! The certificates that new connections use. They are replaced as a whole when the files change.

use std::sync::{Arc, PoisonError, RwLock};

use rustls::client::ResolvesClientCert;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{DistinguishedName, Error, SignatureScheme};

use super::authorities::Authorities;
use super::certificate::UnixSeconds;
use super::identity::Identity;
use super::revocation::RevocationList;

/// How long after a renewal the previous certificate stays valid for handshakes that began with it.
const PREVIOUS_GRACE_SECONDS: i64 = 60;

/// If the names of the client authorities are longer than this, clients are sent none. They then present whichever certificate they have.
const HINT_BYTES_MAX: usize = 16 << 10;

/// The parsed contents of the TLS files.
#[derive(Clone, Debug)]
pub(super) struct Loaded {
    pub(super) identity: Identity,
    /// The previous certificate, which a handshake in progress may still use.
    pub(super) previous: Option<PreviousCertificate>,
    /// The verifier of client certificates.
    pub(super) clients: Option<Authorities>,
    /// The verifier of node certificates.
    pub(super) nodes: Option<Authorities>,
    pub(super) revocation_lists: Vec<RevocationList>,
    /// How often the files have been reloaded.
    pub(super) generation: u64,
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

    /// Fails if a certificate of the chain is revoked. This node's current certificate is exempt: the HTTP gateway cannot work without it.
    pub(super) fn check_revocation(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if certificate == self.certificate() {
            return Ok(());
        }
        self.revocation_lists.iter().try_for_each(|list| list.check(certificate, others, now))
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
pub(super) struct CurrentCertificates {
    loaded: RwLock<Arc<Loaded>>,
    /// The names of the client authorities. rustls borrows them without a guard, so each distinct set is leaked.
    hints: RwLock<&'static [DistinguishedName]>,
}

impl CurrentCertificates {
    pub(super) fn new(loaded: Loaded) -> Self {
        let current = Self { loaded: RwLock::new(Arc::new(loaded)), hints: RwLock::default() };
        current.update_hints();
        current
    }

    pub(super) fn get(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the authorities to name when a client is asked for its certificate.
    pub(super) fn hints(&self) -> &'static [DistinguishedName] {
        *self.hints.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn update_hints(&self) {
        let loaded = self.get();
        let subjects = loaded.clients.as_ref().map(Authorities::subjects);
        let is_short = |names: &&[DistinguishedName]| {
            names.iter().map(|name| name.as_ref().len()).sum::<usize>() <= HINT_BYTES_MAX
        };
        let subjects = subjects.filter(is_short).unwrap_or_default();
        if !subjects.iter().map(AsRef::as_ref).eq(self.hints().iter().map(AsRef::<[u8]>::as_ref)) {
            *self.hints.write().unwrap_or_else(PoisonError::into_inner) = subjects.to_vec().leak();
        }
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
        let loaded = Arc::new(Loaded { previous, generation: before.generation + 1, ..loaded });
        *self.loaded.write().unwrap_or_else(PoisonError::into_inner) = loaded;
        self.update_hints();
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
