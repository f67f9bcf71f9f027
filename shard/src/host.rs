//! The only interface between a shard's logic and the executor of its effects.

use crate::effect::Effects;
use crate::event::{ConnectionId, Event};
use crate::time::{Mono, Now};

/// Takes a few bytes at once, which saves the effect, the operation and the event of a send.
pub trait Transport {
    /// Sends what a connection takes without waiting, and returns how many bytes that is. The rest needs an
    /// [`Effect::Send`](crate::effect::Effect::Send), which also reports errors. The connection must have no such send pending.
    fn try_send(&mut self, connection: ConnectionId, bytes: &[u8]) -> usize;

    /// Returns the time after those sends, if they take any.
    fn now(&mut self) -> Option<Mono> {
        None
    }
}

/// A [`Transport`] that leaves every send to an effect.
#[derive(Debug)]
pub struct NoTransport;

impl Transport for NoTransport {
    fn try_send(&mut self, _: ConnectionId, _: &[u8]) -> usize {
        0
    }
}

/// The logic of one shard. The event loop drives it in production and the simulator in tests, and neither knows its internals.
///
/// An iteration consists of any number of calls to [`handle`](Self::handle) and [`poll_awaited`](Self::poll_awaited), then one to
/// [`finish_turn`](Self::finish_turn), unless the host has let it be skipped. Effects may be started after each call.
pub trait Host {
    /// The type of cross-shard messages.
    type Mail: Send + 'static;

    /// Called just before serving starts. It may take as long as needed, because nothing waits for the host before its first iteration.
    fn begin(&mut self, _: Now) {}

    /// Handles an event.
    fn handle(&mut self, now: Now, event: Event<'_, Self::Mail>, effects: &mut Effects<Self::Mail>);

    /// Emits latency-critical work, such as log writes and responses, before the rest of the iteration is processed. Calling this is
    /// optional, because [`finish_turn`](Self::finish_turn) emits everything that is left.
    fn poll_awaited(&mut self, _: Now, _: &mut Effects<Self::Mail>) {}

    /// Like [`poll_awaited`](Self::poll_awaited), for an executor that can send at once.
    fn poll_with_transport(&mut self, now: Now, _: &mut dyn Transport, effects: &mut Effects<Self::Mail>) {
        self.poll_awaited(now, effects);
    }

    /// Ends an iteration whose events have left nothing to emit and the deadline unchanged. If this returns true, no other call is needed
    /// for the iteration, and it is too short to be reported. Calling this is optional.
    fn try_skip_turn(&mut self, _: Now) -> bool {
        false
    }

    /// Like [`finish_turn`](Self::finish_turn) if that takes so little time that started effects can wait for it. Otherwise returns false,
    /// possibly after some effects, and `finish_turn` has to follow. Calling this is optional.
    fn try_finish_turn(&mut self, _: Now, _: &mut Effects<Self::Mail>) -> bool {
        false
    }

    /// Called after all pending events are handled. Emits batched work and acts on expired deadlines.
    fn finish_turn(&mut self, now: Now, effects: &mut Effects<Self::Mail>);

    /// Reports an iteration that lasted from `began` to `ended`, during which nothing else was served.
    fn handle_turn(&mut self, _began: Mono, _ended: Mono) {}

    /// Reports how long the event loop ran without sleeping, in and between iterations.
    fn handle_work(&mut self, _took: core::time::Duration) {}

    /// Returns when `finish_turn` must be called next if no event arrives first.
    fn deadline(&self) -> Option<Mono>;
}
