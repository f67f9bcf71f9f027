//! Queues: decodes acquired records, and batches and retries acknowledgements.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use ringmain_wire::batch::Batches;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId};
use ringmain_wire::native::queues::{AcknowledgeType, Acknowledgement, QueueError, QueueFetchResult};

use super::consumer::read_batch;
use super::{ConsumerConfig, Record};
use crate::error::ClientError;

/// The most offsets of one partition in a request.
const ACKNOWLEDGEMENTS_MAX: usize = 2048;

/// A record that is locked for one member of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueRecord {
    /// The record.
    pub record: Record,
    /// Its partition, as acknowledgements identify it.
    pub partition: PartitionId,
    /// The number of this delivery, from 1.
    pub delivery_count: u16,
}

/// Takes a partition's batches from the front of `payload`, and appends the acquired records in them to `found`.
pub(crate) fn read_acquired(
    topic: &Arc<str>,
    result: &QueueFetchResult,
    payload: &mut Bytes,
    found: &mut Vec<QueueRecord>,
) -> Result<(), ClientError> {
    let QueueFetchResult { partition, ref acquired, length, .. } = *result;
    if length as usize > payload.len() {
        return Err(ClientError::Protocol { violation: "a queue response that lacks its batches" });
    }
    let batches = payload.split_to(length as usize);
    let unreadable =
        |error| ClientError::Batch { partition: Some(format!("{topic}/{}", partition.index)), error };
    let Some(first) = acquired.first().map(|range| range.first) else { return Ok(()) };
    let bytes_max = ConsumerConfig::default().decompressed_bytes_max;
    for batch in Batches::new(&batches) {
        let mut batch = batches.slice_ref(batch.map_err(unreadable)?.1);
        let records = match read_batch(&mut batch, topic, partition.index, first, bytes_max) {
            Ok((_, records)) => records,
            Err(error) => {
                tracing::warn!("jobs are skipped, and fail when their locks expire: {}", unreadable(error));
                continue;
            }
        };
        found.extend(records.into_iter().filter_map(|record| {
            let range = acquired.get(acquired.partition_point(|range| range.last < record.offset))?;
            let delivery_count = range.delivery_count;
            (range.first <= record.offset).then_some(QueueRecord { record, partition, delivery_count })
        }));
    }
    Ok(())
}

/// The unconfirmed acknowledgements of one member. `T` identifies who waits for each.
///
/// The broker applies a partition's acknowledgements together or not at all. A refused batch is therefore halved until only the
/// acknowledgements at fault fail.
#[derive(Debug)]
pub(crate) struct Acknowledgements<T> {
    waiting: SortedMap<PartitionId, Vec<Pending<T>>>,
    sent: SortedMap<PartitionId, Vec<Pending<T>>>,
}

#[derive(Debug)]
struct Pending<T> {
    offset: Offset,
    kind: AcknowledgeType,
    retry_until: Duration,
    /// The size limit of a batch that starts with this one.
    batch_max: usize,
    caller: T,
}

impl<T> Default for Acknowledgements<T> {
    fn default() -> Self {
        Self { waiting: SortedMap::new(), sent: SortedMap::new() }
    }
}

impl<T> Acknowledgements<T> {
    pub(crate) fn push(
        &mut self,
        (partition, offset, kind): (PartitionId, Offset, AcknowledgeType),
        retry_until: Duration,
        caller: T,
    ) {
        let pending = Pending { offset, kind, retry_until, batch_max: ACKNOWLEDGEMENTS_MAX, caller };
        self.waiting.entry(partition).or_default().push(pending);
    }

    /// Returns the partitions of the next request. Its response must be handled before the next call.
    pub(crate) fn poll_request(&mut self) -> Option<Vec<(PartitionId, Vec<Acknowledgement>)>> {
        let mut request = Vec::new();
        for (partition, mut waiting) in core::mem::take(&mut self.waiting) {
            waiting.sort_by_key(|pending| pending.offset);
            let sent = self.sent.entry(partition).or_default();
            let mut ranges: Vec<Acknowledgement> = Vec::new();
            for pending in waiting {
                let Pending { offset, kind, .. } = pending;
                match ranges.last_mut() {
                    Some(range) if range.last == offset || sent.len() >= sent[0].batch_max => {
                        self.waiting.entry(partition).or_default().push(pending);
                        continue;
                    }
                    Some(range) if range.kind == kind && range.last.plus(1) == offset => range.last = offset,
                    _ => ranges.push(Acknowledgement { first: offset, last: offset, kind }),
                }
                sent.push(pending);
            }
            request.push((partition, ranges));
        }
        (!request.is_empty()).then_some(request)
    }

