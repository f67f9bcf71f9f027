//! Drains the event loop at shutdown: in-flight operations finish, no new ones start, and the host gets no more events.

use super::clock;
use super::completions::adopt;
use super::engine::Engine;
use super::error::RingError;
use super::event_loop::EventLoop;
use super::operations::{FileCall, Operation};
use super::tokens::{OperationId, Token};
use crate::host::Host;
use crate::time::Mono;

impl<H: Host, N: Engine> EventLoop<H, N> {
    /// Returns once no operation is in flight. Waits indefinitely for file operations, up to the linger time of a closing connection for
    /// sends, and for nothing else.
    pub(super) fn drain(&mut self) -> Result<(), RingError> {
        self.listeners.close();
        for id in self.waiting_operations() {
            self.engine.cancel(id);
        }
        let mut send_deadline = Some(clock::monotonic() + self.linger);
        while self.engine.under_way() > 0 {
            let timeout = send_deadline.map(|time| time.since(clock::monotonic()));
            self.engine.submit_and_wait(timeout)?;
            while let Some(completion) = self.engine.completion() {
                if let Token::Operation(id) = completion.token {
                    self.abandon(id, completion.result);
                }
            }
            if send_deadline.is_some_and(|time: Mono| time <= clock::monotonic()) {
                send_deadline = None;
                self.abort_sends();
            }
        }
        // Submit queued wake-ups even if no operation was in flight.
        self.engine.submit()
    }

    /// Returns the operations that may wait forever: accepts, connects, receives and the doorbell read.
    fn waiting_operations(&self) -> Vec<OperationId> {
        let waits = |operation: &Operation| match operation {
            Operation::Accept { .. }
            | Operation::Connect { .. }
            | Operation::ReceiveProvided { .. }
            | Operation::ReceiveInto { .. }
            | Operation::ReadDoorbell { .. } => true,
            Operation::Send { .. } | Operation::File { .. } => false,
        };
        let waiting = self.engine.operations().filter(|(_, operation)| waits(operation));
        waiting.map(|(id, _)| id).collect()
    }

    /// Retires a completed operation. Only a partial send is continued; newly created descriptors are closed.
    fn abandon(&mut self, id: OperationId, result: Result<usize, i32>) {
        match self.engine.finish(id) {
            Operation::Send { connection, socket, mut outgoing } => {
                let continues = result.is_ok_and(|count| count > 0 && !outgoing.advance(count));
                if continues {
                    self.engine.start(Operation::Send { connection, socket, outgoing });
                }
            }
            Operation::Accept { .. }
            | Operation::File { call: FileCall::Open { .. } | FileCall::OpenDirectory { .. }, .. } => {
                drop(result.map(adopt));
            }
            _ => {}
        }
    }

    fn abort_sends(&mut self) {
        let mut sending = Vec::new();
        for (_, operation) in self.engine.operations() {
            if let Operation::Send { connection, .. } = operation {
                sending.push(*connection);
            }
        }
        for connection in sending {
            self.connections.get(connection).shut_down();
        }
    }
}
