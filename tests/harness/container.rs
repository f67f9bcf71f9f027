//! Simulates a container's restrictions: Docker's default seccomp filter blocks io_uring.

use std::io;
use std::process::Command;

use rustix::io::Errno;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, TargetArch, apply_filter};

/// The numbers of `io_uring_setup`, `io_uring_enter` and `io_uring_register`, identical on every architecture.
pub const IO_URING_CALLS: [i64; 3] = [425, 426, 427];
/// The environment variable that makes a test program run as if in a container.
const VARIABLE: &str = "PROOF_IN_CONTAINER";

/// Blocks io_uring for this thread and everything that it starts, as containers do.
///
/// # Errors
/// Fails if the kernel rejects the filter.
pub fn enter() -> io::Result<()> {
    refuse_calls(&IO_URING_CALLS, Errno::PERM.raw_os_error().cast_unsigned())
}

/// Makes `calls` fail with `errno` for this thread and everything that it starts.
pub fn refuse_calls(calls: &[i64], errno: u32) -> io::Result<()> {
    let rules = calls.iter().map(|&call| (call, Vec::new())).collect();
    let (otherwise, refused) = (SeccompAction::Allow, SeccompAction::Errno(errno));
    let filter = SeccompFilter::new(rules, otherwise, refused, TargetArch::x86_64);
    let program: BpfProgram = filter.and_then(TryInto::try_into).map_err(io::Error::other)?;
    apply_filter(&program).map_err(io::Error::other)
}

/// Configures a test program to [enter](enter_if_requested) a simulated container.
pub fn request_container(program: &mut Command) {
    program.env(VARIABLE, "1");
}

/// Enters a simulated container if the parent process requested it.
///
/// # Errors
/// As [`enter`].
pub fn enter_if_requested() -> io::Result<()> {
    if std::env::var_os(VARIABLE).is_some() { enter() } else { Ok(()) }
}
