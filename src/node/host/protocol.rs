//! What a client speaks, and how long the frames are that it may send.

use ringmain_wire::kafka;
use ringmain_wire::native::frame::FrameHeader;

use crate::kafka::REQUEST_BYTES_MAX;

/// What a client speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The native protocol, which begins with hello.
    Native,
    /// Kafka's.
    Kafka,
}

impl Protocol {
    /// Largest frame that its clients may send, in bytes; native ones may send `native_bytes_max`.
    pub(super) fn frame_bytes_max(self, native_bytes_max: u32) -> u32 {
        match self {
            Self::Native => native_bytes_max,
            Self::Kafka => REQUEST_BYTES_MAX + kafka::frame::SIZE_BYTES as u32,
        }
    }

    /// Bytes of the frame that begins with `received`, as far as that can be told and is allowed.
    pub(super) fn frame_bytes(self, received: &[u8], frame_bytes_max: u32) -> Option<usize> {
        match self {
            Self::Native => {
                let header = FrameHeader::parse(received).ok()??;
                // What is too large is refused when it is looked at; no room is made for it.
                header.check_size(frame_bytes_max).ok()?;
                usize::try_from(header.frame_bytes()).ok()
            }
            Self::Kafka => kafka::frame::length(received, frame_bytes_max).ok()?,
        }
    }
}
