//! Generates a Grafana dashboard from a table of panels.

use serde_json::{Value, json};

/// A chart with its title, unit and queries. Every node of a cluster reports the same topic and group metrics, so those are not summed over
/// nodes, except for the bytes of topics.
struct Panel {
    title: &'static str,
    unit: &'static str,
    lines: &'static [(&'static str, &'static str)],
}

const PANELS: &[Panel] = &[
    Panel {
        title: "Records in, by topic",
        unit: "cps",
        lines: &[(
            "max by (topic) (rate(ringmain_topic_records_appended_total{instance=~\"$instance\"}[$over]))",
            "{{topic}}",
        )],
    },
    Panel {
        title: "Bytes in and out",
        unit: "Bps",
        lines: &[
            ("sum(rate(ringmain_produced_bytes_total{instance=~\"$instance\"}[$over]))", "in"),
            ("sum(rate(ringmain_fetched_bytes_total{instance=~\"$instance\"}[$over]))", "out"),
        ],
    },
    Panel {
        title: "Nodes missing from the sums",
        unit: "short",
        lines: &[(
            "count(up{job=\"ringmain\"}) - count(ringmain_produced_bytes_total{job=\"ringmain\"})",
            "not reporting",
        )],
    },
    Panel {
        title: "Bytes in, by topic",
        unit: "Bps",
        lines: &[(
            "sum by (topic) (rate(ringmain_topic_produced_bytes_total{instance=~\"$instance\"}[$over]))",
            "{{topic}}",
        )],
    },
    Panel {
        title: "Bytes out, by topic",
        unit: "Bps",
        lines: &[(
            "sum by (topic) (rate(ringmain_topic_fetched_bytes_total{instance=~\"$instance\"}[$over]))",
            "{{topic}}",
        )],
    },
    Panel {
        title: "Compression ratio, by topic",
        unit: "short",
        lines: &[(
            "sum by (topic) (rate(ringmain_topic_produced_uncompressed_bytes_total{instance=~\"$instance\"}[$over])) / sum by (topic) (rate(ringmain_topic_produced_bytes_total{instance=~\"$instance\"}[$over]))",
            "{{topic}}",
        )],
    },
    Panel {
        title: "Requests per second, by API",
        unit: "reqps",
        lines: &[(
            "sum by (protocol, api) (rate(ringmain_requests_total{instance=~\"$instance\"}[$over]))",
            "{{protocol}} {{api}}",
        )],
    },
    Panel {
        title: "Request latency by API, 99th percentile",
        unit: "s",
        lines: &[(
            "histogram_quantile(0.99, sum by (protocol, api, le) (rate(ringmain_request_duration_seconds_bucket{instance=~\"$instance\"}[$over])))",
            "{{protocol}} {{api}}",
        )],
    },
    Panel {
        title: "Failed produce requests per second",
        unit: "reqps",
        lines: &[(
            "sum by (instance) (rate(ringmain_produce_requests_failed_total{instance=~\"$instance\"}[$over]))",
            "{{instance}}",
        )],
    },
    Panel {
        title: "Bytes in, by shard",
        unit: "Bps",
        lines: &[(
            "sum by (instance, shard) (rate(ringmain_batch_appended_bytes_total{instance=~\"$instance\"}[$over]))",
            "{{instance}} shard {{shard}}",
        )],
    },
    Panel {
        title: "Produce latency",
        unit: "s",
        lines: &[
            (
                "histogram_quantile(0.5, sum by (le) (rate(ringmain_produce_request_latency_seconds_bucket{instance=~\"$instance\"}[$over])))",
                "median",
            ),
            (
                "histogram_quantile(0.99, sum by (le) (rate(ringmain_produce_request_latency_seconds_bucket{instance=~\"$instance\"}[$over])))",
                "99th percentile",
            ),
        ],
    },
    Panel {
        title: "Produce latency by stage, 99th percentile",
        unit: "s",
        lines: &[(
            "histogram_quantile(0.99, sum by (stage, le) (rate(ringmain_produce_stage_latency_seconds_bucket{instance=~\"$instance\"}[$over])))",
            "{{stage}}",
        )],
    },
    Panel {
        title: "Requests held back per second",
        unit: "cps",
        lines: &[
            ("sum(rate(ringmain_produces_held_back_total{instance=~\"$instance\"}[$over]))", "producers"),
            (
                "sum(rate(ringmain_pushed_back_total{instance=~\"$instance\"}[$over]))",
                "producers of hot partitions",
            ),
            ("sum(rate(ringmain_fetches_held_back_total{instance=~\"$instance\"}[$over]))", "fetches"),
        ],
    },
    Panel {
        title: "HTTP requests per second",
        unit: "reqps",
        lines: &[(
            "sum by (route, code) (rate(ringmain_http_request_duration_seconds_count{instance=~\"$instance\"}[$over]))",
            "{{route}} {{code}}",
        )],
    },
    Panel {
        title: "Records stored, by topic",
        unit: "short",
        lines: &[("max by (topic) (ringmain_topic_records{instance=~\"$instance\"})", "{{topic}}")],
    },
    Panel {
        title: "Records that groups have not read",
        unit: "short",
        lines: &[(
            "sum by (consumergroup, topic) (max by (consumergroup, topic, partition) (kafka_consumergroup_lag{instance=~\"$instance\"}))",
            "{{consumergroup}} {{topic}}",
        )],
    },
    Panel {
        title: "Age of the oldest record that groups have not read",
        unit: "s",
        lines: &[(
            "max by (consumergroup, topic) (kafka_consumergroup_lag_seconds{instance=~\"$instance\"})",
            "{{consumergroup}} {{topic}}",
        )],
    },
    Panel {
        title: "Unfinished jobs of queues",
        unit: "short",
        lines: &[(
            "sum by (group, topic) (max by (group, topic, partition) (ringmain_queue_lag{instance=~\"$instance\"}))",
            "{{group}} {{topic}}",
        )],
    },
    Panel {
        title: "Age of the oldest job of queues",
        unit: "s",
        lines: &[(
            "max by (group, topic) (ringmain_queue_oldest_job_age_seconds{instance=~\"$instance\"})",
            "{{group}} {{topic}}",
        )],
    },
    Panel {
        title: "Log size relative to its limit",
        unit: "percentunit",
        lines: &[(
            "ringmain_log_bytes{instance=~\"$instance\"} / ringmain_log_limit_bytes",
            "{{instance}} shard {{shard}}",
        )],
    },
    Panel {
        title: "Disk in use",
        unit: "percentunit",
        lines: &[(
            "1 - ringmain_storage_disk_free_bytes{instance=~\"$instance\"} / ringmain_storage_disk_total_bytes",
            "{{instance}}",
        )],
    },
    Panel {
        title: "Connections relative to their limits",
        unit: "percentunit",
        lines: &[
            (
                "ringmain_node_connections{instance=~\"$instance\"} / ringmain_node_connections_limit",
                "{{instance}}",
            ),
            (
                "ringmain_connections{instance=~\"$instance\"} / ringmain_connections_limit",
                "{{instance}} shard {{shard}}",
            ),
        ],
    },
    Panel {
        title: "Processor",
        unit: "percentunit",
        lines: &[(
            "rate(process_cpu_seconds_total{instance=~\"$instance\",job=\"ringmain\"}[$over])",
            "{{instance}}",
        )],
    },
    Panel {
        title: "Resident memory",
        unit: "bytes",
        lines: &[("process_resident_memory_bytes{instance=~\"$instance\",job=\"ringmain\"}", "{{instance}}")],
    },
    Panel {
        title: "Partitions damaged, under-replicated or without a leader",
        unit: "short",
        lines: &[
            ("sum(ringmain_partitions_damaged{instance=~\"$instance\"})", "damaged"),
            ("sum(ringmain_partitions_under_replicated{instance=~\"$instance\"})", "under-replicated"),
            (
                "max(sum by (instance) (ringmain_partitions_without_leader{instance=~\"$instance\"}))",
                "without a leader",
            ),
        ],
    },
    Panel {
        title: "Replicas that leave the in-sync set, by leader",
        unit: "short",
        lines: &[(
            "sum by (instance) (increase(ringmain_copies_left_sync_total{instance=~\"$instance\"}[$over]))",
            "{{instance}}",
        )],
    },
    Panel {
        title: "Nodes that are unreachable or without a quorum",
        unit: "short",
        lines: &[
            ("max(ringmain_nodes_unreachable{instance=~\"$instance\"})", "not reached"),
            ("sum(max by (instance) (ringmain_without_quorum{instance=~\"$instance\"}))", "without a quorum"),
        ],
    },
    Panel {
        title: "Difference between clocks of nodes",
        unit: "s",
        lines: &[(
            "max by (instance) (ringmain_clock_difference_seconds{instance=~\"$instance\"})",
            "{{instance}}",
        )],
    },
    Panel {
        title: "Tier traffic",
        unit: "Bps",
        lines: &[
            ("sum(rate(ringmain_tier_stored_bytes_total{instance=~\"$instance\"}[$over]))", "uploaded"),
            ("sum(rate(ringmain_tier_downloaded_bytes_total{instance=~\"$instance\"}[$over]))", "downloaded"),
        ],
    },
    Panel {
        title: "Tier upload backlog",
        unit: "bytes",
        lines: &[(
            "sum by (instance) (ringmain_tier_backlog_bytes{instance=~\"$instance\"})",
            "{{instance}}",
        )],
    },
    Panel {
        title: "Age of the latest backup",
        unit: "s",
        lines: &[("max(ringmain_tier_backup_age_seconds{instance=~\"$instance\"})", "age")],
    },
    Panel {
        title: "Mirror lag",
        unit: "s",
        lines: &[(
            "max(ringmain_mirror_lag_seconds{instance=~\"$instance\"}) unless sum(ringmain_mirror_unknown_lag_partitions{instance=~\"$instance\"}) > 0",
            "lag",
        )],
    },
    Panel {
        title: "Mirror lag in records",
        unit: "short",
        lines: &[("sum(ringmain_mirror_lag_records{instance=~\"$instance\"})", "records")],
    },
    Panel {
        title: "Mirror traffic",
        unit: "Bps",
        lines: &[("sum(rate(ringmain_mirror_copied_bytes_total{instance=~\"$instance\"}[$over]))", "copied")],
    },
];

