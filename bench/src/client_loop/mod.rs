//! The single client used for all measurements: one thread, N non-blocking connections, open or closed loop.
//!
//! A target's `Producer` and `Consumer` decide what is sent, and `Traffic` decides when. Latencies are recorded here, so that the bare echo
//! and every broker are driven and measured by the same code.

mod connection;
mod error;
mod pipe;
mod processing;
mod pulses;
mod reconnect;
mod stop;

use std::io;
use std::num::NonZeroU64;
use std::os::fd::OwnedFd;
use std::time::Duration;

use ringmain_wire::ids::TimestampMs;
use rustix::event::epoll;

use crate::clock::{self, Stopwatch, nanoseconds};
use crate::events;
use crate::ledger::{Ledger, Reader};
use crate::stamp::Stamp;
use crate::target::{Leaders, Link, Producer};
use crate::traffic::{Load, Schedule, ThrottleRate, Traffic};
pub(crate) use connection::{Begins, ConsumerLink};
use connection::{Connection, Role, take_responded};
pub use error::LoopError;
use processing::Working;
use pulses::Pulses;
use reconnect::Reconnector;
pub use stop::Stop;

/// Events taken from the kernel at once.
const EVENTS_PER_WAIT: usize = 256;
/// Records taken from the schedule before checking for responses again, so that a late client still reads from its target.
const DUE_PER_ITERATION: usize = 256;
/// How often a run that is blocked in the kernel checks for a stop request.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often the loop checks for re-established connections.
const RECONNECT_CHECK_INTERVAL: Duration = Duration::from_millis(1);
/// Once everything is acknowledged, a reader that receives nothing for this many nanoseconds is considered finished.
const GIVEN_UP_AFTER: u64 = 3_000_000_000;
/// The maximum time that a stopped run waits for the last responses.
const STOPPED_DRAIN_MAX: Duration = Duration::from_secs(1);

/// The participants of a run.
pub(crate) struct Cast {
    /// The id stamped on the run's records.
    pub(crate) run: u64,
    /// Producer connections, in the order in which [`Traffic`] numbers them. Those that it never selects stay idle.
    pub(crate) producers: Vec<Link<dyn Producer>>,
    /// Consumer connections, in any order.
    pub(crate) consumers: Vec<ConsumerLink>,
    /// The role of each reader that consumers read for.
    pub(crate) readers: Vec<ReaderRole>,
    /// Reconnects to the current leaders when a connection is lost. With `None`, a lost connection ends the run.
    pub(crate) leaders: Option<Box<dyn Leaders>>,
}

/// The role of a reader in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReaderRole {
    /// When the reader's consumers start.
    pub(crate) begins: Begins,
    /// Whether the latency and count of this reader's records are measured.
    pub(crate) measured: bool,
    /// Whether the run waits for this reader to find all acknowledged records.
    pub(crate) awaited: bool,
}

/// The result of a run.
pub(crate) struct Outcome {
    pub(crate) ledger: Ledger,
    /// The results of the readers, in the order of their roles.
    pub(crate) readers: Vec<ReaderOutcome>,
}

/// What one reader found.
pub(crate) struct ReaderOutcome {
    pub(crate) reader: Reader,
    /// Whether the reader was expected to find all acknowledged records.
    pub(crate) awaited: bool,
    /// Whether the reader started at all.
    pub(crate) began: bool,
    /// Whether records were still arriving shortly before the end. If so, the records it did not reach may well exist.
    pub(crate) was_reading: bool,
    /// For a reader that started late: the nanoseconds and bytes until it had read everything that existed at its start.
    pub(crate) caught_up: Option<(u64, u64)>,
    /// For a reader that started after the traffic: the nanoseconds and bytes until its last record.
    pub(crate) read_back: Option<(u64, u64)>,
}

/// A progress report of a running benchmark.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Pulse {
    /// Seconds since the run began, warm-up included.
    pub elapsed: f64,
    /// Planned duration in seconds, warm-up included.
    pub planned: f64,
    /// Records acknowledged so far.
    pub acknowledged_records: u64,
    /// Records acknowledged within the last second.
    pub records_per_second: f64,
    /// Median from due to acknowledged so far, in microseconds.
    pub p50_us: Option<f64>,
    /// 99th percentile from due to acknowledged so far, in microseconds.
    pub p99_us: Option<f64>,
}

