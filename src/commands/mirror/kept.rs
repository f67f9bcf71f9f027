//! What a reversal has to give back to the topics that it replaces. It is saved before each deletion, so that a repeated command finds it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufWriter, ErrorKind};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::gap::{create, publish};
use crate::failure::Failure;

/// The old primary's own settings and offsets, by the name of the deleted topic.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Kept(pub(super) BTreeMap<String, KeptTopic>);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KeptTopic {
    pub(super) tier_settings: BTreeMap<String, String>,
    pub(super) groups: Vec<KeptGroup>,
}

/// A group or queue that the reverse mirror leaves out.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KeptGroup {
    pub(super) name: String,
    pub(super) protocol_type: Option<String>,
    /// Each partition with its offset and the metadata of its commit.
    pub(super) offsets: Vec<(u32, i64, String)>,
}

impl Kept {
    /// Reads what an earlier attempt has left, if anything.
    pub(super) fn load(path: &Path) -> Result<Self, Failure> {
        let read = || match fs::read(path) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                Ok(Self::default())
            }
            bytes => serde_json::from_slice(&bytes?).map_err(io::Error::from),
        };
        read().map_err(|error| {
            Failure::failed("cannot_read", format!("cannot read {}: {error}", path.display()))
        })
    }

    /// Replaces the file durably, or removes it if nothing is left to give back.
    pub(super) fn save(&self, path: &Path) -> Result<(), Failure> {
        let write = || {
            if self.0.is_empty() {
                return if path.exists() { fs::remove_file(path) } else { Ok(()) };
            }
            let partial = path.with_extension("partial");
            let mut file = BufWriter::new(create(&partial)?);
            serde_json::to_writer(&mut file, self)?;
            publish(file, &partial, path).map(drop)
        };
        write().map_err(|error| {
            Failure::failed("cannot_save", format!("cannot write {}: {error}", path.display()))
                .hint("make that directory writable, and repeat the command")
        })
    }
}
