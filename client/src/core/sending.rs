//! Advances the client: expires overdue work, opens connections, and sends whatever is ready.

use core::time::Duration;

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{InitProducerRequest, MetadataRequest};

use super::cluster::Cluster;
use super::consumer::FetchSession;
use super::links::{Lane, Links};
use super::producer::Producer;
use super::routes::{NodeTarget, Route, route, route_home};
use super::{ClientCore, Effect, Purpose};

/// Maximum age of metadata when no error shows it to be stale.
const METADATA_AGE_MAX: Duration = Duration::from_secs(300);
/// How often an active client that knows only one node checks whether others have joined, since that node may leave next.
const NODE_DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);
/// Initial delay before leaders are refreshed while requests are routed indirectly, and how often the delay may double.
const LEADER_REFRESH_DELAY: Duration = Duration::from_millis(50);
const LEADER_REFRESH_DOUBLINGS_MAX: u32 = 8;
/// Maximum bytes queued for a socket before acks=0 produce requests are held back. Other requests are bounded by their responses.
const TRANSMIT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The schedule of metadata requests.
#[derive(Debug, Default)]
pub(super) struct MetadataRefresh {
    pub(super) in_flight: bool,
    pub(super) retry_at: Duration,
    pub(super) attempts: u32,
    /// When all metadata is refreshed, to discover partitions that other clients have added.
    pub(super) refresh_at: Duration,
    /// When to check whether the only known node is still alone.
    pub(super) discovery_at: Option<Duration>,
    /// When to refresh the leaders of indirectly routed partitions, and the number of consecutive refreshes.
    pub(super) leader_refresh_at: Duration,
    pub(super) leader_refreshes: u32,
}

impl ClientCore {
    /// Does everything that can be done at `now`.
    pub(super) fn advance(&mut self, now: Duration) {
        self.breaker.handle_time(now);
        for lane in self.links.overdue(now) {
            self.effects.extend(self.links.connection(lane).map(|connection| Effect::Close { connection }));
            self.fail_link(now, lane, None, "no answer in time".to_owned());
        }
        self.renew_tokens(now);
        self.probe_nodes(now);
        self.leave_if_leaderless(now);
        self.calls.handle_timeout(now);
        for producer in self.producers.values_mut() {
            producer.handle_timeout(now);
        }
        self.send_calls(now);
        self.send_produces(now);
        // Runs after the steps that may have invalidated a producer identity, since no later event might trigger a request for a new one.
        self.send_identities(now);
        self.send_fetches(now);
        // Runs after the steps that may have found a topic missing, since no later event might trigger a request for it.
        self.send_metadata(now);
        for lane in self.links.idle(now, self.config.idle_timeout) {
            self.remove_link(lane);
        }
        self.dial(now);
        let write_deadline = now.saturating_add(self.config.request_timeout);
        while let Some((connection, segments)) = self.links.poll_transmit(write_deadline) {
            self.effects.push_back(Effect::Send { connection, segments });
        }
    }

    fn dial(&mut self, now: Duration) {
        if self.is_shard_map_stale
            && let Some((connection, connection_mut)) = self.links.ready(Lane::Control)
            && connection_mut.waiting() == 0
        {
            self.is_shard_map_stale = false;
            self.effects.push_back(Effect::Close { connection });
            self.links.redial(now, Lane::Control);
        }
        let deadline = now.saturating_add(self.config.connect_timeout);
        let control_ready = self.links.ready(Lane::Control).is_some();
        for lane in self.links.due(now) {
            let endpoint = match (lane.way(), lane.shard()) {
                (NodeTarget::Direct(node), shard) => {
                    self.cluster.addresses.shard_of(node, shard.unwrap_or_default()).cloned()
                }
                (NodeTarget::Home, None) => Some(self.cluster.addresses.current().clone()),
                // After losing the broker, its shard map may be from its previous run.
                (NodeTarget::Home, Some(_)) if !control_ready => continue,
                (NodeTarget::Home, Some(shard)) => self.cluster.shard(shard).cloned(),
            };
            match endpoint {
                Some(endpoint) => self.effects.push_back(self.links.dial(lane, endpoint, deadline)),
                // That shard no longer exists; the owners are being refreshed.
                None => self.remove_link(lane),
            }
        }
    }

    fn send_metadata(&mut self, now: Duration) {
        if self.metadata.in_flight || now < self.metadata.retry_at {
            return;
        }
        if now >= self.metadata.refresh_at {
            self.metadata.refresh_at = now + METADATA_AGE_MAX;
            self.cluster.mark_all_stale();
        }
        // No deadline triggers this, so an idle client stays idle.
        if self.metadata.discovery_at.is_none_or(|at| at <= now)
            && self.metadata.discovery_at.replace(now + NODE_DISCOVERY_INTERVAL).is_some()
        {
            self.cluster.discover_other_nodes();
        }
        self.check_added_partitions(now);
        if self.cluster.has_indirect() && now >= self.metadata.leader_refresh_at {
            self.metadata.leader_refresh_at =
                now + LEADER_REFRESH_DELAY * (1 << self.metadata.leader_refreshes);
            self.metadata.leader_refreshes =
                LEADER_REFRESH_DOUBLINGS_MAX.min(self.metadata.leader_refreshes + 1);
            self.cluster.refresh_indirect();
        }
        let topics = self.cluster.stale();
        if topics.is_empty() {
            return;
        }
        let deadline = now.saturating_add(self.config.request_timeout);
        if let Some((_, connection_mut)) = self.links.ready(Lane::Control) {
            let body = MetadataRequest { topics: Some(topics) };
            let includes_leaders = self.cluster.requests_leaders();
            let api = if includes_leaders { Api::Leaders } else { Api::Metadata };
            connection_mut.send(api, &body, Vec::new(), deadline, Purpose::Metadata { includes_leaders });
            self.metadata.in_flight = true;
        }
    }

