//! The controller, which decides on metadata changes such as topics and producer ids. Runs on shard 0; view: cluster.
//!
//! Commands are processed one at a time: validated against the catalog, logged, made durable, applied on every shard, and responded to. So
//! after a crash at any step, a change is either fully applied or not applied at all.

mod assignment;
pub mod codec;
mod command;
mod mirror;
mod overrides;
mod settings;
pub(crate) mod storage;
mod topic_ids;

use std::collections::VecDeque;

use crate::storage::StorageChange;
use ringmain_base::reason::Reason;
use ringmain_base::time::Mono;
use ringmain_wire::ids::{ProducerId, ShardId, TimestampMs, TopicId};

pub use self::assignment::invalid_assignment;
pub use self::command::{AddPartitions, AlterTopic, Command, CreateTopic, DeleteTopic};
pub use self::settings::check_alter;
pub use crate::catalog::REPLICATION_FACTOR_DEFAULT;
pub use crate::decision::{Decided, Refusal};
use ringmain_access::gateway_auth::KEYS_TOPIC;
use ringmain_access::internal_topics::{OFFSETS_TOPIC, is_internal};
use ringmain_access::internal_topics::{PURGED_SUFFIX, SCHEMAS_TOPIC};
use ringmain_access::safeguards::NodeSafeguards;
use ringmain_wire::plural::{agreeing, counted};

use self::settings::{alter, check_config, check_size, normalized, refuse_config};
use self::topic_ids::TopicIds;
use super::catalog::{Catalog, Record, Topic};
use super::config;
use super::layout;
use super::{permissions, quotas, users};
use crate::auth::AuthSettings;
use crate::master_keys::Reports;
use crate::offsets_topic::offsets_topic;
use crate::restores;
use crate::runtime_settings::Update;
use crate::snapshot_schedule::Schedule;
use crate::upgrade;

/// The maximum length of a topic name, as in Kafka.
pub const NAME_BYTES_MAX: usize = 249;
/// The maximum number of partitions of a topic.
pub const PARTITIONS_MAX: u32 = 100_000;

/// Returns the number of nodes that can take new replicas.
pub(crate) fn nodes(catalog: &Catalog) -> u16 {
    u16::try_from(catalog.staying().count()).unwrap_or(u16::MAX).max(1)
}

/// Returns the replication factor of a topic that is created now without specifying one.
pub fn default_replication_factor(catalog: &Catalog) -> u16 {
    nodes(catalog).min(REPLICATION_FACTOR_DEFAULT)
}

/// The outcome of a command.
pub type Decision = Result<Decided, Refusal>;

/// The source of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The requesting shard.
    pub shard: ShardId,
    /// The request's number on that shard.
    pub request: RequestNumber,
}

/// The next action that the controller requests.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Append this change to the metadata log and report when it is durable.
    Log(Record),
    /// Send this decision to the requester.
    Respond(Origin, Decision),
}

/// The controller.
#[derive(Debug)]
pub struct Controller {
    queue: VecDeque<(Origin, Command)>,
    current: Option<InFlightChange>,
    topic_ids: TopicIds,
    /// No member holds the [upgrade] back.
    may_finalize: bool,
    /// The last copy whose settings have been [repeated](Catalog::repeat_next_copy) since then.
    repeated_copy: Option<TopicId>,
    /// What a single node has to record about its authentication mode.
    single_auth: Option<AuthSettings>,
    /// What it has to record about client certificates.
    single_certificates: Option<bool>,
    /// Its safeguards, while it may record them.
    single_safeguards: Option<NodeSafeguards>,
    paused_until: Option<Mono>,
    /// The current time, if deleted topics go to the trash.
    trash_at: Option<TimestampMs>,
    /// Whether this node could encrypt a topic.
    has_master_key: bool,
    /// The nodes' master keys.
    key_reports: Reports,
    /// Whether this node may record them.
    may_record_keys: bool,
    /// The size of the log when those keys last called for no change.
    keys_checked_at: Option<u64>,
    /// The snapshots of this node, which truncates its log also while another one decides.
    pub snapshots: Schedule,
}

#[derive(Debug)]
struct InFlightChange {
    /// `None` for the controller's own change, and once the requester has been told that the change is delayed.
    origin: Option<Origin>,
    decided: Decided,
    change: Record,
    shards_pending: usize,
}

