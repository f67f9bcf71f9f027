//! Runs the operator's `--on-switch` command.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};

use crate::failure::Failure;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Ends a command and its children if the drill stops waiting for it, so that it cannot redirect clients later.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            // It may have ended in the meantime.
            let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
            let _ = self.0.wait();
        }
    }
}

/// Runs `command` in a shell. Its output goes to stderr, because stdout is for the report.
pub(super) async fn run(command: &str, target: &str, broker: &str, prefix: &str) -> Result<String, Failure> {
    let failed = |problem: String| Failure::failed("switch_failed", format!("--on-switch failed: {problem}"));
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", command]).stdin(Stdio::null()).stdout(io::stderr()).process_group(0).envs([
        ("RINGMAIN_DRILL_TARGET", target),
        ("RINGMAIN_DRILL_BROKER", broker),
        ("RINGMAIN_DRILL_PREFIX", prefix),
    ]);
    let mut running = Running(shell.spawn().map_err(|error| failed(error.to_string()))?);
    loop {
        match running.0.try_wait().map_err(|error| failed(error.to_string()))? {
            Some(status) if status.success() => return Ok("the command succeeded".to_owned()),
            Some(status) => return Err(failed(status.to_string())),
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}
