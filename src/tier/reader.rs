//! Reads records from the tier for the shards' clients.

use core::cell::{Cell, RefCell};
use core::ops::Range;
use core::time::Duration;
use std::collections::VecDeque;
use std::rc::Rc;

use ringmain_service::compute;
use ringmain_service::port::Request;
use ringmain_shard::encryption::Keyring;
use ringmain_shard::partition::{self, TimeFound, with_records};
use ringmain_wire::batch::Batches;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use crate::listing::{self, Span};
use crate::object::{self, Chunk, ObjectName};
use crate::port::Response;
use crate::remote::{Error, Result};
use crate::service::Service;

/// The numbers of listings and of indexes that are cached.
const CACHED_MAX: usize = 256;
/// A listing stops at this many objects. Only the first half is used, because later ones may overlap the second.
const WINDOW_OBJECTS: usize = 200;
/// How many chunks a shard may read ahead.
const FOLLOWING_MAX: usize = 4;
/// Memory limit for decompressing one batch during a search by time.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The number of concurrent searches by time.
const SEARCHES_MAX: usize = 8;

type Index = Rc<[Chunk]>;

#[derive(Default)]
pub(crate) struct State {
    windows: RefCell<VecDeque<Window>>,
    indexes: RefCell<VecDeque<(Rc<ObjectName>, Index)>>,
    /// A search by time holds one of these, which bounds the memory and the connections of all searches.
    searches: [futures_util::lock::Mutex<()>; SEARCHES_MAX],
}

/// The objects for some offsets of a partition. They were all below the log start when they were listed, so no upload changes them.
struct Window {
    partition: PartitionId,
    offsets: Range<Offset>,
    spans: Vec<Span>,
}

fn remember<T>(cache: &RefCell<VecDeque<T>>, item: T) {
    let mut cache = cache.borrow_mut();
    cache.truncate(CACHED_MAX - 1);
    cache.push_front(item);
}

/// Returns the span that holds `offset`.
async fn span(service: &Service, partition: PartitionId, offset: Offset, log_start: Offset) -> Result<Span> {
    let is_for = |window: &&Window| window.partition == partition && window.offsets.contains(&offset);
    if !service.reader.windows.borrow().iter().any(|window| is_for(&window)) {
        let tier = service.tier()?;
        let (mut objects, is_whole) =
            tier.objects((partition, None), offset, |objects| objects.len() >= WINDOW_OBJECTS).await?;
        let is_all = is_whole && objects.len() <= WINDOW_OBJECTS;
        let end = objects
            .get(WINDOW_OBJECTS / 2)
            .filter(|_| !is_all)
            .map_or(log_start, |object| object.offsets.end.min(log_start));
        objects.retain(|object| {
            object.offsets.start < end && service.node.catalog().storage().tokens.contains(&object.token)
        });
        remember(
            &service.reader.windows,
            Window { partition, offsets: offset..end, spans: listing::resolve(objects) },
        );
    }
    let windows = service.reader.windows.borrow();
    let found = windows.iter().find(is_for).and_then(|window| {
        let Span { offsets, object } = listing::find(&window.spans, offset)?.clone();
        Some(Span {
            offsets: offsets.start.max(window.offsets.start)..offsets.end.min(window.offsets.end),
            object,
        })
    });
    found.ok_or_else(|| no_object(offset))
}

fn no_object(offset: Offset) -> Error {
    Error::Damaged(format!("no object in the tier has offset {offset}"))
}

async fn index(service: &Service, object: &Rc<ObjectName>) -> Result<Index> {
    let cached = service
        .reader
        .indexes
        .borrow()
        .iter()
        .find(|(name, _)| name == object)
        .map(|(_, index)| Rc::clone(index));
    if let Some(index) = cached {
        return Ok(index);
    }
    let index: Index = service.tier()?.index(object).await?.into();
    remember(&service.reader.indexes, (Rc::clone(object), Rc::clone(&index)));
    Ok(index)
}

/// Runs `read`. Damage is believed only if it is found again with a fresh listing and catalog, and the records have not expired meanwhile.
/// `read` sets `object` to the one that it uses.
async fn confirming<T>(
    service: &Service,
    id: PartitionId,
    from: Offset,
    object: &Cell<Option<Rc<ObjectName>>>,
    read: impl AsyncFn() -> Result<T>,
) -> Result<T> {
    let forget = || service.reader.windows.borrow_mut().retain(|window| window.partition != id);
    match read().await {
        Err(Error::Damaged(_)) => forget(),
        result => return result,
    }
    service.node.sleep(Duration::from_millis(500)).await;
    let result = read().await;
    let Err(Error::Damaged(problem)) = &result else { return result };
    forget();
    let is_current = service.node.role().await.controller.is_some();
    let catalog = service.node.catalog();
    if !is_current || catalog.storage().starts.get(&id).is_none_or(|start| start.offset > from) {
        return Err(Error::Retry(problem.clone()));
    }
    service.scrub.handle_failed_read((id, object.take()));
    service.stats.damaged_reads.add(1);
    if service.stats.damaged_reads.get().is_power_of_two() {
        tracing::error!("records of {} are not served: {problem}", catalog.name_of(id));
    }
    result
}

