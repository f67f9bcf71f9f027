//! Rewinds groups that had read records lost in a recovery. New records reuse those offsets, and the groups would skip them.

use std::collections::BTreeMap;

use ringmain_admin::consumers::{Move, carry_out};
use ringmain_client::{Client, ClientError, GroupErrorCode, GroupOffset, Offset, PartitionIndex};
use ringmain_wire::native::layout::{Orphan, RecoverResponse};

use crate::common::Format;
use crate::failure::{Failure, note};

/// The end offsets of the partitions when they were recovered.
type EndOffsets<'a> = BTreeMap<(&'a str, PartitionIndex), Offset>;

/// Rewinds such groups to the recovered end offsets and reports it. For a group with consumers, reports what the operator must do.
pub(super) async fn rewind_groups(
    client: &Client,
    loss: &RecoverResponse,
    format: Format,
) -> Result<(), Failure> {
    let ends = end_offsets(loss);
    if ends.is_empty() {
        return Ok(());
    }
    let unchecked = |error: ClientError| {
        Failure::from(error)
            .followed_by(" (the cluster has recovered, but not all consumer groups were looked at)")
            .hint("set groups that have read beyond the offsets above back to those, with `ringmain group seek`")
    };
    for group in client.list_groups("").await.map_err(unchecked)? {
        let name = &group.group;
        let moves = beyond(client.committed_offsets(name).await.map_err(unchecked)?, &ends);
        if moves.is_empty() {
            continue;
        }
        let describe = |one: &Move| format!("{}/{} at offset {}", one.topic, one.partition, one.to);
        let positions = moves.iter().map(describe).collect::<Vec<_>>().join(", ");
        match carry_out(client, name, &moves).await {
            Ok(()) => {
                let message =
                    format!("group {name:?} may have read records that are lost, and goes on in {positions}");
                note(format, "group_set_back", &message);
            }
            Err(ClientError::Group { code: GroupErrorCode::UnknownMember, .. }) => {
                let message = format!(
                    "group {name:?} may have read records that are lost, and its consumers may pass over new ones: stop them, and let it go \
                     on in {positions} with `ringmain group seek`"
                );
                note(format, "group_beyond_loss", &message);
            }
            Err(error) => return Err(unchecked(error)),
        }
    }
    Ok(())
}

/// Returns the known end offsets. A node that could not be queried may have any.
fn end_offsets(loss: &RecoverResponse) -> EndOffsets<'_> {
    let end = |orphan: &Orphan| orphan.end.or(is_wholly_lost(orphan, loss).then_some(Offset::ZERO));
    loss.partitions.iter().filter_map(|it| Some(((it.topic.as_str(), it.index), end(it)?))).collect()
}

/// Returns whether all nodes that had a replica of the partition now have other disks.
pub(super) fn is_wholly_lost(orphan: &Orphan, loss: &RecoverResponse) -> bool {
    orphan.nodes.iter().all(|node| loss.emptied.contains(node))
}

fn beyond(committed: Vec<GroupOffset>, ends: &EndOffsets<'_>) -> Vec<Move> {
    let back = |GroupOffset { topic, partition, offset, leader_epoch, metadata, .. }| {
        // An offset that the broker has set back already has no epoch. The group's consumers may still be beyond it, which only a commit shows.
        let may_be_set_back = leader_epoch.get() < 0 && metadata.is_empty();
        let is_beyond = |end: &Offset| *end < offset || *end == offset && may_be_set_back;
        let to = ends.get(&(topic.as_str(), partition)).copied().filter(is_beyond)?;
        Some(Move { topic, partition, from: Some(offset), to })
    };
    committed.into_iter().filter_map(back).collect()
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::NodeId;

    use super::*;

    #[test]
    fn a_group_goes_back_only_where_it_is_known_to_be_beyond_what_is_left() {
        let orphan = |(index, node, end): (u32, u32, Option<i64>)| Orphan {
            topic: "orders".to_owned(),
            index: PartitionIndex(index),
            nodes: vec![NodeId(node)],
            end: end.map(Offset),
        };
        let partitions =
            [(0, 1, Some(40)), (1, 1, Some(100)), (2, 2, None), (3, 3, None)].map(orphan).to_vec();
        let loss = RecoverResponse { partitions, emptied: vec![NodeId(2)], ..RecoverResponse::default() };
        let committed = |index| GroupOffset {
            topic: "orders".to_owned(),
            partition: PartitionIndex(index),
            offset: Offset(100),
            ..GroupOffset::default()
        };
        let moves = beyond((0..5).map(committed).collect(), &end_offsets(&loss));
        let moves: Vec<(u32, i64)> = moves.iter().map(|one| (one.partition.get(), one.to.get())).collect();
        assert_eq!(moves, [(0, 40), (2, 0)]);
    }
}
