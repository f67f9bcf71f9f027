//! The one client that everything is measured with: one thread, N non-blocking connections, open or closed loop.
//!
//! What travels is the business of a target's `Producer` and `Consumer`, when it travels that of `Traffic`; how long it took
//! is booked here, so that the bare echo and every broker are driven, and charged, by the same code.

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
/// Records taken from the schedule before answers are looked for again: a client that is late still hears its target.
const DUE_PER_TURN: usize = 256;
/// How soon a run that waits for the kernel hears that it shall stop.
const STOP_LOOKED_AT_EVERY: Duration = Duration::from_millis(100);
/// How soon a connection is used that was made again.
const RECONNECTED_LOOKED_AT_EVERY: Duration = Duration::from_millis(1);
/// In nanoseconds: a reader that got nothing for so long, with everything acknowledged, gets nothing more.
const GIVEN_UP_AFTER: u64 = 3_000_000_000;
/// How long a stopped run waits for the last answers, at most.
const STOPPED_DRAIN_MAX: Duration = Duration::from_secs(1);

/// Everybody who takes part in a run.
pub(crate) struct Cast {
    /// Marks the run's records.
    pub(crate) run: u64,
    /// In the order in which [`Traffic`] counts them; those that it never names stay idle.
    pub(crate) producers: Vec<Link<dyn Producer>>,
    /// In any order.
    pub(crate) consumers: Vec<ConsumerLink>,
    /// For each reader that consumers read for.
    pub(crate) readers: Vec<ReaderPart>,
    /// Who finds the way again when a connection is lost; `None`: that ends the run.
    pub(crate) leaders: Option<Box<dyn Leaders>>,
}

/// What a reader is there for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReaderPart {
    /// When its consumers begin.
    pub(crate) begins: Begins,
    /// Whether its records are those whose latency and number is measured.
    pub(crate) measured: bool,
    /// Whether the run waits for it to find all that was acknowledged.
    pub(crate) awaited: bool,
}

/// What came of a run.
pub(crate) struct Outcome {
    pub(crate) ledger: Ledger,
    /// In the order of their parts.
    pub(crate) readers: Vec<ReaderOutcome>,
}

/// What one reader found.
pub(crate) struct ReaderOutcome {
    pub(crate) reader: Reader,
    /// Whether it was to find all that was acknowledged.
    pub(crate) awaited: bool,
    /// Whether its time came at all.
    pub(crate) began: bool,
    /// Whether records still came in shortly before the end: what it did not reach may well be there.
    pub(crate) was_reading: bool,
    /// For one that began behind the others: nanoseconds until it had all that was there when it began, and the bytes.
    pub(crate) caught_up: Option<(u64, u64)>,
    /// For one that began after the traffic: nanoseconds until the last record that it got, and the bytes.
    pub(crate) read_back: Option<(u64, u64)>,
}

/// What is told of a run while it goes on.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Pulse {
    /// Seconds since the run began, warm-up included.
    pub elapsed: f64,
    /// Seconds that it takes, warm-up included.
    pub planned: f64,
    /// Records acknowledged so far.
    pub acknowledged_records: u64,
    /// The same within the last second.
    pub records_per_second: f64,
    /// Median from due to acknowledged so far, in microseconds.
    pub p50_us: Option<f64>,
    /// 99th percentile from due to acknowledged so far, in microseconds.
    pub p99_us: Option<f64>,
}

/// Drives `cast` at the pace of `load` and books every record. A run that is told to stop ends its window there. `pulse`
/// hears of it once a second.
///
/// # Errors
/// A failing system call, a connection that the target closes and nobody can make again, an answer that cannot be understood, a
/// record that a consumer should not have got.
///
/// # Panics
/// Without producers, with an empty measured window, or with a pace of 0.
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
    /// The producer whose turn it is to have a record of the schedule.
    next_producer: usize,
    /// Since when the schedule's records could be taken in.
    free_since: u64,
    ledger: Ledger,
    readers: Vec<ReaderState>,
    working: Option<Working>,
    began: Stopwatch,
    /// No record is due at or after this, in nanoseconds since `began`.
    ends: u64,
    /// Nothing is waited for after this.
    drained: u64,
}

