//! Runs command lines as a shell does.

use std::io::Write;
use std::process::{Command, Stdio};
use std::thread;

use super::error::CommandsError;
use super::workspace::Workspace;

/// A command that takes longer is considered hung.
const SECONDS_MAX: u32 = 120;
/// The exit code of `timeout` when it had to terminate the command.
const TIMED_OUT: i32 = 124;

/// The output and exit status of a command line.
#[derive(Debug)]
pub(super) struct Said {
    pub(super) stdout: Vec<u8>,
    pub(super) stderr: Vec<u8>,
    pub(super) exit: i32,
}

impl Said {
    /// Returns standard output if the command exited with 0 and wrote nothing to stderr.
    pub(super) fn quietly(self, line: &str) -> Result<Vec<u8>, CommandsError> {
        let Self { stdout, stderr, exit } = self;
        if exit == 0 && stderr.is_empty() {
            return Ok(stdout);
        }
        let stderr = String::from_utf8_lossy(&stderr);
        Err(CommandsError::broken(format!("`{line}` ended with {exit} and said {stderr:?}")))
    }
}

/// Runs `line` in the trial's directory, with `stdin` and additional environment variables.
pub(super) fn run(
    workspace: &Workspace,
    variables: &[(&str, String)],
    line: &str,
    stdin: Vec<u8>,
) -> Result<Said, CommandsError> {
    let path = std::env::var("PATH").unwrap_or_default();
    let mut process = Command::new("timeout")
        .args(["--kill-after=5", &SECONDS_MAX.to_string(), "bash", "-o", "pipefail", "-c", line])
        .current_dir(workspace.work())
        .env("PATH", format!("{}:{path}", workspace.programs().display()))
        // Reproduce the environment of a user who has configured nothing.
        .env_remove("RINGMAIN_BROKER")
        .env("COLUMNS", "100")
        .env("LC_ALL", "C.UTF-8")
        .envs(variables.iter().map(|(name, value)| (name, value)))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(CommandsError::io("starting a shell"))?;
    let mut input = process.stdin.take().expect("it was asked for");
    // A command may exit without reading all of its input.
    let writer = thread::spawn(move || drop(input.write_all(&stdin)));
    let output = process.wait_with_output().map_err(CommandsError::io("waiting for a shell"))?;
    writer.join().expect("writing does not panic");
    match output.status.code() {
        Some(TIMED_OUT) | None => {
            Err(CommandsError::broken(format!("`{line}` did not end within {SECONDS_MAX} s")))
        }
        Some(exit) => Ok(Said { stdout: output.stdout, stderr: output.stderr, exit }),
    }
}
