//! Every metric with its name, kind and meaning, for whatever collects them.

use core::fmt;
use core::time::Duration;

use super::{CircuitState, ClientMetrics, Latencies};

/// One of [`ClientMetrics::list`]. It is displayed in the text format of Prometheus.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Metric {
    /// Its name, which stays over releases. The unit comes last, and `_total` behind that of a counter.
    pub name: &'static str,
    /// What it means, in one line.
    pub help: &'static str,
    /// Its kind, with its value.
    pub value: MetricValue,
}

/// The kind of a [`Metric`], with its value.
#[derive(Clone, Debug, PartialEq)]
pub enum MetricValue {
    /// Counted since the client began; it never falls.
    Counter(f64),
    /// How it is now.
    Gauge(f64),
    /// Latencies since the client began.
    Histogram(Box<Latencies>),
}

impl MetricValue {
    /// `counter`, `gauge` or `histogram`.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Counter(_) => "counter",
            Self::Gauge(_) => "gauge",
            Self::Histogram(_) => "histogram",
        }
    }
}

impl ClientMetrics {
    /// All metrics, always the same ones in the same order: those of `ClientMetrics::default()` can be registered before there is a client.
    ///
    /// ```
    /// # let metrics = ringmain_client::ClientMetrics::default();
    /// let page: String = metrics.list().iter().map(ToString::to_string).collect();
    /// assert!(page.contains("# TYPE ringmain_client_connections gauge\nringmain_client_connections 0\n"));
    /// ```
    pub fn list(&self) -> Vec<Metric> {
        // In full, so that a new field cannot be forgotten.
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
            ("ringmain_client_records_failed_total", count(records_failed), "Records that were taken and have failed."),
            ("ringmain_client_records_rejected_total", count(records_rejected), "Records that the circuit breaker has refused."),
            ("ringmain_client_delivery_seconds", MetricValue::Histogram(Box::new(delivery_latency)), "From taken to stored."),
            ("ringmain_client_produce_requests_total", count(produce_requests), "Requests with batches, retries included."),
            ("ringmain_client_produces_answered_total", count(produces_answered), "Requests with batches that were answered."),
            ("ringmain_client_produce_seconds_total", time(produce_time), "How long those answers took."),
            ("ringmain_client_batches_sent_total", count(batches_sent), "Batches sent, retries included."),
            ("ringmain_client_batches_retried_total", count(batches_retried), "Batches sent again."),
            ("ringmain_client_sent_bytes_total", count(batch_bytes_sent), "Bytes of batches sent, after compression."),
            ("ringmain_client_buffered_bytes", gauge(buffered_bytes), "Memory taken by records without an outcome."),
            ("ringmain_client_buffer_available_bytes", gauge(buffer_available_bytes), "What producers may buffer beyond that."),
            ("ringmain_client_records_consumed_total", count(records_consumed), "Records given out by consumers."),
            ("ringmain_client_fetched_bytes_total", count(batch_bytes_fetched), "Bytes of batches fetched, before decompression."),
            ("ringmain_client_fetches_answered_total", count(fetches_answered), "Fetches that were answered."),
            ("ringmain_client_fetch_seconds_total", time(fetch_time), "How long those answers took, with the wait for records."),
            ("ringmain_client_lag_records", gauge(records_lag), "Lag of all partitions that are read, as of their last fetch."),
            ("ringmain_client_lag_max_records", gauge(records_lag_max), "The largest lag of one of them."),
            ("ringmain_client_commits_answered_total", count(commits_answered), "Commits of offsets that were answered."),
            ("ringmain_client_commit_seconds_total", time(commit_time), "How long those answers took."),
            ("ringmain_client_connections", gauge(connections), "Connections that are established."),
            ("ringmain_client_connections_established_total", count(connections_established), "Connections that were established."),
            ("ringmain_client_connections_closed_total", count(connections_closed), "Connections that were established and have ended."),
            ("ringmain_client_connections_failed_total", count(connections_failed), "Connections that broke or could not be established."),
            ("ringmain_client_connections_refused_total", count(connections_refused), "Connections for which a broker had no room."),
            ("ringmain_client_circuit_state", gauge(circuit), "The circuit breaker: 0 closed, 1 half open, 2 open."),
            ("ringmain_client_circuit_opened_total", count(circuit_opened), "How often it has opened."),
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
