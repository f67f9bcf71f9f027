//! Runs the members of a consumer group as separate client programs, and tracks their assignments and what they have read.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Condvar, Mutex};
use std::thread;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_tests::interop::error::InteropError;
use serde_json::{Value, json};

use super::clients::Client;
use super::program::{Program, Programs};
use super::records::read;

/// Number of partitions of a topic that a group shares.
pub(super) const PARTITIONS: usize = 10;
/// How long a member waits for the others to respond before it is polled again.
const POLL_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// A group's partition assignment strategy.
#[derive(Clone, Copy, Debug)]
pub(super) enum Assignor {
    /// Eager: all partitions are revoked, and each member gets a range.
    Range,
    /// Cooperative: members keep the partitions that do not have to move.
    Cooperative,
    /// The broker assigns, using the consumer protocol. Members keep the partitions that do not have to move.
    Broker,
}

/// A group member.
#[derive(Debug)]
pub(super) struct Member {
    program: Program,
    /// Its partitions, in order.
    pub(super) held: Vec<u64>,
    /// Number of assignments that the member has received.
    pub(super) rebalances: u64,
}

/// A group that consumes the topic of the same name.
#[derive(Debug)]
pub(super) struct Members<'a> {
    programs: &'a Programs,
    broker: SocketAddr,
    /// The name of both the group and the topic.
    pub(super) name: String,
    pub(super) assignor: Assignor,
    /// Multiplier for all timeouts.
    pub(super) timeout_factor: u32,
    /// The members, in the order in which they joined.
    pub(super) members: Vec<Member>,
    /// The values that they have read, and how often.
    pub(super) read: BTreeMap<String, usize>,
}

impl Assignor {
    /// Returns the name that the client programs use for the assignor.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::Cooperative => "cooperative",
            Self::Broker => "broker",
        }
    }
}

impl<'a> Members<'a> {
    /// Creates an empty group. Its topic must already exist.
    pub(super) fn new(programs: &'a Programs, broker: SocketAddr, name: String, assignor: Assignor) -> Self {
        Self {
            programs,
            broker,
            name,
            assignor,
            timeout_factor: 1,
            members: Vec::new(),
            read: BTreeMap::new(),
        }
    }

    /// Starts a client's program and has it join. It is added at the end of the list, or at the index of a previous member.
    pub(super) fn join(
        &mut self,
        index: usize,
        client: &'static Client,
        instance: Option<&str>,
    ) -> Result<(), InteropError> {
        let mut program = self.programs.start_one(client, self.broker)?;
        program.send_request(&json!({
            "do": "join",
            "member": "one",
            "group": self.name,
            "topic": self.name,
            "assignor": self.assignor.name(),
            "instance": instance,
        }))?;
        self.members.insert(index, Member { program, held: Vec::new(), rebalances: 0 });
        Ok(())
    }

    /// Kills a member's program.
    pub(super) fn kill(&mut self, index: usize) -> Member {
        let mut killed = self.members.remove(index);
        killed.program.kill();
        killed
    }

    /// Has a member leave the group, and stops its program.
    pub(super) fn leave(&mut self, index: usize) -> Result<Member, InteropError> {
        let mut left = self.members.remove(index);
        left.program.send_request(&json!({"do": "leave", "member": "one"}))?;
        left.program.kill();
        Ok(left)
    }

    /// Polls all members until the condition holds, and returns how long that took.
    pub(super) fn until(
        &mut self,
        what: &str,
        limit: Duration,
        is_so: impl Fn(&Self) -> bool,
    ) -> Result<Duration, InteropError> {
        let limit = limit * self.timeout_factor;
        let since = Stopwatch::start();
        loop {
            self.listen()?;
            let taken = since.elapsed();
            if is_so(self) {
                return Ok(taken);
            }
            if taken > limit {
                let held: Vec<_> = self.members.iter().map(|member| (member.name(), &member.held)).collect();
                return Err(InteropError::Wrong(format!(
                    "group {}: not {what} after {limit:?}, but {held:?}",
                    self.name
                )));
            }
        }
    }

    /// Polls all members briefly and concurrently. A member that is not polled does not take part in rebalances.
    fn listen(&mut self) -> Result<(), InteropError> {
        let hold = |member: &mut Member| member.program.send_request(&json!({"do": "hold", "member": "one"}));
        for (index, response) in poll_all(&mut self.members, hold) {
            let (member, response) = (&mut self.members[index], response?);
            for value in read(&response)?.into_iter().filter_map(|record| record.value) {
                *self.read.entry(value).or_default() += 1;
            }
            member.rebalances = response["rebalances"].as_u64().unwrap_or_default();
            member.held =
                response["partitions"].as_array().into_iter().flatten().filter_map(Value::as_u64).collect();
            member.held.sort_unstable();
        }
        Ok(())
    }

