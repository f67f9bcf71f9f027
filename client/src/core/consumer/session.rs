//! Turns a connection's fetches into incremental ones, so that idle partitions cost the broker nothing.

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::fetch_session::{IncrementalFetchRequest, IncrementalFetchResponse};
use ringmain_wire::native::messages::{FetchPart, FetchRequest, FetchResponse, FetchedPart};

use super::SentFetch;
use crate::error::ClientError;

/// A fetch of at most this many partitions gains nothing from a session.
const FULL_FETCH_PARTS_MAX: usize = 8;

/// What the broker remembers for one connection.
#[derive(Debug, Default)]
pub(crate) struct FetchSession {
    /// How each partition is read, and its last result without batches.
    partitions: SortedMap<PartitionId, (FetchPart, Option<FetchedPart>)>,
}

impl FetchSession {
    /// Returns whether a fetch is to be sent as an incremental one.
    pub(crate) const fn is_worthwhile(fetch: &FetchRequest) -> bool {
        fetch.parts.len() > FULL_FETCH_PARTS_MAX
    }

    /// Returns the request that has the effect of `fetch`.
    pub(crate) fn request(&mut self, mut fetch: FetchRequest) -> IncrementalFetchRequest {
        let id = |part: &FetchPart| PartitionId::new(part.topic, part.partition);
        let (is_first, mut removed) = (self.partitions.is_empty(), Vec::new());
        let all = core::mem::take(&mut fetch.parts);
        for part in &all {
            match self.partitions.get_mut(&id(part)) {
                Some((known, _)) if known == part => continue,
                Some((known, _)) => known.clone_from(part),
                None => drop(self.partitions.insert(id(part), (part.clone(), None))),
            }
            fetch.parts.push(part.clone());
        }
        if self.partitions.len() > all.len() {
            let wanted: SortedSet<PartitionId> = all.iter().map(id).collect();
            removed.extend(self.partitions.extract_if(.., |id, _| !wanted.contains(id)).map(|(id, _)| id));
        }
        IncrementalFetchRequest { is_first, fetch, removed }
    }

    /// Returns the response that a full fetch of `sent` would have had, and reorders `sent` to match it. Also returns the parts that it
    /// has taken out of `sent`, because the broker may not have read them.
    ///
    /// # Errors
    /// Fails if the response has other partitions.
    pub(crate) fn complete(
        &mut self,
        sent: &mut Vec<SentFetch>,
        IncrementalFetchResponse { has_session, parts: reported }: IncrementalFetchResponse,
    ) -> Result<(FetchResponse, Vec<SentFetch>), ClientError> {
        let positions: SortedMap<PartitionId, usize> = reported.iter().map(|&(id, _)| id).zip(0..).collect();
        sent.sort_by_cached_key(|sent| positions.get(&sent.partition).copied().unwrap_or(usize::MAX));
        if !sent.iter().take(reported.len()).map(|sent| sent.partition).eq(reported.iter().map(|&(id, _)| id))
        {
            return Err(ClientError::Protocol {
                violation: "a fetch response that does not match its request",
            });
        }
        let (mut parts, mut unread) = (Vec::with_capacity(sent.len()), Vec::new());
        for (id, part) in reported {
            if let Some((_, last)) = self.partitions.get_mut(&id) {
                *last = (part.error == 0).then_some(FetchedPart { length: 0, ..part });
            }
            parts.push(part);
        }
        if !has_session {
            self.partitions.clear();
        }
        unread.extend(sent.extract_if(parts.len().., |sent| {
            let last = self.partitions.get(&sent.partition).and_then(|(_, last)| last.clone());
            last.map(|last| parts.push(last)).is_none()
        }));
        Ok((FetchResponse { parts }, unread))
    }

    /// Handles the refusal of an incremental fetch, which may or may not have changed the session.
    pub(crate) fn handle_refused(&mut self) {
        self.partitions.clear();
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId};

    use super::*;

    fn id(index: u32) -> PartitionId {
        PartitionId::new(TopicId([1; 16]), PartitionIndex(index))
    }

    /// Returns a fetch of partitions from offsets, and what the consumer keeps of it.
    fn fetch(parts: &[(u32, i64)]) -> (FetchRequest, Vec<SentFetch>) {
        let leader_epoch = LeaderEpoch(1);
        let sent = parts.iter().map(|&(index, offset)| SentFetch {
            partition: id(index),
            offset: Offset(offset),
            leader_epoch,
            generation: 0,
        });
        let part = |SentFetch { partition, offset, .. }| FetchPart {
            topic: partition.topic,
            partition: partition.index,
            offset,
            bytes_max: 1,
            leader_epoch,
        };
        (FetchRequest { parts: sent.clone().map(part).collect(), ..FetchRequest::default() }, sent.collect())
    }

    fn result(high_watermark: i64, length: u32) -> FetchedPart {
        FetchedPart { error: 0, high_watermark: Offset(high_watermark), log_start: Offset::ZERO, length }
    }

    fn response(has_session: bool, parts: &[(u32, i64, u32)]) -> IncrementalFetchResponse {
        let parts = parts.iter().map(|&(index, end, length)| (id(index), result(end, length))).collect();
        IncrementalFetchResponse { has_session, parts }
    }

    fn opened() -> FetchSession {
        let (mut session, (request, mut sent)) = (FetchSession::default(), fetch(&[(0, 0), (1, 5), (2, 0)]));
        assert!(session.request(request).is_first);
        session.complete(&mut sent, response(true, &[(0, 1, 70), (1, 5, 0), (2, 0, 0)])).unwrap();
        session
    }

    #[test]
    fn only_changes_are_sent_and_the_other_results_are_repeated() {
        let (mut session, (request, mut sent)) = (opened(), fetch(&[(1, 5), (0, 1), (3, 0)]));
        let expected = IncrementalFetchRequest {
            is_first: false,
            fetch: fetch(&[(0, 1), (3, 0)]).0,
            removed: vec![id(2)],
        };
        assert_eq!(session.request(request), expected);
        let (full, unread) = session.complete(&mut sent, response(true, &[(3, 2, 90)])).unwrap();
        assert_eq!(Vec::from_iter(sent.iter().map(|it| it.partition)), [3, 1, 0].map(id));
        assert_eq!((full.parts, unread), (vec![result(2, 90), result(5, 0), result(1, 0)], Vec::new()));
    }

    #[test]
    fn after_the_end_of_a_session_nothing_is_assumed() {
        let (mut session, (request, mut sent)) = (opened(), fetch(&[(0, 1), (1, 5)]));
        session.request(request.clone());
        let (full, unread) = session.complete(&mut sent, response(false, &[(1, 6, 70)])).unwrap();
        assert_eq!((full.parts, sent.len(), unread[0].partition), (vec![result(6, 70)], 1, id(0)));
        assert_eq!(
            session.request(request.clone()),
            IncrementalFetchRequest { is_first: true, fetch: request, removed: Vec::new() }
        );
    }

    #[test]
    fn a_result_that_was_not_asked_for_is_a_violation() {
        for parts in [&[(9, 1, 0)][..], &[(0, 1, 0), (0, 1, 0)]] {
            assert!(opened().complete(&mut fetch(&[(0, 1), (1, 5)]).1, response(true, parts)).is_err());
        }
    }
}
