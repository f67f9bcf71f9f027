//! Maintains where tiered partitions begin: records the first start, applies retention, and deletes records on request.

use core::cell::RefCell;
use core::convert::Infallible;
use core::time::Duration;

use futures_channel::oneshot;
use ringmain_metadata::restores::RestoreChange;
use ringmain_metadata::storage::{StartUpdate, StorageChange, TierStart};
use ringmain_service::Notify;
use ringmain_service::port::{Request, Status};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use crate::leader::{self, Led, Mode, RETENTION_WAIT};
use crate::listing;
use crate::object::ObjectName;
use crate::remote::{Error, Result};
use crate::service::Service;
use crate::upload;

/// Updates per record of the metadata log.
const UPDATES_MAX: usize = 4_096;
/// The metadata log keeps every update, so retention moves a start in steps of at least its limit divided by this.
const RETENTION_STEPS: u64 = 64;
const TRIM_INTERVAL_MIN: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct State {
    queue: RefCell<Vec<(StartUpdate, oneshot::Sender<()>)>>,
    queued: Notify,
}

/// Submits the queued updates, many in one record.
pub(crate) async fn run(service: &Service) -> Infallible {
    loop {
        service.starts.queued.notified().await;
        let queued = service.starts.queue.take();
        for page in queued.chunks(UPDATES_MAX) {
            // Of several updates for a partition, the others fail and are retried.
            let updates: SortedMap<_, _> =
                page.iter().map(|(update, _)| (update.partition, *update)).collect();
            if let Err(error) =
                service.submit(StorageChange::SetStarts(updates.into_values().collect())).await
            {
                tracing::debug!("the starts of tiered partitions were not updated: {error}");
            }
        }
    }
}

fn recorded(service: &Service, id: PartitionId) -> Option<TierStart> {
    service.node.catalog().storage().starts.get(&id).copied()
}

/// Replaces the start `before`.
async fn set(
    service: &Service,
    status: Status,
    before: Option<TierStart>,
    offset: Offset,
    oldest: TimestampMs,
) -> Result<()> {
    let (start, (done, submitted)) = (TierStart { offset, oldest, epoch: status.epoch }, oneshot::channel());
    let update =
        StartUpdate { partition: status.partition, expected: before.map(|start| start.offset), start };
    service.starts.queue.borrow_mut().push((update, done));
    service.starts.queued.notify();
    // The sender is dropped once the controller has decided.
    let _ = submitted.await;
    let is_set = recorded(service, status.partition) == Some(start);
    is_set
        .then_some(())
        .ok_or_else(|| Error::Retry("the partition's start in the tier was not updated".to_owned()))
}

/// Moves the start of a partition that resumes forward to `offset`, if it has one in the tier.
pub(crate) async fn advance(service: &Service, status: Status, offset: Offset) -> Result<()> {
    match recorded(service, status.partition).filter(|start| start.offset < offset) {
        Some(before) => set(service, status, Some(before), offset, before.oldest).await,
        None => Ok(()),
    }
}

/// What is to be done about a partition's start.
enum Due {
    /// Set it to this offset.
    Set(Offset),
    /// Record that the offsets up to the log start have been used.
    Reserve,
    /// Find out how far the partition is uploaded.
    List,
    /// Apply retention, with these limits on the age and the size.
    Trim(Option<u64>, Option<u64>),
}

