//! Where partitions are; moves, nodes that leave, and going on without lost disks.

use ringmain_metadata::controller::{Command, Refusal};
use ringmain_metadata::layout::{LayoutChange, Move};
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::layout::{
    DecommissionRequest, LayoutRequest, PartitionMove, ReassignRequest, RecoverRequest,
};

use super::Form;
use crate::host::ShardHost;
use crate::host::audit::tell_changed;
use crate::host::dispatch::Flow;
use crate::host::mail::{Mail, Question};
use crate::host::requester::Requester;

fn invalid(message: String) -> Refusal {
    Refusal { reason: Reason::InvalidRequest, message }
}

impl ShardHost {
    pub(super) fn native_layout(
        &mut self,
        from: &Requester,
        frame: &Frame<'_>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let Some(LayoutRequest { with_topics }) = self.decode(from, frame) else { return Flow::Next };
        if with_topics && self.refuses_to_list(from, frame) {
            return Flow::Next;
        }
        self.native_of_first(from, frame, Question::Layout { with_topics }, effects)
    }

    pub(super) fn native_reassign(
        &mut self,
        from: &Requester,
        frame: &Frame<'_>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let Some(ReassignRequest { moves, throttle }) = self.decode(from, frame) else { return Flow::Next };
        let wanted = |PartitionMove { topic, index, nodes }| {
            let known = self.topic_named(&topic).ok_or_else(|| self.refuse_unknown_topic(&topic))?;
            if index.get() >= known.partitions {
                return Err(invalid(format!(
                    "topic {topic:?} has no partition {index}; its last is {}",
                    known.partitions - 1
                )));
            }
            Ok(Move {
                partition: PartitionId::new(known.id, index),
                nodes: nodes.filter(|nodes| !self.is_all_here(nodes)),
            })
        };
        let moves = moves.into_iter().map(wanted).collect::<Result<_, _>>();
        self.change_layout(
            from,
            frame,
            moves.map(|moves| LayoutChange::Move { moves, throttle, is_planned: false }),
            effects,
        )
    }

    pub(super) fn native_decommission(
        &mut self,
        from: &Requester,
        frame: &Frame<'_>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let Some(DecommissionRequest { node, stays, throttle }) = self.decode(from, frame) else {
            return Flow::Next;
        };
        let wish = match self.refuse_to_part_with(node).filter(|_| !stays) {
            Some(words) => Err(self.refuse_to_judge().unwrap_or_else(|| invalid(words))),
            None if self.is_all_here(&[node]) => {
                Err(invalid(format!("node {node} runs alone, and has no cluster to leave")))
            }
            None => Ok(LayoutChange::Leave { node, is_leaving: !stays, throttle }),
        };
        self.change_layout(from, frame, wish, effects)
    }

    pub(super) fn native_recover(
        &mut self,
        from: &Requester,
        frame: &Frame<'_>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let Some(RecoverRequest { cluster_id }) = self.decode(from, frame) else { return Flow::Next };
        match cluster_id.map(|cluster_id| self.accept_loss(cluster_id)) {
            Some(Err(words)) => {
                self.answer_at_once(from.connection, Form::of(frame).refuse(&invalid(words)));
                return Flow::Next;
            }
            Some(Ok(())) => tell_changed(from, "loss of replaced disks accepted"),
            None => {}
        }
        let all: Vec<ShardId> = (0..self.identity.shards).map(ShardId).collect();
        self.stats(from, Form::of(frame).into(), Question::Loss, &all, effects)
    }

    fn change_layout(
        &mut self,
        from: &Requester,
        frame: &Frame<'_>,
        wish: Result<LayoutChange, Refusal>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        match wish {
            Ok(wish) => {
                self.ask_controller(from, Form::of(frame).into(), [Command::Layout(wish)].into(), effects)
            }
            Err(refusal) => {
                self.answer_at_once(from.connection, Form::of(frame).refuse(&refusal));
                Flow::Next
            }
        }
    }
}
