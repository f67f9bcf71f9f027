//! Decodes the text files that users write. They are UTF-8, unless a byte order mark says UTF-16, as in files of Windows PowerShell.

use std::borrow::Cow;
use std::io::{self, ErrorKind, Read};

use encoding_rs::{Encoding, UTF_8};

/// Decodes a file, without its byte order mark.
///
/// # Errors
/// Returns [`ErrorKind::InvalidData`] with the first line that is not text, and a remedy after a semicolon.
pub fn decode(file: impl AsRef<[u8]>) -> io::Result<String> {
    let (text, encoding, is_malformed) = UTF_8.decode(file.as_ref());
    if !is_malformed {
        return Ok(text.into_owned());
    }
    let before = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
    let line = 1 + before.matches('\n').count();
    Err(invalid(format!("line {line} is not {} text; save the file as UTF-8", encoding.name())))
}

/// Decodes a file whose format is ASCII, so that the encoding of its comments does not matter.
pub fn decode_lossy(file: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(file).0
}

/// Reads `input` to its end and decodes it. The limit catches a wrong path, such as that of a device.
///
/// # Errors
/// Returns the errors of `input` and of [`decode`], or [`ErrorKind::FileTooLarge`].
pub fn read(input: impl Read, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    if input.take(bytes_max + 1).read_to_end(&mut bytes)? as u64 > bytes_max {
        return Err(io::Error::new(ErrorKind::FileTooLarge, format!("it has more than {bytes_max} bytes")));
    }
    decode(bytes)
}

/// Returns the first line without its ending, unless it is empty. That is where a file has its password.
pub fn first_line(text: &str) -> Option<&str> {
    let line = text.split('\n').next()?;
    Some(line.strip_suffix('\r').unwrap_or(line)).filter(|line| !line.is_empty())
}

/// Returns a line of a stream of JSON lines without its byte order mark.
///
/// # Errors
/// Returns an error if the mark is that of UTF-16, which cannot be split at newline bytes.
pub fn json_line(line: &[u8]) -> io::Result<&[u8]> {
    match Encoding::for_bom(line) {
        None => Ok(line),
        Some((encoding, mark_bytes)) if encoding == UTF_8 => Ok(&line[mark_bytes..]),
        Some(_) => Err(invalid("it is UTF-16; convert it: iconv -f UTF-16 -t UTF-8".to_owned())),
    }
}

fn invalid(message: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns `text` in UTF-8 without and with a byte order mark, and in UTF-16 of both byte orders.
    pub(crate) fn encodings(text: &str) -> [Vec<u8>; 4] {
        let marked = format!("\u{feff}{text}");
        let utf_16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
        [text.into(), marked.clone().into(), utf_16(u16::to_le_bytes), utf_16(u16::to_be_bytes)]
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding_and_is_removed() {
        let text = "gr\u{fc}\u{df}e \u{1f600}\r\n";
        for file in encodings(text) {
            assert_eq!(decode(&file).unwrap(), text);
            assert_eq!(decode_lossy(&file), text);
        }
    }

    #[test]
    fn what_is_not_text_is_reported_with_its_line() {
        let error = |file: &[u8]| decode(file).unwrap_err().to_string();
        assert_eq!(error(b"# a\n# gr\xfc\xdfe\n"), "line 2 is not UTF-8 text; save the file as UTF-8");
        assert_eq!(error(b"\xff\xfea\0b"), "line 1 is not UTF-16LE text; save the file as UTF-8");
    }

    #[test]
    fn a_long_file_is_refused_and_not_cut() {
        assert_eq!(read(&b"abc"[..], 3).unwrap(), "abc");
        assert_eq!(read(io::repeat(b'a'), 3).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn the_first_line_keeps_its_spaces_but_not_its_ending() {
        for text in [" a b ", " a b \n", " a b \r", " a b \r\nc\r\n"] {
            assert_eq!(first_line(text), Some(" a b "), "{text:?}");
        }
        assert_eq!(["", "\r\nc"].map(first_line), [None, None]);
    }

    #[test]
    fn json_lines_are_utf_8() {
        let [plain, marked, little, big] = encodings("{}");
        assert_eq!([json_line(&plain).unwrap(), json_line(&marked).unwrap()], [b"{}"; 2]);
        for line in [little, big] {
            assert!(json_line(&line).unwrap_err().to_string().starts_with("it is UTF-16; "));
        }
    }
}
