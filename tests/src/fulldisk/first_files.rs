//! Tests a start with too little free space for every shard's first log file at its usual size. A shard without a log can record nothing,
//! and if it holds the metadata, no topic can be deleted.

use std::fs;
use std::path::Path;
use std::time::Duration;

use ringmain_tests::wait::wait_until;
use ringmain_wal::group::{Generation, LogId};
use ringmain_wal::names::log_file_name;

use super::full::{DISK_BYTES, delete_soon, fill};
use super::image::{Filesystem, Mounted};
use super::ledger::{Ledger, PARTITIONS};
use crate::broker::BrokerOptions;
use crate::crash::directory;
use crate::crash::session::Session;
use crate::siege::client::create_topic;
use crate::siege::error::SiegeError;

const SHARDS: u16 = 4;
/// The free space at each start in MiB, and the number of shards for which it suffices unless some take more than their share.
const STARTS: [(u64, u16); 6] = [(6, SHARDS), (9, SHARDS), (18, SHARDS), (23, SHARDS), (38, SHARDS), (3, 2)];
/// With this much free space in MiB, the files have their usual size and accept records.
const USUAL_MEBIBYTES: u64 = 38;
/// The size of the smallest log file.
const FILE_BYTES_MIN: u64 = 1 << 20;
/// Time limit for all shards to prepare their files.
const PREPARED_WITHIN: Duration = Duration::from_secs(20);

/// Starts a node on a nearly full disk several times. The shards must share its space, and after a crash on the full disk, a topic must
/// still be readable and deletable.
///
/// # Errors
/// Returns an error if a guarantee was violated or the run could not continue.
pub fn run(directory: &Path) -> Result<(), SiegeError> {
    let image = directory.join("first-files.img");
    let log = directory.join("first-files.log");
    for (mebibytes, shards) in STARTS {
        Filesystem::Ext4.make(&image, DISK_BYTES)?;
        let disk = Mounted::image(&image, directory.join("first-files"), Filesystem::Ext4)?;
        disk.leave(mebibytes << 20)?;
        let options = BrokerOptions::hurried(disk.path().join("data"), directory::free_address()?, SHARDS);
        let broker = options.start(&log)?;
        wait_for_files(&options.data_dir, shards, (mebibytes << 20) / u64::from(shards))?;
        let mut session = Session::connect(options.native)?.0;
        let topic = create_topic(&mut session, "orders", PARTITIONS)?;
        let mut ledger = Ledger::default();
        fill(&mut session, &mut ledger, topic)?;
        if mebibytes >= USUAL_MEBIBYTES && ledger.acknowledged == 0 {
            return Err(SiegeError::broken("log files of the usual size accept records"));
        }
        broker.kill()?;

        disk.leave_nothing()?;
        let broker = options.start(&log)?;
        let mut session = Session::connect(options.native)?.0;
        ledger.read_back(&mut session)?;
        delete_soon(&mut session, "orders")?;
        broker.kill()?;
    }
    let messages = fs::read_to_string(&log).map_err(SiegeError::io("reading the broker's log"))?;
    if !messages.contains("lower --log-size or --shards") {
        return Err(SiegeError::broken("a start warns of a disk that is smaller than the shards' logs"));
    }
    println!("{SHARDS} shards started on a nearly full disk: they shared its space, and topics were deleted");
    Ok(())
}

/// Waits until the first `shards` shards have a log file of at most `share_bytes`.
fn wait_for_files(data_dir: &Path, shards: u16, share_bytes: u64) -> Result<(), SiegeError> {
    let file_bytes = |shard| {
        let path = data_dir.join(log_file_name(Generation(1), LogId(shard), 0));
        fs::metadata(path).map_or(0, |file| file.len())
    };
    let sizes = || Vec::from_iter((0..shards).map(file_bytes));
    if wait_until(PREPARED_WITHIN, || {
        sizes().iter().all(|bytes| (FILE_BYTES_MIN..=share_bytes).contains(bytes))
    }) {
        return Ok(());
    }
    Err(SiegeError::broken(format!(
        "{shards} shards get a log file of at most {share_bytes} bytes: they have {:?}",
        sizes()
    )))
}
