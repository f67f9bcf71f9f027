//! Repeats the [changes of a later history](ringmain_metadata::adoption) before any of its records can be read.

use futures_util::lock::Mutex;
use ringmain_base::units::format_exact_time;
use ringmain_metadata::adoption::{Adoption, adopt, adopt_restrictions, close_topics, name_for_unknown_acls};
use ringmain_metadata::audit_text::Description;
use ringmain_metadata::catalog::{Catalog, Record, Topic};
use ringmain_metadata::config::originals::PURGED_SUFFIX;
use ringmain_metadata::config::{ACL_INHERIT_FROM, READ_ONLY};
use ringmain_metadata::controller::{AlterTopic, Command};
use ringmain_metadata::mirror_acls;
use ringmain_metadata::restores::RestoreChange;
use ringmain_metadata::snapshot::Log;
use ringmain_service::rpc::{self, Rpc};
use ringmain_wire::batch::Batches;
use ringmain_wire::ids::{PartitionId, TimestampMs, TopicId};

use crate::cut::Selected;
use crate::lineage::Backups;
use crate::remote::{Error, Result};
use crate::resume::Bucket;
use crate::service::Service;
use crate::{cut_reader, upload};

#[derive(Default)]
pub(crate) struct State {
    /// The time of the last backup whose changes this node has seen repeated, and whether it doubted the metadata then.
    adopted: Mutex<Option<(TimestampMs, bool)>>,
}

/// Has the controller repeat the changes in the bucket's latest backup, if that is known to continue this cluster's history.
pub(crate) async fn adopt_changes(service: &Service, bucket: &Bucket, has_lost_disk: bool) -> Result<()> {
    let Some(at) = bucket.latest_at else { return Ok(()) };
    // A backup from after a recovery is a copy's.
    let was_lost = service.node.catalog().layout().recoveries().iter().any(|recovery| at <= recovery.at);
    // The snapshot of a running node knows the tokens of its later backups, and gets their records back without being asked to.
    let is_wanted = !bucket.is_ahead() || service.settings.adopts_later_records || was_lost;
    if !is_wanted {
        return Ok(());
    }
    let mut adopted = service.adoption.adopted.lock().await;
    let has_lost_disk = has_lost_disk && !was_lost;
    if *adopted < Some((at, !has_lost_disk)) {
        match rpc::forward_to_controller(&service.node, &Rpc::AdoptChanges { has_lost_disk }).await {
            Some(result) => result.map_err(|refusal| Error::Retry(refusal.message))?,
            None => repeat_changes(service, has_lost_disk).await?,
        }
        *adopted = Some((at, !has_lost_disk));
    }
    Ok(())
}

/// Runs on the controller.
pub(crate) async fn repeat_changes(service: &Service, has_lost_disk: bool) -> Result<()> {
    let bucket = Bucket::read(service, &Backups::of_cluster(service).await?).await?;
    let Some(at) = bucket.latest_at else { return Ok(()) };
    if service.node.catalog().restores().adopted_at == Some(at) {
        return Ok(());
    }
    let (later, own) = (read_later_log(service, &bucket).await?, read_own_log(service).await?);
    let is_continued = |later: &Log| {
        let (own, later) = (own.catalog(), later.catalog());
        own.history().continues(later.history())
            || has_lost_disk && own.history().is_far_ahead_of(later.history())
    };
    if !bucket.is_ahead() && later.as_ref().map_or(has_lost_disk, is_continued) {
        return Ok(());
    }
    let adoption = later.as_ref().and_then(|later| adopt(&own, later));
    let is_known = adoption.is_some();
    // The records would otherwise have to be given up.
    let closed = || match &later {
        Some(later) => adopt_restrictions(&own, later, at),
        None => Adoption { changes: close_topics(&own, at), ..Adoption::default() },
    };
    let Adoption { changes, plaintext_predecessors: stopped } = adoption.unwrap_or_else(closed);
    for change in changes {
        let adoption = RestoreChange::Adopt(change.encode());
        let description = describe(&service.node.catalog(), change);
        service.submit_restore(adoption).await?;
        description.iter().for_each(|it| it.log_as("(adoption)", "changed"));
    }
    service.submit_restore(RestoreChange::SetAdopted(at)).await?;
    for name in stopped {
        tracing::warn!(
            "topic {name:?} is read-only, because an encrypted one had replaced it; delete it, or unset {READ_ONLY} to go on in plaintext"
        );
    }
    let time = format_exact_time(at);
    if is_known {
        tracing::warn!(
            "users, ACLs and topic settings have the changes up to the backup of {time}; repeat those that were made after it"
        );
    } else if later.is_some() {
        tracing::error!(
            "the later backup of {time} no longer shows what has changed, so only its users and restrictions apply; repeat its grants and topic settings, and this cluster's own changes of users and grants"
        );
    } else {
        let catalog = service.node.catalog();
        let names =
            Vec::from_iter(catalog.users().iter().filter(|(_, it)| it.is_super).map(|(name, _)| name));
        tracing::error!(
            "the later backup of {time} has lost its metadata; repeat later changes of users, ACLs, and the settings of topics and the cluster, first those of the super users {names:?}"
        );
    }
    let closed = service.node.catalog().closed_topics();
    if closed > 0 {
        tracing::warn!(
            "{closed} topics are closed to readers, because their ACLs may be outdated; check those, and take the name that ends with {PURGED_SUFFIX} out of each topic's {ACL_INHERIT_FROM}"
        );
    }
    Ok(())
}

