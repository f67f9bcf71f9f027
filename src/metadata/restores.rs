//! Metadata about records that come back from the bucket: what a restore lacks, how long retention spares its records, and which partitions
//! resume after the loss of their replicas.

#![expect(missing_docs, reason = "rkyv drops the documentation of fields in enum variants")]

use core::ops::Range;

use ringmain_base::epochs::next_generation;
use ringmain_base::reason::Reason;
use ringmain_wal::state::ReplicaId;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{LeaderEpoch, NodeId, Offset, PartitionId, TimestampMs, TopicId};
use rkyv::{Archive, Deserialize, Serialize};

use crate::catalog::{Catalog, Record, Topic};
use crate::config::originals;
use crate::decision::{Decided, Refusal};
use crate::snapshot_format::fields;
use crate::storage::Hidden;

/// How long after a partition has resumed a consumer may still commit for the records that were lost.
const LATE_COMMIT_MS: i64 = 15 * 60 * 1_000;
/// Retention is held for as long as `retention.ms`, within these bounds. New records wait behind the old ones, so a longer time could fill
/// the disks.
const HOLD_MS: (u64, u64) = (60 * 60 * 1_000, 24 * 60 * 60 * 1_000);
/// Holds per record of the metadata log.
const HOLDS_MAX: usize = 4_096;

/// A change to [`Restores`], or a request for one. This is version 1 of its record: the type must not change once it is released.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum RestoreChange {
    /// Lets the restore of a topic, which need not exist yet, continue past missing records.
    AcceptGaps(TopicId),
    /// Records that a partition was restored without the records from `start` up to `end`.
    AddGap { partition: PartitionId, start: Offset, end: Offset },
    /// Acknowledges all gaps that exist.
    AcknowledgeGaps,
    /// Holds each topic's [retention](Catalog::retention_from) until a time.
    HoldRetention(Vec<(TopicId, TimestampMs)>),
    /// Turns clients away from a partition while it gets its records back from the bucket.
    BeginResume { partition: PartitionId, plan: Resume, at: TimestampMs },
    /// Opens that partition again. Its epochs begin at `epoch_base` from now on.
    EndResume { partition: PartitionId, epoch_base: LeaderEpoch },
    /// Records that a partition had records up to `end` that it may not find in the bucket, so that it never uses their offsets again.
    ReserveOffsets { partition: PartitionId, end: Offset },
    /// Records names that belonged to encrypted topics in the cluster of a backup, or at a mirror's source.
    RememberEncrypted(Vec<String>),
    /// Records where partitions ended when they opened without a comparison with the bucket, or with `None` that they have had one.
    SetUncompared(Vec<(PartitionId, Option<Offset>)>),
    /// Repeats an encoded change of the [later history](crate::adoption). Only a request: it is logged as that change.
    Adopt(Vec<u8>),
    /// Records that a node's partitions with one replica begin again on `disk`. Once that is a member, these are the partitions that
    /// [wait](Catalog::awaits_disk) for another disk. Before, they are those that [never wait](Catalog::lost_with).
    ReplaceDisk { node: NodeId, disk: u64, at: TimestampMs },
    /// Records topics whose names also protected the records of earlier topics in the cluster of a backup.
    RememberReusedNames(Vec<TopicId>),
    /// Records that release 0.4.0 has had the topics of these partitions inherit the ACLs of all dead letters that 0.3.0 has written to them.
    SetLettersExamined(Vec<PartitionId>),
    /// Records that a topic, which is about to be restored, may have such letters.
    RememberOldLetters(TopicId),
    /// An operator has chosen between the cluster's history and that of the backups up to this time, or an [adoption](crate::adoption) has
    /// reached one of its steps.
    SetAdopted(TimestampMs),
    /// The metadata in the backup of this time begins before that in the previous one, which is of an abandoned history.
    SetRewound(TimestampMs),
    /// Has a topic inherit the ACLs of a further name. Only a request: it is logged as [`Record::AlterTopic`].
    Inherit(TopicId, String),
    /// Records the ids of the cluster whose backup is about to be restored as this one.
    SetSourceClusters(Vec<[u8; 16]>),
    /// Records where partitions have continued without most of their replicas, so that groups beyond that go back.
    AddRecoveries(Vec<(PartitionId, Resumed)>),
}

