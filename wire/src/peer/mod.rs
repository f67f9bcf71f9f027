//! Frames between nodes.
//!
//! Every shard keeps a connection of its own to each shard of other nodes that it has to do with, and talks on that one only: what node A
//! tells node B goes over A's connection, what B tells A over B's. So a connection begins with [`Hello`] one way and
//! [`Welcome`] or [`Refusal`] the other way; from then on only its maker speaks, and nothing is answered on it.
//!
//! A frame is a [native one](crate::native::frame): the same head, an archived body that is read in place, and behind it
//! record batches as they are, so that they are sent as slices and never copied. Its `api` is a [`Kind`], whose numbers begin
//! where those of clients never get. The head's checksum covers the body and not the payload: a batch's own covers all of it
//! but its first 16 bytes (offset, length, leader epoch), so a body says what of these the receiver relies on.
//!
//! # How it grows
//!
//! Nodes of two versions work together while a cluster is upgraded, so what one of them sends the other has to read.
//!
//! - **A body never changes**, not even by a field at its end: an archived struct is found from the end of its bytes.
//! - What has to say more gets **a new kind** with a new body, and the next number as [`VERSION`]; [`Kind::since`] says so.
//! - Hello names the versions that its sender speaks, the answer the newest that both do. To a node that was welcomed with a
//!   lower version than a kind's own, its sender sends the kind that went before.
//! - [`VERSION_MIN`] rises, and kinds that only lower versions need go, when no node is left that could send them: two
//!   releases later at the earliest.
//! - The three kinds of the greeting are for ever. What else two nodes have to know of each other before they work together is
//!   a frame of its own behind them, or, like [`Instance`], a payload that older releases ignore.
//! - A kind that the receiver does not know is passed over.
//! - What the metadata log says in a new way gets a version as well: only when every member speaks it is such a record written.

mod clients;
mod copies;
mod founding;
mod greeting;
mod growth;
mod identity;
mod inquiry;
mod lease;
mod progress;
mod requests;
mod transactions;

use core::fmt;

use bytes::Bytes;

pub use self::clients::{Leads, Listens, RunsOn, ShardPorts};
pub use self::copies::{Copies, CopyEntry, CopyPart, CopyWord, Held, LogPosition};
pub use self::founding::Standing;
pub use self::greeting::{Hello, Introduction, Reason, Refusal, Welcome};
pub use self::growth::{Admission, Application, DecideLayout, GiveWay, MoveReport, Moves, Site};
pub use self::identity::{Identify, Identity, Instance};
pub use self::inquiry::{AskHeat, AskReplicas, Clock, HeatTold, Replicas, SyncReport};
pub use self::lease::{AuthMode, LeaseGrant, LeaseRequest};
pub use self::progress::DiskProgress;
pub use self::requests::{
    AskGroup, Decide, DecideAcls, DecideQuota, DecideUser, DecidedOn, FindOn, FoundOn, GroupAnswered,
    ListChange, Outcome, PaceTold, ProduceOn, ProducedOn, Question, ReadOn, RecordsOn, Sought,
};
pub use self::transactions::{
    AskTransaction, EnrolledCommit, TransactionAnswer, TransactionAnswered, TransactionQuestion,
    TransactionWish,
};
use crate::ids::{NodeId, ShardId};
use crate::native::frame::{self, Body};

/// The newest version that this code speaks.
pub const VERSION: u16 = 13;
/// The oldest.
pub const VERSION_MIN: u16 = 1;
/// The first that reads changes of single consumer groups' settings in the metadata log.
pub const GROUP_SETTINGS_VERSION: u16 = 2;
/// The first that remembers how far the disks of other nodes have come.
pub const DISK_PROGRESS_VERSION: u16 = 3;
/// The first that tells what carries out its IO.
pub const DRIVER_VERSION: u16 = 4;
/// The first that reads records of the metadata log that have a kind and a version of their own.
pub const METADATA_KINDS_VERSION: u16 = 5;
/// The first that tells where Kafka clients reach it with TLS.
pub const KAFKA_TLS_VERSION: u16 = 6;

/// The first that has users and permissions.
pub const USERS_VERSION: u16 = 6;
/// The first that has quotas.
pub const QUOTAS_VERSION: u16 = 7;
/// The first in which nodes join and leave, and partitions move.
pub const LAYOUT_VERSION: u16 = 8;
/// The first that has transactions.
pub const TRANSACTIONS_VERSION: u16 = 9;
/// From this version on two shards are connected only if they can have a partition in common, or one is the first of its node. With older
/// nodes all are.
pub const FEW_LINKS_VERSION: u16 = 10;
/// The first that tells of hot partitions.
pub const HEAT_VERSION: u16 = 11;
/// The first that slows down producers for the hot partitions of other nodes.
pub const PACE_VERSION: u16 = 12;
/// The first that reads level 6 of the metadata log, in which the cluster records whether it requires logins.
pub const SAFEGUARDS_VERSION: u16 = 13;

