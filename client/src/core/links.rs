//! The client's connections: one for control requests and, for each shard, one for producing and one per consumer. Connections to nodes
//! other than the home node go to shards that lead partitions.

use core::time::Duration;

use bytes::Bytes;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::ShardId;

use super::backoff::Jitter;
use super::connection::Connection;
use super::routes::{NodeShard, NodeTarget};
use super::{ConnectionId, ConsumerKey, Effect, Endpoint, Purpose, RequestId};

/// The purpose of a connection. A fetch may be parked at the broker and responses are in request order, so requests that must not wait for
/// it use another lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// Control requests, to whichever shard accepts the connection.
    Control,
    /// Liveness probes, which must not queue behind other requests.
    Pulse(NodeTarget),
    /// Produce and offset requests, to the shard that owns the partition.
    Requests(NodeShard),
    /// Lookups by key, which need not wait for the disk as produce requests do.
    Lookups(NodeShard),
    /// Fetches of one consumer.
    Fetch(ConsumerKey, NodeShard),
    /// The group requests of one member, to whichever shard accepts the connection.
    Group(ConsumerKey),
    /// One request that may take long, to whichever shard accepts the connection.
    Dedicated(RequestId),
}

impl Lane {
    /// Returns the shard that the connection must reach, if it matters.
    pub(super) fn shard(self) -> Option<ShardId> {
        self.node_shard().map(|node| node.shard)
    }

    /// Returns the node and shard that the connection must reach, if the shard matters.
    pub(super) const fn node_shard(self) -> Option<NodeShard> {
        match self {
            Self::Control | Self::Pulse(_) | Self::Group(_) | Self::Dedicated(_) => None,
            Self::Requests(shard) | Self::Lookups(shard) | Self::Fetch(_, shard) => Some(shard),
        }
    }

    /// Returns the node that the lane connects to.
    pub(super) const fn way(self) -> NodeTarget {
        match self {
            Self::Control | Self::Group(_) | Self::Dedicated(_) => NodeTarget::Home,
            Self::Pulse(way) => way,
            Self::Requests(NodeShard { way, .. })
            | Self::Lookups(NodeShard { way, .. })
            | Self::Fetch(_, NodeShard { way, .. }) => way,
        }
    }
}

/// The connection state of one lane, whether up or down.
#[derive(Debug)]
struct Link {
    state: LinkState,
    /// Failures since the last response.
    attempts: u32,
    /// When there was last something to send on it.
    wanted_at: Duration,
    /// Whether there was something to send since the link went down. Unneeded links stay down, to avoid a connection storm on a restarted
    /// broker.
    wanted: bool,
}

#[derive(Debug)]
enum LinkState {
    Down { retry_at: Duration },
    Connecting { connection: ConnectionId, endpoint: Endpoint, deadline: Duration },
    Up { connection: ConnectionId, endpoint: Endpoint, connection_mut: Box<Connection>, sending: bool },
}

/// A link that went down.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) lane: Lane,
    /// The remote endpoint.
    pub(super) endpoint: Endpoint,
    /// Whether the handshake had completed.
    pub(super) was_ready: bool,
    /// The requests that got no response.
    pub(super) lost: Vec<Purpose>,
}

/// Backoff multiplier for direct connections, which can wait longer because requests go through another node meanwhile.
const DIRECT_BACKOFF_FACTOR: u32 = 10;

/// All links of one client.
#[derive(Debug, Default)]
pub(super) struct Links {
    links: SortedMap<Lane, Link>,
    lanes: SortedMap<ConnectionId, Lane>,
    connection_next: u64,
}

impl Links {
    /// Marks a lane as having something to send, so that it is connected unless it is up.
    pub(super) fn want(&mut self, now: Duration, lane: Lane) {
        let down = LinkState::Down { retry_at: Duration::ZERO };
        let link =
            self.links.entry(lane).or_insert(Link { state: down, attempts: 0, wanted_at: now, wanted: true });
        link.wanted_at = now;
        link.wanted = true;
    }

