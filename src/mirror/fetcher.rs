//! Copies the records of the partitions that this node leads: one loop for each mirror and source broker.

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use futures_util::future::join;
use ringmain_metadata::config::SettingsInForce;
use ringmain_metadata::mirror::{Mirror, MirrorChange};
use ringmain_metadata::mirror_updates::MirrorUpdate;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::batch::{BatchHeader, Batches};
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs, TopicId};
use ringmain_wire::kafka::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ringmain_wire::native::mirror::TopicState;

use crate::connection::{Reply, check};
use crate::follower::{Compaction, Cursor, FETCH_WAIT, Failure, Follower};
use crate::gate::AccessCheck;
use crate::host::Log;
use crate::source::{Client, Position, by_topic};
use crate::{Result, Service};

/// The size limits of a response, and of one partition in it.
const FETCH_BYTES_MAX: u64 = 8 << 20;
const PARTITION_BYTES_MAX: i32 = 4 << 20;
/// From this version on, a fetch names topics by id.
const FETCH_BY_ID: i16 = 13;
/// How long a partition without capacity may hold up the others.
const APPEND_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(2);
const CONCURRENT_PARTITIONS: usize = 32;
/// The first copy of a compacted topic may always take this long, so that a tiny `delete.retention.ms` does not stop it.
pub(crate) const FIRST_COPY_TIME_MIN: Duration = Duration::from_secs(10 * 60);

pub(crate) type Shared = Rc<RefCell<Follower>>;

/// Returns how long a topic keeps tombstones, if it is compacted.
pub(crate) fn tombstone_lifetime(settings: &SettingsInForce) -> Option<Duration> {
    settings.is_compacted().then(|| Duration::from_millis(settings.compaction.delete_retention_ms))
}

