//! The errors that keep a broker from starting or running, and their remedies.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use ringmain_shard::ring::RingError;
use ringmain_tls::TlsError;
use ringmain_wal::replay::ReplayError;
use rustix::io::Errno;

use crate::boot::BootError;
use crate::boot::directory::DirectoryError;
use crate::boot::disk::{CREATE_OPERATION, LockError};

/// Why a broker cannot start or continue.
#[derive(Debug)]
pub enum ServeError {
    /// Another broker has locked the data directory.
    Locked {
        /// The directory.
        path: PathBuf,
        /// That broker's description, from the lock file.
        holder: String,
    },
    /// The data directory holds something other than a broker's data.
    Foreign {
        /// The directory.
        path: PathBuf,
        /// One of the unexpected names in it.
        stranger: String,
    },
    /// The data directory cannot be created or locked.
    Lock(DirectoryError),
    /// The data directory cannot be written.
    DataDirectory {
        /// The directory.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// The contents of the data directory cannot be served.
    Boot(BootError),
    /// A port cannot be bound.
    Bind {
        /// The flag that sets the port.
        flag: &'static str,
        /// The address.
        address: SocketAddr,
        /// The operating system's error.
        error: io::Error,
    },
    /// The event loop cannot be set up.
    Ring(RingError),
    /// Threads, signal handlers or descriptors are unavailable.
    Runtime(io::Error),
    /// The TLS files cannot be used.
    Tls(TlsError),
    /// Storage failed while serving.
    Storage(String),
    /// A shard panicked.
    ShardPanicked(usize),
    /// The broker was interrupted twice.
    Interrupted,
    /// The broker did not stop in time.
    StopTookTooLong,
}

impl ServeError {
    /// Converts a failure to lock the data directory at `path`.
    pub fn locking(path: &Path, error: LockError) -> Self {
        match error {
            LockError::Held { holder } => Self::Locked { path: path.to_owned(), holder },
            LockError::Foreign { stranger: entry } => {
                Self::Foreign { path: path.to_owned(), stranger: entry }
            }
            LockError::Failed(error) => Self::Lock(error),
        }
    }

    pub(super) const fn bind(flag: &'static str, address: SocketAddr, error: io::Error) -> Self {
        Self::Bind { flag, address, error }
    }

    /// Returns whether a shard stopped only because another shard did.
    pub(super) fn is_caused_by_another_shard(&self) -> bool {
        matches!(self, Self::Ring(RingError::PeerFailed))
    }

    /// Returns whether io_uring is unavailable on this host, as opposed to a single call failing.
    pub fn is_without_uring(&self) -> bool {
        use RingError::{Disabled, Filtered, Forbidden, MemoryLimit, Missing, Unsupported};
        let Self::Ring(error) = self else { return false };
        matches!(error, Missing | Disabled { .. } | Filtered | Forbidden | MemoryLimit | Unsupported { .. })
    }

    /// Returns the process's exit code.
    pub fn exit_code(&self) -> u8 {
        if matches!(self, Self::Interrupted) { 130 } else { 1 }
    }

    /// Returns the remedy, if there is one.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            _ if self.is_out_of_descriptors() => Some("raise the limit of open files: ulimit -n 65536"),
            _ if self.is_denied_its_data() => Some(
                "give the data directory and its files to the broker's user with `chown -R USER: DIR`; a broker that ran as root \
                 leaves files that others cannot use",
            ),
            Self::Locked { .. } => Some("stop that broker, or use another --data-dir"),
            Self::Foreign { .. } => Some("use --data-dir with an empty or a new directory"),
            Self::Lock(_) | Self::DataDirectory { .. } => {
                Some("check the path and its permissions, or use another --data-dir")
            }
            Self::Bind { flag, error, .. } => {
                let is_taken = error.kind() == io::ErrorKind::AddrInUse;
                Some(match (*flag, is_taken) {
                    ("--http", true) => "stop the program that has the port, or use --http with another one",
                    ("--http", false) => "use --http with an address of this host",
                    ("--native", true) => {
                        "stop the program that has the port, or use --native with another one"
                    }
                    ("--native", false) => "use --native with an address of this host",
                    ("--kafka", _) => {
                        "stop the program that has the port, or use --kafka with another address of this host"
                    }
                    // A node without a configured id is node 1, and takes that node's port from --peers.
                    (_, true) => {
                        "if another node of this host has the port, give each its own --node-id; otherwise stop the program that \
                         has it, or use --rpc with another one, and --peers too"
                    }
                    (_, false) => {
                        "use --rpc with an address of this host; the default is the one that --peers has for this --node-id"
                    }
                })
            }
            Self::Boot(BootError::Directory(error)) if error.is_out_of_space() => Some(
                "make room on the disk: delete snapshots and copies that share blocks with the data directory first, because each \
                 block that is written over takes new room while there are any",
            ),
            Self::Storage(_) => Some("look at the disk; a restart recovers everything that was acknowledged"),
            Self::ShardPanicked(_) => {
                Some("this is a bug; a restart recovers everything that was acknowledged")
            }
            _ if self.is_without_uring() => Some("with --driver auto the broker does without io_uring"),
            Self::Boot(_)
            | Self::Ring(_)
            | Self::Runtime(_)
            | Self::Tls(_)
            | Self::Interrupted
            | Self::StopTookTooLong => None,
        }
    }
}

impl ServeError {
    fn is_out_of_descriptors(&self) -> bool {
        match self {
            // The event loop's message is the only place that still has the error number.
            Self::Storage(message) => message.ends_with("(os error 24)"),
            _ => self.errno() == Some(Errno::MFILE.raw_os_error()),
        }
    }

