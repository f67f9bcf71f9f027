//! Runs the iterations of the event loop and decides when to sleep between them.

use core::time::Duration;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;

use ringmain_wire::ids::ShardId;

use super::computations::Computations;
use super::connections::Connections;
use super::dials::Dials;
use super::direct_sends::{DIRECT_SENDS_MAX, DirectSends};
use super::doorbell::Doorbell;
use super::engine::Engine;
use super::error::RingError;
use super::files::Files;
use super::operations::Operation;
use super::resolver::Resolver;
use super::sockets::Listeners;
use super::{Ended, RingConfig, clock};
use crate::background::Background;
use crate::effect::{Effect, Effects, StopReason};
use crate::event::Event;
use crate::host::Host;
use crate::mailbox::Mailbox;
use crate::time::earliest;
use crate::time::{Mono, Now};

/// The maximum number of completions handled before the host may finish an iteration.
const COMPLETIONS_PER_ITERATION_MAX: usize = 256;
/// The time budget for handling completions. The rest wait for the next iteration, so that finished responses are sent first.
const COMPLETIONS_TIME_MAX: Duration = Duration::from_micros(500);
/// How many times latency-critical work is submitted before the host may finish an iteration.
const URGENT_SUBMITS_MAX: usize = 4;
/// The maximum number of cross-shard messages handled before the host may finish an iteration.
const MAIL_PER_ITERATION_MAX: usize = 256;

/// The clock is read again once events have carried this many bytes. Each counts for [`EVENT_BYTES`] more than it has.
const UNTIMED_BYTES_MAX: usize = 8 << 10;
const EVENT_BYTES: usize = 1 << 10;

/// The event loop that executes one host's effects. Owned by the shard's thread.
pub(super) struct EventLoop<H: Host, N: Engine> {
    pub(super) host: H,
    /// Effects that were requested but not yet started.
    pub(super) effects: Effects<H::Mail>,
    /// The effects that are being started, the next one last.
    pub(super) starting: Effects<H::Mail>,
    /// Declared before the descriptor tables, so that it is dropped before them.
    pub(super) engine: N,
    pub(super) listeners: Listeners,
    pub(super) connections: Connections,
    /// Outgoing connections that are not established yet.
    pub(super) dials: Dials,
    pub(super) resolver: Resolver,
    pub(super) computations: Computations,
    pub(super) files: Files,
    pub(super) mailbox: Mailbox<H::Mail>,
    /// The descriptors for waking other shards, indexed by shard.
    wake_fds: Vec<Arc<OwnedFd>>,
    pub(super) doorbell: Doorbell,
    pub(super) background: Option<Background>,
    /// Whether the shutdown event has been delivered to the host.
    pub(super) shutdown_delivered: bool,
    pub(super) linger: Duration,
    /// How long to poll after the last event, if at all.
    spin: Option<Duration>,
    pub(super) now: Now,
    /// The bytes that events have carried since the monotonic clock was read.
    untimed_bytes: usize,
    wall_clock: clock::WallClock,
    /// The time of the last event, for spinning.
    last_event_at: Mono,
    /// The end of the last iteration, unless the loop has run out of work since.
    working_since: Option<Mono>,
    pub(super) stopping: Option<StopReason>,
}

impl<H: Host, N: Engine> EventLoop<H, N> {
    pub(super) fn carry(
        host: H,
        config: RingConfig,
        engine: N,
        listeners: Listeners,
        mailbox: Mailbox<H::Mail>,
        doorbell: Doorbell,
        wake_fds: Vec<Arc<OwnedFd>>,
    ) -> Self {
        let now = clock::now();
        Self {
            host,
            effects: Effects::new(),
            starting: Effects::new(),
            engine,
            listeners,
            connections: Connections::at_most(
                config.connections_max,
                config.peer_connections_max,
                config.linger,
            ),
            dials: Dials::default(),
            resolver: Resolver::ringing(doorbell.clone()),
            computations: Computations::ringing(doorbell.clone()),
            files: Files::in_directory(config.data_directory, config.direct_io),
            mailbox,
            wake_fds,
            doorbell,
            background: config.background,
            shutdown_delivered: false,
            linger: config.linger,
            spin: Some(config.spin).filter(|spin| !spin.is_zero()),
            now,
            untimed_bytes: 0,
            wall_clock: clock::WallClock::default(),
            last_event_at: now.mono,
            working_since: None,
            stopping: None,
        }
    }

