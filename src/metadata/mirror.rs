//! Metadata about mirrors.

#![expect(missing_docs, reason = "rkyv drops the documentation of fields in enum variants")]

use ringmain_access::permissions::Acl;
use ringmain_access::quotas::{AlterQuota, Quotas};
use ringmain_access::user_export::fingerprint;
use ringmain_base::reason::Reason;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{
    LeaderEpoch, Offset, PartitionId, PartitionIndex, ProducerId, TimestampMs, TopicId,
};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::mirror::{MirrorOptions, MirrorSpec, PartitionStatus, Scratch, TopicState};
use ringmain_wire::native::permissions::AclEntry;
use ringmain_wire::native::quotas::QuotaEntry;
use rkyv::{Archive, Deserialize, Serialize};

use crate::acl_sets::AclSets;
use crate::catalog::{Catalog, PartitionChanges, Record, Topic};
use crate::config::READ_ONLY;
use crate::decision::Refusal;
use crate::mirror_acls::{AclState, CopiedAccess, SourceAccess};
use crate::mirror_updates::StartKey;
use crate::snapshot_format::{Unused, fields};
use crate::storage::ClusterRestore;

/// The client id with which mirrors connect to their sources.
pub const CLIENT_ID: &str = "ringmain-mirror";
/// The read-only setting with which DescribeConfigs names the cluster that a topic or a user is copied from.
pub const SOURCE_CLUSTER: &str = "mirror.source.cluster.id";
/// The read-only setting with which DescribeConfigs tells a mirror that DescribeAcls lacks some of a topic's ACLs.
pub const HAS_MIRRORED_ACLS: &str = "mirror.has.source.acls";

/// The leader epoch of a committed offset that no consumer has read up to since its topic became a copy, so that a mirror may set it back.
pub const COPIED_EPOCH: LeaderEpoch = LeaderEpoch(-2);
/// Like [`COPIED_EPOCH`], for an offset that a reversal has kept although the mirror's source has none. The mirror does not drop it.
pub const KEPT_EPOCH: LeaderEpoch = LeaderEpoch(-3);

/// Returns whether a committed offset with this leader epoch was set by a mirror or a reversal, and not by a consumer.
pub fn is_copied(leader_epoch: LeaderEpoch) -> bool {
    [COPIED_EPOCH, KEPT_EPOCH].contains(&leader_epoch)
}

/// The [`fenced_at`](MirroredTopic::fenced_at) of a topic that a promotion has yet to make read-only at the source.
pub const FENCE_DUE: TimestampMs = TimestampMs(i64::MAX);

/// A change to [`Mirrors`], or a request for one. This is version 1 of its record: the type must not change once it is released.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum MirrorChange {
    /// Creates a mirror of the cluster with the id `cluster`, or replaces its options. Later producer ids are at least `producers_from`,
    /// so that they differ from those of the source's clients.
    Set { spec: MirrorSpec, cluster: String, scratch: Option<Scratch>, producers_from: ProducerId },
    /// Has a topic follow the source's topic with the id `source`. Without `new`, it must exist and be read-only.
    Follow { mirror: String, id: TopicId, source: TopicId, at: TimestampMs, new: Option<NewTopic> },
    /// Raises a mirrored topic's number of partitions. Only a request: it is logged as [`Record::AddPartitions`].
    AddPartitions(TopicId, u32),
    /// Stops a partition for good, for this reason.
    Stop(PartitionId, String),
    /// Records that these topics were current at this time.
    SetCurrent(Vec<TopicId>, TimestampMs),
    /// Records which ACLs come from a mirror. Only release 0.4.0 writes it.
    TrackAcls { mirror: String, add: Vec<AclEntry>, remove: Vec<AclEntry> },
    /// Records which quotas come from a mirror.
    TrackQuota { mirror: String, change: QuotaEntry },
    /// Stops copying these topics, and with `is_whole` everything else.
    BeginPromotion { mirror: String, topics: Vec<TopicId>, is_whole: bool },
    /// Opens a topic to producers, and records where its partitions ended. A repetition records what has been learnt of the source since.
    Promote(TopicId, Vec<PartitionStatus>),
    /// Deletes a mirror, but not its topics.
    Delete(String),
}

/// A topic that a mirror creates.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct NewTopic {
    pub name: String,
    pub partitions: u32,
    pub replication_factor: u16,
    pub configs: Vec<ConfigEntry>,
}

