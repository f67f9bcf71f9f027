//! Restores single topics from the cluster's own backups, on the controller, with the steps of [`crate::restore`].

use core::convert::Infallible;

use ringmain_base::units::format_exact_time;
use ringmain_metadata::config::validation::SCHEMAS_TOPIC;
use ringmain_metadata::controller::Command;
use ringmain_metadata::restores::RestoreChange;
use ringmain_metadata::storage::{Hidden, StorageChange};
use ringmain_service::rpc::{self, Rpc};
use ringmain_wire::ids::{PartitionId, TimestampMs, TopicId};
use ringmain_wire::native::storage::BackupReport;

use crate::cut::{PURGED, STALE, Selected};
use crate::fill::{self, POLL_INTERVAL};
use crate::lineage::Backups;
use crate::remote::{Error, Result};
use crate::restore::{
    check_present, differences, hold_retention, inherit_gaps, losses_of, poll_progress, refuse_if,
    restored_topic,
};
use crate::service::Service;

/// Gives single topics their names once they are filled.
pub(crate) async fn run(service: &Service) -> Infallible {
    let mut logged_at = service.node.now();
    loop {
        let is_idle = fill::restoring(service).is_empty() || fill::is_whole_cluster(service);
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
                let revealed = async {
                    hold_retention(service, &[id]).await?;
                    service.submit(StorageChange::Reveal { id, name }).await
                };
                if let Err(error) = revealed.await {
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
    accepts_gaps: bool,
) -> Result<BackupReport> {
    let backups = Backups::of_cluster(service).await?;
    // A restore continues after its command was interrupted, and a repeated command waits for it, whichever backup is the latest by then.
    let is_named =
        |id: &PartitionId| service.node.catalog().by_id(id.topic).is_some_and(|topic| topic.name == name);
    let running = fill::restoring(service).into_iter().find(|(id, _)| is_named(id));
    let Selected { key, cut, .. } = match running.as_ref().filter(|_| at.is_none()) {
        Some((_, running)) => backups.load(&running.cut).await?,
        None => backups.select(at).await?,
    };
    let backup = fill::backup(service, &key).await?;
    crate::restore::check_auth(service, &backup.catalog).await?;
    let source = backup.catalog.by_name(topic).ok_or_else(|| {
        let time = format_exact_time(cut.at);
        Error::Invalid(format!("the backup of {time} has no topic {topic:?}; choose another with --at, see `ringmain backup list`"))
    })?;
    // Internal topics are protected by their names.
    if let Some(reserved) =
        [topic, name].into_iter().find(|it| it.starts_with("__") && [topic, name] != [SCHEMAS_TOPIC; 2])
    {
        return Err(Error::Invalid(format!(
            "names that begin with two underscores are reserved; {reserved:?} cannot be used in a restore"
        )));
    }
    let id = match &running {
        Some((id, running)) if (running.topic, &running.cut) == (source.id, &key) => id.topic,
        Some(_) => {
            return Err(Error::Invalid(format!(
                "another backup or topic is being restored as {name:?}; wait until it is listed, or choose another name"
            )));
        }
        None => TopicId::from_random([service.node.runtime.random(), service.node.runtime.random()]),
    };
    let warning = |reason: &str| cut.warning_about(reason, &backup.catalog, source.partition_ids());
    if accepts_gaps {
        service.submit_restore(RestoreChange::AcceptGaps(id)).await?;
    } else {
        check_present(&cut, &backup.catalog, source.partition_ids())?;
        refuse_if(warning(PURGED))?;
    }
    if running.is_none() {
        let configs = service.node.catalog().restored_settings(&backup.catalog, source, name);
        let change = restored_topic(source, id, name, &key, configs);
        let description = Command::Storage(change.clone()).describe(&service.node.catalog());
        service.submit(change).await?;
        description.into_iter().for_each(|it| it.log_as("(restore)", "changed"));
    }
    inherit_gaps(service, &backup, source.id, id).await?;
    while matches!(service.node.catalog().storage().hidden.get(&id), Some(Hidden::Restoring(_))) {
        service.node.sleep(POLL_INTERVAL / 5).await;
    }
    let Some(restored) = service.node.catalog().by_id(id).map(|restored| restored.name.clone()) else {
        let nodes =
            rpc::call_all::<Option<String>>(&service.node, &Rpc::RestoreFailure(id), rpc::TIMEOUT).await;
        let reason = nodes.into_values().flatten().next();
        let reason = reason.as_deref().unwrap_or("the log of the new topic's leader says why");
        return Err(Error::Invalid(format!(
            "the restore from the backup of {} has failed: {reason}",
            format_exact_time(cut.at)
        )));
    };
    let mut report = cut.report(|partition| partition.topic == source.id);
    report.warnings.extend(differences(&service.node.catalog(), source, id));
    report.problems = losses_of(service, id);
    report.warnings.retain(|it| !it.ends_with(PURGED));
    report.problems.extend([STALE, PURGED].into_iter().filter_map(warning));
    report
        .problems
        .extend((restored != name).then(|| format!("{name:?} was taken; the topic is {restored:?}")));
    Ok(report)
}
