//! Generates the ids of new topics.

use ringmain_wire::ids::TopicId;

const GOLDEN_GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;

/// The state of SplitMix64 (Steele, Lea, Flood, OOPSLA 2014).
#[derive(Debug)]
pub(super) struct TopicIds(u64);

impl TopicIds {
    pub(super) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Generates a UUID (RFC 9562, version 4) that is as random as the seed.
    pub(super) fn generate(&mut self) -> TopicId {
        let mut id = [0; 16];
        for half in id.chunks_exact_mut(8) {
            self.0 = self.0.wrapping_add(GOLDEN_GAMMA);
            half.copy_from_slice(&mix(self.0).to_le_bytes());
        }
        id[6] = id[6] & 0x0f | 0x40;
        id[8] = id[8] & 0x3f | 0x80;
        TopicId(id)
    }
}

fn mix(state: u64) -> u64 {
    let state = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let state = (state ^ state >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    state ^ state >> 31
}
