//! Has each dead-letter topic inherit the ACLs of the letters that release 0.3.0, or a cluster with such a node, has written without that.
//!
//! Each partition's leader reads it once. The metadata record that says so excludes older nodes, so all later letters are protected before
//! they are written.

use core::convert::Infallible;
use core::ops::Range;
use core::time::Duration;

use bytes::Bytes;
use ringmain_metadata::audit_text::Description;
use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_metadata::controller::{Command, check_name};
use ringmain_metadata::level::Level;
use ringmain_metadata::mirror_acls::closing_name;
use ringmain_metadata::restores::RestoreChange;
use ringmain_service::compute;
use ringmain_service::port::{Request, Status};
use ringmain_wire::batch::{Batches, Record, RecordReader};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId};
use ringmain_wire::native::queues::dead_letter;

use crate::port::Response;
use crate::remote::{Error, Result};
use crate::service::Service;
use crate::{reader, upload};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
const PARTITIONS_PER_RECORD: usize = 4_096;
/// Any producer can write headers that name topics, but the size of a topic's settings is limited.
const ORIGINALS_MAX: usize = 100;

/// The name of a letter's topic, and its id unless release 0.3.0 has written the letter.
type Source = (String, Option<String>);

struct Scan {
    left: Range<Offset>,
    has_failed: bool,
}

pub(crate) async fn run(service: &Service) -> Infallible {
    let (mut scans, mut pending, mut version) = (SortedMap::new(), Vec::new(), None);
    loop {
        service.node.sleep(POLL_INTERVAL).await;
        if version.replace(service.node.catalog_version()) != version {
            pending = service.node.catalog().unexamined_letters();
            let ids = SortedSet::from_iter(&pending);
            scans.retain(|id, _| ids.contains(id));
        }
        if !pending.is_empty() {
            examine(service, &pending, &mut scans).await;
        }
    }
}

/// Continues the scans of those of `partitions` that this node leads.
async fn examine(service: &Service, partitions: &[PartitionId], scans: &mut SortedMap<PartitionId, Scan>) {
    let role = service.node.role().await;
    if role.level < Level::COPIES || role.controller.is_none() {
        return;
    }
    let mut done = Vec::new();
    for status in service.node.all_statuses(partitions).await.into_iter().filter(|it| !it.awaits_resume) {
        let id = status.partition;
        let scan = scans.entry(id).or_insert(Scan { left: Offset::ZERO..status.end, has_failed: false });
        match continue_scan(service, status, &mut scan.left).await {
            Ok(()) => done.extend(scan.left.is_empty().then_some(id)),
            Err(_) if core::mem::replace(&mut scan.has_failed, true) => {}
            Err(error) => tracing::warn!(
                "the dead letters in {} may lack the ACLs of their topics until they have been read: {error}",
                service.node.catalog().name_of(id)
            ),
        }
    }
    for page in done.chunks(PARTITIONS_PER_RECORD) {
        if let Err(error) = service.submit_restore(RestoreChange::SetLettersExamined(page.to_vec())).await {
            tracing::debug!("the examination of dead letters is recorded later: {error}");
        }
    }
}

/// Protects the letters among `left` as far as they are stable.
async fn continue_scan(service: &Service, status: Status, left: &mut Range<Offset>) -> Result<()> {
    let id = status.partition;
    let start = service.node.catalog().storage().start(id, status.log_start);
    *left = left.start.max(start)..left.end.min(status.end);
    while left.start < left.end.min(status.stable_end) {
        let (mut pieces, next) = match read(service, status, left.start).await {
            Err(Error::Damaged(problem)) => {
                inherit(service, id, None).await?;
                let name = service.node.catalog().name_of(id);
                tracing::error!(
                    "the topic of {name} is closed to readers, because the ACLs of its dead letters are unknown: {problem}"
                );
                left.start = left.end;
                break;
            }
            read => read?,
        };
        let keyring = service.node.call(service.node.owner(id), Request::Keyring).await;
        let decode = move || keyring.decrypt_pieces(&mut pieces).map(|()| sources(&pieces.concat()));
        let sources = compute(&*service.node.runtime, decode).await;
        inherit(service, id, Some(sources.map_err(|error| Error::Retry(error.to_string()))?)).await?;
        left.start = next;
    }
    Ok(())
}

