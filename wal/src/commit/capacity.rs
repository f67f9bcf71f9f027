//! How much space the log's files take, and how much they have left.

use super::GroupCommit;

impl GroupCommit {
    /// Returns the total size of the log's files: those used and not yet forgotten, ready, and being prepared.
    #[must_use]
    pub fn live_bytes(&self) -> u64 {
        self.files.live_bytes()
    }

    /// Returns the bytes that groups, including waiting ones, can still take before a file must be forgotten. The owner refuses new batches
    /// while there is still space for the entries that release files.
    #[must_use]
    #[inline]
    pub fn spare_bytes(&self) -> u64 {
        self.files.spare_bytes()
    }

    /// Returns the bytes that groups, including waiting ones, can still take in existing files. This is all they have while the disk has no
    /// space for another file.
    #[must_use]
    #[inline]
    pub fn ready_bytes(&self) -> u64 {
        self.files.ready_bytes()
    }

    /// Returns the bytes that records leave to deletions, since the disk may turn out to have no space for the next file.
    fn reserved_bytes(&self) -> u64 {
        self.config.first_file_bytes / 4
    }

    /// Returns whether `bytes` more fit into the existing files, and leave the reserve for deletions.
    #[must_use]
    #[inline]
    pub fn fits_before_reserve(&self, bytes: usize) -> bool {
        self.ready_bytes() >= (self.buffered_bytes() + bytes) as u64 + self.reserved_bytes()
    }

    /// Returns whether a batch of `bytes` should wait until the next file is ready. Batches never wait while its preparation is on schedule.
    #[must_use]
    #[inline]
    pub fn awaits_next_file(&self, bytes: usize) -> bool {
        // A large batch counts only in part, because preparation does not advance for a batch that is not in the log.
        !self.fits_before_reserve(bytes.min(self.reserved_bytes() as usize))
    }

    /// Returns whether the next group cannot be written until another file is ready.
    #[must_use]
    #[inline]
    pub fn waits_for_file(&self) -> bool {
        self.gather.front_bytes().is_some_and(|length| !self.files.has_capacity(length))
    }

    /// Returns how many bytes of the file being prepared should be written by now, or all if a group waits for it. The target grows twice
    /// as fast as the current file fills. Preparation is paced because its writes, and its data in the disk's cache, delay groups.
    #[must_use]
    pub fn prepared_bytes_wanted(&self) -> u64 {
        if self.waits_for_file() { u64::MAX } else { self.files.prepared_bytes_wanted() }
    }
}