/// Drives `cast` at the rate of `load` and accounts for every record. A stop request ends the measured window early. `pulse` receives a
/// progress report once per second.
///
/// # Errors
/// Returns an error if a system call fails, the target closes a connection that cannot be re-established, a response is invalid, or a
/// consumer receives an unexpected record.
///
/// # Panics
/// Panics if there are no producers, the measured window is empty, or the rate is 0.
pub(crate) fn run(
    cast: Cast,
    traffic: Traffic,
    load: &Load,
    stop: &Stop,
    pulse: Option<&mut dyn FnMut(Pulse)>,
) -> Result<Outcome, LoopError> {
    assert!(!cast.producers.is_empty(), "a load needs a connection");
    assert!(!load.measured.is_zero(), "a load needs a measured window");
    let mut client = Client::new(cast, traffic, load, stop)
        .map_err(|error| LoopError::Io { during: "preparing the connections", error })?;
    client.run(pulse)?;
    Ok(client.finish())
}

struct Client<'a> {
    run: u64,
    stop: &'a Stop,
    connections: Vec<Connection>,
    reconnector: Option<Reconnector>,
    poller: OwnedFd,
    traffic: Traffic,
    schedule: Option<Schedule>,
    /// The producer that gets the next scheduled record.
    next_producer: usize,
    /// The time since which there has been capacity for scheduled records.
    free_since: u64,
    ledger: Ledger,
    readers: Vec<ReaderState>,
    working: Option<Working>,
    began: Stopwatch,
    /// No record is due at or after this time, in nanoseconds since `began`.
    ends: u64,
    /// The time after which the run waits for nothing more.
    drained: u64,
}

struct ReaderState {
    part: ReaderRole,
    reader: Reader,
    /// When the reader started, once it has.
    began: Option<u64>,
    latest: u64,
    bytes: u64,
    caught_up: Option<(u64, u64)>,
}

impl<'a> Client<'a> {
    fn new(cast: Cast, traffic: Traffic, load: &Load, stop: &'a Stop) -> io::Result<Self> {
        // The default slack of 50 µs would be added to every due time.
        rustix::thread::set_current_timer_slack(NonZeroU64::new(1))?;
        let keeps_requests = cast.leaders.is_some();
        let producers = cast.producers.into_iter().map(|link| Connection::producer(link, keeps_requests));
        let consumers = cast.consumers.into_iter().map(Connection::consumer);
        let connections = producers.chain(consumers).collect::<io::Result<Vec<Connection>>>()?;
        let poller = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        for (index, connection) in connections.iter().enumerate() {
            let data = epoll::EventData::new_u64(index as u64);
            epoll::add(&poller, &connection.pipe, data, epoll::EventFlags::IN)?;
        }
        let schedule = match load.pace {
            ThrottleRate::OpenLoop { records_per_second, arrivals, seed } => {
                Some(Schedule::new(records_per_second, arrivals, seed))
            }
            ThrottleRate::ClosedLoop => None,
        };
        let measured_from = nanoseconds(load.warm_up);
        let ends = measured_from + nanoseconds(load.measured);
        let streams = traffic.streams();
        let readers = cast.readers.into_iter().map(|part| ReaderState::new(part, streams)).collect();
        Ok(Self {
            run: cast.run,
            stop,
            connections,
            reconnector: cast.leaders.map(Reconnector::start).transpose()?,
            poller,
            traffic,
            schedule,
            next_producer: 0,
            free_since: 0,
            ledger: Ledger::new(streams, measured_from, ends),
            readers,
            working: load.consumer_rate.map(Working::new),
            began: Stopwatch::start(),
            ends,
            drained: ends + nanoseconds(load.drain),
        })
    }

    fn run(&mut self, pulse: Option<&mut dyn FnMut(Pulse)>) -> Result<(), LoopError> {
        let mut events = Vec::with_capacity(EVENTS_PER_WAIT);
        let mut pulses = pulse.map(|pulse| Pulses::new(self.ends, pulse));
        self.start_consumers()?;
        if self.schedule.is_none() {
            for producer in 0..self.traffic.producers() {
                self.send_requests(producer)?;
            }
        }
        loop {
            let now = self.now();
            if self.stop.is_requested() && now + nanoseconds(STOPPED_DRAIN_MAX) < self.drained {
                self.end_at(now);
            }
            self.resume_connections()?;
            self.start_consumers()?;
            let wake = self.send_due()?.min(self.send_worked_off()?);
            let now = self.now();
            if now >= self.ends && (now >= self.drained || self.is_complete()) {
                return Ok(());
            }
            if let Some(pulses) = &mut pulses {
                pulses.poll(now, &self.ledger);
            }
            self.wait(wake.saturating_sub(now), &mut events)?;
            self.ledger.handle_idle(now, self.now());
            for event in events.drain(..) {
                let (index, flags) = (event.data.u64() as usize, event.flags);
                if flags.contains(epoll::EventFlags::OUT) {
                    self.flush(index)?;
                }
                if flags.intersects(epoll::EventFlags::IN | epoll::EventFlags::HUP | epoll::EventFlags::ERR) {
                    self.receive(index)?;
                }
            }
        }
    }

