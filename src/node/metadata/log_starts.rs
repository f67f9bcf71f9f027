//! Reports to the controller [where the partitions begin](ringmain_metadata::log_starts) that this shard leads.

use core::time::Duration;

use ringmain_access::internal_topics::{OFFSETS_TOPIC, is_internal};
use ringmain_metadata::catalog::Topic;
use ringmain_metadata::controller::Command;
use ringmain_metadata::log_starts::{LogStart, STARTS_MAX};
use ringmain_shard::effect::Effects;
use ringmain_shard::partition::Partition;
use ringmain_shard::time::Mono;
use ringmain_tier::shard::{awaits_resume, awaits_start};
use ringmain_wire::ids::{Offset, PartitionId, ShardId};

use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::host::peers::RequestKind;
use crate::host::requests::Waiting;

/// How often a shard that is awake anyway compares all starts with the catalog. That makes up for a failed report, also of a former leader.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The state of one shard's reports.
#[derive(Debug, Default)]
pub(crate) struct StartReports {
    /// The store's count of moved log starts at the last check.
    moves_seen: u64,
    check_at: Mono,
    is_pending: bool,
}

impl StartReports {
    /// Has the next poll compare the starts.
    pub(super) const fn check_soon(&mut self) {
        self.check_at = Mono(0);
    }

    /// Handles the decision on a report. More may have been left over.
    pub(super) const fn handle_decided(&mut self, is_logged: bool) {
        self.is_pending = false;
        if is_logged {
            self.check_soon();
        }
    }
}

/// Returns an immediate deadline if a log start has moved since the last check.
pub(crate) fn deadline(host: &ShardHost) -> Option<Mono> {
    let reports = &host.metadata_work.start_reports;
    (!reports.is_pending && reports.moves_seen != host.state.store.counters().log_starts_moved)
        .then_some(Mono(0))
}

/// Reports the starts that the catalog lacks.
pub(crate) fn poll(host: &mut ShardHost, now: Mono, effects: &mut Effects<Mail>) {
    let has_moved = deadline(host).is_some();
    let (state, reports) = (&host.state, &mut host.metadata_work.start_reports);
    if reports.is_pending || !has_moved && now < reports.check_at {
        return;
    }
    reports.moves_seen = state.store.counters().log_starts_moved;
    let has_room =
        state.identity.shard == ShardId(0) || host.peers.has_room(ShardId(0), RequestKind::Request);
    if !(are_reported(state) && host.life.is_serving() && has_room) {
        return reports.check_soon();
    }
    reports.check_at = now + CHECK_INTERVAL;
    let starts = state.store.partitions().filter_map(|partition| unreported(state, partition));
    let starts = Vec::from_iter(starts.take(STARTS_MAX));
    for &(id, start) in &starts {
        let has_letters = state.catalog.topic_of(id).is_some_and(Topic::accepts_dead_letters);
        if has_letters && start.offset > state.catalog.log_start(id).offset {
            tracing::warn!(
                "the dead letters of {} below offset {} are deleted; `ringmain group redrive GROUP --dry-run` counts those that were not redriven",
                state.catalog.name_of(id),
                start.offset
            );
        }
    }
    if !starts.is_empty() {
        reports.is_pending = true;
        let number = host.requests.insert(Waiting::LogStarts);
        host.send_command(number, Command::LogStarts(starts), effects);
    }
}

/// Returns whether the deletion of the record at `offset` is about to be reported.
pub(crate) fn awaits_report(state: &ShardState, partition: &Partition, offset: Offset) -> bool {
    state.catalog.log_start(partition.id()).offset <= offset
        && are_reported(state)
        && unreported(state, partition).is_some()
}

/// Returns whether the shard reports starts now.
fn are_reported(state: &ShardState) -> bool {
    state.catalog.is_upgrade_final()
        && state.catalog.by_name(OFFSETS_TOPIC).is_some()
        && state.store.is_ready()
        && !state.may_lack_topics()
}

/// Returns the start of a partition that is led here, if the catalog has another.
fn unreported(state: &ShardState, partition: &Partition) -> Option<(PartitionId, LogStart)> {
    // The entry need not be durable: coordinators should know of a deletion no later than consumers do.
    let (catalog, id, local) = (&state.catalog, partition.id(), partition.log_start_logged());
    if !partition.is_leading() || local == Offset::ZERO && !catalog.has_log_starts() {
        return None;
    }
    let offset = catalog.storage().start(id, local);
    let is_unreported = offset != catalog.log_start(id).offset
        && catalog.visible_topic_of(id).is_some_and(|topic| !is_internal(&topic.name))
        && !awaits_start(state.tier_port(), catalog, id)
        && !awaits_resume(state.tier_port(), catalog, partition);
    is_unreported.then(|| (id, LogStart { offset, records_end: partition.records_end_before(offset) }))
}
