//! Uploads the records of one partition.

use ringmain_service::compute;
use ringmain_service::port::{LocalRecords, Request, Status};
use ringmain_shard::reason::Reason;
use ringmain_wire::batch::{Batches, Codec, blank};
use ringmain_wire::ids::{Offset, TimestampMs};

use crate::leader::{self, Led, Mode};
use crate::object::{self, CHUNK_BYTES, Chain, Encoded, ObjectName, Uploader};
use crate::remote::{Error, Result};
use crate::service::Service;
use crate::{listing, ownership, starts};

fn deposed() -> Error {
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
/// whether the uploaded range has changed.
pub(crate) async fn work_on(service: &Service, led: &Led, bytes_max: usize) -> Result<bool> {
    let (id, before) = (refresh(service, led).await?.partition, led.uploaded.get());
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
    Ok(led.uploaded.get() != before)
}

/// Lists the bucket to learn how far earlier leaders have come.
pub(crate) async fn find_uploaded(service: &Service, led: &Led) -> Result<()> {
    let Status { partition, epoch, log_start, end, .. } = led.status.get();
    let last_removed = Offset((log_start.get() - 1).max(0));
    let (mut objects, _) = service.tier()?.objects((partition, None), last_removed, |_| false).await?;
    let epochs = service
        .node
        .call(service.node.owner(partition), |reply| Request::Epochs(partition, epoch, reply))
        .await
        .ok_or_else(deposed)?;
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
    let Status { log_start, closed_end, .. } = refresh(service, led).await?;
    led.chain.set(Some((Chain { epoch, started }, closed_end)));
    led.uploaded.set(Some((log_start, log_start)));
    led.remote_bytes.set(Some(0));
    led.uploaded_at.set(service.node.now());
    Ok(())
}

async fn upload(service: &Service, led: &Led, bytes_max: usize) -> Result<()> {
    let status @ Status { partition, epoch, log_start, .. } = led.status.get();
    let Some((mut from, end)) = led.uploaded.get() else { return Ok(()) };
    if end < log_start {
        // These records were deleted before they could be uploaded.
        from = log_start;
        led.uploaded.set(Some((from, from)));
    }
    let token = ownership::upload_token(service, led.claims_before).await?;
    let chunks = read(service, status, end.max(log_start), bytes_max).await?;
    let chain = led.chain.get().map(|(chain, _)| chain);
    let (now, random) = (service.node.runtime.now().wall, service.node.runtime.random() as u32);
    let Some((name, parts)) =
        object::assemble(Uploader { partition, chain, epoch, now, token, random }, chunks)
    else {
        return Ok(());
    };
    let tier = service.tier()?;
    tier.put(&name.key(), parts).await?;
    if let Err(error) = tier.index(&name).await {
        // The next leader would count a damaged object by its name.
        if matches!(error, Error::Damaged(_)) {
            tracing::warn!("an upload is repeated: {error}");
            tier.delete(&name.key()).await?;
        }
        return Err(error);
    }
    service.stats.uploaded_bytes.add(name.record_bytes as usize);
    service.stats.stored_bytes.add(name.bytes as usize);
    led.uploaded.set(Some((from, name.offsets.end)));
    led.remote_bytes.set(led.remote_bytes.get().map(|bytes| bytes + name.record_bytes));
    led.uploaded_at.set(service.node.now());
    led.waiting_since.set(None);
    Ok(())
}

/// Reads stable records from `offset` on, until they exceed `bytes_max`.
async fn read(
    service: &Service,
    status: Status,
    mut offset: Offset,
    bytes_max: usize,
) -> Result<Vec<Encoded>> {
    let Status { partition, epoch, stable_end, .. } = status;
    let codec =
        service.node.catalog().topic_of(partition).and_then(|topic| topic.settings_in_force().tier.codec);
    let (mut chunks, mut batches, mut bytes) = (Vec::new(), Vec::new(), 0);
    loop {
        let from = offset;
        if offset < stable_end && bytes + batches.len() < bytes_max {
            match service
                .node
                .call(service.node.owner(partition), |reply| Request::Read {
                    partition,
                    epoch,
                    offset,
                    reply,
                })
                .await
            {
                Ok(records) => offset = copy_records(&records, offset, &mut batches),
                Err(reason) if chunks.is_empty() && batches.is_empty() || reason == Reason::NotLeader => {
                    return Err(Error::Retry(format!(
                        "its records at offset {offset} cannot be read: {reason}"
                    )));
                }
                Err(_) => {}
            }
        }
        if batches.len() >= CHUNK_BYTES || offset == from && !batches.is_empty() {
            bytes += batches.len();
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

/// Appends the batches to `out`, aborted ones as empty batches, so that readers of the tier need no list of aborted transactions. Returns
/// the offset after them.
fn copy_records(records: &LocalRecords, mut offset: Offset, out: &mut Vec<u8>) -> Offset {
    out.reserve(records.pieces.iter().map(bytes::Bytes::len).sum());
    for (header, batch) in records.pieces.iter().flat_map(|piece| Batches::new(piece).map_while(Result::ok)) {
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
