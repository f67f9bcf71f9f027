//! Runs a shard's compactions, step by step on its node's simulated disk, if the plan has any.

use ringmain_shard::compaction::{Compaction, CompactionRequest};
use ringmain_shard::event::{FileError, FileOutcome};

use super::arrival::Arrival;
use super::{Step, World};
use crate::compactions::{FILES, TOKEN};

impl World {
    pub(super) fn start_compaction(&mut self, node: usize, shard: u16, request: CompactionRequest) -> Step {
        self.nodes[node].shards[usize::from(shard)].compaction = Some(Compaction::new(request, FILES));
        self.continue_compaction(node, shard, None)
    }

    pub(super) fn cancel_compaction(&mut self, node: usize, shard: u16) {
        self.nodes[node].shards[usize::from(shard)].compaction.iter_mut().for_each(Compaction::cancel);
    }

    /// Takes the `result` of the last step, and starts the next.
    pub(super) fn continue_compaction(
        &mut self,
        node: usize,
        shard: u16,
        result: Option<Result<FileOutcome, FileError>>,
    ) -> Step {
        let slot = &mut self.nodes[node].shards[usize::from(shard)].compaction;
        let compaction = slot.as_mut().expect("a step belongs to a compaction");
        if let Some(result) = result {
            compaction.handle(result);
        }
        let operation = compaction.poll();
        let news: Vec<_> = core::iter::from_fn(|| compaction.poll_news()).collect();
        if operation.is_none() {
            *slot = None;
        }
        for compacted in news {
            self.arrived(node, shard, Arrival::Compacted { compacted });
        }
        operation.map_or(Ok(()), |operation| self.start_file(node, shard, TOKEN, operation))
    }
}
