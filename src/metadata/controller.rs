//! Decides on topics and producer ids. Lives on shard 0; view: cluster.
//!
//! One command at a time: checked against the catalog, logged, durable, applied on every shard, answered. So a crash at
//! any step leaves a change either wholly made or not made at all.

mod settings;

use std::collections::VecDeque;

use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{NodeId, ProducerId, ShardId, TopicId};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::peer::ListChange;

pub use self::settings::check_alter;
pub use crate::catalog::REPLICATION_FACTOR_DEFAULT;
pub use crate::decision::{Decided, Refusal};
use ringmain_access::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, is_internal};
use ringmain_access::permissions::AlterAcls;
use ringmain_access::quotas::AlterQuota;
use ringmain_access::users::AlterUser;
use ringmain_wire::plural::{agreeing, counted};

use self::settings::{alter, check_config, check_size, for_level, normalized, refuse_config};
use super::catalog::{Catalog, Change, Topic};
use super::config;
use super::layout::{self, LayoutChange};
use super::level::Level;
use super::{permissions, quotas, users};
use crate::offsets_topic::offsets_topic;

/// Longest topic name, Kafka's own.
pub const NAME_BYTES_MAX: usize = 249;
/// Most partitions of one topic.
pub const PARTITIONS_MAX: u32 = 100_000;

/// Nodes that new copies may go to.
pub(crate) fn nodes(catalog: &Catalog) -> u16 {
    u16::try_from(catalog.staying().count()).unwrap_or(u16::MAX).max(1)
}

/// Replicas a partition of a topic that is created now without a word about them.
pub fn replicas_by_default(catalog: &Catalog) -> u16 {
    nodes(catalog).min(REPLICATION_FACTOR_DEFAULT)
}

/// Something to decide on.
#[derive(Clone, Debug)]
pub enum Command {
    /// Create a topic.
    Create(CreateTopic),
    /// Change its settings.
    Alter(AlterTopic),
    /// Raise its partitions.
    AddPartitions(AddPartitions),
    /// Delete it.
    Delete(DeleteTopic),
    /// Set a block of producer ids aside for a shard.
    ProducerIds {
        /// How many.
        count: u32,
    },
    /// Change a user.
    AlterUser(AlterUser),
    /// Change permissions.
    AlterAcls(AlterAcls),
    /// Change quotas.
    AlterQuota(AlterQuota),
    /// Change nodes, or the places of partitions.
    Layout(LayoutChange),
}

impl Command {
    /// Whether asking twice does the same as asking once, and gives the same answer.
    pub fn is_repeatable(&self) -> bool {
        match self {
            Self::Alter(_)
            | Self::ProducerIds { .. }
            | Self::AlterAcls(_)
            | Self::AlterQuota(_)
            | Self::Layout(_) => true,
            Self::AlterUser(alter) => !alter.must_exist,
            Self::Create(create) => create.validate_only,
            Self::AddPartitions(_) | Self::Delete(_) => false,
        }
    }

    /// Why no client may ask for it.
    pub fn refuse_to_clients(&self) -> Option<Refusal> {
        let name = match self {
            Self::Create(create) => &create.name,
            Self::Alter(alter) if alter.is_of_groups() => return None,
            Self::Alter(alter) => &alter.name,
            Self::AddPartitions(add) => &add.name,
            Self::Delete(delete) => &delete.name,
            Self::ProducerIds { .. }
            | Self::AlterUser(_)
            | Self::AlterAcls(_)
            | Self::AlterQuota(_)
            | Self::Layout(_) => {
                return None;
            }
        };
        let message = format!("topic {name:?} is the broker's own; it can be read and not changed");
        is_internal(name).then_some(Refusal { reason: Reason::InvalidTopicName, message })
    }
}

/// A topic to be created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreateTopic {
    /// Its name: 1 to 249 of `a-z A-Z 0-9 . _ -`.
    pub name: String,
    /// Partitions.
    pub partitions: u32,
    /// Replicas a partition; 0 for as many as there are nodes, and at most [`REPLICATION_FACTOR_DEFAULT`].
    pub replication_factor: u16,
    /// Settings that differ from the defaults.
    pub configs: Vec<ConfigEntry>,
    /// Only say whether it would be created.
    pub validate_only: bool,
}

/// Settings of a topic to be changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterTopic {
    /// Its name.
    pub name: String,
    /// To be set.
    pub set: Vec<ConfigEntry>,
    /// Keys to be put back to their defaults.
    pub unset: Vec<String>,
    /// Lists that are to have other values.
    pub lists: Vec<ListChange>,
    /// Settings that are not named go back to their defaults.
    pub replaces_all: bool,
}

