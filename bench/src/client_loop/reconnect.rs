//! Re-establishes connections that were lost with their node, and resumes where they stopped.
//!
//! The current leaders are looked up on a separate thread, because the lookup blocks and the other connections must continue.

use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use rustix::event::epoll;

use super::connection::Role;
use super::{Client, LoopError};
use crate::target::{Leaders, Partition, Socket};

/// The delay before the first leader lookup after a loss, and between lookups. Connections that are lost together share a lookup.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);

/// A lost connection and its partitions.
type Lost = (usize, Vec<Partition>);

/// Tracks the connections that are being re-established.
pub(super) struct Reconnector {
    lost: Sender<Lost>,
    made: Receiver<(usize, Socket)>,
    missing: usize,
}

impl Reconnector {
    /// Starts the thread that looks up leaders and reconnects.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be started.
    pub(super) fn start(leaders: Box<dyn Leaders>) -> io::Result<Self> {
        let (lost, wanted) = channel();
        let (found, made) = channel();
        // The thread exits when the run ends.
        std::thread::Builder::new()
            .name("bench-leaders".to_owned())
            .spawn(move || search(leaders, &wanted, &found))?;
        Ok(Self { lost, made, missing: 0 })
    }

    /// Returns whether any connection is being re-established.
    pub(super) fn is_searching(&self) -> bool {
        self.missing > 0
    }

    fn handle_lost(&mut self, lost: Lost) {
        self.missing += 1;
        // The send fails only if the thread has panicked; the connection then stays lost.
        let _ = self.lost.send(lost);
    }

    fn poll_made(&mut self) -> Option<(usize, Socket)> {
        if self.missing == 0 {
            return None;
        }
        let made = self.made.try_recv().ok()?;
        self.missing -= 1;
        Some(made)
    }
}

fn search(mut leaders: Box<dyn Leaders>, lost: &Receiver<Lost>, found: &Sender<(usize, Socket)>) {
    let mut waiting: Vec<Lost> = Vec::new();
    loop {
        let next = if waiting.is_empty() {
            lost.recv().map_err(RecvTimeoutError::from)
        } else {
            lost.recv_timeout(REQUEST_INTERVAL)
        };
        match next {
            Ok(connection) => waiting.push(connection),
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => {
                if leaders.find() {
                    waiting.retain(|(connection, partitions)| match leaders.connect(partitions) {
                        // The send fails once the run is over.
                        Some(socket) => found.send((*connection, socket)).is_err(),
                        None => true,
                    });
                }
            }
        }
    }
}

impl Client<'_> {
    /// Continues without a connection until it is re-established. If the target cannot reconnect, `error` ends the run.
    pub(super) fn handle_lost(&mut self, index: usize, error: LoopError) -> Result<(), LoopError> {
        let Some(reconnector) = &mut self.reconnector else { return Err(error) };
        let connection = &mut self.connections[index];
        epoll::delete(&self.poller, &connection.pipe)
            .map_err(|error| LoopError::Io { during: "leaving a lost connection", error: error.into() })?;
        connection.handle_lost();
        let read = connection.partitions.iter().copied();
        reconnector.handle_lost((index, read.chain(self.traffic.partitions_of(index)).collect()));
        Ok(())
    }

    /// Resumes the connections that have been re-established.
    pub(super) fn resume_connections(&mut self) -> Result<(), LoopError> {
        while let Some((index, socket)) = self.reconnector.as_mut().and_then(Reconnector::poll_made) {
            let connection = &mut self.connections[index];
            let has_begun = match &connection.role {
                Role::Producing(_) => true,
                Role::Consuming { reader, .. } => self.readers[*reader].began.is_some(),
            };
            let failed = |error| LoopError::Io { during: "preparing a connection", error };
            connection.resume(socket, has_begun).map_err(failed)?;
            let data = epoll::EventData::new_u64(index as u64);
            epoll::add(&self.poller, &connection.pipe, data, epoll::EventFlags::IN)
                .map_err(|error| failed(error.into()))?;
            self.flush(index)?;
        }
        Ok(())
    }
}
