//! Logs what boot found in the data directory.

use ringmain_wire::plural::{agreeing, counted};
use tracing::{info, warn};

use crate::boot::BootReport;

/// The most commit groups of a log that can be in flight when a broker exits: the maximum of `storage.groups_in_flight`.
const GROUPS_IN_FLIGHT_MAX: u32 = 64;

pub(super) fn log_report(report: &BootReport) {
    if report.is_new {
        info!("the data directory is new");
    }
    for (log, cut) in &report.cuts {
        if cut.groups_complete + cut.groups_damaged == 0 {
            info!(
                generation = log.generation,
                shard = log.log,
                file = cut.file,
                position = cut.position,
                "the log ends here; the {} after it {} from an unfinished write or an earlier use of the file",
                counted(cut.blocks_unknown, "block"),
                agreeing(cut.blocks_unknown, "is", "are")
            );
            continue;
        }
        let groups = cut.groups_complete + cut.groups_damaged;
        if groups <= GROUPS_IN_FLIGHT_MAX {
            // A group in flight is not acknowledged until all groups before it are durable.
            info!(
                generation = log.generation,
                shard = log.log,
                file = cut.file,
                position = cut.position,
                "the log ends here; the {} after it {} being written when the broker ended, and not acknowledged unless the \
                 disk loses what it has confirmed, or flush.messages or flush.ms let records be acknowledged sooner",
                counted(groups, "group"),
                agreeing(groups, "was", "were")
            );
            continue;
        }
        warn!(
            generation = log.generation,
            shard = log.log,
            file = cut.file,
            position = cut.position,
            "removed {} from the end of the log, which may have been acknowledged; damaged groups: {}, blocks that were not \
             recognised: {}",
            counted(groups, "group"),
            cut.groups_damaged,
            cut.blocks_unknown
        );
    }
    for (log, rot) in &report.rot {
        let groups = if rot.first == rot.last {
            format!("log group {} was durable and is", rot.first)
        } else {
            format!("log groups {} to {} were durable and are", rot.first, rot.last)
        };
        tracing::error!(
            generation = log.generation,
            shard = log.log,
            file = rot.file,
            position = rot.position,
            "{groups} damaged: {}",
            report.describe(&rot.lost)
        );
    }
    for (log, mended) in &report.mended {
        warn!(
            generation = log.generation,
            shard = log.log,
            file = mended.file,
            position = mended.position,
            "the header of log group {} was damaged in one bit, which is put right: nothing is lost",
            mended.sequence
        );
    }
    for path in &report.segments_missing {
        let partition = report.owner_of(path);
        tracing::error!(%partition, path, "a segment is missing: its partition opens read-only");
    }
    info!(groups = report.groups, "replayed");
}
