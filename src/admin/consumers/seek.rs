//! Moves the offsets of a group without members. They are planned first, so that they can be shown, and then committed.

use std::collections::BTreeMap;

use ringmain_client::{Client, ClientError, ErrorCode, GroupOffset, Offset, PartitionIndex, Start};
use ringmain_wire::ids::{LeaderEpoch, PartitionId, TimestampMs};

use super::{queues, unknown_ends};

/// The partitions to move.
#[derive(Clone, Debug, Default)]
pub struct SeekScope {
    /// If `None`, the topics that the group has read.
    pub topic: Option<String>,
    /// If empty, all partitions.
    pub partitions: Vec<u32>,
    /// Whether a missing group is created as a queue.
    pub is_queue: bool,
}

/// The change of a group's offset in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: PartitionIndex,
    /// `None` if the group has no committed offset.
    pub from: Option<Offset>,
    /// The new committed offset.
    pub to: Offset,
}

/// Moves a consumer group or a queue to `to`, unless this is a dry run. An offset outside a partition is clamped to its nearest end.
///
/// # Errors
/// Returns an error if the topic or a partition does not exist, the group has members, or a request times out.
pub async fn seek(
    client: &Client,
    group: &str,
    scope: &SeekScope,
    to: Start,
    dry_run: bool,
) -> Result<Vec<Move>, ClientError> {
    let committed = client.committed_offsets(group).await?;
    let queue = if committed.is_empty() { queues::find(client, group).await? } else { None };
    let is_queue = scope.is_queue || queue.is_some();
    let starts =
        queue.into_iter().flat_map(|it| it.partitions).map(|it| ((it.topic, it.partition.index), it.start));
    let committed =
        committed.into_iter().map(|it| ((it.topic, it.partition), it.offset)).chain(starts).collect();
    let (ids, moves): (Vec<_>, Vec<_>) = plan(client, &committed, scope, to).await?.into_iter().unzip();
    if dry_run || moves.is_empty() {
        return Ok(moves);
    }
    if is_queue {
        client
            .alter_queue_offsets(group, ids.into_iter().zip(moves.iter().map(|it| it.to)).collect())
            .await?;
    } else {
        carry_out(client, group, &moves).await?;
    }
    Ok(moves)
}

/// Resolves `to` to a current offset in each partition.
async fn plan(
    client: &Client,
    committed: &BTreeMap<(String, PartitionIndex), Offset>,
    scope: &SeekScope,
    to: Start,
) -> Result<Vec<(PartitionId, Move)>, ClientError> {
    let partitions: Vec<(String, PartitionIndex)> = match &scope.topic {
        None => committed.keys().cloned().collect(),
        Some(topic) => {
            let known = client.refreshed_topic(topic).await?;
            let named = scope.partitions.iter().copied().map(PartitionIndex);
            let all = (0..known.partitions()).map(PartitionIndex);
            let wanted: Vec<_> = if scope.partitions.is_empty() { all.collect() } else { named.collect() };
            wanted.iter().try_for_each(|&index| known.partition(index).map(drop))?;
            wanted.into_iter().map(|index| (topic.clone(), index)).collect()
        }
    };
    let mut topics: Vec<String> = partitions.iter().map(|(topic, _)| topic.clone()).collect();
    topics.dedup();
    let topics = client.metadata(Some(topics)).await?;
    let ends = client.ends(&topics).await?;
    let ids: BTreeMap<&str, _> = topics.iter().map(|topic| (topic.name.as_str(), topic.id)).collect();
    let mut moves = Vec::new();
    for (topic, partition) in partitions {
        let id = ids.get(topic.as_str()).map(|&id| PartitionId::new(id, partition));
        let Some((&id, ends)) = id.and_then(|id| ends.get_key_value(&id)) else {
            return Err(without_ends(&topic, partition));
        };
        let to = match to {
            Start::Beginning => ends.start,
            Start::End => ends.end,
            Start::Offset(offset) => offset.max(ends.start).min(ends.stored_end),
            start => client.offset_of(&topic, partition, start).await?,
        };
        let from = committed.get(&(topic.clone(), partition)).copied();
        moves.push((id, Move { topic, partition, from, to }));
    }
    Ok(moves)
}

fn without_ends(topic: &str, partition: PartitionIndex) -> ClientError {
    let message = format!("{}, or move the group only in other partitions", unknown_ends(topic, partition));
    ClientError::refused(ErrorCode::NotLeader, message)
}

/// Commits the planned offsets.
///
/// # Errors
/// Returns an error if the group has members, which would continue from their own positions and commit those.
pub async fn carry_out(client: &Client, group: &str, moves: &[Move]) -> Result<(), ClientError> {
    let offset = |one: &Move| GroupOffset {
        topic: one.topic.clone(),
        partition: one.partition,
        offset: one.to,
        leader_epoch: LeaderEpoch(-1),
        metadata: String::new(),
        committed_at: TimestampMs(-1),
    };
    client.commit_offsets(group, moves.iter().map(offset).collect()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_moves_a_group_where_nobody_leads_is_reported_why_it_fails_and_where_to_look() {
        let error = without_ends("orders", PartitionIndex(3));
        assert_eq!(error.code(), ErrorCode::NotLeader);
        let reported = error.to_string();
        assert!(reported.contains("orders/3") && reported.contains("it has no leader"), "{reported}");
        assert!(reported.contains("; see `ringmain cluster health`, or "), "{reported}");
    }
}
