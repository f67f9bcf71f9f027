//! Decides what is sent when: records become due, accumulate into requests, and wait for in-flight capacity. Uses no IO or clock.
//!
//! A [`Stream`] is one producer's records for one partition. Records are kept as drafts until their request is sent; only then are they
//! serialized, through one buffer shared by all requests.

mod load;
mod schedule;
mod writer;

use std::collections::VecDeque;

use ringmain_wire::ids::TimestampMs;

use crate::clock::nanoseconds;
use crate::scenario::Scenario;
use crate::target::{Partition, Records};
pub(crate) use load::{Load, ThrottleRate};
pub use schedule::Arrivals;
pub(crate) use schedule::Schedule;
use writer::Writer;

/// Maximum records waiting to be sent, over all streams. Beyond this the schedule is held back, and the delay counts as latency.
const PENDING_RECORDS_MAX: usize = 1 << 20;

/// Where a producer's records for one partition go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) partition: Partition,
    /// The connection's index in the client loop.
    pub(crate) link: usize,
}

/// All producers of a run.
#[derive(Debug)]
pub(crate) struct Traffic {
    producers: Vec<Producer>,
    streams: Vec<Stream>,
    writer: Writer,
    topics: u32,
    partitions: u32,
    /// Records generated so far. Selects topics round-robin when keys determine the partition.
    drawn: u64,
    gathered: usize,
    /// Streams whose records are lingering, ordered by deadline.
    lingering: VecDeque<Lingering>,
    closed: bool,
    outstanding_requests_max: u32,
    batch_records: usize,
    linger: u64,
}

#[derive(Debug)]
struct Producer {
    /// The half-open range of the producer's streams.
    streams: (usize, usize),
    /// Requests sent so far. Selects streams round-robin for records without keys.
    turn: usize,
    pending: u32,
    /// Streams with records ready to send, oldest first.
    ready: VecDeque<usize>,
}

/// One producer's records for one partition.
#[derive(Debug)]
struct Stream {
    producer: usize,
    route: Route,
    gathered: VecDeque<Draft>,
    next_sequence: u64,
    waits_for: WaitsFor,
    /// Requests sent so far. Used to detect a linger deadline that was set for records already sent.
    departures: u64,
}

/// What a stream's pending records are waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WaitsFor {
    /// There are no records, or a closed loop has not filled its request yet.
    Nothing,
    /// More records for the same request, up to the linger time.
    Others,
    /// A free slot among the producer's outstanding requests.
    Room,
}

/// A record that has not been serialized yet.
#[derive(Clone, Copy, Debug)]
struct Draft {
    due: u64,
    key: Option<u64>,
    value_bytes: u32,
}

#[derive(Clone, Copy, Debug)]
struct Lingering {
    until: u64,
    stream: usize,
    departures: u64,
}

/// A request that is ready to be sent.
#[derive(Debug)]
pub(crate) struct Request<'a> {
    pub(crate) route: Route,
    pub(crate) records: &'a Records,
    pub(crate) sent: Sent,
}

/// The state needed to process a request's response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sent {
    pub(crate) producer: usize,
    pub(crate) stream: usize,
    pub(crate) first_sequence: u64,
    /// Bytes of keys and values.
    pub(crate) payload_bytes: u64,
    /// When each record was due.
    pub(crate) dues: Vec<u64>,
}

impl Traffic {
    /// Creates the producers of `scenario`. `routes` holds each producer's destinations; with keys, that is every partition, ordered by
    /// topic and index. `run` identifies this run's records.
    pub(crate) fn new(scenario: &Scenario, run: u64, routes: &[Vec<Route>]) -> Self {
        let load = scenario.load();
        let mut producers = Vec::with_capacity(routes.len());
        let mut streams = Vec::new();
        for (producer, routes) in routes.iter().enumerate() {
            assert!(!routes.is_empty(), "a producer has somewhere to write to");
            let first = streams.len();
            streams.extend(routes.iter().map(|&route| Stream::new(producer, route)));
            let streams = (first, streams.len());
            producers.push(Producer { streams, turn: 0, pending: 0, ready: VecDeque::new() });
        }
        Self {
            producers,
            streams,
            writer: Writer::new(scenario, run),
            topics: scenario.topics,
            partitions: scenario.partitions,
            drawn: 0,
            gathered: 0,
            lingering: VecDeque::new(),
            closed: load.pace == ThrottleRate::ClosedLoop,
            outstanding_requests_max: load.outstanding_per_producer,
            batch_records: load.batch_records as usize,
            linger: nanoseconds(load.linger),
        }
    }

    /// Returns the number of producers.
    pub(crate) fn producers(&self) -> usize {
        self.producers.len()
    }

    /// Returns the number of streams.
    pub(crate) fn streams(&self) -> usize {
        self.streams.len()
    }

    /// Returns the partitions that are written through connection `link`.
    pub(crate) fn partitions_of(&self, link: usize) -> impl Iterator<Item = Partition> {
        let routes = self.streams.iter().map(|stream| stream.route);
        routes.filter(move |route| route.link == link).map(|route| route.partition)
    }

    /// Bytes of each record's key; 0 without keys.
    pub(crate) fn key_bytes(&self) -> u64 {
        self.writer.key_bytes()
    }

