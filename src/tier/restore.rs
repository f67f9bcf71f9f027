//! Restores, on the controller: creates hidden topics, and gives them their names once their leaders have filled them.
//!
//! Every step is in the metadata log and can be repeated, so a restore survives crashes and elections. The source is only read.

use core::convert::Infallible;
use core::time::Duration;
use std::collections::BTreeMap;

use ringmain_base::units::format_exact_time;
use ringmain_coordinators::groups::OFFSETS_TOPIC;
use ringmain_coordinators::transactions::TRANSACTIONS_TOPIC;
use ringmain_metadata::audit_text::Description;
use ringmain_metadata::catalog::{Catalog, REPLICATION_FACTOR_DEFAULT, Record, Topic};
use ringmain_metadata::closed_topics;
use ringmain_metadata::config::validation;
use ringmain_metadata::controller::Command;
use ringmain_metadata::restores::RestoreChange;
use ringmain_metadata::runtime_settings::Update;
use ringmain_metadata::storage::{ClusterRestore, RestoreSource, RestoredTopic, StorageChange};
use ringmain_service::rpc::{self, Rpc};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId, ProducerId, TimestampMs, TopicId};
use ringmain_wire::native::messages::ConfigEntry;

use crate::cut::{Cut, CutName, Selected};
use crate::fill::{self, Filled, POLL_INTERVAL};
use crate::lineage::Backups;
use crate::remote::{Error, Remote, Result};
use crate::service::Service;
use crate::{cut, cut_reader, ownership};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// A restored cluster allocates producer ids from this far above those in the backup, because survivors have later ones.
pub(crate) const PRODUCER_ID_GAP: i64 = 1 << 40;
/// Names of topics per record of the metadata log.
const NAMES_MAX: usize = 512;

