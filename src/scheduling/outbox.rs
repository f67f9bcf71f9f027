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
    /// A message was queued or an envelope received since the last poll.
    is_dirty: bool,
}

#[derive(Debug)]
struct Other<Line> {
    /// The messages for the next envelope, in order.
    lines: Vec<Line>,
    /// Envelopes sent to this shard that it has not acknowledged.
    under_way: usize,
    /// Envelopes received from this shard that have not been acknowledged.
    acks: usize,
}

impl<Line> Outbox<Line> {
    /// Creates an outbox for `shards` shards.
    pub fn new(shards: u16) -> Self {
        let others = (0..shards).map(|_| Other { lines: Vec::new(), under_way: 0, acks: 0 });
        Self { others: others.collect(), is_dirty: false }
    }

    /// Returns whether anything has happened since [`poll_envelopes`](Self::poll_envelopes).
    pub const fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    /// Whether all queued messages have been sent.
    pub fn is_empty(&self) -> bool {
        self.others.iter().all(|other| other.lines.is_empty())
    }

    /// Queues a message.
    pub fn push(&mut self, to: ShardId, line: Line) {
        self.is_dirty = true;
        self.others[usize::from(to.get())].lines.push(line);
    }

    /// Handles a received envelope and returns its messages.
    pub fn open(&mut self, from: ShardId, envelope: MailEnvelope<Line>) -> Vec<Line> {
        self.is_dirty = true;
        let other = &mut self.others[usize::from(from.get())];
        other.under_way -= envelope.acks;
        // A pure acknowledgement is not itself acknowledged.
        other.acks += usize::from(!envelope.lines.is_empty());
        envelope.lines
    }

    /// Returns the envelopes to send now.
    pub fn poll_envelopes(&mut self) -> impl Iterator<Item = (ShardId, MailEnvelope<Line>)> {
        let others = if core::mem::take(&mut self.is_dirty) { self.others.len() } else { 0 };
        (0..).zip(&mut self.others[..others]).filter_map(|(to, other)| {
            let has_room = other.under_way < ENVELOPES_MAX;
            let lines = if has_room { core::mem::take(&mut other.lines) } else { Vec::new() };
            if lines.is_empty() && other.acks < UNACKED_MAX {
                return None;
            }
            other.under_way += usize::from(!lines.is_empty());
            Some((ShardId(to), MailEnvelope { acks: core::mem::take(&mut other.acks), lines }))
        })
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
