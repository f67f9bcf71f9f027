//! The Metadata and Leaders APIs: report the local shard that owns each partition and, for clients that connect to leaders, the leading
//! node.

use bytes::Bytes;
use ringmain_access::permissions::{Operation, Resource};
use ringmain_coordinators::groups::Allowance;
use ringmain_metadata::controller::Refusal;
use ringmain_metadata::walk::TopicCursor;
use ringmain_node::host::ShardHost;
use ringmain_node::host::components::ShardState;
use ringmain_node::host::connection::Segment;
use ringmain_node::host::error_codes::code_of;
use ringmain_node::host::incremental_responses::IncrementalResponse;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::Authorizer;
use ringmain_shard::reason::Reason;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::native::frame::{Api, Frame};
use ringmain_wire::native::leaders::{LeadersResponse, TopicLeaders};
use ringmain_wire::native::messages::{MetadataRequest, MetadataResponse, PartitionMetadata, TopicMetadata};

use super::NativeHeader;
use super::decode;
use super::leaders::topic_leaders;
use super::registry::apis;
use super::topics::is_topic_list_incomplete;
use super::topics::topic_metadata;

apis! {
    Metadata => Named, ReadOnly, |host, call| native_metadata(host, call.from, call.frame);
    Leaders => Named, ReadOnly, |host, call| native_metadata(host, call.from, call.frame);
}

/// Maximum number of partitions per response.
const RESPONSE_PARTITIONS_MAX: u64 = 200_000;
/// The number of partitions described per step.
const PARTITIONS_PER_STEP: usize = 8;

/// A response that is being built.
#[derive(Debug)]
struct MetadataBuilder {
    context: NativeHeader,
    from: Requester,
    left: RemainingTopics,
    topics: Vec<TopicMetadata>,
    /// The leaders of `topics`, if requested.
    leaders: Option<Vec<TopicLeaders>>,
    partitions: u64,
}

/// The topics that remain to be described.
#[derive(Debug)]
enum RemainingTopics {
    All(TopicCursor),
    Named(SortedSet<String>),
}

/// The next topic of a response.
enum Next {
    Topic(TopicMetadata),
    /// A topic that is omitted.
    Hidden,
}

fn native_metadata(host: &mut ShardHost, from: &Requester, frame: &Frame<'_>) -> Flow {
    let Some(request) = decode::<MetadataRequest>(&mut host.clients, from, frame) else { return Flow::Next };
    let with_leaders = frame.header.api == Api::Leaders.number();
    // A request that includes leaders is served from whatever this node knows.
    if request.topics.is_none() && !with_leaders && is_topic_list_incomplete(&mut host.context(), from, frame)
    {
        return Flow::Next;
    }
    host.clients.connections.entry(from.connection).and_modify(|it| it.has_resolved_topics = true);
    let left = match request.topics {
        None => RemainingTopics::All(TopicCursor::new()),
        Some(names) => RemainingTopics::Named(names.into_iter().collect()),
    };
    let (topics, leaders) = (Vec::new(), with_leaders.then(Vec::new));
    let (context, requester) = (NativeHeader::of(frame), from.clone());
    host.respond_incrementally(
        from,
        MetadataBuilder { context, from: requester, left, topics, leaders, partitions: 0 },
    )
}

impl MetadataBuilder {
    /// Returns the next topic, or `None` after the last.
    fn next(&mut self, authorizer: Authorizer<'_>) -> Option<Next> {
        let Self { from, left, .. } = self;
        let is_fenced = authorizer.is_fenced() && !from.is_node_itself;
        match left {
            RemainingTopics::All(walk) => {
                let topic = walk.next(&authorizer.state.catalog)?;
                let is_reported = !is_fenced
                    && !topic.is_internal()
                    && authorizer.evaluator().shows(from, Resource::topic(&topic.name));
                Some(if is_reported {
                    Next::Topic(topic_metadata(authorizer.state, topic))
                } else {
                    Next::Hidden
                })
            }
            RemainingTopics::Named(names) => {
                let name = names.pop_first()?;
                if is_fenced
                    || !authorizer.permits(from, &Api::Metadata, Operation::Describe, Resource::topic(&name))
                {
                    let error =
                        code_of(if is_fenced { Reason::NotLeader } else { Reason::NotPermitted }).number();
                    return Some(Next::Topic(TopicMetadata { error, name, ..Default::default() }));
                }
                Some(Next::Topic(match authorizer.state.topic_named_for(from, &name) {
                    Some(topic) => topic_metadata(authorizer.state, topic),
                    None => {
                        let error = code_of(authorizer.state.unknown_topic_error()).number();
                        TopicMetadata { error, name, ..Default::default() }
                    }
                }))
            }
        }
    }

    fn exceeds_limit(&self) -> bool {
        self.partitions > RESPONSE_PARTITIONS_MAX
    }

    fn finish(&mut self, state: &ShardState) -> Bytes {
        if self.exceeds_limit() {
            let message = format!(
                "the response would have {} partitions, more than {RESPONSE_PARTITIONS_MAX}; ask for fewer topics",
                self.partitions
            );
            return super::encode_refusal(self.context, &Refusal { reason: Reason::InvalidRequest, message });
        }
        let topics = core::mem::take(&mut self.topics);
        match self.leaders.take() {
            None => self.context.encode(&MetadataResponse { topics }),
            Some(leaders) => {
                let (cluster_id, nodes) = (state.cluster_id(), state.native_endpoints());
                self.context.encode(&LeadersResponse { cluster_id, nodes, topics, leaders })
            }
        }
    }
}

impl IncrementalResponse for MetadataBuilder {
    fn go_on(&mut self, host: &ShardHost, left: &mut Allowance) -> Option<Vec<Segment>> {
        while left.is_left() {
            left.spend(1);
            let topic = match self.next(host.authorizer()) {
                None => return Some(vec![Segment::made(self.finish(&host.state))]),
                Some(Next::Hidden) => continue,
                Some(Next::Topic(topic)) => topic,
            };
            left.spend(topic.partitions.len() / PARTITIONS_PER_STEP);
            self.partitions += topic.partitions.len() as u64;
            if self.exceeds_limit() {
                // The remaining partitions are only counted.
                self.topics.clear();
                continue;
            }
            if let Some(leaders) = &mut self.leaders {
                leaders.push(topic_leaders(&host.state, topic.id));
            }
            self.topics.push(topic);
        }
        None
    }

    fn bytes(&self) -> usize {
        self.topics.len() * size_of::<TopicMetadata>()
            + self.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>()
                * size_of::<PartitionMetadata>()
    }
}