/// The grid layout: Grafana's number of columns, panels per row, and panel height.
const GRID_COLUMNS: usize = 24;
const PANELS_PER_ROW: usize = 3;
const PANEL_ROWS: usize = 8;

/// Returns the dashboard as JSON.
pub(super) fn text() -> String {
    let panels: Vec<Value> = PANELS.iter().enumerate().map(|(index, panel)| chart(index, panel)).collect();
    let source =
        json!({ "name": "datasource", "type": "datasource", "query": "prometheus", "label": "Prometheus" });
    let instance = json!({
        "name": "instance",
        "type": "query",
        "datasource": datasource(),
        "query": { "query": "label_values(ringmain_node_info, instance)", "refId": "instance" },
        "refresh": 2,
        "multi": true,
        "includeAll": true,
        "current": { "text": "All", "value": "$__all" },
    });
    // Prometheus scrapes once a minute by default, and a rate needs two samples. Grafana's default interval would contain only one.
    let over = json!({
        "name": "over",
        "label": "Rates over",
        "type": "interval",
        "query": "1m,5m,15m,1h",
        "current": { "text": "5m", "value": "5m" },
    });
    let dashboard = json!({
        "title": "Ringmain",
        "uid": "ringmain",
        "tags": ["ringmain"],
        "schemaVersion": 39,
        "refresh": "10s",
        "time": { "from": "now-1h", "to": "now" },
        "templating": { "list": [source, instance, over] },
        "panels": panels,
    });
    format!("{dashboard:#}\n")
}

