//! Reads a file in bounded chunks, possibly while another process writes to it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use ringmain_commands::failure::Failure;
use ringmain_wal::segment::shared::{Part, TRAILER_BYTES, Table};

/// The maximum size of one read: a whole log file, so no intact commit group or batch exceeds it.
pub(super) const CHUNK_READ_BYTES_MAX: usize = 64 << 20;
/// The size of a read, unless the caller requests more.
const CHUNK_BYTES: usize = 1 << 20;

/// A file reader that caches the most recently read chunk.
#[derive(Debug)]
pub(super) struct ChunkReader {
    file: File,
    name: String,
    file_bytes: u64,
    /// Where `bytes` start in the file.
    position: u64,
    bytes: Vec<u8>,
    /// For a linked segment, the part of the file to which reads are restricted.
    part: Option<Part>,
}

impl ChunkReader {
    /// Opens a file for reading.
    ///
    /// # Errors
    /// Returns an error if the path does not exist, is not a regular file, or cannot be opened.
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let name = path.display().to_string();
        // Check the file type first: opening a pipe would block until it has a writer.
        let metadata = fs::metadata(path).map_err(|error| cannot_open(&name, &error))?;
        if !metadata.is_file() {
            let failure = Failure::failed("not_a_file", format!("{name} is not a file"));
            return Err(failure.hint("name one file of the data directory"));
        }
        let file = File::open(path).map_err(|error| cannot_open(&name, &error))?;
        Ok(Self { file, name, file_bytes: metadata.len(), position: 0, bytes: Vec::new(), part: None })
    }

    /// Returns the table at the end of the file, if the file is or was a linked segment.
    ///
    /// # Errors
    /// Returns an error if the read fails.
    pub(super) fn table(&mut self) -> Result<Option<Table>, Failure> {
        let position = self.file_bytes.saturating_sub(TRAILER_BYTES as u64);
        Ok(Table::decode_trailer(self.at(position, TRAILER_BYTES)?))
    }

    /// Restricts all further reads to the batches of `part`, as if the file contained nothing else.
    pub(super) fn narrow_to(&mut self, part: Part) {
        self.bytes.clear();
        (self.file_bytes, self.part) = (part.bytes(), Some(part));
    }

    /// Returns the path as the user gave it.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the size of the file when it was opened, or the smaller size that a later read found.
    pub(super) const fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// Returns at least `length` bytes starting at `position`, or fewer at the end of the file.
    ///
    /// # Errors
    /// Returns an error if the read fails.
    pub(super) fn at(&mut self, position: u64, length: usize) -> Result<&[u8], Failure> {
        let left = usize::try_from(self.file_bytes.saturating_sub(position)).unwrap_or(usize::MAX);
        if self.cached(position).len() < length.min(left) {
            self.read(position, length.max(CHUNK_BYTES).min(left))?;
        }
        Ok(self.cached(position))
    }

    /// Returns the position of the first non-zero byte at or after `position`, or `None` if the rest of the file is zero.
    ///
    /// # Errors
    /// Returns an error if a read fails.
    pub(super) fn first_nonzero(&mut self, mut position: u64) -> Result<Option<u64>, Failure> {
        loop {
            let chunk = self.at(position, 1)?;
            if chunk.is_empty() {
                return Ok(None);
            }
            if let Some(at_byte) = chunk.iter().position(|&byte| byte != 0) {
                return Ok(Some(position + at_byte as u64));
            }
            position += chunk.len() as u64;
        }
    }

    fn cached(&self, position: u64) -> &[u8] {
        let ahead = position.checked_sub(self.position).and_then(|ahead| usize::try_from(ahead).ok());
        ahead.and_then(|ahead| self.bytes.get(ahead..)).unwrap_or_default()
    }

    fn read(&mut self, position: u64, wanted: usize) -> Result<(), Failure> {
        self.position = position;
        self.bytes.clear();
        self.bytes.resize(wanted, 0);
        let mut filled = 0;
        while filled < wanted {
            let at_byte = position + filled as u64;
            let (file, rest) = (&self.file, &mut self.bytes[filled..]);
            let read = match &self.part {
                Some(part) => part.read(at_byte, rest, |at, buffer| file.read_at(buffer, at)),
                None => file.read_at(rest, at_byte),
            };
            match read {
                Ok(0) => {
                    // The writer has truncated the file in the meantime.
                    self.file_bytes = at_byte;
                    break;
                }
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    let message = format!("cannot read {} at byte {at_byte}: {error}", self.name);
                    return Err(Failure::failed("cannot_read", message)
                        .hint("the kernel's log may say whether the disk is failing"));
                }
            }
        }
        self.bytes.truncate(filled);
        Ok(())
    }
}

fn cannot_open(name: &str, error: &io::Error) -> Failure {
    let failure = Failure::failed("cannot_open", format!("cannot open {name}: {error}"));
    match error.kind() {
        io::ErrorKind::NotFound => failure
            .hint("log files are in <data-dir>/logs, segments in the directories of <data-dir>/partitions"),
        io::ErrorKind::PermissionDenied => failure.hint("run it as the user that the broker runs as"),
        _ => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_of_any_place_are_what_stands_there_and_stay_bounded() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let written: Vec<u8> = (0..3 * CHUNK_BYTES + 77).map(|at_byte| (at_byte / 251) as u8).collect();
        fs::write(&path, &written).unwrap();
        let mut pieces = ChunkReader::open(&path).unwrap();
        assert_eq!(pieces.file_bytes(), written.len() as u64);
        for position in [0, 5, CHUNK_BYTES - 1, 2 * CHUNK_BYTES, 3 * CHUNK_BYTES + 76, 100, written.len()] {
            for length in [1, 4096, 2 * CHUNK_BYTES] {
                let chunk = pieces.at(position as u64, length).unwrap();
                assert!(chunk.len() >= length.min(written.len() - position));
                assert!(chunk.len() <= 2 * CHUNK_BYTES, "{}", chunk.len());
                assert_eq!(chunk, &written[position..position + chunk.len()]);
            }
        }
        assert!(pieces.at(u64::MAX, 1).unwrap().is_empty());
    }

    #[test]
    fn zeroes_are_reported_from_zeroes_with_something_behind_them() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let mut written = vec![0; 2 * CHUNK_BYTES];
        written[CHUNK_BYTES + 9] = 1;
        fs::write(&path, &written).unwrap();
        let mut pieces = ChunkReader::open(&path).unwrap();
        assert_eq!(pieces.first_nonzero(3).unwrap(), Some(CHUNK_BYTES as u64 + 9));
        assert_eq!(pieces.first_nonzero(CHUNK_BYTES as u64 + 10).unwrap(), None);
    }

    #[test]
    fn a_file_that_is_cut_meanwhile_ends_where_it_was_cut() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        fs::write(&path, [7; 100]).unwrap();
        let mut pieces = ChunkReader::open(&path).unwrap();
        fs::write(&path, [7; 40]).unwrap();
        assert_eq!(pieces.at(0, 100).unwrap(), [7; 40]);
        assert_eq!(pieces.file_bytes(), 40);
    }

    #[test]
    fn what_is_no_file_is_refused_with_a_hint() {
        let directory = tempfile::tempdir().unwrap();
        let missing = ChunkReader::open(&directory.path().join("missing")).unwrap_err();
        assert!(format!("{missing:?}").contains("<data-dir>/logs"), "{missing:?}");
        let folder = ChunkReader::open(directory.path()).unwrap_err();
        assert!(format!("{folder:?}").contains("is not a file"), "{folder:?}");
    }
}
