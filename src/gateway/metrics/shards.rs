//! Per-shard metrics: everything that `ringmain cluster info --counters` shows.

use ringmain_metadata::health::{DISK_SPACE_PREFIX, decode_lag_counter, rollout_waits_for};
use ringmain_metadata::upgrade::HELD_BACK_PREFIX;
use ringmain_wire::native::messages::{Counter, ShardStages, StageLatency, StagesResponse, StatsResponse};

use super::exposition::{Exposition, Kind, label};

/// Released metrics that are exposed under a standard name as well.
const STANDARD_NAMES: &[(&str, &str)] = &[
    ("copies_left_sync_total", "isr_shrinks_total"),
    ("pushed_back_total", "hot_throttled_total"),
    ("pushed_back_seconds_total", "hot_throttled_seconds_total"),
    ("settled_bytes_total", "flushed_bytes_total"),
    ("shared_bytes_total", "linked_bytes_total"),
    ("batches_carried_total", "batches_relogged_total"),
];

/// For each counter: its name in the broker, its metric name and its help text. Milliseconds are converted to seconds for Prometheus.
const COUNTERS: &[(&str, &str, &str)] = &[
    ("connections", "connections", "Native and Kafka connections that are open, the gateway's included."),
    (
        "connections_limit",
        "connections_limit",
        "Maximum number of connections of the shard, regardless of settings.",
    ),
    (
        "connections_cut_off_total",
        "connections_cut_off_total",
        "Connections ended because they took too long or sent too large a request.",
    ),
    ("connections_opened_total", "connections_opened_total", "Client connections accepted."),
    ("connections_closed_total", "connections_closed_total", "Accepted client connections that were closed."),
    (
        "connections_refused_total",
        "connections_refused_total",
        "Connections above the limit of the node or an address.",
    ),
    ("node_connections", "node_connections", "Connections on all shards that count towards the limit."),
    (
        "node_connections_limit",
        "node_connections_limit",
        "Connection limit of the node, from the setting or the descriptor limit.",
    ),
    ("logins_failed_total", "logins_failed_total", "Logins that were refused."),
    ("connections_logging_in", "connections_logging_in", "Connections whose clients have yet to log in."),
    (
        "requests_refused_total",
        "requests_refused_total",
        "Requests denied by ACLs, including those only logged in trial mode.",
    ),
    ("throttled_total", "throttled_total", "Requests and new connections that were above a quota."),
    ("throttled_ms", "throttled_seconds_total", "Total quota throttle time of connections."),
    (
        "partitions_hot",
        "partitions_hot",
        "Partitions that get as much as the shard can accept or forward, or have a hot key.",
    ),
    ("pushed_back_total", "pushed_back_total", "Times that a producer of a hot partition had to wait."),
    ("pushed_back_ms", "pushed_back_seconds_total", "Total throttle time of producers of hot partitions."),
    ("disk_bytes", "disk_bytes", "Size of the data disk; only the first shard reports it."),
    ("disk_free_bytes", "disk_free_bytes", "Free space on the data disk, sampled every 10 seconds."),
    ("storage_faults_total", "storage_faults_total", "Disk errors that the broker survived."),
    (
        "fetches_held_back_total",
        "fetches_held_back_total",
        "Fetches that waited because other responses held the memory.",
    ),
    ("produces_held_back_total", "produces_held_back_total", "Produce requests that waited for capacity."),
    (
        "turn_longest_ms",
        "turn_longest_seconds",
        "Longest event loop iteration in the last one or two minutes; no client was served meanwhile.",
    ),
    ("turns_long_total", "turns_long_total", "Event loop iterations that took more than 10 ms."),
    ("partitions", "partitions", "Partitions that the shard owns."),
    ("partitions_damaged", "partitions_damaged", "Partitions found damaged, which take no records."),
    (
        "partitions_without_leader",
        "partitions_without_leader",
        "Partitions without a leader, which take no records.",
    ),
    (
        "partitions_under_replicated",
        "partitions_under_replicated",
        "Partitions led here with too few in-sync replicas.",
    ),
    (
        "copies_left_sync_total",
        "copies_left_sync_total",
        "Times that a replica of a partition led here has left the in-sync set.",
    ),
    (
        "partitions_catching_up",
        "partitions_catching_up",
        "Partitions led by other nodes of which this one lacks records.",
    ),
    (
        "partitions_diverged",
        "partitions_diverged",
        "Replicas here that keep committed records which their leaders lack.",
    ),
    ("partitions_moving", "partitions_moving", "Partitions led here that are being moved to other nodes."),
    ("moved_bytes_total", "moved_bytes_total", "Bytes of batches sent to new replicas during moves."),
    (
        "metadata_level",
        "metadata_level",
        "Which kinds of records the metadata log may have: it rises when an upgrade becomes final.",
    ),
    ("upgrade_final", "upgrade_final", "1 once the previous release can no longer run the cluster."),
    ("outside_cluster", "outside_cluster", "1 while the node has not joined the cluster of its peers."),
    ("nodes_unreachable", "nodes_unreachable", "Other nodes that cannot be reached."),
    ("without_quorum", "without_quorum", "1 while the shard is in contact with too few nodes for a quorum."),
    (
        "clock_difference_ms",
        "clock_difference_seconds",
        "Largest clock difference to another node; reported by shard 0.",
    ),
    (
        "without_io_uring",
        "without_io_uring",
        "1 where the node runs on epoll; `ringmain cluster info` says why.",
    ),
    ("disk_full", "disk_full", "1 while the disk has no space for records."),
    (
        "partitions_held_by_clock",
        "partitions_held_by_clock",
        "Partitions that lose records within an hour because the wall clock was set far ahead.",
    ),
    ("oidc_keys_missing", "oidc_keys_missing", "1 while the node has no keys of the identity provider."),
    (
        "tokens_accepted_total",
        "tokens_accepted_total",
        "Tokens that were accepted; shard 0 counts them for all.",
    ),
    (
        "tokens_refused_total",
        "tokens_refused_total",
        "Tokens that were refused; shard 0 counts them for all.",
    ),
    (
        "tokens_mismatched_total",
        "tokens_mismatched_total",
        "Refused tokens that the provider has signed, and that had not expired.",
    ),
    ("master_key_missing", "master_key_missing", "1 once the shard has needed a master key that it lacks."),
    ("certificate_days_left", "certificate_days_left", "Days for which the certificate in use is valid."),
    (
        "certificate_renewal_refused",
        "certificate_renewal_refused",
        "1 while the files of the certificate hold something that cannot be used.",
    ),
    (
        "trace_spans_exported_total",
        "trace_spans_exported_total",
        "Spans that the collector took; shard 0 counts them for all.",
    ),
    (
        "trace_spans_dropped_total",
        "trace_spans_dropped_total",
        "Spans lost to the limit, a full queue, or a collector that did not take them.",
    ),
    (
        "trace_batches_skipped_total",
        "trace_batches_skipped_total",
        "Batches that were not searched for sampled records, because of the limit.",
    ),
    ("tls_handshakes_total", "tls_handshakes_total", "Connections made over TLS, but for those of HTTP."),
    (
        "tls_handshakes_failed_total",
        "tls_handshakes_failed_total",
        "Clients and nodes that could not connect over TLS, because one side rejected the other or was too slow.",
    ),
    (
        "tls_connections_refused_total",
        "tls_connections_refused_total",
        "Connections closed because too many TLS handshakes were in progress.",
    ),
    ("log_bytes", "log_bytes", "Size of the shard's log."),
    ("log_bytes_max", "log_limit_bytes", "Size at which the log holds producers back."),
    ("segments", "segments", "Segment files."),
    ("segment_bytes", "segment_bytes", "Size of all segments."),
    ("batches_appended_total", "batches_appended_total", "Batches stored."),
    ("batch_bytes_appended_total", "batch_appended_bytes_total", "Bytes of batches stored."),
    (
        "batches_duplicate_total",
        "batches_duplicate_total",
        "Batches that had been stored by an earlier attempt.",
    ),
    ("log_groups_total", "log_groups_total", "Commit groups written to the log."),
    ("log_group_bytes_total", "log_group_bytes_total", "Bytes of commit groups written to the log."),
    ("log_syncs_total", "log_syncs_total", "Syncs of the log beside those that are part of a write."),
    ("settled_bytes_total", "settled_bytes_total", "Bytes moved from the log into segments."),
    (
        "shared_bytes_total",
        "shared_bytes_total",
        "Flushed bytes that were not rewritten, because their log file was kept as a linked segment.",
    ),
    (
        "shared_files_reused_total",
        "shared_files_reused_total",
        "Files of linked segments that became log files again.",
    ),
    (
        "log_files_allocated_total",
        "log_files_allocated_total",
        "Log files that were not filled with zeroes first.",
    ),
    ("batches_carried_total", "batches_carried_total", "Batches written into the log again."),
    ("log_files_recycled_total", "log_files_recycled_total", "Log files used again."),
    ("segment_reads_total", "segment_reads_total", "Reads of segments for fetches."),
    ("segments_unserved", "segments_unserved", "Segments with records that cannot be given to readers."),
    (
        "segments_corrupt",
        "segments_corrupt",
        "Segments in which damage was found, and that are not repaired.",
    ),
    ("erasure_overdue", "erasure_overdue", "1 while erased records may be on the disk after their hour."),
    (
        "erasure_overdue_log_files",
        "erasure_overdue_log_files",
        "Files of corrupt or other earlier WALs that remain an hour after the start.",
    ),
    ("inspections_held_up", "inspections_held_up", "1 while segments cannot be inspected."),
    ("segments_inspected_total", "segments_inspected_total", "Segments read whole and checked."),
    ("segments_damaged_total", "segments_damaged_total", "Segments in which damage was found."),
    ("scrub_passes_total", "scrub_passes_total", "Times that all segments were checked."),
    ("inspections_failed_total", "inspections_failed_total", "Inspections that failed because of the disk."),
    ("inspections_unavailable_total", "inspections_unavailable_total", "Inspections that could not begin."),
    ("compactions_total", "compactions_total", "Partitions compacted, each time."),
    ("compactions_failed_total", "compactions_failed_total", "Compactions that failed because of the disk."),
    (
        "compacted_away_bytes_total",
        "compacted_away_bytes_total",
        "Bytes that compaction has removed from segments.",
    ),
    ("index_files_written_total", "index_files_written_total", "Index files written."),
    ("index_files_read_total", "index_files_read_total", "Index files read."),
    ("tier_puts", "tier_puts_total", "PUT requests to the object store."),
    ("tier_gets", "tier_gets_total", "GET requests to the object store."),
    ("tier_lists", "tier_lists_total", "LIST requests to the object store."),
    ("tier_deletes", "tier_deletes_total", "DELETE requests to the object store."),
    ("tier_failed_requests", "tier_failed_requests_total", "Requests to the object store that failed."),
    ("tier_uploaded_bytes", "tier_uploaded_bytes_total", "Bytes of records uploaded, before recompression."),
    ("tier_stored_bytes", "tier_stored_bytes_total", "Bytes of objects uploaded."),
    ("tier_downloaded_bytes", "tier_downloaded_bytes_total", "Bytes downloaded from the object store."),
    ("tier_damaged_reads", "tier_damaged_reads_total", "Reads that found an object missing or corrupt."),
    (
        "tier_backlog_bytes",
        "tier_backlog_bytes",
        "Estimated bytes not uploaded yet, in the partitions led here.",
    ),
    (
        "tier_overdue_partitions",
        "tier_overdue_partitions",
        "Partitions whose retention or backup has waited over a minute for uploads.",
    ),
    ("tier_unavailable", "tier_unavailable", "1 if the last request to the object store failed."),
    (
        "tier_not_owner",
        "tier_not_owner",
        "1 while the node cannot confirm that its cluster owns the prefix, and uploads nothing.",
    ),
    (
        "tier_closed",
        "tier_closed",
        "1 while the node serves no clients, because its bucket may have a later history.",
    ),
    (
        "tier_backup_age_seconds",
        "tier_backup_age_seconds",
        "Time since the latest backup was current, or since the start until one is known.",
    ),
    (
        "tier_backup_overdue",
        "tier_backup_overdue",
        "1 if the backup's age exceeds three backup intervals and a minute, or it is dated ahead of the clock.",
    ),
    (
        "tier_missing_ranges",
        "tier_missing_ranges",
        "Ranges of records that the latest backup or the tier needs, and the bucket lacks; on the controller.",
    ),
    (
        "tier_resuming_partitions",
        "tier_resuming_partitions",
        "Partitions that are closed until they have their records back from the bucket.",
    ),
    (
        "partitions_sharing_hosts",
        "partitions_sharing_hosts",
        "Partitions with several replicas on one host while another host has none.",
    ),
    ("closed_topics", "closed_topics", "Topics that are closed to readers because their ACLs are unknown."),
    (
        "topics_without_schemas",
        "topics_without_schemas",
        "Validating topics that reject all records because there is no registry.",
    ),
    ("metadata_log_start", "metadata_log_start", "Offset of the snapshot that the metadata log begins with."),
    ("metadata_log_end", "metadata_log_end", "Offset of the next record of the metadata log."),
    (
        "restore_gaps",
        "restore_gaps",
        "Ranges of records that restores have left out, and no operator has acknowledged.",
    ),
    (
        "queue_records_delivered",
        "queue_records_delivered_total",
        "Deliveries of jobs, including repeated ones.",
    ),
    ("queue_records_accepted", "queue_records_accepted_total", "Jobs that workers have accepted."),
    (
        "queue_records_released",
        "queue_records_released_total",
        "Jobs that were released for another delivery.",
    ),
    (
        "queue_records_failed",
        "queue_records_failed_total",
        "Jobs that were rejected or reached the delivery limit.",
    ),
    (
        "queue_records_dropped",
        "queue_records_dropped_total",
        "Failed jobs that cannot be redriven, because their records were removed or could not be decoded.",
    ),
    (
        "dead_letters_deleted",
        "dead_letters_deleted",
        "Letters that retention or DeleteRecords has removed from the cluster's dead-letter topics.",
    ),
    ("queue_records_expired", "queue_records_expired_total", "Unfinished jobs that retention has deleted."),
    ("queue_dead_letters", "queue_dead_letters_total", "Dead letters written."),
    ("queue_dead_letters_stuck", "queue_dead_letters_stuck", "Dead letters that cannot be written."),
    (
        "append_conflicts_total",
        "append_conflicts_total",
        "Batches rejected because a condition did not hold.",
    ),
    ("key_lookups_total", "key_lookups_total", "Lookups by key that a leader has served."),
    ("key_index_keys", "key_index_keys", "Keys in the indexes of the partitions led here."),
    ("key_index_full", "key_index_full", "1 if the indexes have reached their memory limit."),
    ("key_indexes_loading", "key_indexes_loading", "Partitions whose index is not loaded yet."),
    (
        "key_indexes_failed",
        "key_indexes_failed",
        "Partitions whose index cannot be loaded, or has misplaced keys.",
    ),
    ("schedules_pending", "schedules_pending", "Schedules that have not been delivered."),
    ("schedules_delivered_total", "schedules_delivered_total", "Schedules delivered to their targets."),
    (
        "schedules_late_ms",
        "schedules_late_seconds",
        "Time for which the oldest pending schedule has been due.",
    ),
    (
        "schedule_partitions_stuck",
        "schedule_partitions_stuck",
        "Partitions with due schedules that cannot be delivered.",
    ),
    ("mirror_copied_bytes", "mirror_copied_bytes_total", "Bytes copied from the sources of mirrors."),
    (
        "mirror_lag_records",
        "mirror_lag_records",
        "Offsets that the sources have beyond the mirrored partitions led here.",
    ),
    (
        "mirror_lag_seconds",
        "mirror_lag_seconds",
        "Time since the source had no more than the mirrored partition that is furthest behind. Absent while one is unknown.",
    ),
    (
        "mirror_unknown_lag_partitions",
        "mirror_unknown_lag_partitions",
        "Mirrored partitions whose lag in seconds is not known yet.",
    ),
    (
        "mirror_stopped_partitions",
        "mirror_stopped_partitions",
        "Mirrored partitions that their source no longer continues.",
    ),
    (
        "mirror_failing_partitions",
        "mirror_failing_partitions",
        "Mirrored partitions whose copying fails and is retried.",
    ),
    (
        "mirror_skipped_offsets",
        "mirror_skipped_offsets",
        "Unacknowledged offsets that sources have deleted before they were copied; only the controller counts them.",
    ),
    (
        "mirror_problems",
        "mirror_problems",
        "Problems of mirrors apart from those of single partitions; only the controller counts them.",
    ),
];

