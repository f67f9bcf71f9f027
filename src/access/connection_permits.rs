//! Counts and limits a node's client connections, in total and per address.
//!
//! All shards update the same atomic counters when a connection opens or closes. Requests never touch them.

use core::fmt;
use core::hash::{Hash, Hasher};
use core::net::IpAddr;
use core::num::NonZeroU32;
use core::sync::atomic::AtomicU64;
use core::sync::atomic::Ordering::SeqCst;
use std::hash::DefaultHasher;
use std::sync::Arc;

/// A slot holds a count in its low bits and a hash of its address in the remaining bits. A slot with a count of 0 is free.
const COUNT_BITS: u32 = 24;
const COUNT_MASK: u64 = (1 << COUNT_BITS) - 1;
/// The number of slots per row. An address uses one slot of its row.
const ROW_SLOTS: usize = 32;
/// The maximum number of slots, which take 4 MiB.
const SLOTS_MAX: usize = 1 << 19;

/// The configured limits.
#[derive(Clone, Copy, Debug, Default)]
pub struct ConnectionLimits {
    /// The maximum number of connections to the node, if limited.
    pub of_node: Option<NonZeroU32>,
    /// The maximum number of connections from one IP address, if limited.
    pub of_address: Option<NonZeroU32>,
}

/// The limit that a connection would exceed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Full {
    /// The node's connection limit.
    Node(NonZeroU32),
    /// The connection limit of this IP address.
    Address(IpAddr, NonZeroU32),
}

/// The connection counters. View: one node.
#[derive(Debug, Default)]
pub struct ConnectionPermits {
    limits: ConnectionLimits,
    /// The number of connections that the file descriptors of all shards allow.
    capacity: u64,
    taken: AtomicU64,
    /// The per-address counters. Empty if there is no per-address limit.
    slots: Box<[AtomicU64]>,
    /// The secret hash seed, so that clients cannot tell which addresses share a row.
    seed: u64,
}

/// A connection permit. The connection is counted until this is dropped.
#[derive(Debug)]
pub struct ConnectionPermit {
    permits: Arc<ConnectionPermits>,
    slot: Option<usize>,
}

impl ConnectionPermits {
    /// Creates the counters of a node whose file descriptors allow `capacity` connections.
    pub fn new(limits: ConnectionLimits, capacity: u64, seed: u64) -> Self {
        let permits = Self { limits, capacity, seed, ..Self::default() };
        // Keep at most a quarter of the slots in use, so that rows do not fill up.
        let wanted = usize::try_from(permits.limit().saturating_mul(4)).unwrap_or(SLOTS_MAX);
        let slots = limits.of_address.map_or(0, |_| wanted.clamp(ROW_SLOTS, SLOTS_MAX));
        Self { slots: (0..slots).map(|_| AtomicU64::new(0)).collect(), ..permits }
    }

    /// Returns the current number of connections.
    pub fn taken(&self) -> u64 {
        self.taken.load(SeqCst)
    }

    /// Returns the maximum number of connections, as limited by the setting or by file descriptors.
    pub fn limit(&self) -> u64 {
        self.limits.of_node.map_or(self.capacity, |limit| self.capacity.min(limit.get().into()))
    }

    /// Acquires a permit for a connection.
    ///
    /// # Errors
    /// Returns an error if the connection would exceed a limit.
    pub fn take(self: &Arc<Self>, address: Option<IpAddr>) -> Result<ConnectionPermit, Full> {
        // Check the address first: one that is at its limit must not hold the node's last permit, even briefly.
        let slot = match address.zip(self.limits.of_address) {
            Some((address, limit)) => self.count_address(address, limit)?,
            None => None,
        };
        let before = self.taken.fetch_add(1, SeqCst);
        let permit = ConnectionPermit { permits: Arc::clone(self), slot };
        match self.limits.of_node {
            Some(limit) if before >= limit.get().into() => Err(Full::Node(limit)),
            _ => Ok(permit),
        }
    }