/// Returns the change that creates a topic with `configs` for the records of a backup's `topic`.
pub(crate) fn restored_topic(
    topic: &Topic,
    id: TopicId,
    name: &str,
    cut: &str,
    mut configs: BTreeMap<String, String>,
) -> StorageChange {
    if name != topic.name {
        ringmain_metadata::config::keyed::replace_target_with_original(&mut configs);
        // Its subjects keep their names.
        configs.retain(|key, _| !validation::KEYS.contains(&&**key));
    }
    StorageChange::CreateRestored(RestoredTopic {
        id,
        name: name.to_owned(),
        partitions: topic.partitions,
        // The controller lowers it to the number of nodes.
        replication_factor: if topic.wants_replicas {
            REPLICATION_FACTOR_DEFAULT
        } else {
            topic.replication_factor
        },
        configs: configs.into_iter().map(|(key, value)| ConfigEntry { key, value }).collect(),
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
    // No restore can begin once there are topics, and this node would lead partitions while it refuses their clients.
    let refuse_topics = || {
        let catalog = service.node.catalog();
        if catalog.storage().restore == ClusterRestore::None && catalog.stored_topics().next().is_some() {
            return Err(failed(Error::Invalid(
                "this node or its cluster has topics; remove --restore, or give it to all nodes, with empty data directories and, \
                 if they have a --tier, an empty prefix"
                    .to_owned(),
            )));
        }
        Ok(())
    };
    refuse_topics()?;
    let mut selected = Ok(None);
    if state() == ClusterRestore::None {
        selected = async { Backups::of_prefix(source).await?.select(settings.at).await }
            .await
            .map(Some)
            .map_err(failed);
        if let Err(error) = &selected {
            tracing::warn!("{error}; this node stops unless its cluster has been restored already");
        }
    }
    if let Some((ClusterRestore::Running(key), at)) = settings.at.map(|at| (state(), at))
        && let Some(begun) = CutName::parse(key).map(|name| name.at).filter(|&begun| begun != at)
        && (begun > at || cut::list(source).await.map_err(failed)?.iter().any(|cut| cut.at == at))
    {
        let begun = format_exact_time(begun);
        return Err(failed(Error::Invalid(format!(
            "this node is in the middle of restoring the backup of {begun}; for another --at, empty the data directories of all nodes"
        ))));
    }
    let (mut has_compared, mut awaited) = (false, None);
    while state() != ClusterRestore::Done {
        let role = service.node.role().await;
        // Until the node has the current metadata, it may see topics that were purged before a restore.
        if let Some(controller) = role.controller.filter(|_| state() == ClusterRestore::None) {
            refuse_topics()?;
            if !role.is_controller() {
                if awaited.replace(controller) != Some(controller) {
                    tracing::info!(
                        "clients are refused until the controller, node {controller}, has restored the cluster"
                    );
                }
                let request = Rpc::LacksRestoreSource;
                if rpc::call(&service.node, &role, &[controller], &request, rpc::TIMEOUT)
                    .await
                    .remove(&controller)
                    == Some(true)
                {
                    refuse_topics()?;
                    return Err(failed(Error::Invalid(format!(
                        "the controller, node {controller}, runs without --restore; give that flag to all nodes, or to none"
                    ))));
                }
            }
        }
        // A node that replaces a lost one learns only from the controller that there is nothing to restore.
        let selected = match &selected {
            Err(error) if role.controller.is_some() && state() == ClusterRestore::None => {
                return Err(error.clone());
            }
            selected => selected.as_ref().ok().and_then(Option::as_ref),
        };
        if let (ClusterRestore::Running(key), Some(selected)) = (state(), selected)
            && !core::mem::replace(&mut has_compared, true)
            && let Some(begun) = CutName::parse(key).filter(|begun| begun.key != selected.key)
        {
            tracing::warn!(
                "the cluster restores the backup of {}, which its controller has selected, and not that of {}; for that one, empty the data directories, and give all nodes the same --at",
                format_exact_time(begun.at),
                format_exact_time(selected.cut.at)
            );
        }
        if role.is_controller() {
            match drive_cluster_restore(service, source, selected).await {
                // Changes are also refused once another controller has completed the restore.
                Err(error @ (Error::Invalid(_) | Error::Damaged(_)))
                    if service.node.role().await.is_controller() && state() != ClusterRestore::Done =>
                {
                    return Err(failed(error));
                }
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

/// Responds to [`Rpc::LacksRestoreSource`].
pub(crate) async fn lacks_source(service: &Service) -> bool {
    service.node.role().await.is_controller()
        && service.settings.restore.is_none()
        && service.node.catalog().storage().restore == ClusterRestore::None
}

/// Stops a node without `--restore` whose cluster is being restored. The restore would wait for its partitions for ever.
pub(crate) async fn refuse_to_lack_source(service: &Service) -> Result<Infallible> {
    // A restore begins before there is any topic.
    while service.node.catalog().topics().next().is_none() {
        if matches!(service.node.catalog().storage().restore, ClusterRestore::Running(_)) {
            return Err(Error::Invalid(
                "the cluster is being restored; start this node with the same --restore as the others"
                    .to_owned(),
            ));
        }
        service.node.sleep(PROGRESS_INTERVAL).await;
    }
    core::future::pending().await
}

async fn drive_cluster_restore(
    service: &Service,
    source: &Remote,
    selected: Option<&Selected>,
) -> Result<()> {
    if let Some(backup) =
        selected.filter(|_| service.node.catalog().storage().restore == ClusterRestore::None)
    {
        // A damaged backup must fail before the cluster is bound to it.
        let catalog = cut_reader::read_metadata(source, backup).await?;
        check_access(service, &catalog).await?;
        cut_reader::read_commits(source, backup, &catalog).await?;
        if service.settings.restore.as_ref().is_some_and(|settings| !settings.accepts_gaps) {
            check_present(&backup.cut, &catalog, catalog.topics().flat_map(Topic::partition_ids))?;
        }
        let mut clusters = ownership::owning_clusters(source).await?;
        clusters.extend(catalog.cluster());
        service.submit_restore(RestoreChange::SetSourceClusters(clusters)).await?;
        service.submit(StorageChange::BeginRestore(backup.key.clone())).await?;
    }
    let ClusterRestore::Running(key) = service.node.catalog().storage().restore.clone() else {
        return Ok(());
    };
    let backup = fill::backup(service, &key).await?;
    // It may have a warning about its selection.
    let cut = &selected.filter(|selected| selected.key == key).unwrap_or(&backup.selected).cut;
    let catalog = cut_reader::read_metadata(source, &backup.selected).await?;
    // Transactions are resolved while the partitions are filled, and all transactional ids are forgotten.
    let mut topics: Vec<&Topic> = catalog.topics().filter(|topic| topic.name != TRANSACTIONS_TOPIC).collect();
    // Coordinators drop the offsets of topics that they do not know, so theirs comes last.
    topics.sort_by_key(|topic| topic.name == OFFSETS_TOPIC);
    let time = format_exact_time(cut.at);
    tracing::info!("restoring {} topics from the backup of {time} in {}", topics.len(), source.bucket.url());
    for name in
        topics.iter().filter(|topic| topic.settings_in_force().keys.has_schedules).map(|topic| &topic.name)
    {
        tracing::warn!(
            "once the cluster is restored, {name} delivers all schedules that have become due since {time}, even if that has happened before"
        );
    }
    cut.warnings.iter().for_each(|warning| tracing::warn!("the backup of {time} has a limit: {warning}"));
    for topic in &topics {
        service.submit(restored_topic(topic, topic.id, &topic.name, &key, topic.configs.clone())).await?;
        inherit_gaps(service, &backup, topic.id, topic.id).await?;
    }
    if !catalog.mirrors().acl_sets.by_mirror.is_empty() && !service.node.catalog().is_upgrade_final() {
        let message = "the backup has the ACLs of a mirror's source, which need an upgrade that is final; start all nodes without --hold-upgrade";
        return Err(Error::Invalid(message.to_owned()));
    }
    let mut changes = catalog.restore_records();
    changes.push(Record::ProducerIds { next: ProducerId(catalog.producer_next().get() + PRODUCER_ID_GAP) });
    if service.node.catalog().is_upgrade_final() {
        changes.extend(catalog.log_start_records());
        changes.extend(catalog.skip_records());
        changes.extend(catalog.master_key_record());
        changes.extend(service.node.catalog().inherited_safeguards_record(&catalog));
    }
    // The nodes are others, so only the overrides for all of them apply.
    let overrides = catalog.overrides().list().into_iter().filter(|it| it.node.is_none());
    let overrides: Vec<Update> =
        overrides.filter_map(|it| Update::new(None, &it.key, it.value.as_deref()).ok()).collect();
    let settings = (!overrides.is_empty()).then_some(overrides);
    changes.extend(settings.clone().map(Record::Settings));
    let replaced = SortedSet::from_iter(changes.iter().filter_map(|change| match change {
        Record::SetUser { name, .. } => service.node.catalog().users().get(name).map(|_| name),
        _ => None,
    }));
    for change in &changes {
        service.submit(StorageChange::Replay(change.encode())).await?;
    }
    for names in Vec::from_iter(catalog.former_encrypted_names().map(str::to_owned)).chunks(NAMES_MAX) {
        service.submit_restore(RestoreChange::RememberEncrypted(names.to_vec())).await?;
    }
    for name in replaced {
        let state = catalog
            .users()
            .get(name)
            .map_or("deleted, as in the backup", |_| "replaced by that of the backup");
        Description::new(format!("user {name:?} {state}")).log_as("(restore)", "changed");
    }
    audit_access(&catalog, "(restore)", cut.at);
    let trial = (catalog.permissions().trial() == Some(true))
        .then(|| Description::new("permissions: trial on".to_owned()));
    for description in
        trial.into_iter().chain(settings.and_then(|it| Command::Settings(it).describe(&catalog)))
    {
        description.log_as("(restore)", "changed");
    }
    let mut logged_at = service.node.now();
    while !poll_progress(service, &mut logged_at).await?.values().all(|&is_filled| is_filled) {
        service.node.sleep(POLL_INTERVAL).await;
    }
    hold_retention(service, &topics.iter().map(|topic| topic.id).collect::<Vec<_>>()).await?;
    for topic in &topics {
        service.submit(StorageChange::Reveal { id: topic.id, name: topic.name.clone() }).await?;
    }
    service.submit(StorageChange::EndRestore).await?;
    let report = cut.report(|id| topics.iter().any(|topic| topic.id == id.topic));

    let losses: Vec<String> = topics.iter().flat_map(|topic| losses_of(service, topic.id)).collect();
    losses.iter().for_each(|loss| tracing::error!("the restore is incomplete: {loss}"));
    for topic in &topics {
        differences(&service.node.catalog(), topic, topic.id)
            .iter()
            .for_each(|warning| tracing::warn!("{warning}"));
    }
    for name in
        catalog.mirrors().by_name.iter().filter(|(_, mirror)| !mirror.is_promoted).map(|(name, _)| name)
    {
        tracing::warn!(
            "mirror {name:?} is paused, and its topics are read-only; see `ringmain mirror status {name}`"
        );
    }
    if let trashed @ 1.. = catalog.trash().len() {
        tracing::warn!(trashed, "the topics in the trash are not restored");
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

/// Fails if the records of `backup` would lose their protection without anybody having chosen that.
pub(crate) async fn check_auth(service: &Service, backup: &Catalog) -> Result<()> {
    if !backup.is_protected() && !backup.needs_certificates() {
        return Ok(());
    }
    service.node.role().await.admit_protected_records("the backup").map_err(Error::Invalid)
}

/// Like [`check_auth`], for a backup whose ACLs become this cluster's. They work only with the same names for clients.
pub(crate) async fn check_access(service: &Service, backup: &Catalog) -> Result<()> {
    check_auth(service, backup).await?;
    service.node.role().await.safeguards.check(backup.safeguards().of_clients()).map_err(Error::Invalid)
}

/// Audits the users and ACLs that the cluster has got from the backup of `at`.
pub(crate) fn audit_access(catalog: &Catalog, cause: &str, at: TimestampMs) {
    let time = format_exact_time(at);
    let (users, acls) = (catalog.users().count(), catalog.permissions().count());
    Description::new(format!("{users} users and {acls} ACLs restored from the backup of {time}"))
        .log_as(cause, "changed");
    let users = catalog.users().iter().map(|(name, user)| {
        format!("user {name:?}{}", if user.is_super { ", who may do everything" } else { "" })
    });
    let acls = catalog.permissions().iter().map(ToString::to_string);
    Description::list("restored".to_owned(), users.chain(acls)).log_as(cause, "changed");
}

/// Fails if the backup could not take one of `partitions`.
pub(crate) fn check_present(
    cut: &Cut,
    catalog: &Catalog,
    partitions: impl Iterator<Item = PartitionId>,
) -> Result<()> {
    let partitions: Vec<PartitionId> = partitions.collect();
    let absent = cut::warning(catalog, &cut.absent(catalog, partitions.iter().copied()), cut::ABSENT);
    refuse_if(absent.or_else(|| cut.warning_about(cut::STALE, catalog, partitions.into_iter())))
}

/// Fails if there is a `problem` with the records in a backup.
pub(crate) fn refuse_if(problem: Option<String>) -> Result<()> {
    problem.map_or(Ok(()), |problem| {
        Err(Error::Invalid(format!(
            "{problem}; choose another backup with --at, or restore the rest with --accept-missing-records"
        )))
    })
}

/// Gives the topic `id` a gap for each partition of `source` that the backup lacks, and those that `source` had from an earlier restore.
pub(crate) async fn inherit_gaps(
    service: &Service,
    backup: &fill::Backup,
    source: TopicId,
    id: TopicId,
) -> Result<()> {
    let partitions = backup.catalog.by_id(source).into_iter().flat_map(Topic::partition_ids);
    for of in backup.selected.cut.absent(&backup.catalog, partitions) {
        let (partition, start, end) = (PartitionId::new(id, of.index), Offset::ZERO, Offset::ZERO);
        service.submit_restore(RestoreChange::AddGap { partition, start, end }).await?;
    }
    for (&of, gaps) in backup.catalog.restores().gaps.iter().filter(|(of, _)| of.topic == source) {
        let Some(entry) = backup.selected.cut.entry(of) else { continue };
        for gap in gaps.iter().filter(|gap| gap.offsets.end > entry.start && gap.offsets.start < entry.end) {
            let (partition, start, end) =
                (PartitionId::new(id, of.index), gap.offsets.start, gap.offsets.end);
            service.submit_restore(RestoreChange::AddGap { partition, start, end }).await?;
        }
    }
    Ok(())
}

/// Keeps retention from deleting the records of these topics as soon as they are restored.
pub(crate) async fn hold_retention(service: &Service, topics: &[TopicId]) -> Result<()> {
    let holds = service.node.catalog().retention_holds(topics, service.node.runtime.now().wall);
    for change in holds {
        service.submit_restore(change).await?;
    }
    Ok(())
}

/// Returns what the restored topic `id` lacks.
pub(crate) fn losses_of(service: &Service, id: TopicId) -> Vec<String> {
    let catalog = service.node.catalog();
    let gaps = catalog.restores().gaps.iter().filter(|(partition, _)| partition.topic == id);
    let gaps = gaps.flat_map(|(&partition, gaps)| gaps.iter().map(move |gap| (partition, &gap.offsets)));
    let problem = "the backup lacks them, or the topic had this gap before";
    gaps.map(|(partition, offsets)| cut_reader::describe_loss(&catalog.name_of(partition), offsets, problem))
        .collect()
}

/// Returns what an operator has to know about the topic `id`, which has been restored from `source`.
pub(crate) fn differences(catalog: &Catalog, source: &Topic, id: TopicId) -> Vec<String> {
    let Some(topic @ Topic { name, replication_factor, .. }) = catalog.by_id(id) else { return Vec::new() };
    let retention = topic.settings_in_force().limits().retention_ms.map(|ms| {
        let from = catalog.restores().hold(id).map_or_else(|| "now".to_owned(), format_exact_time);
        format!(
            "topic {name:?} has retention.ms={ms}, which deletes restored records from {from} on; to keep them, raise it with `ringmain topic alter`"
        )
    });
    let replicas = (*replication_factor < source.replication_factor).then(|| {
        format!("the replication factor of topic {name:?} is {replication_factor} instead of {}, for lack of nodes", source.replication_factor)
    });
    let closed = (catalog.has_acls() && catalog.is_closed(topic))
        .then(|| format!("topic {name:?} is closed: {}", closed_topics::explain(name)));
    [closed, retention, replicas, topic.in_sync_problem()].into_iter().flatten().collect()
}

/// Asks the leaders how far they are. Returns for each topic that is being restored whether it is complete.
pub(crate) async fn poll_progress(
    service: &Service,
    logged_at: &mut ringmain_shard::time::Mono,
) -> Result<SortedMap<TopicId, bool>> {
    if !service.node.role().await.is_controller() {
        return Err(Error::Retry("this node is no longer the controller".to_owned()));
    }
    let nodes = rpc::call_all::<Vec<Filled>>(&service.node, &Rpc::RestoreProgress, rpc::TIMEOUT).await;
    let mut reports: Vec<Filled> = nodes.into_values().flatten().collect();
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