/// How a partition resumes. A new leader follows the plan of its predecessor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Resume {
    /// The partition's end in the bucket.
    pub end: Offset,
    /// The records stay in the tier, and the local log starts at `end`. Otherwise they are downloaded.
    pub stays_in_tier: bool,
}

/// Offsets whose records a restore has left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub offsets: Range<Offset>,
    /// An operator has seen it, so it is no problem of the cluster's health.
    pub is_acknowledged: bool,
}

fields!(Gap { offsets, is_acknowledged });

/// An occasion on which a partition has continued after a loss of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Resumed {
    pub at: TimestampMs,
    /// New records have the offsets from here on.
    pub end: Offset,
    /// The first epoch afterwards, once that is known.
    pub epoch: LeaderEpoch,
}

fields!(Resumed { at, end, epoch });

/// The part of the [`Catalog`] that [`RestoreChange`]s build.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restores {
    /// The topics whose restore continues past missing records.
    pub accepts_gaps: SortedSet<TopicId>,
    /// Each partition's gaps, in the order of their offsets.
    pub gaps: SortedMap<PartitionId, Vec<Gap>>,
    pub resuming: SortedMap<PartitionId, Resume>,
    /// See [`RestoreChange::SetUncompared`].
    pub uncompared: SortedMap<PartitionId, Offset>,
    /// See [`RestoreChange::SetLettersExamined`].
    pub(crate) examined_letters: SortedSet<PartitionId>,
    /// See [`RestoreChange::RememberOldLetters`].
    pub(crate) old_letters: SortedSet<TopicId>,
    holds: SortedMap<TopicId, TimestampMs>,
    reserved_ends: SortedMap<PartitionId, Offset>,
    resumed: SortedMap<PartitionId, Vec<Resumed>>,
    last_resumed_at: Option<TimestampMs>,
    /// The disks that have the records of partitions with one replica, if their node has had another disk since they were created.
    disks: SortedMap<PartitionId, ReplicaId>,
    /// See [`RestoreChange::ReplaceDisk`].
    empty_disks: SortedSet<ReplicaId>,
    /// See [`RestoreChange::SetAdopted`].
    pub adopted_at: Option<TimestampMs>,
    /// See [`RestoreChange::SetRewound`].
    pub rewound_at: Option<TimestampMs>,
    /// See [`RestoreChange::SetSourceClusters`].
    pub source_clusters: Vec<[u8; 16]>,
}

fields!(Restores {
    accepts_gaps,
    gaps,
    resuming,
    uncompared,
    examined_letters,
    old_letters,
    holds,
    reserved_ends,
    resumed,
    last_resumed_at,
    disks,
    empty_disks,
    adopted_at,
    rewound_at,
    source_clusters
});

impl Restores {
    /// Returns what an unreplicated partition adds to its node's leader epoch.
    pub fn epoch_base(&self, id: PartitionId) -> LeaderEpoch {
        self.resumed.get(&id).into_iter().flatten().map(|it| it.epoch).max().unwrap_or_default()
    }

    /// Returns the offset below which a partition takes no new records, although the bucket may show no sign of its old ones.
    pub fn reserved_end(&self, id: PartitionId) -> Offset {
        self.reserved_ends.get(&id).copied().unwrap_or_default()
    }

    /// Returns the offset from which a partition's records are others than those that a commit at `time` in `epoch` was for.
    pub fn reused_since(&self, id: PartitionId, time: TimestampMs, epoch: LeaderEpoch) -> Option<Offset> {
        // Some clients send zero for no epoch, or keep sending the first that they have seen.
        let is_late = |it: &Resumed| {
            epoch > LeaderEpoch(0)
                && epoch.recovery_generation() < it.epoch.recovery_generation()
                && time.get() <= it.at.get().saturating_add(LATE_COMMIT_MS)
        };
        let is_later = |it: &&Resumed| it.at >= time || is_late(it);
        self.resumed.get(&id)?.iter().filter(is_later).map(|it| it.end).min()
    }