    fn finish(mut self) -> Outcome {
        let now = self.now();
        for connection in &self.connections {
            connection.pending().for_each(|sent| self.ledger.handle_no_response(&sent.dues, now));
            if let Some(outage) = connection.open_outage(now) {
                self.ledger.handle_outage(outage);
            }
        }
        // Without a schedule, an unsent record was never due.
        if let Some(schedule) = self.schedule {
            let unsent = self.traffic.gathered_dues().chain(schedule.remaining(self.ends));
            unsent.for_each(|due| self.ledger.handle_unsent(due, now));
        }
        let measured = self.readers.iter().filter(|state| state.part.measured).count();
        self.ledger.handle_unread(measured as u64, now);
        let readers = self.readers.into_iter().map(|state| state.finish(now)).collect();
        Outcome { ledger: self.ledger, readers }
    }

    fn end_at(&mut self, now: u64) {
        self.ends = self.ends.min(now);
        self.drained = now + nanoseconds(STOPPED_DRAIN_MAX);
        self.ledger.cut_window(now);
    }

    /// Returns whether every request has a response and every awaited reader has found all acknowledged records.
    fn is_complete(&self) -> bool {
        let now = self.now();
        self.has_all_responses()
            && self.readers.iter().all(|state| !state.part.awaited || state.is_done(&self.ledger, now))
    }

    fn has_all_responses(&self) -> bool {
        self.ledger.pending() == 0 && (self.schedule.is_none() || self.traffic.gathered() == 0)
    }

    /// Starts the consumers whose start time has come.
    fn start_consumers(&mut self) -> Result<(), LoopError> {
        let now = self.now();
        let after_traffic = now >= self.ends && self.has_all_responses();
        for index in 0..self.readers.len() {
            let state = &mut self.readers[index];
            let begins = match state.part.begins {
                Begins::At(at) => now >= at,
                Begins::AfterTraffic => after_traffic,
            };
            if state.began.is_some() || !begins {
                continue;
            }
            (state.began, state.latest) = (Some(now), now);
            for connection_index in 0..self.connections.len() {
                let connection = &mut self.connections[connection_index];
                if let Role::Consuming { protocol, reader } = &mut connection.role
                    && *reader == index
                {
                    protocol.start(&mut connection.pipe.outgoing);
                    self.flush(connection_index)?;
                }
            }
        }
        Ok(())
    }

    /// Sends every scheduled record that is due. Returns when to call again.
    fn send_due(&mut self) -> Result<u64, LoopError> {
        while let Some(producer) = self.traffic.poll_lingered(self.now()) {
            self.send_requests(producer)?;
        }
        let linger = self.traffic.next_linger().unwrap_or(u64::MAX);
        let mut next = if self.now() < self.ends { self.ends } else { self.drained };
        for _ in 0..DUE_PER_ITERATION {
            let now = self.began.nanoseconds();
            let Some(schedule) = &mut self.schedule else { break };
            if !self.traffic.has_room() {
                self.free_since = now;
                break;
            }
            let Some(due) = schedule.take_due(now, self.ends) else {
                let due = schedule.next_due();
                if due < self.ends {
                    next = due;
                }
                break;
            };
            let producer = self.next_producer;
            self.next_producer = (producer + 1) % self.traffic.producers();
            self.ledger.handle_due(due, now, self.free_since);
            self.traffic.handle_due(producer, due, now);
            self.send_requests(producer)?;
            next = due;
        }
        Ok(next.min(linger))
    }

