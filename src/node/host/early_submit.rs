//! Submits latency-critical work ahead of the rest of an iteration: batches for the log and for other replicas, and responses.

use ringmain_shard::effect::Effects;
use ringmain_shard::time::{Mono, Now};

use super::ShardHost;
use super::mail::Mail;
use crate::host::components::{Clients, ShardState};

impl ShardHost {
    /// Submits the latency-critical work that has come up in this iteration. The rest of the iteration polls much more, mostly finding
    /// nothing.
    pub(crate) fn submit_urgent_work(&mut self, now: Now, effects: &mut Effects<Mail>) {
        self.stages.handle_time(now.mono);
        if !self.state.poll_replica_progress(now.mono, effects) {
            return;
        }
        self.handle_completions(now.mono, effects);
        let before_writes = effects.len();
        if self.state.frozen_until().is_none() {
            self.state.store.start_groups_early(now, effects);
        }
        let has_batches = effects.len() > before_writes;
        self.state.send_urgent_replica_messages(now.mono, has_batches, effects);
        self.state.send_ahead_of(before_writes, now.mono, effects);
        self.clients.poll_touched(now.mono, effects);
        // Requests handled from here on arrived after the iteration began.
        self.stages.finish_turn();
    }
}

impl ShardState {
    /// Moves sends to other nodes, which take longer, ahead of the local disk operations, which are the effects from index `start` on.
    pub(crate) fn send_ahead_of(&mut self, start: usize, now: Mono, effects: &mut Effects<Mail>) {
        if let Some(links) = &mut self.links {
            let disk = effects.len() - start;
            links.poll(now, effects);
            effects[start..].rotate_left(disk);
        }
    }
}

impl Clients {
    /// Starts the pending sends and receives of the touched connections.
    pub(crate) fn poll_touched(&mut self, now: Mono, effects: &mut Effects<Mail>) {
        if self.touched.is_empty() {
            return;
        }
        let mut touched = core::mem::take(&mut self.touched);
        touched.sort_unstable();
        touched.dedup();
        for id in touched.drain(..) {
            self.poll_connection(now, id, effects);
        }
        // Reuse the allocation in the next iteration.
        self.touched = touched;
    }
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::catalog::Record;
    use ringmain_shard::effect::{Effect, FileOperation};
    use ringmain_shard::event::{Event, FileOutcome, Received};
    use ringmain_shard::host::Host;
    use ringmain_wire::batch::{BatchBuilder, Codec};
    use ringmain_wire::ids::{PartitionIndex, TopicId};
    use ringmain_wire::native::frame::Api;
    use ringmain_wire::native::messages::{ProducePart, ProduceRequest};

    use crate::host::testing::{TestNode, request};

    #[test]
    fn a_record_is_written_and_answered_without_the_rest_of_any_turn() {
        let topic = TopicId([1; 16]);
        let mut node = TestNode::new(1, |host| host);
        node.apply(&Record::CreateTopic {
            id: topic,
            name: "orders".to_owned(),
            partitions: 1,
            replication_factor: 1,
            configs: Vec::new(),
            assignment: None,
        });
        let connection = node.greet(0);

        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(node.now.wall, None, Some(b"an order"), &[]);
        let batch = builder.finish().unwrap();
        let length = u32::try_from(batch.len()).unwrap();
        let parts = vec![ProducePart { topic, partition: PartitionIndex(0), length }];
        let produce = request(Api::Produce, &ProduceRequest { acks: -1, timeout_ms: 30_000, parts }, &batch);

        let (now, mut effects) = (node.now, Vec::new());
        let host = node.shard_mut(0);
        host.handle(now, Event::Received { connection, data: Received::Lent(&produce) }, &mut effects);
        host.poll_awaited(now, &mut effects);
        let write = effects.drain(..).find_map(|effect| match effect {
            Effect::File { token, operation: FileOperation::Write { .. } } => Some(token),
            _ => None,
        });
        let token = write.expect("it leaves for the log");
        host.handle(now, Event::File { token, result: Ok(FileOutcome::Done) }, &mut effects);
        host.poll_awaited(now, &mut effects);
        let has_response = effects.iter().any(|effect| match effect {
            Effect::Send { connection: to, .. } => *to == connection,
            _ => false,
        });
        assert!(has_response, "{effects:?}");
    }
}