    /// Returns the connection of a lane, if requests can be sent on it.
    pub(super) fn ready(&mut self, lane: Lane) -> Option<(ConnectionId, &mut Connection)> {
        match &mut self.links.get_mut(&lane)?.state {
            LinkState::Up { connection, connection_mut, .. } if connection_mut.is_ready() => {
                Some((*connection, connection_mut))
            }
            _ => None,
        }
    }

    /// Returns whether requests can be sent on a lane.
    pub(super) fn is_ready(&self, lane: Lane) -> bool {
        let state = self.links.get(&lane).map(|link| &link.state);
        matches!(state, Some(LinkState::Up { connection_mut, .. }) if connection_mut.is_ready())
    }

    /// Returns the endpoint of a lane's connection, established or not.
    pub(super) fn dialled(&self, lane: Lane) -> Option<&Endpoint> {
        match &self.links.get(&lane)?.state {
            LinkState::Connecting { endpoint, .. } | LinkState::Up { endpoint, .. } => Some(endpoint),
            LinkState::Down { .. } => None,
        }
    }

    /// Returns the endpoint of an established connection.
    pub(super) fn endpoint(&self, lane: Lane) -> Option<&Endpoint> {
        match &self.links.get(&lane)?.state {
            LinkState::Up { endpoint, .. } => Some(endpoint),
            _ => None,
        }
    }

    /// Returns the lane of a connection that is still in use.
    pub(super) fn lane(&self, connection: ConnectionId) -> Option<Lane> {
        self.lanes.get(&connection).copied()
    }

    /// Returns the established connection of a lane.
    pub(super) fn connection_mut(&mut self, lane: Lane) -> Option<&mut Connection> {
        match &mut self.links.get_mut(&lane)?.state {
            LinkState::Up { connection_mut, .. } => Some(connection_mut),
            _ => None,
        }
    }

    /// Returns the lanes that may be dialled now.
    pub(super) fn due(&self, now: Duration) -> Vec<Lane> {
        let due = |lane: Lane, link: &Link| {
            let is_wanted = link.wanted || lane == Lane::Control;
            is_wanted && matches!(link.state, LinkState::Down { retry_at } if now >= retry_at)
        };
        self.links.iter().filter(|&(&lane, link)| due(lane, link)).map(|(&lane, _)| lane).collect()
    }

    /// Returns the lanes that have been idle long enough to be closed until they are needed again.
    pub(super) fn idle(&self, now: Duration, timeout: Duration) -> Vec<Lane> {
        let idle = |lane: Lane, link: &Link| {
            // A lane that is wanted right now may have nothing to send only because its reader is slow.
            let is_unwanted = now > link.wanted_at;
            is_unwanted && link.idle_at(lane, timeout).is_some_and(|at| now >= at) && !link.is_busy()
        };
        self.links.iter().filter(|&(&lane, link)| idle(lane, link)).map(|(&lane, _)| lane).collect()
    }

    /// Dials a lane that is down.
    pub(super) fn dial(&mut self, lane: Lane, endpoint: Endpoint, deadline: Duration) -> Effect {
        let connection = ConnectionId(self.connection_next);
        self.connection_next += 1;
        self.lanes.insert(connection, lane);
        let link = self.links.get_mut(&lane).expect("dialled because it is wanted");
        link.state = LinkState::Connecting { connection, endpoint: endpoint.clone(), deadline };
        Effect::Connect { connection, endpoint }
    }

    /// Handles an established connection, on which the handshake begins.
    pub(super) fn handle_connected(&mut self, connection: ConnectionId, connection_mut: Connection) {
        let Some(link) = self.lanes.get(&connection).and_then(|lane| self.links.get_mut(lane)) else {
            return;
        };
        if let LinkState::Connecting { endpoint, .. } = &link.state {
            let endpoint = endpoint.clone();
            link.state = LinkState::Up {
                connection,
                endpoint,
                connection_mut: Box::new(connection_mut),
                sending: false,
            };
        }
    }

