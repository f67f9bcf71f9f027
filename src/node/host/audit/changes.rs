//! Writes audit log lines for changes.
//!
//! A [`PendingChange`] is created when a request is passed on for execution, and travels with the request. It holds the user and address
//! itself, so the line does not depend on the connection. The line is written on drop, so no code path can lose it: without a result, it
//! says that the change may have been made.

use core::time::Duration;
use std::sync::Arc;

use ringmain_access::audit::{Description, escape};
use ringmain_access::permissions::ANONYMOUS;
use ringmain_scheduling::timers::Task;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use tracing::Level;

use super::{Audit, address_of};
use crate::host::ShardHost;
use crate::host::permissions::AclEvaluator;
use crate::host::requester::Requester;

/// A longer list continues on further lines.
const ITEMS_PER_LINE: usize = 20;
/// Names are truncated to this many characters. Topic names are always shorter.
const NAME_CHARS_MAX: usize = 256;
/// The number of frequent changes per user, address and subject that are logged immediately. After that, the latest is logged once per
/// [`PERIOD`].
const BURST: u32 = 10;
const PERIOD: Duration = Duration::from_secs(60);
/// Maximum number of throttled combinations of user, address and subject. Changes of further ones are all logged.
const THROTTLED_MAX: usize = 4_096;

/// What a request can do to the broker. Each protocol's registry declares it for every API, and tests verify the declaration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Impact {
    /// It changes nothing.
    ReadOnly,
    /// The ordinary work of producers and consumers, which is not logged: records, group membership, a producer's own transactions.
    Traffic,
    /// It can change something else, and then writes an audit line.
    Audited,
}

/// The outcome of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The change was made.
    Done,
    /// The request failed in a way that does not rule the change out, such as a timeout or a lost leader.
    Unknown,
    /// The change was not made.
    Rejected,
}

impl Outcome {
    /// Returns the outcome for the result that the controller or a partition reported.
    pub(crate) const fn of(error: Option<Reason>) -> Self {
        match error {
            None => Self::Done,
            Some(
                Reason::TimedOut
                | Reason::NotLeader
                | Reason::ShuttingDown
                | Reason::StoredOnTooFewReplicas
                | Reason::StorageFailed
                | Reason::Internal,
            ) => Self::Unknown,
            Some(_) => Self::Rejected,
        }
    }
}

/// The audit line of a request in progress. The default is that of a request that has none.
#[derive(Debug, Default)]
#[must_use = "pass it to `Audit::finish` with the result; dropping it logs that the change may have been made"]
pub struct PendingChange(Option<Box<Entry>>);

impl PendingChange {
    /// Begins the audit line of a request. `describe` is called only if changes are logged, and returns `None` if the request changes
    /// nothing.
    pub fn begin(host: &ShardHost, from: &Requester, describe: impl FnOnce() -> Option<Description>) -> Self {
        if !host.access.audits_changes() || from.is_node_itself {
            return Self(None);
        }
        Self(describe().map(|description| {
            let entry = Entry::new(host.authorizer().evaluator(), from, description);
            // Leaves a trace of the requests that were in progress if the node crashes.
            if tracing::enabled!(target: "ringmain::audit", Level::DEBUG) {
                let (user, client) = (&*entry.user, &entry.client);
                for message in entry.lines(Outcome::Unknown) {
                    tracing::debug!(target: "ringmain::audit", user, %client, "requested: {message}");
                }
            }
            Box::new(entry)
        }))
    }

    /// Whether the request has an audit line.
    pub(crate) const fn is_logged(&self) -> bool {
        self.0.is_some()
    }
}

/// Logs a change that a client has made just now. Use a [`PendingChange`] if the result comes later.
pub fn log_change(evaluator: AclEvaluator<'_>, from: &Requester, message: &str) {
    Entry::new(evaluator, from, Description::new(message.to_owned())).outcomes.fill(Outcome::Done);
}

/// Quotes a client-chosen name and limits its length.
pub fn quoted(name: &str) -> String {
    match name.char_indices().nth(NAME_CHARS_MAX) {
        Some((end, _)) => format!("{:?}…", &name[..end]),
        None => format!("{name:?}"),
    }
}

impl Audit {
    /// Logs a change whose items all have the same outcome.
    pub fn finish(&mut self, change: PendingChange, outcome: Outcome) {
        self.finish_each(change, core::iter::repeat(outcome));
    }

    /// Logs a change with one outcome for each item of its description, in order.
    pub fn finish_each(&mut self, change: PendingChange, outcomes: impl IntoIterator<Item = Outcome>) {
        let Some(mut entry) = change.0 else { return };
        entry.outcomes.iter_mut().zip(outcomes).for_each(|(slot, outcome)| *slot = outcome);
        if entry.description.is_frequent && entry.outcomes.iter().any(|&it| it != Outcome::Rejected) {
            self.throttle.admit(entry);
            self.timers.wake(Task::Audit);
        }
    }
}

/// A change and the client that requested it. Dropping it writes its lines.
#[derive(Debug)]
struct Entry {
    user: Arc<str>,
    client: String,
    description: Description,
    /// One for each item.
    outcomes: Vec<Outcome>,
    /// The number of earlier changes to the same subject that the throttle suppressed.
    repeats: u64,
}

impl Entry {
    fn new(evaluator: AclEvaluator<'_>, from: &Requester, description: Description) -> Self {
        Self {
            user: evaluator.audit_name(from).unwrap_or_else(|| ANONYMOUS.into()),
            client: address_of(from.address()),
            outcomes: vec![Outcome::Unknown; description.items.len()],
            description,
            repeats: 0,
        }
    }

