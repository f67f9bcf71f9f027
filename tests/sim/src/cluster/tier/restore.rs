//! Restores one of a run's backups into a second, empty cluster under faults, and compares that with what the first had committed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_coordinators::groups::OFFSETS_TOPIC;
use ringmain_coordinators::transactions::TRANSACTIONS_TOPIC;
use ringmain_metadata::storage::ClusterRestore;
use ringmain_tier::cut::{CUTS, Cut};
use ringmain_tier::settings::{Restore, Settings};
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use super::super::clients::TOPIC;
use super::super::plan::Fault;
use super::super::topics::PREFIX;
use super::super::{HEALED_WITHIN, NODES, Phase, SimEvent, Step, World, evaluation, stuck};
use super::bucket::SimBucket;
use super::checks::is_stale;
use super::logs::{Logs, Outcome, TransactionId, compare_values};
use super::{Tier, workload};
use crate::checker::Violation;
use crate::random::Random;
use crate::{MILLISECOND, SECOND};

pub(super) const RESTORED: &str = "restore checked";
pub(super) const COMPLETED: &str = "open transaction restored whole";
pub(super) const DROPPED: &str = "open transaction left out of a restore";
pub(super) const KEY_STAYS_DELETED: &str = "deleted key absent after a restore";
/// How long faults are injected into the second cluster.
const FAULTS_FOR: u64 = 4 * SECOND;

/// The backup that is to be restored.
#[derive(Debug)]
pub(super) struct Backup {
    pub(super) key: String,
    cut: Cut,
    /// The cut with the highest [`rank`] is chosen, and among those a random one.
    rank: ([usize; 2], u64),
    /// The bucket as it was just before the cut was deleted.
    pub(super) objects: Option<BTreeMap<String, Bytes>>,
}

/// A record of a committed transaction.
struct Part {
    partition: PartitionId,
    offset: Offset,
    /// Whether the cut has its marker.
    is_marked: bool,
}

/// Returns the committed transactions, without the records that were deleted before the cut.
fn transactions(logs: &Logs, cut: &Cut) -> BTreeMap<TransactionId, Vec<Part>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (&partition, log) in &logs.partitions {
        let (start, end) = cut.entry(partition).map(|entry| (entry.start, entry.end)).unwrap_or_default();
        for (&offset, record) in log.records.range(start..) {
            if let Outcome::Committed { marker, transaction } = record.outcome {
                all.entry(transaction).or_default().push(Part { partition, offset, is_marked: marker < end });
            }
        }
    }
    all
}

/// Returns whether a cut certainly has the decision to commit a transaction. Markers do not say which coordinator's log has it.
fn has_decision(logs: &Logs, cut: &Cut, (_, decided_at): TransactionId) -> bool {
    let mut coordinators =
        logs.catalog.by_name(TRANSACTIONS_TOPIC).into_iter().flat_map(|topic| topic.partition_ids());
    decided_at.is_some_and(|offset| {
        coordinators.all(|id| {
            logs.partitions.get(&id).is_none_or(|log| log.end <= offset)
                || cut.entry(id).is_some_and(|entry| offset < entry.end)
        })
    })
}

/// Counts a cut's transactions that have only some of their markers, and those that are decided but lack at least one.
fn rank(logs: &Logs, cut: &Cut) -> [usize; 2] {
    let mut open = transactions(logs, cut);
    open.retain(|_, parts| parts.iter().any(|part| !part.is_marked));
    let half_marked = open.values().filter(|parts| parts.iter().any(|part| part.is_marked));
    [half_marked.count(), open.keys().filter(|&&id| has_decision(logs, cut, id)).count()]
}

impl Tier {
    /// Considers a new cut for the restore, if it has records. One that mixes two instants promises nothing about transactions.
    pub(super) fn consider_backup(&mut self, key: &str, draw: u64) {
        let Some(cut) = self.checks.cuts.get(key).filter(|cut| !is_stale(cut, None)) else { return };
        let main = self.checks.logs.catalog.by_name(TOPIC).map(|topic| topic.id);
        if !cut.entries.iter().any(|entry| Some(entry.partition.topic) == main && entry.end > Offset::ZERO) {
            return;
        }
        let rank = (rank(&self.checks.logs, cut), draw);
        if self.backup.as_ref().is_none_or(|backup| backup.rank < rank) {
            self.backup = Some(Backup { key: key.to_owned(), cut: cut.clone(), rank, objects: None });
        }
    }
}

