//! A request body that reports its progress.

use core::convert::Infallible;
use core::pin::Pin;
use core::task::{Context, Poll};
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::Notify;

/// Bodies are sent in pieces of at most this size, each of which counts as progress.
const PIECE_BYTES: usize = 128 << 10;

pub(crate) struct Upload {
    /// What is left to send. No part is empty.
    parts: VecDeque<Bytes>,
    progress: Arc<Notify>,
}

impl Upload {
    pub(crate) fn new(mut parts: Vec<Bytes>, progress: Arc<Notify>) -> Self {
        parts.retain(|part| !part.is_empty());
        Self { parts: parts.into(), progress }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.progress.notify_one();
        let piece = match self.parts.front_mut() {
            Some(part) if part.len() > PIECE_BYTES => Some(part.split_to(PIECE_BYTES)),
            _ => self.parts.pop_front(),
        };
        Poll::Ready(piece.map(Frame::data).map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.parts.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.parts.iter().map(|part| part.len() as u64).sum())
    }
}
