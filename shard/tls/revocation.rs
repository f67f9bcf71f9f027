//! Closes established connections whose peer's certificate has been revoked.

use core::fmt;
use core::time::Duration;

use rustls::{CertificateError, Error};

use super::session::End;
use super::{Entry, TlsHost};
use ringmain_shard::effect::Effects;
use ringmain_shard::host::Host;
use ringmain_shard::time::Mono;

/// Interval at which connections that have not been checked against the current lists are looked for.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum connections checked in one iteration of the event loop.
const CHECKS_MAX: usize = 32;

/// The current certificate revocation lists.
pub trait RevocationCheck: fmt::Debug + Send + Sync {
    /// Returns a number that changes whenever the lists may have changed.
    fn generation(&self) -> u64;

    /// Returns whether a certificate in a peer's chain is revoked. The chain is DER, leaf first, and may be empty.
    fn is_revoked(&self, chain: &[&[u8]]) -> bool;
}

impl<H: Host> TlsHost<H> {
    /// Returns when connections are checked next.
    pub(super) fn revocation_deadline(&self) -> Option<Mono> {
        (self.config.revocations.is_some() && !self.table.is_empty()).then_some(self.revocation_check_at)
    }

    /// Checks each connection once per generation. That includes new ones, whose handshake may have used the previous lists.
    pub(super) fn close_revoked(&mut self, now: Mono, effects: &mut Effects<H::Mail>) {
        let Some(lists) = self.config.revocations.as_ref().filter(|_| self.revocation_check_at <= now) else {
            return;
        };
        let generation = Some(lists.generation());
        let unchecked = self.table.iter_mut().filter_map(|(id, entry)| match entry {
            Entry::Open(session) if session.end == End::Open && session.checked_generation != generation => {
                session.checked_generation = generation;
                Some((id, lists.is_revoked(&session.certificates())))
            }
            _ => None,
        });
        let checked: Vec<_> = unchecked.take(CHECKS_MAX).collect();
        if checked.len() < CHECKS_MAX {
            self.revocation_check_at = now + CHECK_INTERVAL;
        }
        for (id, _) in checked.into_iter().filter(|&(_, is_revoked)| is_revoked) {
            tracing::info!(
                ?id,
                "a connection is closed, because the certificate of the other end has been revoked"
            );
            self.fail(id, &Error::InvalidCertificate(CertificateError::Revoked), effects);
        }
    }
}
