//! What shards tell each other about fetches, in letters: a fetch may wait long, so those of many clients are under way at a time.

use bytes::Bytes;
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::ShardId;

use super::gathering::Telling;
use super::{FetchPart, FetchedPart};
use crate::host::ShardHost;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::post::Letter;
use crate::host::requests::{Asker, LocalFetch};

/// One line of a letter between shards.
#[derive(Debug)]
pub enum FetchPost {
    /// Read partitions you own. Answered with `Answer`.
    Ask {
        /// The sender's request.
        request: RequestNumber,
        /// What to read, with its place in the request.
        parts: Vec<(u32, FetchPart)>,
        /// Wait for that many bytes,
        bytes_min: usize,
        /// give no more than that, but one batch if there is one,
        bytes_max: usize,
        /// tell with `Bytes` whenever there are so many more meanwhile,
        step_bytes: Option<usize>,
        /// and answer at this time at the latest.
        deadline: Mono,
    },
    /// There are so many bytes by now of what you asked for.
    Bytes {
        /// The request.
        request: RequestNumber,
        /// All of them.
        bytes: usize,
    },
    /// Tell that in finer steps.
    Step {
        /// The request.
        request: RequestNumber,
        /// Of so many bytes.
        step_bytes: usize,
    },
    /// Answer that now.
    Cancel {
        /// The request.
        request: RequestNumber,
    },
    /// Answers `Ask`. The memory is the sender's and goes back with `Release`.
    Answer {
        /// The request.
        request: RequestNumber,
        /// What was read, with its place in the request.
        parts: Vec<(u32, FetchedPart, Vec<Bytes>)>,
    },
    /// Your memory back.
    Release {
        /// Slices that have been sent.
        segments: Vec<Bytes>,
    },
}

impl ShardHost {
    /// Sends what is to be said; last in a turn, because all before may add to it.
    pub(crate) fn poll_fetch_post(&mut self, effects: &mut Effects<Mail>) {
        for (to, letter) in self.peers.fetch_post.poll_letters() {
            effects.push(Effect::Mail { to, mail: Mail::Fetches { letter } });
        }
    }

    /// A letter has come.
    pub(crate) fn handle_fetch_post(
        &mut self,
        now: Mono,
        from: ShardId,
        letter: Letter<FetchPost>,
        effects: &mut Effects<Mail>,
    ) {
        for line in self.peers.fetch_post.open(from, letter) {
            match line {
                FetchPost::Ask { request, parts, bytes_min, bytes_max, step_bytes, deadline } => {
                    let asker = Asker::Shard(from, request);
                    let telling = step_bytes.map(Telling::in_steps);
                    let here = LocalFetch { asker, parts, bytes_min, bytes_max, telling, deadline };
                    self.fetch_share(now, here, effects);
                }
                FetchPost::Bytes { request, bytes } => {
                    self.handle_share_bytes(from, request, bytes, effects);
                }
                FetchPost::Step { request, step_bytes } => {
                    self.set_fetch_step(from, request, step_bytes, effects);
                }
                FetchPost::Cancel { request } => self.cancel_fetch_here(from, request, effects),
                FetchPost::Answer { request, parts } => self.handle_fetched(from, request, parts, effects),
                FetchPost::Release { segments } => {
                    self.data.lending.give_back(segments.iter().map(Bytes::len).sum());
                }
            }
        }
    }
}
