//! The one seam between logic and whatever carries its effects out.

use crate::effect::Effects;
use crate::event::Event;
use crate::time::{Mono, Now};

/// The logic of one shard. The ring loop drives it in production, the simulator in tests; neither knows what it does.
///
/// A turn is: any number of [`handle`](Self::handle) and [`poll_awaited`](Self::poll_awaited), then one
/// [`finish_turn`](Self::finish_turn). Effects may be started after each of them.
pub trait Host {
    /// What travels between shards.
    type Mail: Send + 'static;

    /// It is about to serve, and may take as long as it has to: nobody waits for it before its first turn.
    fn begin(&mut self, _: Now) {}

    /// Something happened.
    fn handle(&mut self, now: Now, event: Event<'_, Self::Mail>, effects: &mut Effects<Self::Mail>);

    /// Lets go what others wait for, such as records for the log and answers: it leaves before the rest of the turn is dealt with.
    /// Nothing rests on this being called, because [`finish_turn`](Self::finish_turn) lets go all that is left.
    fn poll_awaited(&mut self, _: Now, _: &mut Effects<Self::Mail>) {}

    /// Everything that had happened is handled: let gathered work go, and act on deadlines that have passed.
    fn finish_turn(&mut self, now: Now, effects: &mut Effects<Self::Mail>);

    /// A turn is over that lasted from `began` to `ended`: nobody was served meanwhile.
    fn handle_turn(&mut self, _began: Mono, _ended: Mono) {}

    /// The loop has not slept for so long, in turns and between them.
    fn handle_work(&mut self, _took: core::time::Duration) {}

    /// When `finish_turn` is wanted next if nothing happens before.
    fn deadline(&self) -> Option<Mono>;
}
