//! Applies the minimum and maximum size of a fetch whose partitions belong to several shards.

use ringmain_shard::event::ConnectionId;
use ringmain_wire::batch::Batches;
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::ShardId;

use super::FetchedPart;
use super::fetch_messages::FetchMail;
use crate::host::ShardHost;
use crate::host::connection::Segment;

/// Sums the bytes that the sub-fetches have reported, until they reach the client's minimum.
///
/// A sub-fetch reports each time it has one more step of bytes. The step shrinks as less is missing, so that the last byte is noticed
/// immediately, while a sub-fetch reports at most a few times per halving of the missing bytes.
#[derive(Debug)]
pub(crate) struct FetchProgress {
    wanted_bytes: usize,
    reported_bytes: SortedMap<ShardId, usize>,
    sub_fetches: usize,
    step_bytes: usize,
}

/// The action that follows from a sub-fetch's progress report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProgressAction {
    /// The minimum may not have been reached yet.
    Wait,
    /// Keep waiting, and have all sub-fetches report in steps of this size from now on.
    ReduceStep(usize),
    /// The client's minimum has been reached.
    Enough,
}

/// Tracks the progress that a waiting sub-fetch has reported.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProgressReporter {
    reported_bytes: usize,
    step_bytes: usize,
}

impl FetchProgress {
    /// Creates a tally for `sub_fetches` sub-fetches, of which there are at least two.
    pub(crate) fn new(wanted_bytes: usize, sub_fetches: usize) -> Self {
        let step_bytes = step(wanted_bytes, sub_fetches);
        Self { wanted_bytes, reported_bytes: SortedMap::new(), sub_fetches, step_bytes }
    }

    /// Returns the step in which sub-fetches are to report.
    pub(crate) fn step_bytes(&self) -> usize {
        self.step_bytes
    }

    /// Records that a sub-fetch has `bytes` available in total.
    pub(crate) fn handle_report(&mut self, shard: ShardId, bytes: usize) -> ProgressAction {
        self.reported_bytes.insert(shard, bytes);
        let reported: usize = self.reported_bytes.values().sum();
        if reported >= self.wanted_bytes {
            return ProgressAction::Enough;
        }
        let unreported_max = self.sub_fetches * (self.step_bytes - 1);
        if reported + unreported_max < self.wanted_bytes {
            return ProgressAction::Wait;
        }
        self.step_bytes = step(self.wanted_bytes - reported, self.sub_fetches);
        ProgressAction::ReduceStep(self.step_bytes)
    }
}

/// Returns a step so small that the unreported bytes of all sub-fetches add up to less than the missing bytes.
fn step(missing_bytes: usize, sub_fetches: usize) -> usize {
    (missing_bytes / (2 * sub_fetches)).max(1)
}

impl ProgressReporter {
    /// Creates a tracker that reports in steps of `step_bytes`.
    pub(crate) fn with_step(step_bytes: usize) -> Self {
        Self { reported_bytes: 0, step_bytes }
    }

    /// Reduces the step.
    pub(crate) fn set_step(&mut self, step_bytes: usize) {
        self.step_bytes = step_bytes;
    }

    /// Returns whether a total of `bytes` is to be reported, and records it as reported if so.
    pub(crate) fn is_due(&mut self, bytes: usize) -> bool {
        let is_due = bytes >= self.reported_bytes + self.step_bytes;
        if is_due {
            self.reported_bytes = bytes;
        }
        is_due
    }
}

impl ShardHost {
    /// Trims the gathered sub-fetches to `bytes_max` and releases the excess.
    pub(super) fn trim_to_limit(
        &mut self,
        id: ConnectionId,
        parts: &mut [(FetchedPart, Vec<Segment>)],
        bytes_max: usize,
    ) {
        let order =
            self.clients.connections.get(&id).into_iter().flat_map(|client| client.fetch_order.indexes());
        let left_out = drop_excess(parts, order, bytes_max);
        if left_out.is_empty() {
            return;
        }
        let kept = parts.iter().flat_map(|(_, segments)| segments);
        let in_response: SortedSet<ShardId> = kept.filter_map(|segment| segment.owner).collect();
        let mut over = Vec::new();
        for Segment { bytes, owner } in left_out {
            match owner.filter(|owner| in_response.contains(owner)) {
                Some(owner) if owner == self.state.identity.shard => self.data.lending.give_back(bytes.len()),
                // The sub-fetch on that shard completes only when the response has been sent.
                Some(owner) => {
                    self.peers.fetch_outbox.push(owner, FetchMail::Release { segments: vec![bytes] });
                }
                None => over.push((owner, bytes)),
            }
        }
        self.release(over.into_iter());
    }
}

