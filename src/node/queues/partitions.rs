//! Gives share partitions access to the shard's logs. They read as fetches do, and so from memory, segments and the tier.

use std::time::Duration;

use bytes::Bytes;
use ringmain_access::login::Demand;
use ringmain_metadata::controller::Command;
use ringmain_metadata::share_settings::ShareSettings;
use ringmain_queues::{Effect, Environment, Event, Handle, Key, LogState, ReadResult};
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Isolation;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::Appended;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, ShardId};
use ringmain_wire::native::queues::{AcquiredRange, QueueError};
use ringmain_wire::peer::queues::{LeaderOperation, ShareReply};

use super::dead_letters::Conditions;
use super::{Letters, Origin, Queues, Task, dispatch};
use crate::cluster::leader_confirmation::Released;
use crate::data::list_offsets::Listed;
use crate::data::{Acks, FetchPart, FetchedPart, OffsetLookup, Order, PartError, Position};
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::lifecycle::Lifecycle;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::peers::RequestKind;
use crate::host::requests::Requests;
use crate::host::requests::{self, LocalFetch, RequestSender, Waiting};

/// How long a read waits at the end of the log before it is started again.
const READ_WAIT: Duration = Duration::from_secs(5);

/// The shard as share partitions see it.
pub(super) struct Partitions<'a> {
    state: &'a ShardState,
    is_serving: bool,
}

impl<'a> Partitions<'a> {
    pub(super) const fn new(state: &'a ShardState, life: Lifecycle) -> Self {
        Self { state, is_serving: life.is_serving() }
    }
}

impl Environment for Partitions<'_> {
    fn settings(&self, group: &str) -> ShareSettings {
        self.state.catalog.share_settings(group)
    }

    fn log(&self, id: PartitionId, read_committed: bool) -> Result<LogState<'_>, QueueError> {
        let (state, is_metadata_current) = (self.state, !self.state.may_lack_topics());
        let unknown = if is_metadata_current { QueueError::UnknownPartition } else { QueueError::NotLeader };
        let topic = state.catalog.visible_topic_of(id).ok_or(unknown)?;
        let leads = self.is_serving && state.remote_leader(id) == Ok(None);
        let partition =
            state.store.partition(id).filter(|it| leads && it.is_led_here()).ok_or(QueueError::NotLeader)?;
        // Until its start is known, the tier may have any earlier record.
        let awaits_start = ringmain_tier::shard::awaits_start(state.tier_port(), &state.catalog, id);
        Ok(LogState {
            topic: &topic.name,
            originals: topic.configs.get(ringmain_metadata::config::ACL_INHERIT_FROM).map(String::as_str),
            is_encrypted: topic.settings_in_force().is_encrypted,
            is_read_only: topic.settings_in_force().is_read_only,
            topic_partitions: topic.partitions,
            epoch: partition.leader_epoch(),
            epoch_starts: partition.epochs().rows(),
            start: if awaits_start { Offset::ZERO } else { state.start_of(partition) },
            reported_start: state.catalog.log_start(id),
            is_compacted: state.catalog.compacts_jobs(topic),
            readable_end: partition.end_for(isolation(read_committed)),
            high_watermark: partition.high_watermark(),
            end: partition.end(),
            is_metadata_current,
            is_damaged: partition.is_damaged(),
            is_transferring: state.cluster.as_ref().is_some_and(|it| it.replicas.transfers.contains(id)),
        })
    }

    fn dead_letter_target(
        &self,
        source: PartitionId,
        named: Option<&str>,
    ) -> Result<Option<(PartitionId, usize)>, String> {
        let catalog = &self.state.catalog;
        let jobs = catalog.topic_of(source).ok_or("their topic has been deleted")?;
        let name = named.map_or_else(|| catalog.default_dead_letter_topic(jobs), str::to_owned);
        let refuse = |problem| Err(format!("the dead-letter topic {name} {problem}"));
        let Some(topic) = catalog.by_name(&name) else {
            return if named.is_some() { refuse("does not exist; create it") } else { Ok(None) };
        };
        let settings = topic.settings_in_force();
        if !topic.accepts_dead_letters() {
            refuse("needs the setting errors.deadletterqueue.group.enable=true")
        } else if topic.id == source.topic {
            refuse("is read by the group itself; name another one")
        } else if !settings.is_encrypted && jobs.settings_in_force().is_encrypted {
            refuse("is not encrypted, but the records are; name a topic with encryption=on")
        } else {
            let index = PartitionIndex(source.index.0 % topic.partitions);
            Ok(Some((PartitionId::new(topic.id, index), settings.records.max_message_bytes as usize)))
        }
    }
}

