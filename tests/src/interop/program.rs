//! Drives client programs with commands and reads their responses, one JSON object per line.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use ringmain_tests::interop::install::{self, Package};
use ringmain_tests::interop::process::Process;
use ringmain_tests::skip::skip;
use serde_json::Value;

use super::clients::Client;

/// Time limit for a response. The programs time out earlier themselves and report that.
const COMMAND_RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);

/// A client's program. Killed when dropped.
#[derive(Debug)]
pub(crate) struct Program {
    pub(super) client: &'static Client,
    process: Process,
}

/// All selected clients that could be installed.
#[derive(Clone, Debug)]
pub struct Programs {
    pub(crate) packages: PathBuf,
    pub(super) logs: PathBuf,
    clients: Vec<&'static Client>,
    /// The first command sent to each program if it has to authenticate.
    login: Option<Value>,
}

impl Programs {
    /// Installs any of `clients` that are missing. Clients that are unavailable on this machine are reported as skipped.
    ///
    /// # Errors
    /// Returns an error if there is no directory to install them in.
    pub fn install(
        clients: impl IntoIterator<Item = &'static Client>,
        logs: &Path,
    ) -> Result<Self, InteropError> {
        let packages = install::packages()?;
        let mut programs = Self { packages, logs: logs.to_owned(), clients: Vec::new(), login: None };
        for client in clients {
            let has = |package: &&Package| programs.install_more(client.name, package);
            if client.packages.iter().map(has).collect::<Result<Vec<_>, _>>()?.contains(&false) {
                continue;
            }
            programs.clients.push(client);
        }
        Ok(programs)
    }

    /// Installs an extra package for a test if it is missing. If it is unavailable on this machine, reports a skip and returns false.
    pub(super) fn install_more(&self, trial: &str, package: &Package) -> Result<bool, InteropError> {
        match package.install(&self.packages) {
            Ok(()) => Ok(true),
            Err(InteropError::Install { what, problem }) => {
                skip(&format!("interop {trial}"), &format!("{what} cannot be installed: {problem}"));
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns a clone whose programs authenticate with the `login` command.
    pub(crate) fn with_login(&self, login: Value) -> Self {
        Self { login: Some(login), ..self.clone() }
    }

    /// Starts the program of each client.
    pub(super) fn start(&self, broker: SocketAddr) -> Result<Vec<Program>, InteropError> {
        self.clients.iter().map(|client| self.start_one(client, broker)).collect()
    }

    /// Returns the clients that are libraries. The others do not support groups.
    pub(crate) fn libraries(&self) -> impl Iterator<Item = &'static Client> {
        self.clients.iter().copied().filter(|client| client.is_library)
    }

    /// Starts each library.
    pub(super) fn start_libraries(&self, broker: SocketAddr) -> Result<Vec<Program>, InteropError> {
        self.libraries().map(|client| self.start_one(client, broker)).collect()
    }

    /// Starts one client's program. Multiple broker addresses are separated by commas.
    pub(crate) fn start_one(
        &self,
        client: &'static Client,
        broker: impl ToString,
    ) -> Result<Program, InteropError> {
        let process =
            Process::start(client.name, client.command(&self.packages).arg(broker.to_string()), &self.logs)?;
        let mut program = Program { client, process };
        if let Some(login) = &self.login {
            program.send_request(login)?;
        }
        Ok(program)
    }
}

impl Program {
    /// Sends a command and returns the response.
    pub(crate) fn send_request(&mut self, command: &Value) -> Result<Value, InteropError> {
        let name = self.client.name;
        self.process.say(&command.to_string());
        let Some(response) = self.process.hear(COMMAND_RESPONSE_TIMEOUT) else {
            return Err(self.process.problem(&format!("does not answer {}", command["do"])));
        };
        let response: Value = serde_json::from_str(&response)
            .map_err(|error| InteropError::client(name, format!("{error} in {response:?}")))?;
        match response["error"].as_str() {
            Some(error) => {
                let problem = format!("{} {}: {error}", command["do"], command["topic"]);
                Err(InteropError::client(name, problem))
            }
            None => Ok(response),
        }
    }

    /// Kills the program with SIGKILL.
    pub(super) fn kill(&mut self) {
        self.process.kill();
    }
}