/// A topic that is to have more partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddPartitions {
    /// Its name.
    pub name: String,
    /// How many it shall have.
    pub partitions: u32,
}

/// A topic to be deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteTopic {
    /// Its name.
    pub name: String,
    /// Its id, where whoever asks means that one and no other: the name may be that of another topic by now.
    pub id: Option<TopicId>,
}

/// What was decided, or why nothing was.
pub type Decision = Result<Decided, Refusal>;

/// Who asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The shard.
    pub shard: ShardId,
    /// Its request.
    pub request: RequestNumber,
}

/// What the controller wants done next.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Put this into the metadata log, and say when it is durable.
    Log(Change),
    /// Answer.
    Answer(Origin, Decision),
}

/// The controller.
#[derive(Debug)]
pub struct Controller {
    queue: VecDeque<(Origin, Command)>,
    current: Option<Current>,
    seed: u64,
    ids_made: u64,
    /// What every node reads of the metadata log.
    level: Level,
    /// Nodes that may not read changes of the layout.
    outdated: Vec<NodeId>,
    paused_until: Option<Mono>,
}

#[derive(Debug)]
struct Current {
    /// Nobody any more, once whoever asked was told that it may take long.
    origin: Option<Origin>,
    decided: Decided,
    change: Change,
    shards_waited_for: usize,
}

impl Controller {
    /// A controller whose topic ids follow from `seed`, which no other start of this node may have.
    pub fn new(seed: u64) -> Self {
        Self {
            queue: VecDeque::new(),
            current: None,
            seed,
            ids_made: 0,
            level: Level::NEWEST,
            outdated: Vec::new(),
            paused_until: None,
        }
    }

    /// Whether nothing waits for a decision.
    pub fn is_idle(&self) -> bool {
        self.current.is_none() && self.queue.is_empty()
    }

    /// At once, if it could decide on something.
    pub fn deadline(&self) -> Option<Mono> {
        (self.current.is_none() && !self.queue.is_empty()).then_some(self.paused_until.unwrap_or_default())
    }

    /// Stops deciding until this is called with `None`, which happens at `until` at the latest.
    pub fn set_paused(&mut self, until: Option<Mono>) {
        self.paused_until = until;
    }

    /// Every node reads the metadata log up to this level: decisions may say no more.
    pub fn handle_level(&mut self, level: Level) {
        self.level = level;
    }

    /// These nodes have not said that they read changes of the layout.
    pub fn handle_outdated(&mut self, nodes: Vec<NodeId>) {
        self.outdated = nodes;
    }

    /// Someone asks for a decision.
    pub fn handle_command(&mut self, origin: Origin, command: Command) {
        self.queue.push_back((origin, command));
    }

    /// What to do next; nothing while a decision is on its way.
    pub fn poll(&mut self, catalog: &Catalog) -> Option<Step> {
        if self.current.is_some() || self.paused_until.is_some() {
            return None;
        }
        let (origin, command) = self.queue.pop_front()?;
        match self.decide(catalog, command) {
            Ok((decided, Some(change))) => {
                let origin = Some(origin);
                self.current =
                    Some(Current { origin, decided, change: change.clone(), shards_waited_for: 0 });
                Some(Step::Log(change))
            }
            Ok((decided, None)) => Some(Step::Answer(origin, Ok(decided))),
            Err(refusal) => Some(Step::Answer(origin, Err(refusal))),
        }
    }

    /// The change in hand is durable: it is to be applied on so many shards.
    ///
    /// # Panics
    /// When no change is in hand.
    pub fn handle_logged(&mut self, shards: usize) -> Change {
        let current = self.current.as_mut().expect("a logged change is in hand");
        current.shards_waited_for = shards;
        current.change.clone()
    }

    /// One of them has.
    pub fn handle_applied(&mut self) {
        if let Some(current) = &mut self.current {
            current.shards_waited_for -= 1;
        }
    }

    /// The answer to the change in hand, once it is applied everywhere.
    pub fn finish_change(&mut self) -> Option<(Origin, Decision)> {
        let current = self.current.take_if(|current| current.shards_waited_for == 0)?;
        Some((current.origin?, Ok(current.decided)))
    }

