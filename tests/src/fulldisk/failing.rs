//! Tests a device whose writes start failing with EIO at a random point. The node must stop and report where the error occurred, and a
//! restart on the repaired device must find everything that was acknowledged.
//!
//! The device is a sparse file on an in-memory filesystem that is smaller than the device's nominal size. Once that filesystem is full, the
//! loop device fails every write to a hole with EIO. Adding memory repairs it.

use std::fs;
use std::path::Path;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;

use super::image::{Filesystem, Mounted, make_ext4};
use super::ledger::{Ledger, PARTITIONS, Sent};
use crate::broker::BrokerOptions;
use crate::crash::dice::Dice;
use crate::crash::directory;
use crate::crash::session::{Session, SessionError};
use crate::siege::client::create_topic;
use crate::siege::error::SiegeError;
use crate::siege::run::pause;

/// Nominal size of the device.
const DEVICE_BYTES: u64 = 256 << 20;
/// Range for the number of bytes that the device accepts once the broker is serving.
const SOUND_BYTES: (u64, u64) = (1 << 20, 64 << 20);
/// A node that runs for longer than this has not hit the device failure.
const STOPS_WITHIN: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(5);

/// Makes a device fail `rounds` times.
///
/// # Errors
/// Returns an error if a guarantee was violated or the run could not continue.
pub fn run(directory: &Path, seed: u64, rounds: u64) -> Result<(), SiegeError> {
    for round in 0..rounds {
        let memory = Mounted::memory(DEVICE_BYTES, directory.join("memory"))?;
        let image = memory.path().join("failing.img");
        make_ext4(&image, DEVICE_BYTES)?;
        let log = directory.join("failing.log");
        fail_once(directory, &memory, &image, &log, &mut Dice::new(seed, 1_000 + round))?;
    }
    Ok(())
}

fn fail_once(
    directory: &Path,
    memory: &Mounted,
    image: &Path,
    log: &Path,
    dice: &mut Dice,
) -> Result<(), SiegeError> {
    let disk = Mounted::image(image, directory.join("failing"), Filesystem::Ext4)?;
    let options = BrokerOptions::hurried(disk.path().join("data"), directory::free_address()?, 2);
    let broker = options.start(log)?;
    let mut session = Session::connect(options.native)?.0;
    let topic = create_topic(&mut session, "orders", PARTITIONS)?;
    let mut ledger = Ledger::default();
    let reported_before = fs::read_to_string(log).map_err(SiegeError::io("reading the broker's log"))?.len();
    memory.leave_memory(dice.between(SOUND_BYTES.0, SOUND_BYTES.1))?;

    let started = Stopwatch::start();
    while started.elapsed() < STOPS_WITHIN {
        match ledger.send(&mut session, topic) {
            Ok(Sent::Acknowledged) => {}
            Ok(Sent::Refused(_)) => pause(RETRY_PAUSE),
            // The broker has stopped, or is about to.
            Err(
                SiegeError::Broken { .. } | SiegeError::Session(SessionError::Lost(_) | SessionError::Silent),
            ) => break,
            Err(error) => return Err(error),
        }
    }
    broker.fail_within(STOPS_WITHIN)?;
    let reported = fs::read_to_string(log).map_err(SiegeError::io("reading the broker's log"))?;
    let why = reported[reported_before..].lines().find(|line| is_named(line)).map(str::to_owned);
    let why = why.ok_or_else(|| {
        SiegeError::broken("a node that stops because a write failed names file, operation and error")
    })?;

    drop(disk);
    memory.resize(DEVICE_BYTES + (32 << 20))?;
    let _disk = Mounted::image(image, directory.join("failing"), Filesystem::Ext4)?;
    let broker = options.start(log)?;
    let mut session = Session::connect(options.native)?.0;
    ledger.read_back(&mut session)?;
    ledger.resolve_unknown_outcome(&mut session, topic)?;
    let resumed = ledger.send(&mut session, topic)?;
    if resumed != Sent::Acknowledged {
        return Err(SiegeError::broken(format!("a sound device takes appends again: {resumed:?}")));
    }
    ledger.read_back(&mut session)?;
    println!("device failed after {} batches: {why}", ledger.acknowledged);
    broker.stop()?;
    Ok(())
}

/// Returns whether a log line names the failed operation, the file and a device error.
fn is_named(line: &str) -> bool {
    let names_file = line.contains("logs") || line.contains("partitions/") || line.contains("checkpoint");
    // EIO or EROFS: ext4 becomes read-only once it fails to write its own journal.
    let names_error = ["(os error 5)", "(os error 30)"].iter().any(|error| line.ends_with(error));
    names_file && names_error && line.contains(" failed: ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_without_file_or_error_does_not_count() {
        assert!(is_named("write of log group 7 to logs/1-0-0.log failed: Input/output error (os error 5)"));
        assert!(!is_named("closing a file failed: Input/output error (os error 5)"));
        assert!(!is_named("settling into partitions/a/0.log failed: no room on the disk"));
    }
}