    /// Returns the partitions that have lost their replicas since `time`, and when they last did.
    pub fn resumed_since(&self, time: TimestampMs) -> SortedMap<PartitionId, TimestampMs> {
        let all = (self.last_resumed_at >= Some(time)).then_some(&self.resumed).into_iter().flatten();
        all.filter_map(|(&id, all)| Some((id, all.last()?.at))).filter(|&(_, at)| at >= time).collect()
    }

    /// Returns the partitions that have ever continued after a loss of records.
    pub fn partitions_with_losses(&self) -> impl Iterator<Item = PartitionId> {
        self.resumed.keys().copied()
    }

    /// Returns whether records after the one with this offset and leader epoch may have been lost.
    pub fn precedes_loss(&self, id: PartitionId, offset: Offset, epoch: LeaderEpoch) -> bool {
        let mut losses = self.resumed.get(&id).into_iter().flatten();
        losses.any(|it| offset < it.end && epoch.recovery_generation() < it.epoch.recovery_generation())
    }

    /// Returns the number of gaps that no operator has acknowledged.
    pub fn unacknowledged_gaps(&self) -> usize {
        self.gaps.values().flatten().filter(|gap| !gap.is_acknowledged).count()
    }

    /// Returns until when retention spares the records of a restored or promoted topic.
    pub fn hold(&self, topic: TopicId) -> Option<TimestampMs> {
        self.holds.get(&topic).copied()
    }

    pub(crate) fn release_hold(&mut self, topic: TopicId) {
        self.holds.remove(&topic);
    }

    pub(crate) fn forget(&mut self, topic: TopicId) {
        self.accepts_gaps.remove(&topic);
        self.holds.remove(&topic);
        self.gaps.retain(|id, _| id.topic != topic);
        self.resuming.retain(|id, _| id.topic != topic);
        self.reserved_ends.retain(|id, _| id.topic != topic);
        self.resumed.retain(|id, _| id.topic != topic);
        self.disks.retain(|id, _| id.topic != topic);
        self.uncompared.retain(|id, _| id.topic != topic);
        self.old_letters.remove(&topic);
        self.examined_letters.retain(|id| id.topic != topic);
    }

