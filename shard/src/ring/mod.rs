//! The event loop, which executes the effects of one shard's logic on one io_uring, on one thread pinned to its core. Without io_uring it
//! uses epoll and a few threads for file IO.
//!
//! Each iteration passes completions to the [`Host`] event by event, delivers the mail, submits latency-critical work, lets the host finish
//! the iteration, starts its effects, and enters the kernel to submit them and wait. All work per iteration is bounded. See `event_loop` (the
//! iteration), `completions` (completion to event), `starting` (effect to operation), `engine` (the interface of both drivers), and `uring`
//! and `epoll` (the drivers).
//!
//! Idle time costs nothing: a connection that waits for bytes holds no buffer, and an idle shard sleeps in the kernel until a completion,
//! its host's deadline, or a wake-up from another shard.

mod clock;
mod completions;
mod computations;
mod connections;
mod dialling;
mod dials;
mod direct_io;
mod direct_sends;
mod doorbell;
mod draining;
mod driver;
mod engine;
mod epoll;
mod error;
mod event_loop;
mod files;
mod operations;
mod outgoing;
mod pacing;
mod pin;
mod rendezvous;
mod resolver;
mod slots;
mod sockets;
mod starting;
mod tokens;
mod uring;
mod work_queue;

use core::time::Duration;
use std::os::fd::OwnedFd;
use std::sync::Arc;

pub(crate) use clock::monotonic;
pub use direct_io::probe_direct_io;
pub use doorbell::Doorbell;
pub use driver::Driver;
pub use error::{RingError, RunError};
pub(crate) use files::{file_error, opening_error, should_continue_read};
pub use pin::allowed_cores;
pub use rendezvous::Rendezvous;
use rustix::thread::CpuSet;
pub use sockets::{BoundSocket, Sockets};
pub(crate) use uring::check_background_executor;
pub use uring::check_io_uring;

use self::engine::Engine;
use self::epoll::Epoll;
use self::event_loop::EventLoop;
use self::rendezvous::Attendance;
use self::sockets::Listeners;
use self::uring::Uring;
use crate::background::Background;
use crate::effect::StopReason;
use crate::host::Host;
use crate::mailbox::Mailbox;

/// The default limit on a shard's client connections.
pub const CONNECTIONS_MAX: usize = 10_000;

/// The limit on a shard's outgoing and incoming connections with other nodes. They are counted separately, so that clients cannot crowd
/// them out.
pub const PEER_CONNECTIONS_MAX: usize = 10_000;

/// The configuration of one shard's event loop.
#[derive(Debug)]
pub struct RingConfig {
    /// The IO driver, which is the same for all shards of a node.
    pub driver: Driver,
    /// The open data directory. Paths of file operations are relative to it.
    pub data_directory: OwnedFd,
    /// Whether files bypass the page cache, as determined by [`probe_direct_io`].
    pub direct_io: bool,
    /// The core that the thread is pinned to. `None` leaves that to the scheduler.
    pub core: Option<usize>,
    /// How long to poll after the last event before sleeping. Zero sleeps immediately.
    pub spin: Duration,
    /// How long a closing connection may take to send its pending data before it is shut down.
    pub linger: Duration,
    /// The number of receive buffers, a power of two.
    pub receive_buffers: u16,
    /// The size of each receive buffer.
    pub receive_buffer_bytes: u32,
    /// The limit on client connections. Further ones are accepted and closed immediately. It must leave descriptors for files.
    pub connections_max: usize,
    /// The limit on connections with other nodes. Beyond it, the host's connection attempts fail.
    pub peer_connections_max: usize,
    /// The background thread that inspects segments. Its results ring the shard's doorbell. With `None`, nothing is inspected.
    pub background: Option<Background>,
}

impl RingConfig {
    /// Returns the defaults for a data directory: io_uring, no pinning, no spinning, 3 s linger, 64 buffers of 16 KiB, and 10,000
    /// connections of each kind.
    pub const fn of(data_directory: OwnedFd, direct_io: bool) -> Self {
        Self {
            driver: Driver::Uring,
            data_directory,
            direct_io,
            core: None,
            spin: Duration::ZERO,
            linger: Duration::from_secs(3),
            receive_buffers: 64,
            receive_buffer_bytes: 16 * 1024,
            connections_max: CONNECTIONS_MAX,
            peer_connections_max: PEER_CONNECTIONS_MAX,
            background: None,
        }
    }
}

