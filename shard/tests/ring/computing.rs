//! Tests of computations off the event loop: the loop keeps serving and receives their results.

use std::io::{Read, Write};
use std::sync::mpsc;

use bytes::Bytes;
use ringmain_shard::computation::{Computation, ComputationToken};
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::event::{ConnectionId, Event, Received};

use crate::harness::{Reacting, Running, TIMEOUT};

/// The host responds to `?` with the result of a computation that ends only when a later client sends `!`.
#[test]
pub(crate) fn clients_are_served_while_something_is_computed() {
    let (end, ends) = mpsc::channel::<u8>();
    let mut ends = Some(ends);
    let mut requested: Option<ConnectionId> = None;
    let host = Reacting::with(move |event: Event<'_, ()>, effects: &mut Effects<()>| match event {
        Event::Accepted { connection, .. } => effects.push(Effect::Receive { connection, into: None }),
        Event::Received { connection, data: Received::Lent(b"?") } => {
            let ends = ends.take().expect("asked once");
            requested = Some(connection);
            let computation = Computation::new(move || ends.recv_timeout(TIMEOUT).expect("the other client"));
            effects.push(Effect::Compute { token: ComputationToken::Other(5), computation });
        }
        Event::Received { data: Received::Lent(b"!"), .. } => end.send(42).expect("it waits"),
        Event::Computed { token, result } => {
            assert_eq!(token, ComputationToken::Other(5));
            let response: Box<u8> = result.expect("no bug").downcast().expect("what the closure gave");
            let connection = requested.expect("before");
            effects.push(Effect::Send { connection, segments: vec![Bytes::from(vec![*response])] });
        }
        Event::Received { .. } | Event::Sent { .. } | Event::Closed { .. } => {}
        _ => panic!("not asked for: {event:?}"),
    });
    let running = Running::start(host, |_| ());
    let (mut first, mut second) = (running.connect(), running.connect());
    first.write_all(b"?").expect("open");
    second.write_all(b"!").expect("open");
    let mut response = [0];
    first.read_exact(&mut response).expect("answered");
    assert_eq!(response, [42]);
    running.shut_down();
}