    fn apply(&mut self, change: &RestoreChange) {
        match *change {
            RestoreChange::AcceptGaps(topic) => drop(self.accepts_gaps.insert(topic)),
            RestoreChange::AddGap { partition, start, end } => {
                let (gaps, mut offsets) = (self.gaps.entry(partition).or_default(), start..end);
                let touches = |gap: &mut Gap| gap.offsets.start <= end && start <= gap.offsets.end;
                for gap in gaps.extract_if(.., touches) {
                    offsets = offsets.start.min(gap.offsets.start)..offsets.end.max(gap.offsets.end);
                }
                let position = gaps.partition_point(|gap| gap.offsets.start < offsets.start);
                gaps.insert(position, Gap { offsets, is_acknowledged: false });
            }
            RestoreChange::AcknowledgeGaps => {
                self.gaps.values_mut().flatten().for_each(|gap| gap.is_acknowledged = true);
            }
            RestoreChange::HoldRetention(ref holds) => self.holds.extend(holds.iter().copied()),
            RestoreChange::BeginResume { partition, plan, at } => {
                self.resuming.insert(partition, plan);
                self.examined_letters.remove(&partition);
                self.last_resumed_at = self.last_resumed_at.max(Some(at));
                self.resumed.entry(partition).or_default().push(Resumed {
                    at,
                    end: plan.end,
                    epoch: LeaderEpoch(0),
                });
            }
            RestoreChange::EndResume { partition, epoch_base } => {
                self.resuming.remove(&partition);
                if let Some(last) = self.resumed.get_mut(&partition).and_then(|all| all.last_mut()) {
                    last.epoch = epoch_base;
                }
            }
            RestoreChange::ReserveOffsets { partition, end } => {
                self.reserved_ends.insert(partition, end);
            }
            RestoreChange::ReplaceDisk { node, disk, .. } => {
                self.empty_disks.insert(ReplicaId { node, copy: disk });
            }
            RestoreChange::RememberEncrypted(_)
            | RestoreChange::RememberReusedNames(_)
            | RestoreChange::Inherit(..)
            | RestoreChange::Adopt(_) => {}
            RestoreChange::AddRecoveries(ref recoveries) => {
                for &(id, recovery) in recoveries {
                    self.last_resumed_at = self.last_resumed_at.max(Some(recovery.at));
                    self.resumed.entry(id).or_default().push(recovery);
                }
            }
            RestoreChange::SetSourceClusters(ref ids) => self.source_clusters.clone_from(ids),
            RestoreChange::SetRewound(at) => self.rewound_at = Some(at),
            RestoreChange::SetAdopted(at) => self.adopted_at = Some(at),
            RestoreChange::RememberOldLetters(topic) => drop(self.old_letters.insert(topic)),
            RestoreChange::SetLettersExamined(ref ids) => self.examined_letters.extend(ids.iter().copied()),
            RestoreChange::SetUncompared(ref ends) => {
                for &(id, end) in ends {
                    self.uncompared.remove(&id);
                    self.uncompared.extend(end.map(|end| (id, end)));
                }
            }
        }
    }
}

impl Catalog {
    /// Returns the gaps, the retention holds and the resuming partitions.
    pub const fn restores(&self) -> &Restores {
        &self.restores
    }

    /// Returns whether it is not recorded that a partition has reached the recovery generation of `epoch`.
    pub fn lacks_recovery(&self, id: PartitionId, epoch: LeaderEpoch) -> bool {
        self.restores.epoch_base(id).recovery_generation() < epoch.recovery_generation()
            && self.topic_of(id).is_some_and(|topic| !topic.is_internal())
    }

    /// Returns whether a partition was created with one replica, whose disk has been replaced since it last resumed.
    pub fn has_lost_sole_disk(&self, id: PartitionId) -> bool {
        self.replaced_first_disk(id).is_some_and(|disk| self.restores.disks.get(&id) != Some(&disk))
    }

    /// Returns whether a partition is closed because its only replica is on another disk than its node has now. That disk may merely be
    /// unmounted, so the partition waits for it, or for an operator to give it up.
    #[inline]
    pub fn awaits_disk(&self, id: PartitionId) -> bool {
        let is_away = |&disk: &ReplicaId| self.disk_of(disk.node) != Some(disk) && self.may_await_disk(id);
        !self.restores.disks.is_empty() && self.restores.disks.get(&id).is_some_and(is_away)
    }

    /// Returns the partitions that [wait for a disk](Self::awaits_disk), each with its node.
    pub fn awaiting_disks(&self) -> impl Iterator<Item = (PartitionId, NodeId)> {
        self.restores.disks.iter().filter(|(id, _)| self.awaits_disk(**id)).map(|(&id, disk)| (id, disk.node))
    }

    /// The previous release would serve the empty replica, and a restore fills it again.
    fn may_await_disk(&self, id: PartitionId) -> bool {
        self.is_upgrade_final()
            && !self.is_replicated(id)
            && !matches!(self.storage.hidden.get(&id.topic), Some(Hidden::Restoring(_)))
    }

    /// Returns the partitions whose only replica is on the disk that `disk` replaces, if it replaces one.
    fn sole_replicas_before(&self, disk: ReplicaId) -> impl Iterator<Item = PartitionId> {
        let is_replaced = self.members().iter().any(|known| known.node == disk.node && *known != disk);
        let partitions = is_replaced.then(|| self.stored_topics().flat_map(Topic::partition_ids));
        let is_sole = move |&id: &PartitionId| !self.is_replicated(id) && self.has_replica(disk.node, id);
        partitions.into_iter().flatten().filter(is_sole)
    }

