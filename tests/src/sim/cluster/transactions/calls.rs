//! How a question gets to a node. Each has a connection for itself; one that is given up stays on its way, and may arrive behind
//! later ones.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use ringmain::groups::{self, OFFSETS_TOPIC};
use ringmain::transactions::{self, TRANSACTIONS_TOPIC};
use ringmain_client::core::ConnectionId;
use ringmain_shard::effect::DialToken;
use ringmain_wire::ids::{Offset, PartitionId, PartitionIndex, ProducerId};
use ringmain_wire::native::transactions::{AbortTarget, Incarnation};

use super::super::node::CLIENT_PORT;
use super::super::wires::{Dial, Who};
use super::super::{SimEvent, Step, World, judge};
use super::ledger::Tag;
use super::{Happening, group_name, id_name, kafka, native};
use crate::sim::{MICROSECOND, MILLISECOND, SECOND};

/// Where Kafka's clients find a node.
pub(in super::super) const KAFKA_PORT: u16 = 9092;
/// On wires these connections are the first client's, and are cut off with it. Their names begin here.
const NAMES_FROM: u64 = 1 << 40;
/// Longer than a coordinator lets a wish wait.
const PATIENCE_MAX: u64 = 4 * SECOND;

/// Whether a client's connection is one of these.
pub(in super::super) const fn is_call(name: ConnectionId) -> bool {
    name.0 >= NAMES_FROM
}

/// What a client speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    Native,
    /// Kafka's protocol, where every transaction has an epoch of its own.
    Kafka,
    /// The one before: the producer enrols partitions, and its transactions share an epoch.
    OlderKafka,
}

/// Who holds a transactional id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Holder {
    pub(super) id: usize,
    pub(super) incarnation: Incarnation,
}

/// A question, in any dialect that has it.
#[derive(Clone, Debug)]
pub(super) enum Ask {
    CreateTopic,
    Init {
        id: usize,
        timeout_ms: u32,
        /// Who it has been so far, if it says that.
        held: Option<Incarnation>,
    },
    /// An operator looks up the open transaction.
    Describe {
        id: usize,
    },
    /// An operator aborts it.
    Abort {
        id: usize,
        target: AbortTarget,
        /// How many transactions of all ids had begun when it was looked up.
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
    /// The number of the transaction is committed as the group's offset in two partitions.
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
    /// For the stable offsets of the group of an id.
    Committed {
        id: usize,
    },
    /// For the transactions that have not ended everywhere.
    Open,
}

/// What comes of it.
#[derive(Debug)]
pub(super) enum Reply {
    /// Nothing: it may still be carried out.
    Lost,
    /// It may be asked again.
    Again,
    Fenced,
    /// For a reason that no client here gives.
    Refused(#[expect(dead_code, reason = "a run that fails prints it")] String),
    Done,
    Holder(Incarnation),
    Ongoing(AbortTarget),
    Stored(Offset),
    /// Batches, and which transactions the reader has to drop itself: by producer and first offset.
    Batches(Vec<u8>, Vec<(ProducerId, Offset)>),
    Offsets(Vec<Offset>),
}

/// Who waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caller {
    Nobody,
    /// Unless it has gone on to another round.
    Producer {
        index: usize,
        round: u64,
    },
    Reader,
    Operator,
    /// Who asks once for offsets that were committed just now.
    Checker,
    /// Who looks at all there is in the end.
    Auditor,
}

/// A question and its circumstances.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) caller: Caller,
    pub(super) dialect: Dialect,
    pub(super) ask: Ask,
    /// Node and port, where not any will do.
    pub(super) at: Option<(usize, u16)>,
    /// No other request says the same.
    pub(super) is_only: bool,
    /// Of the group that it asks about: the last transaction whose commit was acknowledged when it left.
    pub(super) floor: Option<u32>,
}

impl Call {
    pub(super) const fn new(caller: Caller, dialect: Dialect, ask: Ask) -> Self {
        Self { caller, dialect, ask, at: None, is_only: true, floor: None }
    }
}

/// Questions that have not returned, and connections.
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
    /// Whose answer comes next.
    call: Option<u64>,
    /// Until it stands.
    unsent: Vec<Bytes>,
    is_sending: bool,
    received: BytesMut,
}

