//! Decides when flushing can free space on a full disk.

use crate::partition::Partition;
use crate::store::Store;

impl Store {
    /// Handles a disk with no space for the next log file. Flushes everything in the log files to release them, if that takes less space
    /// than that file. Deleting topics thus also frees their space in the log.
    pub(in crate::store) fn note_full_disk(&mut self) {
        if self.preparation.is_disk_full() && self.flush_frees_log_files(self.config.commit.file_bytes) {
            self.flushing.note_refusal(false);
        }
    }

    /// Returns whether flushing everything would release log files and take no more than `bytes_max`.
    pub(in crate::store) fn flush_frees_log_files(&self, bytes_max: u64) -> bool {
        let frees_files =
            self.commit.first_file_from(self.commit.mark().next()) > self.flushing.truncation_file;
        let unsettled = || self.partitions().flat_map(Partition::unsettled);
        frees_files && unsettled().map(|batch| batch.bytes.len() as u64).sum::<u64>() <= bytes_max
    }
}