    /// Returns the partitions that lose their only replica if `disk` replaces one, and do not wait for it. That includes those which a
    /// restore still fills, because it may already have seen them complete.
    pub fn lost_with(&self, disk: ReplicaId) -> Vec<PartitionId> {
        self.sole_replicas_before(disk).filter(|&id| !self.may_await_disk(id)).collect()
    }

    /// Notes where the records of sole replicas stay if `disk` replaces one.
    pub(crate) fn note_replaced_disk(&mut self, disk: ReplicaId) {
        let Some(before) = self.disk_of(disk.node) else { return };
        let is_new = |id: &PartitionId| self.may_await_disk(*id) && !self.restores.disks.contains_key(id);
        let waiting: Vec<PartitionId> = self.sole_replicas_before(disk).filter(is_new).collect();
        self.restores.disks.extend(waiting.into_iter().map(|id| (id, before)));
    }

    /// Lets the partitions that wait for another disk of a node continue on its current `disk`. Returns those that begin at offset 0. The
    /// others resume from the bucket.
    fn give_up_other_disks(&mut self, disk: ReplicaId) -> Vec<PartitionId> {
        let is_current = self.members().contains(&disk);
        let waiting = self.awaiting_disks().filter(|&(_, node)| is_current && node == disk.node);
        let (resuming, emptied): (Vec<PartitionId>, Vec<PartitionId>) =
            waiting.map(|(id, _)| id).partition(|&id| {
                self.storage.claim.is_some()
                    && self.has_lost_sole_disk(id)
                    && self.topic_of(id).is_some_and(|topic| !topic.is_internal())
            });
        for id in &resuming {
            self.restores.disks.remove(id);
        }
        self.restores.disks.extend(emptied.iter().map(|&id| (id, disk)));
        emptied
    }

    /// Returns the change that has to precede a new disk's membership, or groups and queues would skip the records that reuse offsets.
    /// With a bucket, each partition resumes by itself.
    pub fn prepare_disk(&self, disk: ReplicaId, at: TimestampMs) -> Option<Record> {
        let is_needed = self.storage.claim.is_none()
            && !self.restores.empty_disks.contains(&disk)
            && !self.lost_with(disk).is_empty();
        is_needed.then_some(Record::Restore(RestoreChange::ReplaceDisk {
            node: disk.node,
            disk: disk.copy,
            at,
        }))
    }

    pub(crate) fn apply_restore(&mut self, change: &RestoreChange) {
        match *change {
            RestoreChange::EndResume { partition, .. } => {
                self.restores.disks.extend(self.replaced_first_disk(partition).map(|disk| (partition, disk)));
            }
            RestoreChange::RememberEncrypted(ref names) => self.remember_encrypted(names.iter().cloned()),
            RestoreChange::RememberReusedNames(ref topics) => {
                topics.iter().for_each(|&id| self.close_copies(id));
            }
            RestoreChange::ReplaceDisk { node, disk, at } => {
                let disk = ReplicaId { node, copy: disk };
                for id in [self.lost_with(disk), self.give_up_other_disks(disk)].concat() {
                    let epoch = next_generation(self.restores.epoch_base(id));
                    self.restores.resumed.entry(id).or_default().push(Resumed {
                        at,
                        end: Offset::ZERO,
                        epoch,
                    });
                }
                self.restores.last_resumed_at = self.restores.last_resumed_at.max(Some(at));
            }
            _ => {}
        }
        self.restores.apply(change);
    }

    /// Returns the size beyond which a topic's partitions lose records. A mirrored topic follows the source's log start instead, because the
    /// source's segments end elsewhere.
    pub fn retention_bytes(&self, topic: &Topic) -> Option<u64> {
        let bytes = topic.settings_in_force().limits().retention_bytes;
        bytes.filter(|_| self.mirrors().unpromoted(topic.id).is_none())
    }

