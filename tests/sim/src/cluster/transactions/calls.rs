//! Delivers requests to nodes, each on its own connection. A request that has timed out stays in flight and may arrive after later ones.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use ringmain_client::core::ConnectionId;
use ringmain_coordinators::groups::{self, OFFSETS_TOPIC};
use ringmain_coordinators::transactions::{self, TRANSACTIONS_TOPIC};
use ringmain_shard::effect::DialToken;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, ProducerId};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::transactions::{AbortTarget, Incarnation};

use super::super::node::CLIENT_PORT;
use super::super::wires::{Dial, Who};
use super::super::{SimEvent, Step, World, evaluation};
use super::ledger::Tag;
use super::{Happening, group_name, id_name, kafka, native};
use crate::{MICROSECOND, MILLISECOND, SECOND};

/// A node's port for Kafka clients.
pub(in super::super) const KAFKA_PORT: u16 = 9092;
/// The first connection id of these calls. On wires they belong to the first client, and are disconnected together with it.
const NAMES_FROM: u64 = 1 << 40;
/// Longer than a coordinator keeps a request waiting.
const TIMEOUT_MAX: u64 = 4 * SECOND;

/// Returns whether a client connection belongs to one of these calls.
pub(in super::super) const fn is_call(name: ConnectionId) -> bool {
    name.0 >= NAMES_FROM
}

/// The protocol that a client uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    Native,
    /// Kafka's newer protocol, in which every transaction has its own epoch.
    Kafka,
    /// Kafka's older protocol, in which the producer adds partitions explicitly and its transactions share an epoch.
    OlderKafka,
}

/// The holder of a transactional id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Holder {
    pub(super) id: usize,
    pub(super) incarnation: Incarnation,
}

/// A request, independent of the protocol.
#[derive(Clone, Debug)]
pub(super) enum Operation {
    CreateTopic(Vec<ConfigEntry>),
    /// An encoded request whose response is ignored.
    Encoded(Vec<Bytes>),
    Init {
        id: usize,
        timeout_ms: u32,
        /// The producer's previous incarnation, if it sends that.
        held: Option<Incarnation>,
    },
    /// An operator looks up the open transaction.
    Describe {
        id: usize,
    },
    /// An operator aborts the open transaction.
    Abort {
        id: usize,
        target: AbortTarget,
        /// Number of transactions of all ids that had begun at the time of the lookup.
        begun: usize,
    },
    Enrol {
        by: Holder,
        partitions: Vec<u32>,
    },
    EnrolGroup {
        by: Holder,
    },
    Produce {
        by: Holder,
        partition: u32,
        first: Tag,
        batch: Bytes,
    },
    /// Commits the transaction's number as the group's offset in two partitions.
    Offsets {
        by: Holder,
        transaction: u32,
    },
    End {
        by: Holder,
        transaction: u32,
        commits: bool,
    },
    Fetch {
        partition: u32,
        offset: Offset,
        bytes_max: u32,
    },
    /// Fetches the stable offsets of an id's group.
    Committed {
        id: usize,
    },
    /// Lists the transactions that have not ended on all partitions.
    Open,
}

/// The result of a request.
#[derive(Debug)]
pub(super) enum Reply {
    /// No response arrived. The request may still be executed.
    Lost,
    /// The request may be retried.
    Again,
    Fenced,
    /// Rejected for a reason that no client here should cause.
    Refused(#[expect(dead_code, reason = "a run that fails prints it")] String),
    Done,
    Holder(Incarnation),
    Ongoing(AbortTarget),
    Stored(Offset),
    /// Batches, and the aborted transactions that the reader must filter out, as producer and first offset.
    Batches(Vec<u8>, Vec<(ProducerId, Offset)>),
    Offsets(Vec<Offset>),
}

/// The party that waits for a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    Nobody,
    /// A producer, unless it has moved on to another round.
    Producer {
        index: usize,
        round: u64,
    },
    Reader,
    Operator,
    /// A one-time read of offsets that were just committed.
    Checker,
    /// The final audit of all data.
    Auditor,
}

