//! Tracks a multi-group request, which tools send for all groups: one coordinator request per group, and a response that is encoded as the
//! coordinators respond.
//!
//! The number of requests in flight is limited, so that other clients are served in between and few responses wait to be encoded.

use std::collections::VecDeque;

use ringmain_coordinators::groups::{GroupReply, Request};
use ringmain_wire::collections::SortedMap;

use crate::host::audit::PendingChange;
use crate::host::permissions::AclEvaluator;
use crate::host::reply::Reply;
use crate::host::requester::Requester;

/// The maximum number of per-group requests in flight for one client request.
const IN_FLIGHT_MAX: usize = 256;

/// The coordinator responses that one client request is waiting for.
#[derive(Debug)]
pub struct MultiGroupGather {
    pub(super) from: Requester,
    reply: Reply,
    /// The audit lines of the requests in flight, by position.
    pub(super) changes: SortedMap<u32, PendingChange>,
    /// The responses to the requests from position `first_index` on. Each is encoded once all earlier ones have been.
    responses: VecDeque<Option<GroupReply>>,
    first_index: u32,
    has_sent_all: bool,
    /// The request is queued to continue when there is time.
    is_queued: bool,
}

impl MultiGroupGather {
    /// Starts a multi-group request. The form of `reply` supplies the per-group requests.
    pub(super) fn new(from: Requester, reply: Reply) -> Self {
        Self {
            from,
            reply,
            changes: SortedMap::new(),
            responses: VecDeque::new(),
            first_index: 0,
            has_sent_all: false,
            is_queued: false,
        }
    }

    pub(super) fn reply(&self) -> &Reply {
        &self.reply
    }

    pub(super) fn into_reply(self) -> Reply {
        self.reply
    }

    /// Returns the next per-group request and its position.
    pub(super) fn poll_request(&mut self) -> Option<(u32, Request)> {
        if self.has_sent_all || self.responses.len() == IN_FLIGHT_MAX {
            return None;
        }
        let Some(request) = self.reply.context.encoder.next_group_request() else {
            self.has_sent_all = true;
            return None;
        };
        let position = self.first_index + self.responses.len() as u32;
        self.responses.push_back(None);
        Some((position, request))
    }

    pub(super) fn take_change(&mut self, position: u32) -> PendingChange {
        self.changes.remove(&position).unwrap_or_default()
    }

    /// Stops sending requests, because the client has disconnected.
    pub(super) fn give_up(&mut self) {
        self.has_sent_all = true;
    }

    /// Handles a coordinator's response. The client gets only what it is authorized to see.
    pub(super) fn handle_response(
        &mut self,
        position: u32,
        response: GroupReply,
        evaluator: AclEvaluator<'_>,
    ) {
        self.responses[(position - self.first_index) as usize] = Some(response);
        while let Some(response) = self.responses.pop_front_if(|response| response.is_some()).flatten() {
            self.reply.context.encoder.record_group_response(&response, evaluator);
            self.first_index += 1;
        }
    }

    /// Returns whether all responses have been encoded.
    pub(super) fn is_over(&self) -> bool {
        self.has_sent_all && self.responses.is_empty()
    }

    /// Returns whether all per-group requests have been sent.
    pub(super) fn has_sent_all(&self) -> bool {
        self.has_sent_all
    }

    /// Marks the request as queued if it can send more and is not queued yet. Returns whether the caller has to enqueue it.
    pub(super) fn try_mark_queued(&mut self) -> bool {
        let can_continue = !self.has_sent_all && self.responses.len() < IN_FLIGHT_MAX;
        can_continue && !core::mem::replace(&mut self.is_queued, true)
    }

    /// Marks the request as no longer queued.
    pub(super) fn mark_dequeued(&mut self) {
        self.is_queued = false;
    }
}
