//! Uploads the records of one partition.

use core::ops::Range;
use core::time::Duration;

use ringmain_service::compute;
use ringmain_service::port::{LocalRecords, Request, Status};
use ringmain_shard::reason::Reason;
use ringmain_wire::batch::{Batches, Codec, blank};
use ringmain_wire::ids::{Offset, TimestampMs};

use crate::cut_reader::describe_loss;
use crate::leader::{self, Led, Mode};
use crate::object::{self, CHUNK_BYTES, Chain, Encoded, ObjectName, Uploader};
use crate::remote::{Error, Partitions, Result};
use crate::service::Service;
use crate::{check, listing, merge, ownership, repair, starts};

/// Why records are not in the bucket.
pub(crate) const UNREADABLE: &str = "the leader's replica is damaged there; see `ringmain cluster health`";

pub(crate) fn deposed() -> Error {
    Error::Retry("this node no longer leads the partition".to_owned())
}

/// Updates the partition's status. Fails if its leader or its mode has changed.
async fn refresh(service: &Service, led: &Led) -> Result<Status> {
    let current = leader::refresh(service, &[led.status.get().partition]).await.pop();
    current
        .filter(|current| core::ptr::eq(&raw const **current, led))
        .map(|_| led.status.get())
        .ok_or_else(deposed)
}

/// Does the next piece of work on a partition: uploads one object of at most about `bytes_max`, and moves its start in the tier. Returns
/// whether it has made progress.
pub(crate) async fn work_on(service: &Service, led: &Led, bytes_max: usize) -> Result<bool> {
    let (id, before) = (refresh(service, led).await?.partition, led.uploaded.get());
    let has_repaired = repair::work_on(service, led, bytes_max).await?;
    if led.needs_upload(service) {
        match (led.mode, before) {
            (Mode::Compacted, None) => begin_chain(service, led).await?,
            (_, None) => find_uploaded(service, led).await?,
            (_, Some(_)) => {}
        }
    }
    // This comes first, because it looks for a gap that the upload would skip.
    starts::update(service, led).await?;
    if led.needs_upload(service) {
        upload(service, led, bytes_max).await?;
        starts::update(service, led).await?;
    }
    leader::publish(service, &[id]).await;
    refresh(service, led).await?;
    Ok(has_repaired || led.uploaded.get() != before)
}

/// Lists the bucket to learn how far earlier leaders have come.
pub(crate) async fn find_uploaded(service: &Service, led: &Led) -> Result<()> {
    let Status { partition, epoch, log_start, end, .. } = led.status.get();
    let last_removed = Offset((log_start.get() - 1).max(0));
    let (mut objects, _) = service.tier()?.objects((partition, None), last_removed, |_| false).await?;
    let epochs = service.epochs(partition, epoch).await?;
    let catalog = service.node.catalog();
    objects.retain(|object| catalog.storage().tokens.contains(&object.token));
    // If the last record is in this log, so are all before it (Raft's log matching). Otherwise the partition has lost that record.
    let matches = |object: &ObjectName| {
        object.offsets.end <= end
            && epochs.at(Offset(object.offsets.end.get() - 1)) == Some(object.last_epoch)
    };
    let (spans, start) = (listing::resolve(objects), catalog.storage().start(partition, log_start));
    // While uploads are disabled, retention deletes local records whether or not the bucket has them.
    let has_gap = led.mode == Mode::ReadOnlyTier && listing::find(&spans, last_removed).is_none();
    let upto = if has_gap { start } else { listing::covered_upto(&spans, log_start, matches) };
    if led.uploaded.get().is_none() {
        led.uploaded.set(Some((start, upto)));
    }
    Ok(())
}

/// Stops compaction, and begins a chain at the log start.
async fn begin_chain(service: &Service, led: &Led) -> Result<()> {
    let Status { partition, epoch, .. } = led.status.get();
    // Chains must stay in order even if the clock is set back.
    let started = service.node.runtime.now().wall.max(TimestampMs(service.backup.last_chain.get().get() + 1));
    service.backup.last_chain.set(started);
    led.chain.set(Some((Chain { epoch, started }, Offset(i64::MAX))));
    leader::publish(service, &[partition]).await;
    let Status { log_start, closed_end, compactions, .. } = refresh(service, led).await?;
    led.compactions_before.set(compactions);
    led.chain.set(Some((Chain { epoch, started }, closed_end)));
    led.uploaded.set(Some((log_start, log_start)));
    led.remote_bytes.set(Some(0));
    led.uploaded_at.set(service.node.now());
    Ok(())
}

