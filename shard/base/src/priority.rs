//! Sets the scheduling policies of threads that share the shards' cores.
#![expect(
    unsafe_code,
    reason = "the system calls for scheduling policies have no safe wrappers among our crates"
)]

use std::{fs, io};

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
        let thread = rustix::thread::gettid();
        if !has_policy(thread, libc::SCHED_OTHER) {
            return Ok(None);
        }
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

fn has_policy(thread: Pid, policy: i32) -> bool {
    // SAFETY: the call takes no pointer and changes nothing.
    unsafe { libc::sched_getscheduler(thread.as_raw_nonzero().get()) == policy }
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

/// Gives normal priority to all threads of this process that have idle priority, including those that an executor or io_uring has started.
///
/// A process exits only once each of its threads has run again. On a busy host, one with idle priority waits many seconds for that.
///
/// # Errors
/// Returns an error if `/proc` cannot be read, or the process has neither `CAP_SYS_NICE` nor an `RLIMIT_NICE` that allows its nice value.
pub fn raise_idle_threads() -> io::Result<()> {
    for entry in fs::read_dir("/proc/self/task")? {
        let thread = entry?.file_name().to_str().and_then(|name| Pid::from_raw(name.parse().ok()?));
        if let Some(thread) = thread.filter(|&thread| has_policy(thread, libc::SCHED_IDLE))
            && let Err(error) = set_policy(thread, libc::SCHED_OTHER, 0)
            // The thread may have exited meanwhile.
            && error.raw_os_error() != Some(libc::ESRCH)
        {
            return Err(error);
        }
    }
    Ok(())
}

/// Lowers the calling thread's priority as far as is permitted. Logs a warning if it cannot be lowered at all.
pub fn lower_priority(name: &str) {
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

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// Starts a thread with `policy`, which lives until the returned sender is dropped.
    fn spawn(policy: i32) -> (Pid, mpsc::Sender<()>) {
        let ((report, reported), (stop, stopped)) = (mpsc::channel(), mpsc::channel());
        std::thread::spawn(move || {
            report.send(rustix::thread::gettid()).unwrap();
            stopped.recv()
        });
        let thread = reported.recv().unwrap();
        set_policy(thread, policy, 0).unwrap();
        (thread, stop)
    }

    #[test]
    fn only_idle_threads_are_raised_and_a_refusal_is_reported() {
        let [probe, first, batch, last] =
            [libc::SCHED_IDLE, libc::SCHED_IDLE, libc::SCHED_BATCH, libc::SCHED_IDLE].map(spawn);
        let is_permitted = set_policy(probe.0, libc::SCHED_OTHER, 0).is_ok();
        assert_eq!(raise_idle_threads().is_ok(), is_permitted);
        assert_eq!([first.0, last.0].map(|thread| has_policy(thread, libc::SCHED_OTHER)), [is_permitted; 2]);
        assert!(has_policy(batch.0, libc::SCHED_BATCH));
    }
}
