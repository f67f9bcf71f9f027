//! Sends the changes of a plan to the cluster.

use ringmain_access::quotas::AlterQuota;
use ringmain_admin::queues::alter_settings;
use ringmain_client::{Client, ClientError};
use ringmain_wire::native::messages::{AlterTopicRequest, ConfigEntry, CreateTopicRequest};
use ringmain_wire::native::permissions::AlterAclsRequest;

use super::plan::{Change, Edit, Owner, Plan};
use super::state::{Section, Topic};
use crate::failure::Failure;

/// The ACL changes in one request, which the cluster applies atomically.
const ACLS_PER_REQUEST: usize = 100;

/// Has the controller check each new topic, and adds its refusals to the conflicts. A dry run needs no right to create topics.
pub(super) async fn validate(client: &Client, plan: &mut Plan, is_dry_run: bool) -> Result<(), Failure> {
    for change in &plan.changes {
        let Change::CreateTopic(name, topic) = change else { continue };
        match create(client, name, topic, true).await {
            Err(error) if is_dry_run && error.is_not_permitted() => {}
            Err(ClientError::Refused { message, .. }) => {
                plan.conflicts.push(format!("topic {name:?} cannot be created: {message}"));
            }
            outcome if topic.replication_factor.is_none() => plan.default_replication_factor = Some(outcome?),
            outcome => drop(outcome?),
        }
    }
    Ok(())
}

/// Makes the changes in order until one fails, and counts the successful ones in `applied`.
pub(super) async fn run(client: &Client, changes: &[Change], applied: &mut usize) -> Result<(), Failure> {
    let is_acl = |change: &Change| matches!(change.section(), Section::Acls | Section::Roles);
    let runs = changes.chunk_by(|one, next| is_acl(one) && is_acl(next));
    for request in runs.flat_map(|run| run.chunks(ACLS_PER_REQUEST)) {
        if let Err(failure) = send(client, request).await {
            let (subject, total) = (request[0].subject(), changes.len());
            return Err(failure.followed_by(&format!(" (at {subject}, after {applied} of {total} changes)")));
        }
        *applied += request.len();
    }
    Ok(())
}

async fn send(client: &Client, changes: &[Change]) -> Result<(), Failure> {
    let mut acls = AlterAclsRequest::default();
    for change in changes {
        match change {
            Change::CreateTopic(name, topic) => create(client, name, topic, false).await.map(drop)?,
            Change::AddPartitions { topic, to, .. } => client.add_partitions(topic, *to).await.map(drop)?,
            Change::Configure(owner, edits) => configure(client, owner, edits).await?,
            Change::DeleteTopic(name) => client.delete_topic(name).await.map(drop)?,
            Change::Subject(name, change) => change.send(client, name).await?,
            Change::AddAcl(acl) => acls.add.push(acl.entry()),
            Change::RemoveAcl(acl) => acls.remove.push(acl.entry()),
        }
    }
    if !acls.add.is_empty() || !acls.remove.is_empty() {
        client.alter_acls(acls).await?;
    }
    Ok(())
}

/// Returns the topic's replication factor.
async fn create(client: &Client, name: &str, topic: &Topic, validate_only: bool) -> Result<u16, ClientError> {
    let request = CreateTopicRequest {
        name: name.to_owned(),
        partitions: topic.partitions.unwrap_or(1),
        // Zero selects the cluster's default.
        replication_factor: topic.replication_factor.unwrap_or(0),
        configs: topic.config.clone().into_iter().map(|(key, value)| ConfigEntry { key, value }).collect(),
        validate_only,
    };
    Ok(client.create_topic_with_replicas(request).await?.replication_factor)
}

async fn configure(client: &Client, owner: &Owner, edits: &[Edit]) -> Result<(), Failure> {
    let (mut set, mut unset) = (Vec::new(), Vec::new());
    for Edit { key, to, .. } in edits.iter().cloned() {
        match to {
            Some(value) => set.push(ConfigEntry { key, value }),
            None => unset.push(key),
        }
    }
    match owner {
        Owner::Topic(name) => {
            client.alter_topic(AlterTopicRequest { name: name.clone(), set, unset }).await?;
        }
        Owner::Group(name) => alter_settings(client, name, &set, &unset).await?,
        Owner::Quota(entity) => {
            let rate = |text: &str| text.parse().expect("`quota_settings` has formatted a number");
            let rates = edits.iter().map(|edit| (edit.key.as_str(), edit.to.as_deref().map(rate)));
            client
                .alter_quota(AlterQuota::new(entity.clone(), rates).map_err(Failure::usage)?.request())
                .await?;
        }
    }
    Ok(())
}
