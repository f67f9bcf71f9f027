//! Fetch sessions (KIP-227): a connection remembers the partitions that it reads, so a fetch costs only as much as those that have changed.
//!
//! A partition that the client has read to its end is *parked*: it is left out of fetches, and its owner [watches](super::fetch_watches) it instead. When it
//! changes, it is part of the next fetch. A fetch that is waiting at that time starts over with it.

use bytes::Bytes;
use ringmain_shard::partition::Isolation;
use ringmain_shard::store::Ticket;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, TopicId};

use super::subscription::{Push, SESSION_BYTES_MAX, Subscription};
use super::{FetchPart, FetchRequest, FetchedPart};
use crate::host::connection::Segment;
use crate::host::requests::PARTS_MAX;
use ringmain_shard::reason::Reason;
use ringmain_wire::ids::ShardId;

/// A session of at most this many partitions parks only those of other shards, and only for fetches that wait. Reading so few costs less.
pub const UNPARKED_MAX: usize = 8;

/// The partitions that one connection reads.
#[derive(Debug, Default)]
pub struct FetchSession {
    /// The id by which a Kafka client knows the session.
    pub id: i32,
    /// The epoch that a Kafka client's next request must have.
    pub epoch: i32,
    /// The topics' names, if the client's protocol version uses them.
    pub names: SortedMap<TopicId, String>,
    /// When it expires, if the client does not know of it, and [lists](Listing) all partitions in each request.
    pub implicit_until: Option<Mono>,
    /// The slots of the last listing, in its order.
    listed: Vec<u32>,
    slots: SortedMap<PartitionId, u32>,
    /// By slot.
    members: Vec<Option<Member>>,
    free: Vec<u32>,
    /// The slots that are neither parked nor free. Those of the fetch in progress come first, in its order.
    unparked: Vec<u32>,
    /// The number of partitions in the fetch in progress, if there is one.
    fetching: Option<usize>,
    reported: Vec<PartitionId>,
    has_ended: bool,
    /// The fetch in progress lets the partitions of other shards be parked.
    is_subscribing: bool,
    /// The size of the records in all subscriptions.
    pushed_bytes: usize,
}

#[derive(Debug)]
struct Member {
    part: FetchPart,
    /// The offsets in the last response, unless that was an error.
    known: Option<LogBounds>,
    state: State,
    /// Its index in the last listing that had it.
    position: u32,
    /// The slot that last followed it in a listing. Clients keep or rotate their order, so this saves a search.
    next: u32,
    /// A result has been reported for it since it was last listed.
    is_reported: bool,
    /// Set while another shard is taken to push its records.
    subscription: Option<Box<Subscription>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// It is parked at the next fetch if the client has read it to its end.
    Active,
    Parked,
    /// It is part of the next fetch, because it has changed.
    Changed,
}

/// The offsets that a response reports for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBounds {
    /// The log start offset.
    pub log_start: Offset,
    /// The last stable offset.
    pub stable_end: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
}

impl LogBounds {
    /// Returns the offsets of a result, unless that is an error.
    pub(super) fn of(
        &FetchedPart { error, log_start, stable_end, high_watermark, .. }: &FetchedPart,
    ) -> Option<Self> {
        error.is_none().then_some(Self { log_start, stable_end, high_watermark })
    }

    /// Returns whether a client that reads `part` has all records.
    pub(super) fn is_end_for(&self, part: &FetchPart) -> bool {
        let end = match part.isolation {
            Isolation::Uncommitted => self.high_watermark,
            Isolation::Stable | Isolation::Committed => self.stable_end,
        };
        (Offset::ZERO..=part.offset).contains(&end)
    }
}