/// See [`Call::Read`](crate::port::Call::Read).
pub(crate) async fn read(
    service: &Service,
    partition: PartitionId,
    offset: Offset,
    log_start: Offset,
) -> Result<Response> {
    let used = Cell::new(None);
    confirming(service, partition, offset, &used, async || {
        let span = span(service, partition, offset, log_start).await?;
        used.set(Some(Rc::clone(&span.object)));
        let index = index(service, &span.object).await?;
        let chunks = &index[index.partition_point(|chunk| chunk.offsets.end <= offset)..];
        let offsets =
            chunks[0].offsets.start.max(span.offsets.start)..chunks[0].offsets.end.min(span.offsets.end);
        let (batches, within) = (service.tier()?.chunk(&span.object, &chunks[0]).await?, offsets.clone());
        let batches = compute(&*service.node.runtime, move || {
            with_records(object::slice(&batches, within.clone()), within.start).0
        })
        .await;
        let mut following: Vec<Offset> =
            chunks.iter().take(FOLLOWING_MAX).map(|chunk| chunk.offsets.end.min(span.offsets.end)).collect();
        following.dedup();
        Ok(Response::Records { offsets, batches, following })
    })
    .await
}

/// See [`Call::FindTime`](crate::port::Call::FindTime).
pub(crate) async fn find_time(
    service: &Service,
    partition: PartitionId,
    time: Option<TimestampMs>,
    log_start: Offset,
) -> Result<Option<(Offset, TimestampMs)>> {
    let _slot = service.reader.searches[service.node.runtime.random() as usize % SEARCHES_MAX].lock().await;
    let (tier, start) = (service.tier()?, service.node.catalog().storage().start(partition, log_start));
    let used = Cell::new(None);
    confirming(service, partition, start, &used, async || {
        // The last object may be a deposed leader's, or have the time only in records that are deleted.
        let is_enough = |objects: &[ObjectName]| {
            objects.iter().filter(|object| Some(object.newest) >= time).count() > WINDOW_OBJECTS
        };
        let (mut objects, is_whole) =
            tier.objects((partition, None), start, |objects| time.is_some() && is_enough(objects)).await?;
        objects.retain(|object| {
            object.offsets.start < log_start
                && service.node.catalog().storage().tokens.contains(&object.token)
        });
        let spans = listing::resolve(objects);
        let listed =
            spans.last().filter(|_| !is_whole).map_or(log_start, |last| last.offsets.end.min(log_start));
        // The record may be among those that are missing.
        let gap = listing::gaps(&spans, start..listed).first().map(|gap| gap.start);
        let unless_after_gap = |found: Option<(Offset, TimestampMs)>| match gap {
            Some(gap) if time.is_none() || found.is_none_or(|(offset, _)| offset > gap) => {
                Err(no_object(gap))
            }
            _ => Ok(found),
        };
        let Some(time) =
            time.or(spans.iter().map(|span| span.object.newest).max()).filter(|time| time.get() >= 0)
        else {
            return unless_after_gap(None);
        };
        for span in spans.iter().filter(|span| span.object.newest >= time) {
            let offsets = span.offsets.start.max(start)..span.offsets.end.min(log_start);
            let may_have = |chunk: &&Chunk| {
                chunk.newest >= time && chunk.offsets.end > offsets.start && chunk.offsets.start < offsets.end
            };
            used.set(Some(Rc::clone(&span.object)));
            for chunk in index(service, &span.object).await?.iter().filter(may_have) {
                let (batches, offsets) = (tier.chunk(&span.object, chunk).await?, offsets.clone());
                let keyring = service.node.call(service.node.owner(partition), Request::Keyring).await;
                let found =
                    compute(&*service.node.runtime, move || first_at(&keyring, &batches, &offsets, time))
                        .await;
                if let Some(found) = found.map_err(|error| Error::Retry(error.to_string()))? {
                    return unless_after_gap(Some(found));
                }
            }
        }
        unless_after_gap(None)
    })
    .await
}

/// Returns the first record among `offsets` at or after `time`.
fn first_at(keyring: &Keyring, batches: &[u8], offsets: &Range<Offset>, time: TimestampMs) -> TimeFound {
    let mut candidates =
        Batches::new(batches).map_while(Result::ok).filter(|(header, _)| header.max_timestamp >= time);
    let find = |batch| partition::find_time(keyring, batch, time, offsets, DECOMPRESSED_BYTES_MAX);
    candidates.find_map(|(_, batch)| find(batch).transpose()).transpose()
}
