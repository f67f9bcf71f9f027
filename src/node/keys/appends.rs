//! Checks a batch's conditions immediately before the leader appends it, and indexes it immediately afterwards.

use ringmain_access::permissions::{Operation, Resource};
use ringmain_keys::{Mismatch, Placement};
use ringmain_shard::partition::Admission;
use ringmain_shard::reason::Reason;
use ringmain_shard::store::{Terms, Ticket, Until};
use ringmain_shard::time::Mono;
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::conditions::Conflict;
use ringmain_wire::ids::{Offset, PartitionId};

use super::Keys;
use super::held::Then;
use super::surveys::{misplaced_error, unreadable_error};
use crate::data::{PartError, RefusedRecord};
use crate::host::components::ShardState;
use crate::host::permissions::AclEvaluator;
use crate::host::requester::Requester;
use crate::host::requests::{Requests, Waiting, split_ticket};

/// What becomes of a batch.
pub(crate) enum Verdict {
    /// The store decides. If it appends the batch, then at this offset.
    Pass(Offset),
    Refused(PartError),
    /// Its ticket completes with a conflict, once the records that cause that are committed.
    Conflict,
}

impl Keys {
    /// Decides on the batch that has just been scanned.
    #[inline(never)]
    pub(crate) fn check(
        &mut self,
        now: Mono,
        state: &mut ShardState,
        requests: &Requests,
        id: PartitionId,
        (header, terms, ticket): (&BatchHeader, &Terms, Ticket),
    ) -> Verdict {
        let end = state.store.partition(id).map_or(Offset::ZERO, |log| log.end());
        // A delivery may exceed the limit, because it frees the memory of its schedules.
        let is_delivery = || matches!(requests.get(split_ticket(ticket).0), Some(Waiting::QueueAppend(_)));
        let excess = self.slots.bytes.checked_sub(self.slots.bytes_max);
        let is_full = excess.is_some_and(|excess| excess >= self.slots.bytes_max / 2 || !is_delivery());
        // The tombstone of a delivered schedule concerns only this partition's record.
        let is_own = || matches!(requests.get(split_ticket(ticket).0), Some(Waiting::Tombstones));
        let placement = match self.scan.has_key_conditions() && !is_own() {
            true => self.surveys.placement(state, id.topic),
            false => Placement::Right,
        };
        let Mismatch { position, cause, current } =
            match self.find_mismatch(state, id, header, terms, is_full, placement) {
                Ok(Some(mismatch)) => mismatch,
                Ok(None) => return Verdict::Pass(end),
                Err(error) => return Verdict::Refused(error),
            };
        self.conflicts += 1;
        let topic = state.catalog.topic_of(id).map_or("", |topic| &topic.name);
        let reason = Conflict { topic, cause: &cause, current: Some(current) }.to_string();
        let mut error = PartError::because(Reason::InvalidBatch, reason.clone());
        error.records.push(RefusedRecord { position, reason });
        self.held.hold(now, state, id, end, Then::Conflict(ticket, error));
        Verdict::Conflict
    }

    fn find_mismatch(
        &mut self,
        state: &ShardState,
        id: PartitionId,
        header: &BatchHeader,
        terms: &Terms,
        is_full: bool,
        placement: Placement,
    ) -> Result<Option<Mismatch>, PartError> {
        let scan = &self.scan;
        if !scan.has_conditions() && !is_full {
            return Ok(None);
        }
        let refuse = |reason, message: &str| Err(PartError::because(reason, message.to_owned()));
        if scan.has_conditions() && terms.until != Until::Committed {
            return refuse(Reason::InvalidBatch, "a record with a condition needs acks=all");
        }
        // A retry gets its original offset from the store, and not a conflict with itself.
        let log = state
            .store
            .partition(id)
            .filter(|log| matches!(log.admit(header, terms.newcomers), Admission::Append { .. }));
        let Some(log) = log else { return Ok(None) };
        let mismatch = scan.find_offset_mismatch(log.end());
        let Some((slot, _)) = self.slots.open(state, id).filter(|_| mismatch.is_none()) else {
            return Ok(mismatch);
        };
        if let Placement::Wrong(index) = placement {
            return refuse(
                Reason::InvalidBatch,
                &misplaced_error(&state.catalog, PartitionId::new(id.topic, index)),
            );
        }
        if let Placement::Unreadable(index) = placement
            && scan.expects_absent_key()
        {
            return refuse(
                Reason::InvalidBatch,
                &unreadable_error(&state.catalog, PartitionId::new(id.topic, index)),
            );
        }
        let lacks_memory = is_full && slot.index.has_new_keys(scan, header);
        let is_ready = slot.index.covers(log.end()) && placement != Placement::Unknown;
        if !is_ready && (lacks_memory || scan.has_key_conditions()) {
            let error = match &slot.load_error {
                Some(error) => refuse(Reason::InvalidBatch, error),
                None => refuse(Reason::OverBudget, super::lookups::LOADING),
            };
            self.slots.wake(id);
            return error;
        }
        match slot.index.find_mismatch(scan, header, log) {
            None if lacks_memory => refuse(
                Reason::InvalidBatch,
                "the key indexes of this partition's shard are full, and take no new key; delete keys, or raise --key-index-memory",
            ),
            mismatch => Ok(mismatch),
        }
    }

    /// Indexes what the store has appended from `base` on, if anything: the batch that has just been scanned, or without `header` a marker.
    #[inline(never)]
    pub(crate) fn handle_appended(
        &mut self,
        state: &ShardState,
        id: PartitionId,
        base: Offset,
        header: Option<&BatchHeader>,
    ) {
        let Some((slot, log)) = self.slots.open(state, id).filter(|(_, log)| log.end() > base) else {
            return;
        };
        slot.index.handle_appended(base, header.map(|header| (header, &self.scan)), log);
        if !slot.index.covers(log.end()) {
            self.slots.wake(id);
        }
        self.slots.handle_changed(id);
    }
}

/// Takes the current offset out of a conflict's message, unless the client may read the topic.
pub(crate) fn hide_current_offset(acls: AclEvaluator<'_>, from: &Requester, message: &mut String) {
    if let Some(conflict) = Conflict::parse(message)
        && !acls.grants(from, Operation::Read, Resource::topic(conflict.topic))
    {
        *message = Conflict { current: None, ..conflict }.to_string();
    }
}
