//! A safe wrapper around the probe's io_uring, which is configured and polled like the broker's.
//!
//! Each operation takes ownership of its buffer and returns it with the completion, so memory that the kernel still uses cannot be freed,
//! moved or modified.

#![expect(unsafe_code, reason = "the kernel reads and writes memory that it is given by address")]

use std::io;
use std::mem;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use io_uring::{IoUring, cqueue, opcode, squeue, types};
use rustix::io::ReadWriteFlags;

use super::aligned::{AlignedBuffer, BLOCK_BYTES};
use super::driver::{Carrier, Completion, ReceivedBytes};
use super::probe_file::ProbeFile;
use crate::clock::Stopwatch;

/// Linux's `MSG_NOSIGNAL`: sending to a closed peer returns an error instead of raising a signal.
const MSG_NOSIGNAL: i32 = 0x4000;
const RECEIVE_GROUP: u16 = 0;
/// How long to wait for cancelled operations to finish.
const CANCEL_SECONDS: u64 = 5;

/// One thread's ring. Must be used on the thread that made it.
pub(super) struct ProbeRing {
    ring: IoUring,
    operations: Vec<Option<Operation>>,
    vacant: Vec<u32>,
    receive_buffers: Option<ReceiveBuffers>,
    spin: Option<Duration>,
}

/// An in-flight operation and the buffer that it owns.
enum Operation {
    Block { buffer: AlignedBuffer, token: u32 },
    Send { bytes: Vec<u8>, token: u32 },
    Receive { token: u32 },
}

impl ProbeRing {
    /// Creates a ring for at most `operations` concurrent operations. `spin` is how long to poll for completions before sleeping.
    pub(super) fn new(operations: u32, spin: Option<Duration>) -> io::Result<Self> {
        let ring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_taskrun_flag()
            .setup_submit_all()
            .build(operations.next_power_of_two())?;
        Ok(Self { ring, operations: Vec::new(), vacant: Vec::new(), receive_buffers: None, spin })
    }
}

impl Carrier for ProbeRing {
    fn provide_receive_buffers(&mut self, count: u16, length: usize) -> io::Result<()> {
        assert!(self.receive_buffers.is_none(), "receive buffers are provided once");
        let mut buffers = ReceiveBuffers::new(count, length);
        let address = buffers.entries.as_mut_ptr().addr() as u64;
        // SAFETY: the entries are page-aligned, hold `count` entries, and live in `self` until the ring is gone: the
        // ring is the field declared, and so dropped, before them.
        unsafe {
            self.ring.submitter().register_buf_ring_with_flags(address, count, RECEIVE_GROUP, 0)?;
        }
        for buffer in 0..count {
            buffers.give(buffer);
        }
        self.receive_buffers = Some(buffers);
        Ok(())
    }

    fn write_synced(
        &mut self,
        file: &ProbeFile,
        mut buffer: AlignedBuffer,
        length: usize,
        offset: u64,
        token: u32,
    ) -> io::Result<()> {
        let entry = opcode::Write::new(
            types::Fd(file.descriptor().as_raw_fd()),
            buffer[..length].as_mut_ptr(),
            bytes_count(length),
        )
        .offset(offset)
        .rw_flags(ReadWriteFlags::DSYNC.bits().cast_signed())
        .build();
        self.push(entry, Operation::Block { buffer, token })
    }

    fn read(
        &mut self,
        file: &ProbeFile,
        mut buffer: AlignedBuffer,
        offset: u64,
        token: u32,
    ) -> io::Result<()> {
        let length = bytes_count(buffer.len());
        let file = types::Fd(file.descriptor().as_raw_fd());
        let entry = opcode::Read::new(file, buffer.as_mut_ptr(), length).offset(offset).build();
        self.push(entry, Operation::Block { buffer, token })
    }

    fn send(&mut self, socket: BorrowedFd<'_>, bytes: Vec<u8>, token: u32) -> io::Result<()> {
        let entry =
            opcode::Send::new(types::Fd(socket.as_raw_fd()), bytes.as_ptr(), bytes_count(bytes.len()))
                .flags(MSG_NOSIGNAL)
                .build();
        self.push(entry, Operation::Send { bytes, token })
    }

    fn receive(&mut self, socket: BorrowedFd<'_>, token: u32) -> io::Result<()> {
        let length = self.receive_buffers.as_ref().expect("buffers are provided before receives").length;
        let entry =
            opcode::Recv::new(types::Fd(socket.as_raw_fd()), std::ptr::null_mut(), bytes_count(length))
                .buf_group(RECEIVE_GROUP)
                .build()
                .flags(squeue::Flags::BUFFER_SELECT);
        self.push(entry, Operation::Receive { token })
    }

    fn received(&self, bytes: &ReceivedBytes) -> &[u8] {
        let buffers = self.receive_buffers.as_ref().expect("received bytes lie in provided buffers");
        &buffers.memory[usize::from(bytes.buffer) * buffers.length..][..bytes.length]
    }

    fn give_back(&mut self, bytes: ReceivedBytes) {
        let buffers = self.receive_buffers.as_mut().expect("received bytes lie in provided buffers");
        buffers.give(bytes.buffer);
    }

    fn turn(&mut self, completions: &mut Vec<Completion>) -> io::Result<()> {
        if !self.spin_for_completion()? {
            self.enter(1)?;
        }
        self.reap(completions);
        Ok(())
    }
}

impl ProbeRing {
    /// Polls for a completion and returns whether one arrived.
    fn spin_for_completion(&mut self) -> io::Result<bool> {
        let Some(spin) = self.spin else { return Ok(false) };
        self.enter(0)?;
        let began = Stopwatch::start();
        loop {
            // Deferred task work runs only on an explicit enter; the flag indicates that some is pending.
            if self.ring.submission().taskrun() {
                self.enter(0)?;
            }
            if !self.ring.completion().is_empty() {
                return Ok(true);
            }
            if began.elapsed() >= spin {
                return Ok(false);
            }
            std::hint::spin_loop();
        }
    }