/// Upper bounds of the buckets, as powers of two of nanoseconds. They coincide with bounds of the broker's own finer buckets.
const BUCKET_BITS: core::ops::RangeInclusive<u32> = 14..=34;

/// Writes the counters and memory usage of all shards.
pub(super) fn write_stats(exposition: &mut Exposition, stats: &StatsResponse) {
    let cluster = uuid::Uuid::from_bytes(stats.cluster_id);
    let labels =
        [label("cluster", cluster), label("node", stats.node), label("version", &stats.broker_version)];
    exposition.family("ringmain_node_info", Kind::Gauge, "Identity of the responding node; always 1.");
    exposition.sample("ringmain_node_info", &labels.join(","), 1);
    exposition.single("ringmain_shards", Kind::Gauge, "Shards of the node.", stats.shards.len());
    // The first shard reports all counters, and the others lack those of the node's services.
    let names = stats.shards.first().into_iter().flat_map(|shard| &shard.counters);
    for counter in names.filter(|counter| !names_a_node(counter)) {
        let known = COUNTERS.iter().find(|(name, ..)| *name == counter.name);
        let (name, help) =
            known.map_or((counter.name.as_str(), "As reported by the broker."), |known| (known.1, known.2));
        let is_in_ms = known.is_some_and(|(name, ..)| name.ends_with("_ms"));
        let standard = STANDARD_NAMES.iter().find(|(released, _)| *released == name).map(|(_, name)| *name);
        for name in [name].into_iter().chain(standard) {
            let name = format!("ringmain_{name}");
            let kind = if name.ends_with("_total") { Kind::Counter } else { Kind::Gauge };
            exposition.family(&name, kind, help);
            for shard in &stats.shards {
                if let Some(reported) = shard.counters.iter().find(|it| it.name == counter.name) {
                    let labels = label("shard", shard.shard);
                    if is_in_ms {
                        exposition.sample(&name, &labels, reported.value as f64 / 1e3);
                    } else {
                        exposition.sample(&name, &labels, reported.value);
                    }
                }
            }
        }
    }
    let held = || {
        let of = |shard: &'_ ringmain_wire::native::messages::ShardStats| shard.shard;
        stats.shards.iter().flat_map(move |shard| shard.memory.iter().map(move |memory| (of(shard), memory)))
    };
    exposition.family("ringmain_memory_bytes", Kind::Gauge, "Memory of a shard, by what holds it.");
    for (shard, memory) in held() {
        let labels = format!("{},{}", label("shard", shard), label("owner", &memory.owner));
        exposition.sample("ringmain_memory_bytes", &labels, memory.bytes);
    }
    let help = "Memory at which an owner applies backpressure.";
    exposition.family("ringmain_memory_limit_bytes", Kind::Gauge, help);
    for (shard, memory) in held() {
        if let Some(limit) = memory.bytes_max {
            let labels = format!("{},{}", label("shard", shard), label("owner", &memory.owner));
            exposition.sample("ringmain_memory_limit_bytes", &labels, limit);
        }
    }
}

