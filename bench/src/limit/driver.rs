//! IO backends for the probes, mirroring the broker's drivers: io_uring, or epoll and threads.

use std::fmt;
use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::aligned::AlignedBuffer;
use super::epoll::ProbeEpoll;
use super::error::LimitError;
use super::probe_file::ProbeFile;
use super::ring::ProbeRing;

/// The IO backend used by the probes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Driver {
    /// io_uring. The default, because it was originally the only driver.
    #[default]
    Uring,
    /// epoll for sockets, threads for the disk.
    Epoll,
}

impl Driver {
    /// Returns io_uring if it is available, otherwise epoll.
    pub fn of_host() -> Self {
        let tried = ProbeRing::new(8, None).and_then(|mut ring| ring.provide_receive_buffers(2, 64));
        if tried.is_ok() { Self::Uring } else { Self::Epoll }
    }

    /// Creates a backend for at most `operations` concurrent operations, which polls for `spin` before it sleeps.
    pub(super) fn begin(
        self,
        operations: u32,
        spin: Option<Duration>,
    ) -> Result<Box<dyn Carrier>, LimitError> {
        let created: io::Result<Box<dyn Carrier>> = match self {
            Self::Uring => ProbeRing::new(operations, spin).map(|ring| Box::new(ring) as _),
            Self::Epoll => ProbeEpoll::new(spin).map(|epoll| Box::new(epoll) as _),
        };
        created.map_err(LimitError::NoRing)
    }
}

impl fmt::Display for Driver {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Uring => "io_uring",
            Self::Epoll => "epoll and threads",
        })
    }
}

/// Performs IO for one thread, which must be the thread that created it. Each operation takes ownership of its buffer and returns it with
/// the completion.
pub(super) trait Carrier {
    /// Provides `count` receive buffers (a power of two) of `length` bytes. Call once, before any receive.
    fn provide_receive_buffers(&mut self, count: u16, length: usize) -> io::Result<()>;

    /// Writes the first `length` bytes of `buffer`, durable when it completes.
    fn write_synced(
        &mut self,
        file: &ProbeFile,
        buffer: AlignedBuffer,
        length: usize,
        offset: u64,
        token: u32,
    ) -> io::Result<()>;

    /// Reads the whole of `buffer`.
    fn read(&mut self, file: &ProbeFile, buffer: AlignedBuffer, offset: u64, token: u32) -> io::Result<()>;

    /// Sends `bytes`. Each socket must have its own token.
    fn send(&mut self, socket: BorrowedFd<'_>, bytes: Vec<u8>, token: u32) -> io::Result<()>;

    /// Receives once, into one of the provided buffers.
    fn receive(&mut self, socket: BorrowedFd<'_>, token: u32) -> io::Result<()>;

    /// The bytes of a completed receive.
    fn received(&self, bytes: &ReceivedBytes) -> &[u8];

    /// Returns a receive buffer for reuse.
    fn give_back(&mut self, bytes: ReceivedBytes);

    /// Submits the queued operations, waits until at least one completes, and appends all completions to `completions`.
    fn turn(&mut self, completions: &mut Vec<Completion>) -> io::Result<()>;
}

/// A completed operation, which returns its buffer to the caller. `token` is the value that the caller passed.
#[derive(Debug)]
pub(super) enum Completion {
    /// A read or write of blocks.
    Block { token: u32, buffer: AlignedBuffer, transferred: io::Result<usize> },
    /// A send.
    Sent { token: u32, bytes: Vec<u8>, transferred: io::Result<usize> },
    /// A receive; `None` when the peer has closed.
    Received { token: u32, bytes: io::Result<Option<ReceivedBytes>> },
}

/// Received bytes that are still in a provided buffer. The buffer must be returned with `give_back`.
#[derive(Debug)]
pub(super) struct ReceivedBytes {
    pub(super) buffer: u16,
    pub(super) length: usize,
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    const DRIVERS: [Driver; 2] = [Driver::Uring, Driver::Epoll];

    fn one(carrier: &mut dyn Carrier) -> Completion {
        let mut completions = Vec::new();
        carrier.turn(&mut completions).unwrap();
        assert_eq!(completions.len(), 1);
        completions.remove(0)
    }

    #[test]
    fn receive_buffers_are_reused_for_ever_and_hold_what_was_sent() {
        let spins = [None, Some(Duration::from_millis(1))];
        for (driver, spin) in DRIVERS.into_iter().flat_map(|driver| spins.map(|spin| (driver, spin))) {
            let mut carrier = driver.begin(8, spin).unwrap();
            carrier.provide_receive_buffers(2, 64).unwrap();
            let (here, mut there) = UnixStream::pair().unwrap();
            for round in 0..200_u8 {
                carrier.receive(here.as_fd(), 7).unwrap();
                there.write_all(&[round; 50]).unwrap();
                let Completion::Received { token: 7, bytes: Ok(Some(bytes)) } = one(&mut *carrier) else {
                    panic!()
                };
                assert_eq!(carrier.received(&bytes), [round; 50]);
                carrier.give_back(bytes);
            }
            drop(there);
            carrier.receive(here.as_fd(), 7).unwrap();
            assert!(matches!(one(&mut *carrier), Completion::Received { token: 7, bytes: Ok(None) }));
        }
    }

    #[test]
    fn a_peer_that_sends_its_last_bytes_and_closes_is_heard_to_the_end() {
        for driver in DRIVERS {
            let mut carrier = driver.begin(8, None).unwrap();
            carrier.provide_receive_buffers(2, 64).unwrap();
            let (here, mut there) = UnixStream::pair().unwrap();
            there.write_all(&[1; 100]).unwrap();
            drop(there);
            let mut lengths = Vec::new();
            loop {
                carrier.receive(here.as_fd(), 0).unwrap();
                let Completion::Received { bytes, .. } = one(&mut *carrier) else { panic!() };
                let Some(bytes) = bytes.unwrap() else { break };
                lengths.push(bytes.length);
                carrier.give_back(bytes);
            }
            assert_eq!(lengths, [64, 36], "{driver}");
        }
    }

    #[test]
    fn sends_arrive_and_give_their_memory_back() {
        for driver in DRIVERS {
            let mut carrier = driver.begin(8, None).unwrap();
            let (here, mut there) = UnixStream::pair().unwrap();
            carrier.send(here.as_fd(), b"hello".to_vec(), 3).unwrap();
            let Completion::Sent { token: 3, bytes, transferred: Ok(5) } = one(&mut *carrier) else {
                panic!()
            };
            assert_eq!(bytes, b"hello");
            let mut arrived = [0; 5];
            there.read_exact(&mut arrived).unwrap();
            assert_eq!(&arrived, b"hello");
        }
    }
}
