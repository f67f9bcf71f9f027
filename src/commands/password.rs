//! Reads passwords from files, because command lines are visible in process lists and shell history.

use std::fs;
use std::io::{self, Read};
use std::os::fd::AsFd;

use ringmain_wire::text;

use super::failure::Failure;

/// Maximum size of a password file, so that naming the wrong file is reported.
const BYTES_MAX: u64 = ringmain_admin::users::PASSWORD_BYTES_MAX as u64;

/// Returns the first line of a file, or of stdin for `-`. Windows line endings are accepted.
///
/// # Errors
/// Returns an error if the line is empty or the file cannot be read.
pub fn read(path: &str) -> Result<String, Failure> {
    let (name, contents) = if path == "-" {
        ("stdin".to_owned(), first_line_of_stdin())
    } else {
        (path.to_owned(), fs::File::open(path).and_then(|file| text::read(file, BYTES_MAX)))
    };
    let contents = contents
        .map_err(|error| Failure::usage(format!("the password cannot be read from {name}: {error}")))?;
    match text::first_line(&contents) {
        Some(line) => Ok(line.to_owned()),
        None => Err(Failure::usage(format!("there is no password in the first line of {name}"))),
    }
}

/// Reads exactly one line from stdin, because the rest may be input for something else.
fn first_line_of_stdin() -> io::Result<String> {
    let mut stdin = fs::File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let (mut line, mut byte) = (Vec::new(), [0]);
    while stdin.read(&mut byte)? > 0 && byte != *b"\n" {
        line.push(byte[0]);
        if line.len() as u64 > BYTES_MAX {
            return Err(io::Error::other(format!("its first line has more than {BYTES_MAX} bytes")));
        }
    }
    text::decode(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_first_line_however_the_file_was_saved() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("password");
        let read_from = |bytes: &[u8]| {
            fs::write(&path, bytes).expect("written");
            read(path.to_str().expect("text"))
        };
        for saved in ["pencil 1", "pencil 1\n", "pencil 1\r\n", "\u{feff}pencil 1\nnot this\n"] {
            assert_eq!(read_from(saved.as_bytes()).ok().as_deref(), Some("pencil 1"), "{saved:?}");
        }
        assert_eq!(read_from(b"\xff\xfep\0\xe4\0\r\0\n\0").ok().as_deref(), Some("p\u{e4}"));
        for wrong in [&b""[..], b"\nsecond", b"\xff\xfe", b"p\xe4", &[b'a'; 5_000]] {
            assert!(read_from(wrong).is_err());
        }
        assert!(read("/nowhere/password").is_err());
    }
}