    /// Runs until the host stops the loop.
    pub(super) fn run(mut self) -> Result<Ended, RingError> {
        self.arm_doorbell();
        loop {
            self.run_iteration()?;
            if let Some(reason) = self.stopping.take() {
                self.drain()?;
                return Ok(Ended { reason, counters: *self.engine.counters() });
            }
            self.wait()?;
        }
    }

    fn run_iteration(&mut self) -> Result<(), RingError> {
        self.read_clock();
        self.now.wall = self.wall_clock.at(self.now.mono);
        let began = self.now.mono;
        let happened =
            self.deliver_closed() + self.expire_dials() + self.deliver_completions() + self.deliver_mail();
        let is_skipped = self.effects.is_empty() && self.host.try_skip_turn(self.now);
        let is_finished = is_skipped || happened > 0 && self.submit_urgent_work()?;
        if happened > 0 {
            self.last_event_at = self.now.mono;
        }
        if !is_finished {
            self.host.finish_turn(self.now, &mut self.effects);
            self.start_effects();
        }
        self.start_starved();
        self.start_accepts();
        self.connections.close_lingering(self.now.mono);
        self.send_wakes();
        if is_skipped {
            return Ok(());
        }
        let ended = clock::monotonic();
        self.now.mono = ended;
        self.host.handle_turn(began, ended);
        self.host.handle_work(ended.since(self.working_since.replace(ended).unwrap_or(began)));
        Ok(())
    }

    /// Submits latency-critical work before the host handles the slower rest of the iteration. Most sends complete immediately, and more
    /// may have arrived in the meantime. Those completions are handled in the same iteration.
    ///
    /// If the rest is short, the wait submits the work instead, which saves a system call. Returns whether the
    /// host has finished the iteration for that.
    fn submit_urgent_work(&mut self) -> Result<bool, RingError> {
        self.update_clock();
        for _ in 0..URGENT_SUBMITS_MAX {
            // Nothing is sent after a stop.
            let stops =
                self.stopping.is_some() || self.effects.iter().any(|it| matches!(it, Effect::Stop { .. }));
            let left = if stops { 0 } else { DIRECT_SENDS_MAX };
            let transport = &mut DirectSends { connections: &mut self.connections, left };
            self.host.poll_with_transport(self.now, transport, &mut self.effects);
            let has_submissions = !self.effects.is_empty();
            self.start_effects();
            self.send_wakes();
            if has_submissions && !stops && self.host.try_finish_turn(self.now, &mut self.effects) {
                self.start_effects();
                return Ok(true);
            }
            let was_submitted = self.stopping.is_none() && self.engine.submit_awaited()?;
            if !was_submitted || !self.engine.has_completions() {
                break;
            }
            self.read_clock();
            self.deliver_completions();
        }
        Ok(false)
    }

    /// Delivers `Closed` events. This comes first, so that the host requests nothing on a connection reported as closed, and all its
    /// earlier effects have been started. That includes effects on one of these connections in response to another's event.
    fn deliver_closed(&mut self) -> usize {
        let mut count = 0;
        while let Some((connection, unsent)) = self.connections.poll_closed() {
            self.event(Event::Closed { connection, unsent });
            self.start_effects();
            count += 1;
        }
        count
    }

    fn deliver_completions(&mut self) -> usize {
        let end = self.now.mono + COMPLETIONS_TIME_MAX;
        for handled in 0..COMPLETIONS_PER_ITERATION_MAX {
            self.update_clock();
            if self.now.mono > end {
                return handled;
            }
            let Some(completion) = self.engine.completion() else { return handled };
            self.untimed_bytes +=
                completion.result.map_or(0, |bytes| bytes.min(UNTIMED_BYTES_MAX)) + EVENT_BYTES;
            self.complete(completion);
        }
        COMPLETIONS_PER_ITERATION_MAX
    }