impl FetchSession {
    /// Adds a partition, or changes how it is read, and returns its slot. Ends the session if it has no room.
    pub(super) fn set(&mut self, part: FetchPart) -> u32 {
        if let Some(&slot) = self.slots.get(&part.partition)
            && let Some(member) = &mut self.members[slot as usize]
        {
            member.part = part;
            // The new position may be out of range, or the new epoch wrong.
            self.wake(slot);
            return slot;
        }
        let slot = self.free.pop().unwrap_or_else(|| {
            self.members.push(None);
            self.members.len() as u32 - 1
        });
        self.has_ended |= slot as usize >= PARTS_MAX - 1;
        self.members[slot as usize] = Some(Member {
            part,
            known: None,
            state: State::Active,
            position: 0,
            next: 0,
            is_reported: false,
            subscription: None,
        });
        self.slots.insert(part.partition, slot);
        self.unparked.push(slot);
        slot
    }

    /// Removes a partition, and returns its slot.
    pub(super) fn remove(&mut self, partition: PartitionId) -> Option<u32> {
        let slot = self.slots.remove(&partition)?;
        self.wake(slot);
        self.drop_subscription(slot);
        self.members[slot as usize] = None;
        Some(slot)
    }

    /// Returns all partitions with their slots.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (PartitionId, u32)> {
        self.slots.iter().map(|(&partition, &slot)| (partition, slot))
    }

    /// Handles a change of the partition in a slot. Returns whether a fetch in progress lacks it.
    pub(super) fn wake(&mut self, slot: u32) -> bool {
        let member = self.members.get_mut(slot as usize).and_then(Option::as_mut);
        let Some(member) = member.filter(|member| member.state == State::Parked) else { return false };
        member.state = State::Changed;
        self.unparked.push(slot);
        self.fetching.is_some()
    }

    /// Ends the session if it reads a topic, whose name may belong to another one from now on. Returns whether a fetch is affected.
    pub(crate) fn handle_deleted(&mut self, topic: TopicId) -> bool {
        let is_read = self.slots.keys().any(|partition| partition.topic == topic);
        self.has_ended |= is_read;
        is_read && self.fetching.is_some()
    }

    /// Begins a fetch, and sets its parts. `watch` watches the partition in a slot, if it belongs to this shard and has not changed.
    pub(super) fn begin_fetch(
        &mut self,
        request: &mut FetchRequest,
        mut watch: impl FnMut(u32, &FetchPart) -> bool,
    ) {
        // A fetch that starts over could not keep the bytes that it has gathered towards a larger minimum.
        let may_watch = request.bytes_min <= 1 && self.slots.len() > UNPARKED_MAX;
        self.is_subscribing = may_watch || request.bytes_min == 1 && !request.wait_max.is_zero();
        let parts = &mut request.parts;
        parts.clear();
        self.unparked.retain(|&slot| {
            let Some(member) = &mut self.members[slot as usize] else {
                self.free.push(slot);
                return false;
            };
            let Member { part, known, state, subscription, .. } = member;
            if let Some(useless) = subscription.take_if(|it| !self.is_subscribing || !it.serves(part)) {
                self.pushed_bytes -= useless.bytes();
            }
            let is_caught_up = || *state == State::Active && known.is_some_and(|it| it.is_end_for(part));
            let is_parked = match subscription {
                Some(subscription) => subscription.bytes() == 0,
                None => may_watch && is_caught_up() && watch(slot, part),
            };
            if is_parked {
                *state = State::Parked;
            } else {
                parts.push(*part);
            }
            !is_parked
        });
        self.fetching = Some(parts.len());
    }

    /// Returns whether partitions have changed that the fetch in progress lacks.
    pub(super) fn has_unfetched_changes(&self) -> bool {
        !self.has_ended && self.fetching.is_some_and(|count| count < self.unparked.len())
    }

    /// Completes the fetch in progress. Keeps the results that tell the client something new, in the order of [`reported`](Self::reported).
    pub(super) fn finish_fetch(&mut self, results: &mut Vec<(FetchedPart, Vec<Segment>)>) {
        self.fetching = None;
        self.reported.clear();
        let mut slots = self.unparked.iter();
        results.retain(|(fetched, batches)| {
            let &slot = slots.next().expect("each result is that of a slot");
            let member =
                self.members[slot as usize].as_mut().expect("a session does not change during a fetch");
            let (error, bounds) = (fetched.error, LogBounds::of(fetched));
            let known = core::mem::replace(&mut member.known, bounds);
            member.state = State::Active;
            // A client must not make the broker remember partitions that do not exist.
            self.has_ended |= error == Some(Reason::UnknownTopicOrPartition);
            member.is_reported = error.is_some() || known != bounds || !batches.is_empty();
            if member.is_reported {
                self.reported.push(member.part.partition);
            }
            member.is_reported
        });
        if results.len() > 1 {
            let position = |id| self.members[self.slots[&id] as usize].as_ref().map(|member| member.position);
            let mut news = Vec::from_iter(self.reported.drain(..).zip(results.drain(..)));
            news.sort_by_cached_key(|&(id, _)| (self.implicit_until.and_then(|_| position(id)), id));
            (self.reported, *results) = news.into_iter().unzip();
        }
    }

    /// Returns the partitions of the last response, in the order of the listing or else in ascending order.
    pub fn reported(&self) -> &[PartitionId] {
        &self.reported
    }

    /// Returns for each partition of the last listing its unchanged offsets, or `None` if the last response has a result for it.
    #[inline]
    pub fn listed(&self) -> impl Iterator<Item = Option<&LogBounds>> {
        self.listed
            .iter()
            .map(|&slot| self.members[slot as usize].as_ref().filter(|it| !it.is_reported)?.known.as_ref())
    }

    /// Returns whether the client has to name all its partitions again.
    pub const fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns the isolation level of the session's partitions, if it has any.
    pub fn isolation(&self) -> Option<Isolation> {
        let (_, &slot) = self.slots.first_key_value()?;
        Some(self.members[slot as usize].as_ref()?.part.isolation)
    }
}

