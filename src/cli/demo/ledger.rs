//! Tracks which orders were sent, acknowledged and consumed. No acknowledged order may be missing or duplicated.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ringmain_bench::latency::Latencies;
use ringmain_commands::failure::Failure;
use ringmain_wire::ids::{Offset, PartitionIndex};

use super::orders::Order;
use super::traffic::Event;

/// Tracks pending orders by number. Completed orders are only counted.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    sent: u64,
    acknowledged: u64,
    failed: u64,
    consumed: u64,
    duplicated: u64,
    /// The number of records in the topic that are not from this run.
    others: u64,
    /// Orders that were sent but are not yet both acknowledged and consumed.
    open: BTreeMap<u64, PendingOrder>,
    /// The consumer's position in each partition.
    positions: BTreeMap<PartitionIndex, Offset>,
    to_acknowledged: Latencies,
    to_consumed: Latencies,
}

#[derive(Clone, Copy, Debug)]
struct PendingOrder {
    sent: Instant,
    acknowledged: bool,
    consumed: bool,
}

impl Ledger {
    /// Records an event. Returns the order, if the event is the consumption of one.
    ///
    /// # Errors
    /// Returns an error if the consumer has failed.
    pub(super) fn handle(
        &mut self,
        event: Event,
    ) -> Result<Option<(Order, PartitionIndex, Offset)>, Failure> {
        match event {
            Event::Sent { order, at } => self.send(order, at),
            Event::Acknowledged { order, at, .. } => self.acknowledge(order, at),
            Event::Failed { order, error } => {
                tracing::warn!(order, error, "an order failed");
                self.fail(order);
            }
            Event::Consumed { order, partition, offset, at } => {
                self.set_position(partition, Offset(offset.get() + 1));
                match order {
                    Some(order) => {
                        self.consume(order.order, at);
                        return Ok(Some((order, partition, offset)));
                    }
                    None => self.count_foreign_record(),
                }
            }
            Event::ReadingFailed { error } => {
                let message = format!("orders cannot be read any more: {error}");
                return Err(Failure::failed("demo_failed", message));
            }
            Event::Ended => {}
        }
        Ok(None)
    }

    /// Records that an order was sent.
    pub(super) fn send(&mut self, order: u64, at: Instant) {
        self.sent += 1;
        self.open.insert(order, PendingOrder { sent: at, acknowledged: false, consumed: false });
    }

    /// Records that an order was acknowledged.
    pub(super) fn acknowledge(&mut self, order: u64, at: Instant) {
        self.acknowledged += 1;
        let after = self.advance(order, at, |open| open.acknowledged = true);
        self.to_acknowledged.record(nanoseconds(after));
    }

    /// Records that an order failed. It may or may not be stored.
    pub(super) fn fail(&mut self, order: u64) {
        self.failed += 1;
        self.open.remove(&order);
    }

    /// Records that an order was consumed.
    pub(super) fn consume(&mut self, order: u64, at: Instant) {
        let is_new = self.open.get(&order).is_some_and(|open| !open.consumed);
        if !is_new {
            // A failed order may still be stored and arrive once, so duplicates are only counted while none has failed.
            self.duplicated += u64::from(self.failed == 0);
            return;
        }
        self.consumed += 1;
        let after = self.advance(order, at, |open| open.consumed = true);
        self.to_consumed.record(nanoseconds(after));
    }

    /// Counts a record that is not an order of this run.
    pub(super) fn count_foreign_record(&mut self) {
        self.others += 1;
    }

    /// Sets the consumer's position in a partition to `next`.
    pub(super) fn set_position(&mut self, partition: PartitionIndex, next: Offset) {
        self.positions.insert(partition, next);
    }

    /// Returns whether every sent order has an outcome and every acknowledged one was consumed.
    pub(super) fn is_complete(&self) -> bool {
        self.open.is_empty()
    }

    /// Applies `step` to a pending order. Returns the time since the order was sent.
    fn advance(&mut self, order: u64, at: Instant, step: impl FnOnce(&mut PendingOrder)) -> Duration {
        let Some(open) = self.open.get_mut(&order) else { return Duration::ZERO };
        step(open);
        let (after, is_over) = (at - open.sent, open.acknowledged && open.consumed);
        if is_over {
            self.open.remove(&order);
        }
        after
    }

    pub(super) fn sent(&self) -> u64 {
        self.sent
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    pub(super) fn failed(&self) -> u64 {
        self.failed
    }

    pub(super) fn consumed(&self) -> u64 {
        self.consumed
    }

    pub(super) fn duplicated(&self) -> u64 {
        self.duplicated
    }

    pub(super) fn others(&self) -> u64 {
        self.others
    }

    /// Returns the number of acknowledged orders not yet consumed. Once nothing is in flight, these are lost.
    pub(super) fn missing(&self) -> u64 {
        self.open.values().filter(|open| open.acknowledged && !open.consumed).count() as u64
    }

    /// Returns the consumer's position in each partition.
    pub(super) fn positions(&self) -> &BTreeMap<PartitionIndex, Offset> {
        &self.positions
    }

    /// Returns the latencies from send to acknowledgement.
    pub(super) fn to_acknowledged(&self) -> &Latencies {
        &self.to_acknowledged
    }

    /// Returns the latencies from send to consumption.
    pub(super) fn to_consumed(&self) -> &Latencies {
        &self.to_consumed
    }
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use ringmain_commands::clock::instant;

    use super::*;

    const AFTER: Duration = Duration::from_millis(30);

    /// Returns a ledger with `orders` orders sent at once, and an instant shortly afterwards.
    fn sent(orders: u64) -> (Ledger, Instant) {
        let (mut ledger, at) = (Ledger::default(), instant());
        (0..orders).for_each(|order| ledger.send(order, at));
        (ledger, at + AFTER)
    }

    #[test]
    fn acknowledged_but_unconsumed_orders_are_missing() {
        let (mut ledger, later) = sent(3);
        ledger.acknowledge(0, later);
        ledger.consume(0, later + AFTER);
        // In reverse order: a consumer may see the record before it is acknowledged.
        ledger.consume(1, later);
        ledger.acknowledge(1, later);
        ledger.acknowledge(2, later);
        assert_eq!((ledger.sent(), ledger.acknowledged(), ledger.consumed()), (3, 3, 2));
        assert_eq!((ledger.missing(), ledger.is_complete()), (1, false));
        ledger.consume(2, later);
        assert_eq!((ledger.missing(), ledger.duplicated(), ledger.is_complete()), (0, 0, true));
        let longest_ms = |latencies: &Latencies| (latencies.summary().max_us.unwrap_or(0.0) / 1e3).round();
        assert_eq!([ledger.to_acknowledged(), ledger.to_consumed()].map(longest_ms), [30.0, 60.0]);
    }

    #[test]
    fn order_consumed_twice_is_a_duplicate() {
        let (mut ledger, later) = sent(2);
        ledger.acknowledge(0, later);
        for order in [0, 0, 1, 1] {
            ledger.consume(order, later);
        }
        assert_eq!((ledger.consumed(), ledger.duplicated()), (2, 2));
    }

    #[test]
    fn failed_order_is_neither_missing_nor_a_duplicate() {
        let (mut ledger, later) = sent(1);
        ledger.fail(0);
        ledger.consume(0, later);
        assert_eq!((ledger.failed(), ledger.missing(), ledger.duplicated()), (1, 0, 0));
        assert!(ledger.is_complete());
    }
}
