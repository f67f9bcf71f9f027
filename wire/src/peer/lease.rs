//! Messages for metadata leases and for the authentication mode that each node was started with. Sent between first shards.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::Offset;

/// Body of [`Kind::LeaseRequest`](super::Kind::LeaseRequest). A sender that lacks a revocation gets no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LeaseRequest {
    /// Identifies the sender's process, whose clock `sent_ns` was read from.
    pub start: u64,
    /// The sender's monotonic time.
    pub sent_ns: u64,
    /// The sender has applied the metadata log below this offset.
    pub applied: Offset,
    /// The highest `applied` that a controller has confirmed to the sender.
    pub confirmed: Option<Offset>,
}

/// Body of [`Kind::LeaseGrant`](super::Kind::LeaseGrant).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LeaseGrant {
    /// The request that is granted.
    pub request: LeaseRequest,
    /// The lease ends this many milliseconds after the request was sent.
    pub valid_ms: u32,
    /// Whether the controller granted the lease, as opposed to a node that passes on the remainder of its own.
    pub is_from_controller: bool,
}

/// Body of [`Kind::AuthMode`](super::Kind::AuthMode).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AuthMode {
    /// In the bits of [`Self::MODE`], the sender's `--auth`: 0 if it has none, 1 for optional, [`Self::OFF`], and anything else for
    /// required. The previous release sets no other bit, and would take any for required.
    pub demand: u8,
    /// The sender runs with `--auth-bypass`.
    pub is_bypassed: bool,
}

impl AuthMode {
    /// The bits that have the mode.
    pub const MODE: u8 = 0x0f;
    /// An explicit `--auth off`. The previous release sends 0 for that too.
    pub const OFF: u8 = Self::MODE;
    /// The sender requires client certificates.
    pub const CERTIFICATES_REQUIRED: u8 = 0x10;
    /// The sender was told to serve clients without them.
    pub const CERTIFICATES_OPTIONAL: u8 = 0x20;
}
