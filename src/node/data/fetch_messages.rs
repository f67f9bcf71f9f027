//! The cross-shard messages for fetches. They travel in envelopes, because a fetch may wait long and many can be outstanding at a time.

use bytes::Bytes;
use ringmain_scheduling::outbox::MailEnvelope;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::ShardId;

use super::fetch_session::Watcher;
use super::gathering::ProgressReporter;
use super::subscription::Push;
use super::{FetchPart, FetchedPart};
use crate::host::ShardHost;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::requests::{LocalFetch, RequestSender};

/// A fetch message in an envelope between shards.
#[derive(Debug)]
pub enum FetchMail {
    /// Requests a sub-fetch from the receiver's partitions. The response is `Response`.
    Request {
        /// The sender's request.
        request: RequestNumber,
        /// The partitions to read, each with its index in the request.
        parts: Vec<(u32, FetchPart)>,
        /// The number of bytes to wait for.
        bytes_min: usize,
        /// The size limit, though at least one batch is returned if there is one.
        bytes_max: usize,
        /// While waiting, report progress with `Bytes` whenever this many more bytes are available.
        step_bytes: Option<usize>,
        /// When to respond at the latest.
        deadline: Mono,
    },
    /// Reports the bytes available so far to a waiting sub-fetch.
    Bytes {
        /// The request.
        request: RequestNumber,
        /// The total available.
        bytes: usize,
    },
    /// Requests progress reports in smaller steps.
    Step {
        /// The request.
        request: RequestNumber,
        /// The new step, in bytes.
        step_bytes: usize,
    },
    /// Requests an immediate response.
    Cancel {
        /// The request.
        request: RequestNumber,
    },
    /// The response to `Request`. The memory belongs to the sender and is returned with `Release`.
    Response {
        /// The request.
        request: RequestNumber,
        /// The results, each with its index in the request.
        parts: Vec<(u32, FetchedPart, Vec<Bytes>)>,
    },
    /// Requests a `Push` whenever a partition gets records. Replaces any earlier subscription of the watcher.
    Subscribe {
        /// The session's partition.
        watcher: Watcher,
        /// Where the client reads.
        part: FetchPart,
    },
    /// Ends any subscription.
    Unsubscribe {
        /// The session's partition.
        watcher: Watcher,
    },
    /// The next records of a subscription.
    Push {
        /// The session's partition.
        watcher: Watcher,
        /// The records.
        push: Push,
    },
    /// Ends a subscription, because the partition has changed in a way that takes a sub-fetch.
    Changed {
        /// The session's partition.
        watcher: Watcher,
    },
    /// Returns borrowed memory to its owner.
    Release {
        /// Slices that have been sent.
        segments: Vec<Bytes>,
    },
}

impl ShardHost {
    /// Handles a received envelope of fetch messages.
    pub(crate) fn handle_fetch_envelope(
        &mut self,
        now: Mono,
        from: ShardId,
        envelope: MailEnvelope<FetchMail>,
        effects: &mut Effects<Mail>,
    ) {
        let mut changed = self.requests.spares.watchers.take();
        for message in self.peers.fetch_outbox.open(from, envelope) {
            match message {
                FetchMail::Request { request, parts, bytes_min, bytes_max, step_bytes, deadline } => {
                    let requester = RequestSender::Shard(from, request);
                    let reporter = step_bytes.map(ProgressReporter::with_step);
                    let here = LocalFetch { requester, parts, bytes_min, bytes_max, reporter, deadline };
                    self.start_sub_fetch(now, here, effects);
                }
                FetchMail::Bytes { request, bytes } => {
                    self.handle_sub_fetch_progress(from, request, bytes, effects);
                }
                FetchMail::Step { request, step_bytes } => {
                    self.set_fetch_step(from, request, step_bytes, effects);
                }
                FetchMail::Cancel { request } => self.cancel_local_fetch(from, request, effects),
                FetchMail::Response { request, parts } => self.handle_fetched(from, request, parts, effects),
                FetchMail::Subscribe { watcher, part } => self.handle_subscribe(watcher, part),
                FetchMail::Unsubscribe { watcher } => self.handle_unsubscribe(watcher),
                FetchMail::Push { watcher, push } => {
                    self.handle_push(watcher, push);
                    changed.push(watcher);
                }
                FetchMail::Changed { watcher } => {
                    if let Some(session) = self.clients.session_of(watcher) {
                        session.drop_subscription(watcher.slot);
                    }
                    changed.push(watcher);
                }
                FetchMail::Release { segments } => {
                    self.data.lending.give_back(segments.iter().map(Bytes::len).sum());
                }
            }
        }
        self.wake_fetch_sessions(changed, effects);
    }
}
