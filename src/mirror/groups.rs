//! Reads the offsets of the source's consumer groups, and the start offsets of its share groups.

use std::rc::Rc;

use ringmain_metadata::mirror::{CLIENT_ID, Mirror};
use ringmain_metadata::mirror_pattern::Filter;
use ringmain_metadata::share_settings::default_dead_letter_topics;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId};
use ringmain_wire::kafka::describe_configs::DescribeConfigsResponse;
use ringmain_wire::kafka::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, RequestGroup,
};
use ringmain_wire::kafka::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use ringmain_wire::kafka::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse};
use ringmain_wire::kafka::{Api, ErrorCode};

use crate::connection::check;
use crate::host::GroupOffsets;
use crate::service::local_group;
use crate::source::{Client, Metadata, Name};
use crate::{Result, Service};

/// From this version on, an OffsetFetch may name several groups.
const FETCHES_SEVERAL: i16 = 8;
const GROUPS_PER_REQUEST: usize = 100;

const HIDDEN_GROUPS: &str = "the mirror's user may not describe all groups at the source; the offsets of those that it cannot see are not copied";
const HIDDEN_TOPICS: &str =
    "the mirror's user may not describe all topics at the source; those that it cannot see are not copied";
const HIDDEN_LETTERS: &str = "the mirror's user may not describe TOPIC.dead-letters for all its topics at the source; failed jobs that it cannot see are not copied";

/// A group of the source, as far as it concerns some partitions.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(crate) offsets: GroupOffsets,
    pub(crate) is_queue: bool,
    pub(crate) has_members: bool,
    /// Why its offsets are not known, such as an open transaction.
    pub(crate) problem: Option<String>,
    /// It is a queue without offsets in any topic, which may wait for one that was created again.
    is_unused: bool,
    /// The partitions in which a queue has no lag.
    finished: SortedSet<PartitionId>,
    /// The jobs that a queue has lost, where nobody has acknowledged that.
    pub(crate) lost: SortedMap<PartitionId, u64>,
}

impl Group {
    fn is_copied(&self, mirror: &Mirror) -> bool {
        !self.offsets.offsets.is_empty()
            || self.is_unused
                && mirror.scratch.is_none()
                && mirror.options.is_for_all_topics(&mirror.spec.topics)
    }

    /// Moves a queue to the `ends` of the partitions in which it has no lag. Kafka's start offsets trail the finished jobs. The ends must not
    /// have changed since before the group was read.
    pub(crate) fn skip_finished_jobs(&mut self, ends: &SortedMap<PartitionId, Offset>) {
        for (id, offset, _) in self.offsets.offsets.iter_mut().filter(|(id, ..)| self.finished.contains(id)) {
            *offset = ends[id];
        }
    }
}

