//! Kills and restarts the broker during `topic produce`. The command must succeed, and every record must be stored exactly once, in input
//! order.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;

use ringmain_tests::process::Broker;

use super::error::CommandsError;
use super::shell;
use super::workspace::Workspace;
use crate::crash::directory::free_address;

/// Records between two kills.
const RECORDS_PER_KILL: usize = 20_000;
/// How many of those records are sent while the broker is down or about to be killed.
const RECORDS_AROUND_A_KILL: usize = 5_000;

/// What was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestartReport {
    /// Records, each acknowledged and stored once.
    pub records: usize,
    /// Times the broker was killed meanwhile.
    pub kills: usize,
}

/// Produces records while killing the broker `kills` times.
///
/// # Errors
/// Fails if a record is missing, duplicated or out of order, or if the trial cannot be run.
pub fn run(kills: usize) -> Result<RestartReport, CommandsError> {
    let workspace = Workspace::make()?;
    let address =
        free_address().map_err(|error| CommandsError::broken(format!("no port for a broker: {error}")))?;
    let start = || start(&workspace, address);
    let mut broker = start()?;
    let variables = [("RINGMAIN_BROKER", address.to_string())];
    let create = "ringmain topic create numbers --partitions 1";
    shell::run(&workspace, &variables, create, Vec::new())?.quietly(create)?;

    let mut produce = Command::new(workspace.program())
        .args(["topic", "produce", "numbers", "--report", "--broker", &address.to_string()])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(CommandsError::io("starting a command"))?;
    let mut input = produce.stdin.take().expect("it was asked for");
    let output = BufReader::new(produce.stdout.take().expect("it was asked for"));
    // Drain the output continuously: a command that is blocked on writing stops reading its input.
    let (sender, reported) = mpsc::channel();
    let reader = thread::spawn(move || {
        output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)).unwrap_or_default();
    });
    let mut send = |numbers: std::ops::Range<usize>| {
        let lines: String = numbers.map(|number| format!("{number}\n")).collect();
        input.write_all(lines.as_bytes()).map_err(CommandsError::io("writing to a command"))
    };
    let records = (kills + 1) * RECORDS_PER_KILL;
    let mut acknowledged = 0;
    for kill in 1..=kills {
        let reached = kill * RECORDS_PER_KILL;
        send(reached - RECORDS_PER_KILL..reached)?;
        // Kill when some records are stored, some are in flight, and some are not yet sent.
        while acknowledged < reached - RECORDS_AROUND_A_KILL {
            let line = reported.recv();
            line.map_err(|_| CommandsError::broken("`topic produce` ended before its input did"))?;
            acknowledged += 1;
        }
        broker.kill()?;
        broker = start()?;
    }
    send(records - RECORDS_PER_KILL..records)?;
    drop(input);
    acknowledged += reported.iter().count();
    reader.join().expect("reading does not panic");
    let ended = produce.wait_with_output().map_err(CommandsError::io("waiting for a command"))?;
    if !ended.status.success() || acknowledged != records {
        let said = String::from_utf8_lossy(&ended.stderr);
        return Err(CommandsError::broken(format!(
            "`topic produce` ended with {}, {acknowledged} of {records} records acknowledged: {said}",
            ended.status
        )));
    }
    let consume = "ringmain topic consume numbers -e";
    check(&shell::run(&workspace, &variables, consume, Vec::new())?.quietly(consume)?, records)?;
    broker.stop()?;
    Ok(RestartReport { records, kills })
}

fn start(workspace: &Workspace, address: SocketAddr) -> Result<Broker, CommandsError> {
    let mut serve = Command::new(workspace.program());
    serve.args(["serve", "--data-dir", "data", "--shards", "2", "--native", &address.to_string()]);
    Ok(Broker::start(serve.current_dir(workspace.work()), &workspace.log())?)
}

/// Checks that the output contains all record numbers in order.
fn check(output: &[u8], records: usize) -> Result<(), CommandsError> {
    let text = String::from_utf8_lossy(output);
    let mut lines = text.lines();
    for expected in 0..records {
        let came = lines.next();
        if came != Some(expected.to_string().as_str()) {
            return Err(CommandsError::broken(format!(
                "where record {expected} belongs there is {}",
                came.unwrap_or("nothing")
            )));
        }
    }
    match lines.next() {
        None => Ok(()),
        Some(more) => Err(CommandsError::broken(format!("behind the last record there is {more} again"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_missing_or_there_twice_is_noticed() {
        assert!(check(b"0\n1\n2\n", 3).is_ok());
        for wrong in [&b"0\n2\n"[..], b"0\n1\n1\n2\n", b"0\n1\n", b"0\n1\n2\n2\n"] {
            assert!(check(wrong, 3).is_err(), "{wrong:?}");
        }
    }
}
