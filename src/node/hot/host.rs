//! Where the heat of partitions meets a shard's requests, mail, frames and figures.

use core::time::Duration;

use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::native::hot::{BusyPartition, Heat, ShardHeat};
use ringmain_wire::native::messages::Counter;
use ringmain_wire::peer::PACE_VERSION;

use super::bulk::BulkWindows;
use super::loads::{Batch, Load};
use super::pacing::{Pace, Pacing};
use super::peers::{Peers, told};
use super::watch::{Backlog, LOOKED_EVERY, Watch};
use super::{thousandths, whole};
use crate::host::ShardHost;
use crate::peer::{Kind, Peer, PeerFrame, encode};

/// A partition that is not hot is told of from such a share on, in thousandths.
const SHARE_TOLD: u16 = 100;
/// The log tells of a hot partition no more often.
const LOGGED_EVERY: Duration = Duration::from_secs(60);

/// All that one shard knows of it.
#[derive(Debug)]
pub(crate) struct Hot {
    watch: Watch,
    pub(crate) windows: BulkWindows,
    pacing: Pacing,
    peers: Peers,
    /// As of the last look.
    pace: Option<Pace>,
    /// How many requests had waited for room by then, and for how long any had.
    waits_for_room: (u64, Duration),
    logged: Option<Mono>,
    pushed_back: u64,
    waited: Duration,
}

impl Hot {
    /// Of one of so many shards.
    pub(crate) fn new(shards: u16) -> Self {
        Self {
            watch: Watch::new(shards),
            windows: BulkWindows::default(),
            pacing: Pacing::default(),
            peers: Peers::default(),
            pace: None,
            waits_for_room: (0, Duration::ZERO),
            logged: None,
            pushed_back: 0,
            waited: Duration::ZERO,
        }
    }

    /// The loop has worked for so long.
    pub(crate) fn handle_work(&mut self, took: Duration) {
        self.watch.handle_work(took);
    }

    /// What is told to each shard that sends batches here, with the answers: the own pace, and those of leaders elsewhere.
    pub(crate) fn paces(&self) -> Vec<Pace> {
        self.pace.into_iter().chain(self.peers.paces()).collect()
    }

    /// Another shard has told so.
    pub(crate) fn handle_paces(&mut self, now: Mono, from: ShardId, paces: &[Pace]) {
        self.pacing.set(now, from, paces);
    }

    /// Whether producers of some partition have to wait.
    pub(crate) fn is_pushing_back(&self) -> bool {
        !self.pacing.is_idle()
    }
}

impl ShardHost {
    /// Throttles a hot partition that shares its shard, to no less than `percent` of its unhindered rate, instead of bounding its queue.
    /// With 100 its producers never wait for the sake of other partitions.
    pub fn set_hot_share(&mut self, percent: u8) {
        self.hot.watch.hot_share = Some(percent.clamp(1, 100));
    }
}

/// The store has taken the batch whose records were judged last.
pub(crate) fn note_written(
    host: &mut ShardHost,
    now: Mono,
    partition: PartitionId,
    records: u32,
    bytes: usize,
) {
    let ahead = Backlog {
        unwritten: host.state.store.unwritten_bytes().saturating_sub(bytes as u64),
        uncommitted: host.state.store.uncommitted_bytes(partition).saturating_sub(bytes as u64),
    };
    if host.hot.windows.is_active()
        && let Some(appended) = host.state.store.partition(partition)
    {
        host.hot.windows.handle_append(now, partition, appended.end(), bytes);
    }
    let batch = Batch { records, bytes, is_sent_on: false };
    host.hot.watch.handle_batch(now, partition, batch, host.data.record_judge.sample(), ahead);
}

/// That batch has gone on to its leader, behind so many bytes that this has not answered yet.
pub(crate) fn note_sent_on(
    host: &mut ShardHost,
    now: Mono,
    partition: PartitionId,
    records: u32,
    bytes: usize,
    unanswered: u64,
) {
    let (batch, ahead) =
        (Batch { records, bytes, is_sent_on: true }, Backlog { unwritten: 0, uncommitted: unanswered });
    host.hot.watch.handle_batch(now, partition, batch, host.data.record_judge.sample(), ahead);
}

/// Another node has sent a batch here. If its partition is pushed back, that node is told the pace.
pub(crate) fn push_back_peer(host: &mut ShardHost, now: Mono, peer: Peer, partition: PartitionId) {
    if host.hot.pace.is_some_and(|pace| pace.holds(partition))
        && host.state.links.as_ref().is_some_and(|links| links.version(peer.node) >= PACE_VERSION)
        && host.hot.peers.handle_sender(now, peer)
    {
        tell_pace(host, peer);
    }
}

fn tell_pace(host: &mut ShardHost, to: Peer) {
    if let Some(links) = &mut host.state.links {
        // One that is lost is told again at the next look, or runs out.
        let _ = links.send(to, encode(Kind::PaceTold, &told(host.hot.pace), []));
    }
}

/// The leader of partitions that this shard sends on has told its pace.
pub(crate) fn handle_pace_told(host: &mut ShardHost, now: Mono, from: Peer, frame: &PeerFrame<'_>) {
    let Ok(told) = frame::decode(frame.body) else { return };
    host.hot.peers.handle_told(now, from, &told);
    host.hot.handle_paces(now, host.state.identity.shard, &host.hot.paces());
}