fn due(service: &Service, led: &Led) -> Option<Due> {
    let uploads = led.mode.has_tier().then_some(led.mode == Mode::Tiered)?;
    let (status, now) = (led.status.get(), service.node.runtime.now());
    let Some(start) = recorded(service, status.partition) else {
        let (from, end) = led.uploaded.get()?;
        // Readers below the log start wait for a start, so it is recorded even if there is nothing to upload.
        let is_due = from < end || status.log_start > Offset::ZERO;
        return (uploads && is_due).then_some(Due::Set(if end < status.log_start {
            status.log_start
        } else {
            from
        }));
    };
    if start.offset >= status.log_start {
        // An earlier leader did not complete a deletion, or the partition has lost records and reuses their offsets.
        return (start.offset > status.log_start && start.epoch < status.epoch)
            .then_some(Due::Set(status.log_start));
    }
    match led.uploaded_end() {
        // Retention has deleted records that were never uploaded, so all before them have expired too.
        Some(end) if end < status.log_start => return Some(Due::Set(status.log_start)),
        None if !uploads => return Some(Due::List),
        _ => {}
    }
    if needs_reservation(service, status) {
        return Some(Due::Reserve);
    }
    let catalog = service.node.catalog();
    let topic = catalog.topic_of(status.partition)?;
    let is_held = status.trusted_time < catalog.retention_from(topic.id);
    let age_ms = topic.settings_in_force().limits().retention_ms.filter(|_| !is_held);
    // Unlike a disk, the bucket has room for any growth during a hold.
    let retention_bytes = catalog.retention_bytes(topic).filter(|_| !is_held);
    let has_rested = |ms: u64| {
        led.trimmed_at
            .get()
            .is_none_or(|at| now.mono >= at + Duration::from_millis(ms).max(TRIM_INTERVAL_MIN))
    };
    let is_old = age_ms.is_some_and(|ms| {
        is_expired(start.oldest, status.trusted_time, ms) && has_rested(ms / RETENTION_STEPS)
    });
    // A partition that this leader has not had to look at has not grown.
    let is_large = retention_bytes.is_some_and(|bytes| {
        let exceeds = |remote| remote > bytes + bytes / RETENTION_STEPS;
        led.remote_bytes.get().map_or(led.uploaded.get().is_some(), exceeds) && has_rested(0)
    });
    (is_old || is_large).then_some(Due::Trim(age_ms, retention_bytes))
}

/// Returns whether only one disk, and the objects themselves, show how far the records in the tier reach. A single node would lose its
/// metadata with that disk.
fn needs_reservation(service: &Service, status: Status) -> bool {
    let catalog = service.node.catalog();
    catalog.restores().reserved_end(status.partition) < status.log_start
        && !catalog.is_replicated(status.partition)
        && catalog.members().len() > 1
}

fn is_expired(time: TimestampMs, now: TimestampMs, age_ms: u64) -> bool {
    u64::try_from(now.get().saturating_sub(time.get())).is_ok_and(|age| age > age_ms)
}

pub(crate) fn is_due(service: &Service, led: &Led) -> bool {
    due(service, led).is_some()
}

/// Moves a partition's start if that is due.
pub(crate) async fn update(service: &Service, led: &Led) -> Result<()> {
    let status = led.status.get();
    let before = recorded(service, status.partition);
    match (due(service, led), before) {
        (Some(Due::Set(offset)), _) => {
            if let Some(before) = before.filter(|before| before.offset > offset) {
                if has_same_records(service, status, before).await? {
                    // Another replica may have deleted them already, so the start must not move back.
                    let id = status.partition;
                    service.node.send(service.node.owner(id), Request::MoveLogStart(id, before.offset));
                    return Ok(());
                }
                // The objects below the old start may be in the middle of being deleted.
                led.uploaded.set(Some((offset, offset)));
            }
            led.remote_bytes.set(None);
            set(service, status, before, offset, TimestampMs(0)).await
        }
        (Some(Due::Reserve), _) => {
            let (partition, end) = (status.partition, status.log_start);
            if let Err(error) = service.submit_restore(RestoreChange::ReserveOffsets { partition, end }).await
            {
                // Uploads continue without a quorum.
                tracing::debug!("the offsets in the tier are recorded later: {error}");
            }
            Ok(())
        }
        (Some(Due::List), _) => upload::find_uploaded(service, led).await,
        (Some(Due::Trim(age_ms, bytes_max)), Some(start)) => {
            trim(service, led, start, (age_ms, bytes_max)).await
        }
        _ => Ok(()),
    }
}

