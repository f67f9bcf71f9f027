//! The ListTopics API: lists a summary of each topic.

use ringmain_access::permissions::Resource;
use ringmain_coordinators::groups::Allowance;
use ringmain_metadata::walk::TopicCursor;
use ringmain_node::host::ShardHost;
use ringmain_node::host::connection::Segment;
use ringmain_node::host::incremental_responses::IncrementalResponse;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::messages::{ListTopicsRequest, ListTopicsResponse, TopicSummary};

use super::NativeHeader;
use super::decode;
use super::registry::apis;
use super::topics::is_topic_list_incomplete;

apis! {
    ListTopics => Named, ReadOnly, |host, call| native_list_topics(host, call.from, call.frame);
}

/// A response that is being built.
#[derive(Debug)]
struct TopicListBuilder {
    context: NativeHeader,
    from: Requester,
    /// Whether to include internal topics.
    internal: bool,
    walk: TopicCursor,
    topics: Vec<TopicSummary>,
}

fn native_list_topics(host: &mut ShardHost, from: &Requester, frame: &Frame<'_>) -> Flow {
    let Some(request) = decode::<ListTopicsRequest>(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    if is_topic_list_incomplete(&mut host.context(), from, frame) {
        return Flow::Next;
    }
    let (context, internal) = (NativeHeader::of(frame), request.internal);
    host.respond_incrementally(
        from,
        TopicListBuilder {
            context,
            from: from.clone(),
            internal,
            walk: TopicCursor::new(),
            topics: Vec::new(),
        },
    )
}

impl IncrementalResponse for TopicListBuilder {
    fn go_on(&mut self, host: &ShardHost, left: &mut Allowance) -> Option<Vec<Segment>> {
        while left.is_left() {
            left.spend(1);
            let Some(topic) = self.walk.next(&host.state.catalog) else {
                let topics = core::mem::take(&mut self.topics);
                return Some(vec![Segment::made(self.context.encode(&ListTopicsResponse { topics }))]);
            };
            let is_wanted = self.internal || !topic.is_listed_as_internal();
            if is_wanted && host.authorizer().evaluator().shows(&self.from, Resource::topic(&topic.name)) {
                self.topics.push(TopicSummary {
                    name: topic.name.clone(),
                    id: topic.id,
                    partitions: topic.partitions,
                    replication_factor: topic.replication_factor,
                });
            }
        }
        None
    }

    fn bytes(&self) -> usize {
        self.topics.len() * size_of::<TopicSummary>()
    }
}