/// Closes a topic before it gets records back that are newer than the latest backup. Nothing shows who could read those.
pub(crate) async fn close_topic(service: &Service, bucket: &Bucket, id: TopicId) -> Result<()> {
    let names = {
        let catalog = service.node.catalog();
        catalog.by_id(id).and_then(|topic| {
            let name = name_for_unknown_acls(&catalog, topic, bucket.latest_at.unwrap_or_default())?;
            topic.originals().all(|it| it != name).then(|| (topic.name.clone(), name.clone()))
        })
    };
    let Some((topic, name)) = names else { return Ok(()) };
    service.submit_restore(RestoreChange::Inherit(id, name.clone())).await?;
    Description::new(format!("topic {topic:?} inherits the ACLs of {name:?}"))
        .log_as("(adoption)", "changed");
    tracing::warn!(
        "topic {topic:?} is closed to readers, because it gets records back that are newer than the ACLs of any backup; repeat later revocations, and take {name} out of its {ACL_INHERIT_FROM}"
    );
    Ok(())
}

/// Returns the name that keeps a topic of a backup closed, if this cluster may not know the ACLs of its records.
pub(crate) fn closing_name(service: &Service, catalog: &Catalog, topic: &Topic) -> Option<String> {
    let own = service.node.catalog();
    let is_abandoned = || own.has_other_acls_than(catalog) && !own.history().continues(catalog.history());
    own.purged_name(catalog, topic).or_else(|| is_abandoned().then(|| mirror_acls::closing_name(topic)))
}

/// Returns the metadata log of the latest backup, unless it is damaged.
async fn read_later_log(service: &Service, bucket: &Bucket) -> Result<Option<Log>> {
    let Some(cut) = bucket.latest.clone() else { return Ok(None) };
    let backup =
        Selected { key: String::new(), cut, later_tokens: bucket.lost_tokens.iter().copied().collect() };
    match cut_reader::read_metadata_log(service.tier()?, &backup).await {
        Err(Error::Damaged(_)) => Ok(None),
        read => read.map(Some),
    }
}

async fn read_own_log(service: &Service) -> Result<Log> {
    let status = service.node.statuses(&[PartitionId::METADATA]).await.pop().ok_or_else(upload::deposed)?;
    let (mut log, mut next) = (Vec::new(), status.log_start);
    while next < status.high_watermark {
        let batches = upload::read_local(service, status, next).await?.pieces.concat();
        cut_reader::visit_records(&batches, |record| {
            cut_reader::decode(&record).map(|record| log.push(record))
        })?;
        let last = Batches::new(&batches).map_while(Result::ok).last();
        next = last.ok_or_else(upload::deposed)?.0.next_offset();
    }
    Log::new(status.log_start, log).ok_or_else(upload::deposed)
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
