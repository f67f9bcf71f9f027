//! The queues between all shards of a node, and each shard's end of them.

use core::fmt;
use std::collections::VecDeque;
use std::sync::Arc;

use ringmain_wire::ids::ShardId;

use super::pending_senders::PendingSenders;
use super::queue::{Entrance, Exit, way};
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
    let knocks: Arc<[PendingSenders]> = (0..count).map(|_| PendingSenders::none(shards)).collect();
    let mut mailboxes: Vec<Mailbox<M>> = (0..count)
        .map(|shard| Mailbox {
            shard: ShardId(shard),
            outgoing: (0..count).map(|_| None).collect(),
            incoming: (0..count).map(|_| None).collect(),
            flags: Arc::clone(&flags),
            mailed: Vec::with_capacity(shards),
            knocks: Arc::clone(&knocks),
            line: VecDeque::with_capacity(shards),
            is_in_line: vec![false; shards],
            turns_left: 0,
        })
        .collect();
    for from in 0..shards {
        for to in (0..shards).filter(|&to| to != from) {
            let (sender, receiver) = way(capacity);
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
    outgoing: Vec<Option<Entrance<M>>>,
    /// Indexed by sender. `None` for this shard.
    incoming: Vec<Option<Exit<M>>>,
    flags: Arc<[SleepFlag]>,
    /// The shards that were sent a message and that [`Mailbox::next_wake`] has not checked since.
    mailed: Vec<ShardId>,
    /// Indexed by receiver.
    knocks: Arc<[PendingSenders]>,
    /// Senders whose queues may be non-empty. They are served round-robin, so that a busy one does not starve the others.
    line: VecDeque<usize>,
    /// Whether each sender is in `line`.
    is_in_line: Vec<bool>,
    /// The number of queue checks left before newly signalled senders are added to `line`.
    turns_left: usize,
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
        self.knocks[index].knock(usize::from(self.shard.get()));
        if !self.mailed.contains(&to) {
            self.mailed.push(to);
        }
        Ok(())
    }

    /// Returns the next shard that must be woken because it was asleep when its message was sent. Call this until it returns `None`, after
    /// the last [`send`](Self::send) of an iteration. A shard is returned only once per sleep.
    pub fn next_wake(&mut self) -> Option<ShardId> {
        while let Some(to) = self.mailed.pop() {
            if self.flags[usize::from(to.get())].should_wake() {
                return Some(to);
            }
        }
        None
    }

    /// Returns the next message and its sender, serving the senders round-robin.
    pub fn receive(&mut self) -> Option<(ShardId, M)> {
        loop {
            if self.turns_left == 0 {
                self.knocks[usize::from(self.shard.get())].take(|from| {
                    if !core::mem::replace(&mut self.is_in_line[from], true) {
                        self.line.push_back(from);
                    }
                });
                self.turns_left = self.line.len();
            }
            let from = self.line.pop_front()?;
            self.turns_left -= 1;
            if let Some(mail) = self.incoming[from].as_mut().and_then(Exit::pop) {
                self.line.push_back(from);
                return Some((
                    ShardId(u16::try_from(from).expect("the mesh has at most u16::MAX shards")),
                    mail,
                ));
            }
            self.is_in_line[from] = false;
        }
    }

    /// Returns whether [`receive`](Self::receive) may return a message. Once that has returned `None`, this is `false` until more is sent.
    pub fn has_mail(&self) -> bool {
        let has_some =
            |&from: &usize| self.incoming[from].as_ref().is_some_and(|receiver| !receiver.is_empty());
        self.knocks[usize::from(self.shard.get())].is_any() || self.line.iter().any(has_some)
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
