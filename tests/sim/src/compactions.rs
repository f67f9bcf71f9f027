//! Simulates a shard's background executor for compactions. Each step is an operation on the simulated disk.

use ringmain_shard::compaction::{Compaction, CompactionRequest};
use ringmain_shard::effect::{FileId, FileToken};
use ringmain_shard::event::{FileError, FileOutcome};

use super::carrier::Arrival;
use super::checker::Violation;
use super::world::{Step, World};

/// The token of compaction steps. Neither the shard logic nor inspections use it.
pub(super) const TOKEN: FileToken = FileToken(14 << 60 | 2);
/// The file ids of compactions. Neither the shard logic nor inspections use them.
pub(super) const FILES: [FileId; 2] = [FileId(7 << 28 | 2), FileId(7 << 28 | 3)];

/// Returns whether a file operation belongs to a compaction.
pub(super) fn is_its(token: FileToken) -> bool {
    token == TOKEN
}

impl World {
    /// Starts a compaction that a shard requested.
    pub(super) fn start_compaction(&mut self, shard: u16, request: CompactionRequest) -> Step {
        let compaction = Compaction::new(request, FILES);
        if self.node.shard(shard).compaction.replace(compaction).is_some() {
            let what = format!("shard {shard} wants two compactions at a time");
            return Err(Violation { invariant: "bounds", what });
        }
        self.compact_on(shard)
    }

    /// Handles the completion of a compaction step.
    pub(super) fn compaction_step_done(
        &mut self,
        shard: u16,
        result: Result<FileOutcome, FileError>,
    ) -> Step {
        let compaction = &mut self.node.shard(shard).compaction;
        compaction.as_mut().expect("a step belongs to a compaction").handle(result);
        self.compact_on(shard)
    }

    fn compact_on(&mut self, shard: u16) -> Step {
        let compaction = &mut self.node.shard(shard).compaction;
        let Some(in_hand) = compaction else { return Ok(()) };
        let operation = in_hand.poll();
        let news: Vec<_> = core::iter::from_fn(|| in_hand.poll_news()).collect();
        if operation.is_none() {
            *compaction = None;
        }
        for compacted in news {
            self.arrived(shard, Arrival::Compacted { compacted });
        }
        operation.map_or(Ok(()), |operation| self.start_file(shard, TOKEN, operation))
    }
}