struct ReaderState {
    part: ReaderPart,
    reader: Reader,
    /// When it began to read, once it has.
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
            connection.unanswered().for_each(|sent| self.ledger.handle_unanswered(&sent.dues, now));
            if let Some(outage) = connection.open_outage(now) {
                self.ledger.handle_outage(outage);
            }
        }
        // Without a schedule a record that did not leave was never due.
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

    /// Whether everything has its answer, and everybody who is waited for has found what was acknowledged.
    fn is_complete(&self) -> bool {
        let now = self.now();
        self.has_all_responses()
            && self.readers.iter().all(|state| !state.part.awaited || state.is_done(&self.ledger, now))
    }

    fn has_all_responses(&self) -> bool {
        self.ledger.unanswered() == 0 && (self.schedule.is_none() || self.traffic.gathered() == 0)
    }

    /// Has consumers ask for records once their time has come.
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
            for place in 0..self.connections.len() {
                let connection = &mut self.connections[place];
                if let Role::Consuming { protocol, reader } = &mut connection.role
                    && *reader == index
                {
                    protocol.start(&mut connection.pipe.outgoing);
                    self.flush(place)?;
                }
            }
        }
        Ok(())
    }

    /// Sends every record of the schedule that is due; when to look again.
    fn send_due(&mut self) -> Result<u64, LoopError> {
        while let Some(producer) = self.traffic.poll_lingered(self.now()) {
            self.send_requests(producer)?;
        }
        let linger = self.traffic.next_linger().unwrap_or(u64::MAX);
        let mut next = if self.now() < self.ends { self.ends } else { self.drained };
        for _ in 0..DUE_PER_TURN {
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

    /// Has consumers ask for more that have worked off their records; when to look again.
    fn send_worked_off(&mut self) -> Result<u64, LoopError> {
        let now = if self.now() < self.ends { self.now() } else { u64::MAX };
        while let Some(index) = self.working.as_mut().and_then(|working| working.poll_done(now)) {
            self.flush(index)?;
        }
        Ok(self.working.as_ref().and_then(Working::deadline).unwrap_or(u64::MAX))
    }

    /// Sends the requests that a producer has and may send.
    fn send_requests(&mut self, producer: usize) -> Result<(), LoopError> {
        let mut filled = None;
        loop {
            let now = self.now();
            // After the end nothing new is due in a closed loop; what a schedule has gathered still leaves.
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

    /// Sends what the socket takes, and has the poller report room for the rest.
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
        if watch != connection.watches_room {
            connection.watches_room = watch;
            let mut flags = epoll::EventFlags::IN;
            flags.set(epoll::EventFlags::OUT, watch);
            epoll::modify(&self.poller, &connection.pipe, epoll::EventData::new_u64(index as u64), flags)
                .map_err(|error| LoopError::Io { during: "watching a connection", error: error.into() })?;
        }
        Ok(())
    }

    /// Takes all that has arrived and that the poller would not report again.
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
            Ok(Some(0)) => {
                LoopError::Closed { connection: index, unanswered: connection.unanswered().count() }
            }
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
        // Nearly always one: several producers never share a connection.
        let mut answered = None;
        let taken = connection.pipe.take_messages(|bytes, out| {
            let found = protocol.parse(bytes, out)?;
            if let Some(answer) = found.answer {
                let sent = take_responded(waiting, answer.request);
                let sent = sent.ok_or(LoopError::Unasked { connection: index })?;
                ledger.handle_responded(&sent, now, answer.refused);
                traffic.handle_responded(sent.producer);
                answered = Some(sent.producer);
            }
            Ok::<_, LoopError>(found.length)
        });
        if ledger.acknowledged > acknowledged
            && let Some(outage) = connection.handle_acknowledged(now)
        {
            ledger.handle_outage(outage);
        }
        taken?;
        if let Some(producer) = answered {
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
        let longest = if is_searching { RECONNECTED_LOOKED_AT_EVERY } else { STOP_LOOKED_AT_EVERY };
        let wait = Duration::from_nanos(nanoseconds).min(longest);
        events::wait(&self.poller, events, Some(wait))
            .map_err(|error| LoopError::Io { during: "waiting for answers", error: error.into() })
    }

    fn now(&self) -> u64 {
        self.began.nanoseconds()
    }
}

impl ReaderState {
    fn new(part: ReaderPart, streams: usize) -> Self {
        Self { part, reader: Reader::new(streams), began: None, latest: 0, bytes: 0, caught_up: None }
    }

    /// `false` when the run has no such stream.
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

    /// Whether it has found everything, or gets nothing more.
    fn is_done(&self, ledger: &Ledger, now: u64) -> bool {
        self.began.is_some() && (self.has_found(ledger) || now - self.latest > GIVEN_UP_AFTER)
    }

    fn has_found(&self, ledger: &Ledger) -> bool {
        // The exact answer takes a look at every stream.
        self.reader.found() >= ledger.acknowledged_records && {
            let verdict = self.reader.judge(&ledger.acknowledged_sequences);
            verdict.passed_over + verdict.not_reached == 0
        }
    }

    fn finish(self, now: u64) -> ReaderOutcome {
        /// Longer than any consumer waits for records that are there.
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