/// A request and its context.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) caller: Caller,
    pub(super) dialect: Dialect,
    pub(super) request: Operation,
    /// The node and port to use, if a specific one is required.
    pub(super) at: Option<(usize, u16)>,
    /// Whether no duplicate of this request exists.
    pub(super) is_only: bool,
    /// The last transaction of the queried group whose commit was acknowledged when the request was sent.
    pub(super) floor: Option<u32>,
}

impl Call {
    pub(super) const fn new(caller: Caller, dialect: Dialect, request: Operation) -> Self {
        Self { caller, dialect, request, at: None, is_only: true, floor: None }
    }
}

/// The pending requests and their connections.
#[derive(Debug, Default)]
pub(super) struct Calls {
    open: BTreeMap<u64, (Call, Reply)>,
    links: BTreeMap<ConnectionId, Link>,
    made: u64,
}

#[derive(Debug)]
struct Link {
    to: (usize, u16),
    wire: Option<u64>,
    /// The call whose response is expected next.
    call: Option<u64>,
    /// Data queued until the connection is established.
    unsent: Vec<Bytes>,
    is_sending: bool,
    received: BytesMut,
}

impl World {
    /// Schedules a request to be sent after `delay`.
    pub(super) fn call(&mut self, delay: u64, call: Call) {
        let calls = &mut self.transactions.calls;
        calls.made += 1;
        let number = calls.made;
        calls.open.insert(number, (call, Reply::Lost));
        self.after(delay, SimEvent::Transact(Happening::Leave { call: number }));
    }

    /// Sends an encoded request, in the protocol of the port, and ignores the response.
    pub(in super::super) fn send_and_forget(&mut self, to: (usize, u16), request: Vec<Bytes>) {
        self.call(
            0,
            Call { at: Some(to), ..Call::new(Caller::Nobody, Dialect::Native, Operation::Encoded(request)) },
        );
    }

    pub(super) fn let_leave(&mut self, number: u64) {
        let Some((mut call, reply)) = self.transactions.calls.open.remove(&number) else { return };
        if let Caller::Producer { index, round } = call.caller
            && !self.prepare_producer_call(index, round, &mut call)
        {
            return;
        }
        if let Operation::Committed { id } = call.request {
            call.floor = self.transactions.ledger.last_acknowledged_with_offsets(id);
        }
        let to = call.at.unwrap_or_else(|| self.choose_call_target(&call));
        let request = match call.dialect {
            Dialect::Native => native::request(&call.request, &self.transactions),
            dialect => vec![kafka::request(&call.request, dialect)],
        };
        self.note("question", [number, to.0 as u64 + 1, u64::from(to.1)]);
        self.transactions.calls.open.insert(number, (call, reply));
        self.send_call(number, to, request);
        let timeout = *self.random.pick(&[300 * MILLISECOND, SECOND, TIMEOUT_MAX]);
        let timeout = if self.is_active() { timeout } else { TIMEOUT_MAX };
        self.after(timeout, SimEvent::Transact(Happening::Return { call: number }));
    }

    /// Chooses the node and port for a call. Native clients use any node. Kafka clients mostly use one that considers itself the leader, as
    /// metadata would direct them.
    fn choose_call_target(&mut self, call: &Call) -> (usize, u16) {
        let any = self.random.below(self.nodes.len() as u64) as usize;
        if call.dialect == Dialect::Native {
            return (any, CLIENT_PORT);
        }
        let replicas = self
            .partition_for(&call.request)
            .into_iter()
            .flat_map(|id| evaluation::replica_statuses(&self.nodes, id));
        let leaders: Vec<usize> =
            replicas.filter(|(_, replica)| replica.is_led_here()).map(|(node, _)| node).collect();
        let is_known = !leaders.is_empty() && self.random.chance(900);
        (if is_known { *self.random.pick(&leaders) } else { any }, KAFKA_PORT)
    }

