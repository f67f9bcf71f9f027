//! The native APIs for the trash: list, undelete and purge.

use ringmain_access::internal_topics::SCHEMAS_TOPIC;
use ringmain_access::permissions::Resource;
use ringmain_metadata::controller::{Command, CreateTopic, Refusal};
use ringmain_metadata::storage::StorageChange;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::permissions::internal_topics::refuse_command;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_node::host::views::RequestContext;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::messages::{DeleteTopicResponse, TopicSummary};
use ringmain_wire::native::trash::{
    DeletedTopic, DeletedTopicsResponse, PurgeTopicRequest, UndeleteTopicRequest,
};

use super::permissions::may_purge;
use super::registry::apis;
use super::response::response_context;
use super::topics::is_topic_list_incomplete;
use super::{NativeHeader, decode, encode_refusal, reply};

apis! {
    ListDeletedTopics => Named, ReadOnly, |host, call| native_list_deleted(&mut host.context(), call.from, call.frame);
    UndeleteTopic => Cluster(Alter), Audited, |host, call| native_undelete(host, call.from, call.frame, call.effects);
    PurgeTopic => Named, Audited, |host, call| native_purge(host, call.from, call.frame, call.effects);
}

fn native_list_deleted(context: &mut RequestContext<'_>, from: &Requester, frame: &Frame<'_>) -> Flow {
    if is_topic_list_incomplete(context, from, frame) {
        return Flow::Next;
    }
    let shows = |resource| context.authorizer().evaluator().shows(from, resource);
    let trash = context.state.catalog.trash().into_iter();
    let is_denied = |original| context.authorizer().evaluator().hides(from, Resource::topic(original));
    let shown = trash.filter(|(_, topic)| {
        shows(Resource::CLUSTER) || shows(Resource::topic(&topic.name)) && !topic.originals().any(is_denied)
    });
    let topics = shown.map(|(deleted_at, topic)| {
        let (id, partitions, replication_factor) = (topic.id, topic.partitions, topic.replication_factor);
        DeletedTopic {
            topic: TopicSummary { name: topic.name.clone(), id, partitions, replication_factor },
            deleted_at,
        }
    });
    let response = DeletedTopicsResponse { topics: topics.collect() };
    reply(context.clients, from, frame, &response)
}

fn native_undelete(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(UndeleteTopicRequest { id, name }) = decode(&mut host.clients, from, frame) else {
        return Flow::Next;
    };
    // The names that cannot be created cannot be taken this way either.
    let create = Command::Create(CreateTopic { name: name.clone(), ..CreateTopic::default() });
    let refusal = if host.state.catalog.by_id(id).is_some_and(|topic| topic.name == SCHEMAS_TOPIC) {
        let message = format!("topic {SCHEMAS_TOPIC:?} comes back only under that name");
        (name != SCHEMAS_TOPIC).then_some(Refusal { reason: Reason::InvalidTopicName, message })
    } else {
        refuse_command(host.authorizer(), from, &create)
    };
    submit(host, from, frame, refusal.map_or(Ok(StorageChange::Undelete { id, name }), Err), effects)
}

fn native_purge(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(PurgeTopicRequest { id }) = decode(&mut host.clients, from, frame) else { return Flow::Next };
    let Some(topic) = host.state.catalog.by_id(id).cloned() else {
        return match host.state.refuse_if_metadata_stale() {
            Some(refusal) => submit(host, from, frame, Err(refusal), effects),
            None => reply(&mut host.clients, from, frame, &DeleteTopicResponse { id }),
        };
    };
    if !may_purge(&mut host.context(), from, frame, &topic) {
        return Flow::Next;
    }
    let purge = host.state.catalog.trashed_at(id).map(|at| StorageChange::PurgeTrashed { id, at });
    let purge = purge.ok_or_else(|| {
        let message = format!("topic {:?} is not in the trash", topic.name);
        host.state.refuse_if_metadata_stale().unwrap_or(Refusal { reason: Reason::InvalidRequest, message })
    });
    submit(host, from, frame, purge, effects)
}

fn submit(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    change: Result<StorageChange, Refusal>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let header = NativeHeader::of(frame);
    match change {
        Ok(change) => host.submit_to_controller(
            from,
            response_context(header),
            [Command::Storage(change)].into(),
            effects,
        ),
        Err(refusal) => {
            host.clients.respond_immediately(from.connection, encode_refusal(header, &refusal));
            Flow::Next
        }
    }
}

#[cfg(test)]
mod tests;
