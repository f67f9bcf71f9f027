//! Tracks recently changed topics, so that groups need to re-examine only those.

use std::collections::VecDeque;

use super::Name;

/// The number of changes remembered. A group that is further behind rescans all topics.
const CHANGES_MAX: usize = 10_000;

/// The names of topics that were created, deleted or given more partitions.
#[derive(Debug, Default)]
pub(super) struct TopicLog {
    names: VecDeque<Name>,
    /// The total number of changes so far.
    count: u64,
}

impl TopicLog {
    pub(super) fn note(&mut self, topic: &str) {
        self.names.push_back(topic.into());
        self.count += 1;
        if self.names.len() > CHANGES_MAX {
            self.names.pop_front();
        }
    }

    /// Records that any topic may have changed.
    pub(super) fn record_all_changed(&mut self) {
        self.names.clear();
        self.count += 1;
    }

    /// Returns the total number of changes so far.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Returns the topics changed after the first `count` changes, or `None` if those are no longer remembered.
    pub(super) fn since(&self, count: u64) -> Option<impl Iterator<Item = &Name>> {
        let new = usize::try_from(self.count - count).ok().filter(|&new| new <= self.names.len())?;
        Some(self.names.range(self.names.len() - new..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_has_looked_lately_is_reported_what_is_new() {
        let mut log = TopicLog::default();
        (0..=CHANGES_MAX).for_each(|number| log.note(&number.to_string()));
        let count = log.count();
        let last: Vec<&str> = log.since(count - 2).into_iter().flatten().map(|name| &**name).collect();
        assert_eq!(last, ["9999", "10000"]);
        assert_eq!(log.since(count).map(Iterator::count), Some(0));
        assert!(log.since(1).is_some() && log.since(0).is_none());
        log.record_all_changed();
        assert!(log.since(count).is_none() && log.since(log.count()).is_some());
    }
}