    /// Handles each partition's result, and passes final outcomes to `finish`. Returns whether to back off before the next request.
    pub(crate) fn handle_response(
        &mut self,
        now: Duration,
        result_of: impl Fn(PartitionId) -> Result<(), ClientError>,
        mut finish: impl FnMut(T, Result<(), ClientError>),
    ) -> bool {
        let mut backs_off = false;
        for (partition, sent) in core::mem::take(&mut self.sent) {
            let (result, half) = (result_of(partition), sent.len() / 2);
            let mut again = Vec::new();
            for pending in sent {
                match &result {
                    Err(ClientError::Queue {
                        code: QueueError::LockNotHeld | QueueError::InvalidRequest,
                        ..
                    }) if half > 0 => {
                        again.push(Pending { batch_max: half, ..pending });
                    }
                    Err(error) if error.may_pass() && now < pending.retry_until => {
                        backs_off = true;
                        again.push(pending);
                    }
                    _ => finish(pending.caller, result.clone()),
                }
            }
            if !again.is_empty() {
                // In front, so that the acknowledgements of one offset keep their order.
                self.waiting.entry(partition).or_default().splice(..0, again);
            }
        }
        backs_off
    }
}

#[cfg(test)]
mod tests {
    use super::AcknowledgeType::{Accept, Reject, Renew};
    use super::*;

    const LIMIT: Duration = Duration::from_secs(1);

    fn queued(all: impl IntoIterator<Item = (i64, AcknowledgeType)>) -> Acknowledgements<i64> {
        let mut queued = Acknowledgements::default();
        for (offset, kind) in all {
            queued.push((PartitionId::default(), Offset(offset), kind), LIMIT, offset);
        }
        queued
    }

    fn next(queued: &mut Acknowledgements<i64>) -> Option<Vec<(i64, i64, AcknowledgeType)>> {
        Some(queued.poll_request()?[0].1.iter().map(|it| (it.first.0, it.last.0, it.kind)).collect())
    }

    #[test]
    fn ranges_are_merged_and_retried_in_order_until_their_deadline() {
        let mut queued = queued([(2, Accept), (5, Renew), (1, Accept), (3, Reject), (5, Accept)]);
        let mut failed = Vec::new();
        for now in [Duration::ZERO, LIMIT] {
            assert_eq!(next(&mut queued).unwrap(), [(1, 2, Accept), (3, 3, Reject), (5, 5, Renew)]);
            let moved = |_| Err(ClientError::queue("mail", QueueError::NotLeader));
            assert_eq!(queued.handle_response(now, moved, |offset, _| failed.push(offset)), now < LIMIT);
        }
        assert_eq!((failed, next(&mut queued).unwrap()), (vec![1, 2, 3, 5], vec![(5, 5, Accept)]));
    }

    #[test]
    fn an_expired_lock_fails_only_its_own_acknowledgement() {
        let mut queued = queued((0..100).map(|offset| (offset, Accept)));
        let (mut outcomes, mut requests) = (Vec::new(), 0);
        while let Some(ranges) = next(&mut queued) {
            let is_held = !ranges.iter().any(|&(first, last, _)| (first..=last).contains(&41));
            let result = |_| is_held.then_some(()).ok_or(ClientError::queue("mail", QueueError::LockNotHeld));
            queued.handle_response(LIMIT, result, |offset, result| outcomes.push((offset, result.is_ok())));
            requests += 1;
        }
        assert_eq!(outcomes, (0..100).map(|offset| (offset, offset != 41)).collect::<Vec<_>>());
        assert!(requests < 20, "{requests}");
    }
}
