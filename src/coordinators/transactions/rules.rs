//! The state transitions of a transactional id that has no change in progress: Kafka's rules, for both of its transaction protocols.

use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{ProducerEpoch, ProducerId, TimestampMs};
use ringmain_wire::native::transactions::{
    AbortTarget, Incarnation, TransactionErrorCode as Code, TransactionTopic,
};
use ringmain_wire::peer::TransactionalIdAction as Action;

use super::transaction::{State, Transaction};

/// The maximum number of partitions in a transaction. Each of its records lists all of them.
pub(super) const PARTITIONS_MAX: usize = 50_000;
/// The maximum number of topics in a transaction. It keeps a record below 1 MiB even with the longest names; a record that the log never
/// accepts would block its id.
pub(super) const TOPICS_MAX: usize = 2_500;
/// No producer is given this epoch. It is reserved for fencing the producer with the last usable one.
const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX);

/// How to handle a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// The request is granted without a change.
    Granted,
    /// The request is granted once this state is logged.
    GrantedWith(Transaction),
    /// This state is logged first, and the request is evaluated again once that transaction has ended.
    After(Transaction),
    /// The request needs a new producer id, and none is available.
    NeedsProducerId,
}

/// Returns an unused producer id, if one is available.
pub(super) type NewId<'a> = &'a mut dyn FnMut() -> Option<ProducerId>;

/// Evaluates `action` against `known`, the logged state of its id. All markers must have been written.
pub(super) fn evaluate(
    known: Option<&Transaction>,
    action: &Action,
    now: TimestampMs,
    new_id: NewId<'_>,
) -> Result<Decision, Code> {
    match (action, known) {
        (&Action::Init { timeout_ms, held }, _) => init(known, timeout_ms, held, now, new_id),
        (Action::Abort | Action::AbortOnly(_) | Action::Describe, None) => Err(Code::UnknownId),
        (Action::Enrol { .. } | Action::End { .. }, None) => Err(Code::UnknownProducer),
        (Action::Enrol { holder, topics, only_checks }, Some(known)) => {
            add_partitions(known, *holder, topics, *only_checks, now)
        }
        (&Action::End { holder, commits, raises_epoch: false }, Some(known)) => {
            end(known, holder, commits, now)
        }
        (&Action::End { holder, commits, raises_epoch: true }, Some(known)) => {
            end_epoch(known, holder, commits, now, new_id)
        }
        (Action::Abort, Some(known)) if known.state == State::Ongoing => {
            Ok(Decision::GrantedWith(fenced(known, None, now)))
        }
        (Action::Abort, Some(_)) => Err(Code::InvalidState),
        (&Action::AbortOnly(target), Some(known)) => abort(known, target, now),
        (Action::Describe, Some(_)) => Ok(Decision::Granted),
    }
}

/// Returns the state of an ongoing transaction that its coordinator aborts. Its producer can continue only if it is `before`, and only with
/// a new transaction.
pub(super) fn fenced(known: &Transaction, before: Option<Incarnation>, now: TimestampMs) -> Transaction {
    Transaction { holder: raised(known.holder), before, ..ending(known, false, now) }
}

/// Aborts the transaction that an operator has named. A repeated request succeeds again, and changes nothing.
fn abort(known: &Transaction, target: AbortTarget, now: TimestampMs) -> Result<Decision, Code> {
    let current = AbortTarget { holder: known.holder, started: known.started };
    match known.state {
        State::Ongoing if current == target => Ok(Decision::GrantedWith(fenced(known, None, now))),
        State::CompleteAbort
            if known.before.is_none()
                && current == AbortTarget { holder: raised(target.holder), ..target } =>
        {
            Ok(Decision::Granted)
        }
        _ => Err(Code::InvalidState),
    }
}

fn ending(known: &Transaction, commits: bool, now: TimestampMs) -> Transaction {
    let state = if commits { State::PrepareCommit } else { State::PrepareAbort };
    Transaction { state, updated: now, ..known.clone() }
}

const fn raised(holder: Incarnation) -> Incarnation {
    Incarnation { epoch: ProducerEpoch(holder.epoch.get().saturating_add(1)), ..holder }
}

/// Checks that `holder` is the current holder of the id.
fn check_holder(known: &Transaction, holder: Incarnation) -> Result<(), Code> {
    if holder == known.holder && holder.epoch != LAST_EPOCH {
        return Ok(());
    }
    let is_same_producer = holder.producer == known.holder.producer
        || known.before.is_some_and(|before| before.producer == holder.producer);
    Err(if is_same_producer { Code::Fenced } else { Code::UnknownProducer })
}