    /// Lets consumers that have finished processing their records fetch more. Returns when to call again.
    fn send_worked_off(&mut self) -> Result<u64, LoopError> {
        let now = if self.now() < self.ends { self.now() } else { u64::MAX };
        while let Some(index) = self.working.as_mut().and_then(|working| working.poll_done(now)) {
            self.flush(index)?;
        }
        Ok(self.working.as_ref().and_then(Working::deadline).unwrap_or(u64::MAX))
    }

    /// Sends the requests that a producer has ready and is allowed to send.
    fn send_requests(&mut self, producer: usize) -> Result<(), LoopError> {
        let mut filled = None;
        loop {
            let now = self.now();
            // After the end, a closed loop sends nothing new, but records already batched from a schedule are still sent.
            if self.schedule.is_none() && now >= self.ends {
                break;
            }
            let time = TimestampMs(clock::unix_milliseconds());
            let Some(request) = self.traffic.poll_request(producer, now, time) else { break };
            let link = request.route.link;
            let connection = &mut self.connections[link];
            let Role::Producing(producing) = &mut connection.role else {
                unreachable!("traffic names connections of producers")
            };
            producing.send(request, &mut connection.pipe.outgoing);
            self.ledger.handle_sent();
            if let Some(other) = filled.replace(link).filter(|&other| other != link) {
                self.flush(other)?;
            }
        }
        filled.map_or(Ok(()), |link| self.flush(link))
    }

    /// Sends as much as the socket accepts, and registers for writability if anything is left.
    fn flush(&mut self, index: usize) -> Result<(), LoopError> {
        let connection = &mut self.connections[index];
        if connection.is_lost {
            return Ok(());
        }
        let watch = match connection.pipe.flush() {
            Ok(is_sent) => !is_sent,
            Err(error) => {
                return self.handle_lost(index, LoopError::Io { during: "sending requests", error });
            }
        };
        if watch != connection.watches_writable {
            connection.watches_writable = watch;
            let mut flags = epoll::EventFlags::IN;
            flags.set(epoll::EventFlags::OUT, watch);
            epoll::modify(&self.poller, &connection.pipe, epoll::EventData::new_u64(index as u64), flags)
                .map_err(|error| LoopError::Io { during: "watching a connection", error: error.into() })?;
        }
        Ok(())
    }

    /// Reads everything that has arrived, including buffered data that the poller would not report again.
    fn receive(&mut self, index: usize) -> Result<(), LoopError> {
        self.receive_once(index)?;
        while self.connections[index].pipe.holds_more() && !self.connections[index].is_lost {
            self.receive_once(index)?;
        }
        Ok(())
    }

    fn receive_once(&mut self, index: usize) -> Result<(), LoopError> {
        let connection = &mut self.connections[index];
        if connection.is_lost {
            return Ok(());
        }
        let lost = match connection.pipe.fill() {
            Ok(None) => return Ok(()),
            Ok(Some(0)) => LoopError::Closed { connection: index, pending: connection.pending().count() },
            Err(error) => LoopError::Io { during: "receiving answers", error },
            Ok(Some(_)) => {
                let received = match &connection.role {
                    Role::Producing(_) => self.receive_responses(index),
                    Role::Consuming { .. } => self.receive_records(index),
                };
                match received {
                    Err(LoopError::Protocol(error)) if error.has_moved() => LoopError::Protocol(error),
                    received => return received,
                }
            }
        };
        self.handle_lost(index, lost)
    }

    fn receive_responses(&mut self, index: usize) -> Result<(), LoopError> {
        let now = self.now();
        let connection = &mut self.connections[index];
        let Role::Producing(producing) = &mut connection.role else { return Ok(()) };
        let (protocol, waiting) = producing.parts();
        let (ledger, traffic) = (&mut self.ledger, &mut self.traffic);
        let acknowledged = ledger.acknowledged;
        // Nearly always one producer, because producers never share a connection.
        let mut responded = None;
        let taken = connection.pipe.take_messages(|bytes, out| {
            let found = protocol.parse(bytes, out)?;
            if let Some(response) = found.response {
                let sent = take_responded(waiting, response.request);
                let sent = sent.ok_or(LoopError::Unsolicited { connection: index })?;
                ledger.handle_responded(&sent, now, response.refused);
                traffic.handle_responded(sent.producer);
                responded = Some(sent.producer);
            }
            Ok::<_, LoopError>(found.length)
        });
        if ledger.acknowledged > acknowledged
            && let Some(outage) = connection.handle_acknowledged(now)
        {
            ledger.handle_outage(outage);
        }
        taken?;
        if let Some(producer) = responded {
            self.send_requests(producer)?;
        }
        self.flush(index)
    }

