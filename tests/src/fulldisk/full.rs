//! Tests a disk that fills up at a random point and later has free space again.
//!
//! Each round appends until the broker rejects appends for lack of space, reads back everything acknowledged, and lists, creates and
//! deletes topics. It then restarts the broker on the full disk. Finally space is freed, by a purge or externally, and appends must
//! resume without a restart.

use std::fs;
use std::path::Path;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_wire::ids::TopicId;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{
    DeleteTopicRequest, DeleteTopicResponse, DescribeTopicRequest, ListTopicsRequest, ListTopicsResponse,
    StatsRequest, StatsResponse, TopicDescription,
};
use ringmain_wire::native::trash::{DeletedTopicsResponse, PurgeTopicRequest};

use super::image::{Filesystem, Mounted};
use super::ledger::{Ledger, PARTITIONS, Sent};
use crate::broker::BrokerOptions;
use crate::crash::dice::Dice;
use crate::crash::directory;
use crate::crash::session::{Session, SessionError};
use crate::siege::client::create_topic;
use crate::siege::error::SiegeError;
use crate::siege::run::pause;

pub(super) const DISK_BYTES: u64 = 160 << 20;
/// Range of free space at the start of a round: from less than one log file to more than several.
const ROOM_BYTES: (u64, u64) = (1 << 20, 64 << 20);
/// The disk counts as full when nothing was accepted for this long. Longer than the broker waits before it retries an allocation.
const FULL_AFTER: Duration = Duration::from_millis(2_500);
/// Time limit for the broker to report a full disk. Until then it may still be trying to free space.
const REPORTED_WITHIN: Duration = Duration::from_secs(30);
/// Time limit for appends to resume after space is freed.
const RESUMED_WITHIN: Duration = Duration::from_secs(20);
/// Delay before a batch is resent.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Deleting a topic of this size frees enough space for the log to continue.
const DELETED_BYTES: u64 = 48 << 20;

/// Fills the disk `rounds` times.
///
/// # Errors
/// Returns an error if a guarantee was violated or the run could not continue.
pub fn run(directory: &Path, seed: u64, rounds: u64, filesystem: Filesystem) -> Result<(), SiegeError> {
    let image = directory.join("full.img");
    filesystem.make(&image, DISK_BYTES)?;
    let disk = Mounted::image(&image, directory.join("full"), filesystem)?;
    let hurried = BrokerOptions::hurried(disk.path().join("data"), directory::free_address()?, 2);
    let options = BrokerOptions { trash: true, ..hurried };
    let log = directory.join("full.log");
    let mut seen = Seen::default();
    let mut ledger = Ledger::default();
    let mut broker = options.start(&log)?;
    for round in 0..rounds {
        let mut dice = Dice::new(seed, round);
        let mut session = Session::connect(options.native)?.0;
        let name = format!("round-{round}");
        let topic = create_topic(&mut session, &name, PARTITIONS)?;
        disk.leave(dice.between(ROOM_BYTES.0, ROOM_BYTES.1))?;
        fill(&mut session, &mut ledger, topic)?;
        ledger.read_back(&mut session)?;
        administer(&mut session, &name, "before", filesystem)?;

        // On a graceful stop, the broker reports an error if it has no space to persist what it has accepted.
        let is_killed = dice.once_in(2) || filesystem == Filesystem::Btrfs;
        drop(session);
        if is_killed {
            broker.kill()?;
        } else {
            broker.stop()?;
        }
        seen.kills += u64::from(is_killed);
        seen.stops += u64::from(!is_killed);
        broker = options.start(&log)?;
        let mut session = Session::connect(options.native)?.0;
        ledger.read_back(&mut session)?;
        // Space that recovery found past the end of the log files is usable again.
        fill(&mut session, &mut ledger, topic)?;
        administer(&mut session, &name, "after", filesystem)?;
        let left_bytes = disk.free_bytes()?;

        let may_delete = filesystem != Filesystem::Btrfs;
        let is_deleted = ledger.bytes_of(topic) >= DELETED_BYTES && dice.once_in(2) && may_delete;
        let next = if is_deleted {
            let id = delete(&mut session, &name)?;
            purge_from_trash(&mut session, id)?;
            ledger.forget(topic);
            create_topic(&mut session, &format!("{name}-again"), PARTITIONS)?
        } else {
            disk.clear()?;
            topic
        };
        let waited = resume(&mut session, &mut ledger, next)?;
        ledger.read_back(&mut session)?;
        println!(
            "round {round}: full with {} KiB left, {} restarted, room by {}: appends went on after {} ms",
            left_bytes >> 10,
            if is_killed { "killed and" } else { "stopped and" },
            if is_deleted { "deleting the topic" } else { "removing a file" },
            waited.as_millis()
        );
        seen.deletions += u64::from(is_deleted);
        disk.clear()?;
        let names = if is_deleted { vec![format!("{name}-again")] } else { vec![name] };
        for name in names {
            // In the trash, the topic would give the next round more room than it has drawn.
            let id = delete_soon(&mut session, &name)?;
            purge_from_trash(&mut session, id)?;
        }
        ledger.forget(next);
    }
    broker.stop()?;
    let reported = fs::read_to_string(&log).map_err(SiegeError::io("reading the broker's log"))?;
    for message in ["the disk is full", "the disk has room again"] {
        if !reported.contains(message) {
            return Err(SiegeError::broken(format!(
                "the broker's log says that {message}: {}",
                log.display()
            )));
        }
    }
    println!(
        "{rounds} times full, {filesystem:?}: {} batches acknowledged, {} MiB compared; {} kills, {} stops, {} deletions made room",
        ledger.acknowledged,
        ledger.compared_bytes >> 20,
        seen.kills,
        seen.stops,
        seen.deletions
    );
    Ok(())
}

