//! The native APIs for what retention spares, and what it has deleted.

use ringmain_access::permissions::{Operation, Resource};
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::RequestContext;
use ringmain_wire::ids::TimestampMs;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::messages::DescribeTopicRequest;
use ringmain_wire::native::retention::{DeletedLetters, DeletedLettersResponse, RetentionHoldResponse};

use super::permissions::may;
use super::registry::apis;
use super::{decode, reply};

apis! {
    RetentionHold => Named, ReadOnly, |host, call| retention_hold(&mut host.context(), call.now.wall, call.from, call.frame);
    DeletedLetters => Cluster(Describe), ReadOnly, |host, call| deleted_letters(&mut host.context(), call.from, call.frame);
}

fn retention_hold(
    context: &mut RequestContext<'_>,
    now: TimestampMs,
    from: &Requester,
    frame: &Frame<'_>,
) -> Flow {
    let Some(DescribeTopicRequest { name }) = decode(context.clients, from, frame) else { return Flow::Next };
    if !may(context, from, frame, Operation::Describe, Resource::topic(&name)) {
        return Flow::Next;
    }
    let catalog = &context.state.catalog;
    let until = catalog.by_name(&name).and_then(|topic| catalog.restores().hold(topic.id));
    reply(context.clients, from, frame, &RetentionHoldResponse { until: until.filter(|&until| now < until) })
}

fn deleted_letters(context: &mut RequestContext<'_>, from: &Requester, frame: &Frame<'_>) -> Flow {
    let partitions = context.state.catalog.deleted_letters();
    let partitions = partitions.map(|(topic, partition, start)| DeletedLetters {
        topic: topic.name.clone(),
        partition,
        start: start.offset,
    });
    let response = DeletedLettersResponse { partitions: partitions.collect() };
    reply(context.clients, from, frame, &response)
}