impl Service<'_> {
    /// Returns the groups that have offsets in `partitions`, or may have. A group with offsets in an open transaction has a problem if
    /// `require_stable`, and its earlier offsets otherwise.
    pub(crate) async fn source_groups(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
        partitions: &SortedMap<Name, PartitionId>,
        require_stable: bool,
    ) -> Result<Vec<Group>> {
        let (groups, unlisted) =
            self.listed_groups(client, mirror, metadata, partitions, require_stable).await?;
        unlisted.map_or(Ok(groups), Err)
    }

    /// Like [`source_groups`](Self::source_groups), but goes on if a broker lists only some of its groups, and returns that problem too.
    pub(crate) async fn listed_groups(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
        partitions: &SortedMap<Name, PartitionId>,
        require_stable: bool,
    ) -> Result<(Vec<Group>, Option<String>)> {
        let (mut groups, filter, mut unlisted) = (SortedMap::new(), Filter::of_groups(mirror)?, None);
        for broker in &metadata.brokers {
            let reply = match client.send(self.host, broker, &ListGroupsRequest::default()).await {
                // A broker that hangs may still be listed after others have taken over its groups.
                Err(_) if metadata.coordinates_nothing(broker) => continue,
                reply => reply?,
            };
            let listed: ListGroupsResponse<'_> = reply.decode()?;
            if let Err(error) = check(listed.error_code, "its groups") {
                unlisted = Some(format!(
                    "{error}, so those that {broker} does not list are missing; check the source's health"
                ));
            }
            let listed: Vec<_> =
                listed.groups.into_iter().filter(|group| filter.matches(&group.group_id)).collect();
            let is_queue = |group: &ListedGroup<'_>| group.group_type.eq_ignore_ascii_case("share");
            for group in &listed {
                let offsets =
                    GroupOffsets { group: local_group(mirror, &group.group_id), offsets: Vec::new() };
                let has_members = !["Empty", "Dead"].contains(&&*group.group_state);
                groups.insert(
                    group.group_id.to_string(),
                    Group {
                        offsets,
                        is_queue: is_queue(group),
                        has_members,
                        problem: None,
                        is_unused: false,
                        finished: SortedSet::new(),
                        lost: SortedMap::new(),
                    },
                );
            }
            let (queues, listed): (Vec<_>, Vec<_>) = listed.into_iter().partition(is_queue);
            let (mut finished, mut unused, mut lost) = (Vec::new(), Vec::new(), Vec::new());
            let mut add = |id: &str, code: ErrorCode, offset: Option<(&str, i32, i64, Option<&str>)>| {
                let Some(group) = groups.get_mut(id) else { return };
                let partition = offset.map(|(topic, index, ..)| partitions.get(&(Rc::from(topic), index)));
                if partition != Some(None) && code != ErrorCode::GroupIdNotFound {
                    group.problem =
                        group.problem.take().or(check(code, &format!("the offsets of group {id:?}")).err());
                }
                if let Some((&partition, (_, _, offset @ 0.., metadata))) = partition.flatten().zip(offset) {
                    group.offsets.offsets.push((
                        partition,
                        Offset(offset),
                        metadata.unwrap_or_default().to_owned(),
                    ));
                }
            };
            for page in queues.chunks(GROUPS_PER_REQUEST) {
                let wanted =
                    page.iter().map(|queue| RequestGroup { group_id: &queue.group_id, topics: None });
                let reply = client
                    .send(self.host, broker, &DescribeShareGroupOffsetsRequest { groups: wanted.collect() })
                    .await?;
                for queue in &reply.decode::<DescribeShareGroupOffsetsResponse<'_>>()?.groups {
                    add(&queue.group_id, queue.error_code, None);
                    let is_unused = queue.error_code == ErrorCode::None && queue.topics.is_empty();
                    unused.extend(is_unused.then(|| queue.group_id.to_string()));
                    for topic in &queue.topics {
                        let (name, count) = (
                            &*topic.topic_name,
                            metadata.topics.get(&*topic.topic_name).map_or(0, |it| it.leaders.len()),
                        );
                        // A partition that was added since the queue's workers last ran begins at its first record.
                        let mut starts: SortedMap<i32, _> =
                            (0..).take(count).map(|index| (index, (ErrorCode::None, 0))).collect();
                        starts.extend(
                            topic
                                .partitions
                                .iter()
                                .map(|it| (it.partition_index, (it.error_code, it.start_offset))),
                        );
                        let without_lag = topic.partitions.iter().filter(|it| it.lag == 0);
                        let ids = without_lag
                            .filter_map(|it| partitions.get(&(Rc::from(name), it.partition_index)));
                        finished.extend(ids.map(|&id| (queue.group_id.to_string(), id)));
                        for it in topic.partitions.iter().filter(|it| it.lost > 0) {
                            let id = partitions.get(&(Rc::from(name), it.partition_index));
                            lost.extend(
                                id.map(|&id| (queue.group_id.to_string(), id, it.lost.cast_unsigned())),
                            );
                        }
                        for (index, (code, start)) in starts {
                            add(&queue.group_id, code, Some((name, index, start, None)));
                        }
                    }
                }
            }
            let is_batched =
                client.connection(self.host, broker).await?.version(Api::OffsetFetch)? >= FETCHES_SEVERAL;
            for page in listed.chunks(if is_batched { GROUPS_PER_REQUEST } else { 1 }) {
                let wanted = page.iter().map(|group| OffsetFetchRequestGroup {
                    group_id: &group.group_id,
                    topics: None,
                    ..Default::default()
                });
                let request = OffsetFetchRequest {
                    group_id: &page[0].group_id,
                    topics: None,
                    groups: wanted.collect(),
                    require_stable,
                };
                let reply = client.send(self.host, broker, &request).await?;
                let response: OffsetFetchResponse<'_> = reply.decode()?;
                add(request.group_id, response.error_code, None);
                for (topic, it) in response
                    .topics
                    .iter()
                    .flat_map(|topic| topic.partitions.iter().map(move |it| (&*topic.name, it)))
                {
                    add(
                        request.group_id,
                        it.error_code,
                        Some((topic, it.partition_index, it.committed_offset, it.metadata.as_deref())),
                    );
                }
                for group in &response.groups {
                    add(&group.group_id, group.error_code, None);
                    for (topic, it) in group
                        .topics
                        .iter()
                        .flat_map(|topic| topic.partitions.iter().map(move |it| (&*topic.name, it)))
                    {
                        add(
                            &group.group_id,
                            it.error_code,
                            Some((topic, it.partition_index, it.committed_offset, it.metadata.as_deref())),
                        );
                    }
                }
            }
            for queue in unused {
                groups.entry(queue).and_modify(|group| group.is_unused = true);
            }
            for (queue, id) in finished {
                groups.entry(queue).and_modify(|group| group.finished.extend([id]));
            }
            for (queue, id, jobs) in lost {
                groups.entry(queue).and_modify(|group| group.lost.extend([(id, jobs)]));
            }
        }
        groups.values_mut().for_each(|group| group.offsets.offsets.sort_unstable());
        let groups = groups.into_values().filter(|group| group.problem.is_some() || group.is_copied(mirror));
        Ok((groups.collect(), unlisted))
    }

    /// Returns notes on the groups and topics that the mirror's user may not describe. The source leaves those out of its lists without a word.
    pub(crate) async fn find_hidden(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
    ) -> Result<Vec<&'static str>> {
        let groups =
            vec![OffsetFetchRequestGroup { group_id: CLIENT_ID, topics: None, ..Default::default() }];
        let request = OffsetFetchRequest { group_id: CLIENT_ID, topics: None, groups, require_stable: false };
        let reply = client.send(self.host, &metadata.origin, &request).await?;
        let response: OffsetFetchResponse<'_> = reply.decode()?;
        let mut codes = response.groups.iter().map(|group| group.error_code).chain([response.error_code]);
        let mut notes = Vec::from_iter(
            codes.any(|code| code == ErrorCode::GroupAuthorizationFailed).then_some(HIDDEN_GROUPS),
        );
        let filter = Filter::of_topics(mirror)?;
        let (mut probed, mut note) = (Vec::<Rc<str>>::new(), HIDDEN_TOPICS);
        let session = self.state.sessions.borrow().get(&mirror.spec.name).cloned();
        if mirror.spec.topics.split(',').count() > filter.topic_names().count() {
            probed.push(CLIENT_ID.into());
        } else if session.is_some_and(|it| !it.report.borrow().queues.is_empty()) {
            let topics = filter.topic_names().filter(|&name| metadata.topics.contains_key(name));
            probed
                .extend(topics.map(default_dead_letter_topics).map(|[letters, _]| Rc::<str>::from(letters)));
            note = HIDDEN_LETTERS;
        }
        for reply in self.describe_topics(client, metadata, &Vec::from_iter(&probed), None).await? {
            let results = reply.decode::<DescribeConfigsResponse<'_>>()?.results;
            if results.iter().any(|it| it.error_code == ErrorCode::TopicAuthorizationFailed) {
                notes.push(note);
                break;
            }
        }
        Ok(notes)
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_queue_moves_to_the_end_only_where_it_has_no_lag() {
        let ids = [0, 1].map(|index| PartitionId::new(TopicId([1; 16]), PartitionIndex(index)));
        let offsets = ids.map(|id| (id, Offset(3), String::new())).into();
        let mut queue = Group {
            offsets: GroupOffsets { group: "mailers".to_owned(), offsets },
            is_queue: true,
            has_members: false,
            problem: None,
            is_unused: false,
            finished: SortedSet::from_iter([ids[1]]),
            lost: SortedMap::new(),
        };
        queue.skip_finished_jobs(&ids.map(|id| (id, Offset(9))).into_iter().collect());
        assert_eq!(Vec::from_iter(queue.offsets.offsets.iter().map(|(_, offset, _)| offset.get())), [3, 9]);
    }
}
