//! Reads the text files that commands take as arguments.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

use ringmain_wire::text;

use crate::failure::{EXIT_FAILED, Failure};

/// Reads a text file of at most `bytes_max`, or stdin for `-`.
pub(crate) fn read(path: &Path, bytes_max: u64) -> Result<String, Failure> {
    read_file_or_stdin(path, bytes_max).map_err(|error| {
        let code = if error.kind() == ErrorKind::InvalidData { "config_invalid" } else { "input" };
        Failure::from_message(EXIT_FAILED, code, &format!("cannot read {}: {error}", path.display()))
    })
}

/// Like [`read`], for a command that has its own error code.
pub(crate) fn read_file_or_stdin(path: &Path, bytes_max: u64) -> io::Result<String> {
    if path == Path::new("-") {
        text::read(io::stdin(), bytes_max)
    } else {
        text::read(File::open(path)?, bytes_max)
    }
}
