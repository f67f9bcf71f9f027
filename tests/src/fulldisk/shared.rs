//! Tests a disk that fills up while a snapshot or a copy shares the blocks of the data directory. Overwriting a block then needs new space,
//! and there is none.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ringmain_tests::wait::wait_until;

use super::full::{delete_soon, fill, resume};
use super::image::{Filesystem, Mounted, run as run_program};
use super::ledger::{Ledger, PARTITIONS, Sent};
use crate::broker::BrokerOptions;
use crate::crash::directory;
use crate::crash::session::Session;
use crate::siege::client::create_topic;
use crate::siege::error::SiegeError;

const DISK_BYTES: u64 = 512 << 20;
/// Number of batches written to each topic before its blocks are shared.
const BATCHES: u64 = 200;
/// Time limit for the broker to reserve space again once some is free.
const KEPT_WITHIN: Duration = Duration::from_secs(20);

/// Shares the blocks of `volume` with a snapshot, or with a copy if the filesystem has no snapshots.
fn share(filesystem: Filesystem, volume: &Path, taken: &Path) -> Result<(), SiegeError> {
    let mut command = match filesystem {
        Filesystem::Btrfs => btrfs(&["subvolume", "snapshot", "-r"]),
        _ => program("cp", &["--reflink=always", "-a"]),
    };
    run_program(command.arg(volume).arg(taken))
}

fn unshare(filesystem: Filesystem, disk: &Path, taken: &Path) -> Result<(), SiegeError> {
    if filesystem != Filesystem::Btrfs {
        return run_program(program("rm", &["-r"]).arg(taken));
    }
    run_program(btrfs(&["subvolume", "delete"]).arg(taken))?;
    run_program(btrfs(&["subvolume", "sync"]).arg(disk))
}

fn btrfs(arguments: &[&str]) -> Command {
    program("btrfs", arguments)
}

fn program(name: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(name);
    command.args(arguments);
    command
}

/// Fills a disk whose data directory has shared blocks. Deleting topics and restarting the node must work until the last topic is gone.
///
/// # Errors
/// Returns an error if a guarantee was violated or the run could not continue.
pub fn run(directory: &Path, filesystem: Filesystem) -> Result<(), SiegeError> {
    let image = directory.join("shared.img");
    filesystem.make(&image, DISK_BYTES)?;
    let disk = Mounted::image(&image, directory.join("shared"), filesystem)?;
    let volume = disk.path().join("volume");
    if filesystem == Filesystem::Btrfs {
        run_program(btrfs(&["subvolume", "create"]).arg(&volume))?;
    }
    let options = BrokerOptions::hurried(volume.join("data"), directory::free_address()?, 2);
    let log = directory.join("shared.log");
    let broker = options.start(&log)?;
    let mut session = Session::connect(options.native)?.0;
    let mut ledger = Ledger::default();
    let names = ["first", "second", "third", "fourth", "fifth"];
    let mut topics = Vec::new();
    for name in names {
        let topic = create_topic(&mut session, name, PARTITIONS)?;
        for _ in 0..BATCHES {
            expect_taken(ledger.send(&mut session, topic)?)?;
        }
        topics.push(topic);
    }
    let [first, second, third, fourth, fifth] = topics[..] else { unreachable!("as many as names") };
    let taken = disk.path().join("taken");
    share(filesystem, &volume, &taken)?;
    disk.leave_nothing()?;

    // While the broker runs, records never use the space that deletions need.
    for (name, topic) in [("first", first), ("second", second)] {
        fill(&mut session, &mut ledger, fifth)?;
        delete_soon(&mut session, name)?;
        ledger.forget(topic);
    }
    disk.clear()?;
    resume(&mut session, &mut ledger, fifth)?;
    wait_for_reserved_space(&options.data_dir)?;
    ledger.read_back(&mut session)?;
    drop(session);
    disk.leave_nothing()?;
    broker.stop()?;

    // Other files have used all free space: once after a stop and once after a crash.
    for (name, topic) in [("third", third), ("fourth", fourth)] {
        disk.leave_nothing()?;
        let broker = options.start(&log)?;
        let mut session = Session::connect(options.native)?.0;
        ledger.read_back(&mut session)?;
        delete_soon(&mut session, name)?;
        ledger.forget(topic);
        broker.kill()?;
    }

    // No blocks are shared any more, and other files have used the space that this freed.
    unshare(filesystem, disk.path(), &taken)?;
    disk.clear()?;
    let broker = options.start(&log)?;
    let mut session = Session::connect(options.native)?.0;
    resume(&mut session, &mut ledger, fifth)?;
    wait_for_reserved_space(&options.data_dir)?;
    drop(session);
    broker.kill()?;
    disk.leave_nothing()?;
    let broker = options.start(&log)?;
    let mut session = Session::connect(options.native)?.0;
    ledger.read_back(&mut session)?;
    delete_soon(&mut session, "fifth")?;
    broker.stop()?;
    println!(
        "{filesystem:?}, full while its blocks were shared: topics were deleted, the node stopped and started"
    );
    Ok(())
}

fn wait_for_reserved_space(data_dir: &Path) -> Result<(), SiegeError> {
    let is_kept = || ["reserve", "reserve-start"].iter().all(|name| data_dir.join(name).exists());
    if wait_until(KEPT_WITHIN, is_kept) {
        Ok(())
    } else {
        Err(SiegeError::broken("room is kept again once there is some"))
    }
}

fn expect_taken(sent: Sent) -> Result<(), SiegeError> {
    match sent {
        Sent::Acknowledged => Ok(()),
        Sent::Refused(code) => Err(SiegeError::broken(format!("a disk with room takes records: {code:?}"))),
    }
}
