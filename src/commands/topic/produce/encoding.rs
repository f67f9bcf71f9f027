//! Detects encoding problems from the first line of a file. The broker stores bytes unchanged, which may surprise consumers.

use crate::failure::Failure;

/// The UTF-8 byte order mark, which some editors put at the start of a file.
pub(super) const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The UTF-16 byte order marks.
const BYTE_ORDER_MARKS_16: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];

/// Checks the encoding of lines that are sent as records unchanged.
#[derive(Debug)]
pub(super) struct EncodingChecker {
    /// Disables the checks. A user who specifies the delimiter knows the input.
    skips_checks: bool,
    is_first_line: bool,
    reported: Vec<&'static str>,
}

impl EncodingChecker {
    pub(super) const fn new(skips_checks: bool) -> Self {
        Self { skips_checks, is_first_line: true, reported: Vec::new() }
    }

    /// Marks the next line as the first of a file.
    pub(super) const fn begin_file(&mut self) {
        self.is_first_line = true;
    }

    /// Checks a line and returns a note about it. Each note is returned only once.
    ///
    /// # Errors
    /// Returns an error if the file is UTF-16, which cannot be split at newline bytes.
    pub(super) fn check_line(&mut self, line: &[u8]) -> Result<Option<&'static str>, Failure> {
        let is_first = core::mem::take(&mut self.is_first_line);
        if self.skips_checks {
            return Ok(None);
        }
        if is_first && BYTE_ORDER_MARKS_16.iter().any(|mark| line.starts_with(mark)) {
            return Err(Failure::failed("input", "the input is UTF-16, which newlines do not divide")
                .hint("convert it: iconv -f UTF-16 -t UTF-8; or send the bytes as they are: -D '\\n'"));
        }
        let note = if is_first && line.starts_with(BYTE_ORDER_MARK) {
            "the input begins with a byte order mark, which is part of the first record; `tail -c +4` leaves it out"
        } else if is_first && line.ends_with(b"\r") {
            "lines end with CR LF, and the CR is part of each record; -D '\\r\\n' takes it off"
        } else {
            return Ok(None);
        };
        let is_new = !self.reported.contains(&note);
        if is_new {
            self.reported.push(note);
        }
        Ok(is_new.then_some(note))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns, for each of these lines of a file, whether it triggers a warning.
    fn said(encoding: &mut EncodingChecker, lines: &[&[u8]]) -> Vec<bool> {
        encoding.begin_file();
        lines.iter().map(|line| encoding.check_line(line).unwrap().is_some()).collect()
    }

    #[test]
    fn byte_order_mark_and_carriage_returns_are_reported_once() {
        let mut encoding = EncodingChecker::new(false);
        // Binary data is bound to contain a carriage return somewhere.
        assert_eq!(said(&mut encoding, &[b"a", b"\xef\xbb\xbfb", b"c\r"]), [false; 3]);
        assert_eq!(said(&mut encoding, &[b"\xef\xbb\xbfa", b"b\r"]), [true, false]);
        assert_eq!(said(&mut encoding, &[b"a\r", b"b\r"]), [true, false]);
        assert_eq!(said(&mut encoding, &[b"c\r"]), [false]);
        assert_eq!(said(&mut EncodingChecker::new(true), &[b"\xef\xbb\xbfa\r", b"b\r"]), [false, false]);
    }

    #[test]
    fn utf_16_text_is_refused_by_name() {
        for first in [b"\xff\xfea\0".as_slice(), b"\xfe\xff\0a"] {
            let failure = EncodingChecker::new(false).check_line(first).unwrap_err();
            assert!(format!("{failure:?}").contains("UTF-16"), "{failure:?}");
            assert_eq!(EncodingChecker::new(true).check_line(first), Ok(None));
        }
        let mut encoding = EncodingChecker::new(false);
        assert_eq!(said(&mut encoding, &[b"a", b"\xff\xfe"]), [false, false], "only where a file begins");
    }
}