impl Controller {
    /// Creates a controller that derives topic ids from `seed`, which must be unique to this run of the node.
    pub fn new(seed: u64) -> Self {
        Self {
            queue: VecDeque::new(),
            current: None,
            topic_ids: TopicIds::new(seed),
            may_finalize: false,
            repeated_copy: None,
            single_auth: None,
            single_certificates: None,
            single_safeguards: None,
            paused_until: None,
            trash_at: None,
            has_master_key: false,
            key_reports: Reports::default(),
            may_record_keys: false,
            keys_checked_at: None,
            snapshots: Schedule::default(),
        }
    }

    /// Sets whether this node has a master key that it may encrypt with. Without one, it creates no encrypted topics.
    pub const fn set_has_master_key(&mut self, has_master_key: bool) {
        self.has_master_key = has_master_key;
    }

    /// Sets the nodes' master keys. Call this when they may have changed. They are recorded before the next command is decided.
    pub fn set_key_reports(&mut self, reports: Reports) {
        (self.key_reports, self.keys_checked_at) = (reports, None);
    }

    /// Sets whether this node may record them. After a change that this leads to, successful or not, it has to be set again.
    pub const fn set_may_record_keys(&mut self, may_record_keys: bool) {
        self.may_record_keys = may_record_keys;
    }

    /// Returns whether no command is queued or in progress.
    pub fn is_idle(&self) -> bool {
        self.current.is_none() && self.queue.is_empty()
    }

    /// Returns whether a change is being logged or applied.
    pub const fn is_changing(&self) -> bool {
        self.current.is_some()
    }

    /// Returns when the next queued command can be decided: immediately, unless the controller is paused.
    pub fn deadline(&self) -> Option<Mono> {
        (self.current.is_none() && !self.queue.is_empty()).then_some(self.paused_until.unwrap_or_default())
    }

    /// Stops deciding until this is called with `None`, which happens at `until` at the latest.
    pub fn set_paused(&mut self, until: Option<Mono>) {
        self.paused_until = until;
    }

    /// Sets whether no member holds the [upgrade] back.
    pub const fn set_may_finalize(&mut self, may_finalize: bool) {
        self.may_finalize = may_finalize;
        if !may_finalize {
            self.repeated_copy = None;
        }
    }

    /// Sets the authentication settings of a node that runs alone. They are logged ahead of any other change.
    pub fn set_single_auth(&mut self, auth: Option<AuthSettings>) {
        self.single_auth = auth;
    }

    /// Sets whether a node that runs alone requires client certificates, if it was told. That is logged ahead of any other change once the
    /// upgrade is final.
    pub const fn set_single_certificates(&mut self, are_required: Option<bool>) {
        self.single_certificates = are_required;
    }

    /// Sets the safeguards of a node that runs alone, which are logged like its need for certificates.
    pub const fn set_single_safeguards(&mut self, safeguards: Option<NodeSafeguards>) {
        self.single_safeguards = safeguards;
    }

    /// Sets the time with which deleted topics go to the trash. With `None` they are deleted for good.
    pub fn set_trash_time(&mut self, now: Option<TimestampMs>) {
        self.trash_at = now;
    }

    /// Queues a command.
    pub fn handle_command(&mut self, origin: Origin, command: Command) {
        self.queue.push_back((origin, command));
    }

    /// Returns the next action, or `None` while a change is in progress.
    pub fn poll(&mut self, catalog: &Catalog) -> Option<Step> {
        if self.current.is_some() || self.paused_until.is_some() {
            return None;
        }
        self.single_auth.take_if(|auth| auth == catalog.auth());
        let has_own_change = self.single_auth.is_some()
            || self.settings_record(catalog).is_some()
            || self.may_finalize && !catalog.is_upgrade_final();
        // A node with an empty log has no data, and so may still join a cluster. Its log stays empty until a command changes something.
        if has_own_change && catalog.history().logged_bytes > 0 {
            return Some(self.begin_own_change(catalog));
        }
        if let Some(change) = self.poll_encryption(catalog) {
            self.may_record_keys = false;
            return Some(self.begin_change(None, Decided::Valid, change));
        }
        let (origin, command) = self.queue.pop_front()?;
        let postponed = (has_own_change || !catalog.is_upgrade_final()).then(|| (origin, command.clone()));
        let hold = self.trash_at.and_then(|now| catalog.hold_for_undeletion(&command, now));
        match self.decide(catalog, command) {
            Ok((_, Some(_))) if has_own_change && let Some(postponed) = postponed => {
                self.queue.push_front(postponed);
                Some(self.begin_own_change(catalog))
            }
            Ok((_, Some(change)))
                if let Some(first) = catalog.raise_level_for(&change)
                    && let Some(postponed) = postponed =>
            {
                self.queue.push_front(postponed);
                Some(self.begin_change(None, Decided::Valid, first))
            }
            Ok((_, Some(change))) if !catalog.allows(change.level()) => {
                Some(Step::Respond(origin, Err(upgrade::not_final())))
            }
            Ok((_, Some(Record::Storage(reveal)))) if let Some(hold) = hold => {
                self.queue.push_front((origin, Command::Storage(reveal)));
                Some(self.begin_change(None, Decided::Valid, hold))
            }
            Ok((decided, Some(change))) => Some(self.begin_change(Some(origin), decided, change)),
            Ok((decided, None)) => Some(Step::Respond(origin, Ok(decided))),
            Err(refusal) => Some(Step::Respond(origin, Err(refusal))),
        }
    }