/// Returns whether the counter identifies a node only through its name, which makes it unsuitable as a series.
fn names_a_node(counter: &Counter) -> bool {
    decode_lag_counter(counter).is_some()
        || rollout_waits_for(counter).is_some()
        || counter.name.starts_with(HELD_BACK_PREFIX)
        || counter.name.starts_with(DISK_SPACE_PREFIX)
}

/// Writes the produce latencies: the total by shard, and the stages across all shards.
pub(super) fn write_stages(exposition: &mut Exposition, stages: &StagesResponse) {
    const WHOLE: &str = "total";
    let name = "ringmain_produce_request_latency_seconds";
    let help = "Produce latency from receipt to response; the sum is accurate to a sixteenth.";
    exposition.family(name, Kind::Histogram, help);
    for ShardStages { shard, stages } in &stages.shards {
        for stage in stages.iter().filter(|stage| stage.stage == WHOLE) {
            histogram(exposition, name, &label("shard", shard), stage);
        }
    }
    let name = "ringmain_produce_stage_latency_seconds";
    let help = "Stages of produce requests on all shards; the sum is accurate to a sixteenth.";
    exposition.family(name, Kind::Histogram, help);
    for stage in stages.of_all_shards().iter().filter(|stage| stage.stage != WHOLE) {
        histogram(exposition, name, &label("stage", &stage.stage), stage);
    }
}