impl World {
    /// Restores a backup of this cluster, if it has made one.
    pub(in super::super) fn check_restore(&mut self) -> Step {
        let Some(Tier { backup: Some(backup), bucket, checks, .. }) = self.tier.take() else { return Ok(()) };
        let mut objects = backup.objects.unwrap_or_else(|| bucket.state().objects.clone());
        objects.retain(|key, _| !key.starts_with(CUTS) || *key == backup.key);
        let mut second = Self::for_restore(self.random.number(), objects, (None, false));
        let restored = second.restore();
        self.note("restore ends", [second.trace.hash(), 0, 0]);
        let broken = |what| Violation { invariant: "tier-restore", what: format!("{}: {what}", backup.key) };
        restored.map_err(|Violation { invariant, what }| {
            broken(format!("{invariant}: {what}\n{}", second.story))
        })?;
        let restored = &second.tier.as_ref().expect("it has restored").checks.logs;
        let mut met = vec![RESTORED];
        compare_partitions(&checks.logs, &backup.cut, restored, &mut met).map_err(broken)?;
        compare_transactions(&checks.logs, &backup.cut, restored, &mut met).map_err(broken)?;
        met.into_iter().for_each(|what| self.count(what));
        Ok(())
    }

    pub(super) fn for_restore(
        seed: u64,
        objects: BTreeMap<String, Bytes>,
        (at, accepts_gaps): (Option<TimestampMs>, bool),
    ) -> Self {
        let mut world = Self::new(seed, None);
        world.clients.clear();
        world.plan.faults = vec![Fault::Kill, Fault::PowerLoss, Fault::PowerLossEverywhere, Fault::Isolate];
        (world.plan.encrypts, world.plan.fault_gap_max) = (false, 3 * SECOND);
        let bucket = SimBucket::new(Random::new(seed, 0x71e4_000c), 0, 20);
        bucket.state().objects = objects;
        let restore = Some(Restore { source: Arc::new(bucket.clone()), at, accepts_gaps });
        world.tier = Some(Tier::new(bucket, Settings { restore, ..Settings::default() }));
        world
    }

    /// Runs the cluster until all replicas have the whole backup.
    pub(super) fn restore(&mut self) -> Step {
        (0..NODES).for_each(|node| self.after(0, SimEvent::Boot { node }));
        let delay = self.random.between(SECOND, FAULTS_FOR);
        self.after(delay, SimEvent::Fault);
        loop {
            let next = self.now + 100 * MILLISECOND;
            while self.now < next {
                self.go_on()?;
            }
            if self.now >= FAULTS_FOR {
                self.phase = Phase::Healing { until: HEALED_WITHIN };
            }
            let catalog = &self.tier.as_ref().expect("it restores").checks.logs.catalog;
            let is_done = catalog.storage().restore == ClusterRestore::Done;
            let left =
                if is_done { evaluation::difference(&self.nodes, 1) } else { Some("it runs".to_owned()) };
            match left {
                None => break,
                Some(left) if self.now > 2 * HEALED_WITHIN => {
                    return Err(stuck(format!("the restore does not end: {left}")));
                }
                Some(_) => {}
            }
        }
        let shards = self.nodes.iter().flat_map(|node| &node.shards);
        let mut replicas = shards.flat_map(|shard| shard.host.inner().store().partitions());
        match replicas.find(|replica| replica.transactions().open().next().is_some()) {
            Some(replica) => Err(stuck(format!("{} has an open transaction", replica.id()))),
            None => evaluation::compare(&self.nodes, &self.agreement.compacted),
        }
    }
}

