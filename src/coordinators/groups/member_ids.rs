//! Generates ids for new members.

use super::Name;

/// The maximum length of the client id within a member id, in bytes.
const CLIENT_BYTES_MAX: usize = 255;

/// Generates member ids deterministically from a seed.
#[derive(Debug)]
pub struct MemberIds {
    state: u64,
}

impl MemberIds {
    /// Creates a generator. The seed must be unique among coordinators. The seeds on one shard are spaced like consecutive states of one
    /// sequence, so they are mixed to start unrelated sequences.
    pub fn new(seed: u64) -> Self {
        Self { state: mix(seed) }
    }

    /// Returns a new id: `client`, so that users can recognize it, followed by a UUID that is as random as the seed.
    pub fn make(&mut self, client: &str) -> Name {
        let client = &client[..client.floor_char_boundary(CLIENT_BYTES_MAX)];
        let random = u128::from(self.next_random()) << 64 | u128::from(self.next_random());
        let id = uuid::Builder::from_random_bytes(random.to_be_bytes()).into_uuid();
        format!("{client}-{id}").into()
    }

    /// SplitMix64 (Steele, Lea, Flood, OOPSLA 2014).
    pub(super) fn next_random(&mut self) -> u64 {
        self.state = self.state.wrapping_add(SEED_STEP);
        mix(self.state)
    }
}

/// The increment from one state to the next. A shard uses the same increment to derive its coordinators' seeds.
pub const SEED_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

const fn mix(state: u64) -> u64 {
    let mixed = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}

#[cfg(test)]
mod tests {
    use ringmain_wire::collections::SortedSet;

    use super::*;

    #[test]
    fn ids_begin_with_the_clients_name_and_never_repeat() {
        let mut ids = MemberIds::new(7);
        let (one, other) = (ids.make("app"), ids.make("app"));
        assert_ne!(one, other);
        assert!(one.starts_with("app-") && one.len() == 4 + 36, "{one}");
        assert!(ids.make(&"\u{e4}".repeat(9_999)).len() < 300);
    }

    #[test]
    fn a_coordinator_that_takes_over_gives_out_no_id_of_the_one_before() {
        let seeds = (0..50_u64).map(|number| number.wrapping_mul(SEED_STEP));
        let ids = seeds.flat_map(|seed| {
            let mut ids = MemberIds::new(seed);
            (0..50).map(move |_| ids.make("app"))
        });
        let ids: Vec<_> = ids.collect();
        let different: SortedSet<_> = ids.iter().collect();
        assert_eq!(different.len(), ids.len());
    }
}