/// Returns the cumulative buckets of a latency metric, by upper bound in nanoseconds.
pub(super) fn cumulative_buckets(latency: &StageLatency) -> impl Iterator<Item = (u64, u64)> {
    let mut below = latency.buckets.iter().peekable();
    let mut count = 0;
    BUCKET_BITS.map(move |bits| {
        let upto = 1 << bits;
        while let Some(bucket) = below.next_if(|bucket| bucket.upto_ns <= upto) {
            count += bucket.count;
        }
        (upto, count)
    })
}

fn histogram(exposition: &mut Exposition, name: &str, labels: &str, latency: &StageLatency) {
    // The midpoint of a bucket, whose bounds are an eighth apart.
    let nanos = |upto: u64| upto as f64 * (15.0 / 16.0);
    let sum: f64 = latency.buckets.iter().map(|bucket| nanos(bucket.upto_ns) * bucket.count as f64).sum();
    exposition.histogram(name, labels, cumulative_buckets(latency), sum / 1e9, latency.count());
}

#[cfg(test)]
mod tests {
    use ringmain_admin::documents::HealthDocument;
    use ringmain_wire::ids::ShardId;
    use ringmain_wire::native::messages::{LatencyBucket, MemoryUse, ShardStats};

    use super::*;

    /// Metrics for which the health report has its own messages.
    const IN_WORDS: [&str; 6] = [
        "without_quorum",
        "clock_difference_ms",
        "mirror_lag_seconds",
        "mirror_stopped_partitions",
        "mirror_failing_partitions",
        "mirror_problems",
    ];

