//! Sets the scheduling policies of threads that share the shards' cores.
#![expect(
    unsafe_code,
    reason = "the system calls for scheduling policies have no safe wrappers among our crates"
)]

use std::io;

use rustix::process::{Pid, getpriority_process, setpriority_process};

/// The lowest priority of a normal thread (`sched(7)`), with about a sixtieth of the default CPU weight.
const NICE_MAX: i32 = 19;
/// Longer than the default time slice, which is at most 3 ms.
const BATCH_SLICE_NS: u64 = 20_000_000;

/// Keeps a thread's share of the CPU, but lets others run first, until it is dropped. The thread does not preempt them when it wakes, and
/// since Linux 6.12 they preempt it, because their time slices are shorter.
#[derive(Debug)]
pub struct BatchPolicy(Pid);

impl BatchPolicy {
    /// Applies the policy to the calling thread. Returns `None`, and changes nothing, unless that has the default policy.
    ///
    /// # Errors
    /// Returns an error if the kernel refuses.
    pub fn enter() -> io::Result<Option<Self>> {
        // SAFETY: the call takes no pointer and changes nothing.
        if unsafe { libc::sched_getscheduler(0) } != libc::SCHED_OTHER {
            return Ok(None);
        }
        let thread = rustix::thread::gettid();
        set_policy(thread, libc::SCHED_BATCH, BATCH_SLICE_NS).map(|()| Some(Self(thread)))
    }
}

impl Drop for BatchPolicy {
    fn drop(&mut self) {
        if let Err(error) = set_policy(self.0, libc::SCHED_OTHER, 0) {
            tracing::warn!(%error, "cannot restore the scheduling policy of a thread");
        }
    }
}

/// Keeps the thread's nice value. A `slice_ns` of 0 selects the default.
fn set_policy(thread: Pid, policy: i32, slice_ns: u64) -> io::Result<()> {
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: policy.cast_unsigned(),
        sched_flags: 0,
        sched_nice: getpriority_process(Some(thread))?,
        sched_priority: 0,
        sched_runtime: slice_ns,
        sched_deadline: 0,
        sched_period: 0,
    };
    let thread = thread.as_raw_nonzero().get();
    // SAFETY: the call only reads `attributes`, which lives through it and states its own size.
    let refused = unsafe { libc::syscall(libc::SYS_sched_setattr, thread, &raw const attributes, 0) };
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
