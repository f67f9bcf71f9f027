//! Uploads records again, on their leader: those whose objects the [check](crate::check) has found missing, and all for a full backup.

use core::ops::Range;
use std::collections::VecDeque;

use ringmain_service::port::Status;
use ringmain_service::rpc;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, TimestampMs};
use rkyv::{Archive, Deserialize, Serialize};

use crate::leader::{self, Led, Mode};
use crate::remote::{Error, Result};
use crate::service::Service;
use crate::{ownership, upload};

/// A partition's part of the controller's last request.
#[derive(Default)]
pub(crate) struct Repairs {
    number: Option<u64>,
    /// The start of the chain that lacks the records.
    chain: Option<TimestampMs>,
    ranges: VecDeque<Range<Offset>>,
    /// The chain cannot be repaired, and is to be replaced.
    drops_chain: bool,
    /// Some records are gone from the log, so only a new backup can be whole.
    needs_backup: bool,
    is_unreadable: bool,
    is_withheld: bool,
}

/// A leader's report on a repair.
#[derive(Clone, Debug, Archive, Serialize, Deserialize)]
pub(crate) struct Repairing {
    pub(crate) partition: PartitionId,
    pub(crate) epoch: LeaderEpoch,
    /// The number of offsets that are still to be uploaded.
    pub(crate) left: u64,
    pub(crate) needs_backup: bool,
    /// The leader has met damaged records.
    pub(crate) is_unreadable: bool,
    /// The store does not return the new object either.
    pub(crate) is_withheld: bool,
}

impl Repairs {
    pub(crate) fn is_due(&self) -> bool {
        self.drops_chain || !self.ranges.is_empty()
    }

    /// Ends the repair, because the store does not return what is uploaded.
    pub(crate) fn give_up(&mut self) {
        self.is_withheld = !core::mem::take(&mut self.ranges).is_empty() || self.is_withheld;
    }

    fn plan(led: &Led, number: u64, is_full: bool, request: &rpc::Repair) -> Self {
        let Status { log_start, closed_end, .. } = led.status.get();
        let mut ranges: VecDeque<Range<Offset>> =
            request.ranges.iter().map(|&(start, end)| start..end).collect();
        let chain = led.chain.get().map(|(chain, _)| chain.started);
        let is_current = request.chain == chain && chain.is_some() == (led.mode == Mode::Compacted);
        // A new chain would skip these records again.
        let is_skipped = |range: &Range<Offset>| led.unreadable.borrow().contains(range);
        let is_unreadable = ranges.iter().any(is_skipped);
        // Compacted records must not be mixed into a chain that has their predecessors.
        ranges.retain(|range| chain.is_none() || range.start >= closed_end || !is_skipped(range));
        let drops_chain =
            is_current && chain.is_some() && (is_full || ranges.iter().any(|it| it.start < closed_end));
        let is_deleted = !led.mode.has_tier() && ranges.iter().any(|range| range.start < log_start);
        if drops_chain || !is_current {
            ranges.clear();
        }
        Self {
            number: Some(number),
            chain,
            ranges,
            drops_chain,
            needs_backup: drops_chain || !is_current || is_deleted,
            is_unreadable,
            is_withheld: false,
        }
    }
}

/// Handles a controller's request, and reports on those of its partitions that this node leads.
pub(crate) async fn handle_request(service: &Service, request: rpc::Repairs) -> Vec<Repairing> {
    if service.tier().is_err() {
        return Vec::new();
    }
    leader::extend_lease(service);
    let partitions: SortedMap<PartitionId, &rpc::Repair> =
        request.partitions.iter().map(|it| (it.partition, it)).collect();
    let report = |led: &Led| {
        let (Status { partition, epoch, .. }, mut repairs) = (led.status.get(), led.repairs.borrow_mut());
        if repairs.number != Some(request.number) {
            *repairs = Repairs::plan(led, request.number, request.is_full, partitions[&partition]);
            service.leaders.wake.notify();
        }
        let left =
            repairs.ranges.iter().map(|range| range.end.get().abs_diff(range.start.get())).sum::<u64>();
        let Repairs { needs_backup, is_unreadable, is_withheld, drops_chain, .. } = *repairs;
        Repairing {
            partition,
            epoch,
            left: left + u64::from(drops_chain),
            needs_backup,
            is_unreadable,
            is_withheld,
        }
    };
    let all = leader::refresh(service, &partitions.keys().copied().collect::<Vec<_>>()).await;
    all.iter().map(|led| report(led)).collect()
}

/// Does the next piece of a partition's repair, if there is one. Returns whether it has made progress.
pub(crate) async fn work_on(service: &Service, led: &Led, bytes_max: usize) -> Result<bool> {
    if core::mem::take(&mut led.repairs.borrow_mut().drops_chain) {
        led.drop_chain();
        return Ok(true);
    }
    let Some(range) = led.repairs.borrow().ranges.front().cloned() else { return Ok(false) };
    let status @ Status { partition, epoch, log_start, stable_end, closed_end, .. } = led.status.get();
    let from = range.start.max(log_start);
    // An earlier cut accepts the object only if that has no records from a later epoch than the cut's.
    let epochs = service.epochs(partition, epoch).await?;
    let next_epoch = epochs.rows().iter().map(|&(_, start)| start).find(|&start| start > from);
    let offsets = from..next_epoch.unwrap_or(range.end).min(range.end).min(stable_end);
    let chain = led.chain.get().map(|(chain, _)| chain.started);
    let is_replaced = chain != led.repairs.borrow().chain || chain.is_some() && from < closed_end;
    let mut end = range.end;
    if !offsets.is_empty() && !is_replaced {
        let token = ownership::upload_token(service, led.claims_before).await?;
        match upload::read(service, status, offsets.clone(), Vec::new(), bytes_max).await {
            Err(Error::Damaged(_)) => {
                end = upload::next_readable(service, status, offsets).await?;
                led.repairs.borrow_mut().is_unreadable = true;
                // A tiered partition then keeps these records on its disk.
                if !led.unreadable.borrow().iter().any(|known| known.contains(&from)) {
                    led.unreadable.borrow_mut().push(from..end);
                }
            }
            chunks => {
                let Some(name) = upload::store(service, led, chunks?, token).await? else { return Ok(false) };
                end = name.offsets.end;
                let mut unreadable = led.unreadable.borrow_mut();
                unreadable
                    .iter_mut()
                    .filter(|it| name.offsets.contains(&it.start))
                    .for_each(|it| it.start = end);
                unreadable.retain(|offsets| !offsets.is_empty());
            }
        }
    }
    let mut repairs = led.repairs.borrow_mut();
    // Another request may have arrived meanwhile.
    if repairs.ranges.front() == Some(&range) {
        repairs.ranges[0].start = end;
        repairs.ranges.retain(|range| !range.is_empty());
        repairs.needs_backup |= is_replaced;
    }
    Ok(true)
}
