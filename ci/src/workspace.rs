//! Locates the workspace and its build output.

use core::fmt;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::process::Command;

/// The folders that steps work in.
#[derive(Debug)]
pub(crate) struct Workspace {
    /// The folder of the root `Cargo.toml`.
    pub(crate) root: PathBuf,
    /// Cargo's target folder, as configured by the environment.
    pub(crate) target: PathBuf,
    /// This tool's folder inside the target folder, for step logs and the README sandbox.
    pub(crate) scratch: PathBuf,
}

/// Why the workspace was not found.
#[derive(Debug)]
pub(crate) enum WorkspaceError {
    /// `cargo metadata` could not be started.
    Start(io::Error),
    /// `cargo metadata` failed with this message.
    Cargo(String),
    /// The output of `cargo metadata` lacks this field.
    Field(&'static str),
    /// The scratch folder could not be made.
    Scratch(PathBuf, io::Error),
}

impl Workspace {
    /// Locates the workspace by running `cargo metadata` in the current folder.
    pub(crate) fn locate() -> Result<Self, WorkspaceError> {
        let output = Command::new("cargo")
            .args(["metadata", "--no-deps", "--format-version", "1"])
            .output()
            .map_err(WorkspaceError::Start)?;
        if !output.status.success() {
            return Err(WorkspaceError::Cargo(String::from_utf8_lossy(&output.stderr).into_owned()));
        }
        let (root, target) = folders(&output.stdout)?;
        let scratch = target.join("ci");
        fs::create_dir_all(&scratch).map_err(|error| WorkspaceError::Scratch(scratch.clone(), error))?;
        Ok(Self { root, target, scratch })
    }

    /// Returns the output of a git command, or `None` if it fails, as it does outside a clone.
    pub(crate) fn git(&self, arguments: [&str; 2]) -> Option<String> {
        let output = Command::new("git").args(arguments).current_dir(&self.root).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Returns the hash of the commit that is checked out.
    pub(crate) fn commit(&self) -> Option<String> {
        self.git(["rev-parse", "HEAD"])
    }

    /// Returns the folder with the binaries of the test build.
    pub(crate) fn built(&self) -> PathBuf {
        self.target.join("suite")
    }

    /// Returns the folder with the release build of `ringmain`.
    pub(crate) fn release(&self) -> PathBuf {
        self.target.join("release")
    }
}

/// Extracts the root and target folders from the output of `cargo metadata`.
fn folders(metadata: &[u8]) -> Result<(PathBuf, PathBuf), WorkspaceError> {
    let metadata: serde_json::Value =
        serde_json::from_slice(metadata).map_err(|_| WorkspaceError::Field("a JSON document"))?;
    let folder = |field| metadata[field].as_str().map(PathBuf::from).ok_or(WorkspaceError::Field(field));
    Ok((folder("workspace_root")?, folder("target_directory")?))
}

impl fmt::Display for WorkspaceError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start(error) => write!(out, "cargo metadata did not start: {error}; is cargo on PATH?"),
            Self::Cargo(message) => write!(out, "cargo metadata failed: {}", message.trim_end()),
            Self::Field(field) => write!(out, "cargo metadata printed no {field}"),
            Self::Scratch(path, error) => write!(out, "cannot create {}: {error}", path.display()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_are_read_from_metadata() {
        let text = br#"{"packages":[],"workspace_root":"/w","target_directory":"/t"}"#;
        let (root, target) = folders(text).unwrap();
        assert_eq!((root, target), (PathBuf::from("/w"), PathBuf::from("/t")));
    }

    #[test]
    fn a_missing_field_is_named() {
        assert!(matches!(
            folders(br#"{"workspace_root":"/w"}"#),
            Err(WorkspaceError::Field("target_directory"))
        ));
        assert!(matches!(folders(b"error: no"), Err(WorkspaceError::Field("a JSON document"))));
    }
}