/// The mirrors of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mirrors {
    /// For each source cluster, the [users](Mirror::users) of mirrors that were deleted before their promotion. A new mirror follows them.
    pub left_users: SortedMap<String, SortedMap<String, Vec<String>>>,
    pub by_name: SortedMap<String, Mirror>,
    /// What mirrors knew of this cluster's access control at their promotion, until their names are used again. A drill resumes from there.
    pub(crate) before_promotion: SortedMap<String, CopiedAccess>,
    /// Only release 0.4.0 uses it.
    pub(crate) source_access: SortedMap<String, SourceAccess>,
    pub topics: SortedMap<TopicId, MirroredTopic>,
    /// The ACLs of this cluster that are to [move into a set](crate::mirror_acls).
    pub copied_acls: SortedSet<Acl>,
    displaced: Unused<Vec<TopicId>>,
    /// The denials that promoted mirrors had added for copies of records, and for records that their sources do not have.
    pub(crate) promoted_denials: SortedSet<Acl>,
    /// The topics that have records of a source's topic without following it, each with its mirror and that topic's id. They went to the
    /// trash while they were being copied, or a reversal has not continued them.
    pub detached: SortedMap<TopicId, (String, TopicId)>,
    purged: Unused<Vec<PurgedTopic>>,
    /// The parts of a [restore](crate::mirror_updates::MirrorUpdate::Restore) so far.
    pub(crate) restored_parts: Vec<u8>,
    /// The ACLs of their sources.
    pub acl_sets: AclSets,
}

fields!(Mirrors {
    left_users,
    by_name,
    before_promotion,
    source_access,
    topics,
    copied_acls,
    displaced,
    promoted_denials,
    detached,
    purged,
    restored_parts,
    acl_sets
});

/// What release 0.4.0 remembered of a purged topic: its id and mirror, its id at the source, and its names.
type PurgedTopic = ((TopicId, String), (TopicId, Vec<String>));

/// A mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mirror {
    pub spec: MirrorSpec,
    /// The source's cluster id.
    pub cluster: String,
    pub scratch: Option<Scratch>,
    /// It copies nothing more.
    pub is_promoted: bool,
    /// It comes from a backup, and does not contact its source until it is set again.
    pub is_paused: bool,
    pub options: MirrorOptions,
    /// The ACLs that its promotions have imported. Until it has a set, those that release 0.4.0 has copied.
    pub acls: SortedMap<Acl, AclState>,
    /// Only drills have reversed it, so the source's ACLs have never been derived from this cluster's.
    pub has_only_drills: bool,
    /// The topics that this cluster has created for itself while the mirror existed, under the ACLs that it had copied.
    pub later_topics: SortedSet<TopicId>,
    /// The quotas that it has copied.
    pub quotas: Quotas,
    /// See [`MirrorUpdate::TrackUser`](crate::mirror_updates::MirrorUpdate::TrackUser).
    pub users: SortedMap<String, Vec<String>>,
    /// The latest fingerprints that its users have had before they were changed or deleted.
    pub former_users: SortedMap<String, Vec<String>>,
    /// The [starts](MirroredTopic::starts) of topics that it has not created yet.
    pub starts: SortedMap<StartKey, Vec<Offset>>,
    /// The source's topics that it does not create: those that were deleted or failed over after their promotion, and copies of this
    /// cluster's own.
    pub left_out: SortedSet<StartKey>,
    /// The source's topics that a reversal brings back. Copies of their earlier records here are copies of the same topics.
    pub returning: SortedSet<StartKey>,
    /// The topics that were deleted after their promotion, with their ids at the source. A reversal protects the source's records by them.
    pub deleted: SortedMap<TopicId, TopicId>,
    /// A drill has cut it off from its source.
    pub is_disconnected: bool,
    /// Set if it is a drill that promotes it. From the promotion on, it has the users that could log in at that time.
    pub drill: Option<SourceAccess>,
}

fields!(Mirror {
    spec,
    cluster,
    scratch,
    is_promoted,
    is_paused,
    options,
    acls,
    has_only_drills,
    later_topics,
    quotas,
    users,
    former_users,
    starts,
    left_out,
    returning,
    deleted,
    is_disconnected,
    drill
});

impl Mirror {
    /// Returns the mirror without its lists.
    pub fn outline(&self) -> Self {
        Self {
            spec: self.spec.clone(),
            options: self.options.clone(),
            cluster: self.cluster.clone(),
            scratch: self.scratch.clone(),
            is_promoted: self.is_promoted,
            is_paused: self.is_paused,
            has_only_drills: self.has_only_drills,
            is_disconnected: self.is_disconnected,
            ..Self::default()
        }
    }
}