    fn send_identities(&mut self, now: Duration) {
        let deadline = now.saturating_add(self.config.request_timeout);
        let Some((_, connection_mut)) = self.links.ready(Lane::Control) else { return };
        for (&key, producer) in &mut self.producers {
            if producer.poll_identity(now) {
                let body = InitProducerRequest { transactional_id: None };
                connection_mut.send(Api::InitProducer, &body, Vec::new(), deadline, Purpose::Identity(key));
            }
        }
    }

    fn send_produces(&mut self, now: Duration) {
        let deadline = now.saturating_add(self.config.request_timeout);
        for (&key, producer) in &mut self.producers {
            let routes = by_route(now, &mut self.cluster, &mut self.links, producer);
            for (Route { shard, is_leader }, partitions) in routes {
                let lane = Lane::Requests(shard);
                self.links.want(now, lane);
                let Some((connection, connection_mut)) = self.links.ready(lane) else { continue };
                let frame_bytes_max = connection_mut.frame_bytes_max().expect("a ready connection knows it");
                while connection_mut.transmit_bytes() < TRANSMIT_BYTES_MAX
                    && let Some(command) =
                        producer.poll_request(now, connection, frame_bytes_max, &partitions)
                {
                    self.metrics.requests_produced(&command);
                    let purpose =
                        Purpose::Produce { producer: key, is_leader, batches: command.batches, sent_at: now };
                    if command.body.acks == 0 {
                        connection_mut.send_without_response(
                            Api::Produce,
                            &command.body,
                            command.payload,
                            purpose,
                        );
                    } else {
                        let api = if is_leader { Api::ProduceToLeader } else { Api::Produce };
                        connection_mut.send(api, &command.body, command.payload, deadline, purpose);
                    }
                }
            }
        }
    }

    fn send_fetches(&mut self, now: Duration) {
        for (&key, consumer) in &mut self.consumers {
            for partition in consumer.poll_due(now, self.cluster.edition()) {
                let lane = |shard| Lane::Fetch(key, shard);
                let route = route(now, &mut self.cluster, &mut self.links, partition, lane);
                if route.is_none() {
                    self.cluster.handle_no_owner(partition.topic);
                }
                consumer.note_owner(partition, route.map(|route| route.shard));
            }
            let due = consumer.shards_due();
            let shards = self.links.fetch_lanes(key).len().max(due.len());
            for shard in due {
                let lane = Lane::Fetch(key, shard);
                self.links.want(now, lane);
                let Some((_, connection_mut)) = self.links.ready(lane) else { continue };
                if connection_mut.waiting() > 0 {
                    continue;
                }
                let epoch_of = |partition| self.cluster.epoch_on(now, shard, partition);
                if let Some((body, parts)) = consumer.poll_request(shard, shards, epoch_of) {
                    let deadline =
                        now.saturating_add(consumer.fetch_wait()).saturating_add(self.config.request_timeout);
                    let span = super::fetch_span::begin(parts.len());
                    let is_incremental = FetchSession::is_worthwhile(&body);
                    let purpose =
                        Purpose::Fetch { consumer: key, shard, parts, is_incremental, sent_at: now, span };
                    if is_incremental {
                        let body = connection_mut.fetch_session.request(body);
                        connection_mut.send(Api::IncrementalFetch, &body, Vec::new(), deadline, purpose);
                    } else {
                        connection_mut.send(Api::Fetch, &body, Vec::new(), deadline, purpose);
                    }
                }
            }
        }
    }
}

/// Groups the partitions that have a sendable batch by route. Partitions without a known route have to wait.
fn by_route(
    now: Duration,
    cluster: &mut Cluster,
    links: &mut Links,
    producer: &Producer,
) -> SortedMap<Route, Vec<PartitionId>> {
    let mut routes: SortedMap<Route, Vec<PartitionId>> = SortedMap::new();
    for partition in producer.due(now) {
        let found = if producer.expects_responses() {
            route(now, cluster, links, partition, Lane::Requests)
        } else {
            // Without responses, the client would not learn of a leader change, nor whether batches sent by another route have arrived.
            route_home(cluster, partition)
        };
        match found {
            Some(route) => routes.entry(route).or_default().push(partition),
            None => cluster.handle_no_owner(partition.topic),
        }
    }
    routes
}
