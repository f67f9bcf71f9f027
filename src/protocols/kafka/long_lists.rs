//! Builds responses that consist mostly of one list, which may be very long. The elements are generated and encoded incrementally.

use core::fmt::Debug;

use ringmain_coordinators::groups::Allowance;
use ringmain_node::host::ShardHost;
use ringmain_node::host::connection::{ResponseKey, Segment};
use ringmain_node::host::incremental_responses::IncrementalResponse;
use ringmain_node::host::protocol::Flow;
use ringmain_wire::kafka::{RequestHeader, Response, Written};

use super::IncomingRequest;

/// The number of partitions whose encoding counts as one step of work.
pub(super) const PARTITIONS_PER_STEP: usize = 4;

/// The source of the elements of a list response.
pub(super) trait LongList: Debug + 'static {
    type Response<'a>: Response<'a>;

    /// Encodes the next element from the current state and deducts its cost, at least one step, from `left`. Returns false at the end of
    /// the list.
    fn encode_next(&mut self, host: &ShardHost, encoded_elements: &mut Written, left: &mut Allowance)
    -> bool;

    /// Builds the response once all elements are encoded.
    fn response<'a>(&self, host: &'a ShardHost, encoded_elements: Written) -> Self::Response<'a>;
}

/// A list response that is being built.
#[derive(Debug)]
struct ListResponseBuilder<L> {
    list: L,
    version: i16,
    correlation_id: i32,
    encoded_elements: Written,
}

impl<L: LongList> ListResponseBuilder<L> {
    fn new(version: i16, correlation_id: i32, list: L) -> Self {
        Self { list, version, correlation_id, encoded_elements: Self::written(version) }
    }

    fn written(version: i16) -> Written {
        Written::new(<L::Response<'static> as Response<'static>>::API, version)
    }
}

impl<L: LongList> IncrementalResponse for ListResponseBuilder<L> {
    fn go_on(&mut self, host: &ShardHost, left: &mut Allowance) -> Option<Vec<Segment>> {
        while left.is_left() {
            if !self.list.encode_next(host, &mut self.encoded_elements, left) {
                let encoded = core::mem::replace(&mut self.encoded_elements, Self::written(self.version));
                let response = self.list.response(host, encoded).encode(self.correlation_id, self.version);
                return Some(response.into_pieces().into_iter().map(Segment::made).collect());
            }
        }
        None
    }

    fn bytes(&self) -> usize {
        self.encoded_elements.bytes()
    }
}

/// Responds to a request with a list.
pub(super) fn respond_with_list(
    host: &mut ShardHost,
    context: &IncomingRequest<'_>,
    list: impl LongList,
) -> Flow {
    let RequestHeader { version, correlation_id, .. } = context.header;
    host.respond_incrementally(context.from, ListResponseBuilder::new(version, correlation_id, list))
}

/// Responds with a list in a response slot that is already reserved.
pub(super) fn complete_with_list(
    host: &mut ShardHost,
    key: ResponseKey,
    version: i16,
    correlation_id: i32,
    list: impl LongList,
) {
    host.build_incremental_response(key, ListResponseBuilder::new(version, correlation_id, list));
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use ringmain_metadata::catalog::Record;
    use ringmain_shard::event::{ConnectionId, Event, Listener};
    use ringmain_shard::host::Host;
    use ringmain_wire::ids::TopicId;
    use ringmain_wire::kafka::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};

    use crate::kafka::testing::Client;

    const VERSION: i16 = 12;
    /// More topics than can be listed in a few iterations.
    const TOPICS: u32 = 20_000;

    fn topic_id(number: u32) -> TopicId {
        TopicId(u128::from(number + 1).to_be_bytes())
    }

    /// Returns a client of a node with `TOPICS` topics.
    fn client_of_many() -> Client {
        let mut client = Client::new(1);
        let catalog = &mut client.node.shard_mut(0).state.catalog;
        for number in 0..TOPICS {
            catalog.apply(&Record::CreateTopic {
                id: topic_id(number),
                name: format!("topic-{number:05}"),
                partitions: 1,
                replication_factor: 1,
                configs: Vec::new(),
                assignment: None,
            });
        }
        client
    }

    fn one() -> MetadataRequest<'static> {
        let topic = MetadataRequestTopic { name: Some("topic-00007"), ..Default::default() };
        MetadataRequest { topics: Some(vec![topic]), ..Default::default() }
    }

    fn names(client: &mut Client, connection: ConnectionId) -> Option<Vec<String>> {
        let reply = client.response(connection, VERSION)?;
        let response: MetadataResponse<'_> = reply.read();
        Some(response.topics.iter().map(|topic| topic.name.as_deref().unwrap().to_owned()).collect())
    }

    #[test]
    fn long_list_is_built_incrementally_while_others_are_served() {
        let mut client = client_of_many();
        let [patient, other] = [0, 1].map(|_| client.node.connect(0, Listener::Kafka));
        client.send(patient, VERSION, &MetadataRequest { topics: None, ..Default::default() });
        client.send(patient, VERSION, &one());
        assert_eq!(names(&mut client, patient), None);
        client.send(other, VERSION, &one());
        assert_eq!(names(&mut client, other), Some(vec!["topic-00007".to_owned()]));

        client.node.shard_mut(0).state.catalog.apply(&Record::DeleteTopic { id: topic_id(TOPICS - 1) });
        client.node.pass(Duration::ZERO);
        let encoded = names(&mut client, patient).expect("all of it is made");
        assert!(encoded.is_sorted() && encoded.len() == TOPICS as usize - 1, "one has gone meanwhile");
        assert_eq!(
            names(&mut client, patient).map(|encoded| encoded.len()),
            Some(1),
            "what was sent behind it"
        );
    }

    #[test]
    fn listing_stops_when_the_client_disconnects() {
        let mut client = client_of_many();
        let connection = client.node.connect(0, Listener::Kafka);
        client.send(connection, VERSION, &MetadataRequest { topics: None, ..Default::default() });
        let (now, host) = (client.node.now, client.node.shard_mut(0));
        assert!(host.clients.incremental_responses.bytes() > 0);
        let mut effects = Vec::new();
        host.handle(now, Event::Closed { connection, unsent: Vec::new() }, &mut effects);
        host.finish_turn(now, &mut effects);
        assert_eq!(
            (host.clients.incremental_responses.bytes(), host.clients.incremental_responses.deadline()),
            (0, None)
        );
    }
}