fn chart(index: usize, panel: &Panel) -> Value {
    let width = GRID_COLUMNS / PANELS_PER_ROW;
    let lines = panel.lines.iter().zip('A'..).map(|(&(query, legend), name)| {
        json!({ "refId": name.to_string(), "expr": query, "legendFormat": legend, "datasource": datasource() })
    });
    json!({
        "id": index + 1,
        "type": "timeseries",
        "title": panel.title,
        "datasource": datasource(),
        "gridPos": { "x": index % PANELS_PER_ROW * width, "y": index / PANELS_PER_ROW * PANEL_ROWS, "w": width, "h": PANEL_ROWS },
        "fieldConfig": { "defaults": { "unit": panel.unit, "min": 0 }, "overrides": [] },
        "targets": lines.collect::<Vec<_>>(),
    })
}

fn datasource() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}

#[cfg(test)]
mod tests {
    #[test]
    fn traffic_metrics_have_panels_and_are_documented() {
        let (dashboard, page) = (super::text(), include_str!("../../../docs/metrics.md"));
        for name in [
            "produced_bytes_total",
            "fetched_bytes_total",
            "topic_produced_bytes_total",
            "topic_produced_uncompressed_bytes_total",
            "topic_fetched_bytes_total",
            "produce_requests_failed_total",
            "requests_total",
            "request_duration_seconds",
        ] {
            assert!(dashboard.contains(&format!("rate(ringmain_{name}")), "no panel for {name}");
            assert!(page.contains(&format!("\n| `ringmain_{name}` |")), "docs/metrics.md lacks {name}");
        }
    }
}
