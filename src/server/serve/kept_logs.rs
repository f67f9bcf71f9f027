//! Reports the WALs of earlier runs that are still there when erasure should have removed their records. A start keeps a corrupt WAL for
//! diagnosis, and only an operator deletes it.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use ringmain_shard::store::LOG_DIRECTORY;
use ringmain_wal::group::Generation;
use ringmain_wal::names::parse_log_file_name;
use tracing::warn;

use super::now;

/// The files of the WALs before a generation.
pub(super) struct KeptLogs {
    root: PathBuf,
    generation: Generation,
    /// When they are overdue. `None` once all are gone.
    overdue_at: Option<Instant>,
    overdue: Vec<String>,
}

impl KeptLogs {
    /// Watches the WALs before `generation`, which should be gone `within` that time.
    pub(super) fn new(root: &Path, generation: Generation, within: Duration) -> Self {
        Self { root: root.to_owned(), generation, overdue_at: Some(now() + within), overdue: Vec::new() }
    }

    /// Returns the number of overdue files, and logs their names when those have changed.
    pub(super) fn count_overdue(&mut self) -> u64 {
        if self.overdue_at.is_some_and(|at| at <= now()) {
            match self.list() {
                Ok(files) if files.is_empty() => (self.overdue_at, self.overdue) = (None, files),
                Ok(files) if files != self.overdue => {
                    warn!("these WAL files of earlier runs may have erased records: {}", files.join(" "));
                    self.overdue = files;
                }
                Ok(_) => {}
                Err(error) => warn!("cannot look for WAL files of earlier runs: {error}"),
            }
        }
        self.overdue.len() as u64
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(self.root.join(LOG_DIRECTORY))? {
            let path = format!("{LOG_DIRECTORY}/{}", entry?.file_name().display());
            if parse_log_file_name(&path).is_some_and(|(generation, ..)| generation < self.generation) {
                files.push(path);
            }
        }
        files.sort();
        Ok(files)
    }
}