    /// Handles the completion of the last socket write. Returns the requests in it that get no response.
    pub(super) fn handle_sent(&mut self, connection: ConnectionId) -> Vec<Purpose> {
        let link = self.lanes.get(&connection).and_then(|lane| self.links.get_mut(lane));
        match link.map(|link| &mut link.state) {
            Some(LinkState::Up { sending, connection_mut, .. }) => {
                *sending = false;
                connection_mut.handle_sent().collect()
            }
            _ => Vec::new(),
        }
    }

    /// Resets a lane's backoff after a response.
    pub(super) fn reset_backoff(&mut self, lane: Lane) {
        if let Some(link) = self.links.get_mut(&lane) {
            link.attempts = 0;
        }
    }

    /// Takes a link down and schedules a reconnect after a backoff. Returns `None` if it was already down.
    pub(super) fn fail(&mut self, now: Duration, lane: Lane, jitter: &mut Jitter) -> Option<Failure> {
        let link = self.links.get_mut(&lane)?;
        if matches!(link.state, LinkState::Down { .. }) {
            return None;
        }
        let factor = if lane.way() == NodeTarget::Home { 1 } else { DIRECT_BACKOFF_FACTOR };
        let retry_at = now + jitter.delay(link.attempts) * factor;
        link.attempts += 1;
        self.take_down(lane, retry_at)
    }

    /// Takes a link down to reconnect immediately.
    pub(super) fn redial(&mut self, now: Duration, lane: Lane) -> Option<Failure> {
        self.take_down(lane, now)
    }

    /// Removes a lane's link. Returns its connection, if any.
    pub(super) fn remove(&mut self, lane: Lane) -> Option<ConnectionId> {
        let link = self.links.remove(&lane)?;
        let connection = link.state.connection()?;
        self.lanes.remove(&connection);
        Some(connection)
    }

    /// Returns since when a node has had a response or connection outstanding on any lane. A fetch's allowed wait does not count, nor do
    /// pending direct connections, since another node handles their requests meanwhile.
    pub(super) fn outstanding_since(
        &self,
        way: NodeTarget,
        connect_timeout: Duration,
        request_timeout: Duration,
    ) -> Option<Duration> {
        let is_its = |lane: Lane| lane.way() == way && !matches!(lane, Lane::Pulse(_) | Lane::Dedicated(_));
        let its = self.links.iter().filter(|&(&lane, _)| is_its(lane));
        let owed = its.filter_map(|(lane, link)| match &link.state {
            LinkState::Up { connection_mut, .. } if connection_mut.is_ready() => {
                let owed = connection_mut.response_deadline()?.saturating_sub(request_timeout);
                // Some group requests have a shorter timeout; they cannot be outstanding since before they were sent.
                Some(if matches!(lane, Lane::Group(_)) { owed.max(link.wanted_at) } else { owed })
            }
            LinkState::Down { .. } => None,
            _ if way != NodeTarget::Home => None,
            LinkState::Connecting { deadline, .. } => Some(deadline.saturating_sub(connect_timeout)),
            LinkState::Up { connection_mut, .. } => {
                connection_mut.deadline().map(|deadline| deadline.saturating_sub(connect_timeout))
            }
        });
        owed.min()
    }

    /// Returns since when a group member has been waiting for a response, which can take as long as other members take to join.
    pub(super) fn parked_since(&self) -> Option<Duration> {
        let members = self.links.iter().filter(|(lane, _)| matches!(lane, Lane::Group(_)));
        let parked = members.filter_map(|(_, link)| match &link.state {
            LinkState::Up { connection_mut, .. } if connection_mut.waiting() > 0 => Some(link.wanted_at),
            _ => None,
        });
        parked.min()
    }

    /// Returns all lanes.
    pub(super) fn lanes(&self) -> Vec<Lane> {
        self.links.keys().copied().collect()
    }

    /// Returns the lanes on which a consumer fetches.
    pub(super) fn fetch_lanes(&self, consumer: ConsumerKey) -> Vec<Lane> {
        self.links
            .keys()
            .copied()
            .filter(|lane| matches!(lane, Lane::Fetch(of, _) if *of == consumer))
            .collect()
    }

