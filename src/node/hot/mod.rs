//! Connects hot partition detection to a shard's requests, cross-shard messages, frames and statistics.

use core::time::Duration;

use ringmain_hot::bulk::BulkWindows;
use ringmain_hot::loads::{Batch, Load};
use ringmain_hot::peers::{Peers, reported};
use ringmain_hot::throttle::{Pacing, ThrottleRate};
use ringmain_hot::watch::{Backlog, HOT_SAMPLE_INTERVAL, Watch};
use ringmain_hot::{thousandths, whole};
use ringmain_peer::{Kind, Peer, PeerFrame, encode};
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::native::hot::{BusyPartition, Heat, ShardHeat};
use ringmain_wire::native::messages::Counter;

use crate::host::ShardHost;

/// The fraction of the shard's work, in thousandths, from which a partition is reported even if it is not hot.
const REPORTED_FRACTION_MIN: u16 = 100;
/// Minimum interval between two log lines about a hot partition.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The hot partition state of one shard.
#[derive(Debug)]
pub(crate) struct Hot {
    pub(crate) watch: Watch,
    pub(crate) windows: BulkWindows,
    pacing: Pacing,
    peers: Peers,
    /// The throttle rate as of the last sample.
    pace: Option<ThrottleRate>,
    /// As of the last sample, how many requests had waited for capacity, and for how long any had.
    capacity_waits: (u64, Duration),
    logged: Option<Mono>,
    pushed_back: u64,
    waited: Duration,
}

impl Hot {
    /// Creates the state for one of `shards` shards.
    pub(crate) fn new(shards: u16) -> Self {
        Self {
            watch: Watch::new(shards),
            windows: BulkWindows::default(),
            pacing: Pacing::default(),
            peers: Peers::default(),
            pace: None,
            capacity_waits: (0, Duration::ZERO),
            logged: None,
            pushed_back: 0,
            waited: Duration::ZERO,
        }
    }

    /// Records time that the event loop spent working.
    #[inline]
    pub(crate) fn handle_work(&mut self, took: Duration) {
        self.watch.handle_work(took);
    }

    /// Returns the throttle rates sent with responses to shards that forward batches here: this shard's own, and those of remote leaders.
    pub(crate) fn paces(&self) -> Vec<ThrottleRate> {
        self.pace.into_iter().chain(self.peers.paces()).collect()
    }

    /// Applies the throttle rates that a shard has reported.
    pub(crate) fn handle_throttle_rates(&mut self, now: Mono, from: ShardId, paces: &[ThrottleRate]) {
        self.pacing.set(now, from, paces);
    }

    /// Whether the producers of any partition are being throttled.
    pub(crate) fn is_throttling_hot(&self) -> bool {
        !self.pacing.is_idle()
    }

    /// See [`ShardHost::set_hot_share`].
    pub(crate) fn set_share(&mut self, percent: u8) {
        self.watch.hot_share = Some(percent.clamp(1, 100));
    }
}

/// Records that the store has accepted the most recently validated batch.
#[inline(always)]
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
    host.hot.watch.handle_batch(now, partition, batch, host.data.record_validator.sample(), ahead);
}

/// Records that the most recently validated batch was forwarded to its leader, behind `pending` unacknowledged bytes.
pub(crate) fn note_forwarded(
    host: &mut ShardHost,
    now: Mono,
    partition: PartitionId,
    records: u32,
    bytes: usize,
    pending: u64,
) {
    let (batch, ahead) =
        (Batch { records, bytes, is_sent_on: true }, Backlog { unwritten: 0, uncommitted: pending });
    host.hot.watch.handle_batch(now, partition, batch, host.data.record_validator.sample(), ahead);
}

/// Handles a batch from another node: if its partition is throttled, sends that node the throttle rate.
pub(crate) fn throttle_peer(host: &mut ShardHost, now: Mono, peer: Peer, partition: PartitionId) {
    if host.hot.pace.is_some_and(|pace| pace.holds(partition)) && host.hot.peers.handle_sender(now, peer) {
        send_throttle_rate(host, peer);
    }
}

fn send_throttle_rate(host: &mut ShardHost, to: Peer) {
    if let Some(links) = &mut host.state.links {
        // If the message is lost, the rate is resent at the next sample, or expires.
        let _ = links.send(to, encode(Kind::ThrottleUpdate, &reported(host.hot.pace), []));
    }
}

/// Handles the throttle rate from the leader of partitions that this shard forwards to.
pub(crate) fn handle_peer_throttle_rate(host: &mut ShardHost, now: Mono, from: Peer, frame: &PeerFrame<'_>) {
    let Ok(reported) = frame::decode(frame.body) else { return };
    host.hot.peers.handle_report(now, from, &reported);
    host.hot.handle_throttle_rates(now, host.state.identity.shard, &host.hot.paces());
}

