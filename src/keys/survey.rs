//! Finds out whether all records of a topic are in the partitions of their keys, by asking the leader of each partition.
//!
//! An index sees one partition. If another had a record of one of its keys, it would call that key absent or return an outdated record.

use core::time::Duration;

use ringmain_base::time::Mono;
use ringmain_wire::ids::PartitionIndex;

const IN_FLIGHT_MAX: u32 = 64;
/// The delay between rounds doubles from the first to the second while the placement is unknown, and is the third afterwards.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(5);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(500);
const REPEAT_DELAY: Duration = Duration::from_secs(2);

/// What is known of the records of some partitions. The greatest value of several holds for all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Placement {
    /// Each is in the partition of its key.
    Right,
    /// That is assumed, because the leader runs release 0.4.0, or a mirror is still adding records.
    Assumed,
    /// This partition is damaged or has no leader, so it may have the records of a key that the others lack.
    Unreadable(PartitionIndex),
    /// The leader has not read them all yet.
    Unknown,
    /// This partition has records of keys that belong in others.
    Wrong(PartitionIndex),
}

/// The repeated rounds of questions about one topic. A shard has its own.
#[derive(Debug)]
pub struct Survey {
    /// The result of the last round that had one.
    placement: Placement,
    /// The current round: its result so far, the next partition, and the requests without a response.
    found: Placement,
    next: u32,
    in_flight: u32,
    due: Mono,
    delay: Duration,
}

impl Default for Survey {
    fn default() -> Self {
        Self {
            placement: Placement::Unknown,
            found: Placement::Right,
            next: 0,
            in_flight: 0,
            due: Mono(0),
            delay: RETRY_DELAY_MIN,
        }
    }
}

impl Survey {
    /// Returns what is known of the topic.
    pub const fn placement(&self) -> Placement {
        self.placement
    }

    /// Returns when the next round begins, unless one is under way.
    pub fn deadline(&self) -> Option<Mono> {
        (self.next == 0).then_some(self.due)
    }

    /// Returns the next of the topic's `partitions` to ask.
    pub fn poll_request(&mut self, now: Mono, partitions: u32) -> Option<PartitionIndex> {
        if now < self.due || self.next >= partitions || self.in_flight >= IN_FLIGHT_MAX {
            return None;
        }
        (self.next, self.in_flight) = (self.next + 1, self.in_flight + 1);
        Some(PartitionIndex(self.next - 1))
    }

    /// Handles the response for one partition. Returns the result of the round if that is complete.
    pub fn handle_response(&mut self, now: Mono, partitions: u32, found: Placement) -> Option<Placement> {
        (self.found, self.in_flight) = (self.found.max(found), self.in_flight - 1);
        if self.in_flight > 0 || self.next < partitions {
            return None;
        }
        let found = core::mem::replace(&mut self.found, Placement::Right);
        let is_open = |it| matches!(it, Placement::Unknown | Placement::Unreadable(_));
        // A partition that is lost later changes nothing, and one that is only electing its leader is waited for.
        if !is_open(found) || (is_open(self.placement) && self.delay == RETRY_DELAY_MAX) {
            self.placement = found;
        }
        let delay = if is_open(self.placement) { self.delay } else { REPEAT_DELAY };
        (self.next, self.due, self.delay) = (0, now + delay, RETRY_DELAY_MAX.min(2 * self.delay));
        Some(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_given_up_only_after_some_retries() {
        let (mut survey, lost) = (Survey::default(), Placement::Unreadable(PartitionIndex(0)));
        let rounds = [lost; 10].map(|found| {
            let now = survey.deadline().unwrap();
            survey.poll_request(now, 1).unwrap();
            survey.handle_response(now, 1, found);
            survey.placement()
        });
        assert_eq!((rounds[0], rounds[9]), (Placement::Unknown, lost));
    }

    #[test]
    fn the_worst_partition_decides_and_a_silent_one_changes_nothing() {
        let (mut survey, mut now) = (Survey::default(), Mono(0));
        let mut round = |last: Placement| {
            let (partitions, mut result) = (3 * IN_FLIGHT_MAX, None);
            now = now + REPEAT_DELAY;
            while result.is_none() {
                let asked = Vec::from_iter(core::iter::from_fn(|| survey.poll_request(now, partitions)));
                assert_eq!(asked.len(), IN_FLIGHT_MAX as usize);
                for index in asked {
                    let found = if index.get() == partitions - 2 { last } else { Placement::Right };
                    result = survey.handle_response(now, partitions, found);
                }
            }
            assert_eq!((result, survey.poll_request(now, partitions)), (Some(last), None));
            survey.placement()
        };
        let wrong = Placement::Wrong(PartitionIndex(7));
        assert_eq!(
            [Placement::Unknown, wrong, Placement::Unknown, Placement::Right, Placement::Unknown]
                .map(&mut round),
            [Placement::Unknown, wrong, wrong, Placement::Right, Placement::Right]
        );
    }
}
