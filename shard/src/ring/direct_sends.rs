//! Sends small frames with a system call each, while there are few of them.

use rustix::net::{SendFlags, send};

use super::clock;
use super::connections::{Connections, Phase};
use super::pacing::SMALL_BYTES;
use crate::event::ConnectionId;
use crate::host::Transport;
use crate::time::Mono;

/// Further sends share a submission with the log's write, which they would otherwise delay.
pub(super) const DIRECT_SENDS_MAX: usize = 4;

pub(super) struct DirectSends<'a> {
    pub(super) connections: &'a mut Connections,
    /// How many more may be tried.
    pub(super) left: usize,
}

impl Transport for DirectSends<'_> {
    fn try_send(&mut self, id: ConnectionId, bytes: &[u8]) -> usize {
        let connection = self.connections.find(id).filter(|it| it.phase == Phase::Open && it.send.is_none());
        let Some(connection) = connection.filter(|_| self.left > 0 && bytes.len() <= SMALL_BYTES) else {
            return 0;
        };
        self.left -= 1;
        // After an error, the engine's send fails too.
        send(&connection.socket, bytes, SendFlags::DONTWAIT | SendFlags::NOSIGNAL).unwrap_or(0)
    }

    fn now(&mut self) -> Option<Mono> {
        Some(clock::monotonic())
    }
}
