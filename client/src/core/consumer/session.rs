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
    /// The broker is of an older release.
    is_unsupported: bool,
}

impl FetchSession {
    /// Returns whether a fetch is to be sent as an incremental one.
    pub(crate) const fn is_worthwhile(&self, fetch: &FetchRequest) -> bool {
        !self.is_unsupported && fetch.parts.len() > FULL_FETCH_PARTS_MAX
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
    pub(crate) fn handle_refused(&mut self, is_unsupported: bool) {
        *self = Self { partitions: SortedMap::new(), is_unsupported };
    }
}
