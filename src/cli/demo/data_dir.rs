//! Chooses the data directory and ports of the demo's broker, so that it leaves nothing behind and conflicts with nothing.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use ringmain_commands::failure::Failure;
use ringmain_server::boot::disk::DataDirectory;
use ringmain_server::serve::ServeError;

use super::nodes;
use crate::cli::serve::{NATIVE_DEFAULT, NATIVE_SHARDS_DEFAULT, failure_of};

/// The default data directory.
const DIRECTORY: &str = "./.ringmain-demo";
/// The default data directory for several nodes.
const CLUSTER_DIRECTORY: &str = "./.ringmain-demo-nodes";

/// The demo's data directory. Unless the user chose it, it is removed on drop, even if the demo fails.
#[derive(Debug)]
pub(super) struct DataDir {
    directory: PathBuf,
    is_chosen: bool,
    /// The lock on the parent directory of a cluster, whose nodes only lock their own subdirectories.
    _lock: Option<File>,
}

impl DataDir {
    /// Uses `chosen`, or else an empty default directory.
    ///
    /// # Errors
    /// Returns an error if another demo is running there or the directory contains other files.
    pub(super) fn choose(chosen: Option<&Path>) -> Result<Self, Failure> {
        let demo_dir = match chosen {
            Some(directory) => Self { directory: directory.to_owned(), is_chosen: true, _lock: None },
            None => Self { directory: PathBuf::from(DIRECTORY), is_chosen: false, _lock: None },
        };
        if !demo_dir.is_chosen && demo_dir.directory.exists() {
            // Either left behind by a killed demo or in use by a running one.
            let lock = DataDirectory::lock(&demo_dir.directory)
                .map_err(|error| failure_of(&ServeError::locking(&demo_dir.directory, error)));
            match lock {
                Ok(lock) => drop(lock),
                Err(failure) => {
                    // The directory is not ours, so it must not be removed.
                    std::mem::forget(demo_dir);
                    return Err(failure);
                }
            }
            clear(&demo_dir.directory)?;
        }
        Ok(demo_dir)
    }

    /// Chooses the directory for several nodes, each of which gets a subdirectory.
    ///
    /// # Errors
    /// Returns an error if another demo is running there or the directory contains other files.
    pub(super) fn choose_for_nodes(chosen: Option<&Path>) -> Result<Self, Failure> {
        let directory = chosen.unwrap_or(Path::new(CLUSTER_DIRECTORY)).to_owned();
        let mut lock = nodes::lock(&directory)?;
        if chosen.is_none() {
            // Remove anything left behind by a killed demo.
            clear(&directory)?;
            lock = nodes::lock(&directory)?;
        }
        Ok(Self { directory, is_chosen: chosen.is_some(), _lock: Some(lock) })
    }

    /// The data directory.
    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the directory or its nearest existing ancestor, which is on the same disk.
    pub(super) fn existing(&self) -> PathBuf {
        let named = self.directory.ancestors().filter(|path| !path.as_os_str().is_empty());
        named.into_iter().find(|path| path.is_dir()).map_or_else(|| PathBuf::from("."), Path::to_owned)
    }

    /// Returns whether the data is kept after the demo.
    pub(super) fn is_kept(&self) -> bool {
        self.is_chosen
    }
}

fn clear(directory: &Path) -> Result<(), Failure> {
    fs::remove_dir_all(directory).map_err(|error| {
        Failure::failed("environment", format!("cannot remove {}: {error}", directory.display()))
            .hint("remove it, or use --data-dir DIR")
    })
}

impl Drop for DataDir {
    fn drop(&mut self) {
        if !self.is_chosen {
            // The next demo removes anything that is left.
            let _ = fs::remove_dir_all(&self.directory);
        }
    }
}

/// Returns the broker's address and base shard port: the defaults, or ephemeral ports if those are taken.
pub(super) fn free_ports() -> (SocketAddr, Option<u16>) {
    match TcpListener::bind(NATIVE_DEFAULT) {
        Ok(_) => (NATIVE_DEFAULT, Some(NATIVE_SHARDS_DEFAULT)),
        Err(_) => (SocketAddr::new(NATIVE_DEFAULT.ip(), 0), None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chosen_directory_stays_and_its_disk_is_found_before_it_is_made() {
        let root = tempfile::tempdir().unwrap();
        let chosen = root.path().join("a/b");
        let demo_dir = DataDir::choose(Some(&chosen)).unwrap();
        assert_eq!(demo_dir.existing(), root.path());
        fs::create_dir_all(&chosen).unwrap();
        assert_eq!(demo_dir.existing(), chosen);
        assert!(demo_dir.is_kept());
        drop(demo_dir);
        assert!(chosen.exists());
    }

    #[test]
    fn a_directory_of_its_own_is_gone_in_the_end() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("demo");
        fs::create_dir_all(directory.join("logs")).unwrap();
        drop(DataDir { directory: directory.clone(), is_chosen: false, _lock: None });
        assert!(!directory.exists());
    }
}
