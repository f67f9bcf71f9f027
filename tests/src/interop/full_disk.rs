//! Checks that idempotent producers continue after the disk was temporarily full, and that each record is stored once and in order.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use ringmain_tests::skip::skip;

use super::Findings;
use super::broker::start_node;
use super::program::Programs;
use super::restart::{begin, check, produce};
use crate::fulldisk::{SmallDisk, obstacle};

/// How long the disk stays full: shorter than the producers' timeout, and longer than the broker's.
const FULL_FOR: Duration = Duration::from_secs(6);
/// How long producers run before and after the disk is full.
const FREE_SPACE_FOR: Duration = Duration::from_secs(2);

/// Has every library produce to a broker on a small disk.
pub fn run(programs: &Programs) -> Findings {
    let mut findings = Findings::default();
    match obstacle() {
        Some(why) => skip("interop full-disk", &why),
        None => {
            let tried = fill_disk(programs, &mut findings);
            findings.take(tried);
        }
    }
    findings
}

fn fill_disk(programs: &Programs, findings: &mut Findings) -> Result<(), InteropError> {
    let disk = SmallDisk::new()?;
    let mut broker = start_node(disk.path(), &["--log-size", "64MiB", "--memory", "64MiB"])?;
    let mut running = programs.start_libraries(broker.address("kafka"))?;
    running.iter_mut().try_for_each(begin)?;
    let is_over = AtomicBool::new(false);
    let (filled, sent) = thread::scope(|scope| {
        let producing: Vec<_> =
            running.iter_mut().map(|program| scope.spawn(|| produce(program, &is_over))).collect();
        let filled = broker.run_for(FREE_SPACE_FOR).map_err(InteropError::from).and_then(|()| {
            disk.fill(broker.address("native"))?;
            broker.run_for(FULL_FOR)?;
            disk.clear()?;
            Ok(broker.run_for(FREE_SPACE_FOR)?)
        });
        is_over.store(true, Ordering::Relaxed);
        let sent = producing.into_iter().map(|sent| sent.join().expect("producing does not panic"));
        (filled, sent.collect::<Vec<_>>())
    });
    filled?;
    for (program, sent) in running.iter_mut().zip(sent) {
        findings.note(sent.and_then(|sent| {
            check(program, sent)?;
            let name = program.client.name;
            Ok(format!("full disk: {sent} records of {name} over a full disk, each stored once and in order"))
        }));
    }
    drop(running);
    broker.stop()?;
    disk.remove()?;
    Ok(())
}