/// Returns whether compaction may have removed a record, because a later one with its key is restored.
fn is_replaced(source: &Logs, restored: &Logs, id: PartitionId, offset: Offset) -> bool {
    let is_compacted =
        source.catalog.topic_of(id).is_some_and(|topic| topic.settings_in_force().is_compacted());
    let (key, _) = &source.partitions[&id].records[&offset].content;
    let mut later = restored.partitions.get(&id).into_iter().flat_map(|log| log.records.range(offset..));
    is_compacted && later.any(|(_, record)| record.content.0 == *key)
}

/// Checks that each partition has the records that were visible at the cut, and only such as were committed in the end.
fn compare_partitions(
    source: &Logs,
    cut: &Cut,
    restored: &Logs,
    met: &mut Vec<&'static str>,
) -> Result<(), String> {
    for entry in cut.entries.iter().filter(|entry| entry.end > Offset::ZERO) {
        let (id, offsets) = (entry.partition, entry.start..entry.end);
        // The other topics may have been in the trash.
        let Some(topic) = source.catalog.topic_of(id).filter(|topic| !topic.name.starts_with(PREFIX)) else {
            continue;
        };
        if topic.name == TRANSACTIONS_TOPIC {
            continue;
        }
        let (name, before) = (source.catalog.name_of(id), &source.partitions[&id]);
        let after = restored.partitions.get(&id).filter(|log| log.end >= entry.end);
        let after = after.ok_or_else(|| format!("{name} does not reach {}", entry.end))?;
        let mut found: BTreeMap<_, _> = after.visible(entry.start..after.end).collect();
        for (offset, record) in before.records.range(offsets) {
            let is_due = match record.outcome {
                Outcome::Plain => true,
                Outcome::Committed { marker, .. } => marker < entry.end,
                Outcome::Open | Outcome::Aborted => continue,
            };
            match found.remove(offset) {
                // A restore removes the leader epochs from committed offsets.
                Some(content)
                    if *content == record.content
                        || topic.name == OFFSETS_TOPIC && content.0 == record.content.0 => {}
                None if !is_due || topic.name == workload::COMPACTED => {}
                None if is_replaced(source, restored, id, *offset) => {}
                _ => return Err(format!("{name} lacks the record at {offset}")),
            }
        }
        if let Some(offset) = found.keys().next() {
            return Err(format!("{name} has a record at {offset} that is aborted or not in the backup"));
        }
        if topic.name == workload::COMPACTED {
            let expected = || before.visible(Offset::ZERO..entry.end);
            compare_values(after.visible(Offset::ZERO..after.end), expected())?;
            let latest: BTreeMap<_, _> = expected().map(|(_, (key, value))| (key, value)).collect();
            met.extend(latest.values().any(|value| value.is_none()).then_some(KEY_STAYS_DELETED));
        }
    }
    Ok(())
}

/// Checks that each transaction is whole or absent. A group's offsets are among its records, so no group is beyond the data.
fn compare_transactions(
    source: &Logs,
    cut: &Cut,
    restored: &Logs,
    met: &mut Vec<&'static str>,
) -> Result<(), String> {
    let is_in_cut = |part: &Part| cut.entry(part.partition).is_some_and(|entry| part.offset < entry.end);
    let is_restored = |part: &&Part| {
        let log = restored.partitions.get(&part.partition).filter(|_| is_in_cut(part));
        log.is_some_and(|log| {
            log.records.contains_key(&part.offset)
                || is_replaced(source, restored, part.partition, part.offset)
        })
    };
    let describe = |part: &Part| format!("{} of {}", part.offset, source.catalog.name_of(part.partition));
    for (id, parts) in transactions(source, cut) {
        let was_open = parts.iter().any(|part| is_in_cut(part) && !part.is_marked);
        match (parts.iter().find(is_restored), parts.iter().find(|part| !is_restored(part))) {
            (Some(present), Some(absent)) => {
                return Err(format!(
                    "a transaction is torn: {} is restored, and {} is not",
                    describe(present),
                    describe(absent)
                ));
            }
            (None, Some(absent)) if has_decision(source, cut, id) => {
                return Err(format!(
                    "a transaction was committed at the cut, but {} is not restored",
                    describe(absent)
                ));
            }
            (Some(_), None) => met.extend(was_open.then_some(COMPLETED)),
            (None, _) => met.extend(was_open.then_some(DROPPED)),
        }
    }
    Ok(())
}