    /// This node stopped leading before a majority had the change in hand: the next controller may have it or not.
    pub fn handle_lead_lost(&mut self) -> Option<(Origin, Decision)> {
        if let Change::AlterTopic { .. }
        | Change::AlterGroups { .. }
        | Change::ProducerIds { .. }
        | Change::SetUser { .. }
        | Change::AlterAcls(_)
        | Change::AlterQuota(_)
        | Change::Layout(_) = self.current.as_ref()?.change
        {
            // Whoever asks again gets the same answer.
            return self.handle_log_failed(Reason::NotLeader);
        }
        let current = self.current.take()?;
        Some((current.origin?, Err(outcome_unknown())))
    }

    /// The change in hand could not be logged.
    pub fn handle_log_failed(&mut self, reason: Reason) -> Option<(Origin, Decision)> {
        let current = self.current.take()?;
        let message = format!("the metadata log refused the change: {reason}");
        Some((current.origin?, Err(Refusal { reason, message })))
    }

    /// The disk has no room for the metadata log, and has had none for long: the answers to all who wait. The change in hand is
    /// made all the same once it is logged; nothing else is decided before that.
    pub fn give_up_waiting(&mut self) -> Vec<(Origin, Decision)> {
        let refuse = |reason, message: &str| Err(Refusal { reason, message: message.to_owned() });
        let in_hand = self.current.as_mut().and_then(|current| current.origin.take()).map(|origin| {
            let message =
                "the disk is full: the change will be made once there is room, unless the broker stops before that";
            (origin, refuse(Reason::TimedOut, message))
        });
        let queued = self.queue.drain(..).map(|(origin, _)| {
            let message = "the disk is full: nothing was changed; make room and ask again";
            (origin, refuse(Reason::DiskFull, message))
        });
        in_hand.into_iter().chain(queued).collect()
    }

    fn decide(&mut self, catalog: &Catalog, command: Command) -> Result<(Decided, Option<Change>), Refusal> {
        match command {
            Command::Create(request)
                if request.name == TRANSACTIONS_TOPIC && self.level < Level::TRANSACTIONS =>
            {
                Err(Refusal {
                    reason: Reason::Unsupported,
                    message: Level::TRANSACTIONS_TOO_EARLY.to_owned(),
                })
            }
            Command::Create(request) => self.create(catalog, request),
            // A group may have settings before there is any.
            Command::Alter(AlterTopic { name, set, .. })
                if name == OFFSETS_TOPIC && catalog.by_name(OFFSETS_TOPIC).is_none() =>
            {
                let mut topic = offsets_topic();
                topic.configs.extend(set);
                self.create(catalog, topic)
            }
            Command::Alter(request) => alter(catalog, &request, self.level),
            Command::AddPartitions(request) => add_partitions(catalog, &request),
            Command::Delete(request) => delete(catalog, &request),
            Command::AlterUser(request) => users::alter(catalog, &request, self.level),
            Command::AlterAcls(request) => permissions::alter(catalog, request, self.level),
            Command::Layout(wish) => layout::deciding::decide(catalog, wish, &self.outdated),
            Command::AlterQuota(request) => quotas::alter(catalog, request, self.level),
            Command::ProducerIds { count } => {
                let first = catalog.producer_next().get();
                let next = first.checked_add(i64::from(count)).ok_or_else(|| Refusal {
                    reason: Reason::Internal,
                    message: "all producer ids have been handed out".to_owned(),
                })?;
                Ok((Decided::ProducerIds(first..next), Some(Change::ProducerIds { next: ProducerId(next) })))
            }
        }
    }

    fn create(
        &mut self,
        catalog: &Catalog,
        request: CreateTopic,
    ) -> Result<(Decided, Option<Change>), Refusal> {
        let CreateTopic { name, partitions, replication_factor, configs, validate_only } = request;
        check_name(&name)?;
        check_partitions(partitions)?;
        let nodes = nodes(catalog);
        let replication_factor =
            if replication_factor == 0 { replicas_by_default(catalog) } else { replication_factor };
        if replication_factor > nodes {
            let are = if nodes == 1 { "is" } else { "are" };
            let message = format!(
                "a replication factor of {replication_factor} needs as many nodes, and there {are} {nodes}; use {nodes}"
            );
            return Err(Refusal { reason: Reason::InvalidPartitions, message });
        }
        configs.iter().try_for_each(|entry| check_config(&name, entry))?;
        let configs = for_level(configs.iter().map(normalized).collect(), self.level)?;
        check_size(&configs)?;
        let set = configs.iter().map(|entry| (entry.key.clone(), entry.value.clone()));
        config::check_together(&set.collect()).map_err(refuse_config)?;
        if catalog.by_name(&name).is_some() {
            let message = format!("topic {name:?} exists; see `topic describe {name}`");
            return Err(Refusal { reason: Reason::TopicExists, message });
        }
        if validate_only {
            return Ok((Decided::Valid, None));
        }
        let id = self.make_topic_id();
        let change = Change::CreateTopic { id, name, partitions, replication_factor, configs };
        Ok((Decided::Topic(id), Some(change)))
    }