/// A topic of a mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirroredTopic {
    pub mirror: String,
    /// Its id at the source; zero if that has no topic ids.
    pub source: TopicId,
    pub state: TopicState,
    /// When it was created, or a later time at which it had all records of the source; zero if it was adopted and has not had them since.
    /// Only kept current for compacted topics.
    pub current_at: TimestampMs,
    /// That is still the time of its creation.
    pub is_first_copy: bool,
    /// The partitions that are stopped, with the reasons.
    pub stopped: SortedMap<PartitionIndex, String>,
    /// Once it is promoted: its partitions at that time.
    pub promoted: Vec<PartitionStatus>,
    /// The first offset to copy in each partition. Those beyond the list are copied in full.
    pub starts: Vec<Offset>,
    /// Since when a promotion may have made it read-only at the source, or [`FENCE_DUE`].
    pub fenced_at: Option<TimestampMs>,
    /// The source has deleted it, and so may no longer have the denials that protect it here.
    pub is_deleted_at_source: bool,
}

fields!(MirroredTopic {
    mirror,
    source,
    state,
    current_at,
    is_first_copy,
    stopped,
    promoted,
    starts,
    fenced_at,
    is_deleted_at_source
});

impl Mirrors {
    /// Returns the first offset of a partition that its mirror copies.
    pub fn start(&self, id: PartitionId) -> Offset {
        self.topics
            .get(&id.topic)
            .and_then(|topic| topic.starts.get(id.index.get() as usize))
            .copied()
            .unwrap_or_default()
    }

    /// Returns the id of the cluster from which a topic's records come, unless it has replaced its original.
    pub fn source_of_topic(&self, id: TopicId) -> Option<&str> {
        let topic = self.topics.get(&id)?;
        let mirror = self.by_name.get(&topic.mirror)?;
        (topic.state != TopicState::Promoted || mirror.scratch.is_some() || !mirror.options.prefix.is_empty())
            .then_some(&*mirror.cluster)
    }

    /// Returns the id of the cluster that a user with this fingerprint follows.
    pub fn source_of_user(&self, name: &str, fingerprint: &String) -> Option<&str> {
        let follows = |mirror: &&Mirror| {
            !mirror.is_promoted && mirror.users.get(name).is_some_and(|it| it.contains(fingerprint))
        };
        self.by_name.values().find(follows).map(|mirror| &*mirror.cluster)
    }

    /// Leaves a user without fingerprints in promoted mirrors. That tells a reversal that any user of this name is another one.
    pub(crate) fn handle_deleted_user(&mut self, name: &str) {
        let promoted = self.by_name.values_mut().filter(|it| it.is_promoted);
        promoted.filter_map(|it| it.users.get_mut(name)).for_each(Vec::clear);
    }

    /// Returns a topic if only its mirror may append to it.
    pub fn unpromoted(&self, id: TopicId) -> Option<&MirroredTopic> {
        self.topics.get(&id).filter(|topic| topic.state != TopicState::Promoted)
    }
}

impl Catalog {
    /// Returns the mirrors.
    pub const fn mirrors(&self) -> &Mirrors {
        &self.storage.mirrors
    }

    /// Returns the topics of a mirror, in the order of their ids.
    pub fn topics_of_mirror<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = (&'a Topic, &'a MirroredTopic)> {
        let topics = self.mirrors().topics.iter().filter(move |(_, topic)| topic.mirror == name);
        topics.filter_map(|(&id, topic)| Some((self.by_id(id)?, topic)))
    }

    /// Returns why clients must not append to a topic, if they must not.
    pub fn refuse_writes(&self, topic: &Topic) -> Option<Refusal> {
        let name = &topic.name;
        let (reason, message) = match self.mirrors().unpromoted(topic.id) {
            // Clients retry this, which covers a leader that learns of the promotion a little later than they do.
            Some(MirroredTopic { state: TopicState::Promoting, .. }) => {
                (Reason::NotLeader, format!("topic {name:?} is being promoted"))
            }
            Some(MirroredTopic { mirror, .. }) => (
                Reason::InvalidTopicName,
                format!(
                    "topic {name:?} follows another cluster, and is read-only until `ringmain mirror promote {mirror}`"
                ),
            ),
            None if topic.settings_in_force().is_read_only => (
                Reason::InvalidTopicName,
                format!(
                    "topic {name:?} has {READ_ONLY}=true; its producers may have moved to another cluster"
                ),
            ),
            None => return None,
        };
        Some(Refusal { reason, message })
    }

