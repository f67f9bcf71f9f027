//! What the user of a group's member decides, and what it is told of rebalances.

use core::fmt;
use core::time::Duration;
use std::sync::{Arc, Mutex, PoisonError};

use ringmain_wire::ids::{Offset, PartitionIndex};

use crate::core::ConsumerConfig;
use crate::core::group::{Partition, Terms};
use crate::driver::Start;

/// How a member of a group reads, commits and tells that it lives.
///
/// ```
/// # use ringmain_client::{GroupConfig, Start};
/// let config = GroupConfig::default().start(Start::End).commit_by_hand();
/// ```
#[derive(Clone, Debug)]
pub struct GroupConfig {
    pub(super) start: Start,
    pub(super) consumer: ConsumerConfig,
    pub(super) listener: Listener,
    pub(super) terms: Terms,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            start: Start::Beginning,
            consumer: ConsumerConfig::default(),
            listener: Listener::default(),
            terms: Terms {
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
    /// Where the group begins in partitions for which it has committed nothing [default: at the first record]. Partitions that
    /// are added while it is subscribed are read from their first record on in any case.
    #[must_use]
    pub fn start(self, start: Start) -> Self {
        Self { start, ..self }
    }

    /// Commits what was done that often [default: every 5 s], and whenever partitions are given back. Records are done when the
    /// next ones are asked for, a [`Job`](crate::Job) when it is said to be.
    #[must_use]
    pub fn commit_every(mut self, often: Duration) -> Self {
        self.terms.commit_every = Some(often);
        self
    }

    /// Commits only what the program says is done: when it asks for that, and when partitions are given back [default: commits by
    /// itself, see [`GroupConfig::commit_every`]].
    #[must_use]
    pub fn commit_by_hand(mut self) -> Self {
        self.terms.commit_every = None;
        self
    }

    /// An id that this member keeps over restarts: if it is back within its session timeout, it goes on with the partitions that
    /// it had, and nobody else notices. No two members of a group may have the same one [default: none, so that each
    /// start is a new member].
    #[must_use]
    pub fn instance(mut self, id: impl Into<String>) -> Self {
        self.terms.instance = Some(id.into());
        self
    }

    /// After so much silence others get this member's partitions [default: 45 s]. The broker takes 6 s to 30 min, unless told
    /// otherwise.
    #[must_use]
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.terms.session_timeout = timeout;
        self
    }

    /// How long the records given out last, or a [`Job`](crate::Job), may take to be worked through, and a rebalance to wait for that
    /// [default: 5 min]. Beyond it others get this member's partitions.
    #[must_use]
    pub fn rebalance_timeout(mut self, timeout: Duration) -> Self {
        self.terms.rebalance_timeout = timeout;
        self
    }

    /// Gives all partitions back at every rebalance, and so do all other members of its group. Partitions are then shared out in
    /// ranges: those with the same number in topics of the same size go to the same member. [Default: members read on, and give back
    /// only what moves, while all of them can do that.]
    #[must_use]
    pub fn rebalance_eagerly(mut self) -> Self {
        self.terms.is_eager = true;
        self
    }

    /// What the member is called where groups are described [default: `ringmain-client`].
    #[must_use]
    pub fn client_name(mut self, name: impl Into<String>) -> Self {
        self.terms.client = name.into();
        self
    }

    /// How records are fetched [default: [`ConsumerConfig::default`]].
    #[must_use]
    pub fn consumer(self, consumer: ConsumerConfig) -> Self {
        Self { consumer, ..self }
    }

    /// Is told whenever the member gets partitions or gives them back, on the thread that carries the client: it must be quick,
    /// and must not wait for this client [default: nobody is told].
    #[must_use]
    pub fn on_rebalance(self, listener: impl FnMut(&mut Rebalance) + Send + 'static) -> Self {
        Self { listener: Listener(Some(Arc::new(Mutex::new(listener)))), ..self }
    }
}

/// What happens to partitions of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RebalanceKind {
    /// They are this member's from now on; these are all that it has, with those that it has kept.
    Assigned,
    /// They go back to the group, and the member may keep others. What is done by now can still be committed: [`Rebalance::commit`].
    Revoked,
    /// Others may read them already: nothing of them can be committed any more.
    Lost,
}

/// A rebalance, as the member is told of it.
#[derive(Debug)]
pub struct Rebalance {
    kind: RebalanceKind,
    partitions: Vec<Partition>,
    commits: Vec<(Partition, Offset)>,
}

impl Rebalance {
    /// What happens.
    pub fn kind(&self) -> RebalanceKind {
        self.kind
    }

    /// To which partitions: topic and index.
    pub fn partitions(&self) -> &[(Arc<str>, PartitionIndex)] {
        &self.partitions
    }

    /// Whoever reads this partition next begins at `next`. Without effect unless it is being [revoked](RebalanceKind::Revoked).
    pub fn commit(&mut self, topic: &str, partition: PartitionIndex, next: Offset) {
        let found = self.partitions.iter().find(|(name, index)| &**name == topic && *index == partition);
        self.commits.extend(found.map(|found| (found.clone(), next)));
    }
}

type Hear = dyn FnMut(&mut Rebalance) + Send;

/// Whoever wants to be told.
#[derive(Clone, Default)]
pub(super) struct Listener(Option<Arc<Mutex<Hear>>>);

impl Listener {
    /// Tells it, if there is one. Gives what it wants to be committed.
    pub(super) fn tell(&self, kind: RebalanceKind, partitions: Vec<Partition>) -> Vec<(Partition, Offset)> {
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
