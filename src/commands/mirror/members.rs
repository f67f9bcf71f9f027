//! Deals with the members that keep a group from getting another cluster's offsets. One that has stopped without leaving, as static ones do,
//! stays until its session expires.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ringmain_admin::documents::mirror::printable;
use ringmain_client::{Client, GroupListing};
use ringmain_wire::consumer_protocol::{decode_assignment, decode_subscription};
use ringmain_wire::native::queues::QueueMember;

use super::groups::is_queue;
use crate::clock::instant;
use crate::failure::Failure;

/// How long members get to stop, and those of queues to expire. Kafka's default session lasts 45 s.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(60);
/// A member that is silent for this long has stopped. Kafka's clients send a heartbeat every 3 to 5 s.
const SILENCE_MAX_MS: u64 = 12_000;
/// A member runs once its silence has ended this often. A new coordinator ends that of a stopped one once.
const CONTACTS_MIN: u32 = 2;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long [`remove_stopped`] waits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Until {
    /// The members that are left are known to run.
    Heard,
    /// No members are left.
    Empty,
}

/// Removes the stopped members of `groups`. Gives up a while after `started`, and on groups in which that is not permitted.
pub(super) async fn remove_stopped(
    client: &Client,
    groups: &[GroupListing],
    started: Instant,
    until: Until,
) -> Result<(), Failure> {
    let mut undecided =
        Vec::from_iter(groups.iter().filter(|it| it.members > 0).map(|it| (it, Contacts::new())));
    loop {
        for (listing, mut contacts) in std::mem::take(&mut undecided) {
            let is_heard = is_queue(listing) || poll(client, &listing.group, &mut contacts).await?;
            if !is_heard || until == Until::Empty && has_members(client, listing).await? {
                undecided.push((listing, contacts));
            }
        }
        if undecided.is_empty() || started.elapsed() >= EXPIRY_TIMEOUT {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// For each member, its last silence in milliseconds, and how often that has ended.
type Contacts = BTreeMap<String, (u64, u32)>;

/// Removes a consumer group's stopped members. Returns whether the others are known to run.
async fn poll(client: &Client, group: &str, contacts: &mut Contacts) -> Result<bool, Failure> {
    let (mut stopped, mut is_heard) = (Vec::new(), true);
    for member in client.describe_group(group).await?.members {
        let (silent_ms, count) = contacts.entry(member.member.clone()).or_default();
        *count += u32::from(member.silent_ms < std::mem::replace(silent_ms, member.silent_ms));
        if member.silent_ms >= SILENCE_MAX_MS {
            stopped.push(member.member);
        } else {
            is_heard &= *count >= CONTACTS_MIN;
        }
    }
    if !stopped.is_empty() {
        match client.remove_members(group, stopped).await {
            // The caller names a group that keeps its members.
            Err(error) if error.is_not_permitted() => {}
            removed => removed?,
        }
    }
    Ok(is_heard)
}

pub(super) async fn has_members(client: &Client, listing: &GroupListing) -> Result<bool, Failure> {
    Ok(if is_queue(listing) {
        !client.describe_queue(&listing.group).await?.members.is_empty()
    } else {
        !client.describe_group(&listing.group).await?.members.is_empty()
    })
}

/// Returns the consumer groups with members that read any of `topics`.
async fn readers(client: &Client, topics: &[&str], skips_hidden: bool) -> Result<Vec<GroupListing>, Failure> {
    let mut readers = Vec::new();
    let listings = if topics.is_empty() { Vec::new() } else { client.list_groups("").await? };
    for listing in listings.into_iter().filter(|it| it.members > 0 && !is_queue(it)) {
        let members = match client.describe_group(&listing.group).await {
            Err(error) if error.is_not_permitted() && skips_hidden => continue,
            described => described?.members,
        };
        let mut assigned = members.iter().filter_map(|it| decode_assignment(&it.assignment)).flatten();
        let mut subscribed = members.iter().filter_map(|it| decode_subscription(&it.metadata)).flatten();
        if assigned.any(|(topic, _)| topics.contains(&&*topic)) || subscribed.any(|it| topics.contains(&it)) {
            readers.push(listing);
        }
    }
    Ok(readers)
}

/// Removes the stopped members of the consumer groups that read `topics`, as far as the client may see those.
pub(super) async fn remove_stopped_readers(client: &Client, topics: &[&str]) -> Result<(), Failure> {
    remove_stopped(client, &readers(client, topics, true).await?, instant(), Until::Heard).await
}

/// Waits until the workers of the queues that read `topics` have left, or would have missed a heartbeat if they had stopped before `started`.
/// Then they no longer keep a queue from getting offsets.
pub(super) async fn await_stopped_workers(
    client: &Client,
    topics: &[&str],
    started: Instant,
) -> Result<(), Failure> {
    let listings = if topics.is_empty() { Vec::new() } else { client.list_groups("").await? };
    let reads = |it: &QueueMember| it.heartbeat.topics.iter().flatten().any(|it| topics.contains(&&**it));
    for listing in listings.iter().filter(|it| it.members > 0 && is_queue(it)) {
        while started.elapsed() < Duration::from_millis(SILENCE_MAX_MS) {
            match client.describe_queue(&listing.group).await {
                Ok(queue) if queue.members.iter().any(reads) => tokio::time::sleep(POLL_INTERVAL).await,
                // The promotion names a queue that keeps its offsets.
                _ => break,
            }
        }
    }
    Ok(())
}

/// Fails if groups still read `topics`, whose last offsets are about to get other records. Their members would pass over those.
pub(super) async fn require_no_readers(client: &Client, topics: &[&str]) -> Result<(), Failure> {
    remove_stopped_readers(client, topics).await?;
    let names = Vec::from_iter(readers(client, topics, false).await?.into_iter().map(|it| it.group));
    if names.is_empty() {
        return Ok(());
    }
    let message = format!(
        "groups still run on the old primary, and would skip the records that replace its unmirrored ones: {}",
        printable(&names.join(", "))
    );
    Err(Failure::failed("group_in_use", message)
        .hint("stop their consumers there, and run this command again"))
}
