//! The size prefix of every request and response.

use core::fmt;

/// Length of the size prefix in bytes.
pub const SIZE_BYTES: usize = 4;

/// Returns the length of the frame at the start of `bytes`, including its size prefix, or `None` if the prefix is incomplete.
///
/// # Errors
/// Returns an error if the length exceeds `frame_bytes_max`. The rest of the stream cannot be trusted, so the connection must be closed.
pub fn length(bytes: &[u8], frame_bytes_max: u32) -> Result<Option<usize>, FrameError> {
    let Some(&size) = bytes.first_chunk::<SIZE_BYTES>() else { return Ok(None) };
    let frame_bytes = i64::from(i32::from_be_bytes(size)) + SIZE_BYTES as i64;
    if !(SIZE_BYTES as i64..=i64::from(frame_bytes_max)).contains(&frame_bytes) {
        return Err(FrameError { size, frame_bytes_max });
    }
    Ok(Some(frame_bytes as usize))
}

/// Returns the frame at the start of `bytes` without its size prefix, and its length including the prefix. Returns `None` if the frame is
/// incomplete.
///
/// # Errors
/// See [`length`].
pub fn split(bytes: &[u8], frame_bytes_max: u32) -> Result<Option<(&[u8], usize)>, FrameError> {
    let length = length(bytes, frame_bytes_max)?;
    Ok(length.and_then(|length| Some((bytes.get(SIZE_BYTES..length)?, length))))
}

/// A size that is negative or above the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameError {
    size: [u8; SIZE_BYTES],
    frame_bytes_max: u32,
}

impl FrameError {
    /// Returns whether the prefix is plausibly a request size, as opposed to the start of another protocol.
    pub fn is_size(&self) -> bool {
        i32::from_be_bytes(self.size) > 0 && !self.is_tls() && !self.is_text()
    }

    /// Detects a TLS client (0x16 0x03) on the plaintext Kafka port.
    const fn is_tls(&self) -> bool {
        matches!(self.size, [0x16, 0x03, ..])
    }

    /// Detects a text protocol such as HTTP ("GET ") on the Kafka port.
    fn is_text(&self) -> bool {
        self.size.iter().all(|&byte| byte == b' ' || byte.is_ascii_graphic())
    }
}

impl fmt::Display for FrameError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = i32::from_be_bytes(self.size);
        let size_max = self.frame_bytes_max.saturating_sub(SIZE_BYTES as u32);
        write!(out, "a request of {size} bytes, the limit is {size_max}")?;
        match self.size {
            _ if self.is_tls() => out.write_str("; its first bytes are those of TLS"),
            size if self.is_text() => {
                write!(
                    out,
                    "; its first bytes read {:?}, which is not the Kafka protocol",
                    size.escape_ascii().to_string()
                )
            }
            _ => Ok(()),
        }
    }
}

impl core::error::Error for FrameError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_taken_when_they_are_whole() {
        let bytes = [0, 0, 0, 2, 7, 8, 9];
        for end in 0..6 {
            assert_eq!(split(&bytes[..end], 100), Ok(None));
        }
        assert_eq!(split(&bytes, 100), Ok(Some((&[7, 8][..], 6))));
        assert_eq!(length(&bytes[..4], 100), Ok(Some(6)));
        assert_eq!(split(&[0; 4], 100), Ok(Some((&[][..], 4))));
    }

    #[test]
    fn sizes_beyond_the_limit_are_refused_before_the_frame_is_there() {
        assert!(length(&[0, 0, 0, 96], 100).is_ok());
        assert!(length(&[0, 0, 0, 97], 100).is_err());
        assert!(length(&[0xff; 4], 100).is_err());
        assert!(length(&[0x7f, 0xff, 0xff, 0xff], u32::MAX).is_ok());
    }

    #[test]
    fn who_speaks_something_else_is_reported_so() {
        let reported = |bytes: &[u8]| length(bytes, 100).unwrap_err().to_string();
        assert_eq!(
            reported(b"GET / HTTP/1.1"),
            "a request of 1195725856 bytes, the limit is 96; its first bytes read \"GET \", which is not the Kafka protocol"
        );
        assert!(reported(&[0x16, 3, 1, 0]).ends_with("its first bytes are those of TLS"));
        assert_eq!(reported(&[0x7f, 0, 0, 0]), "a request of 2130706432 bytes, the limit is 96");
        let is_size = |bytes: &[u8]| length(bytes, 100).unwrap_err().is_size();
        assert!(is_size(&[0, 0, 0, 97]) && is_size(&[0x7f, 0, 0, 0]));
        assert!(!is_size(b"GET / HTTP/1.1") && !is_size(&[0x16, 3, 1, 0]) && !is_size(&[0xff; 4]));
    }
}