async fn upload(service: &Service, led: &Led, bytes_max: usize) -> Result<()> {
    let (status @ Status { log_start, .. }, limit) = (led.status.get(), led.upload_limit());
    let Some((mut from, end)) = led.uploaded.get() else { return Ok(()) };
    if end < log_start {
        // These records were deleted before they could be uploaded.
        from = log_start;
        led.uploaded.set(Some((from, from)));
    }
    let (token, offset) = (ownership::upload_token(service, led.claims_before).await?, end.max(log_start));
    let mut merge = merge::begin(service, led, offset).await?;
    let (merged_bytes, earlier) = (merge.batches.len() as u64, core::mem::take(&mut merge.batches));
    let chunks = match read(service, status, offset..limit, earlier, bytes_max).await {
        Err(Error::Damaged(problem)) => return skip_unreadable(service, led, from..offset, problem).await,
        chunks => chunks?,
    };
    let Some(name) = store(service, led, chunks, merge.token.unwrap_or(token)).await? else { return Ok(()) };
    merge.finish(led, &name);
    led.is_stuck.set(false);
    led.uploaded.set(Some((from, name.offsets.end)));
    led.remote_bytes.set(led.remote_bytes.get().map(|bytes| bytes + name.record_bytes - merged_bytes));
    led.uploaded_at.set(service.node.now());
    led.waiting_since.set(None);
    Ok(())
}

/// Writes an object and reads its footer back. Returns its name, if there are any chunks.
pub(crate) async fn store(
    service: &Service,
    led: &Led,
    chunks: Vec<Encoded>,
    token: u64,
) -> Result<Option<ObjectName>> {
    let Status { partition, epoch, .. } = led.status.get();
    let chain = led.chain.get().map(|(chain, _)| chain);
    let (now, random) = (service.node.runtime.now().wall, service.node.runtime.random() as u32);
    let Some((name, parts)) =
        object::assemble(Uploader { partition, chain, epoch, now, token, random }, chunks)
    else {
        return Ok(None);
    };
    let tier = service.tier()?;
    tier.put(&name.key(), parts).await?;
    if let Err(error) = tier.index(&name).await {
        let is_withheld = matches!(error, Error::Store(_)) && tier.fails_alone(&name, Duration::ZERO).await;
        if is_withheld {
            led.is_stuck.set(led.needs_upload(service));
            led.repairs.borrow_mut().give_up();
        }
        // The next leader would count a damaged object by its name.
        if is_withheld || matches!(error, Error::Damaged(_)) {
            tracing::warn!("an upload is repeated: {error}");
            tier.delete(&name.key()).await?;
        }
        return Err(error);
    }
    service.stats.uploaded_bytes.add(name.record_bytes as usize);
    service.stats.stored_bytes.add(name.bytes as usize);
    Ok(Some(name))
}

/// Continues after the damaged records that follow `uploaded`, unless another replica may have them.
async fn skip_unreadable(
    service: &Service,
    led: &Led,
    uploaded: Range<Offset>,
    problem: String,
) -> Result<()> {
    let Status { partition, stable_end, .. } = led.status.get();
    if service.node.catalog().replicas(partition).len() > 1 {
        led.is_stuck.set(true);
        return Err(Error::Retry(problem));
    }
    let next = next_readable(service, led.status.get(), uploaded.end..stable_end).await?;
    let (name, offsets) = (service.node.catalog().name_of(partition), uploaded.end..next);
    if let Some(end) = take_from_earlier_chain(service, led, offsets.clone()).await? {
        tracing::warn!(
            "{name} is damaged at offset {}; its backups keep these records as they were uploaded before",
            offsets.start
        );
        led.uploaded.set(Some((uploaded.start, end)));
        return Ok(());
    }
    tracing::error!("the uploads skip records of {}", describe_loss(&name, &offsets, UNREADABLE));
    check::report_suspicion(service).await;
    led.unreadable.borrow_mut().push(offsets);
    led.uploaded.set(Some((uploaded.start, next)));
    Ok(())
}

/// Copies the first of `offsets` from an earlier chain into the current one, so that they do not expire with that. Returns their end.
async fn take_from_earlier_chain(
    service: &Service,
    led: &Led,
    offsets: Range<Offset>,
) -> Result<Option<Offset>> {
    let (tier, partition) = (service.tier()?, led.status.get().partition);
    let Some((current, _)) = led.chain.get() else { return Ok(None) };
    let listed = Partitions::new(tier, &object::directory(partition, None)).next().await?;
    let has_them = |object: &ObjectName| {
        object.chain != Some(current)
            && object.offsets.contains(&offsets.start)
            && service.node.catalog().storage().tokens.contains(&object.token)
    };
    let objects = listed.into_iter().flat_map(|(_, objects)| objects).filter(has_them);
    let Some(earlier) = objects.max_by_key(|object| (object.chain, object.precedence())) else {
        return Ok(None);
    };
    let read = async {
        let index = tier.index(&earlier).await?;
        tier.chunk(&earlier, &index[index.partition_point(|chunk| chunk.offsets.end <= offsets.start)]).await
    };
    let records = match read.await {
        Err(Error::Damaged(_)) => return Ok(None),
        read => {
            LocalRecords { pieces: vec![object::slice(&read?, offsets.clone())], ..LocalRecords::default() }
        }
    };
    let mut batches = Vec::new();
    copy_records(&records, offsets, &mut batches);
    let token = ownership::upload_token(service, led.claims_before).await?;
    let chunk = compute(&*service.node.runtime, move || object::encode_chunk(batches, Codec::None)).await;
    let stored = store(service, led, vec![chunk], token).await?;
    Ok(stored.map(|name| name.offsets.end))
}

