//! Measures how long produce requests spend in each stage. Always on; reported by the `stages` request.
//!
//! Nothing here reads a clock. Only the times of events are known, so a stage that begins or ends within an event is taken to do so at the
//! end of that event.

use core::time::Duration;

use ringmain_base::latencies::Latencies;
use ringmain_base::latencies::StoreStages;
use ringmain_base::time::Mono;
use ringmain_wire::ids::ShardId;
use ringmain_wire::native::messages::{LatencyBucket, ShardStages, StageLatency};

/// The timestamps of a produce request that are known when its last batch has completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceTimes {
    /// When its bytes arrived, as far as that can be known.
    pub arrived: Mono,
    /// When its last batch completed.
    pub settled: Mono,
}

/// The latencies of one shard, except those that its store measures. Owned by the shard and local to its core.
#[derive(Debug, Default)]
pub struct Stages {
    socket_read: Latencies,
    mailbox: Latencies,
    validate: Latencies,
    reply: Latencies,
    total: Latencies,
    /// When this iteration's first event was handled; all of the iteration's input had arrived by then.
    iteration_began: Option<Mono>,
    event_began: Mono,
    /// Batches validated since the current event began.
    batches_validated: u64,
}

impl Stages {
    /// Records the time at which the next event, or the end of the iteration, is handled.
    #[inline]
    pub fn handle_time(&mut self, now: Mono) {
        self.finish_validation(now);
        self.event_began = now;
        self.iteration_began.get_or_insert(now);
    }

    /// Measures the batches of the current event. Those of an iteration's final phase end with it: the next event may come much later.
    #[inline]
    pub fn finish_validation(&mut self, now: Mono) {
        if self.batches_validated > 0 {
            self.validate.record_span(self.event_began, now, core::mem::take(&mut self.batches_validated));
        }
    }

    /// Returns the time of the current event.
    pub fn event_began(&self) -> Mono {
        self.event_began
    }

    /// Returns the time by which this iteration's input had arrived; `now` if the iteration has only just begun.
    pub fn iteration_began(&self, now: Mono) -> Mono {
        self.iteration_began.unwrap_or(now)
    }

    /// Ends the iteration.
    pub fn finish_turn(&mut self) {
        self.iteration_began = None;
    }

    /// Records the start of handling a request whose bytes arrived at `arrived`.
    #[inline]
    pub fn handle_request(&mut self, now: Mono, arrived: Mono) {
        self.socket_read.record_span(arrived, now, 1);
    }

    /// Counts a batch that is being validated.
    pub fn handle_batch(&mut self) {
        self.batches_validated += 1;
    }

    /// Records the arrival of a batch, or its result, that another shard sent at `sent`.
    pub fn handle_mail(&mut self, now: Mono, sent: Mono) {
        self.mailbox.record_span(sent, now, 1);
    }

    /// Records that the response to a request has been sent.
    #[inline(always)]
    pub fn handle_replied(&mut self, now: Mono, times: ProduceTimes) {
        self.reply.record_span(times.settled, now, 1);
        self.total.record_span(times.arrived, now, 1);
    }

    /// Returns the latency of whole requests.
    pub fn report_total(&self) -> StageLatency {
        stage("total", &self.total)
    }

    /// Returns the latencies of all stages, in the order in which a request passes through them.
    pub fn report(&self, shard: ShardId, store: &StoreStages) -> ShardStages {
        let stages = [
            ("socket_read", &self.socket_read),
            ("mailbox", &self.mailbox),
            ("validate", &self.validate),
            ("queue", &store.queue),
            ("write", &store.write),
            ("reply", &self.reply),
            ("total", &self.total),
        ];
        let stages = stages.map(|(name, latencies)| stage(name, latencies));
        ShardStages { shard, stages: stages.into() }
    }
}

fn stage(name: &str, latencies: &Latencies) -> StageLatency {
    let nanos = |latency: Duration| u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
    let bucket = |(upto, count)| LatencyBucket { upto_ns: nanos(upto), count };
    StageLatency {
        stage: name.to_owned(),
        longest_ns: nanos(latencies.longest()),
        buckets: latencies.buckets().map(bucket).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported(stages: &Stages, name: &str) -> (u64, u64) {
        let reported = stages.report(ShardId(0), &StoreStages::default());
        let stage = reported.stages.iter().find(|stage| stage.stage == name).expect("a stage");
        (stage.count(), stage.longest_ns)
    }

    #[test]
    fn validation_lasts_until_the_next_event_or_the_end_of_the_iteration() {
        let mut stages = Stages::default();
        stages.handle_time(Mono(1_000));
        stages.handle_batch();
        stages.handle_batch();
        stages.handle_time(Mono(1_300));
        assert_eq!(stages.iteration_began(Mono(1_300)), Mono(1_000));
        assert_eq!(reported(&stages, "validate"), (2, 300));
        stages.handle_batch();
        stages.finish_turn();
        stages.finish_validation(Mono(1_700));
        stages.handle_time(Mono(9_000));
        assert_eq!(stages.iteration_began(Mono(9_000)), Mono(9_000));
        assert_eq!(reported(&stages, "validate"), (3, 400), "the wait for events is not counted");
    }

    #[test]
    fn a_reply_and_its_request_end_together() {
        let mut stages = Stages::default();
        stages.handle_request(Mono(150), Mono(100));
        stages.handle_replied(Mono(900), ProduceTimes { arrived: Mono(100), settled: Mono(700) });
        let all = ["socket_read", "reply", "total"].map(|name| reported(&stages, name));
        assert_eq!(all, [(1, 50), (1, 200), (1, 800)]);
    }
}
