//! What a wish makes of a transactional id that has nothing under way: Kafka's rules, for both of its protocols.

use std::collections::BTreeMap;

use ringmain_wire::ids::{ProducerEpoch, ProducerId, TimestampMs};
use ringmain_wire::native::transactions::{
    AbortTarget, Incarnation, TransactionErrorCode as Code, TransactionTopic,
};
use ringmain_wire::peer::TransactionWish as Wish;

use super::transaction::{State, Transaction};

/// Partitions of one transaction: all of them stand in each of its records.
pub(super) const PARTITIONS_MAX: usize = 50_000;
/// And its topics: with the longest names a record stays below 1 MiB. One that the log never takes would block its id.
pub(super) const TOPICS_MAX: usize = 2_500;
/// No producer is given this epoch: it is there to fence the last one that was.
const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX);

/// What is to be done about a wish.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It holds as the id stands.
    Granted,
    /// It holds once this is logged.
    GrantedWith(Transaction),
    /// This is logged first, and when it has ended the wish is looked at again.
    After(Transaction),
    /// It takes a producer id, and there is none at hand.
    LacksId,
}

/// Gives a producer id that nobody has had, if one is at hand.
pub(super) type NewId<'a> = &'a mut dyn FnMut() -> Option<ProducerId>;

/// What is to be done about `wish`, where the log says `known` of its id and all markers are written.
pub(super) fn judge(
    known: Option<&Transaction>,
    wish: &Wish,
    now: TimestampMs,
    new_id: NewId<'_>,
) -> Result<Verdict, Code> {
    match (wish, known) {
        (&Wish::Init { timeout_ms, held }, _) => init(known, timeout_ms, held, now, new_id),
        (Wish::Abort | Wish::AbortOnly(_) | Wish::Describe, None) => Err(Code::UnknownId),
        (Wish::Enrol { .. } | Wish::End { .. }, None) => Err(Code::UnknownProducer),
        (Wish::Enrol { holder, topics, only_checks }, Some(known)) => {
            enrol(known, *holder, topics, *only_checks, now)
        }
        (&Wish::End { holder, commits, raises_epoch: false }, Some(known)) => {
            end(known, holder, commits, now)
        }
        (&Wish::End { holder, commits, raises_epoch: true }, Some(known)) => {
            end_epoch(known, holder, commits, now, new_id)
        }
        (Wish::Abort, Some(known)) if known.state == State::Ongoing => {
            Ok(Verdict::GrantedWith(fenced(known, None, now)))
        }
        (Wish::Abort, Some(_)) => Err(Code::InvalidState),
        (&Wish::AbortOnly(target), Some(known)) => abort(known, target, now),
        (Wish::Describe, Some(_)) => Ok(Verdict::Granted),
    }
}

/// An ongoing transaction, aborted by its coordinator. Its producer can go on only if it is `before`, and only with another one.
pub(super) fn fenced(known: &Transaction, before: Option<Incarnation>, now: TimestampMs) -> Transaction {
    Transaction { holder: raised(known.holder), before, ..ending(known, false, now) }
}

