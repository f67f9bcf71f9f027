//! Maps each partition to the shard that owns it on a node.

use ringmain_wire::ids::{PartitionId, ShardId};

/// The sentence that ends a refusal to reduce the number of a topic's partitions, with the full stop before it.
pub const SHRINK_ADVICE: &str = ". To get fewer, create another topic, copy the records and move the clients to it: see \
    docs/operations.md#reduce-the-number-of-partitions";

/// Returns the shard that owns `partition` on a node with `shards` shards.
///
/// A topic's partitions are assigned round-robin. The first shard is derived from the topic id, so that many small topics are spread as
/// well. The metadata log always belongs to shard 0.
///
/// # Panics
/// Panics if `shards` is 0.
#[inline]
pub fn owner(partition: PartitionId, shards: u16) -> ShardId {
    if shards == 1 || partition == PartitionId::METADATA {
        return ShardId(0);
    }
    let id = u128::from_le_bytes(partition.topic.0);
    let first = id as u64 ^ ((id >> 64) as u64).swap_bytes();
    let position = (first % u64::from(shards) + u64::from(partition.index.get())) % u64::from(shards);
    ShardId(u16::try_from(position).expect("less than the number of shards"))
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_topics_partitions_spread_evenly_and_topics_begin_anywhere() {
        let mut begins = [0; 4];
        for topic in 0..200_u8 {
            // As random as a version 4 UUID: the bytes of a multiplicative hash.
            let hash = (u128::from(topic) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
            let id = TopicId(hash.to_be_bytes());
            let mut owned = [0; 4];
            for index in 0..8 {
                owned[usize::from(owner(PartitionId::new(id, PartitionIndex(index)), 4).get())] += 1;
            }
            assert_eq!(owned, [2; 4]);
            begins[usize::from(owner(PartitionId::new(id, PartitionIndex(0)), 4).get())] += 1;
        }
        assert!(begins.iter().all(|&topics| topics > 20), "topics begin at {begins:?}");
        assert_eq!(owner(PartitionId::METADATA, 4), ShardId(0));
    }
}