    /// Returns whether every partition has one owner and the members' partition counts differ by at most one.
    pub(super) fn is_even(&self) -> bool {
        is_even(self.held())
    }

    /// Returns whether the assignment is even and each member has a contiguous range, with the larger ranges first.
    pub(super) fn are_ranges(&self) -> bool {
        are_ranges(self.held())
    }

    fn held(&self) -> Vec<&[u64]> {
        self.members.iter().map(|member| member.held.as_slice()).collect()
    }
}

impl Member {
    /// Returns the name of the member's client.
    pub(super) fn name(&self) -> &'static str {
        self.program.client.name
    }
}

/// Polls the members concurrently until each has responded, and returns all responses with their member's index, oldest first for each.
///
/// Those that have responded are polled again meanwhile. A member's commit can queue behind its own `JoinGroup` request, which waits for
/// the other members.
fn poll_all<M: Send, R: Send>(members: &mut [M], poll: impl Fn(&mut M) -> R + Sync) -> Vec<(usize, R)> {
    let (pending, responded) = (Mutex::new(members.len()), Condvar::new());
    let lock = || pending.lock().expect("counting does not panic");
    let is_any_pending = || {
        let waited = responded.wait_timeout_while(lock(), POLL_AGAIN_AFTER, |pending| *pending > 0);
        waited.expect("counting does not panic").1.timed_out()
    };
    let run = |index, member: &mut M| {
        let mut responses = vec![(index, poll(member))];
        *lock() -= 1;
        responded.notify_all();
        while is_any_pending() {
            responses.push((index, poll(member)));
        }
        responses
    };
    thread::scope(|scope| {
        let threads =
            members.iter_mut().enumerate().map(|(index, member)| scope.spawn(move || run(index, member)));
        let threads: Vec<_> = threads.collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("polling does not panic")).collect()
    })
}

pub(super) fn is_even(mut held: Vec<&[u64]>) -> bool {
    held.sort_unstable_by_key(|held| held.len());
    let mut all = held.concat();
    all.sort_unstable();
    all.into_iter().eq(0..PARTITIONS as u64)
        && held.iter().map(|held| held.len()).eq(even_partition_counts(held.len()))
}

fn are_ranges(mut held: Vec<&[u64]>) -> bool {
    held.sort_unstable();
    held.concat().into_iter().eq(0..PARTITIONS as u64)
        && held.iter().map(|held| held.len()).eq(even_partition_counts(held.len()).into_iter().rev())
}

/// Returns the partition count of each member in an even assignment, smallest first.
fn even_partition_counts(members: usize) -> Vec<usize> {
    (0..members).map(|position| (PARTITIONS + position) / members).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_polled_again_while_another_waits_for_it() {
        let (polled, polls) = std::sync::mpsc::channel();
        let waits = move || (0..2).all(|_| polls.recv_timeout(30 * POLL_AGAIN_AFTER).is_ok());
        let responds = move || polled.send(()).is_ok();
        let mut members: [Box<dyn Fn() -> bool + Send>; 2] = [Box::new(waits), Box::new(responds)];
        let responses = poll_all(&mut members, |member| member());
        assert_eq!(responses[..3], [(0, true), (1, true), (1, true)]);
    }

    #[test]
    fn the_operations_text_is_even_and_in_ranges() {
        assert!(are_ranges(vec![&[7, 8, 9], &[0, 1, 2, 3], &[4, 5, 6]]));
        let four: Vec<&[u64]> = vec![&[6, 7], &[0, 1, 2], &[8, 9], &[3, 4, 5]];
        assert!(is_even(four.clone()) && are_ranges(four));
    }

    #[test]
    fn a_partition_with_two_members_or_none_is_noticed() {
        assert!(!is_even(vec![&[0, 1, 2, 3, 4], &[4, 5, 6, 7, 8]]));
        assert!(!is_even(vec![&[0, 1, 2, 3, 4, 5], &[6, 7, 8, 9]]));
        assert!(!is_even(vec![&[0, 1, 2, 3, 4, 5, 6, 7, 8, 9], &[]]));
        assert!(!are_ranges(vec![&[0, 2, 4, 6, 8], &[1, 3, 5, 7, 9]]));
        assert!(!are_ranges(vec![&[0, 1], &[2, 3, 4], &[5, 6, 7], &[8, 9]]));
    }
}
