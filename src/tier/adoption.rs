//! Repeats the [changes of a later history](ringmain_metadata::adoption) before any of its records can be read.

use futures_util::lock::Mutex;
use ringmain_metadata::adoption::missing_changes;
use ringmain_metadata::audit_text::Description;
use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_metadata::controller::{AlterTopic, Command};
use ringmain_metadata::level::Level;
use ringmain_metadata::restores::RestoreChange;
use ringmain_service::rpc::{self, Rpc};
use ringmain_wire::batch::Batches;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};

use crate::cut::{self, Selected};
use crate::lineage::Backups;
use crate::remote::{Error, Result};
use crate::resume::Bucket;
use crate::service::Service;
use crate::{cut_reader, upload};

#[derive(Default)]
pub(crate) struct State {
    /// The time of the last backup whose changes this node has seen repeated.
    adopted: Mutex<Option<TimestampMs>>,
}

/// Has the controller repeat the changes in the bucket's latest backup, if that is known to continue this cluster's history.
pub(crate) async fn adopt_changes(service: &Service, bucket: &Bucket) -> Result<()> {
    let Some(at) = bucket.latest.as_ref().map(|cut| cut.at).filter(|_| bucket.is_ahead()) else {
        return Ok(());
    };
    // A backup from after a recovery is a copy's.
    let was_lost = service.node.catalog().layout().recoveries().iter().any(|recovery| at <= recovery.at);
    let is_wanted = service.settings.adopts_later_records || was_lost;
    if !is_wanted || service.node.role().await.level < Level::RESTORES {
        return Ok(());
    }
    let mut adopted = service.adoption.adopted.lock().await;
    if *adopted < Some(at) {
        match rpc::forward_to_controller(&service.node, &Rpc::AdoptChanges).await {
            Some(result) => result.map_err(|refusal| Error::Retry(refusal.message))?,
            None => repeat_changes(service).await?,
        }
        *adopted = Some(at);
    }
    Ok(())
}

/// Runs on the controller.
pub(crate) async fn repeat_changes(service: &Service) -> Result<()> {
    let bucket = Bucket::read(service, &Backups::of_cluster(service).await?).await?;
    let Some(cut) = bucket.latest.clone().filter(|_| bucket.is_ahead()) else { return Ok(()) };
    let time = cut::format_time(cut.at);
    let backup = Selected { key: String::new(), cut, later_tokens: SortedSet::from_iter(bucket.lost_tokens) };
    let mut later = Vec::new();
    match cut_reader::visit_metadata(service.tier()?, &backup, |record| later.push(record)).await {
        // The records would otherwise have to be given up.
        Err(Error::Damaged(_)) => {
            tracing::error!(
                "the later backup of {time} has lost its metadata; repeat later changes of users, ACLs and topic settings"
            );
            return Ok(());
        }
        read => read?,
    }
    for change in missing_changes(&read_own_log(service).await?, &later) {
        let adoption = RestoreChange::Adopt(change.encode());
        let description = describe(&service.node.catalog(), change);
        service.submit_restore(adoption).await?;
        description.iter().for_each(|it| it.log_as("(adoption)", "changed"));
    }
    tracing::warn!(
        "users, ACLs and topic settings have the changes up to the backup of {time}; repeat those that were made after it"
    );
    Ok(())
}

async fn read_own_log(service: &Service) -> Result<Vec<Record>> {
    let status = service.node.statuses(&[PartitionId::METADATA]).await.pop().ok_or_else(upload::deposed)?;
    let (mut log, mut next) = (Vec::new(), Offset::ZERO);
    while next < status.high_watermark {
        let batches = upload::read_local(service, status, next).await?.pieces.concat();
        cut_reader::visit_records(&batches, |record| {
            cut_reader::decode(&record).map(|record| log.push(record))
        })?;
        let last = Batches::new(&batches).map_while(Result::ok).last();
        next = last.ok_or_else(upload::deposed)?.0.next_offset();
    }
    Ok(log)
}

/// Describes a change that `catalog` does not have yet.
fn describe(catalog: &Catalog, change: Record) -> Option<Description> {
    match change {
        Record::AlterAcls(alter) => Command::AlterAcls(alter).describe(catalog),
        Record::SetUser { name, user, .. } => {
            let state = match (user.is_gone(), user.is_super) {
                (true, _) => "deleted",
                (_, true) => "replaced, and may do everything",
                _ => "replaced",
            };
            Some(Description::new(format!("user {name:?} {state}")))
        }
        Record::AlterTopic { id, configs: mut set } => {
            let topic = catalog.by_id(id)?;
            let unset =
                topic.configs.keys().filter(|&key| set.iter().all(|it| it.key != *key)).cloned().collect();
            set.retain(|entry| topic.configs.get(&entry.key) != Some(&entry.value));
            Command::Alter(AlterTopic { name: topic.name.clone(), set, unset, ..AlterTopic::default() })
                .describe(catalog)
        }
        Record::Settings(updates) => Command::Settings(updates).describe(catalog),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::TopicId;
    use ringmain_wire::native::messages::ConfigEntry;

    use super::*;

    #[test]
    fn adopted_settings_are_audited_like_those_of_a_user() {
        let entry = |key: &str, value: &str| ConfigEntry { key: key.to_owned(), value: value.to_owned() };
        let (mut catalog, id, kept) = (Catalog::default(), TopicId([1; 16]), entry("retention.ms", "5"));
        catalog.apply(&Record::CreateTopic {
            id,
            name: "copy".to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: vec![kept.clone(), entry("retention.bytes", "5")],
            assignment: None,
        });
        let change = Record::AlterTopic { id, configs: vec![entry("acl.inherit.from", "vault"), kept] };
        let subject = describe(&catalog, change).unwrap().subject;
        assert_eq!(subject, r#"settings of topic "copy": acl.inherit.from="vault", retention.bytes"#);
    }
}
