//! Probe IO without io_uring: sockets are tried immediately and then polled with epoll, and worker threads do the disk IO.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::mem;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use rustix::event::{EventfdFlags, epoll, eventfd};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};
use rustix::process::getpid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use super::aligned::AlignedBuffer;
use super::driver::{Carrier, Completion, ReceivedBytes};
use super::probe_file::{ProbeFile, read_at, write_synced_at};
use crate::clock::Stopwatch;
use crate::events;

/// Maximum events per wait.
const EVENTS_MAX: usize = 256;
/// The epoll token that signals a completion from a disk thread.
const THREADS: u64 = u64::MAX;

/// One thread's epoll instance, and the worker threads that block on the disk for it.
pub(super) struct ProbeEpoll {
    poller: OwnedFd,
    events: Vec<epoll::Event>,
    spin: Option<Duration>,
    /// By token.
    sockets: BTreeMap<u32, Socket>,
    /// Tokens of sockets that may be able to make progress.
    due: VecDeque<u32>,
    buffers: Vec<Vec<u8>>,
    free_buffers: Vec<u16>,
    disk: DiskThreads,
}

/// A socket and its pending operations.
struct Socket {
    /// A duplicate descriptor, so that pending operations survive the owner closing the socket.
    descriptor: OwnedFd,
    may_receive: bool,
    may_send: bool,
    /// The peer has stopped sending, so no further event will follow the last bytes.
    is_half_closed: bool,
    is_receiving: bool,
    sending: Option<Vec<u8>>,
}

impl ProbeEpoll {
    pub(super) fn new(spin: Option<Duration>) -> io::Result<Self> {
        let poller = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let disk = DiskThreads::new()?;
        let flags = epoll::EventFlags::IN | epoll::EventFlags::ET;
        epoll::add(&poller, &*disk.done, epoll::EventData::new_u64(THREADS), flags)?;
        Ok(Self {
            poller,
            events: Vec::with_capacity(EVENTS_MAX),
            spin,
            sockets: BTreeMap::new(),
            due: VecDeque::new(),
            buffers: Vec::new(),
            free_buffers: Vec::new(),
            disk,
        })
    }

    /// Returns the socket for `token`, registering it on first use.
    fn socket(&mut self, descriptor: BorrowedFd<'_>, token: u32) -> io::Result<&mut Socket> {
        if !self.sockets.contains_key(&token) {
            use epoll::EventFlags;
            let descriptor = descriptor.try_clone_to_owned()?;
            let flags = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP | EventFlags::ET;
            epoll::add(&self.poller, &descriptor, epoll::EventData::new_u64(token.into()), flags)?;
            let socket = Socket {
                descriptor,
                may_receive: true,
                may_send: true,
                is_half_closed: false,
                is_receiving: false,
                sending: None,
            };
            self.sockets.insert(token, socket);
        }
        Ok(self.sockets.get_mut(&token).expect("it is there by now"))
    }

    /// Performs all operations that can complete without blocking.
    fn advance(&mut self, completions: &mut Vec<Completion>) {
        while let Some(token) = self.due.pop_front() {
            let socket = self.sockets.get_mut(&token).expect("only known ones are due");
            // There are as many buffers as there are receives.
            if socket.is_receiving
                && socket.may_receive
                && let Some(&buffer) = self.free_buffers.last()
                && let Some(length) = socket.try_receive(&mut self.buffers[usize::from(buffer)])
            {
                let bytes = length.map(|length| (length > 0).then_some(ReceivedBytes { buffer, length }));
                if matches!(bytes, Ok(Some(_))) {
                    self.free_buffers.pop();
                }
                completions.push(Completion::Received { token, bytes });
            }
            if let Some((bytes, transferred)) = socket.try_send() {
                completions.push(Completion::Sent { token, bytes, transferred });
            }
        }
        self.disk.reap(completions);
    }

    /// Waits for events, up to `timeout`.
    fn wait(&mut self, timeout: Option<Duration>) -> io::Result<()> {
        self.events.clear();
        events::wait(&self.poller, &mut self.events, timeout)?;
        for event in &self.events {
            use epoll::EventFlags;
            let Ok(token) = u32::try_from(event.data.u64()) else { continue };
            let socket = self.sockets.get_mut(&token).expect("only known ones are registered");
            let flags = event.flags;
            let is_over = flags.intersects(EventFlags::HUP | EventFlags::ERR | EventFlags::RDHUP);
            socket.is_half_closed |= is_over;
            socket.may_receive |= is_over || flags.contains(EventFlags::IN);
            socket.may_send |= is_over || flags.contains(EventFlags::OUT);
            self.due.push_back(token);
        }
        Ok(())
    }
}

impl Socket {
    /// Tries to receive. Returns `None` if the socket would block.
    fn try_receive(&mut self, buffer: &mut [u8]) -> Option<io::Result<usize>> {
        let capacity = buffer.len();
        let received = match recv(&self.descriptor, buffer, RecvFlags::DONTWAIT) {
            Err(Errno::AGAIN) => {
                self.may_receive = false;
                return None;
            }
            Ok((length, _)) => Ok(length),
            Err(error) => Err(error.into()),
        };
        // A short read means that the socket is drained.
        self.may_receive = self.is_half_closed || !matches!(received, Ok(length) if length < capacity);
        self.is_receiving = false;
        Some(received)
    }