    /// Counts a connection from `address` and returns its slot. Returns `None` if other addresses fill its row: admitting one too many is
    /// better than a wrongful rejection.
    fn count_address(&self, address: IpAddr, limit: NonZeroU32) -> Result<Option<usize>, Full> {
        let mut hasher = DefaultHasher::new();
        (self.seed, address).hash(&mut hasher);
        let digest = hasher.finish();
        let name = digest & !COUNT_MASK;
        let first = (digest & COUNT_MASK) as usize % (self.slots.len() / ROW_SLOTS) * ROW_SLOTS;
        let row = first..first + ROW_SLOTS;
        let count = |slot: u64| if slot & !COUNT_MASK == name { slot & COUNT_MASK } else { 0 };
        let join = |slot: u64| (count(slot) > 0).then(|| slot + 1);
        let claim = |slot: u64| join(slot).or((slot & COUNT_MASK == 0).then_some(name + 1));
        let change = |how: &dyn Fn(u64) -> Option<u64>| {
            row.clone()
                .find_map(|index| Some((index, self.slots[index].fetch_update(SeqCst, SeqCst, how).ok()?)))
        };
        let Some((index, before)) = change(&join).or_else(|| change(&claim)) else { return Ok(None) };
        // Two shards may each have claimed a slot for the same address.
        let others = row.filter(|&other| other != index).map(|other| count(self.slots[other].load(SeqCst)));
        if count(before) + others.sum::<u64>() >= limit.get().into() {
            self.slots[index].fetch_sub(1, SeqCst);
            return Err(Full::Address(address, limit));
        }
        Ok(Some(index))
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.permits.taken.fetch_sub(1, SeqCst);
        if let Some(index) = self.slot {
            self.permits.slots[index].fetch_sub(1, SeqCst);
        }
    }
}

impl fmt::Display for Full {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(limit) => {
                write!(out, "this node has as many connections as listen.connections_max allows ({limit})")
            }
            Self::Address(address, limit) => write!(
                out,
                "{address} has as many connections to this node as listen.connections_per_address allows ({limit})"
            ),
        }?;
        out.write_str("; close some, share clients within a program, or raise that setting")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permits(of_node: u32, of_address: u32, capacity: u64) -> Arc<ConnectionPermits> {
        let (of_node, of_address) = (NonZeroU32::new(of_node), NonZeroU32::new(of_address));
        Arc::new(ConnectionPermits::new(ConnectionLimits { of_node, of_address }, capacity, 7))
    }

    fn address(number: u32) -> Option<IpAddr> {
        Some(IpAddr::from(number.to_be_bytes()))
    }

    #[test]
    fn without_limits_everybody_is_counted_and_nobody_refused() {
        let permits = permits(0, 0, 2);
        let taken: Vec<ConnectionPermit> = (0..5).map(|_| permits.take(address(1)).unwrap()).collect();
        assert_eq!((permits.taken(), permits.limit()), (5, 2));
        drop(taken);
        assert_eq!(permits.taken(), 0);
    }

    #[test]
    fn each_of_many_addresses_has_its_own_count() {
        let permits = permits(0, 2, 10_000);
        for _ in 0..2 {
            let taken: Vec<ConnectionPermit> =
                (0..4_000).map(|number| permits.take(address(number / 2)).unwrap()).collect();
            assert!((0..2_000).all(|number| matches!(permits.take(address(number)), Err(Full::Address(..)))));
            assert_eq!(permits.taken(), taken.len() as u64);
        }
    }

    #[test]
    fn who_is_refused_by_the_node_leaves_no_count_for_the_address() {
        let permits = permits(1, 1, 100);
        let first = permits.take(address(1)).unwrap();
        assert_eq!(permits.take(address(2)).unwrap_err(), Full::Node(NonZeroU32::MIN));
        drop(first);
        assert!(permits.take(address(2)).is_ok());
    }

    #[test]
    fn shards_that_count_at_once_never_exceed_a_limit() {
        let permits = permits(0, 50, 1_000);
        let take = || (0..100).filter_map(|_| permits.take(address(1)).ok()).collect::<Vec<_>>();
        let taken = std::thread::scope(|scope| {
            [(); 4].map(|()| scope.spawn(take)).map(|shard| shard.join().unwrap())
        });
        assert!((47..=50).contains(&taken.iter().map(Vec::len).sum::<usize>()));
        drop(taken);
        assert_eq!(take().len(), 50);
    }
}
