//! Marks the backups that cannot be restored in full, so that a list can name them. Runs on the controller.
//!
//! ```text
//! incomplete/KEY: empty; KEY is that of the cut
//! ```

use ringmain_base::units::format_exact_time;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{PartitionId, TimestampMs};

use crate::cut::{CutName, Selected};
use crate::lineage::Backups;
use crate::object::{ObjectName, TOPICS};
use crate::remote::{Error, Partitions, Remote, Result};
use crate::service::Service;
use crate::{backup, check, scrub};

const MARKS: &str = "incomplete/";
/// The number of backups that one listing of the bucket is compared with.
const SAMPLE_SIZE: usize = 16;

/// Checks evenly spaced samples of the backups. A lost object affects a run of them, so after a finding all others are checked too.
#[derive(Default)]
pub(crate) struct Sampler {
    /// The number of samples that have been checked, and of those that are due.
    done: usize,
    due: usize,
}

impl Sampler {
    /// Has at least one more sample checked.
    pub(crate) fn request(&mut self) {
        self.due = self.due.max(1);
    }

    /// Checks the next sample, if one is due.
    pub(crate) async fn step(&mut self, service: &Service) -> Result<()> {
        if self.due == 0 {
            return Ok(());
        }
        (self.done, self.due) = (self.done + 1, self.due - 1);
        let (tier, cuts) = (service.tier()?, backup::own_cuts(service).await?);
        let stride = cuts.len().div_ceil(SAMPLE_SIZE).max(1);
        let sample: Vec<&CutName> = cuts.iter().skip(self.done % stride).step_by(stride).collect();
        let (incomplete, marked) = (find_incomplete(service, &sample).await?, marked(tier).await?);
        for CutName { key, at, .. } in sample {
            match (incomplete.contains(key), marked.iter().any(|it| it.key == *key)) {
                (true, false) => {
                    mark(tier, key).await?;
                    tracing::warn!(
                        "the backup of {} cannot be restored in full; see `ringmain backup verify --at`",
                        format_exact_time(*at)
                    );
                }
                (false, true) => tier.delete(&format!("{MARKS}{key}")).await?,
                _ => continue,
            }
            self.due = stride - 1;
        }
        for expired in marked.iter().filter(|it| cuts.first().is_none_or(|oldest| it.at < oldest.at)) {
            tier.delete(&format!("{MARKS}{}", expired.key)).await?;
        }
        Ok(())
    }
}

/// Returns the keys of those of `cuts` that are corrupt, or lack partitions or objects.
async fn find_incomplete(service: &Service, cuts: &[&CutName]) -> Result<SortedSet<String>> {
    let (mut incomplete, mut loaded) = (SortedSet::new(), Vec::<Selected>::new());
    if cuts.is_empty() {
        return Ok(incomplete);
    }
    let (tier, backups) = (service.tier()?, Backups::of_cluster(service).await?);
    for cut in cuts {
        match backups.load(&cut.key).await {
            Err(Error::Damaged(_)) => drop(incomplete.insert(cut.key.clone())),
            backup => loaded.push(backup?),
        }
    }
    incomplete.extend(loaded.iter().filter(|it| !it.cut.is_complete()).map(|it| it.key.clone()));
    let damaged = scrub::marked(tier).await?;
    let mut unseen: SortedSet<PartitionId> =
        loaded.iter().flat_map(|it| &it.cut.entries).map(|entry| entry.partition).collect();
    let mut compare = |id: PartitionId, objects: &[ObjectName]| {
        for (backup, entry) in loaded.iter().filter_map(|backup| Some((backup, backup.cut.entry(id)?))) {
            let gaps = check::unreadable(objects, &damaged, entry.start..entry.end, |objects| {
                backup.spans(entry, objects)
            });
            incomplete.extend((!gaps.is_empty()).then(|| backup.key.clone()));
        }
    };
    let mut partitions = Partitions::new(tier, TOPICS);
    while let Some((id, objects)) = partitions.next().await? {
        unseen.remove(&id);
        compare(id, &objects);
    }
    unseen.into_iter().for_each(|id| compare(id, &[]));
    Ok(incomplete)
}

/// Marks the backup with this key.
pub(crate) async fn mark(remote: &Remote, key: &str) -> Result<()> {
    remote.put(&format!("{MARKS}{key}"), Vec::new()).await
}

async fn marked(remote: &Remote) -> Result<Vec<CutName>> {
    let keys = remote.list(MARKS).await?;
    Ok(keys.iter().filter_map(|key| CutName::parse(key.strip_prefix(MARKS)?.to_owned())).collect())
}

/// Returns the times of the marked backups, in order.
pub(crate) async fn times(remote: &Remote) -> Result<Vec<TimestampMs>> {
    Ok(marked(remote).await?.into_iter().map(|cut| cut.at).collect())
}