    /// Returns the lines for the items that have this outcome.
    fn lines(&self, outcome: Outcome) -> Vec<String> {
        let Description { subject, items, .. } = &self.description;
        let items = items.iter().zip(&self.outcomes).filter(|(_, found)| **found == outcome);
        let items: Vec<&str> = items.map(|(item, _)| item.as_str()).collect();
        let line = |items: &[&str]| match items {
            [""] => escape(subject),
            _ => escape(&format!("{subject}: {}", items.join(", "))),
        };
        items.chunks(ITEMS_PER_LINE).map(line).collect()
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let (user, client, repeats) = (&*self.user, &self.client, Some(self.repeats).filter(|&it| it > 0));
        for (outcome, verb) in [(Outcome::Done, "changed"), (Outcome::Unknown, "may have changed")] {
            for message in self.lines(outcome) {
                tracing::info!(target: "ringmain::audit", user, %client, repeats, "{verb}: {message}");
            }
        }
    }
}

/// Rate-limits the lines for frequent changes. For example, an offset reset is the same request as a commit by a consumer that assigns its
/// own partitions.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// By user, address and subject.
    sources: SortedMap<(Arc<str>, String, String), Source>,
    period_ends: Option<Mono>,
}

#[derive(Debug, Default)]
struct Source {
    logged: u32,
    /// The source has made a change in this period. Otherwise it is forgotten, and gets a new burst.
    is_active: bool,
    /// Its latest change, which is logged at the end of the period.
    held: Option<Box<Entry>>,
}

impl Throttle {
    fn admit(&mut self, mut entry: Box<Entry>) {
        let key = (entry.user.clone(), entry.client.clone(), entry.description.subject.clone());
        if self.sources.len() >= THROTTLED_MAX && !self.sources.contains_key(&key) {
            return;
        }
        let source = self.sources.entry(key).or_default();
        source.is_active = true;
        if source.logged < BURST {
            source.logged += 1;
            return;
        }
        if let Some(mut earlier) = source.held.take() {
            earlier.outcomes.clear();
            entry.repeats = earlier.repeats + 1;
        }
        source.held = Some(entry);
    }

    /// Logs the held changes when the period is over.
    pub(super) fn poll(&mut self, now: Mono) {
        if self.period_ends.take_if(|end| *end <= now).is_some() {
            self.sources.retain(|_, source| {
                source.held = None;
                core::mem::take(&mut source.is_active)
            });
        }
        if !self.sources.is_empty() {
            self.period_ends.get_or_insert(now + PERIOD);
        }
    }

    pub(super) const fn deadline(&self) -> Option<Mono> {
        self.period_ends
    }
}

#[cfg(test)]
mod tests {
    use ringmain_shard::event::Listener;

    use super::*;
    use crate::host::audit::testing::{node, take_lines};
    use crate::host::testing::TestNode;

    fn begin(node: &mut TestNode, description: Description) -> PendingChange {
        let connection = node.connect(0, Listener::Kafka);
        let host = node.shard(0);
        PendingChange::begin(host, host.clients.requester(connection).unwrap(), || Some(description))
    }

    fn line(message: &str) -> String {
        format!("{message} user=\"ANONYMOUS\" client=127.0.0.1")
    }

    #[test]
    fn a_change_without_a_result_is_logged_as_possible() {
        let mut node = node(1);
        drop(begin(&mut node, Description::new("topic deleted".to_owned())));
        assert_eq!(take_lines(), [line("may have changed: topic deleted")]);
    }

    #[test]
    fn every_item_is_logged_unless_it_was_rejected() {
        let mut node = node(1);
        let change = begin(&mut node, Description::list("set".to_owned(), (0..23).map(|it| it.to_string())));
        let outcomes = [Outcome::Rejected, Outcome::Unknown].into_iter().chain([Outcome::Done; 21]);
        node.shard_mut(0).access.audit.finish_each(change, outcomes);
        let first: Vec<String> = (2..22).map(|it| it.to_string()).collect();
        let first = format!("changed: set: {}", first.join(", "));
        assert_eq!(take_lines(), [&first, "changed: set: 22", "may have changed: set: 1"].map(line));
    }

    #[test]
    fn a_name_cannot_forge_a_line_or_fill_the_log() {
        let mut node = node(1);
        let change = begin(&mut node, Description::new("a\nchanged: b\u{1b}".to_owned()));
        node.shard_mut(0).access.audit.finish(change, Outcome::Done);
        assert_eq!(take_lines(), [line(r"changed: a\nchanged: b\u{1b}")]);
        assert_eq!(quoted(&"é".repeat(30_000)).chars().count(), NAME_CHARS_MAX + 3);
    }

    #[test]
    fn frequent_changes_are_counted_after_a_burst_and_the_latest_is_logged() {
        let mut node = node(1);
        let commit = |node: &mut TestNode, group: &str, offset: u32| {
            let change = begin(node, Description::list(group.to_owned(), [offset.to_string()]).frequent());
            node.shard_mut(0).access.audit.finish(change, Outcome::Done);
        };
        (0..100).for_each(|offset| commit(&mut node, "busy", offset));
        assert_eq!(take_lines().len(), BURST as usize);
        commit(&mut node, "other", 0);
        assert_eq!(take_lines(), [line("changed: other: 0")]);
        node.pass(PERIOD);
        assert_eq!(take_lines(), [line("changed: busy: 99") + " repeats=89"]);
        node.pass(PERIOD);
        commit(&mut node, "busy", 0);
        assert_eq!(take_lines(), [line("changed: busy: 0")], "a quiet period restores the burst");
    }
}
