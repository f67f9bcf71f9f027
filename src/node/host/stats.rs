//! Gathers statistics and latencies from the shards of this node. Any shard can receive the request and queries the others.

use ringmain_metadata::health::{DAMAGED_LOG_PREFIX, encode_lag_counter};
use ringmain_peer::Kind;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::partition::Partition;
use ringmain_shard::store::{MemoryOwner, StoreCounters};
use ringmain_wire::ids::{Offset, PartitionId, ShardId, TopicId};
use ringmain_wire::native::cluster::{ClusterDescription, DriversResponse, PartitionReplicas};
use ringmain_wire::native::drain::DrainResponse;
use ringmain_wire::native::hot::ShardHeat;
use ringmain_wire::native::layout::LayoutResponse;
use ringmain_wire::native::messages::{Counter, MemoryUse, ShardStages, ShardStats};
use ringmain_wire::native::traffic::Traffic;
use ringmain_wire::peer::ShardStatus;

use super::ShardHost;
use super::mail::{LossReport, Mail, MetadataLog, RequestNumber, ShardQuery, ShardReport};
use super::peers::RequestKind;
use super::protocol::Flow;
use super::reply::{Reply, ResponseContext};
use super::requester::Requester;
use super::requests::Waiting;
use crate::cluster::shard_status;
use crate::cluster::{drain, rollout};
use crate::host::components::{Clients, ShardState};
use crate::host::reply::Response;
use crate::hot::{heat_counters, local_heat};

/// A query to several shards that is waiting for their reports.
#[derive(Debug)]
pub(crate) struct StatsGather {
    reply: Reply,
    query: ShardQuery,
    reports: ShardReports,
    missing: usize,
}

/// The reports gathered so far, ordered by shard number when complete.
#[derive(Debug, Default)]
pub struct ShardReports {
    /// The statistics of each shard.
    pub stats: Vec<ShardStats>,
    /// The latencies of each shard.
    pub stages: Vec<ShardStages>,
    /// The replicas of a topic's partitions.
    pub replicas: Vec<PartitionReplicas>,
    /// The nodes, and any problems between them.
    pub cluster: ClusterDescription,
    /// The IO driver of each node.
    pub drivers: DriversResponse,
    /// The size of each partition, in bytes of batches.
    pub sizes: Vec<(PartitionId, u64)>,
    /// The state of the metadata log.
    pub metadata: MetadataLog,
    /// The placement of partitions.
    pub layout: Box<LayoutResponse>,
    /// The partitions without a leader.
    pub loss: Box<LossReport>,
    /// The partitions that depend on a node.
    pub drain: Box<DrainResponse>,
    /// The busiest partitions of each shard.
    pub heat: Vec<ShardHeat>,
    /// What each shard stores and leads.
    pub status: Vec<ShardStatus>,
    /// What each shard has served.
    pub traffic: Vec<Traffic>,
}

/// Totals computed in one pass over all partitions.
#[derive(Debug, Default)]
struct PartitionTotals {
    partitions: u64,
    damaged: u64,
    segments: u64,
    segment_bytes: u64,
}

impl ShardHost {
    /// Returns how many sub-fetches have had to wait for borrowed memory to be returned.
    pub fn fetches_held_back(&self) -> u64 {
        self.data.lending.waits()
    }

    /// Returns how many produce requests have had to wait for capacity.
    pub fn produces_held_back(&self) -> u64 {
        self.data.congestion.waits()
    }

    /// Returns the number of open connections.
    pub fn connections(&self) -> usize {
        self.clients.connections.len()
    }

    /// Queries the `wanted` shards of this node, of which there must be at least one.
    pub fn stats(
        &mut self,
        from: &Requester,
        context: ResponseContext,
        request: ShardQuery,
        wanted: &[ShardId],
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let others: Vec<ShardId> =
            wanted.iter().copied().filter(|&shard| shard != self.state.identity.shard).collect();
        for &shard in &others {
            if !self.peers.has_room(shard, RequestKind::Request) {
                self.peers.stall(shard, RequestKind::Request, from.connection);
                return Flow::Wait;
            }
        }
        if !self.clients.connections.contains_key(&from.connection) {
            return Flow::Next;
        }
        let number = self.requests.next_number();
        let elsewhere = match request {
            ShardQuery::Replicas(topic) => self.query_remote_replicas(number, topic),
            ShardQuery::Quorum => self.query_remote_replicas(number, TopicId::METADATA),
            ShardQuery::Heat { this_node_only: false } => self.query_remote_heat(number),
            ShardQuery::Status { .. } => shard_status::query(self, number, Kind::StatusRequest),
            ShardQuery::Traffic { this_node_only: false } => {
                shard_status::query(self, number, Kind::TrafficRequest)
            }
            _ => 0,
        };
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        self.requests.insert(Waiting::Stats(Box::new(StatsGather {
            reply: Reply { key: connection.reserve_response(), context },
            query: request,
            reports: ShardReports::default(),
            missing: wanted.len() + elsewhere,
        })));
        for &shard in &others {
            self.peers.handle_request_sent(shard, RequestKind::Request);
            effects.push(Effect::Mail {
                to: shard,
                mail: Mail::StatsRequest { request: number, query: request },
            });
        }
        if others.len() < wanted.len() {
            let here = self.report(request);
            self.handle_report(number, here);
        }
        Flow::Next
    }

