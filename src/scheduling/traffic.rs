//! Counts the requests of each API and the bytes of each topic. Nothing here reads a clock, and only a topic's first traffic allocates.
//!
//! The counts belong to the shard and not to its partitions, so they stay when a partition or its leadership moves.

use ringmain_base::time::Mono;
use ringmain_wire::ids::{NodeId, TopicId};
use ringmain_wire::kafka;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{LatencyBucket, StageLatency};
use ringmain_wire::native::traffic::{ApiTraffic, Traffic, TrafficBytes};

use crate::stages::Stages;

/// Each protocol's APIs are numbered below this.
const APIS_MAX: u8 = 128;
/// The first bucket ends below 2^14 ns (16 µs), and each further one at twice that. The last has everything from 2^34 ns (17 s).
const FIRST_BUCKET_BITS: u32 = 14;
const BUCKETS: usize = 22;

const _: () = assert!(Api::ALL.len() <= APIS_MAX as usize);
const _: () = assert!(kafka::Api::ALL[kafka::Api::ALL.len() - 1].key() < APIS_MAX as i16);

/// An API of either protocol: the native ones, then Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiIndex(u8);

impl ApiIndex {
    /// Returns the API that a native frame names, unless too little of it has arrived or the number is out of range.
    #[inline]
    pub const fn of_native(frame: &[u8]) -> Option<Self> {
        match *frame {
            [_, _, number @ 0..APIS_MAX, 0, ..] => Some(Self(number)),
            _ => None,
        }
    }

    /// Returns the API that a Kafka frame names after its size prefix, under the same conditions.
    #[inline]
    pub const fn of_kafka(frame: &[u8]) -> Option<Self> {
        match *frame {
            [_, _, _, _, 0, key @ 0..APIS_MAX, ..] => Some(Self(APIS_MAX + key)),
            _ => None,
        }
    }

