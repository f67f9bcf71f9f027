//! Tests the command line as users and scripts run it, with the real program, a real broker and a shell.
//!
//! [`outputs`] compares command output with transcripts; [`bytes`] sends arbitrary bytes through `produce` and `consume`; [`restart`] kills
//! the broker in the middle of `produce`; [`mishaps`] removes the files of individual partitions; [`confined`] runs the broker and demo as
//! an ordinary user with low limits; [`readme`] runs the README's first commands with io_uring blocked. The program is this
//! binary invoked as `ringmain`, so the code under test is what was built with the tests.

pub mod bytes;
pub mod confined;
pub mod error;
pub mod mishaps;
pub mod outputs;
pub mod readme;
pub mod restart;

mod shell;
mod workspace;
