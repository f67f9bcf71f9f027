//! Makes the cluster the mirror of a simulated Kafka cluster, while leaders change on both sides.
//!
//! `source` is the model of that cluster, and `brokers` serves it. The nodes' services and the record of commits are those of
//! [`tier`](super::tier), without a bucket. `checks` compares that record with the source.

mod brokers;
mod checks;
mod source;

use core::cell::RefCell;
use std::rc::Rc;

use ringmain_mirror::host::Stream;
use ringmain_service::Runtime;
use ringmain_wire::ids::{Offset, TimestampMs, TopicId};
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::mirror::{self, MirrorRequest, MirrorSpec, TopicState};
use ringmain_wire::native::storage::StorageRequest;

use self::checks::Checks;
use self::source::Source;
use super::node::{CLIENT_PORT, WALL_BEGINS};
use super::tier::Tier;
use super::tier::logs::Logs;
use super::{ClusterOutcome, QUIET, SimEvent, Step, World, finish};
use crate::random::Random;
use crate::{MILLISECOND, SECOND};

const NAME: &str = "simulated";
/// How often the operator repeats a request that has had no effect.
const REPEAT_AFTER: u64 = 500 * MILLISECOND;

const ELECTED: &str = "leader elected at the source";
/// The situations that runs must cover, each with the number of seeds within which it must occur.
pub(super) const WANTED: [(&str, u64); 13] = [
    (checks::RECORD, 16),
    (checks::ABORTED, 16),
    (checks::GAP, 16),
    (checks::NEW_LEADER, 16),
    (checks::OFFSET, 16),
    (checks::TRUNCATED, 16),
    (checks::PROMOTED, 16),
    (ELECTED, 16),
    (brokers::FENCED, 16),
    (brokers::BROKEN, 16),
    (brokers::CUT_SHORT, 16),
    (checks::CREATED_AGAIN, 50),
    (checks::EXPIRED, 50),
];

/// What a run has in addition to the usual faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Plain,
    /// The source has unclean elections.
    Truncates,
    /// The source deletes records that have not been copied.
    Expires,
    CreatesAgain,
    /// The mirror is promoted by force.
    Promotes,
}

/// Runs one seed on a cluster that is a mirror.
pub(super) fn run(seed: u64) -> ClusterOutcome {
    use Kind::{CreatesAgain, Expires, Plain, Promotes, Truncates};
    let mut random = Random::new(seed, 0x3144_000c);
    let mut world = World::new(seed, None);
    world.plan.active += 3 * SECOND;
    world.plan.action_gap_max = 200 * MILLISECOND;
    world.plan.value_bytes_max = 8;
    (world.plan.compacts, world.plan.encrypts, world.plan.retention_bytes) = (true, false, None);
    let mirror = Mirror {
        source: Handle(Rc::new(RefCell::new(Source::new(Random::new(seed, 0x50c_000d))))),
        kind: [Plain, Truncates, Promotes, Truncates, Expires, Plain, CreatesAgain, Truncates]
            [seed as usize % 8],
        kind_from: QUIET + random.below(world.plan.active - 2 * SECOND),
        next_request: 0,
        is_finished: false,
        checks: Checks::default(),
    };
    world.tier = Some(Tier::for_mirror(random, mirror));
    world.after(SECOND, SimEvent::TierAction);
    finish(world)
}

/// The source, as the nodes reach it.
#[derive(Clone, Debug)]
pub(super) struct Handle(Rc<RefCell<Source>>);

impl Handle {
    pub(super) fn connect(&self, runtime: Box<dyn Runtime>, address: &str) -> Box<dyn Stream> {
        Box::new(brokers::Connection::new(Rc::clone(&self.0), runtime, address))
    }
}

#[derive(Debug)]
pub(super) struct Mirror {
    pub(super) source: Handle,
    kind: Kind,
    /// Until this time, the run is plain.
    kind_from: u64,
    next_request: u64,
    /// The source changes no more.
    is_finished: bool,
    checks: Checks,
}