    /// Returns the next change that the nodes' keys or the encrypted topics call for.
    fn poll_encryption(&mut self, catalog: &Catalog) -> Option<Record> {
        let logged_bytes = catalog.history().logged_bytes;
        if !self.may_record_keys || self.keys_checked_at == Some(logged_bytes) {
            return None;
        }
        if let Some(change) =
            catalog.master_keys_record(&self.key_reports).filter(|_| catalog.is_upgrade_final())
        {
            return Some(change);
        }
        let Some((topic, change)) = self.has_master_key.then(|| catalog.next_to_encrypt()).flatten() else {
            self.keys_checked_at = Some(logged_bytes);
            return None;
        };
        tracing::warn!(
            "topic {:?} holds data of an encrypted topic, and is encrypted from now on; its earlier records stay plaintext until they are removed",
            topic.name
        );
        Some(change)
    }

    fn settings_record(&self, catalog: &Catalog) -> Option<Record> {
        catalog
            .certificates_record([self.single_certificates].into_iter())
            .filter(|_| catalog.is_upgrade_final())
            .or_else(|| catalog.safeguards_record(self.single_safeguards?))
    }

    /// Logs the authentication mode or another stored setting, or else the next step towards a final upgrade. If that fails, the next
    /// attempt waits until it is asked for again.
    fn begin_own_change(&mut self, catalog: &Catalog) -> Step {
        let change = self.single_auth.take().map(Record::Auth).or_else(|| self.settings_record(catalog));
        let change =
            change.or_else(|| catalog.repeat_next_copy(&mut self.repeated_copy)).unwrap_or(Record::Finalize);
        self.single_certificates.take_if(|_| matches!(change, Record::ClientCertificates(_)));
        self.single_safeguards.take_if(|_| matches!(change, Record::Safeguards(_)));
        self.may_finalize &= change != Record::Finalize;
        self.begin_change(None, Decided::Valid, change)
    }

    fn begin_change(&mut self, origin: Option<Origin>, decided: Decided, change: Record) -> Step {
        self.current = Some(InFlightChange { origin, decided, change: change.clone(), shards_pending: 0 });
        Step::Log(change)
    }

    /// Records that the current change is durable and has to be applied on `shards` shards. Returns the change.
    ///
    /// # Panics
    /// Panics if no change is in progress.
    pub fn handle_logged(&mut self, shards: usize) -> Record {
        let current = self.current.as_mut().expect("a logged change is in hand");
        current.shards_pending = shards;
        current.change.clone()
    }

    /// Records that one shard has applied the current change.
    pub fn handle_applied(&mut self) {
        if let Some(current) = &mut self.current {
            current.shards_pending -= 1;
        }
    }

    /// Returns the decision for the current change once all shards have applied it.
    pub fn finish_change(&mut self) -> Option<(Origin, Decision)> {
        let current = self.current.take_if(|current| current.shards_pending == 0)?;
        Some((current.origin?, Ok(current.decided)))
    }

    /// Handles the loss of leadership before a majority had the current change. The next controller may or may not have it.
    pub fn handle_lead_lost(&mut self) -> Option<(Origin, Decision)> {
        if self.current.as_ref()?.change.is_idempotent() {
            return self.handle_log_failed(Reason::NotLeader);
        }
        let current = self.current.take()?;
        Some((current.origin?, Err(outcome_unknown())))
    }

    /// Handles a failure to log the current change.
    pub fn handle_log_failed(&mut self, reason: Reason) -> Option<(Origin, Decision)> {
        let current = self.current.take()?;
        self.set_may_finalize(false);
        let message = format!("the metadata log refused the change: {reason}");
        // A failed change of the controller's own stands for the next command, which would otherwise wait behind its repetitions for ever.
        let origin = current.origin.or_else(|| Some(self.queue.pop_front()?.0))?;
        Some((origin, Err(Refusal { reason, message })))
    }