    #[test]
    fn every_health_problem_has_a_documented_alert_rule() {
        let rules = include_str!("../../cli/generate/rules.yaml");
        let page = include_str!("../../../docs/metrics.md");
        for (name, metric, _) in COUNTERS {
            let counters = vec![Counter { name: (*name).to_owned(), value: 1 }];
            let shards = vec![ShardStats { counters, ..ShardStats::default() }];
            let stats = StatsResponse { shards, ..StatsResponse::default() };
            if HealthDocument::new(&stats, None).healthy && !IN_WORDS.contains(name) {
                continue;
            }
            assert!(rules.contains(&format!("(ringmain_{metric}")), "no rule for {metric}");
            assert!(page.contains(&format!("\n| `ringmain_{metric}` |")), "docs/metrics.md lacks {metric}");
        }
    }

    #[test]
    fn a_metric_with_a_standard_name_is_exposed_under_both() {
        let counters = vec![Counter { name: "pushed_back_ms".to_owned(), value: 1_500 }];
        let shards = vec![ShardStats { counters, ..ShardStats::default() }];
        let mut exposition = Exposition::default();
        write_stats(&mut exposition, &StatsResponse { shards, ..StatsResponse::default() });
        let text = exposition.finish();
        for name in ["pushed_back", "hot_throttled"] {
            assert!(text.contains(&format!("ringmain_{name}_seconds_total{{shard=\"0\"}} 1.5\n")), "{text}");
        }
    }