    /// Returns the partition whose leader handles the request.
    fn partition_for(&self, request: &Operation) -> Option<PartitionId> {
        let keeping = |topic: &str, name: String, rule: fn(&str, u32) -> u32| {
            let topic = self.topic_named(topic)?;
            Some(PartitionId::new(topic.id, PartitionIndex(rule(&name, topic.partitions))))
        };
        match *request {
            Operation::Produce { partition, .. } | Operation::Fetch { partition, .. } => {
                Some(self.transactions.partition(partition))
            }
            Operation::Offsets { by: Holder { id, .. }, .. } | Operation::Committed { id } => {
                keeping(OFFSETS_TOPIC, group_name(id), groups::partition_of)
            }
            Operation::Init { id, .. }
            | Operation::Enrol { by: Holder { id, .. }, .. }
            | Operation::EnrolGroup { by: Holder { id, .. } }
            | Operation::End { by: Holder { id, .. }, .. } => {
                keeping(TRANSACTIONS_TOPIC, id_name(id), transactions::partition_of)
            }
            Operation::CreateTopic(_)
            | Operation::Encoded(_)
            | Operation::Describe { .. }
            | Operation::Abort { .. }
            | Operation::Open => None,
        }
    }

    fn send_call(&mut self, number: u64, to: (usize, u16), mut request: Vec<Bytes>) {
        let links = &mut self.transactions.calls.links;
        let idle = links.values_mut().find(|link| link.to == to && link.call.is_none() && !link.is_sending);
        if let Some(link) = idle
            && let Some(wire) = link.wire
        {
            (link.call, link.is_sending) = (Some(number), true);
            return self.send((wire, 0), request);
        }
        let (name, (node, port)) = (ConnectionId(NAMES_FROM + number), to);
        if port != KAFKA_PORT {
            request.insert(0, native::hello());
        }
        let received = BytesMut::new();
        links.insert(
            name,
            Link { to, wire: None, call: Some(number), unsent: request, is_sending: true, received },
        );
        self.dial(
            Dial { from: Who::Client { client: 0, name }, token: DialToken(0), node, port },
            TIMEOUT_MAX,
        );
    }

    pub(super) fn let_return(&mut self, number: u64) -> Step {
        let Some((call, reply)) = self.transactions.calls.open.remove(&number) else { return Ok(()) };
        self.note("answer", [number, u64::from(matches!(reply, Reply::Lost)), 0]);
        match call.caller {
            Caller::Nobody => Ok(()),
            Caller::Operator => self.operator_hears(call, reply),
            Caller::Producer { index, round } => self.producer_hears(index, round, call, reply),
            Caller::Reader | Caller::Checker | Caller::Auditor => self.reader_hears(call, reply),
        }
    }
}

// Connection events.
impl World {
    pub(in super::super) fn call_connected(&mut self, name: ConnectionId, wire: u64) {
        let Some(link) = self.transactions.calls.links.get_mut(&name) else { return };
        link.wire = Some(wire);
        let request = core::mem::take(&mut link.unsent);
        self.send((wire, 0), request);
    }

    pub(in super::super) fn call_sent(&mut self, name: ConnectionId) {
        self.transactions.calls.links.entry(name).and_modify(|link| link.is_sending = false);
    }

    pub(in super::super) fn call_received(&mut self, name: ConnectionId, bytes: &[u8]) {
        let Calls { open, links, .. } = &mut self.transactions.calls;
        let Some(link) = links.get_mut(&name) else { return };
        link.received.extend_from_slice(bytes);
        let take = if link.to.1 == KAFKA_PORT { kafka::take_response } else { native::take_response };
        let Some(response) = take(&mut link.received) else { return };
        let number = link.call.take().expect("nodes answer only what they are asked");
        let Some((call, reply)) = open.get_mut(&number) else { return };
        *reply = match call.dialect {
            _ if matches!(call.request, Operation::Encoded(_)) => Reply::Done,
            Dialect::Native => native::reply(&call.request, &response),
            dialect => kafka::reply(&call.request, dialect, &response),
        };
        self.after(MICROSECOND, SimEvent::Transact(Happening::Return { call: number }));
    }

    /// Handles a connection that has closed or was never established.
    pub(in super::super) fn call_closed(&mut self, name: ConnectionId) {
        if let Some(call) = self.transactions.calls.links.remove(&name).and_then(|link| link.call) {
            self.after(MICROSECOND, SimEvent::Transact(Happening::Return { call }));
        }
    }
}