    /// Returns errors for all waiting requesters, after the disk has been too full for the metadata log for a long time. The current change
    /// is still applied once it is logged, and nothing else is decided before then.
    pub fn give_up_waiting(&mut self) -> Vec<(Origin, Decision)> {
        let in_progress = self.current.as_mut().and_then(|current| current.origin.take()).map(|origin| {
            let message =
                "the disk is full: the change will be made once there is free space, unless the broker stops first";
            (origin, Err(Refusal { reason: Reason::TimedOut, message: message.to_owned() }))
        });
        let queued = self.refuse_queued(
            Reason::DiskFull,
            "the disk is full: nothing was changed; free up space and retry",
        );
        in_progress.into_iter().chain(queued).collect()
    }

    /// Returns errors for the commands that have not been decided on.
    pub fn refuse_queued(&mut self, reason: Reason, message: &str) -> Vec<(Origin, Decision)> {
        self.queue
            .drain(..)
            .map(|(origin, _)| (origin, Err(Refusal { reason, message: message.to_owned() })))
            .collect()
    }

    fn decide(&mut self, catalog: &Catalog, command: Command) -> Result<(Decided, Option<Record>), Refusal> {
        match command {
            Command::Settings(updates) => {
                if updates.iter().any(Update::needs_master_key) {
                    self.check_master_key()?;
                }
                overrides::decide(catalog, &updates)
            }
            Command::Mirror(change) => mirror::decide_update(catalog, change),
            Command::Restore(change) => restores::decide(catalog, change),
            Command::Keys(change) => Ok((Decided::Valid, catalog.decide_keys(change))),
            Command::Redriven(partitions) => Ok((Decided::Valid, Some(Record::Redriven(partitions)))),
            Command::LogStarts(starts) => Ok(crate::log_starts::decide(catalog, starts)),
            Command::Snapshot(part) => Ok((Decided::Valid, Some(Record::Snapshot(part)))),
            Command::Storage(change) => {
                // A restore copies ciphertext, and so needs no key.
                if matches!(change, StorageChange::Mirror(_)) && change.creates_encrypted_topic() {
                    self.check_master_key()?;
                }
                storage::decide(catalog, change)
            }
            Command::Create(request) => self.create(catalog, request),
            // A group can have settings before the offsets topic exists.
            Command::Alter(AlterTopic { name, set, .. })
                if name == OFFSETS_TOPIC && catalog.by_name(OFFSETS_TOPIC).is_none() =>
            {
                let mut topic = offsets_topic();
                topic.configs.extend(set);
                self.create(catalog, topic)
            }
            Command::Alter(request) => alter(catalog, &request),
            Command::AddPartitions(request) => add_partitions(catalog, &request),
            Command::Delete(request) => delete(catalog, &request, self.trash_at),
            Command::AlterUser(request) => users::alter(catalog, &request),
            Command::DeleteUser(request) => users::delete(catalog, request),
            Command::AlterAcls(request) => permissions::alter(catalog, request),
            Command::Layout(layout_change) => layout::deciding::decide(catalog, layout_change),
            Command::AlterQuota(request) => quotas::alter(catalog, request),
            Command::ProducerIds { count } => {
                let first = catalog.producer_next().get();
                let next = first.checked_add(i64::from(count)).ok_or_else(|| Refusal {
                    reason: Reason::Internal,
                    message: "all producer ids have been handed out".to_owned(),
                })?;
                Ok((Decided::ProducerIds(first..next), Some(Record::ProducerIds { next: ProducerId(next) })))
            }
        }
    }

    fn create(
        &mut self,
        catalog: &Catalog,
        request: CreateTopic,
    ) -> Result<(Decided, Option<Record>), Refusal> {
        let CreateTopic { name, partitions, mut replication_factor, mut configs, assignment, validate_only } =
            request;
        check_name(&name)?;
        check_partitions(partitions)?;
        if let Some(assignment) = &assignment {
            assignment.check(catalog, None, None, partitions)?;
            replication_factor = assignment.replication_factor();
        }
        let nodes = nodes(catalog);
        let replication_factor =
            if replication_factor == 0 { default_replication_factor(catalog) } else { replication_factor };
        if replication_factor > nodes {
            let are = if nodes == 1 { "is" } else { "are" };
            let message = format!(
                "a replication factor of {replication_factor} needs as many nodes, and there {are} {nodes}; use {nodes}"
            );
            return Err(Refusal { reason: Reason::InvalidPartitions, message });
        }
        if catalog.encrypts_new_topics()
            && !is_internal(&name)
            && ![KEYS_TOPIC, SCHEMAS_TOPIC].contains(&&*name)
        {
            settings::require_encryption(&mut configs)?;
        }
        settings::keep_letters_encrypted(catalog, &name, &mut configs);
        settings::keep_copies_encrypted(catalog, &name, &mut configs);
        configs.iter().try_for_each(|entry| check_config(&name, entry))?;
        let configs = Vec::from_iter(configs.iter().map(normalized));
        check_size(&configs)?;
        if config::has_encryption(&configs) {
            self.check_master_key()?;
        }
        settings::check_new(catalog, &name, &configs)?;
        if catalog.by_name(&name).is_some() {
            let message = format!("topic {name:?} exists; see `topic describe {name}`");
            return Err(Refusal { reason: Reason::TopicExists, message });
        }
        if validate_only {
            return Ok((Decided::Valid, None));
        }
        let id = self.topic_ids.generate();
        let change = Record::CreateTopic { id, name, partitions, replication_factor, configs, assignment };
        Ok((Decided::Topic(id), Some(change)))
    }

