//! Where a member begins in partitions that it was given: where its group is, else where the program wants new groups to begin.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ringmain_wire::ids::{Offset, PartitionId, TopicId};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::groups::{
    CommittedOffsetsRequest, CommittedOffsetsResponse, GroupErrorCode, GroupPartition,
};
use ringmain_wire::native::messages::TopicMetadata;

use super::attending::Attending;
use super::{Attendance, State};
use crate::core::group::{Begun, Partition};
use crate::core::{ClientCore, ConsumerKey, PartitionEnds};
use crate::driver::{Client, Start};
use crate::error::ClientError;

/// Where partitions are to be read from.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) begun: Vec<Begun>,
    /// The topics that these places are in.
    topics: BTreeMap<Arc<str>, TopicId>,
}

/// Looks where to begin in partitions, in those with an offset from there on. Those that the node does not know are left out: it has not
/// heard of them yet, or they exist no more, which the leader will notice. So are those that nobody leads, unless it `waits` for them.
pub(super) async fn find(
    attending: &Attending,
    partitions: Vec<(Partition, Option<Offset>)>,
    waits: bool,
) -> Result<Found, ClientError> {
    find_all(attending, partitions, waits).await.map_err(passing)
}

/// Reads partitions from there on, all of them or none. The member hears of it in the same moment: what was given out before would not
/// count as done.
pub(super) fn begin(
    state: &mut State,
    now: Duration,
    reader: ConsumerKey,
    found: Result<Found, ClientError>,
) {
    let State { core, members, .. } = state;
    let Some(attendance) = members.get_mut(&reader) else { return };
    let begun = found.and_then(|found| assign(core, now, reader, attendance, found).map_err(passing));
    attendance.member.handle_begun(now, begun);
}

fn assign(
    core: &mut ClientCore,
    now: Duration,
    reader: ConsumerKey,
    attendance: &mut Attendance,
    found: Found,
) -> Result<Vec<Begun>, ClientError> {
    let Found { begun, topics } = found;
    let mut known = Vec::with_capacity(begun.len());
    for Begun { partition: (name, index), .. } in &begun {
        let topic = core.topic(name)?.filter(|topic| topics.get(name) == Some(&topic.id));
        let anew = || ClientError::TimedOut { waited_for: format!("metadata of topic {name:?}") };
        let topic = topic.ok_or_else(anew)?;
        topic.partition(*index)?;
        known.push(topic);
    }
    for (topic, Begun { partition, offset, .. }) in known.iter().zip(&begun) {
        core.assign(reader, topic, partition.1, *offset)?;
        core.set_paused(
            reader,
            topic.partition(partition.1)?,
            attendance.member.paused().contains(partition),
        );
    }
    // What it still gives back of a former topic of the same name is not to be committed for this one.
    let is_former =
        |(name, _): &&Partition| topics.get(name).is_some_and(|id| attendance.topics.get(name) != Some(id));
    let former: Vec<Partition> = attendance.member.going().filter(is_former).cloned().collect();
    former.iter().for_each(|partition| attendance.member.miss_topic(now, partition));
    attendance.topics.extend(topics);
    Ok(begun)
}

/// A topic that was deleted in between is left out when this is tried again.
fn passing(error: ClientError) -> ClientError {
    match error {
        ClientError::Refused { code: ErrorCode::UnknownTopicOrPartition, message } => {
            ClientError::TimedOut { waited_for: message }
        }
        other => other,
    }
}

