//! Runs a real broker on a small dedicated filesystem that fills up, and on one whose device fails.
//!
//! [`full`] fills the disk repeatedly, at a point determined by a ballast file. [`shared`] fills it while a snapshot or a copy shares the
//! blocks of the data directory. [`first_files`] starts a node on a nearly full disk. [`failing`] makes writes fail with EIO. They need
//! root and loop devices; without those, the run reports that it is skipped.

pub mod failing;
pub mod first_files;
pub mod full;
pub mod shared;

pub(crate) mod image;
mod ledger;
mod small;

use std::path::PathBuf;

use crate::crash::directory;
use crate::siege::error::SiegeError;

pub use image::{Filesystem, obstacle};
pub(crate) use small::SmallDisk;

/// Creates a directory for images, mount points and logs.
///
/// # Errors
/// Returns an error if the directory cannot be created.
pub fn run_directory() -> Result<PathBuf, SiegeError> {
    Ok(directory::make_directory(None, &format!("fulldisk-{}", std::process::id()))?)
}
