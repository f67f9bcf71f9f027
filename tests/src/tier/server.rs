//! Runs a single node with a tier, and checks its log.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};

use ringmain_tests::outcome::{Outcome, TIMEOUT, ensure};
use ringmain_tests::process::{Node, command_line, scratch_root};
use ringmain_tests::tier::minio::{SECRET, Variables};
use ringmain_tests::wait::wait_until;

/// Prepares a node with one shard that runs `binary`, or else this program. `flags` are separated by spaces.
pub(super) fn prepare(binary: Option<&Path>, flags: &str, variables: Variables) -> Outcome<Node> {
    let flags = ["--shards", "1", "--kafka", "off"].into_iter().chain(flags.split_whitespace());
    let mut node = Node::new(binary.unwrap_or(&std::env::current_exe()?), &scratch_root()?, flags)?;
    node.variables = variables;
    Ok(node)
}

/// Checks that a node refuses to start, with a message that contains `expected`.
pub(super) fn check_refuses(node: &Node, expected: &str) -> Outcome {
    let log = File::create(node.log_path())?;
    let mut process =
        node.serve_command().stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
    wait_until(TIMEOUT, || !matches!(process.try_wait(), Ok(None)));
    process.kill()?;
    let (status, output) = (process.wait()?, check_log(&node.log_path())?);
    ensure(status.code().is_some_and(|code| code != 0) && output.contains(expected), || {
        format!("expected a failed start that says \"{expected}\", got {status}:\n{output}")
    })
}

/// Returns the most memory that a node's process has had resident.
pub(super) fn peak_resident_bytes(node: &Node) -> Outcome<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", node.broker().process_id().as_raw_nonzero()))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
    Ok(line.ok_or("no VmHWM")?.trim().parse::<u64>()? * 1024)
}

/// Stops a node and checks its log. If the scenario has failed, adds the log to its error instead.
pub(super) fn finish(mut node: Node, outcome: Outcome) -> Outcome {
    if let Err(error) = outcome {
        return Err(format!("{}\n{error}", fs::read_to_string(node.log_path()).unwrap_or_default()).into());
    }
    node.stop()?;
    check_log(&node.log_path()).map(drop)
}

/// Returns a command that runs this program as the command line.
pub(crate) fn ringmain() -> Outcome<Command> {
    let mut command = command_line(std::env::current_exe()?);
    command.stdin(Stdio::null());
    Ok(command)
}

/// Returns a node's log, after checking that it has neither the secret key nor a panic.
pub(crate) fn check_log(path: &Path) -> Outcome<String> {
    let log = fs::read_to_string(path)?;
    ensure(!log.contains(SECRET) && !log.contains("panicked at"), || format!("a secret or a panic:\n{log}"))?;
    Ok(log)
}
