//! Restores, on the controller: creates hidden topics, and gives them their names once their leaders have filled them.
//!
//! Every step is in the metadata log and can be repeated, so a restore survives crashes and elections. The source is only read.

use core::cell::RefCell;
use core::convert::Infallible;
use core::time::Duration;

use ringmain_coordinators::groups::OFFSETS_TOPIC;
use ringmain_coordinators::transactions::TRANSACTIONS_TOPIC;
use ringmain_metadata::catalog::{Record, Topic};
use ringmain_metadata::level::Level;
use ringmain_metadata::storage::{ClusterRestore, Hidden, RestoreSource, RestoredTopic, StorageChange};
use ringmain_service::rpc::{self, Rpc};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionId, ProducerId, TimestampMs, TopicId};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::storage::BackupReport;

use crate::fill::{self, Filled, POLL_INTERVAL};
use crate::remote::{Error, Remote, Result};
use crate::service::Service;
use crate::{backup, cut, cut_reader};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// A restored cluster allocates producer ids from this far above those in the backup, because survivors have later ones.
const PRODUCER_ID_GAP: i64 = 1 << 40;

#[derive(Default)]
pub(crate) struct State {
    /// What the leaders could not restore, by topic, until it is reported.
    losses: RefCell<SortedMap<TopicId, Vec<String>>>,
}