    fn deliver_mail(&mut self) -> usize {
        if !self.mailbox.has_mail() {
            return 0;
        }
        for handled in 0..MAIL_PER_ITERATION_MAX {
            let Some((from, mail)) = self.mailbox.receive() else { return handled };
            self.update_clock();
            // It may have any number of batches.
            self.untimed_bytes = UNTIMED_BYTES_MAX;
            self.event(Event::Mail { from, mail });
        }
        MAIL_PER_ITERATION_MAX
    }

    fn read_clock(&mut self) {
        (self.now.mono, self.untimed_bytes) = (clock::monotonic(), 0);
    }

    /// Reads the clock if the events since its last reading may have taken more than a few microseconds.
    fn update_clock(&mut self) {
        if self.untimed_bytes >= UNTIMED_BYTES_MAX {
            self.read_clock();
        }
    }

    #[inline(always)]
    fn send_wakes(&mut self) {
        while let Some(shard) = self.mailbox.next_wake() {
            self.wake(shard);
        }
    }

    #[inline(never)]
    pub(super) fn wake(&mut self, shard: ShardId) {
        self.engine.wake(shard, self.wake_fds[usize::from(shard.get())].as_raw_fd());
    }

    /// Keeps a read armed on the doorbell.
    pub(super) fn arm_doorbell(&mut self) {
        self.engine
            .start(Operation::ReadDoorbell { doorbell: self.doorbell.as_raw_fd(), count: Box::new(0) });
    }

    /// Submits the started operations, and returns when there is work.
    fn wait(&mut self) -> Result<(), RingError> {
        if self.has_work() {
            return self.engine.submit();
        }
        // Sends are latency-critical, so submit them before computing the sleep deadline. Most complete immediately, and then there is
        // work.
        if self.engine.has_sends() {
            self.engine.submit_and_wait(Some(Duration::ZERO))?;
            if self.has_work() {
                return Ok(());
            }
            self.now.mono = clock::monotonic();
        }
        let (deadline, now) = (self.deadline(), self.now.mono);
        if let Some(since) = self.working_since.take().filter(|&since| since < now) {
            self.host.handle_work(now.since(since));
        }
        if let Some(spin) = self.spin
            && self.spin_until(self.last_event_at + spin, deadline)?
        {
            return Ok(());
        }
        self.mailbox.prepare_sleep();
        let outcome = if self.mailbox.has_mail() {
            self.engine.submit()
        } else {
            let now = if self.spin.is_some() { clock::monotonic() } else { now };
            let timeout = deadline.map(|deadline| deadline.since(now));
            self.engine.submit_and_wait(timeout)
        };
        self.mailbox.stay_awake();
        outcome
    }

    /// Returns whether the next iteration has anything to handle.
    #[inline(always)]
    fn has_work(&mut self) -> bool {
        self.connections.any_closed() || self.mailbox.has_mail() || self.engine.has_completions()
    }

    /// Returns when an iteration is due even without events.
    fn deadline(&mut self) -> Option<Mono> {
        earliest([
            self.host.deadline(),
            self.listeners.deadline(),
            self.connections.deadline(),
            self.dials.deadline(),
        ])
    }

    /// Polls without sleeping until `end`. Returns whether an iteration is due.
    fn spin_until(&mut self, end: Mono, deadline: Option<Mono>) -> Result<bool, RingError> {
        loop {
            // Enters the kernel only if operations were started or it has signalled pending completions.
            self.engine.submit()?;
            if self.engine.has_completions() || self.mailbox.has_mail() {
                return Ok(true);
            }
            let now = clock::monotonic();
            if deadline.is_some_and(|deadline| deadline <= now) {
                return Ok(true);
            }
            if end <= now {
                return Ok(false);
            }
            core::hint::spin_loop();
        }
    }
}
