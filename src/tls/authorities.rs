//! Loads trusted certificate authorities.

use std::sync::Arc;

use rustls::RootCertStore;

use super::certificate::{Certificate, UnixSeconds};
use super::files::{Found, TlsError};
use super::identity::certificates_of;

/// Returns the authorities in a file.
///
/// # Errors
/// Returns an error if a certificate is not a CA certificate, or if all have expired.
pub(super) fn authorities_of(file: &Found, now: UnixSeconds) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    let mut expired = None;
    for certificate in certificates_of(file)? {
        let Some(about) = Certificate::read(&certificate) else {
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
        roots.add(certificate).map_err(|error| {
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
        None => Ok(Arc::new(roots)),
    }
}
