//! Tests of requests that may take hours.

use core::time::Duration;

use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::messages::StatsRequest;
use ringmain_wire::native::storage::StorageRequest;

use super::world::World;
use crate::core::*;
use crate::error::ClientError;

const TIMEOUT: Duration = Duration::from_secs(30);

fn send_request(world: &mut World, request: StorageRequest) -> RequestId {
    let id = world.core.call(world.now, Call::storage(request), TIMEOUT);
    world.settle();
    id
}

fn is_served(world: &mut World) -> bool {
    let id = world.core.ask(world.now, Request::Stats(StatsRequest::default()), TIMEOUT);
    let is_response =
        |event: &Event| matches!(event, Event::Answered { request, outcome: Ok(_) } if *request == id);
    world.run(TIMEOUT, |world| world.events.iter().any(is_response))
}

#[test]
fn a_long_request_outlasts_timeouts_and_a_failover_and_is_sent_once() {
    let mut world = World::with_brokers(&["one", "two"], 1, 1, ClientConfig::default());
    let id = send_request(&mut world, StorageRequest::BackUp);
    assert!(is_served(&mut world), "it blocks other requests");
    world.advance(Duration::from_secs(10 * 3600));
    world.hung = Some("one");
    assert!(is_served(&mut world));
    assert_eq!(world.core.poll_response(), None);

    world.cut_all();
    world.advance(TIMEOUT);
    let (responded, outcome) = world.core.poll_response().unwrap();
    assert!(responded == id && matches!(outcome, Err(ClientError::ConnectionLost { .. })), "{outcome:?}");
    assert_eq!(world.broker.storage_requests, 1);
}

#[test]
fn a_long_request_that_cannot_be_sent_times_out() {
    let mut world = World::new(1, 1);
    world.settle();
    world.down = true;
    send_request(&mut world, StorageRequest::BackUp);
    world.advance(TIMEOUT);
    assert!(matches!(world.core.poll_response(), Some((_, Err(ClientError::TimedOut { .. })))));
}

#[test]
fn the_connection_of_a_long_request_ends_with_it() {
    let mut world = World::new(1, 1);
    let id = send_request(&mut world, StorageRequest::BackUp);
    assert_eq!(world.core.links.established(), 2);
    world.core.forget(id);
    assert!(is_served(&mut world));
    assert_eq!(world.core.links.established(), 1);

    send_request(&mut world, StorageRequest::VerifyBackup { at: None, reads_objects: true });
    let (_, outcome) = world.core.poll_response().unwrap();
    assert_eq!(outcome.unwrap_err().code(), ErrorCode::Unsupported);
    assert_eq!(world.core.links.established(), 1);
}