/// Returns the end of the damaged records with which `offsets` begin.
pub(crate) async fn next_readable(
    service: &Service,
    status: Status,
    offsets: Range<Offset>,
) -> Result<Offset> {
    let is_damaged = async |offset| match read_local(service, status, offset).await {
        Err(Error::Damaged(_)) => Ok(true),
        read => read.map(|_| false),
    };
    // Doubles the distance until a read succeeds, and then bisects.
    let (mut damaged, mut next, mut step) = (offsets.start, offsets.end, 1);
    while damaged.plus(1) < next {
        let offset = Offset(damaged.get() + step.min((next.get() - damaged.get()) / 2));
        *(if is_damaged(offset).await? { &mut damaged } else { &mut next }) = offset;
        step = step.saturating_mul(2);
    }
    Ok(next)
}

/// Reads a few stable batches. Fails with [`Error::Damaged`] if the replica is damaged at `offset`.
pub(crate) async fn read_local(service: &Service, status: Status, offset: Offset) -> Result<LocalRecords> {
    let Status { partition, epoch, .. } = status;
    let read = service.node.call(service.node.owner(partition), |reply| Request::Read {
        partition,
        epoch,
        offset,
        reply,
    });
    read.await.map_err(|reason| {
        let problem = format!("its records at offset {offset} cannot be read: {reason}");
        if reason == Reason::PartitionDamaged { Error::Damaged(problem) } else { Error::Retry(problem) }
    })
}

/// Reads the stable records among `offsets` until they exceed `bytes_max`, and encodes them after `batches`. Returns no chunks if it has
/// read nothing.
pub(crate) async fn read(
    service: &Service,
    status: Status,
    offsets: Range<Offset>,
    mut batches: Vec<u8>,
    bytes_max: usize,
) -> Result<Vec<Encoded>> {
    let codec = service
        .node
        .catalog()
        .topic_of(status.partition)
        .and_then(|topic| topic.settings_in_force().tier.codec);
    let (mut chunks, mut offset, mut bytes) = (Vec::new(), offsets.start, 0);
    loop {
        let (from, before) = (offset, batches.len());
        if offset < offsets.end && bytes < bytes_max {
            match read_local(service, status, offset).await {
                Ok(records) => offset = copy_records(&records, offset..offsets.end, &mut batches),
                Err(error) if offset == offsets.start => return Err(error),
                // What has been read is committed, and the next upload reports the error.
                Err(_) => {}
            }
        }
        if offset == offsets.start {
            return Ok(Vec::new());
        }
        bytes += batches.len() - before;
        if batches.len() >= CHUNK_BYTES || offset == from && !batches.is_empty() {
            let full = core::mem::take(&mut batches);
            chunks.push(
                compute(&*service.node.runtime, move || {
                    object::encode_chunk(full, codec.unwrap_or(Codec::None))
                })
                .await,
            );
        }
        if offset == from {
            return Ok(chunks);
        }
    }
}

/// Appends the batches among `offsets` to `out`, aborted ones as empty batches, so that readers of the tier need no list of aborted transactions. Returns
/// the offset after them.
fn copy_records(records: &LocalRecords, offsets: Range<Offset>, out: &mut Vec<u8>) -> Offset {
    let mut offset = offsets.start;
    out.reserve(records.pieces.iter().map(bytes::Bytes::len).sum());
    let batches = records.pieces.iter().flat_map(|piece| Batches::new(piece).map_while(Result::ok));
    for (header, batch) in batches.take_while(|(header, _)| header.base_offset < offsets.end) {
        if header.records == 0 || !header.is_control() && records.aborted.has(&header) {
            // Compaction may have merged empty batches across `offset`.
            out.extend_from_slice(&blank(offset, header.next_offset(), header.leader_epoch));
        } else {
            out.extend_from_slice(batch);
        }
        offset = header.next_offset();
    }
    offset
}
