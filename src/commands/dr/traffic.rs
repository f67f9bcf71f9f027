//! Measures a cluster's traffic in a drill: the rates of its applications, the latency of test records, and when work resumes.

use std::time::Duration;

use ringmain_client::{
    Client, ClientError, CreateTopicRequest, ErrorCode, GroupConfig, ProduceRecord, ProducerConfig, Start,
};
use ringmain_wire::native::mirror::{MirrorStatus, TopicState};

use super::checks::{self, POLL_INTERVAL, failed};
use super::report::Finding;
use crate::clock::instant;
use crate::failure::Failure;
use crate::mirror::read;

const TEST_RECORDS: u32 = 100;
/// How long applications may take to resume. Production waits for the failback meanwhile.
const RESUME_TIMEOUT: Duration = Duration::from_secs(60);

/// The sums of the end offsets of a mirror's topics, and of the offsets of their groups.
#[derive(Clone, Copy, Default)]
struct Totals {
    produced: i64,
    consumed: i64,
}

/// The traffic of a mirror's topics.
pub(super) struct Traffic {
    mirror: MirrorStatus,
    pub(super) groups: Vec<String>,
    /// The topic for test records. Mirrors leave it out.
    test_topic: String,
    sample: Duration,
    /// By how much the totals have grown in the first measurement.
    baseline: Option<Totals>,
}

/// Turns a missing permission into a step that is not measured, because the rest of a drill does not need it.
pub(super) fn unless_unavailable(error: ClientError) -> Result<Finding, Failure> {
    match error.code() {
        ErrorCode::Unsupported => Ok(Finding::NotMeasured(error.to_string())),
        _ => Err(error.into()),
    }
}

impl Traffic {
    pub(super) fn new(mut mirror: MirrorStatus, test_topic: String, sample: Duration) -> Self {
        mirror.topics.retain(|topic| topic.state != TopicState::Promoted);
        Self { mirror, groups: Vec::new(), test_topic, sample, baseline: None }
    }

    async fn totals(&self, client: &Client) -> Result<Totals, Failure> {
        let mut produced = 0;
        for topic in &self.mirror.topics {
            produced +=
                read::known_ends(client, &topic.name).await?.iter().map(|ends| ends.end.get()).sum::<i64>();
        }
        let offsets = checks::group_offsets(client, self.groups.clone(), &self.mirror).await?;
        Ok(Totals { produced, consumed: offsets.values().flatten().map(|it| it.offset.get()).sum() })
    }

    /// Sends test records one by one, spread over the sample. Returns the latencies of those that were acknowledged, in order.
    async fn send_test_records(&self, client: &Client) -> Result<Vec<Duration>, ClientError> {
        match client.create_topic(CreateTopicRequest::new(&self.test_topic, 1)).await {
            Err(error) if error.code() != ErrorCode::TopicExists => return Err(error),
            _ => {}
        }
        let (producer, record) = (client.producer(ProducerConfig::default()), ProduceRecord::new("test"));
        let send = async || producer.send(&self.test_topic, &record).await?.await;
        // The first also waits for an election and a connection.
        send().await?;
        let (started, mut latencies) = (instant(), Vec::new());
        for number in 1..=TEST_RECORDS {
            let sent = instant();
            latencies.extend(send().await.ok().map(|_| sent.elapsed()));
            tokio::time::sleep((self.sample * number / TEST_RECORDS).saturating_sub(started.elapsed())).await;
        }
        latencies.sort_unstable();
        Ok(latencies)
    }

    /// Measures the rates and the latency. Fails if a test record does.
    pub(super) async fn measure(&mut self, client: &Client) -> Result<Finding, Failure> {
        let (started, before) = (instant(), self.totals(client).await?);
        let latencies = match self.send_test_records(client).await {
            Ok(latencies) => latencies,
            Err(error) => return unless_unavailable(error),
        };
        let (seconds, after) = (started.elapsed().as_secs_f64(), self.totals(client).await?);
        let growth =
            Totals { produced: after.produced - before.produced, consumed: after.consumed - before.consumed };
        self.baseline.get_or_insert(growth);
        let [produced, consumed] =
            [growth.produced, growth.consumed].map(|count| count.max(0) as f64 / seconds);
        let [p50, p99] = [50, 99].map(|percent| {
            latencies
                .get(latencies.len().saturating_sub(1) * percent / 100)
                .map_or(0.0, |it| it.as_secs_f64() * 1e3)
        });
        let errors = TEST_RECORDS as usize - latencies.len();
        let message = format!(
            "{produced:.1} offsets/s produced, {consumed:.1} consumed; {TEST_RECORDS} test records: p50 {p50:.1} ms, p99 {p99:.1} ms, {errors} failed"
        );
        if errors == 0 { Ok(message.into()) } else { Err(failed(message)) }
    }

    /// Returns whether applications were seen at work before the failover.
    pub(super) fn has_applications(&self) -> bool {
        self.baseline.is_some_and(|growth| growth.produced > 0 || growth.consumed > 0)
    }

    /// Waits until producers and consumers advance on this cluster, as far as they did before the failover.
    pub(super) async fn resumed(&self, client: &Client) -> Result<String, Failure> {
        let (started, before, baseline) =
            (instant(), self.totals(client).await?, self.baseline.unwrap_or_default());
        loop {
            let now = self.totals(client).await?;
            let kinds = [
                ("producers", baseline.produced, now.produced > before.produced),
                ("consumers", baseline.consumed, now.consumed > before.consumed),
            ];
            let names = |wanted| {
                kinds
                    .iter()
                    .filter(|&&(_, growth, advances)| growth > 0 && advances == wanted)
                    .map(|(name, ..)| *name)
                    .collect::<Vec<_>>()
                    .join(" and ")
            };
            match names(false) {
                idle if idle.is_empty() => return Ok(format!("{} advance here", names(true))),
                idle if started.elapsed() > RESUME_TIMEOUT => {
                    return Err(failed(format!("{idle} have not followed")));
                }
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
}

/// Stands in for applications that the drill cannot see: a new group joins, and reads a record of `topic`.
pub(super) async fn join_and_read(client: &Client, group: &str, topic: &str) -> Result<Finding, Failure> {
    let read = async {
        let mut member =
            client.subscribe(group, &[topic], GroupConfig::default().start(Start::Beginning)).await?;
        let record = member.next_record().await;
        record.and(member.leave().await)
    };
    read.await.map_or_else(unless_unavailable, |()| {
        Ok("a test consumer has joined its group and got records".to_owned().into())
    })
}