    /// Records a shard's report, and responds if it was the last one.
    pub(crate) fn handle_report(&mut self, number: RequestNumber, report: ShardReport) {
        let Some(Waiting::Stats(gather)) = self.requests.get_mut(number) else {
            unreachable!("a shard reported twice");
        };
        match report {
            ShardReport::Stats(stats) => gather.reports.stats.push(stats),
            ShardReport::Stages(stages) => gather.reports.stages.push(stages),
            ShardReport::Replicas(replicas) => gather.reports.replicas.extend(replicas),
            ShardReport::Cluster(cluster) => gather.reports.cluster = cluster,
            ShardReport::Drivers(drivers) => gather.reports.drivers = drivers,
            ShardReport::Sizes(sizes) => gather.reports.sizes.extend(sizes),
            ShardReport::Heat(heat) => gather.reports.heat.extend(heat),
            ShardReport::Status(status) => gather.reports.status.extend(status.map(|status| *status)),
            ShardReport::Traffic(traffic) => gather.reports.traffic.push(*traffic),
            ShardReport::Quorum(log) => gather.reports.metadata = log,
            ShardReport::Layout(layout) => gather.reports.layout = layout,
            ShardReport::Loss(loss, is_first) => gather.reports.loss.merge(*loss, is_first),
            ShardReport::Drain(mut drain, is_first) => {
                if is_first {
                    core::mem::swap(&mut gather.reports.drain, &mut drain);
                }
                gather.reports.drain.partitions.append(&mut drain.partitions);
            }
        }
        gather.missing -= 1;
        if gather.missing > 0 {
            return;
        }
        if let Some(Waiting::Stats(gather)) = self.requests.remove(number) {
            let StatsGather { reply, query: request, mut reports, .. } = *gather;
            reports.stats.sort_by_key(|stats| stats.shard);
            reports.stages.sort_by_key(|stages| stages.shard);
            reply.respond(self, Response::Reports(request, Box::new(reports)));
        }
    }

    /// Returns this shard's report for a query.
    pub(crate) fn report(&mut self, request: ShardQuery) -> ShardReport {
        match request {
            ShardQuery::Stats => ShardReport::Stats(self.local_stats()),
            ShardQuery::Heat { .. } => ShardReport::Heat(Some(local_heat(self))),
            ShardQuery::Status { .. } => ShardReport::Status(Some(Box::new(shard_status::local(self)))),
            ShardQuery::Traffic { this_node_only } => {
                let mut traffic =
                    self.clients.turns.traffic.report(self.state.identity.node, &self.stages, this_node_only);
                traffic.invalid_records.extend(
                    self.data
                        .record_validator
                        .schemas
                        .iter()
                        .filter(|_| this_node_only)
                        .flat_map(|it| it.counts()),
                );
                ShardReport::Traffic(Box::new(traffic))
            }
            ShardQuery::Sizes => ShardReport::Sizes(self.state.sizes()),
            ShardQuery::Stages => {
                ShardReport::Stages(self.stages.report(self.state.identity.shard, self.state.store.stages()))
            }
            ShardQuery::Replicas(topic) => ShardReport::Replicas(self.state.led_partition_replicas(topic)),
            ShardQuery::Cluster => ShardReport::Cluster(self.describe_cluster()),
            ShardQuery::Drivers => ShardReport::Drivers(self.state.describe_drivers()),
            ShardQuery::Quorum => ShardReport::Quorum(metadata_log(&self.state)),
            ShardQuery::Layout { with_topics } => {
                ShardReport::Layout(Box::new(self.state.describe_layout(with_topics)))
            }
            ShardQuery::Drain { node, is_drained } => ShardReport::Drain(
                Box::new(drain::handle_request(&mut self.state, node, is_drained)),
                self.state.identity.shard == ShardId(0),
            ),
            ShardQuery::Loss { is_accepted } => {
                if is_accepted {
                    self.state.give_up_damaged_logs();
                }
                ShardReport::Loss(
                    Box::new(self.state.describe_loss()),
                    self.state.identity.shard == ShardId(0),
                )
            }
        }
    }

