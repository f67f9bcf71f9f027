//! Reloads the TLS files when they change and are consistent with each other. Contents are compared, because some ways of replacing a file,
//! such as switching a symlink, raise no event.

use std::sync::PoisonError;

use ring::digest::{Context, SHA256};
use ringmain_wire::ids::TimestampMs;

use super::certificate::UnixSeconds;
use super::{Files, Tls, TlsError};

/// Identifies the contents of all files without retaining secrets.
type Digest = [u8; 32];

/// The results of previous checks of the files.
#[derive(Debug)]
pub(super) struct RenewalState {
    loaded_digest: Digest,
    /// Contents that cannot be used. At first this may only mean that several files are still being replaced.
    refused: Option<Refused>,
}

#[derive(Debug)]
struct Refused {
    found: Digest,
    is_reported: bool,
}

impl RenewalState {
    pub(super) fn new(files: &Files) -> Self {
        Self { loaded_digest: digest_of(files), refused: None }
    }

    /// Records unusable contents and returns whether to log them. They are logged once, when they are unchanged since the previous check.
    fn refuse(&mut self, found: Digest) -> bool {
        match &mut self.refused {
            Some(refused) if refused.found == found => !std::mem::replace(&mut refused.is_reported, true),
            _ => {
                self.refused = Some(Refused { found, is_reported: false });
                false
            }
        }
    }
}

impl Tls {
    /// Checks the files again and loads any change. Must be called every few seconds.
    pub fn look(&self, now: TimestampMs) {
        let now = UnixSeconds::from(now);
        let mut watch = self.watch.lock().unwrap_or_else(PoisonError::into_inner);
        let (found, loaded) = match Files::read(&self.settings) {
            Ok(files) => {
                let found = digest_of(&files);
                let load =
                    || files.load(&self.provider, self.node, now).inspect(|_| files.warn_if_world_readable());
                (found, (found != watch.loaded_digest).then(load))
            }
            Err(error) => (digest(&[error.to_string().as_bytes()]), Some(Err(error))),
        };
        match loaded {
            None => watch.refused = None,
            Some(Ok(loaded)) => {
                let details = &loaded.identity.details;
                tracing::info!(
                    "new certificate for {}, valid until {}",
                    details.subject,
                    details.valid_until
                );
                self.in_use.replace(loaded, now);
                *watch = RenewalState { loaded_digest: found, refused: None };
            }
            Some(Err(error)) => {
                if watch.refuse(found) {
                    self.warn(&error);
                }
            }
        }
        let is_refused = watch.refused.as_ref().is_some_and(|refused| refused.is_reported);
        self.status.report(&self.in_use.get().identity.details, now, is_refused);
    }

    fn warn(&self, error: &TlsError) {
        let until = self.in_use.get().identity.details.valid_until;
        tracing::warn!(
            "the new certificate is not taken, and the one in use is valid until {until}: {error}"
        );
    }
}

fn digest_of(files: &Files) -> Digest {
    let contents: Vec<&[u8]> = files.all().map(|file| &file.bytes[..]).collect();
    digest(&contents)
}

fn digest(contents: &[&[u8]]) -> Digest {
    let mut context = Context::new(&SHA256);
    for bytes in contents {
        context.update(&bytes.len().to_le_bytes());
        context.update(bytes);
    }
    context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
}
