//! Runs a single `ringmain serve` process with a tier.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use ringmain_client::ClientConfig;
use ringmain_client::blocking::Client;
use ringmain_server::serve::LoopbackPorts;
use ringmain_tests::outcome::{Outcome, TIMEOUT, ensure};
use ringmain_tests::process::{Broker, PROGRAM};
use ringmain_tests::tier::minio::{SECRET, Variables};
use ringmain_tests::wait::wait_until;
use tempfile::TempDir;

/// A node with one shard. It keeps its address and data across restarts.
pub(super) struct Server {
    broker: Option<Broker>,
    /// Another build to run instead of this one.
    pub(super) binary: Option<PathBuf>,
    arguments: Vec<String>,
    variables: Variables,
    port: LoopbackPorts,
    directory: TempDir,
}

impl Server {
    /// Prepares a node, but does not start it. `arguments` are separated by spaces.
    pub(super) fn new(arguments: &str, variables: Variables) -> Outcome<Self> {
        let directory = tempfile::tempdir_in(crate::failover::scratch_root()?)?;
        let arguments = arguments.split_whitespace().map(str::to_owned).collect();
        Ok(Self {
            broker: None,
            binary: None,
            arguments,
            variables,
            port: LoopbackPorts::reserve(1)?,
            directory,
        })
    }

    fn address(&self) -> String {
        self.port.addresses().next().expect("one port is reserved").to_string()
    }

    fn log(&self) -> PathBuf {
        self.directory.path().join("log")
    }

    fn command(&self) -> Outcome<Command> {
        let mut command = ringmain(self.binary.as_deref())?;
        command.args(["serve", "--shards", "1", "--ends-with", &std::process::id().to_string()]);
        command.args(["--native", &self.address(), "--kafka", "off", "--http", "off"]);
        command.arg("--data-dir").arg(self.directory.path().join("data"));
        command.args(&self.arguments).envs(self.variables.iter().cloned());
        Ok(command)
    }

    /// Starts the node, after killing it with SIGKILL if it runs, and returns a client.
    pub(super) fn restart(&mut self) -> Outcome<Client> {
        self.broker.take().map(Broker::kill).transpose()?;
        self.broker = Some(Broker::start(&mut self.command()?, &self.log())?);
        self.connect()
    }

    pub(super) fn connect(&self) -> Outcome<Client> {
        Ok(Client::connect(&self.address(), ClientConfig::default())?)
    }

    /// Checks that the node refuses to start, with a message that contains `expected`.
    pub(super) fn check_refuses(&self, expected: &str) -> Outcome {
        let log = File::create(self.log())?;
        let mut process = self.command()?.stdout(log.try_clone()?).stderr(log).spawn()?;
        wait_until(TIMEOUT, || !matches!(process.try_wait(), Ok(None)));
        process.kill()?;
        let (status, output) = (process.wait()?, check_log(&self.log())?);
        ensure(status.code().is_some_and(|code| code != 0) && output.contains(expected), || {
            format!("expected a failed start that says \"{expected}\", got {status}:\n{output}")
        })
    }

    /// Returns the most memory that the process has had resident.
    pub(super) fn peak_resident_bytes(&self) -> Outcome<u64> {
        let process = self.broker.as_ref().ok_or("the broker is not running")?.process_id();
        let status = fs::read_to_string(format!("/proc/{}/status", process.as_raw_nonzero()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
        Ok(line.ok_or("no VmHWM")?.trim().parse::<u64>()? * 1024)
    }

    /// Stops the node and checks its log. If the scenario has failed, adds the log to its error instead.
    pub(super) fn finish(mut self, outcome: Outcome) -> Outcome {
        if let Err(error) = outcome {
            return Err(format!("{}\n{error}", fs::read_to_string(self.log()).unwrap_or_default()).into());
        }
        self.broker.take().map(Broker::stop).transpose()?;
        check_log(&self.log()).map(drop)
    }
}

/// Returns a command that runs `binary`, or else this program as the command line.
pub(crate) fn ringmain(binary: Option<&Path>) -> Outcome<Command> {
    let mut command = Command::new(binary.map_or_else(std::env::current_exe, |path| Ok(path.to_owned()))?);
    command.arg0(PROGRAM).stdin(Stdio::null());
    Ok(command)
}

/// Returns a node's log, after checking that it has neither the secret key nor a panic.
pub(crate) fn check_log(path: &Path) -> Outcome<String> {
    let log = fs::read_to_string(path)?;
    ensure(!log.contains(SECRET) && !log.contains("panicked at"), || format!("a secret or a panic:\n{log}"))?;
    Ok(log)
}