    /// Returns the changes that keep retention from deleting at once what these topics have been given by a restore or a mirror.
    pub fn retention_holds(&self, topics: &[TopicId], now: TimestampMs) -> Vec<RestoreChange> {
        let hold = |&id: &TopicId| {
            let limits = self.by_id(id)?.settings_in_force().limits();
            let ms = limits.retention_ms.or(limits.retention_bytes.and(Some(u64::MAX)))?;
            Some((id, TimestampMs(now.get() + ms.clamp(HOLD_MS.0, HOLD_MS.1).cast_signed())))
        };
        let holds: Vec<_> = topics.iter().filter_map(hold).collect();
        holds.chunks(HOLDS_MAX).map(|holds| RestoreChange::HoldRetention(holds.to_vec())).collect()
    }

    /// Returns the time until which none of a topic's records are deleted for their age, and only its growth counts towards its size limit.
    pub fn retention_from(&self, topic: TopicId) -> TimestampMs {
        match self.storage.hidden.get(&topic) {
            Some(Hidden::Restoring(_)) => TimestampMs(i64::MAX),
            // It follows the source's log start. Its own setting may be outdated, and it could not get the records again.
            None if self.mirrors().unpromoted(topic).is_some() => TimestampMs(i64::MAX),
            // Its own retention has not begun yet.
            Some(Hidden::Trashed(_)) if self.mirrors().detached.contains_key(&topic) => TimestampMs(i64::MAX),
            // After a failover, it may have the only copy of its last records. It cannot grow, so the hold needs no limit.
            None if self.by_id(topic).is_some_and(|it| it.settings_in_force().is_read_only) => {
                TimestampMs(i64::MAX)
            }
            _ => self.restores.hold(topic).unwrap_or(TimestampMs(i64::MIN)),
        }
    }
}

