//! The client protocols and their frame size limits.

use ringmain_shard::effect::Effects;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::kafka;
use ringmain_wire::native::frame::FrameHeader;

use super::ShardHost;
use super::mail::Mail;
use super::requester::Requester;

/// Maximum Kafka request size in bytes, excluding the size prefix (`socket.request.max.bytes`). This is Kafka's default, which clients rely on.
/// Only produce requests may exceed the native frame limit.
pub const REQUEST_BYTES_MAX: u32 = 100 * 1024 * 1024;

/// Handles the frame at the start of the bytes, given the size limit of frames. Returns its length, or `None` if it is incomplete.
pub type FrameHandler =
    fn(&mut ShardHost, Now, &Requester, &[u8], u32, &mut Effects<Mail>) -> Option<(Flow, usize)>;

/// The entry points of the client protocols.
#[derive(Clone, Copy, Debug)]
pub struct Protocols {
    /// Handles a frame on the native port.
    pub handle_native_frame: FrameHandler,
    /// Handles a frame on a Kafka port.
    pub handle_kafka_frame: FrameHandler,
    /// Runs in each iteration, after the last frame and before the write.
    pub finish_iteration: fn(&mut ShardHost, Mono),
}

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
pub enum Flow {
    /// The frame was handled.
    Next,
    /// The frame, and all after it, must wait. The code that blocks it is responsible for resuming the connection.
    Wait,
}
