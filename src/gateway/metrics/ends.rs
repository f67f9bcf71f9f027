//! Looks up the offsets of all partitions a chunk at a time, so that shards serve their clients in between.

use std::collections::BTreeMap;
use std::time::Duration;

use ringmain_client::{Client, ClientError, PartitionEnds};
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::messages::TopicMetadata;

use crate::traffic::now;

/// A shard looks these up in a fraction of the time of a synced write.
const CHUNK_PARTITIONS: usize = 128;
/// After this time the rest is requested at once. Otherwise a distant or failed leader would delay every chunk.
const CHUNKED_DURATION_MAX: Duration = Duration::from_millis(100);

/// Returns what [`Client::ends`] does.
pub(super) async fn find(
    client: &Client,
    topics: &[TopicMetadata],
) -> Result<BTreeMap<PartitionId, PartitionEnds>, ClientError> {
    let (parts, until) = (split(topics), now() + CHUNKED_DURATION_MAX);
    let (mut rest, mut ends) = (&parts[..], Vec::new());
    while !rest.is_empty() {
        let chunk;
        (chunk, rest) = rest.split_at(if now() < until { chunk_len(rest) } else { rest.len() });
        ends.extend(client.ends(chunk).await?);
    }
    Ok(BTreeMap::from_iter(ends))
}

/// Splits topics into parts that fit into a chunk.
fn split(topics: &[TopicMetadata]) -> Vec<TopicMetadata> {
    let parts = topics.iter().flat_map(|topic| {
        let part = |partitions| TopicMetadata { id: topic.id, partitions, ..TopicMetadata::default() };
        topic.partitions.chunks(CHUNK_PARTITIONS).map(<[_]>::to_vec).map(part)
    });
    parts.collect()
}

/// Returns how many of the first parts fit into one chunk.
fn chunk_len(parts: &[TopicMetadata]) -> usize {
    let mut partitions = 0;
    let fitting = parts.iter().take_while(|part| {
        partitions += part.partitions.len();
        partitions <= CHUNK_PARTITIONS
    });
    fitting.count()
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::messages::PartitionMetadata;

    use super::*;

    #[test]
    fn large_topics_are_split_and_small_ones_share_a_chunk() {
        let topic = |partitions| TopicMetadata {
            partitions: vec![PartitionMetadata::default(); partitions],
            ..TopicMetadata::default()
        };
        let parts = split(&[200, 0, 1, 55, 1].map(topic));
        assert_eq!(Vec::from_iter(parts.iter().map(|part| part.partitions.len())), [128, 72, 1, 55, 1]);
        assert_eq!([0, 1, 4].map(|from| chunk_len(&parts[from..])), [1, 3, 1]);
    }
}