const fn isolation(read_committed: bool) -> Isolation {
    if read_committed { Isolation::Committed } else { Isolation::Uncommitted }
}

/// What waits until a majority has confirmed that this node still leads the partition.
#[derive(Debug)]
pub(super) enum Held {
    /// Acquired records, which a new leader may already have finished.
    Delivery { ticket: u64, key: Key, fetch: u64, ranges: Vec<AcquiredRange>, batches: Vec<Bytes> },
    /// A loaded state. A former leader would truncate it to its own, shorter log.
    Load(Handle, ShareReply),
}

pub(super) fn execute(host: &mut ShardHost, now: Now, effect: Effect, effects: &mut Effects<Mail>) {
    let (queues, leader_epoch) = (&mut host.data.queues, LeaderEpoch(-1));
    match effect {
        Effect::Respond(ticket, reply) => queues.respond(ticket, reply),
        Effect::Deliver { ticket, key, fetch, ranges, batches } => {
            hold(host, now.mono, Held::Delivery { ticket, key, fetch, ranges, batches });
        }
        Effect::Store(handle, operation) => {
            let group = handle.key.group.clone();
            dispatch::send_to_coordinator(host, Origin::Store(handle), group, operation, true);
        }
        Effect::Append(handle, partition, batch) => {
            let letters = Letters { handle, partition, batch };
            ask_controller(host, effects, |queues, conditions| queues.append_letters(letters, conditions));
        }
        Effect::CreateDeadLetterTopic(handle) => {
            ask_controller(host, effects, |queues, conditions| {
                queues.create_letter_topic(handle, conditions)
            });
        }
        Effect::Read { handle, from, bytes_max, read_committed } => {
            let (partition, isolation) = (handle.key.partition, isolation(read_committed));
            // As for a native consumer, so that batches without records at the end of the log are returned too.
            let part = FetchPart {
                partition,
                offset: from,
                bytes_max: bytes_max as u32,
                leader_epoch,
                from_leader: false,
                isolation,
            };
            let request = host.requests.insert(Waiting::QueueRead(handle, from));
            let fetch = LocalFetch::single(request, part, now.mono + READ_WAIT);
            host.fetch_local(now.mono, fetch, effects);
        }
        Effect::FindTime(handle, time) => {
            let (partition, isolation) = (handle.key.partition, Isolation::Uncommitted);
            let lookup = OffsetLookup { partition, leader_epoch, position: Position::Time(time), isolation };
            let number = host.requests.insert(Waiting::QueueLookup(handle));
            host.list_local_offsets(RequestSender::Queue(number), vec![(0, lookup)], effects);
        }
    }
}