/// The resources of a shard's thread. `M` is the type of cross-shard messages.
#[derive(Debug)]
pub struct ShardParts<M> {
    /// The configuration of its event loop.
    pub config: RingConfig,
    /// Its listening sockets.
    pub sockets: Sockets,
    /// Its mailbox, which also identifies the shard.
    pub mailbox: Mailbox<M>,
    /// The means by which threads without an event loop wake it.
    pub doorbell: Doorbell,
    /// The startup barrier of all shards, created for as many shards as the mailbox.
    pub rendezvous: Arc<Rendezvous>,
}

/// The counters of an event loop since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RingCounters {
    /// Calls of `io_uring_enter` or, with epoll, system calls that may sleep.
    pub enters: u64,
    /// Completions processed.
    pub completions: u64,
    /// Wake-ups sent to other shards.
    pub wakes_sent: u64,
    /// Receives that found no free buffer and were restarted.
    pub receives_without_buffer: u64,
    /// Connections closed immediately because the limit was reached.
    pub connections_refused: u64,
    /// Times that accepting paused because descriptors or memory ran out.
    pub accept_pauses: u64,
}

/// The result of an event loop that has stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ended {
    /// The reason that the host gave.
    pub reason: StopReason,
    /// The final counters.
    pub counters: RingCounters,
}

/// Runs one shard on the calling thread until its host stops it.
///
/// Pins the thread to its core, creates the ring, waits for the rings of all shards, creates the host, waits for the hosts of all shards,
/// starts listening, calls `listening`, and enters the event loop. Clients are refused until then. Creating the host may block for as long
/// as recovery takes.
///
/// # Errors
/// Returns an error if the ring cannot be created or entered, a socket cannot listen, the host cannot be created, or another shard failed
/// in any of these ways.
///
/// # Panics
/// Panics if a bug in the host emits effects that break the rules stated at [`Effect`](crate::effect::Effect).
pub fn run<H: Host, E>(
    parts: ShardParts<H::Mail>,
    make_host: impl FnOnce() -> Result<H, E>,
    listening: impl FnOnce(),
) -> Result<Ended, RunError<E>> {
    let confirmation_status = Attendance::at(Arc::clone(&parts.rendezvous));
    let config = &parts.config;
    let cores = pin::allowed();
    if let Some(core) = config.core {
        pin::pin(core);
    }
    match config.driver {
        Driver::Uring => {
            let engine = Uring::create(config.receive_buffers, config.receive_buffer_bytes)?;
            run_on(engine, parts, cores, confirmation_status, make_host, listening)
        }
        Driver::Epoll => {
            let engine = Epoll::create(config.receive_buffer_bytes, cores)?;
            run_on(engine, parts, cores, confirmation_status, make_host, listening)
        }
    }
}

fn run_on<H: Host, E>(
    engine: impl Engine,
    parts: ShardParts<H::Mail>,
    cores: Option<CpuSet>,
    mut confirmation_status: Attendance,
    make_host: impl FnOnce() -> Result<H, E>,
    listening: impl FnOnce(),
) -> Result<Ended, RunError<E>> {
    let ShardParts { config, sockets, mailbox, doorbell, .. } = parts;
    let wake = engine.wake_descriptor().map_err(|error| RingError::call("fcntl(F_DUPFD)", &error))?;
    let wakes =
        confirmation_status.exchange_wake_fds(usize::from(mailbox.shard().get()), config.driver, wake)?;
    assert_eq!(wakes.len(), mailbox.shards(), "the rendezvous and the mesh are made for the same shards");

    let mut host = make_host().map_err(RunError::Host)?;
    host.begin(clock::now());
    confirmation_status.wait_for_all_hosts()?;
    let listeners = Listeners::listen(sockets)?;
    listening();
    let mut carrier = EventLoop::carry(host, config, engine, listeners, mailbox, doorbell, wakes);
    carrier.computations.set_cores(cores);
    Ok(carrier.run()?)
}