    /// Returns the names of the protocol and the API, if there is such an API.
    fn names(self) -> Option<(&'static str, &'static str)> {
        match self.0.checked_sub(APIS_MAX) {
            None => Some(("native", Api::from_number(self.0.into())?.name())),
            Some(key) => Some(("kafka", kafka::Api::from_key(key.into())?.name())),
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct ApiCounts {
    requests: u64,
    /// In nanoseconds, the waits of ten thousand consumers would overflow 64 bits within a month.
    latency_sum_ns: u128,
    buckets: [u64; BUCKETS],
}

/// The traffic of one shard since it started. Owned by the shard and local to its core.
#[derive(Debug)]
pub struct TrafficCounters {
    apis: Box<[ApiCounts]>,
    bytes: TrafficBytes,
    failed_produces: u64,
    /// The topics that have had traffic, ordered by their ID as a number, which is cheap to compare.
    topics: Vec<(u128, TrafficBytes)>,
    /// The position of the topic that was counted last.
    latest: usize,
}

impl Default for TrafficCounters {
    fn default() -> Self {
        let apis = vec![ApiCounts::default(); 2 * usize::from(APIS_MAX)].into();
        Self { apis, bytes: TrafficBytes::default(), failed_produces: 0, topics: Vec::new(), latest: 0 }
    }
}

impl TrafficCounters {
    /// Counts a request.
    #[inline]
    pub fn handle_request(&mut self, api: ApiIndex) {
        self.apis[usize::from(api.0)].requests += 1;
    }

    /// Records that the response to a request that `arrived` then is being sent.
    #[inline]
    pub fn handle_response(&mut self, now: Mono, api: ApiIndex, arrived: Mono) {
        let (nanos, counts) = (now.0.saturating_sub(arrived.0), &mut self.apis[usize::from(api.0)]);
        let bucket = u64::BITS - (nanos >> FIRST_BUCKET_BITS).leading_zeros();
        counts.buckets[(bucket as usize).min(BUCKETS - 1)] += 1;
        counts.latency_sum_ns += u128::from(nanos);
    }

    /// Counts a produce request of which at least one batch was not acknowledged.
    pub fn handle_failed_produce(&mut self) {
        self.failed_produces += 1;
    }

    /// Counts a batch that was accepted from a producer. `exists` tells which topics still need their counts.
    #[inline]
    pub fn handle_produced(
        &mut self,
        topic: TopicId,
        bytes: usize,
        uncompressed: usize,
        exists: impl Fn(TopicId) -> bool,
    ) {
        self.add(
            topic,
            &TrafficBytes { produced: bytes as u64, uncompressed: uncompressed as u64, fetched: 0 },
            exists,
        );
    }

    /// Counts batches that are sent to a consumer. `exists` tells which topics still need their counts.
    #[inline]
    pub fn handle_fetched(&mut self, topic: TopicId, bytes: usize, exists: impl Fn(TopicId) -> bool) {
        if bytes > 0 {
            self.add(topic, &TrafficBytes { produced: 0, uncompressed: 0, fetched: bytes as u64 }, exists);
        }
    }

    #[inline]
    fn add(&mut self, topic: TopicId, bytes: &TrafficBytes, exists: impl Fn(TopicId) -> bool) {
        let key = u128::from_le_bytes(topic.0);
        if self.topics.get(self.latest).is_none_or(|&(latest, _)| latest != key) {
            let found = self.topics.binary_search_by_key(&key, |&(key, _)| key);
            self.latest = found.unwrap_or_else(|_| self.insert(key, &exists));
        }
        self.topics[self.latest].1.add(bytes);
        self.bytes.add(bytes);
    }

    /// Adds a topic and returns its position. Deleted topics are dropped before the table grows.
    #[cold]
    fn insert(&mut self, key: u128, exists: &dyn Fn(TopicId) -> bool) -> usize {
        if self.topics.len() == self.topics.capacity() {
            self.topics.retain(|(key, _)| exists(TopicId(key.to_le_bytes())));
            self.topics.reserve(self.topics.len());
        }
        let position = self.topics.partition_point(|&(other, _)| other < key);
        self.topics.insert(position, (key, TrafficBytes::default()));
        position
    }

    /// Returns the totals, and `with_details` the APIs and topics too.
    pub fn report(&self, node: NodeId, stages: &Stages, with_details: bool) -> Traffic {
        let totals = Traffic {
            node,
            produce_latency: stages.report_total(),
            bytes: self.bytes.clone(),
            failed_produces: self.failed_produces,
            ..Traffic::default()
        };
        if !with_details {
            return totals;
        }
        let used = (0..=u8::MAX).zip(&self.apis).filter(|(_, counts)| counts.requests > 0);
        Traffic {
            apis: used.filter_map(|(index, counts)| counts.report(ApiIndex(index))).collect(),
            topics: self
                .topics
                .iter()
                .map(|(key, bytes)| (TopicId(key.to_le_bytes()), bytes.clone()))
                .collect(),
            ..totals
        }
    }
}

impl ApiCounts {
    fn report(&self, api: ApiIndex) -> Option<ApiTraffic> {
        let (protocol, api) = api.names()?;
        let bounds =
            (FIRST_BUCKET_BITS..).map(|bits| (1_u64 << bits) - 1).take(BUCKETS - 1).chain([u64::MAX]);
        let buckets = bounds.zip(self.buckets).filter(|&(_, count)| count > 0);
        let buckets: Vec<_> = buckets.map(|(upto_ns, count)| LatencyBucket { upto_ns, count }).collect();
        let longest_ns = buckets.last().map_or(0, |bucket| bucket.upto_ns);
        Some(ApiTraffic {
            protocol: protocol.to_owned(),
            api: api.to_owned(),
            requests: self.requests,
            latency: StageLatency { stage: "total".to_owned(), longest_ns, buckets },
            latency_sum_us: u64::try_from(self.latency_sum_ns / 1_000).unwrap_or(u64::MAX),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_are_in_the_first_bucket_that_holds_them_and_unknown_apis_are_not_reported() {
        let mut counters = TrafficCounters::default();
        let fetch = ApiIndex::of_kafka(&[0, 0, 0, 9, 0, 1]).unwrap();
        for nanos in [0, (1 << 14) - 1, 1 << 14, (1 << 34) - 1, 1 << 34, 1 << 50] {
            counters.handle_request(fetch);
            counters.handle_response(Mono(7 + nanos), fetch, Mono(7));
        }
        counters.handle_request(ApiIndex::of_native(&[0, 0, APIS_MAX - 1, 0]).unwrap());
        assert_eq!([ApiIndex::of_native(&[0, 0, 9, 1]), ApiIndex::of_kafka(&[0, 0, 0, 9, 0])], [None; 2]);
        let apis = counters.report(NodeId(1), &Stages::default(), true).apis;
        let [api] = &apis[..] else { panic!("{apis:?}") };
        assert_eq!((api.protocol.as_str(), api.api.as_str(), api.requests), ("kafka", "Fetch", 6));
        let buckets: Vec<_> =
            api.latency.buckets.iter().map(|bucket| (bucket.upto_ns, bucket.count)).collect();
        assert_eq!(buckets, [((1 << 14) - 1, 2), ((1 << 15) - 1, 1), ((1 << 34) - 1, 1), (u64::MAX, 2)]);
    }

    #[test]
    fn deleted_topics_take_no_room_and_stay_in_the_totals() {
        let (mut counters, kept) = (TrafficCounters::default(), TopicId([100; 16]));
        for number in 0..=u8::MAX {
            counters.handle_produced(kept, 1, 3, |id| id == kept);
            counters.handle_fetched(TopicId([number; 16]), 2, |id| id == kept);
        }
        let traffic = counters.report(NodeId(1), &Stages::default(), true);
        assert_eq!(traffic.bytes, TrafficBytes { produced: 256, uncompressed: 768, fetched: 512 });
        assert!(traffic.topics.contains(&(kept, TrafficBytes { fetched: 2, ..traffic.bytes })));
        assert!(traffic.topics.len() <= 8, "{:?}", traffic.topics);
    }
}