/// Sends the command that dead letters need first, if `decide` returns one.
fn ask_controller(
    host: &mut ShardHost,
    effects: &mut Effects<Mail>,
    decide: impl FnOnce(&mut Queues, Conditions<'_>) -> Option<(Command, Waiting)>,
) {
    let conditions = Conditions {
        catalog: &host.state.catalog,
        has_logins: host.access.login_manager.logins.demand != Demand::Off,
        has_room: host.state.identity.shard == ShardId(0)
            || host.peers.has_room(ShardId(0), RequestKind::Request),
    };
    if let Some((command, waiting)) = decide(&mut host.data.queues, conditions) {
        let number = host.requests.insert(waiting);
        host.send_command(number, command, effects);
    }
}

pub(super) fn poll_unconfirmed(host: &mut ShardHost, now: Mono) {
    let queues = &mut host.data.queues;
    for released in
        queues.unconfirmed.release(now, host.state.cluster.as_ref(), &host.state.store, queues.is_closing)
    {
        release(queues, released);
    }
}

pub(super) fn hold(host: &mut ShardHost, now: Mono, held: Held) {
    let (Held::Delivery { key, .. } | Held::Load(Handle { key, .. }, _)) = &held;
    let (queues, ShardState { cluster, store, .. }) = (&mut host.data.queues, &mut host.state);
    if let Some(released) = queues.unconfirmed.hold(now, cluster.as_mut(), store, key.partition, held) {
        release(queues, released);
    }
}

fn release(queues: &mut Queues, Released { response: held, holds: is_leader }: Released<Held>) {
    match held {
        Held::Delivery { ticket, ranges, batches, .. } if is_leader => {
            queues.tasks.push_back(Task::Respond(ticket, ShareReply::Acquired(ranges), batches));
        }
        Held::Delivery { ticket, key, fetch, .. } => {
            queues.leader.give_back(&key, fetch);
            // If this node still leads, that wakes the waiting fetches.
            queues.notify(key, LeaderOperation::GiveBack(fetch));
            queues.respond(ticket, QueueError::NotLeader);
        }
        Held::Load(handle, reply) => {
            let reply = if is_leader { reply } else { QueueError::NotLeader.into() };
            queues.tasks.push_back(Task::Event(handle, Event::Stored(reply)));
        }
    }
}

pub(crate) fn handle_read(
    host: &mut ShardHost,
    number: RequestNumber,
    part: &FetchedPart,
    batches: &[Bytes],
) {
    let (handle, from) = match host.requests.remove(number) {
        Some(Waiting::QueueRead(handle, from)) => (handle, from),
        Some(Waiting::KeyRead(purpose)) => {
            return crate::keys::handle_read(
                &mut host.data,
                &host.state,
                purpose,
                part.error.map_or(Ok(batches), Err),
            );
        }
        _ => unreachable!("a read ends once"),
    };
    let result = match part.error {
        // They are copied, because they are cached for longer than the store may lend its memory.
        None => ReadResult::Batches(batches.concat().into()),
        Some(Reason::OffsetOutOfRange) => ReadResult::RemovedBelow(part.log_start),
        Some(reason) if reason.may_pass() => ReadResult::Unavailable,
        Some(_) => ReadResult::Unreadable,
    };
    host.data.queues.tasks.push_back(Task::Event(handle, Event::Read(from, result)));
}

pub(crate) fn handle_found_time(
    queues: &mut Queues,
    requests: &mut Requests,
    number: RequestNumber,
    listed: Listed,
) {
    let Some(Waiting::QueueLookup(handle)) = requests.remove(number) else {
        unreachable!("a lookup ends once")
    };
    let found = match listed {
        Ok(found) => Ok((found.offset >= Offset::ZERO).then_some(found.offset)),
        Err(reason) if reason.may_pass() => Err(QueueError::NotLeader),
        Err(_) => Err(QueueError::Unreadable),
    };
    queues.tasks.push_back(Task::Event(handle, Event::FoundTime(found)));
}

/// Appends dead letters or due schedules to a partition that this shard leads.
pub(super) fn append(host: &mut ShardHost, now: Now, ticket: u64, partition: PartitionId, batch: &[u8]) {
    let number = host.requests.insert(Waiting::QueueAppend(ticket));
    host.trace_received(now.mono);
    let begun = host.produce_for_sender(
        now,
        partition,
        (Acks::All, Order::ByClient),
        None,
        batch,
        requests::ticket(number, 0),
    );
    if let Some(result) = begun.result {
        handle_appended(&mut host.data.queues, &mut host.requests, number, result);
    }
}

pub(crate) fn handle_appended(
    queues: &mut Queues,
    requests: &mut Requests,
    number: RequestNumber,
    result: Result<Appended, PartError>,
) {
    let Some(Waiting::QueueAppend(ticket)) = requests.remove(number) else {
        unreachable!("an append ends once")
    };
    let refusal =
        |error: PartError| ShareReply::Refused(error.message.unwrap_or_else(|| error.reason.to_string()));
    queues.respond(ticket, result.map_or_else(refusal, |_| ShareReply::Done));
}