impl Service<'_> {
    /// Returns whether records are to be appended to a partition.
    pub(crate) fn is_copied(&self, id: PartitionId) -> bool {
        let catalog = self.host.catalog();
        let topic = catalog.mirrors().topics.get(&id.topic);
        topic.is_some_and(|topic| {
            topic.state == TopicState::Mirroring && !topic.stopped.contains_key(&id.index)
        })
    }

    /// Returns the partitions of a mirror that are copied from `address`, or with `None` from nowhere.
    pub(crate) fn followers_at(&self, mirror: &str, address: Option<&Rc<str>>) -> Vec<Shared> {
        let is_there = |follower: &&Shared| {
            let follower = follower.borrow();
            follower.mirror == mirror
                && follower.leader.as_ref().map(|leader| &leader.address) == address
                && self.is_copied(follower.log.partition)
        };
        self.state.followers.borrow().values().filter(is_there).cloned().collect()
    }

    async fn fail(&self, follower: &Shared, failure: Failure) {
        let (Failure::Retry(message) | Failure::Stop(message)) = &failure;
        let id = follower.borrow().log.partition;
        tracing::debug!("mirroring {} starts over: {message}", self.host.catalog().name_of(id));
        follower.borrow_mut().handle_error(self.host.now().mono, message.clone());
        // If this fails, the next attempt finds the same reason.
        let name = follower.borrow().mirror.clone();
        if let Failure::Stop(reason) = failure
            && let Ok(mirror) = self.mirror(&name)
            && self
                .submit_audited(&mirror, MirrorChange::Stop(id, reason.clone()).into_command())
                .await
                .is_ok()
        {
            tracing::error!("the mirror has stopped {}: {reason}", self.host.catalog().name_of(id));
        }
    }

    /// Finds the source's leaders for the partitions that have none.
    pub(crate) async fn route(&self, mirror: &Mirror) {
        let (name, mut client) = (&mirror.spec.name, Client::new(mirror));
        let mut pause = Duration::from_millis(100);
        while self.is_current(mirror) && !self.followers_at(name, None).is_empty() {
            let unread =
                self.followers_at(name, None).into_iter().filter(|it| it.borrow().last_record_at.is_none());
            let read_last = async |follower: Shared| {
                let log = follower.borrow().log;
                let last = self.last_batch(log).await.ok();
                follower.borrow_mut().last_record_at =
                    last.map(|last| last.map_or(TimestampMs(0), |it| it.max_timestamp));
            };
            futures_util::stream::iter(unread).for_each_concurrent(CONCURRENT_PARTITIONS, read_last).await;
            let metadata = client.metadata(self.host, Some(&mirror.cluster)).await;
            for follower in self.followers_at(name, None) {
                let leader =
                    metadata.as_ref().map_err(|error| Failure::Retry(error.clone())).and_then(|metadata| {
                        let Follower { name, source_id, .. } = &*follower.borrow();
                        let ids =
                            [*source_id, metadata.topics.get(&name.0).map_or(*source_id, |topic| topic.id)];
                        if ids[0] != ids[1] && !ids.contains(&TopicId::default()) {
                            return Err(Failure::Stop(
                                "the source's topic was deleted and created again".to_owned(),
                            ));
                        }
                        Ok(metadata.leader(name)?.clone())
                    });
                match leader {
                    Ok(leader) => {
                        let mut follower = follower.borrow_mut();
                        (follower.leader, follower.cluster) = (Some(leader), mirror.cluster.clone());
                    }
                    Err(failure) => self.fail(&follower, failure).await,
                }
            }
            self.host.sleep(pause).await;
            pause = (2 * pause).min(Duration::from_secs(2));
        }
    }

    /// Copies from one broker until it leads none of the mirror's partitions.
    pub(crate) async fn fetch_from(&self, mirror: &Mirror, address: &Rc<str>) {
        let mut client = Client::new(mirror);
        let mut appending: Vec<(Shared, Bytes, Mono)> = Vec::new();
        let mut access = AccessCheck::default();
        for round in 0.. {
            let mut followers = self.followers_at(&mirror.spec.name, Some(address));
            if followers.is_empty() || !self.is_current(mirror) {
                break;
            }
            // The source fills a response in the order of the request.
            let first = round % followers.len();
            followers.rotate_left(first);
            let fetch = async {
                self.place_cursors(&mut client, mirror, &followers).await;
                self.throttle(mirror).await;
                followers.retain(|follower| follower.borrow().cursor.is_some());
                if followers.is_empty() {
                    self.host.sleep(25 * RETRY_PAUSE).await;
                    return Err(String::new());
                }
                self.fetch(&mut client, mirror, address, &followers).await
            };
            // The next fetch does not wait for the appends. If one fails, its partition has no cursor, and its response is dropped.
            let (reply, ()) = join(fetch, self.append_all(core::mem::take(&mut appending))).await;
            // Another loop may have taken such a partition over, at an earlier offset.
            followers
                .retain(|it| it.borrow().leader.as_ref().is_some_and(|leader| leader.address == *address));
            let results = self.handle_response(mirror, followers, reply);
            let fetched = results.iter().filter(|(_, result)| result.as_ref().is_ok_and(|it| !it.is_empty()));
            let with_letters =
                fetched.map(|(follower, _)| follower.borrow()).filter(|it| it.may_have_letters);
            let with_letters =
                with_letters.map(|it| (Rc::clone(&it.name.0), it.log.partition.topic)).collect();
            // Their originals may be new.
            let unprotected = self.check_originals(&mut client, (mirror, address), with_letters).await;
            let mut outdated = None;
            if results.iter().any(|(_, result)| result.is_ok()) {
                let fetched = results.iter().map(|(follower, _)| follower.borrow().log.partition.topic);
                outdated = self
                    .check_access_current(&mut client, (mirror, address), fetched, &mut access)
                    .await
                    .err();
            }
            for (follower, result) in results {
                let topic = Rc::clone(&follower.borrow().name.0);
                let problem =
                    outdated.as_ref().or(unprotected.get(&topic)).or(access.open.get(&topic)).cloned();
                let result =
                    result.and_then(|batches| problem.map_or(Ok(batches), |problem| Err(problem.into())));
                match result {
                    Ok(batches) => appending.push((follower, batches.into(), self.host.now().mono)),
                    Err(failure) => self.fail(&follower, failure).await,
                }
            }
        }
        self.append_all(appending).await;
    }

    /// Compares both logs of the partitions that have no cursor.
    async fn place_cursors(&self, client: &mut Client, mirror: &Mirror, followers: &[Shared]) {
        let unplaced = followers.iter().filter(|follower| follower.borrow().cursor.is_none());
        let unplaced: SortedMap<PartitionId, &Shared> =
            unplaced.map(|it| (it.borrow().log.partition, it)).collect();
        if unplaced.is_empty() {
            return;
        }
        let mut logs = self.host.logs(&unplaced.keys().copied().collect::<Vec<_>>()).await;
        logs.retain(|log| {
            log.high_watermark == log.end && log.epoch == unplaced[&log.partition].borrow().log.epoch
        });
        let named = |log: &Log| {
            let follower = unplaced[&log.partition].borrow();
            Some((follower.name.clone(), follower.leader.clone()?))
        };
        let partitions: Vec<_> = logs.iter().filter_map(named).collect();
        let starts = client.offsets(self.host, &partitions, Position::Start).await;
        let firsts = match &mirror.scratch {
            Some(scratch) => {
                let mut firsts = client.offsets(self.host, &partitions, Position::StableEnd).await;
                let since =
                    client.offsets(self.host, &partitions, Position::Time(scratch.since.get().max(0))).await;
                firsts.extend(since.into_iter().filter(|(_, offset)| *offset != Ok(Offset(-1))));
                firsts
            }
            None => starts.clone(),
        };
        let ends = client.offsets(self.host, &partitions, Position::LogEnd).await;
        let position = async |log: Log| {
            let (follower, Some((name, _))) = (unplaced[&log.partition], named(&log)) else { return };
            let placed = self.last_batch(log).await.map_err(Failure::Retry).and_then(|last| {
                let source = starts[&name].clone()?..ends[&name].clone()?;
                let start = Some(self.host.catalog().mirrors().start(log.partition))
                    .filter(|start| *start <= source.end);
                Cursor::new(log.end, last, source, firsts[&name].clone()?.max(start.unwrap_or_default()))
            });
            match placed {
                Ok(cursor) if cursor.fetch_at > log.end => {
                    follower.borrow_mut().source_start = cursor.fetch_at;
                    // The source has deleted all local records too. They go first, so that the log never has a gap.
                    if log.start < log.end {
                        return;
                    }
                    let expected = self.expected_offset(mirror, &follower.borrow(), log);
                    if let Some(from) = expected.filter(|&from| from < cursor.fetch_at)
                        && let Err(error) = self.record_skip(log.partition, from, cursor.fetch_at).await
                    {
                        return self.fail(follower, error.into()).await;
                    }
                    follower.borrow_mut().cursor = Some(cursor);
                }
                Ok(cursor) => follower.borrow_mut().cursor = Some(cursor),
                Err(failure) => self.fail(follower, failure).await,
            }
        };
        futures_util::stream::iter(logs).for_each_concurrent(CONCURRENT_PARTITIONS, position).await;
    }

    /// Returns the offset that a log is to get next, or `None` if it may begin wherever the source does.
    fn expected_offset(&self, mirror: &Mirror, follower: &Follower, log: Log) -> Option<Offset> {
        if log.end > Offset::ZERO || follower.has_caught_up && mirror.scratch.is_none() {
            Some(log.end)
        } else {
            self.host.catalog().beginning_of(log.partition)
        }
    }

    /// Records that a log continues at `next` instead of `from`, before it does so: afterwards no leader could tell.
    async fn record_skip(&self, id: PartitionId, from: Offset, next: Offset) -> Result<()> {
        let (name, last) = (self.host.catalog().name_of(id), next.get() - 1);
        let message =
            format!("the source has deleted offsets {from} to {last} of {name} before they were copied");
        let can_record = self.host.catalog().is_upgrade_final();
        if can_record {
            let skip = MirrorUpdate::Skip(Box::new((id, from, next)));
            self.host.submit(skip.into_command()).await.map_err(|error| format!("{message}: {error}"))?;
        }
        tracing::warn!("{message}");
        Ok(())
    }

    /// Returns the last local batch, in the form in which a mirror would have stored it.
    async fn last_batch(&self, log: Log) -> Result<Option<BatchHeader>> {
        if log.local_start >= log.end {
            return Ok(None);
        }
        let unreadable = |reason: String| format!("the last local batch cannot be read: {reason}");
        let pieces = match self.host.read(log, Offset(log.end.get() - 1)).await {
            Ok(pieces) => pieces,
            Err(reason) => return Err(unreadable(self.explain(log.partition, reason).await)),
        };
        let mut batches =
            pieces.iter().flat_map(|piece| Batches::new(piece).map_while(core::result::Result::ok));
        let (header, batch) = batches
            .find(|(header, _)| header.next_offset() == log.end)
            .ok_or_else(|| unreadable(Reason::TimedOut.to_string()))?;
        // An adopted topic's batches still have their producers.
        let converted = crate::batches::convert(batch, Vec::new(), log.end);
        Ok(converted.ok().and_then(|converted| converted.overlap).or(Some(header)))
    }

    /// Describes why a partition cannot be read or appended to. A shard reports a missing key as [`Reason::NotLeader`].
    async fn explain(&self, id: PartitionId, reason: Reason) -> String {
        let error = if reason == Reason::NotLeader { self.host.key_error(id).await } else { None };
        error.map_or_else(|| reason.to_string(), |error| error.to_string())
    }

    /// Waits until the bytes that were fetched are within the mirror's rate.
    async fn throttle(&self, mirror: &Mirror) {
        let until = self.state.throttled_until.borrow().get(&mirror.spec.name).copied().unwrap_or_default();
        while self.host.now().mono < until && mirror.spec.throttle.is_some() && self.is_current(mirror) {
            self.host.sleep(until.since(self.host.now().mono).min(FETCH_WAIT)).await;
        }
    }

    async fn fetch(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        address: &Rc<str>,
        followers: &[Shared],
    ) -> Result<Reply> {
        let wanted = |follower: &Shared| {
            let Follower { name: (topic, partition), source_id, leader, cursor, .. } = &*follower.borrow();
            let partition = FetchPartition {
                partition: *partition,
                current_leader_epoch: leader.as_ref()?.epoch,
                fetch_offset: cursor.as_ref()?.fetch_at.get(),
                partition_max_bytes: PARTITION_BYTES_MAX,
                ..Default::default()
            };
            Some((Rc::clone(topic), (*source_id, partition)))
        };
        let (names, partitions): (Vec<_>, Vec<_>) = followers.iter().filter_map(wanted).unzip();
        let topics =
            by_topic(names.iter().map(|name| &**name).zip(partitions)).map(|(topic, all)| FetchTopic {
                topic,
                topic_id: all[0].0,
                partitions: all.into_iter().map(|(_, partition)| partition).collect(),
            });
        let request = FetchRequest {
            max_wait_ms: FETCH_WAIT.as_millis() as i32,
            min_bytes: 1,
            max_bytes: mirror
                .spec
                .throttle
                .map_or(FETCH_BYTES_MAX, |rate| (rate / 4).clamp(1, FETCH_BYTES_MAX))
                as i32,
            isolation_level: 1,
            topics: topics.collect(),
            ..Default::default()
        };
        if request.topics.iter().any(|topic| topic.topic_id == TopicId::default()) {
            client
                .connection(self.host, address)
                .await?
                .limit(ringmain_wire::kafka::Api::Fetch, FETCH_BY_ID - 1);
        }
        client.send(self.host, address, &request).await
    }

    /// Returns the batches for each partition that is in a response, or why there are none.
    fn handle_response(
        &self,
        mirror: &Mirror,
        followers: Vec<Shared>,
        reply: Result<Reply>,
    ) -> Vec<(Shared, core::result::Result<Vec<u8>, Failure>)> {
        let followers = followers.into_iter().filter(|follower| follower.borrow().cursor.is_some());
        let decoded = reply.as_ref().map_err(Clone::clone).and_then(|reply| {
            let response: FetchResponse<'_> = reply.decode()?;
            check(response.error_code, "a fetch").map(|()| (response.responses, reply.version >= FETCH_BY_ID))
        });
        let (topics, is_by_id) = match decoded {
            Ok(decoded) => decoded,
            Err(error) => return followers.map(|follower| (follower, Err(error.clone().into()))).collect(),
        };
        let key = |name: &Rc<str>, id: TopicId, index: i32| {
            (is_by_id.then_some(id).ok_or_else(|| Rc::clone(name)), index)
        };
        let key_of = |follower: &Follower| key(&follower.name.0, follower.source_id, follower.name.1);
        let mut followers: SortedMap<_, Shared> =
            followers.map(|it| (key_of(&it.borrow()), Rc::clone(&it))).collect();
        let (now, catalog, mut results) = (self.host.now(), self.host.catalog(), Vec::new());
        for topic in topics {
            let name: Rc<str> = topic.topic.into();
            for data in topic.partitions {
                let Some(follower) = followers.remove(&key(&name, topic.topic_id, data.partition_index))
                else {
                    continue;
                };
                let id = follower.borrow().log.partition.topic;
                let lifetime =
                    catalog.by_id(id).and_then(|topic| tombstone_lifetime(&topic.settings_in_force()));
                let compaction = lifetime.zip(catalog.mirrors().topics.get(&id)).map(|(lifetime, topic)| {
                    let follower = follower.borrow();
                    let is_first_copy = topic.is_first_copy && !follower.has_caught_up;
                    let limit = if is_first_copy { lifetime.max(FIRST_COPY_TIME_MIN) } else { lifetime };
                    let has_keys = follower.cursor.is_some_and(|cursor| follower.log.start < cursor.end);
                    Compaction { is_overdue: has_keys && follower.behind_for(now, topic.current_at) > limit }
                });
                let result = follower.borrow_mut().handle_fetched(data, compaction);
                results.push((follower, result));
            }
        }
        if let Some(rate) = mirror.spec.throttle {
            let bytes: usize = results.iter().flat_map(|(_, batches)| batches).map(Vec::len).sum();
            let mut throttled_until = self.state.throttled_until.borrow_mut();
            let until = throttled_until.entry(mirror.spec.name.clone()).or_default();
            *until = now.mono.max(*until) + Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
        }
        results
    }

    async fn append_all(&self, all: Vec<(Shared, Bytes, Mono)>) {
        let until = self.host.now().mono + APPEND_TIMEOUT;
        let append = async |(follower, mut batches, seen): (Shared, Bytes, Mono)| {
            let id = follower.borrow().log.partition;
            // Checked before each append, so that none follows a leader's final report for a promotion.
            while !batches.is_empty() && self.is_copied(id) {
                match self.host.append(id, batches.clone()).await {
                    Ok(taken) => {
                        follower.borrow_mut().handle_batches_appended(&batches[..taken]);
                        batches.advance(taken);
                        self.state.copied_bytes.update(|bytes| bytes + taken as u64);
                    }
                    Err(Reason::OverBudget) if self.host.now().mono < until => {
                        self.host.sleep(RETRY_PAUSE).await;
                    }
                    Err(reason) => {
                        let reason = self.explain(id, reason).await;
                        return self
                            .fail(&follower, format!("records cannot be appended: {reason}").into())
                            .await;
                    }
                }
            }
            if batches.is_empty() {
                follower.borrow_mut().handle_appended(seen);
            }
        };
        futures_util::stream::iter(all).for_each_concurrent(CONCURRENT_PARTITIONS, append).await;
    }
}
