//! Tracks the progress of partition moves. Only leaders know it: they report to the controller immediately when it has to act, and to every
//! node once a second, so that operators can query any node.

use core::time::Duration;
use std::collections::VecDeque;

use ringmain_metadata::catalog::Catalog;
use ringmain_peer::{Kind, PeerFrame, encode};
use ringmain_shard::replica::moves::{MoveStatus, Stage};
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::native::frame;
use ringmain_wire::peer::{MoveReport, Moves};

use super::GrowthMail;
use crate::host::ShardHost;
use crate::host::components::ShardState;

/// Maximum number of reports per frame.
const REPORTS_MAX: usize = 4_096;
/// A report expires unless a leader repeats it within this time.
const REPORT_TTL: Duration = Duration::from_secs(5);
/// The window over which the rate of progress is measured.
const RATE_WINDOW: Duration = Duration::from_secs(10);
/// The minimum time span for a measurement.
const RATE_WINDOW_MIN: Duration = Duration::from_secs(2);

/// The progress reports that a node has received.
#[derive(Debug, Default)]
pub(super) struct MoveProgress {
    reports: SortedMap<PartitionId, (Mono, MoveReport)>,
    /// The total decrease in remaining bytes since startup.
    bytes_progressed: i64,
    /// Samples of `bytes_progressed` since there have been bytes left to move.
    history: VecDeque<(Mono, i64)>,
}

impl MoveProgress {
    /// Records reports from leaders.
    pub(super) fn hear(&mut self, now: Mono, reports: Vec<MoveReport>) {
        for mut report in reports {
            let before = self.of(report.partition).filter(|before| before.serial == report.serial);
            if before.is_some_and(|before| before.epoch > report.epoch) {
                continue;
            }
            let left = before.and_then(|before| before.bytes_left);
            if let Some((before, left)) = left.zip(report.bytes_left) {
                self.bytes_progressed = self
                    .bytes_progressed
                    .saturating_add(before.cast_signed().saturating_sub(left.cast_signed()));
            }
            report.bytes_left = report.bytes_left.or(left);
            self.reports.insert(report.partition, (now, report));
        }
    }

    /// Drops the reports that have expired or whose moves have ended, and samples the progress.
    pub(super) fn expire_and_sample(&mut self, now: Mono, catalog: &Catalog) {
        self.reports.retain(|&id, (heard, report)| {
            let is_of_now = catalog.placed(id).is_some_and(|placed| {
                placed.serial() <= report.serial && (placed.is_moving() || !report.is_done)
            });
            is_of_now && now.since(*heard) < REPORT_TTL
        });
        self.record_progress(now);
    }

    fn record_progress(&mut self, now: Mono) {
        if self.bytes_left() == 0 {
            return self.history.clear();
        }
        self.history.push_back((now, self.bytes_progressed));
        while self.history.get(1).is_some_and(|&(at, _)| now.since(at) >= RATE_WINDOW) {
            self.history.pop_front();
        }
    }

    pub(super) fn of(&self, id: PartitionId) -> Option<&MoveReport> {
        self.reports.get(&id).map(|(_, report)| report)
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = &MoveReport> {
        self.reports.values().map(|(_, report)| report)
    }

    /// Returns the bytes that new replicas still lack, as far as reported.
    pub(super) fn bytes_left(&self) -> u64 {
        self.reports().filter_map(|report| report.bytes_left).fold(0, u64::saturating_add)
    }

    /// Returns the recent decrease in remaining bytes per second, and whether it was measured over the full window.
    fn evaluated(&self) -> Option<(i64, bool)> {
        let (&(from, before), &(until, bytes_progressed)) = (self.history.front()?, self.history.back()?);
        let span = Some(until.since(from)).filter(|span| *span >= RATE_WINDOW_MIN)?;
        let per_second =
            (i128::from(bytes_progressed) - i128::from(before)) * 1_000 / span.as_millis().cast_signed();
        Some((i64::try_from(per_second).unwrap_or(0), span >= RATE_WINDOW))
    }

    /// Returns the recent decrease in remaining bytes per second.
    pub(super) fn gain(&self) -> Option<i64> {
        self.evaluated().map(|(gain, _)| gain)
    }

    /// Whether new records have arrived faster than they were copied over the full window, although all nodes are available.
    pub(super) fn is_falling_behind(&self) -> bool {
        self.evaluated().is_some_and(|(gain, is_long)| is_long && gain < 0)
            && self.reports().all(|report| report.waits_for.is_empty())
    }
}

impl ShardHost {
    /// Reports the moves that this shard leads: those that need the controller, or all if `default_value`.
    pub(super) fn report_moves(&mut self, default_value: bool) {
        let Some(cluster) = &self.state.cluster else { return };
        let report = |MoveStatus { partition, serial, epoch, stage, waits_for }| {
            let counted = self.state.store.partition(partition).filter(|_| default_value);
            let bytes_left = counted.map(|partition| cluster.replicas.bytes_to_move(partition));
            let (needs_permit, is_done) = (stage == Stage::NeedsPermit, stage == Stage::Done);
            MoveReport { partition, serial, epoch, needs_permit, is_done, bytes_left, waits_for }
        };
        let reported = cluster
            .replicas
            .moves(&self.state.store)
            .filter(|status| default_value || status.stage != Stage::Working);
        let reports: Vec<MoveReport> = reported.map(report).collect();
        if reports.is_empty() {
            return;
        }
        let (now, controller) = (cluster.now, cluster.leaders.of(PartitionId::METADATA));
        let mut peers = self.state.first_shards();
        peers.retain(|peer| default_value || Some(peer.node) == controller);
        let Some(links) = &mut self.state.links else { return };
        for some in reports.chunks(REPORTS_MAX) {
            let frame = encode(Kind::Moves, &Moves { reports: some.to_vec() }, []);
            for &peer in &peers {
                // If this is lost, the next check resends it.
                let _ = links.send(peer, frame.clone());
            }
        }
        if self.state.identity.shard == ShardId(0) {
            self.state.growth.progress.hear(now, reports);
        } else {
            self.send_growth_mail(ShardId(0), GrowthMail::Moves(reports));
        }
    }
}

impl ShardState {
    /// On shard 0: handles the move reports of another node's shard.
    pub(in crate::cluster) fn handle_moves(&mut self, now: Mono, frame: &PeerFrame<'_>) {
        if let Ok(Moves { reports }) = frame::decode(frame.body) {
            self.growth.progress.hear(now, reports);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the progress after a leader has reported the remaining amounts `left`, one per second.
    fn heard(left: impl Iterator<Item = u64>) -> MoveProgress {
        let mut progress = MoveProgress::default();
        for (second, left) in (1..).zip(left) {
            let now = Mono(0) + Duration::from_secs(second);
            progress.hear(now, vec![MoveReport { bytes_left: Some(left), ..MoveReport::default() }]);
            progress.record_progress(now);
        }
        progress
    }

    #[test]
    fn a_move_that_falls_behind_for_long_never_ends() {
        let gaining = heard((0..20).map(|second| 9_000 - 100 * second));
        assert_eq!((gaining.gain(), gaining.is_falling_behind()), (Some(100), false));
        let losing = |seconds| heard((0..seconds).map(|second| 9_000 + 30 * second));
        assert_eq!(
            (losing(2).gain(), losing(5).is_falling_behind()),
            (None, false),
            "it is too early to tell"
        );
        assert_eq!((losing(20).gain(), losing(20).is_falling_behind()), (Some(-30), true));
    }
}