/// Grants the request with state `next`, using a new producer id if the epochs are exhausted.
fn grant_usable(mut next: Transaction, new_id: NewId<'_>) -> Decision {
    if next.holder.epoch == LAST_EPOCH {
        let Some(producer) = new_id() else { return Decision::NeedsProducerId };
        next.holder = Incarnation { producer, epoch: ProducerEpoch(0) };
    }
    Decision::GrantedWith(next)
}

/// Grants a retried request, so that the producer learns its current id and epoch.
fn grant_retry(known: &Transaction, new_id: NewId<'_>) -> Decision {
    if known.holder.epoch == LAST_EPOCH { grant_usable(known.clone(), new_id) } else { Decision::Granted }
}

fn init(
    known: Option<&Transaction>,
    timeout_ms: u32,
    held: Option<Incarnation>,
    now: TimestampMs,
    new_id: NewId<'_>,
) -> Result<Decision, Code> {
    if let Some((known, held)) = known.zip(held) {
        if known.before == Some(held) {
            return Ok(grant_retry(known, new_id));
        }
        check_holder(known, held).map_err(|_| Code::Fenced)?;
    }
    if let Some(known) = known.filter(|known| known.state == State::Ongoing) {
        return Ok(Decision::After(fenced(known, held, now)));
    }
    let used_up = Incarnation { epoch: LAST_EPOCH, ..Incarnation::default() };
    let next = Transaction {
        holder: known.map_or(used_up, |known| raised(known.holder)),
        before: held,
        timeout_ms,
        state: State::Empty,
        topics: SortedMap::new(),
        started: TimestampMs(-1),
        updated: now,
    };
    Ok(grant_usable(next, new_id))
}

fn add_partitions(
    known: &Transaction,
    holder: Incarnation,
    topics: &[TransactionTopic],
    only_checks: bool,
    now: TimestampMs,
) -> Result<Decision, Code> {
    check_holder(known, holder)?;
    if known.has(topics) {
        return Ok(Decision::Granted);
    }
    if only_checks {
        return Err(Code::NotEnrolled);
    }
    let started = if known.state == State::Ongoing { known.started } else { now };
    let mut next =
        Transaction { before: None, state: State::Ongoing, started, updated: now, ..known.clone() };
    next.add(topics);
    if next.partition_count() > PARTITIONS_MAX || next.topics.len() > TOPICS_MAX {
        Err(Code::InvalidRequest)
    } else {
        Ok(Decision::GrantedWith(next))
    }
}

/// Ends a transaction in the older protocol, in which all transactions of an incarnation share one epoch.
fn end(known: &Transaction, holder: Incarnation, commits: bool, now: TimestampMs) -> Result<Decision, Code> {
    check_holder(known, holder)?;
    match (known.state, commits) {
        (State::Ongoing, _) => Ok(Decision::GrantedWith(ending(known, commits, now))),
        (State::CompleteCommit, true) | (State::CompleteAbort, false) => Ok(Decision::Granted),
        _ => Err(Code::InvalidState),
    }
}

/// Ends a transaction in the newer protocol, in which each transaction has its own epoch.
fn end_epoch(
    known: &Transaction,
    holder: Incarnation,
    commits: bool,
    now: TimestampMs,
    new_id: NewId<'_>,
) -> Result<Decision, Code> {
    if known.before == Some(holder) {
        return match (known.state, commits) {
            (State::CompleteCommit, true) | (State::CompleteAbort, false) => Ok(grant_retry(known, new_id)),
            (State::CompleteCommit, false) => Err(Code::InvalidState),
            _ => Err(Code::Fenced),
        };
    }
    check_holder(known, holder)?;
    if commits && known.state != State::Ongoing {
        return Err(Code::InvalidState);
    }
    // The producer cannot know whether a batch has begun the transaction, so an abort always raises the epoch.
    let started = if known.state == State::Ongoing { known.started } else { now };
    let next =
        Transaction { holder: raised(holder), before: Some(holder), started, ..ending(known, commits, now) };
    // If the epochs are exhausted, the markers must use the old producer id. Afterwards the request is handled like a retry.
    Ok(if next.holder.epoch == LAST_EPOCH { Decision::After(next) } else { Decision::GrantedWith(next) })
}