/// The first number of a kind: APIs of clients are counted from 0.
const KINDS_FROM: u16 = 0x8000;

/// A shard of a node: one end of such connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    /// The node.
    pub node: NodeId,
    /// The shard of it.
    pub shard: ShardId,
}

impl fmt::Display for Peer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "node {}, shard {}", self.node, self.shard)
    }
}

/// What a frame is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u16)]
pub enum Kind {
    /// First frame of a connection, from its maker: [`Hello`].
    Hello = KINDS_FROM,
    /// Its answer: [`Welcome`].
    Welcome = KINDS_FROM + 1,
    /// Its answer to whom it does not talk to: [`Refusal`].
    Refusal = KINDS_FROM + 2,
    /// The sender is there and has nothing else to say; its body is `()`.
    Alive = KINDS_FROM + 3,
    /// What copies of partitions tell each other: [`Copies`].
    Copies = KINDS_FROM + 4,
    /// Where the sender stands: [`Standing`].
    Standing = KINDS_FROM + 5,
    /// A batch for a partition that the receiver leads: [`ProduceOn`].
    Produce = KINDS_FROM + 6,
    /// What became of it: [`ProducedOn`].
    Produced = KINDS_FROM + 7,
    /// Something for the controller to decide on: [`Decide`].
    Decide = KINDS_FROM + 8,
    /// What it decided: [`DecidedOn`].
    Decided = KINDS_FROM + 9,
    /// Looks for an offset in a partition of the receiver: [`FindOn`].
    Find = KINDS_FROM + 10,
    /// What was found: [`FoundOn`].
    Found = KINDS_FROM + 11,
    /// Reads a partition of the receiver: [`ReadOn`].
    Read = KINDS_FROM + 12,
    /// What was read: [`RecordsOn`].
    Records = KINDS_FROM + 13,
    /// Asks how the replicas of a topic stand that the receiver leads: [`AskReplicas`].
    AskReplicas = KINDS_FROM + 14,
    /// Answers that: [`Replicas`].
    Replicas = KINDS_FROM + 15,
    /// The time on the sender's clock: [`Clock`].
    Clock = KINDS_FROM + 16,
    /// Where Kafka clients reach the sender: [`Listens`].
    Listens = KINDS_FROM + 17,
    /// What the sender leads, for who has no copy of it: [`Leads`].
    Leads = KINDS_FROM + 18,
    /// A client's request about a group that the receiver coordinates: [`AskGroup`].
    AskGroup = KINDS_FROM + 19,
    /// Answers that: [`GroupAnswered`].
    GroupAnswered = KINDS_FROM + 20,
    /// Up to where all copies hold partitions that the sender leads: [`Held`].
    Held = KINDS_FROM + 21,
    /// Where native clients reach each shard of the sender: [`ShardPorts`].
    ShardPorts = KINDS_FROM + 22,
    /// The sender's disk has no room for records; its body is `()`.
    DiskFull = KINDS_FROM + 23,
    /// The cluster has gone on without the sender's data directory; its body is `()`.
    GivenUp = KINDS_FROM + 24,
    /// How far the sender's disk has come: [`DiskProgress`].
    Reached = KINDS_FROM + 25,
    /// How far the disk of a node had come when the sender last heard of it: [`DiskProgress`]. First on a connection, of the receiver.
    Remembered = KINDS_FROM + 26,
    /// What carries out the IO of the sender: [`RunsOn`].
    RunsOn = KINDS_FROM + 27,
    /// Where Kafka clients reach the sender with TLS: [`Listens`].
    ListensTls = KINDS_FROM + 28,
    /// What is to become of a user, for the controller to decide on: [`DecideUser`]. Answered like [`Decide`](Self::Decide).
    DecideUser = KINDS_FROM + 29,
    /// What is to become of permissions, for the controller to decide on: [`DecideAcls`]. Answered like [`Decide`](Self::Decide).
    DecideAcls = KINDS_FROM + 30,
    /// What is to become of quotas, for the controller to decide on: [`DecideQuota`]. Answered like [`Decide`](Self::Decide).
    DecideQuota = KINDS_FROM + 31,
    /// In place of [`Hello`](Self::Hello), from a node that wants to be a member: [`Application`].
    Apply = KINDS_FROM + 32,
    /// Its answer, unless that is a [`Refusal`](Self::Refusal): [`Admission`].
    Admitted = KINDS_FROM + 33,
    /// Where the sender is: [`Site`].
    Site = KINDS_FROM + 34,
    /// A change of nodes or places, for the controller to decide on: [`DecideLayout`]. Answered like [`Decide`](Self::Decide).
    DecideLayout = KINDS_FROM + 35,
    /// How moves stand that the sender leads: [`Moves`].
    Moves = KINDS_FROM + 36,
    /// The receiver is to let others lead: [`GiveWay`].
    GiveWay = KINDS_FROM + 37,
    /// People accept that disks are lost for good; its body is `()`.
    AcceptLoss = KINDS_FROM + 38,
    /// Something about a transaction, for the leader of a partition: [`AskTransaction`].
    AskTransaction = KINDS_FROM + 39,
    /// Answers that: [`TransactionAnswered`].
    TransactionAnswered = KINDS_FROM + 40,
    /// Asks which partitions take most of the receiver's work: [`AskHeat`].
    AskHeat = KINDS_FROM + 41,
    /// Answers that: [`HeatTold`].
    HeatTold = KINDS_FROM + 42,
    /// How much the receiver may send on for the sender's hot partitions: [`PaceTold`].
    PaceTold = KINDS_FROM + 43,
    /// Whether the sender's partitions are in sync: [`SyncReport`].
    SyncReport = KINDS_FROM + 44,
    /// In place of [`Hello`](Self::Hello), asks who listens at an address: [`Identify`].
    Identify = KINDS_FROM + 45,
    /// Its response: [`Identity`].
    Identity = KINDS_FROM + 46,
    /// Requests a lease on the metadata: [`LeaseRequest`].
    LeaseRequest = KINDS_FROM + 47,
    /// Grants it: [`LeaseGrant`].
    LeaseGrant = KINDS_FROM + 48,
    /// The login mode that the sender was started with: [`AuthMode`].
    AuthMode = KINDS_FROM + 49,
}

