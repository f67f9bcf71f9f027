//! Handles partition files that disappear at run time, or that obstruct new ones. A partition that lost files stays readable but accepts no
//! appends, as it would after a restart.

use ringmain_wal::names::partition_directory;
use ringmain_wire::ids::PartitionId;

use super::Running;
use super::job::SegmentFlushJob;
use crate::effect::Effects;
use crate::event::FileError;
use crate::store::{Store, resident};

impl Store {
    /// Handles a job whose open segment is unreadable or missing: its batches go into a new segment.
    pub(super) fn retry_in_new_segment<M>(
        &mut self,
        index: usize,
        is_stale: bool,
        error: FileError,
        effects: &mut Effects<M>,
    ) {
        let Some(Running { job, .. }) = &self.flushing.jobs[index] else { return };
        let (id, path, is_there) = (job.partition(), job.path(), job.is_reading());
        self.flushing.queue.push_front(id);
        self.abort_flush_job(index, effects);
        let is_open = self.partition(id).is_some_and(|partition| partition.segments().open().is_some());
        let is_affected = is_open && !is_stale;
        if is_affected {
            self.close_open_segment(id);
        }
        if is_there {
            let problem = format!("its last block cannot be read: {error}; it grows no more");
            self.note_fault(id, path, problem);
        } else if is_affected {
            self.note_lost(id, path, &error.to_string());
        }
    }

    /// Reports what a finished job moved aside, and whether the partition lost its whole directory.
    pub(super) fn report_obstacles(&mut self, job: &SegmentFlushJob) {
        let id = job.partition();
        if let Some(path) = job.put_aside() {
            let problem = format!("it was in the way of {}, and has this name since", job.path());
            self.note_fault(id, path, problem);
        }
        let had_segments = self
            .partition(id)
            .is_some_and(|partition| !partition.is_damaged() && !partition.segments().extents().is_empty());
        if had_segments && job.has_lost_directory() {
            let why = "it was gone, or closed to the broker, and is made anew";
            self.note_lost(id, partition_directory(id), why);
        }
    }

    fn note_lost(&mut self, id: PartitionId, path: String, why: &str) {
        let Some(&slot) = self.slots.get(&id) else { return };
        resident(&mut self.partition_entries, slot).partition.mark_incomplete();
        self.damaged.insert(id);
        let problem = format!(
            "it cannot be used: {why}; what it held is not served, and its partition is read-only until a start finds it"
        );
        self.note_fault(id, path, problem);
    }
}