    #[test]
    fn counters_have_metric_names_and_one_value_per_shard() {
        let shard = |shard, value| ShardStats {
            shard: ShardId(shard),
            memory: vec![MemoryUse { owner: "tails".to_owned(), bytes: 5, bytes_max: Some(9) }],
            counters: ["log_bytes_max", "of_tomorrow_total", "clock_difference_ms"]
                .map(|name| Counter { name: name.to_owned(), value })
                .into(),
        };
        let mut stats = StatsResponse { shards: vec![shard(0, 7), shard(1, 8)], ..StatsResponse::default() };
        stats.shards[0].counters.insert(0, Counter { name: "of_a_service_total".to_owned(), value: 1 });
        let mut exposition = Exposition::default();
        write_stats(&mut exposition, &stats);
        let text = exposition.finish();
        for line in [
            "# TYPE ringmain_log_limit_bytes gauge",
            "ringmain_log_limit_bytes{shard=\"1\"} 8",
            "# TYPE ringmain_of_tomorrow_total counter",
            "ringmain_of_tomorrow_total{shard=\"0\"} 7",
            "ringmain_clock_difference_seconds{shard=\"1\"} 0.008",
            "ringmain_memory_bytes{shard=\"0\",owner=\"tails\"} 5",
            "ringmain_memory_limit_bytes{shard=\"1\",owner=\"tails\"} 9",
        ] {
            assert!(text.lines().any(|found| found == line), "no {line}: {text}");
        }
    }

    #[test]
    fn buckets_are_cumulative_and_hold_no_latency_above_their_end() {
        let bucket = |upto_ns, count| LatencyBucket { upto_ns, count };
        let buckets = vec![bucket((1 << 14) - 1, 1), bucket((1 << 15) + 5, 2), bucket(1 << 40, 4)];
        let total = StageLatency { stage: "total".to_owned(), longest_ns: 1 << 40, buckets };
        let stages = StagesResponse { shards: vec![ShardStages { shard: ShardId(3), stages: vec![total] }] };
        let mut exposition = Exposition::default();
        write_stages(&mut exposition, &stages);
        let text = exposition.finish();
        let counts = text.lines().filter(|line| line.contains("_bucket{shard=\"3\""));
        let counts: Vec<&str> = counts.filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!((&counts[..3], counts.last()), (["1", "1", "3"].as_slice(), Some(&"7")), "{text}");
    }
}