impl World {
    /// Lets a question leave in a while.
    pub(super) fn call(&mut self, delay: u64, call: Call) {
        let calls = &mut self.transactions.calls;
        calls.made += 1;
        let number = calls.made;
        calls.open.insert(number, (call, Reply::Lost));
        self.after(delay, SimEvent::Transact(Happening::Leave { call: number }));
    }

    pub(super) fn let_leave(&mut self, number: u64) {
        let Some((mut call, reply)) = self.transactions.calls.open.remove(&number) else { return };
        if let Caller::Producer { index, round } = call.caller
            && !self.producer_asks(index, round, &mut call)
        {
            return;
        }
        if let Ask::Committed { id } = call.ask {
            call.floor = self.transactions.ledger.last_acknowledged_with_offsets(id);
        }
        let to = call.at.unwrap_or_else(|| self.whom_to_ask(&call));
        let request = match call.dialect {
            Dialect::Native => native::request(&call.ask, &self.transactions, self.plan.retention_bytes),
            dialect => vec![kafka::request(&call.ask, dialect)],
        };
        self.note("question", [number, to.0 as u64 + 1, u64::from(to.1)]);
        self.transactions.calls.open.insert(number, (call, reply));
        self.send_call(number, to, request);
        let patience = *self.random.pick(&[300 * MILLISECOND, SECOND, PATIENCE_MAX]);
        let patience = if self.is_active() { patience } else { PATIENCE_MAX };
        self.after(patience, SimEvent::Transact(Happening::Return { call: number }));
    }

    /// Native clients ask any node. Kafka's mostly ask one that takes itself for the leader, as metadata would tell them.
    fn whom_to_ask(&mut self, call: &Call) -> (usize, u16) {
        let any = self.random.below(self.nodes.len() as u64) as usize;
        if call.dialect == Dialect::Native {
            return (any, CLIENT_PORT);
        }
        let copies =
            self.partition_for(&call.ask).into_iter().flat_map(|id| judge::copies_of(&self.nodes, id));
        let leaders: Vec<usize> =
            copies.filter(|(_, copy)| copy.is_led_here()).map(|(node, _)| node).collect();
        let is_known = !leaders.is_empty() && self.random.chance(900);
        (if is_known { *self.random.pick(&leaders) } else { any }, KAFKA_PORT)
    }

    /// The partition whose leader answers.
    fn partition_for(&self, ask: &Ask) -> Option<PartitionId> {
        let keeping = |topic: &str, name: String, rule: fn(&str, u32) -> u32| {
            let topic = self.topic_named(topic)?;
            Some(PartitionId::new(topic.id, PartitionIndex(rule(&name, topic.partitions))))
        };
        match *ask {
            Ask::Produce { partition, .. } | Ask::Fetch { partition, .. } => {
                Some(self.transactions.partition(partition))
            }
            Ask::Offsets { by: Holder { id, .. }, .. } | Ask::Committed { id } => {
                keeping(OFFSETS_TOPIC, group_name(id), groups::partition_of)
            }
            Ask::Init { id, .. }
            | Ask::Enrol { by: Holder { id, .. }, .. }
            | Ask::EnrolGroup { by: Holder { id, .. } }
            | Ask::End { by: Holder { id, .. }, .. } => {
                keeping(TRANSACTIONS_TOPIC, id_name(id), transactions::partition_of)
            }
            Ask::CreateTopic | Ask::Describe { .. } | Ask::Abort { .. } | Ask::Open => None,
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
            PATIENCE_MAX,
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

// What wires tell.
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
        let take = if link.to.1 == KAFKA_PORT { kafka::take_answer } else { native::take_answer };
        let Some(answer) = take(&mut link.received) else { return };
        let number = link.call.take().expect("nodes answer only what they are asked");
        let Some((call, reply)) = open.get_mut(&number) else { return };
        *reply = match call.dialect {
            Dialect::Native => native::reply(&call.ask, &answer),
            dialect => kafka::reply(&call.ask, dialect, &answer),
        };
        self.after(MICROSECOND, SimEvent::Transact(Happening::Return { call: number }));
    }

    /// It is over, or has never stood.
    pub(in super::super) fn call_closed(&mut self, name: ConnectionId) {
        if let Some(call) = self.transactions.calls.links.remove(&name).and_then(|link| link.call) {
            self.after(MICROSECOND, SimEvent::Transact(Happening::Return { call }));
        }
    }
}
