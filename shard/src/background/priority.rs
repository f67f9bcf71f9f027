//! Sets the scheduling policies of threads that share the shards' cores.
#![expect(
    unsafe_code,
    reason = "sched_setscheduler and sched_setattr have no safe wrappers among our crates"
)]

use std::io;

use rustix::process::{getpriority_process, setpriority_process};

/// The lowest priority of a normal thread (`sched(7)`), with about a sixtieth of the default CPU weight.
const NICE_MAX: i32 = 19;
/// Longer than the default time slice, which is at most 3 ms.
const BATCH_SLICE_NS: u64 = 20_000_000;

/// Keeps the calling thread's share of the CPU, but lets others run first. It does not preempt them when it wakes, and since Linux 6.12
/// they preempt it, because their time slices are shorter.
///
/// # Errors
/// Returns an error if the kernel refuses.
pub fn set_batch_policy() -> io::Result<()> {
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: libc::SCHED_BATCH.cast_unsigned(),
        sched_flags: 0,
        sched_nice: getpriority_process(None)?,
        sched_priority: 0,
        sched_runtime: BATCH_SLICE_NS,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the call reads `attributes`, which lives through it and states its own size, and concerns the calling thread alone.
    let refused = unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
    if refused == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Gives the calling thread, and those that it starts later, idle priority (`sched(7)`).
///
/// # Errors
/// Returns an error if the kernel refuses.
pub fn set_idle_priority() -> io::Result<()> {
    let parameters = libc::sched_param { sched_priority: 0 };
    // SAFETY: the call reads `parameters`, which lives through it, and concerns the calling thread alone.
    let refused = unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &raw const parameters) };
    if refused == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Lowers the calling thread's priority as far as is permitted. Logs a warning if it cannot be lowered at all.
pub(super) fn lower_priority(name: &str) {
    // On Linux, `setpriority` also affects only the calling thread.
    let refused = set_idle_priority().is_err().then(|| setpriority_process(None, NICE_MAX));
    if let Some(Err(error)) = refused {
        tracing::warn!(
            name,
            %error,
            "may not lower the priority of the thread that inspects and compacts segments: clients may have to wait for it"
        );
    }
}
