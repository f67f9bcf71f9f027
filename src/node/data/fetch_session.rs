//! Fetch sessions (KIP-227): a connection remembers the partitions that it reads, so a fetch costs only as much as those that have changed.
//!
//! A partition that the client has read to its end is *parked*: it is left out of fetches, and its owner watches it instead. When it
//! changes, it is part of the next fetch. A fetch that is waiting at that time starts over with it.

use ringmain_shard::partition::Isolation;
use ringmain_shard::store::Ticket;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, TopicId};

use super::{FetchPart, FetchedPart};
use crate::host::connection::Segment;
use crate::host::requests::PARTS_MAX;
use ringmain_shard::reason::Reason;
use ringmain_wire::ids::ShardId;

/// A session of at most this many partitions parks none. A fetch that waits at the owner responds without another message between shards.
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

impl Member {
    /// Returns whether the client has all records that the partition had at the last response.
    fn is_caught_up(&self) -> bool {
        let FetchPart { offset, isolation, .. } = self.part;
        let end = |known: LogBounds| match isolation {
            Isolation::Uncommitted => known.high_watermark,
            Isolation::Stable | Isolation::Committed => known.stable_end,
        };
        self.known.is_some_and(|known| (Offset::ZERO..=offset).contains(&end(known)))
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
        });
        self.slots.insert(part.partition, slot);
        self.unparked.push(slot);
        slot
    }

    /// Removes a partition, and returns its slot.
    pub(super) fn remove(&mut self, partition: PartitionId) -> Option<u32> {
        let slot = self.slots.remove(&partition)?;
        self.wake(slot);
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

    /// Begins a fetch, and sets its `parts`. `watch` has the owner watch the partition in a slot, unless that is known to have changed.
    pub(super) fn begin_fetch(
        &mut self,
        may_park: bool,
        parts: &mut Vec<FetchPart>,
        mut watch: impl FnMut(u32, &FetchPart) -> bool,
    ) {
        let may_park = may_park && self.slots.len() > UNPARKED_MAX;
        parts.clear();
        self.unparked.retain(|&slot| {
            let Some(member) = &mut self.members[slot as usize] else {
                self.free.push(slot);
                return false;
            };
            if may_park && member.state == State::Active && member.is_caught_up() && watch(slot, &member.part)
            {
                member.state = State::Parked;
                return false;
            }
            parts.push(member.part);
            true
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
            let FetchedPart { error, log_start, stable_end, high_watermark, .. } = *fetched;
            let bounds = error.is_none().then_some(LogBounds { log_start, stable_end, high_watermark });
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
                // It is read before it is parked, so that no outdated offset tells the client that it has reached the end.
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
