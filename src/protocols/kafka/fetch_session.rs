//! Kafka's ids and epochs of [fetch sessions](ringmain_node::data::fetch_session). A session lasts as long as its connection.
//!
//! Whatever is unusual about a partition ends the session. The client then names all partitions, and gets the ordinary response to that.

use ringmain_node::data::FetchPart;
use ringmain_node::data::fetch_session::FetchSession;
use ringmain_node::data::fetch_watches::SessionChange;
use ringmain_node::host::ShardHost;
use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::kafka::ErrorCode;
use ringmain_wire::kafka::fetch::FetchRequest;

use super::IncomingRequest;
use super::fetch::{VERSION_WITH_IDS, isolation};
use super::follower_fetch::ServingReplica;
use super::topics::{NO_TOPIC, Topic, Topics};

/// The epoch of a request that opens a session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that closes its session, or has none.
const FINAL_EPOCH: i32 = -1;

/// The session of a request.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SessionUse {
    /// The id for the response; 0 if there is no session.
    pub(super) id: i32,
    pub(super) is_incremental: bool,
}

/// Applies a request, of whose `topics` the `parts` were accepted, to its connection's session. Returns the response's error if that fails.
pub(super) fn apply(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    request: &FetchRequest<'_>,
    (topics, parts): (&Topics, &[FetchPart]),
) -> Result<SessionUse, ErrorCode> {
    let (connection, epoch) = (incoming.from.connection, request.session_epoch);
    if request.session_id == 0 && epoch != INITIAL_EPOCH {
        return Ok(SessionUse::default());
    }
    let is_incremental = ![INITIAL_EPOCH, FINAL_EPOCH].contains(&epoch);
    let is_for_leader = topics.servers.iter().all(|&server| server == ServingReplica::Leader);
    let is_ordinary = is_for_leader
        && parts.len() == topics.partitions()
        && parts.iter().all(|part| host.state.catalog.visible_topic_of(part.partition).is_some());
    let mut removed = Vec::new();
    let change = if is_incremental {
        let session =
            host.clients.fetch_session(connection).filter(|session| session.id == request.session_id);
        let session = session.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        let mut is_usable =
            is_ordinary && session.isolation().is_none_or(|it| it == isolation(request.isolation_level));
        for forgotten in &request.forgotten_topics_data {
            let by_name = || host.state.catalog.by_name(forgotten.topic).map_or(NO_TOPIC, |topic| topic.id);
            let topic =
                if incoming.header.version >= VERSION_WITH_IDS { forgotten.topic_id } else { by_name() };
            is_usable &= topic != NO_TOPIC;
            removed.extend(
                forgotten
                    .partitions
                    .iter()
                    .map(|index| PartitionId::new(topic, PartitionIndex(index.cast_unsigned()))),
            );
        }
        if is_usable { SessionChange::Update { parts, removed: &removed } } else { SessionChange::Close }
    } else if epoch == INITIAL_EPOCH && is_ordinary {
        SessionChange::Open(parts)
    } else {
        SessionChange::Close
    };
    let id =
        if is_incremental { request.session_id } else { 1 + (incoming.now.mono.0 % i32::MAX as u64) as i32 };
    match host.change_fetch_session(connection, change) {
        Some(session) => {
            (session.id, session.epoch) = (id, epoch.checked_add(1).unwrap_or(1));
            session
                .names
                .extend(topics.iter().filter(|it| !it.name.is_empty()).map(|it| (it.id, it.name.clone())));
            Ok(SessionUse { id, is_incremental })
        }
        None if is_incremental => Err(ErrorCode::FetchSessionIdNotFound),
        // franz-go never asks again once it is declined, so a passing error gets an id that the next request does not find.
        None if epoch == INITIAL_EPOCH && is_for_leader => Ok(SessionUse { id, is_incremental }),
        None => Ok(SessionUse::default()),
    }
}

/// Returns the partitions of the response to an incremental fetch.
pub(super) fn reported_topics(session: &FetchSession) -> Topics {
    Topics::new(session.reported().chunk_by(|one, next| one.topic == next.topic).map(|partitions| {
        let id = partitions[0].topic;
        let name = session.names.get(&id).cloned().unwrap_or_default();
        let partitions = partitions.iter().map(|partition| partition.index.get().cast_signed()).collect();
        // A topic that is named by its id has another error code if it turns out not to exist.
        Topic { is_unknown_id: name.is_empty(), name, id, is_denied: false, partitions }
    }))
}
