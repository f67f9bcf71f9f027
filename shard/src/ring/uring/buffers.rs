//! Provided buffers, from which the kernel picks when bytes arrive, so that an idle connection holds no buffer.
#![expect(unsafe_code, reason = "memory shared with the kernel: the ring of provided buffers")]

use core::slice;
use core::sync::atomic::{AtomicU16, Ordering};
use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};

use io_uring::IoUring;
use io_uring::types::BufRingEntry;

use crate::ring::error::RingError;

/// The only group of provided buffers on the ring.
pub(super) const BUFFER_GROUP: u16 = 0;

const PAGE_BYTES: usize = 4096;
/// The kernel requires page-aligned descriptors, and arm64 kernels have pages of 4, 16 or 64 KiB.
const PAGE_BYTES_MAX: usize = 64 * 1024;

/// A ring of buffer descriptors, which the kernel reads, followed by the buffers, which it fills.
#[derive(Debug)]
pub(super) struct ReceiveBuffers {
    /// An owned allocation with layout `layout`.
    memory: *mut u8,
    layout: Layout,
    count: u16,
    /// The size of the descriptors, which the buffers follow.
    descriptors_bytes: usize,
    buffer_bytes: u32,
    /// Total number of descriptors put into the ring, wrapping.
    tail: u16,
}

impl ReceiveBuffers {
    /// Registers `count` buffers with `ring`. They must live until no in-flight operation could pick one.
    ///
    /// # Panics
    /// Panics unless `count` is a power of two up to 32,768 and `buffer_bytes` is positive.
    pub(super) fn register(ring: &IoUring, count: u16, buffer_bytes: u32) -> Result<Self, RingError> {
        assert!(count.is_power_of_two(), "the kernel wants a power of two of receive buffers, not {count}");
        assert!(buffer_bytes > 0, "a receive buffer holds at least a byte");
        // Whole pages, so that the buffers start at a page boundary.
        let descriptors_bytes = (usize::from(count) * size_of::<BufRingEntry>()).next_multiple_of(PAGE_BYTES);
        let bytes = descriptors_bytes + usize::from(count) * buffer_bytes as usize;
        let layout = Layout::from_size_align(bytes, PAGE_BYTES_MAX).expect("at most 32,768 buffers of 4 GiB");
        // SAFETY: the layout is not empty: `count` is at least one.
        let memory = unsafe { alloc_zeroed(layout) };
        if memory.is_null() {
            handle_alloc_error(layout);
        }
        let mut buffers = Self { memory, layout, count, descriptors_bytes, buffer_bytes, tail: 0 };
        // SAFETY: the descriptors are `count` zeroed, page-aligned entries. They stay allocated while the ring can read them, because their
        // owner frees them only when no operation is in flight, and otherwise leaks them.
        let registered = unsafe {
            ring.submitter().register_buf_ring_with_flags(memory.addr() as u64, count, BUFFER_GROUP, 0)
        };
        registered.map_err(|error| match error.raw_os_error() {
            Some(libc::ENOMEM) => RingError::MemoryLimit,
            Some(libc::EINVAL) => {
                RingError::Unsupported { feature: "IORING_REGISTER_PBUF_RING", linux: "5.19" }
            }
            _ => RingError::call("io_uring_register(IORING_REGISTER_PBUF_RING)", &error),
        })?;
        for buffer in 0..count {
            buffers.give_back(buffer);
        }
        Ok(buffers)
    }

    /// Returns the first `length` bytes of a buffer that a completion named.
    #[inline]
    pub(super) fn lent(&self, buffer: u16, length: usize) -> &[u8] {
        assert!(length <= self.buffer_bytes as usize, "the kernel fills at most a whole buffer");
        let start = self.buffer(buffer);
        // SAFETY: the bytes lie within the allocation, are initialised (zeroed, then written by the kernel), and the
        // kernel does not touch a buffer between its completion and `give_back`, which needs `&mut self`.
        unsafe { slice::from_raw_parts(start, length) }
    }

    /// Lets the kernel pick `buffer` again.
    #[inline]
    pub(super) fn give_back(&mut self, buffer: u16) {
        let start = self.buffer(buffer);
        let index = usize::from(self.tail & (self.count - 1));
        let descriptors = self.memory.cast::<BufRingEntry>();
        // SAFETY: the index is below `count`, so the entry lies within the allocation.
        let descriptor = unsafe { descriptors.add(index) };
        // SAFETY: the entry is initialised and not aliased. The kernel reads it only once the tail has passed it.
        let descriptor = unsafe { &mut *descriptor };
        descriptor.set_addr(start.addr() as u64);
        descriptor.set_len(self.buffer_bytes);
        descriptor.set_bid(buffer);

        self.tail = self.tail.wrapping_add(1);
        // SAFETY: `descriptors` is the address of the first of `count` initialised entries.
        let tail = unsafe { BufRingEntry::tail(descriptors) };
        // SAFETY: the tail is an aligned u16 within the ring that only this thread writes, and that the kernel reads
        // with acquire semantics; its pointer comes from the allocation, which may be written.
        let tail = unsafe { AtomicU16::from_ptr(tail.cast_mut()) };
        tail.store(self.tail, Ordering::Release);
    }

    /// Returns the start address of `buffer`.
    #[inline]
    fn buffer(&self, buffer: u16) -> *mut u8 {
        assert!(buffer < self.count, "the kernel names a buffer that it was given");
        let offset = self.descriptors_bytes + usize::from(buffer) * self.buffer_bytes as usize;
        // SAFETY: `offset` lies within the allocation because `buffer` is below `count`.
        unsafe { self.memory.add(offset) }
    }
}

impl Drop for ReceiveBuffers {
    fn drop(&mut self) {
        // SAFETY: allocated by `register` with this layout, and freed only here.
        unsafe { dealloc(self.memory, self.layout) };
    }
}
