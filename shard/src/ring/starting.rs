//! Turns the host's effects into engine operations.

use std::os::fd::AsRawFd;

use bytes::{Bytes, BytesMut};
use ringmain_wire::ids::ShardId;

use super::connections::{Phase, Receive};
use super::engine::Engine;
use super::event_loop::EventLoop;
use super::operations::Operation;
use super::outgoing::Outgoing;
use crate::compaction::{Compacted, CompactionError, CompactionEvent, CompactionRequest};
use crate::effect::Effect;
use crate::event::{ConnectionId, Event};
use crate::host::Host;
use crate::inspection::{Inspected, InspectionRequest, Unsound};
use crate::mailbox::SendError;

impl<H: Host, N: Engine> EventLoop<H, N> {
    /// Starts the host's effects in order. Effects after `Stop` are dropped.
    #[inline]
    pub(super) fn start_effects(&mut self) {
        while !self.effects.is_empty() {
            self.start_all();
        }
    }

    #[inline(never)]
    fn start_all(&mut self) {
        // An effect that cannot start is reported immediately, and the host may respond with more effects.
        core::mem::swap(&mut self.effects, &mut self.starting);
        self.starting.reverse();
        while let Some(effect) = self.starting.pop() {
            if self.stopping.is_none() {
                self.start(effect);
            }
        }
    }

    #[inline(always)]
    fn start(&mut self, effect: Effect<H::Mail>) {
        match effect {
            Effect::Receive { connection, into } => self.receive(connection, into),
            Effect::Send { connection, segments } => self.send(connection, segments),
            Effect::Close { connection } => self.close(connection),
            Effect::Connect { dial, address, within } => self.dial(dial, &address, within),
            Effect::StopAccepting => {
                for accept in self.listeners.close() {
                    self.engine.cancel(accept);
                }
            }
            Effect::File { token, operation } => {
                let call = self.files.call(operation);
                self.call(token, call);
            }
            Effect::Inspect { request } => self.inspect(request),
            Effect::CancelInspection { kind } => {
                if let Some(background) = &mut self.background {
                    background.cancel(kind);
                }
            }
            Effect::Compact { request } => self.compact(request),
            Effect::CancelCompaction => {
                if let Some(background) = &mut self.background {
                    background.cancel_compaction();
                }
            }
            Effect::Compute { token, computation } => {
                if let Err(problem) = self.computations.start(token, computation) {
                    self.event(Event::Computed { token, result: Err(problem) });
                }
            }
            Effect::Mail { to, mail } => self.mail(to, mail),
            Effect::Stop { reason } => self.stopping = Some(reason),
        }
    }

    #[inline(never)]
    fn receive(&mut self, id: ConnectionId, into: Option<BytesMut>) {
        let connection = self.connections.get(id);
        match connection.phase {
            Phase::Open => {}
            Phase::Closing => panic!("a receive on {id:?}, which is closing"),
            Phase::Failed => return,
        }
        assert_eq!(connection.receive, Receive::Idle, "one receive at a time on {id:?}");
        let socket = connection.as_raw_fd();
        let poll_first = connection.is_drained;
        connection.receive = Receive::UnderWay(match into {
            None => self.engine.start(Operation::ReceiveProvided { connection: id, socket, poll_first }),
            Some(buffer) => {
                assert!(buffer.capacity() > buffer.len(), "a receive on {id:?} into a full buffer");
                self.engine.start(Operation::ReceiveInto { connection: id, socket, poll_first, buffer })
            }
        });
    }

    #[inline(never)]
    fn send(&mut self, id: ConnectionId, segments: Vec<Bytes>) {
        let connection = self.connections.get(id);
        match connection.phase {
            Phase::Open => {}
            Phase::Closing => panic!("a send on {id:?}, which is closing"),
            Phase::Failed => {
                connection.unsent.extend(segments);
                return;
            }
        }
        assert!(connection.send.is_none(), "one send at a time on {id:?}");
        let socket = connection.as_raw_fd();
        let outgoing = Outgoing::whole(segments);
        connection.send = Some(self.engine.start(Operation::Send { connection: id, socket, outgoing }));
    }

    #[inline(never)]
    fn close(&mut self, id: ConnectionId) {
        let connection = self.connections.get(id);
        if connection.phase != Phase::Open {
            return;
        }
        connection.phase = Phase::Closing;
        if let Receive::UnderWay(receive) = connection.receive {
            self.engine.cancel(receive);
        }
        self.connections.linger(id, self.now.mono);
        self.connections.settle(id);
    }

    #[inline(never)]
    fn mail(&mut self, to: ShardId, mail: H::Mail) {
        match self.mailbox.send(to, mail) {
            Ok(()) => {}
            // The target shard has stopped, so the node is stopping and no response is awaited.
            Err(SendError::Gone(_)) => {}
            Err(SendError::Full(_)) => panic!("mail to shard {to}, which has no room for it"),
        }
    }

    #[inline(never)]
    fn inspect(&mut self, request: InspectionRequest) {
        match &mut self.background {
            Some(background) => background.inspect(request),
            None => {
                let inspected = Inspected { request, result: Err(Unsound::Unavailable) };
                self.host.handle(self.now, Event::Inspected { inspected }, &mut self.effects);
            }
        }
    }

    #[inline(never)]
    fn compact(&mut self, request: Box<CompactionRequest>) {
        match &mut self.background {
            Some(background) => background.compact(request),
            None => {
                let news = CompactionEvent::Ended(Err(CompactionError::Unavailable));
                let compacted = Compacted { partition: request.partition, news };
                self.host.handle(self.now, Event::Compacted { compacted }, &mut self.effects);
            }
        }
    }

    /// Restarts the receives that found no buffer, now that the buffers borrowed in this iteration have been returned.
    #[inline(always)]
    pub(super) fn start_starved(&mut self) {
        if !self.connections.any_starved() {
            return;
        }
        for id in self.connections.take_starved() {
            let connection = self.connections.get(id);
            let socket = connection.as_raw_fd();
            let again = Operation::ReceiveProvided { connection: id, socket, poll_first: false };
            connection.receive = Receive::UnderWay(self.engine.start(again));
        }
    }

    /// Keeps an accept in flight on every listening socket.
    #[inline(always)]
    pub(super) fn start_accepts(&mut self) {
        while let Some((listener, socket)) = self.listeners.poll_start(self.now.mono) {
            let accept = self.engine.start(Operation::Accept { listener, socket });
            self.listeners.started(listener, accept);
        }
    }
}