    fn local_stats(&self) -> ShardStats {
        let owners = [
            self.clients.connection_memory(),
            self.clients.frame_memory_budget.memory(),
            self.data.lending.memory(),
            self.groups.memory(),
            self.transactions.memory(),
            self.data.queues.memory(),
            self.data.keys.memory(),
            self.data.congestion.memory(),
            self.throttling.memory(),
        ];
        let remote_read_cache = self.state.cluster.as_ref().map(|cluster| cluster.remote_read_cache.memory());
        let owners = self
            .state
            .store
            .memory()
            .into_iter()
            .chain(owners)
            .chain(remote_read_cache)
            .chain(self.state.tier_port().map(|port| port.cache.memory()));
        let memory = owners.chain(self.access.encryption_memory()).map(|owner| MemoryUse {
            owner: owner.name.to_owned(),
            bytes: owner.bytes as u64,
            bytes_max: owner.bytes_max.map(|bytes| bytes as u64),
        });
        ShardStats { shard: self.state.identity.shard, memory: memory.collect(), counters: self.counters() }
    }

    /// Returns this shard's counters, as used by `cluster info` and `cluster health`.
    pub fn counters(&self) -> Vec<Counter> {
        let PartitionTotals { partitions, damaged, segments, segment_bytes } = self.state.partition_totals();
        let StoreCounters {
            batches,
            batch_bytes,
            duplicates,
            groups,
            group_bytes,
            log_syncs,
            flushed_bytes,
            shared_bytes,
            carried,
            log_files_recycled,
            shared_files_reused,
            log_files_allocated,
            segment_reads,
            segments_inspected,
            segments_damaged,
            scrub_passes,
            inspections_failed,
            inspections_unavailable,
            compactions,
            compactions_failed,
            compacted_away_bytes,
            index_files_written,
            index_files_read,
            log_starts_moved: _,
        } = self.state.store.counters();
        let counters = [
            ("connections", self.clients.connections.len() as u64),
            ("connections_cut_off_total", self.clients.slow_clients.disconnected()),
            ("logins_failed_total", self.access.login_manager.failed()),
            ("requests_refused_total", self.access.audit.refused()),
            ("throttled_total", self.throttling.throttled()),
            ("throttled_ms", self.throttling.waited_ms()),
            ("groups", self.groups.count() as u64),
            ("storage_faults_total", self.faults.total()),
            ("fetches_held_back_total", self.data.lending.waits()),
            ("produces_held_back_total", self.data.congestion.waits()),
            ("turn_longest_ms", self.clients.turns.longest_ms()),
            ("turns_long_total", self.clients.turns.long_iterations()),
            ("partitions", partitions),
            ("partitions_damaged", damaged),
            ("without_io_uring", u64::from(self.state.drivers.is_without_uring())),
            ("disk_full", u64::from(self.state.store.lacks_disk_space())),
            (
                "partitions_held_by_clock",
                self.state.store.held_back().map_or(0, |held_back| held_back.partitions as u64),
            ),
            ("segments_unserved", self.state.store.segments_unserved() as u64),
            ("segments_corrupt", self.state.store.segments_corrupt() as u64),
            ("erasure_overdue", u64::from(self.state.store.is_erasure_overdue())),
            ("inspections_held_up", u64::from(self.state.store.is_upkeep_stalled())),
            ("partitions_without_leader", self.state.leaderless()),
            ("partitions_diverged", self.state.diverged()),
            ("partitions_under_replicated", self.state.under_replicated()),
            ("copies_left_sync_total", self.state.isr_shrinks()),
            ("partitions_catching_up", self.state.catching_up()),
            ("partitions_moving", self.state.led_move_count()),
            ("moved_bytes_total", self.state.moved_bytes()),
            ("metadata_level", self.state.catalog.allowed_level().get().into()),
            ("outside_cluster", u64::from(self.state.is_outside_cluster())),
            ("nodes_unreachable", self.state.unreachable_nodes()),
            ("without_quorum", u64::from(self.state.is_without_quorum())),
            ("clock_difference_ms", self.state.clock_difference_ms()),
            ("log_bytes", self.state.store.log_bytes()),
            ("log_bytes_max", self.state.store.log_bytes_max()),
            ("segments", segments),
            ("segment_bytes", segment_bytes),
            ("batches_appended_total", batches),
            ("batch_bytes_appended_total", batch_bytes),
            ("batches_duplicate_total", duplicates),
            ("log_groups_total", groups),
            ("log_group_bytes_total", group_bytes),
            ("log_syncs_total", log_syncs),
            ("settled_bytes_total", flushed_bytes),
            ("shared_bytes_total", shared_bytes),
            ("shared_files_reused_total", shared_files_reused),
            ("log_files_allocated_total", log_files_allocated),
            ("batches_carried_total", carried),
            ("log_files_recycled_total", log_files_recycled),
            ("segment_reads_total", segment_reads),
            ("segments_inspected_total", segments_inspected),
            ("segments_damaged_total", segments_damaged),
            ("scrub_passes_total", scrub_passes),
            ("inspections_failed_total", inspections_failed),
            ("inspections_unavailable_total", inspections_unavailable),
            ("compactions_total", compactions),
            ("compactions_failed_total", compactions_failed),
            ("compacted_away_bytes_total", compacted_away_bytes),
            ("index_files_written_total", index_files_written),
            ("index_files_read_total", index_files_read),
        ];
        let services = self.state.services.as_deref().filter(|_| self.state.identity.shard == ShardId(0));
        let counters =
            counters.into_iter().chain(services.into_iter().flat_map(|it| it.counters(&self.state.catalog)));
        let log = self.state.store.partition(PartitionId::METADATA).into_iter();
        let log = log.flat_map(|it| [("metadata_log_start", it.log_start()), ("metadata_log_end", it.end())]);
        let log = log.map(|(name, offset)| (name, offset.get().unsigned_abs()));
        let catalog = Some(&self.state.catalog).filter(|_| self.state.identity.shard == ShardId(0));
        let warnings = catalog.into_iter().flat_map(|it| {
            [
                ("partitions_sharing_hosts", it.partitions_sharing_hosts()),
                ("closed_topics", it.closed_topics()),
                ("topics_without_schemas", it.topics_without_schemas()),
                (
                    "dead_letters_deleted",
                    it.deleted_letters().map(|it| it.2.records_end.get() as usize).sum(),
                ),
            ]
        });
        let warnings = warnings.map(|(name, count)| (name, count as u64));
        let counters = counters
            .chain(log)
            .chain(warnings)
            .chain(self.data.queues.counters())
            .chain(self.data.keys.counters());
        let damaged_logs =
            self.state.damaged_logs().into_iter().map(|(id, _)| self.state.catalog.name_of(id));
        let damaged_logs =
            damaged_logs.map(|name| Counter { name: format!("{DAMAGED_LOG_PREFIX}{name}"), value: 1 });
        let counters =
            counters.map(|(name, value)| Counter { name: name.to_owned(), value }).chain(damaged_logs);
        counters
            .chain(heat_counters(self))
            .chain(self.access.connection_counters())
            .chain(self.access.shard_limit_counter())
            .chain(
                self.traces
                    .iter()
                    .flat_map(|traces| traces.counters())
                    .map(|(name, value)| Counter { name: name.to_owned(), value }),
            )
            .chain(self.encryption_counters())
            .chain(self.login_counters())
            .chain(self.kafka.disk.counters(self.state.identity.shard))
            .chain(self.node_connection_counters())
            .chain(self.state.nodes_behind().into_iter().map(encode_lag_counter))
            .chain(crate::metadata::upgrade::status(self).into_counters())
            .chain(rollout::counters(self))
            .collect()
    }
}

