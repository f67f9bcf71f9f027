//! Finds and acknowledges the records that were deleted before a group or queue had finished them.

use ringmain_client::{Client, ClientError, ErrorCode, GroupLoss, GroupPartition, Offset};
use ringmain_wire::plural::counted;

use super::ConsumedPartition;

/// The groups that have lost records which nobody has acknowledged.
#[derive(Clone, Debug, Default)]
pub struct Overtaken {
    /// The first of them by name, each with the partitions in which it has.
    pub groups: Vec<(String, Vec<GroupLoss>)>,
    /// The number of further ones.
    pub omitted: usize,
}

/// Takes an error for an empty list if it comes from a cluster that does not count losses yet.
fn or_none<T>(result: Result<Vec<T>, ClientError>) -> Result<Vec<T>, ClientError> {
    match result {
        Err(error) if error.code() == ErrorCode::UnsupportedVersion => Ok(Vec::new()),
        result => result,
    }
}

/// Finds the groups that have lost records, and the losses of the first `groups_max`.
///
/// # Errors
/// Returns an error if a coordinator does not respond.
pub async fn overtaken(client: &Client, groups_max: usize) -> Result<Overtaken, ClientError> {
    let listed = or_none(client.overtaken_groups().await)?;
    let mut found = Overtaken { groups: Vec::new(), omitted: listed.len().saturating_sub(groups_max) };
    for listing in listed.into_iter().take(groups_max) {
        match client.group_losses(&listing.group).await {
            Ok(mut losses) => {
                losses.retain(|loss| loss.records > 0);
                found.groups.extend((!losses.is_empty()).then_some((listing.group, losses)));
            }
            // A user who may describe the cluster sees the names of all groups, but not their topics.
            Err(error) if error.code() == ErrorCode::Unsupported => found.omitted += 1,
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

/// Describes a group's losses with their remedy, if it has any.
pub fn describe_losses(group: &str, losses: &[GroupLoss]) -> Option<String> {
    let most = losses.iter().filter(|loss| loss.records > 0).max_by_key(|loss| loss.records)?;
    let records: u64 = losses.iter().map(|loss| loss.records).sum();
    let others = if records > most.records { " and other partitions" } else { "" };
    Some(format!(
        "group {group:?} has lost {} of {}/{}{others}, deleted before it had finished them; see `ringmain group explain {group}`, \
         and accept the loss with `ringmain group acknowledge {group}`",
        counted(records, "record"),
        most.topic,
        most.partition
    ))
}

/// Fetches what the coordinator knows of a group's losses.
pub(super) async fn fetch(client: &Client, group: &str) -> Result<Vec<GroupLoss>, ClientError> {
    or_none(client.group_losses(group).await)
}

/// Sets what a group has lost in each of its partitions.
pub(super) fn add_to(shares: &mut [ConsumedPartition], mut losses: Vec<GroupLoss>) {
    losses.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    for share in shares {
        let found =
            losses.binary_search_by(|it| (&it.topic, it.partition).cmp(&(&share.topic, share.partition)));
        share.loss = found.ok().map(|index| losses[index].clone());
    }
}

impl ConsumedPartition {
    /// Returns the first offset that the group is known to be waiting for.
    pub(super) fn position(&self) -> Option<Offset> {
        self.committed.map(|(offset, _)| offset).or_else(|| self.loss.as_ref()?.owed_from)
    }

    /// Returns the records that were deleted before the group had finished them, since the last acknowledgement. That includes those of
    /// which the coordinator has yet to learn.
    pub fn lost(&self) -> u64 {
        let (counted, known_start) = self.loss.as_ref().map_or((0, 0), |it| (it.records, it.log_start.get()));
        if let Some(queue) = &self.queue {
            return counted.max(queue.expired);
        }
        let Some(((committed, _), ends)) = self.committed.zip(self.ends) else { return counted };
        counted + u64::try_from(ends.start.get() - committed.get().max(known_start)).unwrap_or(0)
    }
}

/// Acknowledges the losses of a group or queue, in one topic or all. Returns them.
///
/// # Errors
/// Returns an error if the group does not exist or a request times out.
pub async fn acknowledge(
    client: &Client,
    group: &str,
    topic: Option<&str>,
) -> Result<Vec<GroupLoss>, ClientError> {
    let mut losses = client.group_losses(group).await.map_err(|error| match error.code() {
        code @ ErrorCode::UnsupportedVersion => ClientError::refused(
            code,
            format!(
                "losses are recorded once the cluster's upgrade is final; until then, move the group past the deleted records with \
                 `ringmain group seek {group} --topic TOPIC -p PARTITION --to start`"
            ),
        ),
        _ => error,
    })?;
    if let Some(topic) = topic {
        client.refreshed_topic(topic).await?;
        losses.retain(|loss| loss.topic == topic);
    }
    let partition =
        |loss: &GroupLoss| GroupPartition { topic: loss.topic.clone(), partition: loss.partition };
    client.acknowledge_losses(group, losses.iter().map(partition).collect()).await?;
    losses.retain(|loss| loss.records > 0);
    Ok(losses)
}