/// Returns some batches from `offset` on, and where they end.
async fn read(service: &Service, status: Status, offset: Offset) -> Result<(Vec<Bytes>, Offset)> {
    if offset < status.log_start {
        let Response::Records { offsets, batches, .. } =
            reader::read(service, status.partition, offset, status.log_start).await?
        else {
            unreachable!("a read returns records")
        };
        return Ok((vec![batches], offsets.end));
    }
    let batches = upload::read_local(service, status, offset).await?.pieces.concat();
    let last = Batches::new(&batches).map_while(Result::ok).last();
    let next = last.ok_or_else(|| Error::Retry("the log has changed".to_owned()))?.0.next_offset();
    Ok((vec![batches.into()], next))
}

/// Returns the topics whose records are in these letters. A batch that cannot be decoded is not from a queue.
fn sources(batches: &[u8]) -> SortedSet<Source> {
    let source = |record: Record<'_>| {
        let headers = Vec::from_iter(record.headers);
        let text = |key: &str| {
            let (_, value) = headers.iter().rfind(|(name, _)| *name == key.as_bytes())?;
            Some(String::from_utf8_lossy(value.unwrap_or_default()).into_owned())
        };
        let name = text(dead_letter::TOPIC).filter(|name| check_name(name).is_ok())?;
        text(dead_letter::OMITTED).is_none().then(|| (name, text(dead_letter::TOPIC_ID)))
    };
    let mut sources = SortedSet::new();
    for (_, batch) in Batches::new(batches).map_while(Result::ok) {
        let reader = RecordReader::new(batch, DECOMPRESSED_BYTES_MAX);
        sources
            .extend(reader.iter().flat_map(RecordReader::records).map_while(Result::ok).filter_map(source));
    }
    sources
}

/// Returns the names whose ACLs protect the letters of `sources` in `target`.
fn originals(catalog: &Catalog, target: &Topic, sources: SortedSet<Source>) -> SortedSet<String> {
    let mirrors = catalog.mirrors();
    let mirror = mirrors.topics.get(&target.id).and_then(|it| mirrors.by_name.get(&it.mirror));
    let original = |(name, id): Source| match (mirror, id) {
        (None, _) => Some(name),
        (Some(mirror), None) => Some([&*mirror.options.prefix, &name].concat()),
        // The letters of the mirror's source have come with their ACLs.
        (Some(_), Some(id)) => catalog.stored_topics().any(|it| it.id.to_string() == id).then_some(name),
    };
    sources.into_iter().filter_map(original).collect()
}

/// Has a partition's topic inherit from `sources`, or closes it to readers if those are unknown.
async fn inherit(service: &Service, id: PartitionId, sources: Option<SortedSet<Source>>) -> Result<()> {
    let (alter, line) = {
        let catalog = service.node.catalog();
        let target = catalog.visible_topic_of(id).ok_or_else(upload::deposed)?;
        let is_new = |name: &String| *name != target.name && target.originals().all(|it| it != name);
        let names =
            sources.map(|it| Vec::from_iter(originals(&catalog, target, it).into_iter().filter(is_new)));
        let names =
            names.filter(|it| it.is_empty() || it.len() + target.originals().count() <= ORIGINALS_MAX);
        let names =
            names.unwrap_or_else(|| Vec::from_iter(Some(closing_name(target)).filter(is_new))).join(",");
        if names.is_empty() {
            return Ok(());
        }
        let line = format!("topic {:?} inherits the ACLs of {names:?}", target.name);
        (target.inherit(names), line)
    };
    service.submit_command(Command::Alter(alter)).await?;
    Description::new(line).log_as("(dead letters)", "changed");
    Ok(())
}
