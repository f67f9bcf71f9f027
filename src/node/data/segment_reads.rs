//! Starts segment reads for fetches, and routes completed reads to the requests that wait for them.

use bytes::Bytes;
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::with_records;
use ringmain_shard::store::{Found, Read, ReadCompletion, Store};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::Offset;

use super::FetchPart;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::requests::{FetchReading, LocalFetch, Waiting, split_ticket, ticket};

/// The minimum memory reserved for a read, which returns a whole batch however little is requested.
const READ_RESERVATION_BYTES_MIN: usize = 1024 * 1024;

/// A part of a fetch whose read found only batches without records.
struct Gap {
    number: RequestNumber,
    position: usize,
    /// The part, advanced past those batches.
    part: FetchPart,
    batches: Bytes,
    room: usize,
}

impl FetchReading {
    /// Returns the borrowable memory to reserve until the size of the result is known.
    fn reservation_bytes(&self) -> usize {
        self.here.bytes_max.max(READ_RESERVATION_BYTES_MIN)
    }
}

impl ShardHost {
    /// Reads the given parts of a sub-fetch from segments, dividing `room` bytes among them.
    pub(crate) fn read_segments(
        &mut self,
        here: LocalFetch,
        indexes: &[usize],
        room: usize,
        effects: &mut Effects<Mail>,
    ) {
        let room = room / indexes.len();
        let wanted: Vec<(usize, FetchPart)> =
            indexes.iter().map(|&index| (index, here.parts[index].1)).collect();
        let discarded_aborts =
            wanted.iter().map(|(index, part)| (*index, last_forgotten(&self.state.store, part))).collect();
        let reading = FetchReading { here, found: SortedMap::new(), discarded_aborts, missing: 0, room };
        self.data.lending.acquire(reading.reservation_bytes());
        let number = self.requests.insert(Waiting::FetchReading(Box::new(reading)));
        for (index, part) in wanted {
            self.read_segment_for(number, index, part, room, effects);
        }
        // If no read was started, no completion will follow.
        if let Some(reading) = self.take_read(number) {
            self.deliver_sub_fetch(&reading.here, &reading.found, effects);
        }
    }

    fn read_segment_for(
        &mut self,
        number: RequestNumber,
        index: usize,
        part: FetchPart,
        room: usize,
        effects: &mut Effects<Mail>,
    ) {
        let bytes_max = room.min(part.bytes_max as usize);
        let FetchPart { partition, offset, .. } = part;
        let started =
            self.state.store.read_segment(ticket(number, index), partition, offset, bytes_max, effects);
        if let Some(Waiting::FetchReading(reading)) = self.requests.get_mut(number) {
            match started {
                Ok(()) => reading.missing += 1,
                Err(code) => drop(reading.found.insert(index, Err(code))),
            }
        }
    }

    /// Handles a completed segment read.
    pub(crate) fn handle_segment_read(
        &mut self,
        now: Mono,
        read: ReadCompletion,
        effects: &mut Effects<Mail>,
    ) {
        let ReadCompletion { ticket, base, result } = read;
        let (number, position) = split_ticket(ticket);
        match self.requests.get_mut(number) {
            Some(Waiting::FetchReading(reading)) => {
                reading.missing -= 1;
                let part = &mut reading.here.parts[position].1;
                match result {
                    Ok(Found::Batches(batches)) => {
                        let (shown, end) = with_records(batches.clone(), part.offset);
                        if shown.is_empty() && end > part.offset {
                            part.offset = end;
                            let gap = Gap { number, position, part: *part, batches, room: reading.room };
                            self.read_after_gap(gap, effects);
                        } else {
                            reading.found.insert(position, Ok(shown));
                        }
                    }
                    // The offset is validated again before the response is sent.
                    Ok(Found::Moved) => drop(reading.found.insert(position, Ok(Bytes::new()))),
                    Ok(other) => unreachable!("wanted batches and found {other:?}"),
                    Err(code) => drop(reading.found.insert(position, Err(code))),
                }
                self.finish_fetch_reading(now, number, effects);
            }
            Some(Waiting::TimeSearch(_)) => self.handle_time_found(number, base, result, effects),
            Some(Waiting::UploadRead(_)) => crate::services::handle_read(self, number, result),
            Some(Waiting::Truncation { .. }) => self.handle_batch_found(number, result, effects),
            Some(&mut Waiting::GroupsRead(partition)) => {
                self.requests.remove(number);
                self.groups.handle_groups_read(partition, result);
            }
            Some(Waiting::ForTransaction(_)) => self.handle_read_for_transaction(number, result),
            other => unreachable!("a read ended that nobody waits for: {other:?}"),
        }
    }

    /// Continues a part of a fetch after a range in which compaction left no records.
    fn read_after_gap(&mut self, gap: Gap, effects: &mut Effects<Mail>) {
        let Gap { number, position, part, batches, room } = gap;
        if self.state.is_only_in_segment(&part) {
            return self.read_segment_for(number, position, part, room, effects);
        }
        let is_at_end = self.state.readable(&part).is_ok_and(|partition| part.bytes_in(partition, 1) == 0);
        // Native clients advance past such batches and so learn that they are at the end. Kafka clients would fetch again, or reread what
        // they had.
        if is_at_end
            && !part.from_leader
            && let Some(Waiting::FetchReading(reading)) = self.requests.get_mut(number)
        {
            reading.found.insert(position, Ok(batches));
        }
    }

    fn finish_fetch_reading(&mut self, now: Mono, number: RequestNumber, effects: &mut Effects<Mail>) {
        let Some(FetchReading { here, found, .. }) = self.take_read(number) else { return };
        if !found.is_empty() {
            self.deliver_sub_fetch(&here, &found, effects);
        } else if here.is_wait_cancelled() {
            self.serve_without_waiting(here, effects);
        } else {
            // The records after the gaps are in memory or not yet written.
            self.fetch_local(now, here, effects);
        }
    }

    /// Removes and returns a sub-fetch if all its reads have completed.
    fn take_read(&mut self, number: RequestNumber) -> Option<FetchReading> {
        let is_over = matches!(self.requests.get_mut(number), Some(Waiting::FetchReading(reading)) if reading.missing == 0);
        let Some(Waiting::FetchReading(mut reading)) =
            is_over.then(|| self.requests.remove(number)).flatten()
        else {
            return None;
        };
        self.data.lending.give_back(reading.reservation_bytes());
        for (position, discarded_aborts) in &reading.discarded_aborts {
            // The result may contain records that are no longer known to be aborted. Drop it; the reader fetches again.
            if last_forgotten(&self.state.store, &reading.here.parts[*position].1) != *discarded_aborts
                && let Some(Ok(batches)) = reading.found.get_mut(position)
            {
                batches.clear();
            }
        }
        Some(*reading)
    }
}

impl ShardState {
    /// Whether the next records for a part of a fetch are only in a segment.
    pub(crate) fn is_only_in_segment(&self, part: &FetchPart) -> bool {
        self.readable(part).is_ok_and(|partition| part.offset < partition.end_for(part.isolation))
            && self.store.read(part.partition, part.offset, 0, false, &mut Vec::new()) == Ok(Read::InSegment)
    }
}

fn last_forgotten(store: &Store, part: &FetchPart) -> Option<Offset> {
    store.partition(part.partition)?.transactions().last_forgotten()
}
