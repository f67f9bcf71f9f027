//! Partition assignment for test members: the subscriptions that consumers send, and the assignment that their leader computes.

use std::ops::Range;

use bytes::Bytes;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::consumer_protocol::{decode_assignment, decode_owned, encode_assignment};
use ringmain_wire::ids::PartitionIndex;

use super::world::TOPIC;
use crate::groups::{JoinedMember, Name};

/// Encodes the subscription of a consumer of these topics.
pub(super) fn subscription(topics: &[&str]) -> Bytes {
    let mut metadata = vec![0, 0];
    metadata.extend((topics.len() as i32).to_be_bytes());
    for topic in topics {
        metadata.extend((topic.len() as i16).to_be_bytes());
        metadata.extend(topic.as_bytes());
    }
    metadata.extend((-1_i32).to_be_bytes());
    metadata.into()
}

/// Encodes the subscription of a cooperative consumer of the topic that owns the partitions `has`.
pub(super) fn subscription_with(has: impl IntoIterator<Item = u32>) -> Bytes {
    let has = encode(has);
    [&[0, 1][..], &subscription(&[TOPIC])[2..], &has[2..has.len() - 4]].concat().into()
}

/// Computes the leader's assignment: the range assignor's result, minus partitions that another member claims to own.
pub(super) fn assign(members: &[JoinedMember], partitions: u32) -> Vec<(String, Bytes)> {
    let has = |member: &JoinedMember| {
        let has = decode_owned(&member.metadata).unwrap().into_values().flatten();
        has.map(PartitionIndex::get).collect::<SortedSet<u32>>()
    };
    let owned: SortedMap<&Name, SortedSet<u32>> =
        members.iter().map(|member| (&member.id, has(member))).collect();
    let shares = range(members, partitions).into_iter().map(|(id, share)| {
        let is_free =
            |partition: &u32| owned.iter().all(|(&owner, has)| *owner == id || !has.contains(partition));
        (id.to_string(), encode(share.filter(is_free)))
    });
    shares.collect()
}

/// Assigns adjacent partitions to each member, with one extra for the first members, like Kafka's range assignor.
fn range(members: &[JoinedMember], partitions: u32) -> SortedMap<Name, Range<u32>> {
    let mut members: Vec<_> = members.iter().collect();
    members.sort_by_key(|member| (member.instance.clone().unwrap_or_default(), member.id.clone()));
    let count = members.len() as u32;
    let begin = |index: u32| index * (partitions / count) + index.min(partitions % count);
    members
        .iter()
        .zip(0..)
        .map(|(member, index)| (member.id.clone(), begin(index)..begin(index + 1)))
        .collect()
}

/// Encodes an assignment of the topic's partitions.
pub(super) fn encode(partitions: impl IntoIterator<Item = u32>) -> Bytes {
    let indexes: Vec<PartitionIndex> = partitions.into_iter().map(PartitionIndex).collect();
    encode_assignment([(TOPIC, &indexes[..])].into_iter()).into()
}

/// Decodes an assignment into partition indexes.
pub(super) fn decode(assignment: &[u8]) -> SortedSet<u32> {
    let shares = decode_assignment(assignment).unwrap();
    shares.into_values().flatten().map(PartitionIndex::get).collect()
}
