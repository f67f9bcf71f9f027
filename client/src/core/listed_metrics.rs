//! Lists every metric with its name, type and description, for metrics collectors.

use core::fmt;
use core::time::Duration;

use super::{CircuitState, ClientMetrics, Latencies};

/// An entry of [`ClientMetrics::list`]. It is displayed in the Prometheus text format.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Metric {
    /// The name, which is stable across releases. It ends with the unit, followed by `_total` for a counter.
    pub name: &'static str,
    /// A one-line description.
    pub help: &'static str,
    /// The type and value.
    pub value: MetricValue,
}

/// The type and value of a [`Metric`].
#[derive(Clone, Debug, PartialEq)]
pub enum MetricValue {
    /// A total since the client started; it never decreases.
    Counter(f64),
    /// A current value.
    Gauge(f64),
    /// Latencies since the client started.
    Histogram(Box<Latencies>),
}

impl MetricValue {
    /// Returns `counter`, `gauge` or `histogram`.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Counter(_) => "counter",
            Self::Gauge(_) => "gauge",
            Self::Histogram(_) => "histogram",
        }
    }
}

impl ClientMetrics {
    /// Returns all metrics. The set and order never vary, so those of `ClientMetrics::default()` can be registered before a client exists.
    ///
    /// ```
    /// # let metrics = ringmain_client::ClientMetrics::default();
    /// let page: String = metrics.list().iter().map(ToString::to_string).collect();
    /// assert!(page.contains("# TYPE ringmain_client_connections gauge\nringmain_client_connections 0\n"));
    /// ```
    pub fn list(&self) -> Vec<Metric> {
        // Destructure exhaustively, so that a new field cannot be forgotten.
        let Self {
            records_delivered,
            records_failed,
            records_rejected,
            delivery_latency,
            produce_requests,
            produces_answered,
            produce_time,
            batches_sent,
            batches_retried,
            batch_bytes_sent,
            buffered_bytes,
            buffer_available_bytes,
            records_consumed,
            batch_bytes_fetched,
            fetches_answered,
            fetch_time,
            records_lag,
            records_lag_max,
            commits_answered,
            commit_time,
            connections,
            connections_established,
            connections_closed,
            connections_failed,
            connections_refused,
            circuit,
            circuit_opened,
        } = *self;
        let count = |count: u64| MetricValue::Counter(count as f64);
        let time = |time: Duration| MetricValue::Counter(time.as_secs_f64());
        let gauge = |level: u64| MetricValue::Gauge(level as f64);
        let circuit = match circuit {
            CircuitState::Closed => 0,
            CircuitState::HalfOpen => 1,
            CircuitState::Open => 2,
        };
        #[rustfmt::skip]
        let rows = [
            ("ringmain_client_records_delivered_total", count(records_delivered), "Records that were stored."),
            ("ringmain_client_records_failed_total", count(records_failed), "Records that were accepted and then failed."),
            ("ringmain_client_records_rejected_total", count(records_rejected), "Records that the circuit breaker has refused."),
            ("ringmain_client_delivery_seconds", MetricValue::Histogram(Box::new(delivery_latency)), "Time until a record is stored."),
            ("ringmain_client_produce_requests_total", count(produce_requests), "Produce requests, retries included."),
            ("ringmain_client_produces_answered_total", count(produces_answered), "Produce responses received."),
            ("ringmain_client_produce_seconds_total", time(produce_time), "Total latency of produce requests."),
            ("ringmain_client_batches_sent_total", count(batches_sent), "Batches sent, retries included."),
            ("ringmain_client_batches_retried_total", count(batches_retried), "Batches sent again."),
            ("ringmain_client_sent_bytes_total", count(batch_bytes_sent), "Bytes of batches sent, after compression."),
            ("ringmain_client_buffered_bytes", gauge(buffered_bytes), "Memory taken by records without an outcome."),
            ("ringmain_client_buffer_available_bytes", gauge(buffer_available_bytes), "Free space in producer buffers."),
            ("ringmain_client_records_consumed_total", count(records_consumed), "Records returned by consumers."),
            ("ringmain_client_fetched_bytes_total", count(batch_bytes_fetched), "Bytes of batches fetched, before decompression."),
            ("ringmain_client_fetches_answered_total", count(fetches_answered), "Fetch responses received."),
            ("ringmain_client_fetch_seconds_total", time(fetch_time), "Total fetch latency, including the wait for records."),
            ("ringmain_client_lag_records", gauge(records_lag), "Lag of all partitions that are read, as of their last fetch."),
            ("ringmain_client_lag_max_records", gauge(records_lag_max), "The largest lag of a partition that is read."),
            ("ringmain_client_commits_answered_total", count(commits_answered), "Offset commit responses received."),
            ("ringmain_client_commit_seconds_total", time(commit_time), "Total latency of offset commits."),
            ("ringmain_client_connections", gauge(connections), "Connections that are established."),
            ("ringmain_client_connections_established_total", count(connections_established), "Connections that were established."),
            ("ringmain_client_connections_closed_total", count(connections_closed), "Connections that were established and have ended."),
            ("ringmain_client_connections_failed_total", count(connections_failed), "Connections that broke or could not be established."),
            ("ringmain_client_connections_refused_total", count(connections_refused), "Connections that a broker at capacity refused."),
            ("ringmain_client_circuit_state", gauge(circuit), "The circuit breaker: 0 closed, 1 half open, 2 open."),
            ("ringmain_client_circuit_opened_total", count(circuit_opened), "How often the circuit breaker has opened."),
        ];
        rows.into_iter().map(|(name, value, help)| Metric { name, help, value }).collect()
    }
}

impl fmt::Display for Metric {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, help, value } = self;
        writeln!(out, "# HELP {name} {help}\n# TYPE {name} {}", value.kind())?;
        match value {
            MetricValue::Counter(value) | MetricValue::Gauge(value) => writeln!(out, "{name} {value}"),
            MetricValue::Histogram(latencies) => {
                for (bound, within) in latencies.buckets() {
                    writeln!(out, "{name}_bucket{{le=\"{}\"}} {within}", bound.as_secs_f64())?;
                }
                let (count, sum) = (latencies.count(), latencies.sum().as_secs_f64());
                writeln!(out, "{name}_bucket{{le=\"+Inf\"}} {count}\n{name}_sum {sum}\n{name}_count {count}")
            }
        }
    }
}