    fn receive_records(&mut self, index: usize) -> Result<(), LoopError> {
        let now = self.now();
        let connection = &mut self.connections[index];
        let Role::Consuming { protocol, reader } = &mut connection.role else { return Ok(()) };
        let (state, ledger, run) = (&mut self.readers[*reader], &mut self.ledger, self.run);
        let (key_bytes, consumer, mut done) = (self.traffic.key_bytes(), connection.consumer, None);
        let mut working = self.working.as_mut().filter(|_| state.part.measured);
        connection.pipe.take_messages(|bytes, out| {
            let mut foreign = None;
            let taken = protocol.parse(bytes, out, &mut |partition, value| {
                done = working.as_mut().map(|working| working.handle_record(now, consumer));
                let stamp = Stamp::read(value).filter(|stamp| stamp.run == run);
                if !stamp.is_some_and(|stamp| state.handle_record(&stamp, key_bytes, (now, done), ledger)) {
                    foreign = Some(((partition.topic, partition.index), value.len()));
                }
            })?;
            match foreign {
                Some((partition, value_bytes)) => Err(LoopError::Foreign { partition, value_bytes }),
                None => Ok(taken),
            }
        })?;
        if let Some((working, done)) = working.zip(done) {
            working.hold(done, index);
            return Ok(());
        }
        self.flush(index)
    }

    fn wait(&self, nanoseconds: u64, events: &mut Vec<epoll::Event>) -> Result<(), LoopError> {
        let is_searching = self.reconnector.as_ref().is_some_and(Reconnector::is_searching);
        let longest = if is_searching { RECONNECT_CHECK_INTERVAL } else { STOP_CHECK_INTERVAL };
        let wait = Duration::from_nanos(nanoseconds).min(longest);
        events::wait(&self.poller, events, Some(wait))
            .map_err(|error| LoopError::Io { during: "waiting for answers", error: error.into() })
    }

    fn now(&self) -> u64 {
        self.began.nanoseconds()
    }
}

impl ReaderState {
    fn new(part: ReaderRole, streams: usize) -> Self {
        Self { part, reader: Reader::new(streams), began: None, latest: 0, bytes: 0, caught_up: None }
    }

    /// Accounts for a consumed record. Returns `false` if the run has no such stream.
    fn handle_record(
        &mut self,
        stamp: &Stamp,
        key_bytes: u64,
        (now, done): (u64, Option<u64>),
        ledger: &mut Ledger,
    ) -> bool {
        let bytes = key_bytes + u64::from(stamp.value_bytes);
        self.latest = now;
        self.bytes += bytes;
        let began = self.began.unwrap_or(now);
        if self.caught_up.is_none() && stamp.due >= began {
            self.caught_up = Some((now - began, self.bytes));
        }
        if self.part.measured {
            match done {
                None => ledger.handle_consumed(stamp.due, now, bytes),
                Some(done) => ledger.handle_processed(stamp.due, (now, done), bytes),
            }
        }
        self.reader.handle_record(stamp.stream, stamp.sequence)
    }

    /// Returns whether the reader has found everything, or has stopped receiving records.
    fn is_done(&self, ledger: &Ledger, now: u64) -> bool {
        self.began.is_some() && (self.has_found(ledger) || now - self.latest > GIVEN_UP_AFTER)
    }

    fn has_found(&self, ledger: &Ledger) -> bool {
        // The exact check scans every stream, so compare the counts first.
        self.reader.found() >= ledger.acknowledged_records && {
            let verdict = self.reader.evaluate(&ledger.acknowledged_sequences);
            verdict.passed_over + verdict.not_reached == 0
        }
    }

    fn finish(self, now: u64) -> ReaderOutcome {
        /// Longer than any consumer waits for records that are available.
        const READING_NS: u64 = 1_000_000_000;
        let (awaited, began) = (self.part.awaited, self.began.is_some());
        let was_reading = now - self.latest < READING_NS;
        let read_back = self
            .began
            .filter(|&began| self.part.begins == Begins::AfterTraffic && self.latest > began)
            .map(|began| (self.latest - began, self.bytes));
        ReaderOutcome {
            reader: self.reader,
            awaited,
            began,
            was_reading,
            caught_up: self.caught_up,
            read_back,
        }
    }
}

#[cfg(test)]
mod tests;