fn restored_topic(topic: &Topic, id: TopicId, name: &str, cut: &str) -> StorageChange {
    StorageChange::CreateRestored(RestoredTopic {
        id,
        name: name.to_owned(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: topic
            .configs
            .iter()
            .map(|(key, value)| ConfigEntry { key: key.clone(), value: value.clone() })
            .collect(),
        source: RestoreSource { cut: cut.to_owned(), topic: topic.id },
    })
}

/// Returns once the cluster has been restored, if this node was started with `--restore`.
pub(crate) async fn restore_cluster(service: &Service) -> Result<()> {
    let Some((source, settings)) = service.source.as_ref().zip(service.settings.restore.as_ref()) else {
        return Ok(());
    };
    let failed = |error| Error::Invalid(format!("cannot restore from {}: {error}", source.bucket.url()));
    let state = || service.node.catalog().storage().restore.clone();
    let mut selected = Ok(None);
    if state() == ClusterRestore::None {
        if service.node.catalog().stored_topics().next().is_some() {
            return Err(failed(Error::Invalid(
                "this node has topics; use empty data directories, or remove --restore".to_owned(),
            )));
        }
        selected = cut::list(source)
            .await
            .and_then(|cuts| cut::select(source, &cuts, settings.at))
            .map(Some)
            .map_err(failed);
        if let Err(error) = &selected {
            tracing::warn!("{error}; this node stops unless its cluster has been restored already");
        }
    }
    while state() != ClusterRestore::Done {
        let role = service.node.role().await;
        // A node that replaces a lost one learns only from the controller that there is nothing to restore.
        let selected = match &selected {
            Err(error) if role.controller.is_some() && state() == ClusterRestore::None => {
                return Err(error.clone());
            }
            selected => selected.as_ref().ok().and_then(Option::as_deref),
        };
        if role.is_controller() && role.level >= Level::STORAGE {
            match drive_cluster_restore(service, source, selected).await {
                Err(error @ (Error::Invalid(_) | Error::Damaged(_))) => return Err(failed(error)),
                Err(error) => tracing::debug!("the restore is retried: {error}"),
                Ok(()) => break,
            }
        }
        service.node.sleep(POLL_INTERVAL).await;
    }
    // The source is no longer needed, so its failures are none of this node's.
    service.stats.unavailable.set(service.tier().is_ok_and(|tier| tier.failure().is_some()));
    Ok(())
}

async fn drive_cluster_restore(service: &Service, source: &Remote, selected: Option<&str>) -> Result<()> {
    if let Some(key) = selected.filter(|_| service.node.catalog().storage().restore == ClusterRestore::None) {
        // A damaged backup must fail before the cluster is bound to it.
        let cut = cut::load(source, key).await?;
        cut_reader::read_commits(source, &cut, &cut_reader::read_metadata(source, &cut).await?.0).await?;
        service.submit(StorageChange::BeginRestore(key.to_owned())).await?;
    }
    let ClusterRestore::Running(key) = service.node.catalog().storage().restore.clone() else {
        return Ok(());
    };
    let cut = cut::load(source, &key).await?;
    let (catalog, access) = cut_reader::read_metadata(source, &cut).await?;
    // Transactions are resolved while the partitions are filled, and all transactional ids are forgotten.
    let mut topics: Vec<&Topic> = catalog.topics().filter(|topic| topic.name != TRANSACTIONS_TOPIC).collect();
    // Coordinators drop the offsets of topics that they do not know, so theirs comes last.
    topics.sort_by_key(|topic| topic.name == OFFSETS_TOPIC);
    let time = cut::format_time(cut.at);
    tracing::info!("restoring {} topics from the backup of {time} in {}", topics.len(), source.bucket.url());
    let producers = Record::ProducerIds { next: ProducerId(catalog.producer_next().get() + PRODUCER_ID_GAP) };
    for change in access.iter().chain([&producers]) {
        service.submit(StorageChange::Replay(change.encode())).await?;
    }
    for topic in &topics {
        service.submit(restored_topic(topic, topic.id, &topic.name, &key)).await?;
    }
    let mut logged_at = service.node.now();
    while !poll_progress(service, &mut logged_at).await?.values().all(|&is_filled| is_filled) {
        service.node.sleep(POLL_INTERVAL).await;
    }
    for topic in &topics {
        service.submit(StorageChange::Reveal { id: topic.id, name: topic.name.clone() }).await?;
    }
    service.submit(StorageChange::EndRestore).await?;
    let report = cut.report(|id| topics.iter().any(|topic| topic.id == id.topic));
    let losses: Vec<String> = service.restore.losses.take().into_values().flatten().collect();
    losses.iter().for_each(|loss| tracing::error!("the restore is incomplete: {loss}"));
    report.warnings.iter().for_each(|warning| tracing::warn!("the restored backup has a limit: {warning}"));
    if catalog.auth().demand() > service.node.catalog().auth().demand() {
        let demand = catalog.auth().demand().name();
        tracing::warn!(
            "the backed-up cluster ran with --auth {demand}; unless this one does too, its ACLs do not protect it"
        );
    }
    let (topics, partitions, offsets) = (topics.len(), report.partitions, report.offsets);
    if losses.is_empty() {
        tracing::info!(topics, partitions, offsets, "the cluster is restored as it was at {time}");
    } else {
        let lost = losses.len();
        tracing::error!(
            topics,
            partitions,
            "the backup of {time} is restored without {lost} ranges of records; see above"
        );
    }
    Ok(())
}

/// Asks the leaders how far they are. Returns for each topic that is being restored whether it is complete.
async fn poll_progress(
    service: &Service,
    logged_at: &mut ringmain_shard::time::Mono,
) -> Result<SortedMap<TopicId, bool>> {
    if !service.node.role().await.is_controller() {
        return Err(Error::Retry("this node is no longer the controller".to_owned()));
    }
    let nodes = rpc::call_all::<Vec<Filled>>(&service.node, &Rpc::RestoreProgress, rpc::TIMEOUT).await;
    let mut reports: Vec<Filled> = nodes.into_values().flatten().collect();
    for report in &reports {
        let mut losses = service.restore.losses.borrow_mut();
        for loss in &report.losses {
            let known = losses.entry(report.partition.topic).or_default();
            known.extend((!known.contains(loss)).then(|| loss.clone()));
        }
    }
    reports.sort_by_key(|report| report.high_watermark);
    let reports: SortedMap<PartitionId, Filled> =
        reports.into_iter().map(|report| (report.partition, report)).collect();
    let (mut topics, mut done, mut total, mut leaderless) = (SortedMap::new(), 0, 0, 0);
    for (id, source) in fill::restoring(service) {
        let is_complete = topics.entry(id.topic).or_insert(true);
        let backup = fill::backup(service, &source.cut).await?;
        let Some(entry) = backup.entry(&source, id).filter(|entry| entry.end.get() > 0) else { continue };
        let report = reports.get(&id);
        *is_complete &=
            report.is_some_and(|report| report.high_watermark >= entry.end && report.start >= entry.start);
        done += report.map_or(0, |report| {
            report.high_watermark.clamp(entry.start, entry.end).get() - entry.start.get()
        });
        total += entry.end.get() - entry.start.get();
        leaderless += usize::from(report.is_none());
    }
    if service.node.now() >= *logged_at + PROGRESS_INTERVAL {
        *logged_at = service.node.now();
        let percent = i128::from(done) * 100 / i128::from(total.max(1));
        let waiting = (leaderless > 0)
            .then(|| format!("; {leaderless} partitions have no leader that can read the backup"));
        tracing::info!("restoring: {done} of {total} offsets ({percent} %){}", waiting.unwrap_or_default());
    }
    Ok(topics)
}

/// Gives single topics their names once they are filled.
pub(crate) async fn run(service: &Service) -> Infallible {
    let mut logged_at = service.node.now();
    loop {
        let is_idle = fill::restoring(service).is_empty()
            || matches!(service.node.catalog().storage().restore, ClusterRestore::Running(_));
        if is_idle {
            logged_at = service.node.now();
        } else if let Ok(topics) = poll_progress(service, &mut logged_at).await {
            for (id, _) in topics.into_iter().filter(|&(_, is_complete)| is_complete) {
                let Some(mut name) = service.node.catalog().by_id(id).map(|topic| topic.name.clone()) else {
                    continue;
                };
                if service.node.catalog().by_name(&name).is_some() {
                    let free = format!("restored-{id}");
                    tracing::warn!(
                        "topic {name:?} was created during its restore, so the restored topic is named {free:?}"
                    );
                    name = free;
                }
                if let Err(error) = service.submit(StorageChange::Reveal { id, name }).await {
                    tracing::debug!("a restored topic gets its name later: {error}");
                }
            }
        }
        service.node.sleep(if is_idle { 4 * POLL_INTERVAL } else { POLL_INTERVAL }).await;
    }
}

/// Restores `topic` from the cluster's own backups as `name`, and waits until it is complete.
pub(crate) async fn restore_topic(
    service: &Service,
    topic: &str,
    name: &str,
    at: Option<TimestampMs>,
) -> Result<BackupReport> {
    let key = cut::select(service.tier()?, &backup::own_cuts(service).await?, at)?;
    let backup = fill::backup(service, &key).await?;
    let source = backup.catalog.by_name(topic).ok_or_else(|| {
        let time = cut::format_time(backup.cut.at);
        Error::Invalid(format!("the backup of {time} has no topic {topic:?}; choose another with --at, see `ringmain backup list`"))
    })?;
    // Internal topics are protected by their names.
    if let Some(reserved) = [topic, name].into_iter().find(|name| name.starts_with("__")) {
        return Err(Error::Invalid(format!(
            "names that begin with two underscores are reserved; {reserved:?} cannot be used in a restore"
        )));
    }
    let id = TopicId::from_random([service.node.runtime.random(), service.node.runtime.random()]);
    service.submit(restored_topic(source, id, name, &key)).await?;
    while matches!(service.node.catalog().storage().hidden.get(&id), Some(Hidden::Restoring(_))) {
        service.node.sleep(POLL_INTERVAL / 5).await;
    }
    let mut report = backup.cut.report(|partition| partition.topic == source.id);
    report.problems = service.restore.losses.borrow_mut().remove(&id).unwrap_or_default();
    match service.node.catalog().by_id(id) {
        Some(restored) if restored.name != name => {
            report.problems.push(format!("{name:?} was taken; the topic is {:?}", restored.name));
        }
        Some(_) => {}
        None => {
            return Err(Error::Invalid(
                "the restore has failed; the log of the new topic's leader says why".to_owned(),
            ));
        }
    }
    Ok(report)
}