    /// Tries to send. Returns `None` if there is nothing to send or the socket would block.
    fn try_send(&mut self) -> Option<(Vec<u8>, io::Result<usize>)> {
        let bytes = self.sending.as_ref().filter(|_| self.may_send)?;
        let sent = match send(&self.descriptor, bytes, SendFlags::DONTWAIT | SendFlags::NOSIGNAL) {
            Err(Errno::AGAIN) => {
                self.may_send = false;
                return None;
            }
            sent => sent.map_err(io::Error::from),
        };
        Some((mem::take(&mut self.sending)?, sent))
    }
}

impl Carrier for ProbeEpoll {
    fn provide_receive_buffers(&mut self, count: u16, length: usize) -> io::Result<()> {
        assert!(self.buffers.is_empty(), "receive buffers are provided once");
        self.buffers = vec![vec![0; length]; usize::from(count)];
        self.free_buffers = (0..count).collect();
        Ok(())
    }

    fn write_synced(
        &mut self,
        file: &ProbeFile,
        buffer: AlignedBuffer,
        length: usize,
        offset: u64,
        token: u32,
    ) -> io::Result<()> {
        let file = file.shared();
        self.disk.start(Job { file, buffer, offset, token, written: Some(length) })
    }

    fn read(&mut self, file: &ProbeFile, buffer: AlignedBuffer, offset: u64, token: u32) -> io::Result<()> {
        let file = file.shared();
        self.disk.start(Job { file, buffer, offset, token, written: None })
    }

    fn send(&mut self, socket: BorrowedFd<'_>, bytes: Vec<u8>, token: u32) -> io::Result<()> {
        self.socket(socket, token)?.sending = Some(bytes);
        self.due.push_back(token);
        Ok(())
    }

    fn receive(&mut self, socket: BorrowedFd<'_>, token: u32) -> io::Result<()> {
        self.socket(socket, token)?.is_receiving = true;
        self.due.push_back(token);
        Ok(())
    }

    fn received(&self, bytes: &ReceivedBytes) -> &[u8] {
        &self.buffers[usize::from(bytes.buffer)][..bytes.length]
    }

    fn give_back(&mut self, bytes: ReceivedBytes) {
        self.free_buffers.push(bytes.buffer);
    }

    fn turn(&mut self, completions: &mut Vec<Completion>) -> io::Result<()> {
        let began = self.spin.map(|spin| (Stopwatch::start(), spin));
        let before = completions.len();
        self.advance(completions);
        while completions.len() == before {
            let is_spinning = began.as_ref().is_some_and(|(began, spin)| began.elapsed() < *spin);
            self.wait(is_spinning.then_some(Duration::ZERO))?;
            self.advance(completions);
        }
        Ok(())
    }
}

/// A read or write for a disk thread, with its buffer.
struct Job {
    file: Arc<OwnedFd>,
    buffer: AlignedBuffer,
    offset: u64,
    token: u32,
    /// Number of bytes to write and sync; `None` to read the whole buffer.
    written: Option<usize>,
}

/// Worker threads that each perform one blocking read or write at a time. They exit when this is dropped.
struct DiskThreads {
    threads: Vec<Sender<Job>>,
    /// Idle threads, used as a stack because the most recently used one is still awake.
    idle: Vec<usize>,
    results: Receiver<(usize, Completion)>,
    sender: Sender<(usize, Completion)>,
    /// An eventfd that is incremented for every result.
    done: Arc<OwnedFd>,
    /// The CPUs of the whole process. The calling thread may be pinned, and the workers must not compete for its CPU.
    cores: Option<CpuSet>,
}

impl DiskThreads {
    fn new() -> io::Result<Self> {
        let (sender, results) = channel();
        let done = Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
        let cores = sched_getaffinity(Some(getpid())).ok();
        Ok(Self { threads: Vec::new(), idle: Vec::new(), results, sender, done, cores })
    }

    fn start(&mut self, job: Job) -> io::Result<()> {
        let thread = match self.idle.pop() {
            Some(thread) => thread,
            None => self.spawn()?,
        };
        self.threads[thread].send(job).map_err(|_| io::Error::other("a thread for the disk has ended"))
    }

    /// Spawns another thread. The pool grows to the peak number of concurrent operations.
    fn spawn(&mut self) -> io::Result<usize> {
        let (sender, jobs) = channel::<Job>();
        let (number, results, done) = (self.threads.len(), self.sender.clone(), Arc::clone(&self.done));
        let cores = self.cores;
        let work = move || {
            // If this fails, the threads are merely slower, as the broker's would be.
            let _ = cores.map(|cores| sched_setaffinity(None, &cores));
            for job in jobs {
                if results.send((number, job.run())).is_err() {
                    break;
                }
                // If the counter is full, a wakeup is already pending.
                let _ = rustix::io::write(&*done, &1_u64.to_ne_bytes());
            }
        };
        thread::Builder::new().name("echo-disk".to_owned()).spawn(work)?;
        self.threads.push(sender);
        Ok(number)
    }

    fn reap(&mut self, completions: &mut Vec<Completion>) {
        for (thread, completion) in self.results.try_iter() {
            self.idle.push(thread);
            completions.push(completion);
        }
    }
}

impl Job {
    fn run(self) -> Completion {
        let Self { file, mut buffer, offset, token, written } = self;
        let transferred = match written {
            Some(length) => write_synced_at(file.as_fd(), &buffer[..length], offset).map(|()| length),
            None => read_at(file.as_fd(), &mut buffer, offset),
        };
        Completion::Block { token, buffer, transferred }
    }
}