impl ShardState {
    pub(crate) fn sizes(&self) -> Vec<(PartitionId, u64)> {
        let size = |partition: &Partition| {
            let unsettled = partition.tail().from(partition.flushed_end());
            let unsettled: usize = unsettled.map(|batch| batch.bytes.len()).sum();
            (partition.id(), partition.segments().bytes() + unsettled as u64)
        };
        self.store.partitions().map(size).collect()
    }

    fn partition_totals(&self) -> PartitionTotals {
        let mut totals = PartitionTotals::default();
        for partition in self.store.partitions() {
            totals.partitions += 1;
            totals.damaged += u64::from(partition.is_damaged());
            totals.segments += partition.segments().extents().len() as u64;
            totals.segment_bytes += partition.segments().bytes();
        }
        totals
    }
}

impl Clients {
    /// Returns the connection memory that is not counted elsewhere: small frames, and responses without records.
    fn connection_memory(&self) -> MemoryOwner {
        let held = self.connections.iter().map(|(&id, connection)| {
            let is_in_room = self.frame_memory_budget.is_held_by(id);
            connection.made_bytes() + if is_in_room { 0 } else { connection.received_bytes() }
        });
        let bytes = held.sum::<usize>() + self.incremental_responses.bytes();
        MemoryOwner { name: "connections", bytes, bytes_max: None }
    }
}

/// Returns the state of the metadata log. Runs on shard 0.
fn metadata_log(state: &ShardState) -> MetadataLog {
    let log = state.store.partition(PartitionId::METADATA);
    let (end, high_watermark) =
        log.map_or((Offset::ZERO, Offset::ZERO), |log| (log.end(), log.high_watermark()));
    MetadataLog { end, high_watermark, replicas: state.led_partition_replicas(PartitionId::METADATA.topic) }
}
