//! The client protocols and their frame size limits.

use ringmain_wire::kafka;
use ringmain_wire::native::frame::FrameHeader;

/// Maximum Kafka request size in bytes, excluding the size prefix (`socket.request.max.bytes`). This is Kafka's default, which clients rely on.
/// Only produce requests may exceed the native frame limit.
pub(crate) const REQUEST_BYTES_MAX: u32 = 100 * 1024 * 1024;

/// The protocol that a client uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The native protocol, which begins with hello.
    Native,
    /// The Kafka protocol.
    Kafka,
}

impl Protocol {
    /// Returns the largest frame that clients may send, in bytes; for native clients that is `native_bytes_max`.
    pub(crate) fn frame_bytes_max(self, native_bytes_max: u32) -> u32 {
        match self {
            Self::Native => native_bytes_max,
            Self::Kafka => REQUEST_BYTES_MAX + kafka::frame::SIZE_BYTES as u32,
        }
    }

    /// Returns the size of the frame that begins with `received`, if it is known yet and within the limit.
    pub(super) fn frame_bytes(self, received: &[u8], frame_bytes_max: u32) -> Option<usize> {
        match self {
            Self::Native => {
                let header = FrameHeader::parse(received).ok()??;
                // An oversized frame is rejected when it is processed; no buffer is allocated for it.
                header.check_size(frame_bytes_max).ok()?;
                usize::try_from(header.frame_bytes()).ok()
            }
            Self::Kafka => kafka::frame::length(received, frame_bytes_max).ok()?,
        }
    }
}

/// Whether processing may continue with the next frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    /// The frame was handled.
    Next,
    /// The frame, and all after it, must wait. The code that blocks it is responsible for resuming the connection.
    Wait,
}