    /// Returns the connection of a lane, established or not.
    pub(super) fn connection(&self, lane: Lane) -> Option<ConnectionId> {
        self.links.get(&lane)?.state.connection()
    }

    /// Returns the lanes whose connection attempt, handshake or response is overdue.
    pub(super) fn overdue(&self, now: Duration) -> Vec<Lane> {
        let overdue = |link: &Link| link.state.deadline().is_some_and(|deadline| now >= deadline);
        self.links.iter().filter(|(_, link)| overdue(link)).map(|(&lane, _)| lane).collect()
    }

    /// Returns the next bytes for a socket with no write in progress. They should be written by `write_deadline`.
    pub(super) fn poll_transmit(&mut self, write_deadline: Duration) -> Option<(ConnectionId, Vec<Bytes>)> {
        for link in self.links.values_mut() {
            if let LinkState::Up { connection, connection_mut, sending, .. } = &mut link.state
                && !*sending
                && let Some(segments) = connection_mut.poll_transmit(write_deadline)
            {
                *sending = true;
                return Some((*connection, segments));
            }
        }
        None
    }

    /// Returns the number of established connections.
    pub(super) fn established(&self) -> usize {
        self.links.values().filter(|link| matches!(link.state, LinkState::Up { .. })).count()
    }

    /// Returns the next retry time, deadline or idle timeout after `now`.
    pub(super) fn deadline(&self, now: Duration, idle_timeout: Duration) -> Option<Duration> {
        let retries = self.links.values().filter_map(|link| match link.state {
            LinkState::Down { retry_at } => Some(retry_at),
            _ => None,
        });
        let responses = self.links.values().filter_map(|link| link.state.deadline());
        let idle = self.links.iter().filter_map(|(&lane, link)| link.idle_at(lane, idle_timeout));
        retries.chain(responses).chain(idle).filter(|&at| at > now).min()
    }

    fn take_down(&mut self, lane: Lane, retry_at: Duration) -> Option<Failure> {
        let link = self.links.get_mut(&lane)?;
        link.wanted = false;
        match core::mem::replace(&mut link.state, LinkState::Down { retry_at }) {
            LinkState::Down { .. } => None,
            LinkState::Connecting { connection, endpoint, .. } => {
                self.lanes.remove(&connection);
                Some(Failure { lane, endpoint, was_ready: false, lost: Vec::new() })
            }
            LinkState::Up { connection, endpoint, connection_mut, .. } => {
                self.lanes.remove(&connection);
                Some(Failure {
                    lane,
                    endpoint,
                    was_ready: connection_mut.is_ready(),
                    lost: connection_mut.close().collect(),
                })
            }
        }
    }
}

impl Link {
    /// Returns when the link becomes idle; never for the control lane, which receives cluster metadata.
    fn idle_at(&self, lane: Lane, timeout: Duration) -> Option<Duration> {
        (lane != Lane::Control).then(|| self.wanted_at.saturating_add(timeout))
    }

    /// Returns whether the link has work in progress or waiting for a connection.
    fn is_busy(&self) -> bool {
        match &self.state {
            LinkState::Down { .. } => self.wanted,
            LinkState::Connecting { .. } => true,
            LinkState::Up { connection_mut, sending, .. } => {
                *sending
                    || !connection_mut.is_ready()
                    || connection_mut.waiting() > 0
                    || connection_mut.transmit_bytes() > 0
            }
        }
    }
}

impl LinkState {
    const fn connection(&self) -> Option<ConnectionId> {
        match self {
            Self::Down { .. } => None,
            Self::Connecting { connection, .. } | Self::Up { connection, .. } => Some(*connection),
        }
    }

    fn deadline(&self) -> Option<Duration> {
        match self {
            Self::Down { .. } => None,
            Self::Connecting { deadline, .. } => Some(*deadline),
            Self::Up { connection_mut, .. } => connection_mut.deadline(),
        }
    }
}
