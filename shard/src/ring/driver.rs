//! Selects the kernel interface that an event loop uses for IO.

use core::fmt;

/// The IO backend of a shard's event loop. Logic, files and protocols are identical with both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Driver {
    /// One io_uring for sockets and files.
    Uring,
    /// epoll for sockets and a few threads for files. Used where io_uring is forbidden or the kernel is too old for it.
    Epoll,
}

impl fmt::Display for Driver {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Uring => "uring",
            Self::Epoll => "epoll",
        })
    }
}