    fn check_master_key(&self) -> Result<(), Refusal> {
        let message = "encryption=on needs a key; start every node with the same --master-key-file, which has the keys of all encrypted topics";
        if self.has_master_key { Ok(()) } else { Err(refuse_config(message.to_owned())) }
    }
}

fn add_partitions(catalog: &Catalog, request: &AddPartitions) -> Result<(Decided, Option<Record>), Refusal> {
    let topic = known(catalog, &request.name)?;
    check_partitions(request.partitions)?;
    if let Some(mirrored) = catalog.mirrors().unpromoted(topic.id) {
        let message = format!(
            "topic {:?} belongs to mirror {:?}; add partitions at its source",
            topic.name, mirrored.mirror
        );
        return Err(Refusal { reason: Reason::InvalidPartitions, message });
    }
    if request.partitions <= topic.partitions {
        let message = format!(
            "topic {:?} has {}; {} number can only be raised, not set to {}{}",
            topic.name,
            counted(topic.partitions, "partition"),
            agreeing(topic.partitions, "the", "their"),
            request.partitions,
            if request.partitions < topic.partitions { crate::placement::SHRINK_ADVICE } else { "" }
        );
        return Err(Refusal { reason: Reason::InvalidPartitions, message });
    }
    settings::check_may_grow(topic)?;
    if let Some(assignment) = request.assignment.clone() {
        assignment.check(catalog, None, Some(topic), request.partitions)?;
        return Ok((
            Decided::Topic(topic.id),
            Some(Record::AddAssignedPartitions { topic: topic.name.clone(), assignment }),
        ));
    }
    let change = Record::AddPartitions { id: topic.id, partitions: request.partitions };
    Ok((Decided::Topic(topic.id), Some(change)))
}

fn delete(
    catalog: &Catalog,
    request: &DeleteTopic,
    trash_at: Option<TimestampMs>,
) -> Result<(Decided, Option<Record>), Refusal> {
    let topic = known(catalog, &request.name)?;
    if request.id.is_some_and(|expected| expected != topic.id) {
        let message =
            format!("topic {:?} was deleted and created again; it has another id now", request.name);
        return Err(Refusal { reason: Reason::UnknownTopicOrPartition, message });
    }
    Ok((Decided::Deleted(topic.id), Some(crate::trash::deletion(catalog, topic, trash_at))))
}

fn known<'a>(catalog: &'a Catalog, name: &str) -> Result<&'a Topic, Refusal> {
    catalog.by_name(name).ok_or_else(|| unknown_topic(name))
}

/// Returns the error for a request whose controller was lost before it responded. A client that retried automatically could be told that
/// the topic it has just created already exists.
pub fn outcome_unknown() -> Refusal {
    let message = "the cluster lost its controller meanwhile, and the change may have been made; check before you retry";
    Refusal { reason: Reason::TimedOut, message: message.to_owned() }
}

/// Returns the error for a topic that does not exist.
pub fn unknown_topic(name: &str) -> Refusal {
    // A name can be as long as a request.
    let name = name.get(..NAME_BYTES_MAX).unwrap_or(name);
    let message = format!("there is no topic {name:?}; create it with `topic create {name} --partitions N`");
    Refusal { reason: Reason::UnknownTopicOrPartition, message }
}

/// Validates a topic name.
pub fn check_name(name: &str) -> Result<(), Refusal> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if name.ends_with(PURGED_SUFFIX) {
        let message = format!("names that end with {PURGED_SUFFIX} are reserved");
        return Err(Refusal { reason: Reason::InvalidTopicName, message });
    }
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

/// Identifies a request among those of the shard that sent it.
pub type RequestNumber = u64;

#[cfg(test)]
#[path = "controller_tests.rs"]
mod tests;