    pub(crate) fn apply_mirror(&mut self, change: MirrorChange) -> PartitionChanges {
        self.import_acls(&change);
        let Mirrors { by_name, topics, left_users, before_promotion, detached, .. } =
            &mut self.storage.mirrors;
        match change {
            MirrorChange::Set { spec, cluster, scratch, producers_from } => {
                before_promotion.remove(&spec.name);
                let mirror = by_name.entry(spec.name.clone()).or_default();
                (mirror.spec, mirror.cluster, mirror.scratch) = (spec, cluster, scratch);
                mirror.is_paused = matches!(self.storage.restore, ClusterRestore::Running(_));
                return self.apply_effect(&Record::ProducerIds { next: producers_from });
            }
            MirrorChange::Follow { mirror, id, source, at, new } => {
                let (state, stopped, promoted, fenced_at) = Default::default();
                let name =
                    new.as_ref().map(|new| &new.name).or(self.topics.get(&id).map(|topic| &topic.name));
                if let Some((earlier, name)) = topics.get(&id).filter(|it| it.mirror != mirror).zip(name)
                    && let Some(earlier_mirror) =
                        by_name.get_mut(&earlier.mirror).filter(|it| !it.is_promoted)
                {
                    earlier_mirror.left_out.insert((name.clone(), earlier.source));
                }
                let starts = by_name
                    .get_mut(&mirror)
                    .zip(name)
                    .and_then(|(mirror, name)| mirror.starts.remove(&(name.clone(), source)));
                let (is_first_copy, starts) = (new.is_some(), starts.unwrap_or_default());
                detached.remove(&id);
                topics.insert(
                    id,
                    MirroredTopic {
                        mirror,
                        source,
                        state,
                        current_at: at,
                        is_first_copy,
                        stopped,
                        promoted,
                        starts,
                        fenced_at,
                        is_deleted_at_source: false,
                    },
                );
                if let Some(NewTopic { name, partitions, replication_factor, configs }) = new {
                    return self.apply_effect(&Record::CreateTopic {
                        id,
                        name,
                        partitions,
                        replication_factor,
                        configs,
                        assignment: None,
                    });
                }
            }
            MirrorChange::AddPartitions(..) => {}
            MirrorChange::Stop(id, reason) => {
                topics.entry(id.topic).and_modify(|topic| drop(topic.stopped.insert(id.index, reason)));
                if topics.get(&id.topic).is_some_and(|topic| topic.stopped.len() == 1) {
                    self.close_governed(id.topic);
                }
            }
            MirrorChange::SetCurrent(ids, at) => {
                for id in ids {
                    topics
                        .entry(id)
                        .and_modify(|topic| (topic.current_at, topic.is_first_copy) = (at, false));
                }
            }
            MirrorChange::TrackAcls { mirror, add, remove } => {
                self.storage.mirrors.track_acls(&mirror, add, remove, &self.permissions);
            }
            MirrorChange::TrackQuota { mirror, change } => {
                if let Some((mirror, change)) = by_name.get_mut(&mirror).zip(AlterQuota::parse(&change).ok())
                {
                    mirror.quotas.alter(&change);
                }
            }
            MirrorChange::BeginPromotion { mirror, topics: ids, is_whole } => {
                let ids = SortedSet::from_iter(ids);
                for (id, topic) in topics.iter_mut().filter(|(_, topic)| topic.mirror == mirror) {
                    if topic.state == TopicState::Mirroring && (is_whole || ids.contains(id)) {
                        topic.state = TopicState::Promoting;
                    }
                }
                if let Some(promoted) = by_name.get_mut(&mirror).filter(|_| is_whole) {
                    if !promoted.is_promoted && promoted.scratch.is_none() {
                        before_promotion.insert(mirror.clone(), CopiedAccess::of(promoted));
                    }
                    let begins_drill = !promoted.is_promoted && promoted.drill.is_some();
                    promoted.is_promoted = true;
                    // Those that differ from now on have changed while this cluster was the primary.
                    promoted.users.retain(|user, known| {
                        self.users.get(user).is_some_and(|user| known.contains(&fingerprint(Some(user))))
                    });
                    self.release_acls(&mirror);
                    if begins_drill {
                        let access = Some(SourceAccess::of_users(&self.users));
                        self.storage.mirrors.by_name.entry(mirror).and_modify(|it| it.drill = access);
                    }
                }
            }
            MirrorChange::Promote(id, partitions) => {
                topics
                    .entry(id)
                    .and_modify(|topic| (topic.state, topic.promoted) = (TopicState::Promoted, partitions));
            }
            MirrorChange::Delete(name) => {
                if let Some(deleted) = by_name.remove(&name).filter(|it| !it.is_promoted) {
                    left_users.entry(deleted.cluster).or_default().extend(deleted.users);
                }
                topics.retain(|_, topic| topic.mirror != name);
                // A new mirror of that name may have another source.
                detached.retain(|id, (mirror, _)| *mirror != name || self.storage.hidden.contains_key(id));
                self.storage.mirrors.source_access.remove(&name);
            }
        }
        PartitionChanges::default()
    }
}

/// Returns the message for a mirror that does not exist.
pub fn unknown_mirror(name: &str) -> String {
    format!("there is no mirror {name:?}; see `ringmain mirror status`")
}

/// Returns the message for a mirror that cannot be given a source.
pub fn other_source(name: &str) -> String {
    format!(
        "mirror {name:?} is promoted or has another source; use another name, or see `ringmain mirror reverse`"
    )
}