impl Kind {
    /// Every kind, in the order of their numbers.
    pub const ALL: &'static [Self] = &[
        Self::Hello,
        Self::Welcome,
        Self::Refusal,
        Self::Alive,
        Self::Copies,
        Self::Standing,
        Self::Produce,
        Self::Produced,
        Self::Decide,
        Self::Decided,
        Self::Find,
        Self::Found,
        Self::Read,
        Self::Records,
        Self::AskReplicas,
        Self::Replicas,
        Self::Clock,
        Self::Listens,
        Self::Leads,
        Self::AskGroup,
        Self::GroupAnswered,
        Self::Held,
        Self::ShardPorts,
        Self::DiskFull,
        Self::GivenUp,
        Self::Reached,
        Self::Remembered,
        Self::RunsOn,
        Self::ListensTls,
        Self::DecideUser,
        Self::DecideAcls,
        Self::DecideQuota,
        Self::Apply,
        Self::Admitted,
        Self::Site,
        Self::DecideLayout,
        Self::Moves,
        Self::GiveWay,
        Self::AcceptLoss,
        Self::AskTransaction,
        Self::TransactionAnswered,
        Self::AskHeat,
        Self::HeatTold,
        Self::PaceTold,
        Self::SyncReport,
        Self::Identify,
        Self::Identity,
        Self::LeaseRequest,
        Self::LeaseGrant,
        Self::AuthMode,
    ];

    /// The wire form.
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// The kind behind a wire number; `None` for one of a newer version.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.get(usize::from(number.checked_sub(KINDS_FROM)?)).copied()
    }

    /// Whether it belongs to the beginning of a connection, and to nothing else.
    pub const fn is_greeting(self) -> bool {
        matches!(
            self,
            Self::Hello
                | Self::Welcome
                | Self::Refusal
                | Self::Apply
                | Self::Admitted
                | Self::Identify
                | Self::Identity
        )
    }

    /// Whether it answers what its receiver has asked.
    pub const fn is_answer(self) -> bool {
        matches!(
            self,
            Self::Produced
                | Self::Decided
                | Self::Found
                | Self::Records
                | Self::Replicas
                | Self::GroupAnswered
                | Self::TransactionAnswered
                | Self::HeatTold
        )
    }

    /// The first protocol version that has it.
    pub const fn since(self) -> u16 {
        match self {
            Self::Reached | Self::Remembered => DISK_PROGRESS_VERSION,
            Self::RunsOn => DRIVER_VERSION,
            Self::ListensTls => KAFKA_TLS_VERSION,
            Self::DecideUser | Self::DecideAcls => USERS_VERSION,
            Self::DecideQuota => QUOTAS_VERSION,
            Self::AskHeat | Self::HeatTold => HEAT_VERSION,
            Self::PaceTold => PACE_VERSION,
            Self::Identify | Self::Identity | Self::LeaseRequest | Self::LeaseGrant | Self::AuthMode => {
                SAFEGUARDS_VERSION
            }
            Self::SyncReport => SAFEGUARDS_VERSION,
            Self::Apply
            | Self::Admitted
            | Self::Site
            | Self::DecideLayout
            | Self::Moves
            | Self::GiveWay
            | Self::AcceptLoss => LAYOUT_VERSION,
            Self::AskTransaction | Self::TransactionAnswered => TRANSACTIONS_VERSION,
            _ => 1,
        }
    }
}