pub(crate) fn decide(
    catalog: &Catalog,
    mut change: RestoreChange,
) -> Result<(Decided, Option<Record>), Refusal> {
    let is_needed = match &mut change {
        RestoreChange::Inherit(id, name) => {
            let alter = |topic: &Topic| {
                let mut configs = topic.configs.clone();
                originals::inherit(&mut configs, name);
                topic.change_to(configs)
            };
            return Ok((Decided::Valid, catalog.by_id(*id).map(alter)));
        }
        RestoreChange::Adopt(encoded) => {
            return match Record::decode(encoded) {
                Ok(change)
                    if !matches!(
                        change,
                        Record::Members { .. } | Record::Layout(_) | Record::Snapshot(_)
                    ) =>
                {
                    Ok((Decided::Valid, Some(change)))
                }
                _ => Err(Refusal {
                    reason: Reason::InvalidRequest,
                    message: "this change cannot be adopted".to_owned(),
                }),
            };
        }
        RestoreChange::AcceptGaps(_)
        | RestoreChange::RememberEncrypted(_)
        | RestoreChange::RememberReusedNames(_)
        | RestoreChange::RememberOldLetters(_)
        | RestoreChange::SetLettersExamined(_)
        | RestoreChange::SetAdopted(_)
        | RestoreChange::SetSourceClusters(_)
        | RestoreChange::SetRewound(_)
        | RestoreChange::ReplaceDisk { .. }
        | RestoreChange::SetUncompared(_) => true,
        RestoreChange::AddGap { partition, .. } | RestoreChange::BeginResume { partition, .. } => {
            catalog.topic_of(*partition).is_some()
        }
        RestoreChange::AddRecoveries(recoveries) => {
            recoveries.retain(|(id, recovery)| catalog.lacks_recovery(*id, recovery.epoch));
            !recoveries.is_empty()
        }
        RestoreChange::AcknowledgeGaps => catalog.restores.unacknowledged_gaps() > 0,
        RestoreChange::HoldRetention(holds) => {
            holds.retain(|&(topic, _)| catalog.by_id(topic).is_some());
            !holds.is_empty()
        }
        RestoreChange::EndResume { partition, .. } => catalog.restores.resuming.contains_key(partition),
        RestoreChange::ReserveOffsets { partition, end } => {
            catalog.topic_of(*partition).is_some() && *end > catalog.restores.reserved_end(*partition)
        }
    };
    Ok((Decided::Valid, is_needed.then_some(Record::Restore(change))))
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::PartitionIndex;

    use super::*;

    #[test]
    fn a_sole_replica_waits_for_the_disk_that_has_its_records_until_that_is_given_up() {
        let (mut catalog, node) = (Catalog::default(), NodeId(1));
        let mount = |catalog: &mut Catalog, copy| {
            let members = vec![ReplicaId { node, copy }, ReplicaId { node: NodeId(2), copy: 9 }];
            catalog.apply(&Record::Members { cluster: [4; 16], founder: node, members });
        };
        let create = |catalog: &mut Catalog, number: u8| {
            let (id, name, configs) = (TopicId([number; 16]), format!("topic-{number}"), Vec::new());
            catalog.apply(&Record::CreateTopic {
                id,
                name,
                partitions: 1,
                replication_factor: 1,
                configs,
                assignment: None,
            });
            PartitionId::new(id, PartitionIndex(0))
        };
        let give_up = |catalog: &mut Catalog, disk| {
            catalog.apply(&Record::Restore(RestoreChange::ReplaceDisk { node, disk, at: TimestampMs(5) }));
        };
        let waiting = |catalog: &Catalog| Vec::from_iter(catalog.awaiting_disks().map(|(id, _)| id));
        mount(&mut catalog, 1);
        let early = create(&mut catalog, 1);
        assert_eq!(catalog.lost_with(ReplicaId { node, copy: 2 }), [early], "the upgrade is not final");
        catalog.apply(&Record::Finalize);
        assert_eq!(catalog.prepare_disk(ReplicaId { node, copy: 2 }, TimestampMs(5)), None);

        mount(&mut catalog, 2);
        let late = create(&mut catalog, 2);
        assert_eq!(waiting(&catalog), [early]);
        let moved = crate::layout::deciding::check_move(&catalog, early, &[NodeId(2)]);
        assert_eq!(moved, Err(crate::layout::deciding::MoveError::AwaitsDisk));
        mount(&mut catalog, 1);
        assert_eq!(waiting(&catalog), [late]);
        give_up(&mut catalog, 2);
        assert_eq!(waiting(&catalog), [late], "that request was for another disk");
        give_up(&mut catalog, 1);
        assert_eq!(waiting(&catalog), []);
        let reused = |id| catalog.restores.reused_since(id, TimestampMs(0), LeaderEpoch(0));
        assert_eq!([early, late].map(reused), [None, Some(Offset::ZERO)]);
        mount(&mut catalog, 2);
        assert_eq!(waiting(&catalog), [early, late]);
    }

    #[test]
    fn gaps_that_touch_are_merged_and_must_be_acknowledged_again() {
        let (partition, mut restores) =
            (PartitionId::new(TopicId([1; 16]), PartitionIndex(0)), Restores::default());
        let gap = |start, end| RestoreChange::AddGap { partition, start: Offset(start), end: Offset(end) };
        for change in
            [gap(30, 40), gap(0, 5), gap(10, 20), RestoreChange::AcknowledgeGaps, gap(20, 30), gap(12, 15)]
        {
            assert_eq!(
                Record::decode(&Record::Restore(change.clone()).encode()),
                Ok(Record::Restore(change.clone()))
            );
            restores.apply(&change);
        }
        let row = |gap: &Gap| (gap.offsets.start.get(), gap.offsets.end.get(), gap.is_acknowledged);
        assert_eq!(
            restores.gaps[&partition].iter().map(row).collect::<Vec<_>>(),
            [(0, 5, true), (10, 40, false)]
        );
        restores.forget(partition.topic);
        assert_eq!(restores, Restores::default());
    }
}