    /// Returns whether another due record can be accepted.
    pub(crate) fn has_room(&self) -> bool {
        self.gathered < PENDING_RECORDS_MAX
    }

    /// Returns the number of due records that have not been sent yet.
    pub(crate) fn gathered(&self) -> usize {
        self.gathered
    }

    /// Returns the due times of the records that have not been sent yet.
    pub(crate) fn gathered_dues(&self) -> impl Iterator<Item = u64> {
        self.streams.iter().flat_map(|stream| &stream.gathered).map(|draft| draft.due)
    }

    /// Handles a record of `producer` that became due.
    pub(crate) fn handle_due(&mut self, producer: usize, due: u64, now: u64) {
        let stream = self.draw(producer, due);
        self.settle(stream, now);
    }

    /// Handles a response, which frees one of the producer's in-flight slots.
    pub(crate) fn handle_responded(&mut self, producer: usize) {
        self.producers[producer].pending -= 1;
    }

    /// Returns the next linger deadline.
    pub(crate) fn next_linger(&self) -> Option<u64> {
        self.lingering.front().map(|lingering| lingering.until)
    }

    /// Marks the next stream whose linger time has expired as ready, and returns its producer.
    pub(crate) fn poll_lingered(&mut self, now: u64) -> Option<usize> {
        while let Some(lingering) = self.lingering.pop_front_if(|lingering| lingering.until <= now) {
            let stream = &self.streams[lingering.stream];
            if stream.departures == lingering.departures && stream.waits_for == WaitsFor::Others {
                let producer = stream.producer;
                self.make_ready(lingering.stream);
                return Some(producer);
            }
        }
        None
    }

    /// Returns a producer's next request, if it has one and may send it. In a closed loop it always has one, made of records that are due
    /// now.
    pub(crate) fn poll_request(
        &mut self,
        producer: usize,
        now: u64,
        time: TimestampMs,
    ) -> Option<Request<'_>> {
        if self.producers[producer].pending >= self.outstanding_requests_max {
            return None;
        }
        while self.closed && self.producers[producer].ready.is_empty() {
            let stream = self.draw(producer, now);
            self.settle(stream, now);
        }
        let stream = self.producers[producer].ready.pop_front()?;
        Some(self.depart(stream, now, time))
    }

    /// Generates a record and returns the index of its stream.
    fn draw(&mut self, producer: usize, due: u64) -> usize {
        let (key, value_bytes) = self.writer.draw(producer);
        let Producer { streams: (first, end), turn, .. } = self.producers[producer];
        let stream_offset = match key {
            Some(key) => {
                let topic = (self.drawn % u64::from(self.topics)) as usize;
                topic * self.partitions as usize + self.writer.partition_of(key, self.partitions)
            }
            None => turn % (end - first),
        };
        self.drawn += 1;
        self.gathered += 1;
        self.streams[first + stream_offset].gathered.push_back(Draft { due, key, value_bytes });
        first + stream_offset
    }

    /// Marks a stream's records as ready to send, or starts their linger time.
    fn settle(&mut self, index: usize, now: u64) {
        let stream = &mut self.streams[index];
        let count = stream.gathered.len();
        if stream.waits_for == WaitsFor::Room || count == 0 {
            return;
        }
        if count >= self.batch_records || (self.linger == 0 && !self.closed) {
            self.make_ready(index);
        } else if stream.waits_for == WaitsFor::Nothing && !self.closed {
            stream.waits_for = WaitsFor::Others;
            let departures = stream.departures;
            self.lingering.push_back(Lingering { until: now + self.linger, stream: index, departures });
        }
    }

    fn make_ready(&mut self, index: usize) {
        let stream = &mut self.streams[index];
        stream.waits_for = WaitsFor::Room;
        self.producers[stream.producer].ready.push_back(index);
    }

    fn depart(&mut self, index: usize, now: u64, time: TimestampMs) -> Request<'_> {
        let stream = &mut self.streams[index];
        let count = stream.gathered.len().min(self.batch_records);
        let (producer, route, first_sequence) = (stream.producer, stream.route, stream.next_sequence);
        stream.waits_for = WaitsFor::Nothing;
        stream.departures += 1;
        stream.next_sequence += count as u64;
        let stream_number = u32::try_from(index).expect("streams are bounded");
        self.writer.begin(stream_number, first_sequence, time);
        let mut dues = Vec::with_capacity(count);
        for draft in stream.gathered.drain(..count) {
            // In a closed loop a record is due when it can be sent, however long its batch took to fill.
            let due = if self.closed { now } else { draft.due };
            self.writer.write(&Draft { due, ..draft });
            dues.push(due);
        }
        self.gathered -= count;
        self.producers[producer].turn += 1;
        self.producers[producer].pending += 1;
        self.settle(index, now);
        let records = self.writer.records();
        let payload_bytes = records.payload_bytes() as u64;
        let sent = Sent { producer, stream: index, first_sequence, payload_bytes, dues };
        Request { route, records, sent }
    }
}

impl Stream {
    fn new(producer: usize, route: Route) -> Self {
        Self {
            producer,
            route,
            gathered: VecDeque::new(),
            next_sequence: 0,
            waits_for: WaitsFor::Nothing,
            departures: 0,
        }
    }
}

#[cfg(test)]
mod tests;
