//! Flips many bits at once and reads everything from one broker. A corrupt batch must never be served, and a corrupt index must have no
//! effect.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use ringmain_tests::process::Broker;
use ringmain_wire::batch::HEADER_BYTES;

use super::error::CorruptionError;
use super::evaluation::{Evaluator, SegmentBatch};
use super::files::{FileKind, Flip, copy_directory};
use super::make::{await_files, broker_options};
use super::reader::Reader;
use super::served::{is_named, is_refused, read_partition};
use super::workload::Written;
use crate::crash::dice::Dice;
use crate::crash::directory;

/// The inputs of a sweep.
pub(super) struct Sweep<'a> {
    /// The original, intact data directory.
    pub(super) made: &'a Path,
    /// The working directory of the run.
    pub(super) directory: &'a Path,
    pub(super) evaluator: &'a Evaluator,
    pub(super) written: &'a Written,
}

/// A broker running on a corrupted copy.
struct Serving {
    broker: Broker,
    reader: Reader,
    copy: PathBuf,
    log: PathBuf,
}

impl Sweep<'_> {
    /// Flips a bit in one of every `one_in` batches and fetches each of them from a broker. Returns their count.
    pub(super) fn batches(&self, one_in: u64, dice: &mut Dice) -> Result<u64, CorruptionError> {
        let batches = self.evaluator.segment_batches()?;
        let mut rotten = Vec::new();
        for batch in &batches {
            if dice.once_in(one_in) {
                rotten.push((batch, choose(batch, dice)));
            }
        }
        self.serve(rotten.iter().map(|(_, flip)| flip), |serving| {
            let reader = &mut serving.reader;
            for (batch, flip) in &rotten {
                if !is_refused(reader, &batch.partition, batch.base).map_err(|error| error.after(flip))? {
                    return Err(CorruptionError::Unsound("a broker serves the batch".to_owned()).after(flip));
                }
            }
            for partition in &self.written.partitions {
                read_partition(reader, partition)?;
            }
            match is_named(&serving.log)? {
                true => Ok(()),
                false => Err(CorruptionError::Unsound(
                    "the broker's log says nothing of all the damage".to_owned(),
                )),
            }
        })?;
        Ok(rotten.len() as u64)
    }

    /// Flips a meaningful bit in every index. The broker must serve everything and rebuild the indexes as they were. Returns the number of
    /// indexes.
    pub(super) fn indexes(&self, dice: &mut Dice) -> Result<u64, CorruptionError> {
        let flips = self.evaluator.indexes().map(|(path, bytes)| flip(FileKind::Index, path, 0..bytes, dice));
        let flips: Vec<Flip> = flips.collect();
        self.serve(flips.iter(), |serving| {
            for partition in &self.written.partitions {
                if read_partition(&mut serving.reader, partition)? {
                    let what = format!("{partition} is not served where only indexes rot: {flips:?}");
                    return Err(CorruptionError::Unsound(what));
                }
            }
            await_files(&serving.broker, || {
                let read = |root: &Path, path: &String| fs::read(root.join(path)).ok();
                let is_corrupt = |path: &&String| read(&serving.copy, path) != read(self.made, path);
                flips.iter().map(|flip| &flip.path).find(is_corrupt).cloned()
            })
        })?;
        Ok(flips.len() as u64)
    }

    /// Starts a broker on a copy with all these bits flipped.
    fn serve<'f>(
        &self,
        flips: impl Iterator<Item = &'f Flip>,
        read: impl FnOnce(&mut Serving) -> Result<(), CorruptionError>,
    ) -> Result<(), CorruptionError> {
        let copy = self.directory.join("swept");
        copy_directory(self.made, &copy)?;
        for flip in flips {
            // The bit is not restored.
            drop(flip.apply(&copy)?);
        }
        let log = self.directory.join("swept.log");
        fs::write(&log, []).map_err(CorruptionError::io("emptying the broker's log"))?;
        let native = directory::free_address()?;
        let options = broker_options(copy.clone(), native);
        let broker = options.start(&log)?;
        let mut serving = Serving { broker, reader: Reader::connect(native)?, copy, log };
        read(&mut serving)?;
        serving.broker.stop()?;
        let copy = serving.copy;
        fs::remove_dir_all(&copy).map_err(CorruptionError::io("removing a copy"))
    }
}

/// Chooses a bit of a batch, half of the time in its header.
fn choose(batch: &SegmentBatch, dice: &mut Dice) -> Flip {
    let Range { start, end } = batch.range;
    let end = if dice.once_in(2) { start + HEADER_BYTES as u64 } else { end };
    flip(FileKind::Segment, &batch.path, start..end, dice)
}

fn flip(kind: FileKind, path: &str, within: Range<u64>, dice: &mut Dice) -> Flip {
    let position = dice.between(within.start, within.end - 1);
    let bit = u32::try_from(dice.between(0, 7)).expect("below 8");
    Flip { kind, path: path.to_owned(), position, bit }
}