/// Charges an authorized batch of `bytes` to its connection, which is muted for a while if the partition is throttled.
#[inline(always)]
pub fn push_back(host: &mut ShardHost, now: Mono, id: ConnectionId, partition: PartitionId, bytes: usize) {
    if !host.hot.is_throttling_hot() {
        return;
    }
    let Some(connection) = host.clients.connections.get_mut(&id) else { return };
    let wait = host.hot.pacing.charge(now, partition, bytes, &mut connection.quota_state.hot_work);
    if !wait.is_zero() {
        host.hot.pushed_back += 1;
        host.hot.waited += wait;
        host.mute_until(id, now + wait);
    }
}

/// Samples the shard's load if a sample is due.
pub(crate) fn poll_heat(host: &mut ShardHost, now: Mono) {
    let hot = &mut host.hot;
    if !hot.watch.is_due(now) {
        return;
    }
    let (waits, waited) = (host.data.congestion.waits(), host.data.congestion.waited(now));
    let (waits_before, waited_before) = core::mem::replace(&mut hot.capacity_waits, (waits, waited));
    // Any burst fills a window; only one that is full for most of the time shows an overload.
    let is_brief = hot.windows.is_active() && waited - waited_before < HOT_SAMPLE_INTERVAL / 2;
    if waits > waits_before && !is_brief {
        hot.watch.handle_capacity_wait();
    }
    if hot.watch.hot_share.is_none() {
        hot.windows.update(
            now,
            &hot.watch.loads.0,
            hot.watch.led_work(now),
            host.state.store.counters().batches,
        );
    }
    hot.peers.remove_expired(now);
    let elsewhere = hot.peers.sending_nodes().filter_map(|node| host.state.links.as_ref()?.shards(node));
    hot.watch.senders_max = elsewhere.chain([host.state.identity.shards]).map(u32::from).sum();
    hot.watch.look(now);
    hot.pace = hot.watch.pace();
    hot.handle_throttle_rates(now, host.state.identity.shard, &hot.paces());
    for peer in hot.peers.poll_senders(hot.pace.is_none()) {
        send_throttle_rate(host, peer);
    }
    log_heat(host, now);
}

/// Logs a partition that has just become hot.
fn log_heat(host: &mut ShardHost, now: Mono) {
    let hot = &mut host.hot;
    if hot.logged.is_none_or(|logged| now.since(logged) >= LOG_INTERVAL)
        && let Some((partition, (_, limit))) =
            hot.watch.loads.0.iter().find_map(|load| {
                Some((load.partition, load.reported_heat().filter(|&(since, _)| since == now)?))
            })
        && let Some(topic) = host.state.catalog.visible_topic_of(partition)
    {
        hot.logged = Some(now);
        tracing::info!(
            topic = %topic.name,
            partition = partition.index.get(),
            limit,
            pushed_back = hot.pace.is_some(),
            "a partition gets as much as its shard can take, or has a hot key; `ringmain topic hot` says what helps"
        );
    }
}

/// Returns this shard's busiest partitions, with their keys.
pub(crate) fn local_heat(host: &ShardHost) -> ShardHeat {
    let (now, watch) = current_watch(host);
    let is_pushed_back = watch.pace().is_some();
    let report = |load: &Load| {
        let share = thousandths(load.past.work(), load.all_work);
        let a_second = |count: f64| whole(count / load.seconds);
        // A forwarded partition that keeps up is reported by its leader.
        let is_busy = !load.is_sent_on
            && load.seconds > 0.0
            && share >= REPORTED_FRACTION_MIN
            && a_second(load.past.records) > 0;
        let topic = host
            .state
            .catalog
            .visible_topic_of(load.partition)
            .filter(|_| is_busy || load.reported_heat().is_some())?;
        Some(BusyPartition {
            topic: topic.name.clone(),
            index: load.partition.index,
            partitions: topic.partitions,
            records_per_second: a_second(load.past.records),
            batches_per_second: a_second(load.past.batches),
            bytes_per_second: a_second(load.past.bytes),
            share,
            heat: load.reported_heat().map(|(since, limit)| Heat {
                limit: limit.to_owned(),
                for_ms: u64::try_from(now.since(since).as_millis()).unwrap_or(u64::MAX),
                is_pushed_back: is_pushed_back && load.heat.is_some(),
            }),
            keys: Some(load.keys.report()),
        })
    };
    let partitions = watch.loads.0.iter().filter_map(report).collect();
    ShardHeat { node: host.state.identity.node, shard: host.state.identity.shard, partitions }
}

pub(crate) fn heat_counters(host: &ShardHost) -> [Counter; 3] {
    let counters = [
        (
            "partitions_hot",
            current_watch(host).1.loads.0.iter().filter_map(Load::reported_heat).count() as u64,
        ),
        ("pushed_back_total", host.hot.pushed_back),
        ("pushed_back_ms", u64::try_from(host.hot.waited.as_millis()).unwrap_or(u64::MAX)),
    ];
    counters.map(|(name, value)| Counter { name: name.to_owned(), value })
}

/// Returns the current time and an up-to-date copy of the watch. The query may have woken an idle shard whose last sample is old.
fn current_watch(host: &ShardHost) -> (Mono, Watch) {
    let (now, mut watch) = (host.stages.event_began(), host.hot.watch.clone());
    if watch.is_due(now) {
        watch.look(now);
    }
    (now, watch)
}
