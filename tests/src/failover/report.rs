//! Reports the result of a run: periods of unavailability, and anomalies that violate the log's guarantees.

use core::fmt;
use std::collections::BTreeMap;
use std::time::Duration;

use ringmain_client::ClientError;

use crate::siege::error::SiegeError;
use ringmain_sim::history::{Anomaly, History};

/// Number of anomalies that are listed individually.
const FINDINGS_LISTED: usize = 5;

/// The result of a run.
#[derive(Debug)]
pub struct FailoverReport {
    /// The faults injected into the cluster, with their counts.
    pub(super) done: BTreeMap<&'static str, u32>,
    /// The longest time without an acknowledgement, for each loss of a node.
    pub(super) gaps: Vec<Duration>,
    /// The longest gap for each kind of fault, if there was more than one kind.
    pub(super) longest: BTreeMap<&'static str, Duration>,
    /// Upper bounds for the median gap and for the longest gap.
    pub(super) goals: Option<[Duration; 2]>,
    pub(super) history: History,
}

impl FailoverReport {
    /// Returns whether all guarantees held. Failover time is a goal, not a guarantee.
    pub fn is_sound(&self) -> bool {
        is_sound(&self.history)
    }

    /// Returns whether the failover times met their goals.
    pub fn meets_goals(&self) -> bool {
        let gaps = self.median_and_longest();
        self.goals.is_none_or(|goals| gaps.into_iter().zip(goals).all(|(gap, goal)| gap < goal))
    }

    fn median_and_longest(&self) -> [Duration; 2] {
        let mut gaps = self.gaps.clone();
        gaps.sort_unstable();
        [gaps.get(gaps.len() / 2), gaps.last()].map(|gap| gap.copied().unwrap_or_default())
    }
}

/// Returns whether the history has no anomalies and at least one acknowledged record.
pub(super) fn is_sound(history: &History) -> bool {
    history.findings().is_empty() && history.acknowledged() > 0
}

/// Prints what the clients observed, and fails if that violates the log's guarantees.
pub(crate) fn evaluate(history: &History) -> Result<(), FailoverError> {
    println!("{}", Seen(history));
    if is_sound(history) { Ok(()) } else { Err(FailoverError::Unsound) }
}

impl fmt::Display for FailoverReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [median, longest] = self.median_and_longest().map(|gap| gap.as_millis());
        let done: Vec<String> = self.done.iter().map(|(what, times)| format!("{what} {times}")).collect();
        writeln!(out, "{}", done.join(", "))?;
        for (what, gap) in &self.longest {
            writeln!(out, "{what}: without an acknowledgement for {} ms at most", gap.as_millis())?;
        }
        write!(
            out,
            "a node lost: without an acknowledgement for {median} ms at the median, {longest} ms at most"
        )?;
        if let Some([median, longest]) = self.goals.map(|goals| goals.map(|goal| goal.as_millis())) {
            write!(out, " (goals: below {median} ms and {longest} ms)")?;
        }
        write!(out, "\n{}", Seen(&self.history))
    }
}

/// Displays what the clients observed, and the first anomalies.
pub(super) struct Seen<'a>(pub(super) &'a History);

impl fmt::Display for Seen<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(history) = self;
        let [sent, acknowledged, read] = [history.sent(), history.acknowledged(), history.read()];
        write!(out, "sent {sent}, acknowledged {acknowledged}, read {read}")?;
        if history.commits() > 0 {
            write!(out, ", offsets committed {}", history.commits())?;
        }
        for anomaly in Anomaly::ALL {
            write!(out, ", {} {}", anomaly.name(), history.times(anomaly))?;
        }
        history.findings().iter().take(FINDINGS_LISTED).try_for_each(|finding| write!(out, "\n{finding}"))
    }
}

/// Why a run could not be finished.
#[derive(Debug)]
pub enum FailoverError {
    /// A process, a file or a network failed.
    Io(std::io::Error),
    /// The cluster rejected a request that it should have accepted.
    Client(ClientError),
    /// The cluster did not become healthy in time.
    NotHealthy(String),
    /// A node exited unexpectedly.
    Ended(usize),
    /// A node panicked, with this message.
    Panicked(usize, String),
    /// A node does not serve a group that another node coordinates.
    Groups(String),
    /// A queue has lost a job, returned a finished one, or stopped.
    Queue(String),
    /// A lookup, a condition or a schedule has broken its guarantee.
    Keys(String),
    /// What the clients observed violates the log's guarantees.
    Unsound,
    /// A node failed to report a problem.
    Unsaid(String),
    /// A goal is missed, or could not be measured.
    Measured(SiegeError),
}

impl fmt::Display for FailoverError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Keys(problem) => out.write_str(problem),
            Self::Io(error) => write!(out, "a node cannot be started or ended: {error}"),
            Self::Client(error) => write!(out, "the cluster refuses what it should take: {error}"),
            Self::NotHealthy(message) => write!(out, "the cluster is not whole in time: {message}"),
            Self::Ended(node) => write!(out, "node {} ended by itself", node + 1),
            Self::Panicked(node, message) => {
                write!(out, "something in node {} has panicked: {message}", node + 1)
            }
            Self::Groups(message) => write!(out, "groups do not work through every node: {message}"),
            Self::Queue(message) => write!(out, "the queue has failed: {message}"),
            Self::Unsound => write!(out, "records are lost, doubled or out of order, or none was taken"),
            Self::Unsaid(message) => write!(out, "a node does not say what is wrong: {message}"),
            Self::Measured(error) => write!(out, "{error}"),
        }
    }
}

impl core::error::Error for FailoverError {}

impl From<std::io::Error> for FailoverError {
    fn from(error: std::io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<ClientError> for FailoverError {
    fn from(error: ClientError) -> Self {
        Self::Client(error)
    }
}

impl From<SiegeError> for FailoverError {
    fn from(error: SiegeError) -> Self {
        Self::Measured(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_and_the_longest_time_have_a_goal_each() {
        let report = |gaps: &[u64]| FailoverReport {
            done: BTreeMap::new(),
            longest: BTreeMap::from([("disks full", Duration::from_millis(77))]),
            gaps: gaps.iter().copied().map(Duration::from_millis).collect(),
            goals: Some([500, 2_000].map(Duration::from_millis)),
            history: History::default(),
        };
        assert!(report(&[1_900, 300, 400]).meets_goals());
        assert!(!report(&[2_000, 300, 400]).meets_goals());
        assert!(!report(&[1_900, 300, 500]).meets_goals());
        let reported = report(&[1_900, 300, 400]).to_string();
        assert!(
            reported.contains("400 ms at the median, 1900 ms at most (goals: below 500 ms and 2000 ms)"),
            "{reported}"
        );
        assert!(reported.contains("disks full: without an acknowledgement for 77 ms at most"), "{reported}");
    }
}
