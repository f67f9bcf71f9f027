//! Errors that prevent an event loop from starting or continuing. Each names the failed call and a remedy.

use core::error::Error;
use core::fmt;
use std::io;
use std::net::SocketAddr;

/// An event loop error caused by the environment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RingError {
    /// The kernel has no `io_uring_setup` (`ENOSYS`).
    Missing,
    /// The sysctl `kernel.io_uring_disabled` forbids io_uring.
    Disabled {
        /// The setting: 1 for all but a privileged group, 2 for everybody.
        level: u8,
    },
    /// A seccomp filter, as is common in containers, blocks io_uring. The filter may return any error.
    Filtered,
    /// Something else, such as a security module, forbids io_uring (`EPERM`, `EACCES`).
    Forbidden,
    /// Allocating the ring failed (`ENOMEM`). Either the locked memory limit, against which recent kernels count the rings of unprivileged
    /// users, or the cgroup's memory limit is too low.
    MemoryLimit,
    /// The kernel has io_uring but lacks a required feature.
    Unsupported {
        /// The feature's name in the kernel's interface.
        feature: &'static str,
        /// The first Linux version that has it.
        linux: &'static str,
    },
    /// A system call failed unexpectedly.
    Call {
        /// The name of the system call.
        name: &'static str,
        /// The operating system's error number.
        errno: i32,
    },
    /// A bound socket could not start to listen.
    Listen {
        /// The socket's address.
        address: SocketAddr,
        /// The operating system's error number.
        errno: i32,
    },
    /// Another shard could not start, so this one did not either.
    PeerFailed,
}

impl RingError {
    /// Returns the error for system call `name` failing with `error`.
    pub(super) fn call(name: &'static str, error: &io::Error) -> Self {
        Self::Call { name, errno: error.raw_os_error().unwrap_or(0) }
    }
}

impl fmt::Display for RingError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message = |errno: &i32| io::Error::from_raw_os_error(*errno);
        match self {
            Self::Missing => out.write_str("this kernel has no io_uring; use Linux 6.1 or newer"),
            Self::Disabled { level } => write!(
                out,
                "io_uring is switched off, kernel.io_uring_disabled is {level}; \
                 allow it with: sysctl -w kernel.io_uring_disabled=0"
            ),
            Self::Filtered => out.write_str(
                "a seccomp filter blocks io_uring, as those of containers do; allow io_uring_setup, io_uring_enter and \
                 io_uring_register in its profile, or run the container with --security-opt seccomp=unconfined",
            ),
            Self::Forbidden => out.write_str(
                "io_uring is forbidden to this program, but not by sysctl or seccomp; look at the rules of the security \
                 module (SELinux, AppArmor)",
            ),
            Self::MemoryLimit => out.write_str(
                "io_uring was refused memory; raise the limit of locked memory (ulimit -l 8192, or LimitMEMLOCK=8M of a \
                 systemd unit), or the memory limit of the control group",
            ),
            Self::Unsupported { feature, linux } => {
                write!(out, "this kernel lacks {feature}; use Linux {linux} or newer")
            }
            Self::Call { name, errno } => write!(out, "{name} failed: {}", message(errno)),
            Self::Listen { address, errno } => write!(out, "cannot listen on {address}: {}", message(errno)),
            Self::PeerFailed => out.write_str("another shard could not start"),
        }
    }
}

impl Error for RingError {}

/// The reason why `run` failed, before or inside the event loop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunError<E> {
    /// The ring could not be set up or entered.
    Ring(RingError),
    /// The host could not be created.
    Host(E),
}

impl<E> From<RingError> for RunError<E> {
    fn from(error: RingError) -> Self {
        Self::Ring(error)
    }
}

impl<E: fmt::Display> fmt::Display for RunError<E> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ring(error) => fmt::Display::fmt(error, out),
            Self::Host(error) => fmt::Display::fmt(error, out),
        }
    }
}

impl<E: Error> Error for RunError<E> {}
