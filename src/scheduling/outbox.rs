//! Batches cross-shard messages into envelopes. All messages for one shard from one iteration travel together, and while too many envelopes
//! are in flight, new messages wait for the next one. Senders therefore never block, however many clients there are, and no queue fills up.

use ringmain_wire::ids::ShardId;

/// Maximum number of envelopes of one kind in flight from one shard to another.
pub const ENVELOPES_MAX: usize = 32;
/// After this many received envelopes, an acknowledgement is sent even if there are no messages to send.
const UNACKED_MAX: usize = ENVELOPES_MAX / 2;

/// An envelope: a batch of messages from one shard to another.
#[derive(Debug)]
pub struct MailEnvelope<Line> {
    /// The number of the receiver's envelopes that this one acknowledges.
    acks: usize,
    lines: Vec<Line>,
}

/// The outbox and flow control for envelopes of one kind, to and from the other shards.
#[derive(Debug)]
pub struct Outbox<Line> {
    others: Vec<Other<Line>>,
    /// The shards for which a message was queued, or from which an envelope came, since the last poll.
    dirty: Vec<ShardId>,
}

#[derive(Debug)]
struct Other<Line> {
    /// The messages for the next envelope, in order.
    lines: Vec<Line>,
    /// Envelopes sent to this shard that it has not acknowledged.
    under_way: usize,
    /// Envelopes received from this shard that have not been acknowledged.
    acks: usize,
    is_dirty: bool,
}

impl<Line> Outbox<Line> {
    /// Creates an outbox for `shards` shards.
    pub fn new(shards: u16) -> Self {
        let others = (0..shards).map(|_| Other { lines: Vec::new(), under_way: 0, acks: 0, is_dirty: false });
        Self { others: others.collect(), dirty: Vec::new() }
    }

    /// Returns whether anything has happened since [`poll_envelopes`](Self::poll_envelopes).
    pub const fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Whether all queued messages have been sent.
    pub fn is_empty(&self) -> bool {
        self.others.iter().all(|other| other.lines.is_empty())
    }

    /// Whether a message for a shard would leave with the next poll.
    pub fn has_room(&self, to: ShardId) -> bool {
        self.others[usize::from(to.get())].under_way < ENVELOPES_MAX
    }

    /// Queues a message.
    pub fn push(&mut self, to: ShardId, line: Line) {
        self.touch(to).lines.push(line);
    }

    /// Handles a received envelope and returns its messages.
    pub fn open(&mut self, from: ShardId, envelope: MailEnvelope<Line>) -> Vec<Line> {
        let other = self.touch(from);
        other.under_way -= envelope.acks;
        // A pure acknowledgement is not itself acknowledged.
        other.acks += usize::from(!envelope.lines.is_empty());
        envelope.lines
    }

    /// Returns the envelopes to send now. All of them must be taken.
    pub fn poll_envelopes(&mut self) -> impl Iterator<Item = (ShardId, MailEnvelope<Line>)> {
        self.dirty.drain(..).filter_map(|to| {
            let other = &mut self.others[usize::from(to.get())];
            other.is_dirty = false;
            let has_room = other.under_way < ENVELOPES_MAX;
            let lines = if has_room { core::mem::take(&mut other.lines) } else { Vec::new() };
            if lines.is_empty() && other.acks < UNACKED_MAX {
                return None;
            }
            other.under_way += usize::from(!lines.is_empty());
            Some((to, MailEnvelope { acks: core::mem::take(&mut other.acks), lines }))
        })
    }

    fn touch(&mut self, shard: ShardId) -> &mut Other<Line> {
        let other = &mut self.others[usize::from(shard.get())];
        if !core::mem::replace(&mut other.is_dirty, true) {
            self.dirty.push(shard);
        }
        other
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: ShardId = ShardId(0);
    const THERE: ShardId = ShardId(1);

    fn sent(post: &mut Outbox<usize>) -> Vec<MailEnvelope<usize>> {
        post.poll_envelopes().map(|(_, envelope)| envelope).collect()
    }

    #[test]
    fn messages_that_do_not_fit_go_with_the_next_envelope() {
        let (mut here, mut there) = (Outbox::new(2), Outbox::new(2));
        let mut letters = Vec::new();
        for line in 0..1_000 {
            here.push(THERE, line);
            letters.extend(sent(&mut here));
        }
        assert_eq!(letters.len(), ENVELOPES_MAX);
        assert!(!here.is_empty());
        let mut said: Vec<usize> =
            letters.into_iter().flat_map(|envelope| there.open(HERE, envelope)).collect();
        // The other shard has nothing to send except the acknowledgement.
        let [reported] = <[_; 1]>::try_from(sent(&mut there)).unwrap();
        assert!(here.open(THERE, reported).is_empty());
        said.extend(sent(&mut here).into_iter().flat_map(|envelope| there.open(HERE, envelope)));
        assert!(said.into_iter().eq(0..1_000) && here.is_empty());
    }

    #[test]
    fn crossing_envelopes_acknowledge_earlier_ones() {
        let (mut here, mut there) = (Outbox::new(2), Outbox::new(2));
        for line in 0..10 * ENVELOPES_MAX {
            here.push(THERE, line);
            there.push(HERE, line);
            let (one, other) = (sent(&mut here), sent(&mut there));
            assert_eq!((one.len(), other.len()), (1, 1));
            assert_eq!(one.into_iter().flat_map(|envelope| there.open(HERE, envelope)).count(), 1);
            assert_eq!(other.into_iter().flat_map(|envelope| here.open(THERE, envelope)).count(), 1);
        }
        assert!(sent(&mut here).is_empty());
    }
}
