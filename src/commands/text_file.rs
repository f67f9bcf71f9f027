//! Decodes the configuration files that users write.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use crate::failure::Failure;

/// Reads a text file of at most `bytes_max`, or stdin for `-`.
pub(crate) fn read(path: &Path, bytes_max: u64) -> Result<String, Failure> {
    let unreadable =
        |error: io::Error| Failure::failed("input", format!("cannot read {}: {error}", path.display()));
    let input: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path).map_err(unreadable)?)
    };
    let mut bytes = Vec::new();
    if input.take(bytes_max + 1).read_to_end(&mut bytes).map_err(unreadable)? as u64 > bytes_max {
        return Err(unreadable(io::Error::other(format!("it is larger than {} MiB", bytes_max >> 20))));
    }
    text_of(path, bytes)
}

/// Decodes a file as UTF-8, without the byte order mark that some editors add.
pub fn text_of(path: &Path, bytes: Vec<u8>) -> Result<String, Failure> {
    let text = String::from_utf8(bytes).map_err(|error| {
        let position = error.utf8_error().valid_up_to();
        let line = 1 + error.as_bytes()[..position].iter().filter(|&&byte| byte == b'\n').count();
        let message = format!("{}: line {line} is not UTF-8 text", path.display());
        let is_utf_16 = [b"\xff\xfe", b"\xfe\xff"].iter().any(|&mark| error.as_bytes().starts_with(mark));
        let from = if is_utf_16 { "UTF-16" } else { "LATIN1" };
        Failure::failed("config_invalid", message)
            .hint(format!("save it as UTF-8, or convert it: iconv -f {from} -t UTF-8"))
    })?;
    Ok(match text.strip_prefix('\u{feff}') {
        Some(rest) => rest.to_owned(),
        None => text,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_of_a_file_is_reported_where_it_is_not_understood() {
        let text = |bytes: &[u8]| text_of(Path::new("r.toml"), bytes.to_vec());
        assert_eq!(text(b"\xef\xbb\xbf[node]\r\nid = 3\r\n").as_deref(), Ok("[node]\r\nid = 3\r\n"));
        let said = format!("{:?}", text(b"# a\n# gr\xfc\xdfe\n").unwrap_err());
        assert!(said.contains("line 2 is not UTF-8") && said.contains("LATIN1"), "{said}");
        assert!(format!("{:?}", text(b"\xff\xfe[\0").unwrap_err()).contains("iconv -f UTF-16"));
    }
}
