//! The settings of a group member, and its rebalance notifications.

use core::fmt;
use core::time::Duration;
use std::sync::{Arc, Mutex, PoisonError};

use ringmain_wire::ids::{Offset, PartitionIndex};

use crate::core::ConsumerConfig;
use crate::core::group::{MemberSettings, Partition};
use crate::driver::Start;

/// Configures how a group member reads, commits and sends heartbeats.
///
/// ```
/// # use ringmain_client::{GroupConfig, Start};
/// let config = GroupConfig::default().start(Start::End).commit_by_hand();
/// ```
#[derive(Clone, Debug)]
pub struct GroupConfig {
    pub(super) start: Start,
    pub(super) skips_deleted: bool,
    pub(super) consumer: ConsumerConfig,
    pub(super) listener: Listener,
    pub(super) settings: MemberSettings,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            start: Start::Beginning,
            skips_deleted: false,
            consumer: ConsumerConfig::default(),
            listener: Listener::default(),
            settings: MemberSettings {
                client: "ringmain-client".to_owned(),
                instance: None,
                commit_every: Some(Duration::from_secs(5)),
                session_timeout: Duration::from_secs(45),
                rebalance_timeout: Duration::from_secs(300),
                is_eager: false,
            },
        }
    }
}

impl GroupConfig {
    /// Sets where the group starts in partitions without a committed offset [default: at the first record]. Partitions that are added while
    /// it is subscribed are always read from their first record.
    #[must_use]
    pub fn start(self, start: Start) -> Self {
        Self { start, ..self }
    }

    /// Continues with a partition's first record if retention or `DeleteRecords` has deleted records that the group has not read. The
    /// broker still reports the loss. [Default: the partition stops, and fails with
    /// [`ErrorCode::OffsetOutOfRange`](crate::ErrorCode::OffsetOutOfRange) every 5 s, until the member seeks or the loss is
    /// [acknowledged](crate::Client::acknowledge_losses).]
    #[must_use]
    pub fn skip_deleted_records(self) -> Self {
        Self { skips_deleted: true, ..self }
    }

    /// Commits finished records at this interval [default: every 5 s], and whenever partitions are released. Records are done when the next
    /// ones are requested; a [`Job`](crate::Job) is done when it is marked so.
    #[must_use]
    pub fn commit_every(mut self, often: Duration) -> Self {
        self.settings.commit_every = Some(often);
        self
    }

    /// Commits only what the application marks as done: on request, and when partitions are released [default: commits automatically, see
    /// [`GroupConfig::commit_every`]].
    #[must_use]
    pub fn commit_by_hand(mut self) -> Self {
        self.settings.commit_every = None;
        self
    }

    /// Sets a static instance ID, which this member keeps across restarts. If it returns within its session timeout, it keeps its
    /// partitions and other members are unaffected. The ID must be unique in the group [default: none, so that each start is a new member].
    #[must_use]
    pub fn instance(mut self, id: impl Into<String>) -> Self {
        self.settings.instance = Some(id.into());
        self
    }

    /// Sets how long this member may be silent before its partitions are reassigned [default: 45 s]. By default the broker accepts 6 s to
    /// 30 min.
    #[must_use]
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.settings.session_timeout = timeout;
        self
    }

    /// Sets how long processing the last delivered records or a [`Job`](crate::Job) may take, and how long a rebalance waits for that
    /// [default: 5 min]. After that, this member's partitions are reassigned.
    #[must_use]
    pub fn rebalance_timeout(mut self, timeout: Duration) -> Self {
        self.settings.rebalance_timeout = timeout;
        self
    }

    /// Makes this member, and with it all others in its group, release all partitions at every rebalance. Partitions are then assigned in
    /// ranges: those with the same index in topics of the same size go to the same member. [Default: members keep reading and release only
    /// the partitions that move, provided that all of them support this.]
    #[must_use]
    pub fn rebalance_eagerly(mut self) -> Self {
        self.settings.is_eager = true;
        self
    }

    /// Sets the member's name in group descriptions [default: `ringmain-client`].
    #[must_use]
    pub fn client_name(mut self, name: impl Into<String>) -> Self {
        self.settings.client = name.into();
        self
    }

    /// Sets how records are fetched [default: [`ConsumerConfig::default`]].
    #[must_use]
    pub fn consumer(self, consumer: ConsumerConfig) -> Self {
        Self { consumer, ..self }
    }

    /// Sets a listener that is called whenever the member gains or releases partitions. It runs on the thread that drives the client, so it
    /// must be quick and must not wait for this client [default: no listener].
    #[must_use]
    pub fn on_rebalance(self, listener: impl FnMut(&mut Rebalance) + Send + 'static) -> Self {
        Self { listener: Listener(Some(Arc::new(Mutex::new(listener)))), ..self }
    }
}

/// The type of change to a member's partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RebalanceKind {
    /// The member owns these partitions from now on. The list is complete, including those that it kept.
    Assigned,
    /// These partitions are released; the member may keep others. Finished records can still be committed with [`Rebalance::commit`].
    Revoked,
    /// Other members may already be reading these partitions, so nothing can be committed for them.
    Lost,
}

/// A rebalance notification for a member.
#[derive(Debug)]
pub struct Rebalance {
    kind: RebalanceKind,
    partitions: Vec<Partition>,
    commits: Vec<(Partition, Offset)>,
}

impl Rebalance {
    /// Returns the type of change.
    pub fn kind(&self) -> RebalanceKind {
        self.kind
    }

    /// Returns the affected partitions as topic and index.
    pub fn partitions(&self) -> &[(Arc<str>, PartitionIndex)] {
        &self.partitions
    }

    /// Makes the partition's next reader start at `next`. Has no effect unless the partition is being [revoked](RebalanceKind::Revoked).
    pub fn commit(&mut self, topic: &str, partition: PartitionIndex, next: Offset) {
        let found = self.partitions.iter().find(|(name, index)| &**name == topic && *index == partition);
        self.commits.extend(found.map(|found| (found.clone(), next)));
    }
}

type RebalanceCallback = dyn FnMut(&mut Rebalance) + Send;

/// The application's optional rebalance listener.
#[derive(Clone, Default)]
pub(super) struct Listener(Option<Arc<Mutex<RebalanceCallback>>>);

impl Listener {
    /// Calls the listener, if there is one. Returns the offsets that it wants committed.
    pub(super) fn report(&self, kind: RebalanceKind, partitions: Vec<Partition>) -> Vec<(Partition, Offset)> {
        let mut rebalance = Rebalance { kind, partitions, commits: Vec::new() };
        if let Some(listener) = &self.0 {
            listener.lock().unwrap_or_else(PoisonError::into_inner)(&mut rebalance);
        }
        rebalance.commits
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(if self.0.is_some() { "a listener" } else { "nobody" })
    }
}
