//! Runs an OpenID Connect provider on the loopback interface.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::error::InteropError;
use super::install;
use super::process::Process;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A running `tests/interop/provider/provider.js`.
#[derive(Debug)]
pub struct IdentityProvider {
    process: Process,
    /// The issuer.
    pub url: String,
}

impl IdentityProvider {
    /// Starts the provider, and installs it first if necessary.
    ///
    /// # Errors
    /// Returns an error if it cannot be installed or started.
    pub fn start(logs: &Path) -> Result<Self, InteropError> {
        let process = Process::start("provider", Command::new("node").arg(install::provider()?), logs)?;
        let url = process.hear(TIMEOUT).ok_or_else(|| process.problem("does not start"))?;
        Ok(Self { process, url })
    }

    /// Has the provider carry out a command, such as `rotate PS256` or `down`.
    ///
    /// # Errors
    /// Returns an error if it does not confirm the command.
    pub fn run(&mut self, command: &str) -> Result<(), InteropError> {
        self.process.say(command);
        self.process.hear_of("done", TIMEOUT)
    }
}