    /// A random UUID (RFC 9562, version 4) as far as `seed` is random.
    fn make_topic_id(&mut self) -> TopicId {
        let mut id = [0; 16];
        for half in id.chunks_exact_mut(8) {
            self.ids_made += 1;
            half.copy_from_slice(
                &mix(self.seed.wrapping_add(self.ids_made.wrapping_mul(GOLDEN_GAMMA))).to_le_bytes(),
            );
        }
        id[6] = id[6] & 0x0f | 0x40;
        id[8] = id[8] & 0x3f | 0x80;
        TopicId(id)
    }
}

const GOLDEN_GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;

/// The output function of SplitMix64 (Steele, Lea, Flood, OOPSLA 2014).
fn mix(state: u64) -> u64 {
    let state = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let state = (state ^ state >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    state ^ state >> 31
}

fn add_partitions(catalog: &Catalog, request: &AddPartitions) -> Result<(Decided, Option<Change>), Refusal> {
    let topic = known(catalog, &request.name)?;
    check_partitions(request.partitions)?;
    if request.partitions <= topic.partitions {
        let message = format!(
            "topic {:?} has {}; {} number can only be raised, not set to {}",
            topic.name,
            counted(topic.partitions, "partition"),
            agreeing(topic.partitions, "the", "their"),
            request.partitions
        );
        return Err(Refusal { reason: Reason::InvalidPartitions, message });
    }
    let change = Change::AddPartitions { id: topic.id, partitions: request.partitions };
    Ok((Decided::Topic(topic.id), Some(change)))
}

fn delete(catalog: &Catalog, request: &DeleteTopic) -> Result<(Decided, Option<Change>), Refusal> {
    let id = known(catalog, &request.name)?.id;
    if request.id.is_some_and(|meant| meant != id) {
        let message =
            format!("topic {:?} was deleted and created again; it has another id now", request.name);
        return Err(Refusal { reason: Reason::UnknownTopicOrPartition, message });
    }
    Ok((Decided::Deleted(id), Some(Change::DeleteTopic { id })))
}

fn known<'a>(catalog: &'a Catalog, name: &str) -> Result<&'a Topic, Refusal> {
    catalog.by_name(name).ok_or_else(|| unknown_topic(name))
}

/// For whoever asked a controller that was lost before it answered. Programs that asked again by themselves would be told that their own
/// topic exists.
pub fn outcome_unknown() -> Refusal {
    let message = "the cluster lost its controller meanwhile, and the change may have been made; look before you repeat it";
    Refusal { reason: Reason::TimedOut, message: message.to_owned() }
}

/// The refusal for a topic that does not exist.
pub fn unknown_topic(name: &str) -> Refusal {
    // A name can be as long as a request.
    let name = name.get(..NAME_BYTES_MAX).unwrap_or(name);
    let message = format!("there is no topic {name:?}; create it with `topic create {name} --partitions N`");
    Refusal { reason: Reason::UnknownTopicOrPartition, message }
}

/// Whether a topic may have that name.
pub fn check_name(name: &str) -> Result<(), Refusal> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if !name.is_empty()
        && name.len() <= NAME_BYTES_MAX
        && name != "."
        && name != ".."
        && name.bytes().all(allowed)
    {
        return Ok(());
    }
    let name: String = name.chars().take(NAME_BYTES_MAX + 1).collect();
    let message = format!(
        "a topic name has 1 to {NAME_BYTES_MAX} of a-z A-Z 0-9 . _ - and is neither \".\" nor \"..\"; {name:?} does not"
    );
    Err(Refusal { reason: Reason::InvalidTopicName, message })
}

fn check_partitions(partitions: u32) -> Result<(), Refusal> {
    if (1..=PARTITIONS_MAX).contains(&partitions) {
        return Ok(());
    }
    let message = format!("a topic has 1 to {PARTITIONS_MAX} partitions, not {partitions}");
    Err(Refusal { reason: Reason::InvalidPartitions, message })
}

/// Numbers a request among those of the shard that sent it.
pub type RequestNumber = u64;

#[cfg(test)]
#[path = "controller_tests.rs"]
mod tests;