/// Aborts the transaction that an operator has named. A repeated request succeeds again, and changes nothing.
fn abort(known: &Transaction, target: AbortTarget, now: TimestampMs) -> Result<Verdict, Code> {
    let current = AbortTarget { holder: known.holder, started: known.started };
    match known.state {
        State::Ongoing if current == target => Ok(Verdict::GrantedWith(fenced(known, None, now))),
        State::CompleteAbort
            if known.before.is_none()
                && current == AbortTarget { holder: raised(target.holder), ..target } =>
        {
            Ok(Verdict::Granted)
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

/// Whether that is who holds the id.
fn check_holder(known: &Transaction, holder: Incarnation) -> Result<(), Code> {
    if holder == known.holder && holder.epoch != LAST_EPOCH {
        return Ok(());
    }
    let was_its = holder.producer == known.holder.producer
        || known.before.is_some_and(|before| before.producer == holder.producer);
    Err(if was_its { Code::Fenced } else { Code::UnknownProducer })
}

/// `next`, with another producer id where its epochs are used up.
fn usable(mut next: Transaction, new_id: NewId<'_>) -> Verdict {
    if next.holder.epoch == LAST_EPOCH {
        let Some(producer) = new_id() else { return Verdict::LacksId };
        next.holder = Incarnation { producer, epoch: ProducerEpoch(0) };
    }
    Verdict::GrantedWith(next)
}

/// Who asks once more is told who it has become.
fn repeated(known: &Transaction, new_id: NewId<'_>) -> Verdict {
    if known.holder.epoch == LAST_EPOCH { usable(known.clone(), new_id) } else { Verdict::Granted }
}

fn init(
    known: Option<&Transaction>,
    timeout_ms: u32,
    held: Option<Incarnation>,
    now: TimestampMs,
    new_id: NewId<'_>,
) -> Result<Verdict, Code> {
    if let Some((known, held)) = known.zip(held) {
        if known.before == Some(held) {
            return Ok(repeated(known, new_id));
        }
        check_holder(known, held).map_err(|_| Code::Fenced)?;
    }
    if let Some(known) = known.filter(|known| known.state == State::Ongoing) {
        return Ok(Verdict::After(fenced(known, held, now)));
    }
    let used_up = Incarnation { epoch: LAST_EPOCH, ..Incarnation::default() };
    let next = Transaction {
        holder: known.map_or(used_up, |known| raised(known.holder)),
        before: held,
        timeout_ms,
        state: State::Empty,
        topics: BTreeMap::new(),
        started: TimestampMs(-1),
        updated: now,
    };
    Ok(usable(next, new_id))
}

fn enrol(
    known: &Transaction,
    holder: Incarnation,
    topics: &[TransactionTopic],
    only_checks: bool,
    now: TimestampMs,
) -> Result<Verdict, Code> {
    check_holder(known, holder)?;
    if known.has(topics) {
        return Ok(Verdict::Granted);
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
        Ok(Verdict::GrantedWith(next))
    }
}

/// In the older protocol, where all transactions of an incarnation have one epoch.
fn end(known: &Transaction, holder: Incarnation, commits: bool, now: TimestampMs) -> Result<Verdict, Code> {
    check_holder(known, holder)?;
    match (known.state, commits) {
        (State::Ongoing, _) => Ok(Verdict::GrantedWith(ending(known, commits, now))),
        (State::CompleteCommit, true) | (State::CompleteAbort, false) => Ok(Verdict::Granted),
        _ => Err(Code::InvalidState),
    }
}

/// In the newer one, where nothing of a transaction fits the next.
fn end_epoch(
    known: &Transaction,
    holder: Incarnation,
    commits: bool,
    now: TimestampMs,
    new_id: NewId<'_>,
) -> Result<Verdict, Code> {
    if known.before == Some(holder) {
        return match (known.state, commits) {
            (State::CompleteCommit, true) | (State::CompleteAbort, false) => Ok(repeated(known, new_id)),
            (State::CompleteCommit, false) => Err(Code::InvalidState),
            _ => Err(Code::Fenced),
        };
    }
    check_holder(known, holder)?;
    if commits && known.state != State::Ongoing {
        return Err(Code::InvalidState);
    }
    // Its producer cannot know whether a batch has begun it: an abort raises the epoch in any case.
    let started = if known.state == State::Ongoing { known.started } else { now };
    let next =
        Transaction { holder: raised(holder), before: Some(holder), started, ..ending(known, commits, now) };
    // The markers name the old producer id. Then it is as if the producer asked once more.
    Ok(if next.holder.epoch == LAST_EPOCH { Verdict::After(next) } else { Verdict::GrantedWith(next) })
}