    fn enter(&self, want: usize) -> io::Result<()> {
        loop {
            match self.ring.submit_and_wait(want) {
                Ok(_) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn push(&mut self, entry: squeue::Entry, operation: Operation) -> io::Result<()> {
        if self.ring.submission().is_full() {
            self.enter(0)?;
        }
        let slot = self.vacant.pop().unwrap_or_else(|| {
            self.operations.push(None);
            u32::try_from(self.operations.len() - 1).expect("operations are few")
        });
        self.operations[slot as usize] = Some(operation);
        let entry = entry.user_data(u64::from(slot));
        // SAFETY: the memory that the entry refers to belongs to the operation in `slot` (or to the provided buffers). Its heap allocation
        // does not move and is kept until the completion, even by `drop`.
        let pushed = unsafe { self.ring.submission().push(&entry) };
        pushed.expect("an enter makes room in the submission queue");
        Ok(())
    }

    fn reap(&mut self, completions: &mut Vec<Completion>) {
        for entry in self.ring.completion() {
            let slot = u32::try_from(entry.user_data()).expect("user data is a slot");
            let operation = self.operations[slot as usize].take().expect("an operation completes once");
            self.vacant.push(slot);
            completions.push(operation.complete(&entry));
        }
    }

    fn has_operations(&self) -> bool {
        self.operations.iter().any(Option::is_some)
    }
}

impl Drop for ProbeRing {
    /// Cancels what can be cancelled and waits for the rest. If that fails, the buffers are leaked rather than freed while the kernel may
    /// use them.
    fn drop(&mut self) {
        if !self.has_operations() {
            return;
        }
        let mut usable = self.enter(0).is_ok();
        let timeout = types::Timespec::new().sec(CANCEL_SECONDS);
        // "Nothing found" is equivalent to "all cancelled"; operations that could not be cancelled are awaited below.
        let _ = self.ring.submitter().register_sync_cancel(Some(timeout), types::CancelBuilder::any());
        let mut completions = Vec::new();
        while usable && self.has_operations() {
            usable = self.enter(1).is_ok();
            self.reap(&mut completions);
        }
        if !usable {
            mem::forget(mem::take(&mut self.operations));
            mem::forget(self.receive_buffers.take());
        }
    }
}

impl Operation {
    fn complete(self, entry: &cqueue::Entry) -> Completion {
        let transferred = match entry.result() {
            negative if negative < 0 => Err(io::Error::from_raw_os_error(-negative)),
            count => Ok(count.unsigned_abs() as usize),
        };
        match self {
            Self::Block { buffer, token } => Completion::Block { token, buffer, transferred },
            Self::Send { bytes, token } => Completion::Sent { token, bytes, transferred },
            Self::Receive { token } => {
                let bytes = transferred.map(|length| {
                    cqueue::buffer_select(entry.flags()).map(|buffer| ReceivedBytes { buffer, length })
                });
                Completion::Received { token, bytes }
            }
        }
    }
}

/// Receive buffers, and the buffer ring through which the free ones are provided to the kernel.
struct ReceiveBuffers {
    entries: AlignedBuffer,
    memory: AlignedBuffer,
    length: usize,
    mask: u16,
    tail: u16,
}

impl ReceiveBuffers {
    fn new(count: u16, length: usize) -> Self {
        assert!(count.is_power_of_two() && count <= 1 << 15, "the kernel wants a power of two up to 32,768");
        let entries_bytes = usize::from(count) * size_of::<types::BufRingEntry>();
        Self {
            entries: AlignedBuffer::zeroed(entries_bytes.next_multiple_of(BLOCK_BYTES)),
            memory: AlignedBuffer::zeroed(usize::from(count) * length),
            length,
            mask: count - 1,
            tail: 0,
        }
    }

    fn give(&mut self, buffer: u16) {
        let address = self.memory[usize::from(buffer) * self.length..][..self.length].as_mut_ptr();
        let entries = self.entries.as_mut_ptr().cast::<types::BufRingEntry>();
        // SAFETY: the index is below the number of entries, for which `entries` has room.
        let entry = unsafe { entries.add(usize::from(self.tail & self.mask)) };
        // SAFETY: aligned, initialised (zeroed), and not read by the kernel before the tail moves past it.
        let entry = unsafe { &mut *entry };
        entry.set_addr(address.addr() as u64);
        entry.set_len(bytes_count(self.length));
        entry.set_bid(buffer);
        self.tail = self.tail.wrapping_add(1);
        // SAFETY: `entries` points to the first entry of the ring.
        let tail = unsafe { types::BufRingEntry::tail(entries) };
        // SAFETY: an aligned u16 within `entries`, written by this thread only.
        let tail = unsafe { AtomicU16::from_ptr(tail.cast_mut()) };
        tail.store(self.tail, Ordering::Release);
    }
}

fn bytes_count(length: usize) -> u32 {
    u32::try_from(length).expect("operations are shorter than 4 GiB")
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn a_ring_with_operations_in_flight_can_be_dropped() {
        let (here, _there) = UnixStream::pair().unwrap();
        let mut ring = ProbeRing::new(8, None).unwrap();
        ring.provide_receive_buffers(2, 64).unwrap();
        ring.receive(here.as_fd(), 0).unwrap();
        ring.receive(here.as_fd(), 1).unwrap();
        ring.enter(0).unwrap();
        let began = Stopwatch::start();
        drop(ring);
        assert!(began.elapsed() < Duration::from_secs(CANCEL_SECONDS), "cancelling hung");
    }
}
