//! Checks the replicas' transaction state after every iteration, and compares it at the end.

use std::collections::BTreeMap;

use ringmain_coordinators::groups::OFFSETS_TOPIC;
use ringmain_shard::partition::Partition;
use ringmain_wire::batch::{BatchHeader, Marker};
use ringmain_wire::ids::{Offset, PartitionId};

use super::super::{Step, World, evaluation};
use super::ledger::Ledger;
use super::readers::tags_of;
use super::{TOPIC, Transactions, broken};

/// The last observed state of each replica, by node.
#[derive(Debug, Default)]
pub(super) struct ReplicaStates(BTreeMap<(usize, PartitionId), Seen>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seen {
    /// The run number of the replica's node.
    start: u64,
    high_watermark: Offset,
    stable_end: Offset,
}

impl World {
    /// Checks a shard's replicas after its iteration, before its effects are executed.
    pub(in super::super) fn watch_transactions(&mut self, node: usize, shard_index: usize) -> Step {
        let Transactions { topic: Some(topic), ledger, replica_states: ReplicaStates(replicas), .. } =
            &mut self.transactions
        else {
            return Ok(());
        };
        let start = self.nodes[node].start;
        for replica in self.nodes[node].shards[shard_index].host.inner().store().partitions() {
            let id = replica.id();
            if replica.is_damaged() {
                replicas.remove(&(node, id));
                continue;
            }
            let seen =
                Seen { start, high_watermark: replica.high_watermark(), stable_end: replica.stable_end() };
            let before = replicas.insert((node, id), seen);
            if before == Some(seen) {
                continue;
            }
            // A decrease of the high watermark is checked elsewhere.
            let before =
                before.filter(|before| before.start == start && before.high_watermark <= seen.high_watermark);
            let wrong = |what: String| Err(broken(format!("node {}, {id}: {seen:?} {what}", node + 1)));
            if before.is_some_and(|before| seen.stable_end < before.stable_end) {
                return wrong(format!("follows {before:?}"));
            }
            if id.topic == *topic {
                note_committed(ledger, replica)?;
                let from = before.map_or(Offset::ZERO, |before| before.stable_end).max(replica.log_start());
                let stable = from.min(seen.stable_end)..seen.stable_end;
                if let Some(open) = ledger.first_undecided(id.index.get(), stable, seen.high_watermark) {
                    return wrong(format!(
                        "although the record at {open} has no marker below the high watermark"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Returns the partitions that receive transaction markers.
    fn partitions_with_transactions(&self) -> impl Iterator<Item = PartitionId> {
        let topics = [TOPIC, OFFSETS_TOPIC].into_iter().filter_map(|name| self.topic_named(name));
        topics.flat_map(|topic| topic.partition_ids())
    }

    /// Describes a replica whose last stable offset holds readers back, if there is one.
    pub(super) fn describe_unstable_replica(&self) -> Option<String> {
        let mut replicas =
            self.partitions_with_transactions().flat_map(|id| evaluation::replica_statuses(&self.nodes, id));
        let (node, replica) = replicas.find(|(_, replica)| replica.stable_end() < replica.end())?;
        let open: Vec<_> = replica.transactions().open().collect();
        Some(format!(
            "{} on node {} is stable to {} of {}, with {open:?}",
            replica.id(),
            node + 1,
            replica.stable_end(),
            replica.end()
        ))
    }

    /// Once all replicas have the same batches, checks that none has an open transaction and that all know the same aborted ones. Then
    /// starts the audit.
    pub(in super::super) fn compare_transactions(&mut self) -> Step {
        let Some(topic) = self.transactions.topic else { return Ok(()) };
        for id in self.partitions_with_transactions() {
            let replicas = || evaluation::replica_statuses(&self.nodes, id);
            let start = replicas().map(|(_, replica)| replica.log_start()).max().unwrap_or_default();
            let mut expected =
                (id.topic == topic).then(|| self.transactions.ledger.aborted_from(id.index.get(), start));
            for (node, replica) in replicas() {
                let open: Vec<_> = replica.transactions().open().collect();
                let aborted: Vec<_> = replica.transactions().aborted_within(start..replica.end()).collect();
                let expected = expected.get_or_insert_with(|| aborted.clone());
                // Compaction removes aborted records, on each replica at its own time.
                let differs = aborted != *expected && !self.agreement.compacted.contains(&id.topic);
                if !open.is_empty() || differs {
                    let node = node + 1;
                    return Err(broken(format!(
                        "from {start} on, {id} on node {node} has {open:?} open and {aborted:?} aborted, not {expected:?}"
                    )));
                }
            }
        }
        self.begin_audit();
        Ok(())
    }
}

/// Reports to the ledger the batches that this replica is the first to commit.
fn note_committed(ledger: &mut Ledger, replica: &Partition) -> Step {
    let partition = replica.id().index.get();
    let batches = replica.tail().from(ledger.end_of(partition));
    for batch in batches.take_while(|batch| batch.next_offset <= replica.high_watermark()) {
        assert_eq!(batch.base_offset, ledger.end_of(partition), "what is committed first is in memory");
        let header = BatchHeader::parse(&batch.bytes).expect("it was appended");
        if header.is_control() {
            Marker::decode(&batch.bytes)
                .iter()
                .try_for_each(|marker| ledger.handle_marker(partition, batch.base_offset, marker))?;
        } else if header.records > 0 {
            tags_of(&batch.bytes)
                .into_iter()
                .try_for_each(|(offset, tag)| ledger.handle_record(partition, offset, tag))?;
        }
        ledger.set_end(partition, batch.next_offset);
    }
    Ok(())
}
