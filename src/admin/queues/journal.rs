//! Reads the journal of a dead-letter topic, which lists the letters that were sent or discarded.
//!
//! A redrive writes it in the same transactions as the jobs. Committed offsets would not do: they expire, and cannot describe the gaps that
//! a filter leaves.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use ringmain_client::{Client, ClientError, ConsumerConfig, ErrorCode, Offset, Record, Records, Start};
use ringmain_metadata::config::{REDRIVE_JOURNALS, originals};
use ringmain_metadata::share_settings::journal_of;
use ringmain_wire::native::retention::DeletedLetters;

use super::redrive::Topic;

/// The key of the journal's records that list discarded letters.
pub(super) const DISCARDED: &str = "discarded";
/// The timestamp of a [`LetterId`] that stands for all letters below its offset, which were deleted.
pub(super) const ALL_BELOW: i64 = i64::MIN;

/// A letter's partition, offset and timestamp. The timestamp tells letters apart if a recreated topic reuses offsets.
pub(super) type LetterId = (u32, i64, i64);
/// The letters that earlier runs have dealt with, and whether each was discarded.
pub(super) type Journal = BTreeMap<LetterId, bool>;

/// Returns how many letters were deleted from these partitions of a dead-letter `topic`, and neither sent nor discarded.
///
/// # Errors
/// Returns the broker's error, also if the user may not read the journal.
pub(super) async fn count_lost_letters(
    client: &Client,
    topic: &str,
    partitions: &[DeletedLetters],
    timeout: Duration,
) -> Result<u64, ClientError> {
    let letters = Topic::describe(client, topic).await?;
    let mut listed = read_own(client, &journal_of(topic), timeout).await?.unwrap_or_default();
    listed.extend(read_former(client, &letters, |_| true, timeout).await?);
    Ok(partitions.iter().map(|it| count_deleted(&listed, it.partition.get(), it.start.get())).sum())
}

/// Reads a journal, if it exists.
pub(super) async fn read_own(
    client: &Client,
    journal: &str,
    timeout: Duration,
) -> Result<Option<Journal>, ClientError> {
    let mut listed = Journal::new();
    let mut entries = match read(client, journal, Start::Beginning).await {
        Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => return Ok(None),
        entries => entries?.0,
    };
    let mut has_others = false;
    while let Some(Record { key, value, .. }) = next(&mut entries, timeout).await? {
        let is_discarded = key.as_deref() == Some(DISCARDED.as_bytes());
        match serde_json::from_slice::<Vec<LetterId>>(&value.unwrap_or_default()) {
            Ok(ids) => listed.extend(ids.into_iter().map(|id| (id, is_discarded))),
            Err(_) => has_others = true,
        }
    }
    // A stray record in a journal does no harm, but this may be an application's topic.
    if has_others && listed.is_empty() {
        let message = format!(
            "{journal:?} is needed to list the sent letters, but has only other records; delete it, or give it another name with `topic undelete --as`"
        );
        return Err(ClientError::refused(ErrorCode::InvalidRequest, message));
    }
    Ok(Some(listed))
}

/// Reads the journals that a topic of `letters` had before it was undeleted or restored under another name, as far as the user may.
pub(super) async fn read_former(
    client: &Client,
    letters: &Topic,
    may_be_former: impl Fn(&str) -> bool,
    timeout: Duration,
) -> Result<Journal, ClientError> {
    let mut journals =
        BTreeSet::from_iter(originals::names(letters.settings.get(REDRIVE_JOURNALS)).map(str::to_owned));
    journals.extend(letters.originals().filter(|name| may_be_former(name)).map(journal_of));
    let mut listed = Journal::new();
    for journal in journals {
        match read_own(client, &journal, timeout).await {
            // Such a topic is no journal.
            Err(error) if matches!(error.code(), ErrorCode::InvalidTopicName | ErrorCode::InvalidRequest) => {
            }
            Err(error) if error.is_not_permitted() => {}
            former => listed.extend(former?.into_iter().flatten()),
        }
    }
    Ok(listed)
}

/// Returns the records of a topic, and their offsets in each partition.
pub(super) async fn read(
    client: &Client,
    topic: &str,
    from: Start,
) -> Result<(Records, Vec<Range<Offset>>), ClientError> {
    let consumer = client.consumer(ConsumerConfig::default());
    let ranges = consumer.assign_range(topic, from..Start::End).await?;
    Ok((consumer.records(), ranges))
}

pub(super) async fn next(records: &mut Records, timeout: Duration) -> Result<Option<Record>, ClientError> {
    let timed_out = |_| ClientError::timed_out("the dead letters and their journal");
    tokio::time::timeout(timeout, records.next()).await.map_err(timed_out)?.transpose()
}

/// Returns how many letters below a partition's `start` were neither sent nor discarded.
pub(super) fn count_deleted(listed: &Journal, partition: u32, start: i64) -> u64 {
    let ids = || listed.range((partition, 0, ALL_BELOW)..=(partition, start, ALL_BELOW)).map(|(id, _)| id);
    let from = ids().filter(|id| id.2 == ALL_BELOW).map(|id| id.1).max().unwrap_or(0);
    let done: BTreeSet<i64> = ids().filter(|id| id.2 != ALL_BELOW && id.1 >= from).map(|id| id.1).collect();
    start.abs_diff(from) - done.len() as u64
}

pub(super) fn id(letter: &Record) -> LetterId {
    (letter.partition.get(), letter.offset.get(), letter.timestamp.get())
}