/// A connection has sent a batch of so many bytes, and may write there. If the partition is pushed back, it is not read for a while.
pub(crate) fn push_back(
    host: &mut ShardHost,
    now: Mono,
    id: ConnectionId,
    partition: PartitionId,
    bytes: usize,
) {
    if !host.hot.is_pushing_back() {
        return;
    }
    let Some(connection) = host.clients.connections.get_mut(&id) else { return };
    let wait = host.hot.pacing.charge(now, partition, bytes, &mut connection.standing.hot_work);
    if !wait.is_zero() {
        host.hot.pushed_back += 1;
        host.hot.waited += wait;
        host.mute_until(id, now + wait);
    }
}

/// Looks how the shard keeps up, when it is time to.
pub(crate) fn poll_heat(host: &mut ShardHost, now: Mono) {
    let hot = &mut host.hot;
    if !hot.watch.is_due(now) {
        return;
    }
    let (waits, waited) = (host.data.congestion.waits(), host.data.congestion.waited(now));
    let (waits_before, waited_before) = core::mem::replace(&mut hot.waits_for_room, (waits, waited));
    // Any burst fills a window; only one that is full for most of the time shows an overload.
    let is_brief = hot.windows.is_active() && waited - waited_before < LOOKED_EVERY / 2;
    if waits > waits_before && !is_brief {
        hot.watch.handle_no_room();
    }
    if hot.watch.hot_share.is_none() {
        hot.windows.update(
            now,
            &hot.watch.loads.0,
            hot.watch.led_work(now),
            host.state.store.counters().batches,
        );
    }
    hot.peers.forget_old(now);
    let elsewhere = hot.peers.sending_nodes().filter_map(|node| host.state.links.as_ref()?.shards(node));
    hot.watch.senders_max = elsewhere.chain([host.state.identity.shards]).map(u32::from).sum();
    hot.watch.look(now);
    hot.pace = hot.watch.pace();
    hot.handle_paces(now, host.state.identity.shard, &hot.paces());
    for peer in hot.peers.poll_senders(hot.pace.is_none()) {
        tell_pace(host, peer);
    }
    log_heat(host, now);
}

/// Tells of a partition that has just become hot.
fn log_heat(host: &mut ShardHost, now: Mono) {
    let hot = &mut host.hot;
    if hot.logged.is_none_or(|logged| now.since(logged) >= LOGGED_EVERY)
        && let Some(&Load { partition, heat: Some((since, limit)), .. }) = hot.watch.hot().next()
        && since == now
        && let Some(topic) = host.state.catalog.topic_of(partition)
    {
        hot.logged = Some(now);
        tracing::info!(
            topic = %topic.name,
            partition = partition.index.get(),
            limit = limit.name(),
            pushed_back = hot.pace.is_some(),
            "a partition gets as much as its shard can take; `ringmain topic hot` says what helps"
        );
    }
}

/// The partitions that take most of this shard, with their keys.
pub(crate) fn heat_here(host: &ShardHost) -> ShardHeat {
    let (now, watch) = watch_by_now(host);
    let is_pushed_back = watch.pace().is_some();
    let tell = |load: &Load| {
        let share = thousandths(load.past.work(), load.all_work);
        let a_second = |count: f64| whole(count / load.seconds);
        // Of a partition that is sent on and keeps up, its leader tells.
        let is_busy =
            !load.is_sent_on && load.seconds > 0.0 && share >= SHARE_TOLD && a_second(load.past.records) > 0;
        let topic = host.state.catalog.topic_of(load.partition).filter(|_| is_busy || load.heat.is_some())?;
        Some(BusyPartition {
            topic: topic.name.clone(),
            index: load.partition.index,
            partitions: topic.partitions,
            records_per_second: a_second(load.past.records),
            batches_per_second: a_second(load.past.batches),
            bytes_per_second: a_second(load.past.bytes),
            share,
            heat: load.heat.map(|(since, limit)| Heat {
                limit: limit.name().to_owned(),
                for_ms: u64::try_from(now.since(since).as_millis()).unwrap_or(u64::MAX),
                is_pushed_back,
            }),
            keys: Some(load.keys.tell()),
        })
    };
    let partitions = watch.loads.0.iter().filter_map(tell).collect();
    ShardHeat { node: host.state.identity.node, shard: host.state.identity.shard, partitions }
}

pub(crate) fn heat_counters(host: &ShardHost) -> [Counter; 3] {
    let counters = [
        ("partitions_hot", watch_by_now(host).1.hot().count() as u64),
        ("pushed_back_total", host.hot.pushed_back),
        ("pushed_back_ms", u64::try_from(host.hot.waited.as_millis()).unwrap_or(u64::MAX)),
    ];
    counters.map(|(name, value)| Counter { name: name.to_owned(), value })
}

/// The question may be what has woken the shard, whose last look is then long past.
fn watch_by_now(host: &ShardHost) -> (Mono, Watch) {
    let (now, mut watch) = (host.stages.event_began(), host.hot.watch.clone());
    if watch.is_due(now) {
        watch.look(now);
    }
    (now, watch)
}