/// Returns whether the records below `start` are those that were there when it was set, rather than later ones at the same offsets.
async fn has_same_records(service: &Service, status: Status, start: TierStart) -> Result<bool> {
    let Status { partition, epoch, end, .. } = status;
    let epochs = service.epochs(partition, epoch).await?;
    Ok(start.offset <= end
        && epochs.at(Offset(start.offset.get() - 1)).is_some_and(|last| last <= start.epoch))
}

/// Moves the start past the objects that have expired, but not past the local log start.
async fn trim(
    service: &Service,
    led: &Led,
    start: TierStart,
    (age_ms, bytes_max): (Option<u64>, Option<u64>),
) -> Result<()> {
    let (status, now) = (led.status.get(), service.node.runtime.now());
    let is_old = |object: &ObjectName| {
        age_ms.is_some_and(|ms| is_expired(object.aged_from(), status.trusted_time, ms))
    };
    let is_enough = |objects: &[ObjectName]| bytes_max.is_none() && !objects.iter().all(is_old);
    let (mut objects, _) = service.tier()?.objects((status.partition, None), start.offset, is_enough).await?;
    objects.retain(|object| service.node.catalog().storage().tokens.contains(&object.token));
    let spans = listing::resolve(objects);
    let size = |span: &listing::Span| {
        let length =
            |offsets: &core::ops::Range<Offset>| u128::from(offsets.end.get().abs_diff(offsets.start.get()));
        (u128::from(span.object.record_bytes) * length(&span.offsets) / length(&span.object.offsets)) as u64
    };
    let (mut left, mut offset, mut oldest) =
        (spans.iter().map(size).sum::<u64>(), start.offset, start.oldest);
    for span in spans.iter().filter(|span| span.offsets.end > start.offset) {
        oldest = span.object.aged_from();
        if !is_old(&span.object) && bytes_max.is_none_or(|bytes| left - size(span) < bytes) {
            break;
        }
        offset = span.offsets.end.min(status.log_start);
        if offset < span.offsets.end {
            break;
        }
        left -= size(span);
    }
    led.trimmed_at.set(Some(now.mono));
    led.remote_bytes.set(bytes_max.map(|_| left));
    if (offset, oldest) != (start.offset, start.oldest) {
        set(service, status, Some(start), offset, oldest).await?;
    }
    Ok(())
}

/// Prepares the deletion of the records below `offset`, before the shard deletes the local ones.
pub(crate) async fn prepare_deletion(service: &Service, id: PartitionId, offset: Offset) -> Result<()> {
    if service.tier().is_err() {
        return Ok(());
    }
    let is_enabled =
        service.node.catalog().topic_of(id).is_some_and(|it| it.settings_in_force().tier.is_enabled);
    if is_enabled && service.node.catalog().storage().claim.is_none() {
        // The partition may have a start that this node has not applied yet, and that would not move.
        return Err(Error::Retry("the cluster has not claimed its tier yet".to_owned()));
    }
    let Some(led) = leader::refresh(service, &[id]).await.pop() else { return Ok(()) };
    let status = led.status.get();
    if leader::backs_up(service) && offset > status.log_start {
        // Earlier cuts need these records. Programs such as Kafka Streams delete theirs long before the next upload.
        let upto = offset.min(status.stable_end);
        leader::upload_now(service, &led, upto);
        let until = service.node.now() + RETENTION_WAIT;
        while led.uploaded_end() < Some(upto)
            && service.node.now() < until
            && service.tier()?.failure().is_none()
        {
            service.node.sleep(Duration::from_millis(10)).await;
        }
    }
    let mut attempts = 0;
    while led.mode.has_tier()
        && let before = recorded(service, id)
        && before.map_or(status.log_start, |start| start.offset) < offset
    {
        attempts += 1;
        match set(service, status, before, offset, before.map_or(TimestampMs(0), |start| start.oldest)).await
        {
            Err(error) if attempts == 3 => return Err(error),
            _ => led.remote_bytes.set(None),
        }
    }
    Ok(())
}
