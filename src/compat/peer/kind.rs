//! The kinds of frames between nodes, as of release 0.3.0.

use ringmain_wire::peer;

macro_rules! with_list {
    ($(#[$meta:meta])* pub enum Kind { $($(#[$doc:meta])* $kind:ident $(= $number:literal)?,)* }) => {
        $(#[$meta])*
        pub enum Kind {
            $($(#[$doc])* $kind $(= $number)?,)*
        }

        impl Kind {
            /// Every kind, in the order of their numbers.
            pub const ALL: &'static [Self] = &[$(Self::$kind),*];
        }
    };
}

with_list! {
    /// The type of a peer frame.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
    #[repr(u16)]
    pub enum Kind {
        /// First frame of a connection, from the initiator: `Hello`.
        Hello = 0x8000,
        /// Accepts the connection: `Welcome`.
        Welcome,
        /// Rejects the connection: `Refusal`.
        Refusal,
        /// A keepalive; its body is `()`.
        Alive,
        /// Replication messages between replicas: `Copies`.
        Copies,
        /// The sender's cluster membership state: `Standing`.
        Standing,
        /// A batch for a partition that the receiver leads: `ProduceOn`.
        Produce,
        /// The result of a forwarded batch: `ProducedOn`.
        Produced,
        /// A request to the controller: `Decide`.
        Decide,
        /// The controller's response: `DecidedOn`.
        Decided,
        /// Looks up an offset in a partition of the receiver: `FindOn`.
        Find,
        /// The result of an offset lookup: `FoundOn`.
        Found,
        /// Reads a partition of the receiver: `ReadOn`.
        Read,
        /// The result of a read: `RecordsOn`.
        Records,
        /// Requests the replica status of a topic's partitions that the receiver leads: `AskReplicas`.
        AskReplicas,
        /// The replica status response: `Replicas`.
        Replicas,
        /// The time on the sender's clock: `Clock`.
        Clock,
        /// Where Kafka clients reach the sender: `Listens`.
        Listens,
        /// The partitions that the sender leads, for nodes without a replica of them: `Leads`.
        Leads,
        /// A client's request about a group that the receiver coordinates: `AskGroup`.
        AskGroup,
        /// The response to a forwarded group request: `GroupAnswered`.
        GroupAnswered,
        /// The offsets up to which all replicas have stored the partitions that the sender leads: `Held`.
        Held,
        /// Where native clients reach each shard of the sender: `ShardPorts`.
        ShardPorts,
        /// The sender's disk has no space for records; its body is `()`.
        DiskFull,
        /// The cluster has continued without the sender's data directory; its body is `()`.
        GivenUp,
        /// The progress of the sender's disk: `DiskProgress`.
        Reached,
        /// The last disk progress of a node that the sender knows: `DiskProgress`. The first one on a connection is about the receiver.
        Remembered,
        /// The sender's IO driver: `RunsOn`.
        RunsOn,
        /// Where Kafka clients reach the sender with TLS: `Listens`.
        ListensTls,
        /// A user change for the controller: `DecideUser`. The response is as for `Decide`.
        DecideUser,
        /// An ACL change for the controller: `DecideAcls`. The response is as for `Decide`.
        DecideAcls,
        /// A quota change for the controller: `DecideQuota`. The response is as for `Decide`.
        DecideQuota,
        /// Sent instead of `Hello` by a node that wants to join the cluster: `Application`.
        Apply,
        /// Accepts a join request: `Admission`. A rejection is a `Refusal`.
        Admitted,
        /// The sender's address and rack: `Site`.
        Site,
        /// A membership or placement change for the controller: `DecideLayout`. The response is as for `Decide`.
        DecideLayout,
        /// The progress of moves of partitions that the sender leads: `Moves`.
        Moves,
        /// Requests that the receiver transfer leadership of some partitions: `GiveWay`.
        GiveWay,
        /// An operator has accepted the permanent loss of disks; its body is `()`.
        AcceptLoss,
        /// A transaction request for the leader of a partition: `AskTransaction`.
        AskTransaction,
        /// The response to a transaction request: `TransactionAnswered`.
        TransactionAnswered,
        /// Requests the partitions that cause most of the receiver's load: `AskHeat`.
        AskHeat,
        /// The response with those partitions: `HeatTold`.
        HeatTold,
        /// The rate at which the receiver may forward batches to the sender's hot partitions: `PaceTold`.
        PaceTold,
        /// Whether the sender's partitions are in sync: `SyncReport`.
        SyncReport,
        /// Sent instead of `Hello` to find out which node listens at an address: `Identify`.
        Identify,
        /// Its response: `Identity`.
        Identity,
        /// Requests a lease on the metadata: `LeaseRequest`.
        LeaseRequest,
        /// Grants it: `LeaseGrant`.
        LeaseGrant,
        /// The authentication mode that the sender was started with: `AuthMode`.
        AuthMode,
        /// A message between the tier services of two nodes. It has no body; the payload is defined by that service.
        Tier,
        /// The sender is drained and should not be made a leader. It has no body, and is repeated with every heartbeat.
        Drained,
        /// A share group request for the leader of a partition: `queues::ShareRequest`.
        ShareRequest,
        /// The response to a share group request: `queues::ShareResponse`.
        ShareResponse,
        /// Requests what the receiver stores and leads: `StatusRequest`.
        StatusRequest,
        /// Its response: `StatusResponse`.
        StatusResponse,
    }
}

impl Kind {
    /// Returns the wire encoding.
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the kind for a wire number, or `None` for a kind of a newer version.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.get(usize::from(number.checked_sub(Self::Hello.number())?)).copied()
    }

    /// Returns whether the kind belongs to the handshake of a connection.
    pub const fn is_greeting(self) -> bool {
        self.internal().is_greeting()
    }

    /// Returns whether the kind is the response to a request.
    pub const fn is_answer(self) -> bool {
        self.internal().is_response()
    }

    /// Returns the first protocol version that has this kind.
    pub const fn since(self) -> u16 {
        self.internal().since()
    }

    pub(super) const fn internal(self) -> peer::Kind {
        peer::Kind::ALL[(self.number() - Self::Hello.number()) as usize]
    }
}
