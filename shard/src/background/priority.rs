//! Sets idle priority, at which the kernel runs a thread only when nothing else needs the core.
#![expect(unsafe_code, reason = "sched_setscheduler has no safe wrapper among our crates")]

use std::io;

use rustix::process::setpriority_process;

/// The lowest priority of a normal thread (`sched(7)`), with about a sixtieth of the default CPU weight.
const NICE_MAX: i32 = 19;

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
