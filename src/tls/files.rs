//! Reads the configured TLS files and defines the errors about them.

use core::fmt;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Maximum file size, larger than any CA bundle.
const BYTES_MAX: u64 = 16 << 20;

/// Why the configured TLS files cannot be used, and the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsError {
    description: String,
    remedy: String,
}

impl TlsError {
    pub(super) fn new(path: &Path, problem: impl fmt::Display, remedy: impl Into<String>) -> Self {
        Self { description: format!("{}: {problem}", path.display()), remedy: remedy.into() }
    }
}

impl fmt::Display for TlsError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // As in all messages, the remedy follows the semicolon.
        write!(out, "{}; {}", self.description, self.remedy)
    }
}

impl core::error::Error for TlsError {}

/// The contents of a file.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) path: PathBuf,
    pub(super) bytes: Vec<u8>,
    /// Whether the file is world-readable.
    pub(super) is_world_readable: bool,
}

// Omits the contents, which may be a key.
impl fmt::Debug for Found {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} ({} bytes)", self.path.display(), self.bytes.len())
    }
}

impl Found {
    /// Reads a file.
    ///
    /// # Errors
    /// Returns an error if the file is missing or unreadable.
    pub(super) fn read(path: &Path) -> Result<Self, TlsError> {
        let failed = |error: io::Error| Self::unreadable(path, &error);
        let about = fs::metadata(path).map_err(failed)?;
        if about.is_dir() {
            return Err(TlsError::new(path, "it is a directory", "name a file in it"));
        }
        if !about.is_file() || about.len() > BYTES_MAX {
            let problem = "it is not a certificate or key file";
            return Err(TlsError::new(
                path,
                problem,
                "name a regular file, which is read again when it changes",
            ));
        }
        let bytes = fs::read(path).map_err(failed)?;
        if bytes.iter().all(u8::is_ascii_whitespace) {
            return Err(TlsError::new(path, "it is empty", "write the certificate or key into it"));
        }
        Ok(Self { path: path.to_owned(), bytes, is_world_readable: about.permissions().mode() & 0o004 != 0 })
    }

    fn unreadable(path: &Path, error: &io::Error) -> TlsError {
        match error.kind() {
            ErrorKind::NotFound => TlsError::new(path, "there is no such file", "check the path"),
            ErrorKind::PermissionDenied => TlsError::new(
                path,
                "the broker's user may not read it",
                "make that user its owner (chown), and let it enter the directories above",
            ),
            _ => {
                TlsError::new(path, format_args!("it cannot be read: {error}"), "check the path and the disk")
            }
        }
    }

    /// An error about this file.
    pub(super) fn error(&self, problem: impl fmt::Display, remedy: impl Into<String>) -> TlsError {
        TlsError::new(&self.path, problem, remedy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_read_is_reported_with_its_reason() {
        let directory = tempfile::tempdir().unwrap();
        let reported = |path: &Path| Found::read(path).unwrap_err().to_string();
        assert!(reported(directory.path()).contains("it is a directory; "));
        assert!(reported(&directory.path().join("none.pem")).contains("there is no such file; "));
        assert!(reported(Path::new("/dev/null")).contains("it is not a certificate or key file"));
        let file = directory.path().join("node.pem");
        fs::write(&file, "\n").unwrap();
        assert!(reported(&file).ends_with("node.pem: it is empty; write the certificate or key into it"));
        let refused = Found::unreadable(&file, &ErrorKind::PermissionDenied.into()).to_string();
        assert!(refused.contains("may not read it; make that user its owner"), "{refused}");
    }

    #[test]
    fn a_file_that_everybody_may_read_is_known_and_its_contents_are_not_printed() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("node.key");
        fs::write(&file, "secret").unwrap();
        for (mode, is_world_readable) in [(0o600, false), (0o640, false), (0o644, true)] {
            fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
            let found = Found::read(&file).unwrap();
            assert_eq!(found.is_world_readable, is_world_readable, "{mode:o}");
            assert!(!format!("{found:?}").contains("secret"));
        }
    }
}
