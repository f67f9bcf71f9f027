//! Kafka's ids and epochs of [fetch sessions](ringmain_node::data::fetch_session). A session lasts as long as its connection.
//!
//! Whatever is unusual about a partition ends the session. The client then names all partitions, and gets the ordinary response to that.
//!
//! A client without sessions gets an *implicit* one, which it cannot see: each request is compared with the last. The response still has
//! every partition. Clients may reject one that does not, and librdkafka reports the end of a partition only if it is listed.

use core::time::Duration;

use ringmain_node::data::FetchPart;
use ringmain_node::data::fetch_session::{Listing, UNPARKED_MAX};
use ringmain_node::data::fetch_watches::SessionChange;
use ringmain_node::host::ShardHost;
use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::kafka::ErrorCode;
use ringmain_wire::kafka::fetch::FetchRequest;

use super::IncomingRequest;
use super::brokers::remote_leader_lookup;
use super::fetch::{VERSION_WITH_IDS, isolation, part_converter};
use super::follower_fetch::ServingReplica;
use super::topics::{NO_TOPIC, Topics};

/// The epoch of a request that opens a session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that closes its session, or has none.
const FINAL_EPOCH: i32 = -1;
/// An implicit session is replaced at this age, because some offsets change without waking it, such as the start of a log in the tier.
const IMPLICIT_AGE_MAX: Duration = Duration::from_secs(10);

/// The session of a request.
#[derive(Clone, Copy, Debug)]
pub(super) enum SessionUse {
    /// All partitions are read and reported. Has the id of the session that the request has opened, or 0.
    Full(i32),
    /// The changed partitions of the session with this id are read and reported.
    Incremental(i32),
    /// The changed partitions are read, and all are reported.
    Implicit,
}

impl SessionUse {
    /// Returns the id for the response.
    pub(super) const fn id(self) -> i32 {
        match self {
            Self::Full(id) | Self::Incremental(id) => id,
            Self::Implicit => 0,
        }
    }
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
        return Ok(SessionUse::Full(0));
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
            for topic in topics.iter().filter(|topic| !topic.name.is_empty()) {
                session.names.entry(topic.id).or_default().clone_from(&topic.name);
            }
            Ok(if is_incremental { SessionUse::Incremental(id) } else { SessionUse::Full(id) })
        }
        None if is_incremental => Err(ErrorCode::FetchSessionIdNotFound),
        // franz-go never asks again once it is declined, so a passing error gets an id that the next request does not find.
        None if epoch == INITIAL_EPOCH && is_for_leader => Ok(SessionUse::Full(id)),
        None => Ok(SessionUse::Full(0)),
    }
}

/// Makes the partitions of a request without a session those of its connection's implicit one. Returns false if all have to be read.
pub(super) fn apply_implicit(
    host: &mut ShardHost,
    incoming: &IncomingRequest<'_>,
    request: &FetchRequest<'_>,
    topics: &Topics,
) -> bool {
    let (connection, now) = (incoming.from.connection, incoming.now.mono);
    // Only a fetch that waits learns in time of changes on other shards.
    let is_eligible = (topics.partitions() > UNPARKED_MAX || host.state.identity.shards > 1)
        && (request.session_id, request.session_epoch, request.min_bytes) == (0, FINAL_EPOCH, 1)
        && request.max_wait_ms > 0
        && (request.rack_id.is_empty() || host.state.cluster.is_none())
        && !host.state.knowledge().is_stale()
        && topics.iter().all(|topic| !topic.is_denied && !topic.is_unknown_id && topic.id != NO_TOPIC);
    if !is_eligible {
        return false;
    }
    match host.clients.fetch_session(connection).map(|session| session.implicit_until) {
        Some(None) => return false,
        Some(Some(until)) if now < until => {}
        _ => _ = host.change_fetch_session(connection, SessionChange::Open(&[])),
    }
    let mut compare = || {
        let session = host.clients.connections.get_mut(&connection)?.fetch_session.as_deref_mut()?;
        session.implicit_until.get_or_insert(now + IMPLICIT_AGE_MAX);
        let (convert, remote_leader) = (part_converter(incoming, request), remote_leader_lookup(&host.state));
        let is_valid = |id| host.state.catalog.visible_topic_of(id).is_some() && remote_leader(id).is_none();
        let mut listing = Listing::begin(session);
        for (topic, wanted) in topics.iter().zip(&request.topics) {
            for part in &wanted.partitions {
                listing.add(convert(topic, part), &is_valid)?;
            }
        }
        Some(listing.missing())
    };
    let removed = compare();
    let change = removed
        .as_ref()
        .map_or(SessionChange::Close, |removed| SessionChange::Update { parts: &[], removed });
    host.change_fetch_session(connection, change).is_some()
}