/// The subscriptions. A `position` is an index in the parts of the fetch in progress.
impl FetchSession {
    /// Returns whether a partition lacks a subscription, and could use one.
    pub(super) fn may_subscribe(&mut self, position: usize) -> bool {
        self.is_subscribing && self.subscription(self.unparked[position]).is_none()
    }

    /// Expects pushes for a partition, from the offset of `part` on. Returns its slot.
    pub(super) fn subscribe(&mut self, position: usize, part: FetchPart) -> u32 {
        let slot = self.unparked[position];
        let member = self.members[slot as usize].as_mut().expect("a session does not change during a fetch");
        member.subscription = Some(Box::new(Subscription::new(part)));
        slot
    }

    /// Keeps the records of a push. Returns false if it drops the subscription instead, or has none.
    pub(super) fn handle_push(&mut self, slot: u32, push: Push) -> bool {
        let total = self.pushed_bytes + push.fetched.bytes;
        let is_kept = total <= SESSION_BYTES_MAX && self.subscription(slot).is_some_and(|it| it.accept(push));
        if is_kept {
            self.pushed_bytes = total;
        } else {
            self.drop_subscription(slot);
        }
        is_kept
    }

    /// Moves a partition's pushed records to `batches`, if it has some and they fit the `budget`.
    pub(super) fn take_pushed(
        &mut self,
        position: usize,
        budget: usize,
        batches: &mut Vec<Bytes>,
    ) -> Option<FetchedPart> {
        let subscription = self.subscription(self.unparked[position]);
        let (fetched, records) = subscription.filter(|it| (1..=budget).contains(&it.bytes()))?.take();
        self.pushed_bytes -= records.len();
        batches.push(records);
        Some(fetched)
    }

    /// Drops the subscriptions of the fetch in progress, which reads from the owners instead.
    pub(super) fn drop_fetched_subscriptions(&mut self) {
        for position in 0..self.fetching.unwrap_or(0) {
            self.drop_subscription(self.unparked[position]);
        }
    }

    /// Drops any subscription of the partition in a slot, with its records.
    pub(super) fn drop_subscription(&mut self, slot: u32) {
        let member = self.members.get_mut(slot as usize).and_then(Option::as_mut);
        self.pushed_bytes -= member.and_then(|it| it.subscription.take()).map_or(0, |it| it.bytes());
    }

    fn subscription(&mut self, slot: u32) -> Option<&mut Subscription> {
        self.members.get_mut(slot as usize)?.as_mut()?.subscription.as_deref_mut()
    }
}

