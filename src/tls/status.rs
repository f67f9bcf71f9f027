//! The status of the certificate in use. Shards report it but read no files, so the node updates it periodically.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::certificate::{Certificate, UnixSeconds};

/// The certificate status, shared by all shards of a node.
#[derive(Clone, Debug, Default)]
pub struct CertificateStatus(Arc<Mutex<Status>>);

#[derive(Debug, Default)]
struct Status {
    days_left: u64,
    is_renewal_refused: bool,
    hosts: Vec<String>,
}

impl CertificateStatus {
    /// Stores the certificate in use, and whether the files hold a renewal that cannot be used.
    pub(super) fn report(&self, certificate: &Certificate, now: UnixSeconds, is_renewal_refused: bool) {
        let (days_left, hosts) = (certificate.valid_until.days_from(now), certificate.hosts.clone());
        *self.lock() = Status { days_left, is_renewal_refused, hosts };
    }

    /// Returns the whole days until the certificate expires.
    pub fn days_left(&self) -> u64 {
        self.lock().days_left
    }

    /// Returns whether the files were changed to contents that cannot be used.
    pub fn is_renewal_refused(&self) -> bool {
        self.lock().is_renewal_refused
    }

    /// Returns whether the certificate names a host. This is for diagnostics; no connection is accepted because of it.
    pub fn names(&self, host: &str) -> bool {
        let host = host.trim_matches(['[', ']']).trim_end_matches('.');
        let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}")).unwrap_or_default();
        self.lock()
            .hosts
            .iter()
            .any(|name| name.eq_ignore_ascii_case(host) || name.eq_ignore_ascii_case(&wildcard))
    }

    fn lock(&self) -> MutexGuard<'_, Status> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