    /// Returns whether the data directory exists, but this user may not use it or a file in it.
    fn is_denied_its_data(&self) -> bool {
        let is_about_data = match self {
            Self::Lock(error) => error.operation != CREATE_OPERATION,
            other => matches!(other, Self::DataDirectory { .. } | Self::Boot(_)),
        };
        is_about_data && self.errno() == Some(Errno::ACCESS.raw_os_error())
    }

    /// Returns the operating system's error number, if there is one.
    fn errno(&self) -> Option<i32> {
        match self {
            Self::Lock(error) | Self::Boot(BootError::Directory(error)) => Some(error.errno),
            Self::Boot(BootError::Replay { error: ReplayError::Read { error, .. }, .. }) => Some(error.errno),
            Self::Bind { error, .. } | Self::DataDirectory { error, .. } | Self::Runtime(error) => {
                error.raw_os_error()
            }
            Self::Ring(RingError::Call { errno, .. } | RingError::Listen { errno, .. }) => Some(*errno),
            _ => None,
        }
    }
}

impl core::fmt::Display for ServeError {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Locked { path, holder } => {
                write!(out, "the data directory {} is in use by another broker ({holder})", path.display())
            }
            Self::Foreign { path, stranger: entry } => {
                write!(out, "{} holds {entry:?}, which is not a broker's data", path.display())
            }
            Self::Lock(error) => write!(out, "{error}"),
            Self::DataDirectory { path, error } => {
                write!(out, "the data directory {} cannot be used: {error}", path.display())
            }
            Self::Boot(error) => write!(out, "{error}"),
            Self::Bind { address, error, .. } => write!(out, "cannot listen on {address}: {error}"),
            Self::Ring(error) => write!(out, "{error}"),
            Self::Tls(error) => write!(out, "{error}"),
            Self::Runtime(error) => {
                write!(out, "the operating system refused a thread, signal or descriptor: {error}")
            }
            Self::Storage(message) => write!(out, "storage failed, the node stopped: {message}"),
            Self::ShardPanicked(shard) => write!(out, "shard {shard} stopped because of a bug"),
            Self::Interrupted => out.write_str("interrupted"),
            Self::StopTookTooLong => out.write_str("stopping took too long; what was acknowledged is safe"),
        }
    }
}

impl core::error::Error for ServeError {}

#[cfg(test)]
mod tests {
    use ringmain_wal::group::{Generation, LogId};
    use ringmain_wal::replay::ReadFailed;

    use super::*;

    #[test]
    fn too_few_descriptors_are_reported_from_every_call_that_needs_one() {
        let errno = Errno::MFILE.raw_os_error();
        let refused = || io::Error::from_raw_os_error(errno);
        let directory =
            DirectoryError { path: "d".to_owned(), operation: "open", reason: String::new(), errno };
        for error in [
            ServeError::bind("--native", SocketAddr::from(([127, 0, 0, 1], 7092)), refused()),
            ServeError::bind("--rpc", SocketAddr::from(([127, 0, 0, 1], 33092)), refused()),
            ServeError::DataDirectory { path: PathBuf::from("d"), error: refused() },
            ServeError::Runtime(refused()),
            ServeError::Lock(directory.clone()),
            ServeError::Boot(BootError::Directory(directory)),
            ServeError::Ring(RingError::Call { name: "io_uring_setup", errno }),
            ServeError::Storage(format!(
                "preparing a log failed: {}",
                ringmain_shard::event::FileError::Failed(errno)
            )),
        ] {
            assert!(error.hint().is_some_and(|hint| hint.contains("ulimit -n")), "{error}");
        }
        let taken = io::Error::from(io::ErrorKind::AddrInUse);
        let taken = ServeError::bind("--native", SocketAddr::from(([127, 0, 0, 1], 7092)), taken);
        assert!(taken.hint().is_some_and(|hint| hint.contains("--native")));
        let taken = io::Error::from(io::ErrorKind::AddrInUse);
        let taken = ServeError::bind("--rpc", SocketAddr::from(([127, 0, 0, 1], 33092)), taken);
        assert!(taken.hint().is_some_and(|hint| hint.contains("--rpc") && hint.contains("--node-id")));
        let elsewhere = io::Error::from(io::ErrorKind::AddrNotAvailable);
        let elsewhere = ServeError::bind("--rpc", SocketAddr::from(([10, 0, 0, 1], 33092)), elsewhere);
        assert!(elsewhere.hint().is_some_and(|hint| hint.contains("--node-id")), "nobody has set it");
    }

    #[test]
    fn files_of_another_user_call_for_chown_and_not_for_an_empty_directory() {
        let denied = Errno::ACCESS.raw_os_error();
        let replay = |errno| {
            let error = ReplayError::Read { file: 0, position: 0, error: ReadFailed { errno } };
            ServeError::Boot(BootError::Replay {
                generation: Generation(2),
                log: LogId(0),
                first_file: 0,
                error,
            })
        };
        let directory = |operation| DirectoryError {
            path: "d".to_owned(),
            operation,
            reason: String::new(),
            errno: denied,
        };
        let advice = |error: ServeError| {
            let text = format!("{error}; {}", error.hint().unwrap_or_default());
            (text.contains("chown -R"), text.contains("empty data directory"))
        };
        assert_eq!(advice(replay(denied)), (true, false));
        assert_eq!(advice(ServeError::Lock(directory("lock the data directory"))), (true, false));
        assert_eq!(advice(ServeError::Boot(BootError::Directory(directory("read")))), (true, false));
        assert_eq!(advice(ServeError::Lock(directory(CREATE_OPERATION))), (false, false));
        assert_eq!(advice(replay(Errno::IO.raw_os_error())), (false, true));
    }
}
