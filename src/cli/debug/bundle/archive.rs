//! Writes files to a `.tar.gz` archive in the POSIX ustar format, which every `tar` reads.

use std::io::{self, Write};

use flate2::Compression;
use flate2::write::GzEncoder;

const BLOCK_BYTES: usize = 512;
const NAME_BYTES_MAX: usize = 100;
/// The largest size or time that fits in eleven octal digits.
const NUMBER_MAX: u64 = (1 << 33) - 1;

/// Writes `files` (name and contents) into one `folder`. Only the owner can access the unpacked files.
///
/// # Errors
/// Returns an error if writing to `out` fails, or if a name or a file is too long for the format.
pub(super) fn write<'a>(
    out: impl Write,
    folder: &str,
    files: impl IntoIterator<Item = (&'a str, &'a [u8])>,
    modified_seconds: u64,
) -> io::Result<()> {
    let mut out = GzEncoder::new(out, Compression::default());
    out.write_all(&header(&format!("{folder}/"), 0, modified_seconds)?)?;
    for (name, bytes) in files {
        out.write_all(&header(&format!("{folder}/{name}"), bytes.len() as u64, modified_seconds)?)?;
        out.write_all(bytes)?;
        out.write_all(&[0; BLOCK_BYTES][..bytes.len().next_multiple_of(BLOCK_BYTES) - bytes.len()])?;
    }
    out.write_all(&[0; 2 * BLOCK_BYTES])?;
    out.finish()?.flush()
}

/// Builds the header of a file, or of a directory if the name ends in a slash.
fn header(name: &str, bytes: u64, modified_seconds: u64) -> io::Result<[u8; BLOCK_BYTES]> {
    if name.len() > NAME_BYTES_MAX || bytes > NUMBER_MAX {
        return Err(io::Error::other(format!("{name} does not fit into an archive")));
    }
    let (mode, kind) = if name.ends_with('/') { ("0000700", "5") } else { ("0000600", "0") };
    let mut block = [0; BLOCK_BYTES];
    put(&mut block, 0, name);
    put(&mut block, 100, mode);
    // Owner and group.
    put(&mut block, 108, "0000000");
    put(&mut block, 116, "0000000");
    put(&mut block, 124, &format!("{bytes:011o}"));
    put(&mut block, 136, &format!("{:011o}", modified_seconds.min(NUMBER_MAX)));
    put(&mut block, 156, kind);
    put(&mut block, 257, "ustar");
    put(&mut block, 263, "00");
    // The checksum is computed with its own field filled with spaces.
    put(&mut block, 148, "        ");
    let sum: u32 = block.iter().map(|&byte| u32::from(byte)).sum();
    put(&mut block, 148, &format!("{sum:06o}\0"));
    Ok(block)
}

fn put(block: &mut [u8], position: usize, text: &str) {
    block[position..position + text.len()].copy_from_slice(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::process::Command;

    use super::*;

    #[test]
    fn tar_unpacks_files_of_any_length_for_their_owner_alone() {
        let directory = tempfile::tempdir().unwrap();
        let files: [(&str, &[u8]); 3] = [("empty", b""), ("block", &[7; 512]), ("nodes/1/more", &[8; 513])];
        write(fs::File::create(directory.path().join("a.tar.gz")).unwrap(), "top", files, 1_000).unwrap();
        let tar = Command::new("tar").args(["xzf", "a.tar.gz"]).current_dir(&directory).output().unwrap();
        assert!(tar.status.success() && tar.stderr.is_empty(), "{tar:?}");
        let top = directory.path().join("top");
        assert_eq!(fs::metadata(&top).unwrap().permissions().mode() & 0o777, 0o700);
        for (name, bytes) in files {
            assert_eq!(fs::read(top.join(name)).unwrap(), bytes, "{name}");
            assert_eq!(fs::metadata(top.join(name)).unwrap().permissions().mode() & 0o777, 0o600);
        }
    }

    #[test]
    fn a_name_is_never_cut_short() {
        assert!(header(&"a".repeat(100), 0, 0).is_ok() && header(&"a".repeat(101), 0, 0).is_err());
    }
}
