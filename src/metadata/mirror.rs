//! Metadata about mirrors.

#![expect(missing_docs, reason = "rkyv drops the documentation of fields in enum variants")]

use ringmain_access::permissions::Acl;
use ringmain_access::quotas::{AlterQuota, Quotas};
use ringmain_shard::reason::Reason;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, PartitionIndex, ProducerId, TimestampMs, TopicId};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::mirror::{MirrorOptions, MirrorSpec, PartitionStatus, Scratch, TopicState};
use ringmain_wire::native::permissions::AclEntry;
use ringmain_wire::native::quotas::QuotaEntry;
use rkyv::{Archive, Deserialize, Serialize};

use crate::catalog::{Catalog, PartitionChanges, Record, Topic};
use crate::config::READ_ONLY;
use crate::decision::Refusal;
use crate::mirror_acls::AclState;
use crate::storage::ClusterRestore;

/// The client id with which mirrors connect to their sources.
pub const CLIENT_ID: &str = "ringmain-mirror";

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
    /// Records which ACLs come from a mirror, so that it removes no others.
    TrackAcls { mirror: String, add: Vec<AclEntry>, remove: Vec<AclEntry> },
    /// Records which quotas come from a mirror.
    TrackQuota { mirror: String, change: QuotaEntry },
    /// Stops copying these topics, and with `is_whole` everything else.
    BeginPromotion { mirror: String, topics: Vec<TopicId>, is_whole: bool },
    /// Opens a topic to producers, and records where its partitions ended.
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
    pub by_name: SortedMap<String, Mirror>,
    pub topics: SortedMap<TopicId, MirroredTopic>,
    /// The ACLs that mirrors have added or adopted. They remove no others.
    pub copied_acls: SortedSet<Acl>,
}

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
    pub acls: SortedMap<Acl, AclState>,
    /// The quotas that it has copied.
    pub quotas: Quotas,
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
}

impl Mirrors {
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
        let Mirrors { by_name, topics, .. } = &mut self.storage.mirrors;
        match change {
            MirrorChange::Set { spec, cluster, scratch, producers_from } => {
                let mirror = by_name.entry(spec.name.clone()).or_default();
                (mirror.spec, mirror.cluster, mirror.scratch) = (spec, cluster, scratch);
                mirror.is_paused = matches!(self.storage.restore, ClusterRestore::Running(_));
                return self.apply(&Record::ProducerIds { next: producers_from });
            }
            MirrorChange::Follow { mirror, id, source, at, new } => {
                let (state, stopped, promoted) = Default::default();
                let is_first_copy = new.is_some();
                topics.insert(
                    id,
                    MirroredTopic { mirror, source, state, current_at: at, is_first_copy, stopped, promoted },
                );
                if let Some(NewTopic { name, partitions, replication_factor, configs }) = new {
                    return self.apply(&Record::CreateTopic {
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
                    promoted.is_promoted = true;
                    self.storage.mirrors.release_acls(&mirror);
                }
            }
            MirrorChange::Promote(id, partitions) => {
                topics
                    .entry(id)
                    .and_modify(|topic| (topic.state, topic.promoted) = (TopicState::Promoted, partitions));
            }
            MirrorChange::Delete(name) => {
                by_name.remove(&name);
                topics.retain(|_, topic| topic.mirror != name);
            }
        }
        PartitionChanges::default()
    }
}

/// Returns the message for a mirror that does not exist.
pub fn unknown_mirror(name: &str) -> String {
    format!("there is no mirror {name:?}; see `ringmain mirror status`")
}
