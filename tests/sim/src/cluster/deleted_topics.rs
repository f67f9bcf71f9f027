//! Deletes a topic while a node is disconnected. Once the deletion is acknowledged, no node may return that topic to a client.

use ringmain_wire::ids::TopicId;
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::messages::{
    CreateTopicRequest, DeleteTopicRequest, MetadataRequest, MetadataResponse, TopicDescription,
};

use super::plan::Fault;
use super::probes::Purpose;
use super::{Step, World};
use crate::checker::Violation;
use crate::{MILLISECOND, SECOND};

/// Coverage label for a request for a deleted topic.
pub(super) const CHECKED: &str = "deleted topic asked for";

/// The purpose of a probe.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stage {
    /// The topic with this number is created. Then `victim` is disconnected for `time`, and for longer than a lease lasts.
    Create {
        number: u64,
        victim: usize,
        time: u64,
    },
    Delete {
        number: u64,
        id: TopicId,
        victim: usize,
        time: u64,
    },
    /// The deletion was acknowledged.
    Check {
        id: TopicId,
    },
}

fn name_of(number: u64) -> String {
    format!("doomed-{number}")
}

impl World {
    /// Creates a topic through `other`, and deletes it there while `victim` is disconnected.
    pub(super) fn delete_behind_cut(&mut self, victim: usize, other: usize, time: u64) {
        let number = self.probes.next_number();
        let request = CreateTopicRequest::new(name_of(number), 1);
        let stage = Stage::Create { number, victim, time };
        self.probe(0, (other, None), (Api::CreateTopic, &request), Purpose::Topic(stage));
    }

    pub(super) fn before_topic_probe(&mut self, stage: Stage) {
        let Stage::Delete { id, victim, time, .. } = stage else { return };
        self.agreement.let_go(id);
        if !self.may_inject_fault_now() {
            return;
        }
        // A node that can receive but not send does not notice that it has lost its controller.
        let fault = *self.random.pick(&[Fault::CutBetween, Fault::CutOneWay]);
        for other in (0..self.nodes.len()).filter(|&other| other != victim) {
            self.strike(fault, victim, other, time + 3 * SECOND);
        }
    }

    pub(super) fn evaluate_topic_probe(
        &mut self,
        node: usize,
        stage: Stage,
        response: Option<&[u8]>,
    ) -> Step {
        let Some(response) = response else { return Ok(()) };
        match stage {
            Stage::Create { number, victim, time } => {
                let TopicDescription { id, .. } =
                    frame::decode(response).expect("the response names the topic");
                let (request, stage) = (
                    DeleteTopicRequest { name: name_of(number) },
                    Stage::Delete { number, id, victim, time },
                );
                self.probe(
                    300 * MILLISECOND,
                    (node, None),
                    (Api::DeleteTopic, &request),
                    Purpose::Topic(stage),
                );
            }
            Stage::Delete { number, id, victim, .. } => {
                let request = MetadataRequest { topics: Some(vec![name_of(number)]) };
                let at_once = (0..self.nodes.len()).map(|node| (0, node));
                for (delay, node) in at_once.chain((1..6).map(|step| (step * 400 * MILLISECOND, victim))) {
                    self.probe(
                        delay,
                        (node, None),
                        (Api::Metadata, &request),
                        Purpose::Topic(Stage::Check { id }),
                    );
                }
            }
            Stage::Check { id } => {
                let MetadataResponse { topics } = frame::decode(response).expect("the response is metadata");
                if let Some(topic) = topics.iter().find(|topic| topic.error == 0 && topic.id == id) {
                    let what =
                        format!("node {} has {} after its deletion was acknowledged", node + 1, topic.name);
                    return Err(Violation { invariant: "deleted topics", what });
                }
                self.report(CHECKED, [node as u64 + 1, 0, 0]);
            }
        }
        Ok(())
    }
}

#[expect(missing_docs, reason = "the checks are tests, which their names describe")]
pub(super) mod checks {
    use super::*;
    use crate::cluster::probes::assert_survives;

    pub fn a_node_that_is_cut_off_gives_nobody_a_deleted_topic() {
        assert_survives(Fault::DeleteBehindCut, CHECKED);
    }
}
