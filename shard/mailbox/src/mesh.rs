//! The queues between all shards of a node, and each shard's end of them.

use core::fmt;
use std::collections::VecDeque;
use std::sync::Arc;

use ringmain_wire::ids::ShardId;

use super::pending_senders::PendingSenders;
use super::queue::{Receiver, Sender, channel};
use super::sleep::SleepFlag;

/// Creates the mailboxes of `shards` shards, ordered by id. Each queue holds at least `capacity` messages.
///
/// # Panics
/// Panics if `shards` is zero or exceeds `u16::MAX`, or if `capacity` is zero.
pub fn mesh<M>(shards: usize, capacity: usize) -> Vec<Mailbox<M>> {
    assert!(capacity > 0, "a queue without room never delivers");
    let count = u16::try_from(shards).expect("a node has fewer shards than a ShardId can name");
    assert!(count > 0, "a node has at least one shard");

    let flags: Arc<[SleepFlag]> = (0..count).map(|_| SleepFlag::awake()).collect();
    let signals: Arc<[PendingSenders]> = (0..count).map(|_| PendingSenders::none(shards)).collect();
    let mut mailboxes: Vec<Mailbox<M>> = (0..count)
        .map(|shard| Mailbox {
            shard: ShardId(shard),
            outgoing: (0..count).map(|_| None).collect(),
            incoming: (0..count).map(|_| None).collect(),
            flags: Arc::clone(&flags),
            wake_candidates: Vec::with_capacity(shards),
            signals: Arc::clone(&signals),
            ready_senders: VecDeque::with_capacity(shards),
            is_ready_sender: vec![false; shards],
            checks_left: 0,
        })
        .collect();
    for from in 0..shards {
        for to in (0..shards).filter(|&to| to != from) {
            let (sender, receiver) = channel(capacity);
            mailboxes[from].outgoing[to] = Some(sender);
            mailboxes[to].incoming[from] = Some(receiver);
        }
    }
    mailboxes
}

/// One shard's end of all queues. Created by the main thread, then owned by the shard's thread.
pub struct Mailbox<M> {
    shard: ShardId,
    /// Indexed by receiver. `None` for this shard.
    outgoing: Vec<Option<Sender<M>>>,
    /// Indexed by sender. `None` for this shard.
    incoming: Vec<Option<Receiver<M>>>,
    flags: Arc<[SleepFlag]>,
    /// The shards that were sent a message and that [`Mailbox::next_wake`] has not checked since.
    wake_candidates: Vec<ShardId>,
    /// Indexed by receiver.
    signals: Arc<[PendingSenders]>,
    /// Senders whose queues may be non-empty. They are served round-robin, so that a busy one does not starve the others.
    ready_senders: VecDeque<usize>,
    /// Whether each sender is in `ready_senders`.
    is_ready_sender: Vec<bool>,
    /// The number of queue checks left before newly signalled senders are added to `ready_senders`.
    checks_left: usize,
}

impl<M> Mailbox<M> {
    /// Returns the shard that owns this mailbox.
    pub const fn shard(&self) -> ShardId {
        self.shard
    }

    /// Returns the number of shards, including this one.
    pub const fn shards(&self) -> usize {
        self.outgoing.len()
    }

    /// Sends `mail` to shard `to`. [`next_wake`](Self::next_wake) then says whether that shard must be woken.
    ///
    /// # Errors
    /// Returns the message if the queue is full or the receiver has been dropped.
    ///
    /// # Panics
    /// Panics if `to` is this shard or does not exist.
    pub fn send(&mut self, to: ShardId, mail: M) -> Result<(), SendError<M>> {
        let index = usize::from(to.get());
        let sender = self.outgoing[index].as_mut().expect("a shard sends itself no mail");
        if sender.is_abandoned() {
            return Err(SendError::Gone(mail));
        }
        sender.push(mail).map_err(SendError::Full)?;
        self.signals[index].signal(usize::from(self.shard.get()));
        if !self.wake_candidates.contains(&to) {
            self.wake_candidates.push(to);
        }
        Ok(())
    }

    /// Returns the next shard that must be woken because it was asleep when its message was sent. Call this until it returns `None`, after
    /// the last [`send`](Self::send) of an iteration. A shard is returned only once per sleep.
    #[inline(always)]
    pub fn next_wake(&mut self) -> Option<ShardId> {
        while let Some(to) = self.wake_candidates.pop() {
            if self.flags[usize::from(to.get())].should_wake() {
                return Some(to);
            }
        }
        None
    }

    /// Returns the next message and its sender, serving the senders round-robin.
    pub fn receive(&mut self) -> Option<(ShardId, M)> {
        loop {
            if self.checks_left == 0 {
                self.signals[usize::from(self.shard.get())].take(|from| {
                    if !core::mem::replace(&mut self.is_ready_sender[from], true) {
                        self.ready_senders.push_back(from);
                    }
                });
                self.checks_left = self.ready_senders.len();
            }
            let from = self.ready_senders.pop_front()?;
            self.checks_left -= 1;
            if let Some(mail) = self.incoming[from].as_mut().and_then(Receiver::pop) {
                self.ready_senders.push_back(from);
                return Some((
                    ShardId(u16::try_from(from).expect("the mesh has at most u16::MAX shards")),
                    mail,
                ));
            }
            self.is_ready_sender[from] = false;
        }
    }

    /// Returns whether [`receive`](Self::receive) may return a message. Once that has returned `None`, this is `false` until more is sent.
    #[inline(always)]
    pub fn has_mail(&self) -> bool {
        let has_some =
            |&from: &usize| self.incoming[from].as_ref().is_some_and(|receiver| !receiver.is_empty());
        self.signals[usize::from(self.shard.get())].is_any()
            || !self.ready_senders.is_empty() && self.ready_senders.iter().any(has_some)
    }

    /// Announces that the shard is about to sleep. Check [`has_mail`](Self::has_mail) afterwards and sleep only if there is no mail.
    pub fn prepare_sleep(&self) {
        self.flags[usize::from(self.shard.get())].prepare_sleep();
    }

    /// Withdraws the announcement, after sleeping or instead of it.
    pub fn stay_awake(&self) {
        self.flags[usize::from(self.shard.get())].stay_awake();
    }
}

impl<M> fmt::Debug for Mailbox<M> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Mailbox").field("shard", &self.shard).field("shards", &self.shards()).finish()
    }
}

/// The reason why a message was not sent. Contains the message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SendError<M> {
    /// The queue is currently full.
    Full(M),
    /// The receiving shard has ended.
    Gone(M),
}

impl<M> fmt::Debug for SendError<M> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Full(_) => "Full(_)",
            Self::Gone(_) => "Gone(_)",
        })
    }
}

impl<M> fmt::Display for SendError<M> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Full(_) => "the queue to the shard is full",
            Self::Gone(_) => "the shard has ended",
        })
    }
}

impl<M> core::error::Error for SendError<M> {}