impl Mirror {
    /// Writes to each partition of the source, and perhaps does something else to it.
    fn change_source(&self, now: u64, time: TimestampMs, logs: &Logs) {
        let Source { random, topics, fetches_by_id, met, .. } = &mut *self.source.0.borrow_mut();
        let kind = if now < self.kind_from { Kind::Plain } else { self.kind };
        for topic in topics {
            if kind == Kind::CreatesAgain && random.chance(20) {
                topic.id = TopicId::from_random([random.number(), random.number()]);
                for partition in &mut topic.partitions {
                    // A fetch by name can tell the two topics apart only by their epochs.
                    partition.create_again(if *fetches_by_id { 0 } else { partition.epoch + 1 });
                    (0..random.below(200)).for_each(|_| partition.write(random, time));
                }
            }
            let local = logs.catalog.by_name(topic.name);
            for (index, partition) in topic.partitions.iter_mut().enumerate() {
                (0..random.below(3)).for_each(|_| partition.write(random, time));
                partition.consumed = partition.consumed.max(partition.stable_end());
                if random.chance(25) {
                    partition.elect(random);
                    met.push(ELECTED);
                }
                let log = local.and_then(|local| logs.partitions.get(&local.partition_ids().nth(index)?));
                let copied = log.map(|log| log.end);
                if topic.is_compacted {
                    if random.chance(300) {
                        partition.compact(random);
                    }
                } else if kind == Kind::Truncates && random.chance(30) {
                    let near =
                        copied.filter(|_| random.chance(700)).unwrap_or_else(|| partition.history.end());
                    met.extend(partition.truncate(near, random, time).then_some("source truncated"));
                } else if partition.truncated_at.is_none() && random.chance(40) {
                    let limit =
                        copied.filter(|_| kind != Kind::Expires).unwrap_or_else(|| partition.stable_end());
                    partition.delete_before(Offset(limit.get() - *random.pick(&[0, 10])));
                }
            }
        }
    }

    fn finish_source(&mut self, time: TimestampMs) {
        let Source { random, topics, failures, .. } = &mut *self.source.0.borrow_mut();
        topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|it| it.finish(random, time));
        (*failures, self.is_finished) = (0, true);
    }

    /// Returns the request whose effect the operator is waiting for.
    fn request(&self, now: u64, logs: &Logs) -> Option<MirrorRequest> {
        let (mirrors, name) = (logs.catalog.mirrors(), NAME.to_owned());
        if mirrors.by_name.is_empty() {
            let source = mirror::Source { brokers: vec![brokers::address(0)], tls: None, login: None };
            let spec =
                MirrorSpec { name, source, topics: "*".to_owned(), throttle: None, copies_access: false };
            return Some(MirrorRequest::Create { spec, is_dry_run: false, adopt: Vec::new() });
        }
        let promotes = self.kind == Kind::Promotes
            && now >= self.kind_from
            && mirrors.topics.len() == self.source.0.borrow().topics.len()
            && mirrors.topics.values().any(|topic| topic.state != TopicState::Promoted);
        promotes.then_some(MirrorRequest::Promote { name, topics: None, is_forced: true })
    }
}

impl World {
    /// Performs the actions of the source and the operator, and schedules the next ones.
    pub(super) fn act_on_mirror(&mut self) {
        let (now, is_active) = (self.now, self.is_active());
        let Some((mirror, logs)) = self.tier.as_mut().and_then(Tier::mirror_mut) else { return };
        let time = TimestampMs(WALL_BEGINS + (now / MILLISECOND) as i64);
        if is_active {
            mirror.change_source(now, time, logs);
        } else if !mirror.is_finished {
            mirror.finish_source(time);
        }
        if let Some(request) = mirror.request(now, logs).filter(|_| now >= mirror.next_request) {
            mirror.next_request = now + REPEAT_AFTER;
            let request = frame::encode(
                Api::AlterStorage.number(),
                false,
                0,
                0,
                &StorageRequest::Mirror(Box::new(request)),
                0,
            );
            let node = self.random.below(self.nodes.len() as u64) as usize;
            self.send_and_forget((node, CLIENT_PORT), vec![request]);
        }
        let gap = self.random.between(10, 150) * MILLISECOND;
        self.after(gap, SimEvent::TierAction);
    }

    /// Checks what the cluster has committed, if it is a mirror.
    pub(super) fn check_mirror(&mut self) -> Step {
        let Some((mirror, logs)) = self.tier.as_mut().and_then(Tier::mirror_mut) else { return Ok(()) };
        let mut met = core::mem::take(&mut mirror.source.0.borrow_mut().met);
        mirror.checks.check(&mirror.source.0.borrow(), logs, &mut met)?;
        for what in met {
            self.note(what, [0; 3]);
            self.count(what);
        }
        Ok(())
    }

    /// Describes what the mirror has yet to do, if the cluster is one.
    pub(super) fn describe_mirror_lag(&mut self) -> Option<String> {
        let (mirror, logs) = self.tier.as_mut().and_then(Tier::mirror_mut)?;
        if !mirror.is_finished || mirror.request(self.now, logs).is_some() {
            return Some("the mirror is not created or promoted, or its source still changes".to_owned());
        }
        mirror.checks.describe_lag(&mirror.source.0.borrow(), logs)
    }
}