/// Removes the batches beyond `bytes_max`. Parts that come first in `order` keep theirs, and the first batch always stays (KIP-74).
fn drop_excess(
    parts: &mut [(FetchedPart, Vec<Segment>)],
    order: impl Iterator<Item = u32>,
    bytes_max: usize,
) -> Vec<Segment> {
    let mut left_out = Vec::new();
    if parts.iter().map(|(part, _)| part.bytes).sum::<usize>() <= bytes_max {
        return left_out;
    }
    let mut total = 0;
    for index in order {
        let (part, segments) = &mut parts[index as usize];
        part.bytes = 0;
        let mut is_cut = false;
        for mut segment in core::mem::take(segments) {
            let budget = if is_cut { 0 } else { bytes_max.saturating_sub(total) };
            let rest = segment.bytes.split_off(whole_batches(&segment.bytes, budget, total == 0));
            is_cut |= !rest.is_empty();
            total += segment.bytes.len();
            part.bytes += segment.bytes.len();
            if !rest.is_empty() {
                left_out.push(Segment { bytes: rest, ..segment });
            }
            if !segment.bytes.is_empty() {
                segments.push(segment);
            }
        }
    }
    left_out
}

/// Returns the size of the leading whole batches that fit in `budget`, always including the first if `one_at_least`.
fn whole_batches(batches: &[u8], budget: usize, one_at_least: bool) -> usize {
    if batches.len() <= budget {
        return batches.len();
    }
    let mut bytes = 0;
    for (_, batch) in Batches::new(batches).map_while(Result::ok) {
        let is_given = one_at_least && bytes == 0;
        if bytes + batch.len() > budget && !is_given {
            break;
        }
        bytes += batch.len();
    }
    bytes
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ringmain_wire::batch::{BatchBuilder, Codec};
    use ringmain_wire::ids::TimestampMs;

    use super::*;

    #[test]
    fn the_last_byte_is_noticed_at_once_and_few_are_reported() {
        let (sub_fetches, wanted) = (32, 4 << 20);
        for grown in [1_usize, 100, 7_919, 1 << 20] {
            let mut tally = FetchProgress::new(wanted, sub_fetches);
            let mut tellings = vec![ProgressReporter::with_step(tally.step_bytes()); sub_fetches];
            let (mut there, mut reported) = (vec![0; sub_fetches], 0);
            'growing: for index in (0..).map(|turn: usize| turn * turn % sub_fetches) {
                let before: usize = there.iter().sum();
                assert!(before < wanted, "by {grown}: it was all there before");
                there[index] += grown;
                let mut due = vec![index];
                while let Some(index) = due.pop() {
                    if !tellings[index].is_due(there[index]) {
                        continue;
                    }
                    reported += 1;
                    match tally.handle_report(ShardId(u16::try_from(index).unwrap()), there[index]) {
                        ProgressAction::Wait => {}
                        ProgressAction::Enough => {
                            assert!(there.iter().sum::<usize>() >= wanted, "by {grown}: too early");
                            break 'growing;
                        }
                        ProgressAction::ReduceStep(step_bytes) => {
                            tellings.iter_mut().for_each(|reporter| reporter.set_step(step_bytes));
                            due = (0..sub_fetches).collect();
                        }
                    }
                }
            }
            assert!(reported <= 4 * sub_fetches * 22, "by {grown}: {reported} times");
        }
    }

    fn batch(value: &[u8]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(0), None, Some(value), &[]);
        builder.finish().unwrap().to_vec()
    }

    #[test]
    fn an_answer_is_as_large_as_its_client_takes_it_and_one_batch_comes_in_any_case() {
        let one = batch(b"tea");
        let size = one.len();
        let part = |shard, batches: usize| {
            let bytes = Bytes::from(one.repeat(batches));
            let part = FetchedPart { bytes: bytes.len(), ..FetchedPart::PENDING };
            (part, vec![Segment { bytes, owner: Some(ShardId(shard)) }])
        };
        let kept = |bytes_max| {
            let mut parts = [part(0, 2), (FetchedPart::PENDING, Vec::new()), part(1, 3), part(0, 1)];
            let left_out = drop_excess(&mut parts, 0..4, bytes_max);
            let left_out: usize = left_out.iter().map(|segment| segment.bytes.len()).sum();
            for (part, segments) in &parts {
                assert_eq!(part.bytes, segments.iter().map(|segment| segment.bytes.len()).sum::<usize>());
            }
            let kept = parts.map(|(part, _)| part.bytes / size);
            assert_eq!(kept.iter().sum::<usize>() * size + left_out, 6 * size);
            kept
        };
        assert_eq!(kept(6 * size), [2, 0, 3, 1]);
        assert_eq!(kept(6 * size - 1), [2, 0, 3, 0]);
        assert_eq!(kept(4 * size), [2, 0, 2, 0]);
        assert_eq!(kept(2 * size + 5), [2, 0, 0, 0]);
        assert_eq!(kept(0), [1, 0, 0, 0]);
    }
}