/// A frame with `body`, and behind it `payload`: batches, or pieces of them, as they lie in memory.
///
/// # Panics
/// When the payload is 4 GiB or more, far above what any receiver takes.
pub fn encode<T: Body>(kind: Kind, body: &T, payload: impl IntoIterator<Item = Bytes>) -> Vec<Bytes> {
    let payload = payload.into_iter();
    let mut segments = Vec::with_capacity(1 + payload.size_hint().1.unwrap_or(0));
    // The head comes here: it tells how much follows.
    segments.push(Bytes::new());
    segments.extend(payload.filter(|segment| !segment.is_empty()));
    let payload_length: usize = segments.iter().map(Bytes::len).sum();
    let payload_length = u32::try_from(payload_length).expect("a frame is far below 4 GiB");
    segments[0] = frame::encode(kind.number(), false, 0, 0, body, payload_length);
    segments
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::native::frame::{Api, FRAME_BYTES_MAX_DEFAULT, access, split};

    #[test]
    fn kinds_are_numbered_in_order_where_no_api_is() {
        for (place, kind) in (KINDS_FROM..).zip(Kind::ALL) {
            assert_eq!((kind.number(), Kind::from_number(place)), (place, Some(*kind)));
            assert!((1..=VERSION).contains(&kind.since()));
        }
        let next = KINDS_FROM + u16::try_from(Kind::ALL.len()).expect("few");
        assert_eq!((Kind::from_number(next), Kind::from_number(0)), (None, None));
        assert!(Api::ALL.iter().all(|api| api.number() < KINDS_FROM));
    }

    #[test]
    fn batches_follow_the_body_as_slices_of_where_they_lie() {
        let batches = Bytes::from_static(b"first batch, second batch");
        let payload = [batches.slice(..11), Bytes::new(), batches.slice(13..)];
        let body = Refusal { reason: 7, message: "no".to_owned() };
        let segments = encode(Kind::Refusal, &body, payload);
        assert_eq!(segments.len(), 3);
        assert_eq!(segments[1].as_ptr(), batches.as_ptr());

        let bytes = segments.concat();
        let (frame, length) = split(&bytes, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
        assert_eq!((frame.header.api, length), (Kind::Refusal.number(), bytes.len()));
        assert_eq!(frame.payload, b"first batchsecond batch");
        assert_eq!(access::<Refusal>(frame.body).unwrap().message, "no");
    }

    /// Bytes of the greeting as version 1 sends it. A test that fails here has made a body that nodes of before cannot read.
    #[test]
    fn the_greeting_is_for_ever() {
        let from = Introduction {
            cluster: Some([1; 16]),
            node: NodeId(2),
            disk: [3; 16],
            generation: 4,
            shard: ShardId(1),
            ports: vec![33092, 40001],
            software: "0.1.0".to_owned(),
        };
        let hello =
            Hello { version_min: 1, version_max: 1, node: NodeId(5), shard: ShardId(0), from: from.clone() };
        let digest = |segments: Vec<Bytes>| (segments[0].len(), crc32c::crc32c(&segments[0]));
        let refusal = Refusal { reason: Reason::Version.number(), message: "no".to_owned() };
        assert_eq!(
            [
                digest(encode(Kind::Hello, &hello, [])),
                digest(encode(Kind::Welcome, &Welcome { version: 1, from }, [])),
                digest(encode(Kind::Refusal, &refusal, [])),
            ],
            [(97, 1_632_372_422), (89, 1_393_935_658), (34, 1_288_649_961)]
        );
    }
}
