//! Runs Azurite, Microsoft's emulator of Azure Blob Storage, on the loopback interface.

use std::fs::{self, File};
use std::process::{Child, Command, Stdio};

use ringmain_server::serve::LoopbackPorts;
use tempfile::TempDir;

use super::minio::Variables;
use crate::outcome::{Outcome, TIMEOUT, ensure};
use crate::wait::wait_until;

/// The container that exists from the start.
pub const CONTAINER: &str = "records";
const ACCOUNT: &str = "ringmain";
/// [`SECRET`](super::minio::SECRET) in base64.
const KEY: &str = "T25seUZvclRoaXNUZXN0U2VydmVy";

/// An Azurite server that keeps its data in memory. It is killed when dropped, or when the thread that started it ends.
#[derive(Debug)]
pub struct Azurite {
    process: Child,
    port: LoopbackPorts,
    directory: TempDir,
}

impl Azurite {
    /// Starts a server, and installs it first if necessary.
    ///
    /// # Errors
    /// Fails if the server cannot be installed or does not become ready.
    pub fn start() -> Outcome<Self> {
        let (script, port, directory) =
            (crate::interop::install::azurite()?, LoopbackPorts::reserve(1)?, tempfile::tempdir()?);
        let log = File::create(directory.path().join("log"))?;
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "node"]).arg(script).current_dir(directory.path());
        command.args([
            &port.addresses().next().expect("one port is reserved").port().to_string(),
            ACCOUNT,
            KEY,
            CONTAINER,
        ]);
        let process = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        let mut azurite = Self { process, port, directory };
        let mut output = String::new();
        wait_until(TIMEOUT, || {
            let has_ended = !matches!(azurite.process.try_wait(), Ok(None));
            output = fs::read_to_string(azurite.directory.path().join("log")).unwrap_or_default();
            has_ended || output.contains("ready\n")
        });
        ensure(output.contains("ready\n"), || format!("Azurite is not ready:\n{output}"))?;
        Ok(azurite)
    }

    /// Returns the variables for a client.
    #[must_use]
    pub fn variables(&self) -> Variables {
        let address = self.port.addresses().next().expect("one port is reserved");
        vec![
            ("AZURE_STORAGE_ENDPOINT", format!("http://{address}/{ACCOUNT}")),
            ("AZURE_STORAGE_ACCOUNT_NAME", ACCOUNT.to_owned()),
            ("AZURE_STORAGE_ACCOUNT_KEY", KEY.to_owned()),
        ]
    }
}

impl Drop for Azurite {
    fn drop(&mut self) {
        // These fail only if it has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