#[derive(Debug, Default)]
struct Seen {
    kills: u64,
    stops: u64,
    deletions: u64,
}

/// Appends until the disk is full: nothing is accepted for a while, and the broker reports why. Until it has tried to flush, the broker may
/// report that it is busy instead.
pub(super) fn fill(session: &mut Session, ledger: &mut Ledger, topic: TopicId) -> Result<(), SiegeError> {
    let mut refused_since = Stopwatch::start();
    let mut last = None;
    while refused_since.elapsed() < REPORTED_WITHIN {
        match ledger.send(session, topic)? {
            Sent::Acknowledged => refused_since = Stopwatch::start(),
            Sent::Refused(ErrorCode::DiskFull) if refused_since.elapsed() >= FULL_AFTER => return Ok(()),
            Sent::Refused(code) => {
                last = Some(code);
                pause(RETRY_PAUSE);
            }
        }
    }
    Err(SiegeError::broken(format!("a full disk is told as disk_full, not as {last:?}")))
}

/// Appends until a batch is accepted, and returns how long that took.
pub(super) fn resume(
    session: &mut Session,
    ledger: &mut Ledger,
    topic: TopicId,
) -> Result<Duration, SiegeError> {
    let started = Stopwatch::start();
    let mut last = None;
    while started.elapsed() < RESUMED_WITHIN {
        match ledger.send(session, topic)? {
            Sent::Acknowledged => return Ok(started.elapsed()),
            Sent::Refused(code) => last = Some(code),
        }
        pause(RETRY_PAUSE);
    }
    Err(SiegeError::broken(format!("there is room again, and appends are still refused, {last:?}")))
}

/// Lists, describes, creates and deletes topics, and queries the node's status. On a completely full btrfs, the node may report that there
/// is no space for changes.
fn administer(
    session: &mut Session,
    name: &str,
    when: &str,
    filesystem: Filesystem,
) -> Result<(), SiegeError> {
    let (_, _): (StatsResponse, _) = session.request(Api::Stats, &StatsRequest { shards: None })?;
    let (listed, _): (ListTopicsResponse, _) =
        session.request(Api::ListTopics, &ListTopicsRequest { internal: false })?;
    if !listed.topics.iter().any(|topic| topic.name == name) {
        return Err(SiegeError::broken(format!("{name} is not listed")));
    }
    let describe = DescribeTopicRequest { name: name.to_owned() };
    let (_, _): (TopicDescription, _) = session.request(Api::DescribeTopic, &describe)?;
    // A topic whose creation was rejected may still appear later.
    let made = format!("{name}-made-{when}-the-restart");
    let created = create_topic(session, &made, 1).map_err(SiegeError::from);
    match created.and_then(|_| delete(session, &made)).and_then(|id| purge_from_trash(session, id)) {
        Err(error) if filesystem == Filesystem::Btrfs && is_out_of_space(&error) => Ok(()),
        changed => changed,
    }
}

/// Checks that a deleted topic is in the trash, however full the disk is, and purges it.
fn purge_from_trash(session: &mut Session, id: TopicId) -> Result<(), SiegeError> {
    let (trash, _): (DeletedTopicsResponse, _) = session.request(Api::ListDeletedTopics, &())?;
    if !trash.topics.iter().any(|deleted| deleted.topic.id == id) {
        return Err(SiegeError::broken(format!("the deleted topic {id} is in the trash")));
    }
    let (_, _): (DeleteTopicResponse, _) = session.request(Api::PurgeTopic, &PurgeTopicRequest { id })?;
    Ok(())
}

/// Deletes a topic as soon as there is space to record the deletion.
pub(super) fn delete_soon(session: &mut Session, name: &str) -> Result<TopicId, SiegeError> {
    let started = Stopwatch::start();
    loop {
        match delete(session, name) {
            Err(error) if is_out_of_space(&error) && started.elapsed() < RESUMED_WITHIN => pause(RETRY_PAUSE),
            deleted => return deleted,
        }
    }
}

/// Returns whether a request was rejected because the disk is full.
fn is_out_of_space(error: &SiegeError) -> bool {
    let codes = [ErrorCode::DiskFull, ErrorCode::TimedOut].map(ErrorCode::number);
    matches!(error, SiegeError::Session(SessionError::Refused { error, .. }) if codes.contains(error))
}

fn delete(session: &mut Session, name: &str) -> Result<TopicId, SiegeError> {
    let request = DeleteTopicRequest { name: name.to_owned() };
    let (DeleteTopicResponse { id }, _) = session.request(Api::DeleteTopic, &request)?;
    Ok(id)
}