/// Updates a session from a request that lists all partitions.
#[derive(Debug)]
pub struct Listing<'a> {
    session: &'a mut FetchSession,
    /// The slot that probably comes next.
    expected: u32,
}

impl<'a> Listing<'a> {
    /// Begins an empty listing.
    pub fn begin(session: &'a mut FetchSession) -> Self {
        session.listed.clear();
        Self { session, expected: 0 }
    }

    /// Adds the next partition. Returns `None` if it is a duplicate, or if it is not parked and fails `is_valid`.
    #[inline]
    pub fn add(&mut self, part: FetchPart, is_valid: &dyn Fn(PartitionId) -> bool) -> Option<()> {
        let slot = match self.session.members.get(self.expected as usize) {
            Some(Some(member)) if member.state == State::Parked && member.part == part => self.expected,
            _ => self.find(part, is_valid)?,
        };
        let FetchSession { members, listed, .. } = &mut *self.session;
        let member = members[slot as usize].as_mut()?;
        if listed.get(member.position as usize) == Some(&slot) {
            return None;
        }
        (member.position, member.is_reported, self.expected) = (listed.len() as u32, false, member.next);
        listed.push(slot);
        Some(())
    }

    /// Returns the slot of a partition, after adding or changing it if necessary.
    fn find(&mut self, part: FetchPart, is_valid: &dyn Fn(PartitionId) -> bool) -> Option<u32> {
        let session = &mut *self.session;
        let known = session.slots.get(&part.partition).and_then(|&slot| {
            session.members[slot as usize].as_ref().filter(|it| it.part == part).map(|it| (slot, it.state))
        });
        let slot = match known {
            Some((slot, State::Parked)) => slot,
            _ if session.has_ended || !is_valid(part.partition) => return None,
            Some((slot, _)) => slot,
            None => {
                let slot = session.set(part);
                // Without a subscription it is read before it is parked, so that no outdated offset tells the client that it is at the end.
                session.members[slot as usize].as_mut()?.state = State::Changed;
                slot
            }
        };
        if let Some(&previous) = session.listed.last() {
            session.members[previous as usize].as_mut()?.next = slot;
        }
        Some(slot)
    }

    /// Returns the session's partitions that were not listed.
    pub fn missing(self) -> Vec<PartitionId> {
        let FetchSession { members, listed, slots, .. } = &*self.session;
        if listed.len() == slots.len() {
            return Vec::new();
        }
        let all = (0..).zip(members).filter_map(|(slot, member)| Some((slot, member.as_ref()?)));
        all.filter(|(slot, it)| listed.get(it.position as usize) != Some(slot))
            .map(|(_, it)| it.part.partition)
            .collect()
    }
}

/// Identifies a parked partition to its owner. One that outlives its session causes at most a needless read in a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Watcher {
    pub(super) shard: ShardId,
    /// The slot of the connection's id.
    pub(super) connection: u32,
    pub(super) slot: u32,
}

/// Distinguishes these tickets from those of requests.
const WATCHER_BIT: u64 = 1 << 63;
const SLOT_BITS: u32 = PARTS_MAX.ilog2();
const CONNECTION_BITS: u32 = 63 - u16::BITS - SLOT_BITS;

impl Watcher {
    pub(super) fn ticket(self) -> Ticket {
        let client = u64::from(self.shard.get()) << CONNECTION_BITS | u64::from(self.connection);
        Ticket(WATCHER_BIT | client << SLOT_BITS | u64::from(self.slot))
    }

    /// The inverse of [`ticket`](Self::ticket). Returns `None` for the ticket of a request.
    pub(crate) fn of(Ticket(ticket): Ticket) -> Option<Self> {
        let bits = |first: u32, count: u32| (ticket >> first & ((1 << count) - 1)) as u32;
        (ticket & WATCHER_BIT != 0).then(|| Self {
            shard: ShardId(bits(SLOT_BITS + CONNECTION_BITS, u16::BITS) as u16),
            connection: bits(SLOT_BITS, CONNECTION_BITS),
            slot: bits(0, SLOT_BITS),
        })
    }
}
