//! Answers of clients, as bytes that are sent from where they are.

use bytes::Bytes;
use ringmain_shard::event::ConnectionId;
use ringmain_wire::ids::ShardId;

use super::ShardHost;
use super::connection::AnswerKey;
use super::stages::ProduceTimes;
use crate::host::components::Clients;

/// A piece of an answer, and the shard that has lent its memory.
#[derive(Clone, Debug)]
pub struct Segment {
    /// The bytes.
    pub bytes: Bytes,
    /// Whose records they are; `None` for bytes that were made for this answer.
    pub owner: Option<ShardId>,
    /// Of the produce request that it answers.
    pub times: Option<ProduceTimes>,
}

impl Segment {
    /// Bytes that were made for an answer.
    pub const fn made(bytes: Bytes) -> Self {
        Self { bytes, owner: None, times: None }
    }
}

/// An answer.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Bytes that were made for it.
    Made(Segment),
    /// Pieces that follow each other.
    Gathered(Vec<Segment>),
}

impl Answer {
    pub(super) fn segments(&self) -> &[Segment] {
        match self {
            Self::Made(segment) => core::slice::from_ref(segment),
            Self::Gathered(segments) => segments,
        }
    }

    pub(super) fn into_segments(self) -> impl Iterator<Item = Segment> {
        let (made, gathered) = match self {
            Self::Made(segment) => (Some(segment), Vec::new()),
            Self::Gathered(segments) => (None, segments),
        };
        made.into_iter().chain(gathered)
    }

    pub(super) fn bytes(&self) -> usize {
        self.segments().iter().map(|segment| segment.bytes.len()).sum()
    }
}

impl ShardHost {
    /// Answers a request.
    pub(crate) fn answer(&mut self, key: AnswerKey, segments: Vec<Segment>) {
        match self.clients.connections.get_mut(&key.connection) {
            Some(connection) => {
                if connection.answer(key, Answer::Gathered(segments)) {
                    self.clients.turns.postpone(key.connection);
                }
                self.clients.touched.push(key.connection);
            }
            None => {
                let segments = segments.into_iter().map(|segment| (segment.owner, segment.bytes));
                self.release(segments);
            }
        }
    }
}

impl Clients {
    /// Answers with bytes of this shard.
    pub(crate) fn answer_own(&mut self, key: AnswerKey, bytes: Bytes) {
        self.answer_timed(key, bytes, None);
    }

    /// The same, and with `times` what is left of a produce request is measured.
    pub(crate) fn answer_timed(&mut self, key: AnswerKey, bytes: Bytes, times: Option<ProduceTimes>) {
        if let Some(connection) = self.connections.get_mut(&key.connection) {
            if connection.answer(key, Answer::Made(Segment { bytes, owner: None, times })) {
                self.turns.postpone(key.connection);
            }
            self.touched.push(key.connection);
        }
    }

    /// Answers the request that is being looked at.
    pub(crate) fn answer_at_once(&mut self, id: ConnectionId, bytes: Bytes) {
        if let Some(connection) = self.connections.get_mut(&id) {
            let key = connection.reserve_answer();
            self.answer_own(key, bytes);
        }
    }
}