async fn find_all(
    attending: &Attending,
    partitions: Vec<(Partition, Option<Offset>)>,
    waits: bool,
) -> Result<Found, ClientError> {
    if partitions.is_empty() {
        return Ok(Found { begun: Vec::new(), topics: BTreeMap::new() });
    }
    let client = &attending.client;
    let committed = committed(attending, &partitions).await?;
    let mut names: Vec<String> = partitions.iter().map(|((topic, _), _)| topic.to_string()).collect();
    names.dedup();
    let topics = existing(client.metadata(Some(names)).await?)?;
    let ends = client.ends(&topics).await?;
    for topic in &topics {
        renew(client, topic).await?;
    }
    let topics: BTreeMap<&str, _> = topics.iter().map(|topic| (topic.name.as_str(), topic)).collect();
    let mut begun: Vec<Begun> = Vec::new();
    for (partition, at) in partitions {
        let Some(topic) = topics.get(&*partition.0) else { continue };
        if topic.partitions.iter().all(|known| known.index != partition.1) {
            continue;
        }
        let Some(&ends) = ends.get(&PartitionId::new(topic.id, partition.1)) else {
            if at.is_none() && !waits {
                continue;
            }
            let waited_for = format!("the offsets of {}/{}", partition.0, partition.1);
            return Err(ClientError::TimedOut { waited_for });
        };
        let committed = committed.get(&partition).copied();
        let offset = match at.or(committed) {
            Some(offset) => within(offset, ends, &partition),
            None => first(attending, topic, &partition, ends).await?,
        };
        begun.push(Begun { partition, offset, committed });
    }
    let id = |begun: &Begun| (Arc::clone(&begun.partition.0), topics[&*begun.partition.0].id);
    let topics = begun.iter().map(id).collect();
    Ok(Found { begun, topics })
}

/// Those that there are.
///
/// # Errors
/// When the broker cannot say of one whether it exists.
pub(super) fn existing(mut topics: Vec<TopicMetadata>) -> Result<Vec<TopicMetadata>, ClientError> {
    topics.retain(|topic| topic.error != ErrorCode::UnknownTopicOrPartition.number());
    match topics.iter().find(|topic| topic.error != 0) {
        Some(topic) => Err(ClientError::refused(topic.error, format!("metadata of topic {:?}", topic.name))),
        None => Ok(topics),
    }
}

/// Sees to it that the client knows this topic under its name with all its partitions, and not one from before, or that there was none.
pub(super) async fn renew(client: &Client, topic: &TopicMetadata) -> Result<(), ClientError> {
    let last = topic.partitions.last().map(|partition| partition.index).unwrap_or_default();
    let known = client.shared().lock().core.partition(&topic.name, last);
    if known != Some(PartitionId::new(topic.id, last)) {
        client.refreshed_topic(&topic.name).await.map_err(passing)?;
    }
    Ok(())
}

/// What the group knows of them.
async fn committed(
    attending: &Attending,
    partitions: &[(Partition, Option<Offset>)],
) -> Result<BTreeMap<Partition, Offset>, ClientError> {
    let asked = partitions
        .iter()
        .map(|((topic, partition), _)| GroupPartition { topic: topic.to_string(), partition: *partition });
    let group = attending.group.clone();
    let request = CommittedOffsetsRequest { group: group.clone(), partitions: Some(asked.collect()) };
    let (key, timeout) = (attending.consumer.key(), attending.client.shared().request_timeout);
    let answer: CommittedOffsetsResponse =
        attending.client.ask_member(key, Api::CommittedOffsets, request, timeout).await?;
    if answer.error != 0 {
        let code = GroupErrorCode::from_number(answer.error).unwrap_or(GroupErrorCode::Unavailable);
        return Err(ClientError::Group { group, code });
    }
    let known = answer.offsets.into_iter().filter(|committed| committed.offset >= Offset::ZERO);
    Ok(known.map(|known| ((Arc::from(known.topic), known.partition), known.offset)).collect())
}

/// The place of a group whose records may have gone.
fn within(offset: Offset, ends: PartitionEnds, (topic, partition): &Partition) -> Offset {
    let found = offset.max(ends.start).min(ends.stored_end);
    if found != offset {
        tracing::warn!(
            "{topic}/{partition} does not hold offset {offset} any more: the group goes on at {found}"
        );
    }
    found
}

/// Where a group begins that has committed nothing.
async fn first(
    attending: &Attending,
    topic: &TopicMetadata,
    partition: &Partition,
    ends: PartitionEnds,
) -> Result<Offset, ClientError> {
    let known = attending.known.get(&topic.name).filter(|known| known.id == topic.id);
    if known.is_none_or(|known| known.partition(partition.1).is_err()) {
        // It was added while the group was there, or its topic created anew: none of its records may be skipped.
        return Ok(ends.start);
    }
    match attending.config.start {
        Start::Beginning => Ok(ends.start),
        Start::End => Ok(ends.end),
        start => attending.client.offset_of(&topic.name, partition.1, start).await,
    }
}
