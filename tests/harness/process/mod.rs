//! Runs nodes as processes, which a test can kill. A [`Broker`] is one process, and a [`Node`] outlives its processes.

mod broker;
mod error;
mod node;

use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

pub use broker::Broker;
pub use error::{BrokerError, BrokerProblem};
pub use node::Node;

/// The name under which a test's binary is the command line.
pub const PROGRAM: &str = "ringmain";

/// Returns a command that runs `program` as the command line.
pub fn command_line(program: impl AsRef<Path>) -> Command {
    let mut command = Command::new(program.as_ref());
    command.arg0(PROGRAM);
    command
}

/// Makes a command line serve, until the thread that starts it ends.
pub fn serve(mut command: Command) -> Command {
    command.args(["serve", "--ends-with", &std::process::id().to_string()]);
    command
}

/// Returns the parent directory for runs. It has to be on a disk, which the system's temporary directory may not be.
pub fn scratch_root() -> io::Result<PathBuf> {
    let build = std::env::current_exe()?;
    Ok(build.parent().unwrap_or(&build).to_owned())
}
