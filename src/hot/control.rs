//! How much hot partitions get while they are pushed back: as much as leaves their shard at ease.

/// They begin with such a part of what they got done unhindered.
const FIRST_PART: f64 = 0.1;
/// They always get so much more than was usual for them, to work off what a spike or a stall of the disk has left.
const ABOVE_USUAL: f64 = 1.25;
/// The disk has time to spare while they may be held to such a part of what they got done.
const SPARING_PART: f64 = 1.0 / 3.0;
/// From look to look.
const RISE: f64 = 1.04;
const FALL: f64 = 0.85;
/// So many looks in a row at which they take less than such a part of what they may end it.
const UNUSED_LOOKS: u8 = 8;
const USED_PART: f64 = 0.85;

/// What a look has found; work a second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seen {
    /// Of the hot partitions.
    pub(super) hot: f64,
    /// Of all.
    pub(super) all: f64,
    /// Whether others found the shard about as they would without.
    pub(super) is_at_ease: bool,
}

/// Work a second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Control {
    allowed: f64,
    least: f64,
    /// What they got done unhindered.
    capacity: f64,
    /// Among how many shards that is divided. It follows from what arrives: their producers may have come to any of them.
    senders: f64,
    shards: f64,
    unused_looks: u8,
}

impl Control {
    /// For partitions that got `capacity` done, and `usual` before the rush, on a node of so many shards. They get `least_part` of
    /// the former in any case.
    pub(super) fn new(capacity: f64, usual: f64, least_part: f64, shards: u16) -> Self {
        let least = (usual * ABOVE_USUAL).max(capacity * least_part);
        let allowed = least.max(capacity * FIRST_PART);
        Self { allowed, least, capacity, senders: 1.0, shards: f64::from(shards), unused_looks: 0 }
    }

    pub(super) fn spares_disk(self) -> bool {
        self.least <= self.capacity * SPARING_PART
    }

    pub(super) fn for_each_shard(self) -> f64 {
        self.allowed / self.senders
    }

    /// None when nobody needs to wait any more, or it would help nobody.
    pub(super) fn next(self, seen: Seen) -> Option<Self> {
        let is_unused = seen.hot < self.allowed * USED_PART;
        let unused_looks = if is_unused { self.unused_looks + 1 } else { 0 };
        let is_filled_by_others = seen.all - seen.hot > self.capacity / 2.0;
        if unused_looks >= UNUSED_LOOKS || is_filled_by_others {
            return None;
        }
        let senders = (self.senders * (seen.hot / self.allowed).max(0.75)).clamp(1.0, self.shards);
        let allowed = match (seen.is_at_ease, is_unused) {
            (true, true) => self.allowed,
            (true, false) => self.allowed * RISE,
            (false, _) => (self.allowed * FALL).max(self.least),
        };
        Some(Self { allowed, senders, unused_looks, ..self })
    }
}
