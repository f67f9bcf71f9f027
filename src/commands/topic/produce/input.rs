//! Reads stdin or files on a separate thread, so that an interrupt is handled while input is blocked.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use tokio::sync::mpsc;

use crate::failure::Failure;

/// The buffer size of one read.
const READ_BYTES: usize = 64 * 1024;
/// The maximum number of queued reads.
const QUEUED_READS_MAX: usize = 4;

/// A message from the reader thread.
#[derive(Debug)]
pub(super) enum InputEvent {
    /// A chunk of input.
    Bytes(Vec<u8>),
    /// The end of a file, which also ends its last record.
    EndOfFile,
    /// A file cannot be read.
    Failed(Failure),
}

/// The receiver of input chunks. It yields `None` after the last.
pub(super) type Input = mpsc::Receiver<InputEvent>;

/// Opens all of `files` and starts reading them in order. `-` or an empty list means stdin.
///
/// # Errors
/// Returns an error that names the file that cannot be opened.
pub(super) fn open(files: &[PathBuf]) -> Result<Input, Failure> {
    let stdin = [PathBuf::from("-")];
    let files = if files.is_empty() { &stdin } else { files };
    let mut sources: Vec<(PathBuf, Box<dyn Read + Send>)> = Vec::with_capacity(files.len());
    for path in files {
        let source: Box<dyn Read + Send> = if path == Path::new("-") {
            Box::new(io::stdin())
        } else {
            Box::new(File::open(path).map_err(|error| unreadable(path, &error))?)
        };
        sources.push((path.clone(), source));
    }
    let (sender, receiver) = mpsc::channel(QUEUED_READS_MAX);
    let started = std::thread::Builder::new().name("ringmain-input".to_owned()).spawn(move || {
        for (path, source) in sources {
            let end = match read_all(source, &sender) {
                Ok(()) => InputEvent::EndOfFile,
                Err(error) => InputEvent::Failed(unreadable(&path, &error)),
            };
            if sender.blocking_send(end).is_err() {
                return;
            }
        }
    });
    started.map_err(|error| Failure::failed("environment", format!("cannot start a thread: {error}")))?;
    Ok(receiver)
}

/// Returns the total size of `files`, if all are regular files.
pub(super) fn known_bytes(files: &[PathBuf]) -> Option<u64> {
    let stdin = [PathBuf::from("-")];
    let files = if files.is_empty() { &stdin } else { files };
    let lengths = files.iter().map(|path| {
        let path = if path == Path::new("-") { Path::new("/dev/stdin") } else { path };
        let about = fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
        Some(about.len())
    });
    lengths.sum()
}

/// Reads until the end of the source, or until the receiver is dropped.
fn read_all(mut source: impl Read, sender: &mpsc::Sender<InputEvent>) -> io::Result<()> {
    loop {
        let mut bytes = vec![0; READ_BYTES];
        match source.read(&mut bytes) {
            Ok(0) => return Ok(()),
            Ok(length) => {
                bytes.truncate(length);
                if sender.blocking_send(InputEvent::Bytes(bytes)).is_err() {
                    return Ok(());
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    let name = if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() };
    Failure::failed("input", format!("cannot read {name}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_known_only_where_all_files_have_an_end() {
        let directory = tempfile::tempdir().unwrap();
        let paths = ["a", "b"].map(|name| directory.path().join(name));
        paths.iter().for_each(|path| fs::write(path, "1234").unwrap());
        assert_eq!(known_bytes(&paths), Some(8));
        assert_eq!(known_bytes(&[paths[0].clone(), directory.path().to_owned()]), None);
        assert_eq!(known_bytes(&[directory.path().join("missing")]), None);
    }
}
