use bytes::Bytes;
use ringmain_shard::event::Listener;
use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT};
use ringmain_wire::native::messages::ProduceRequest;

use super::*;

const PAYLOAD_BYTES: u32 = 8 << 20;

fn connection(slot: u32) -> Connection {
    Connection::new(
        Requester {
            connection: ConnectionId { slot, generation: 0 },
            listener: Listener::Kafka,
            ends: None,
            encryption: None,
            user: None,
            roles: None,
            is_node_itself: false,
        },
        Protocol::Native,
        FRAME_BYTES_MAX_DEFAULT,
    )
}

/// Returns a connection that has received the start of a large frame.
fn half_way(slot: u32) -> Connection {
    let mut connection = connection(slot);
    connection.greet();
    let request = ProduceRequest::default();
    connection.keep(&frame::encode(Api::Produce.number(), false, 0, 1, &request, PAYLOAD_BYTES));
    connection
}

/// Polls the connection and returns the capacity of its receive buffer, or `None` if it is not being read.
fn poll(connection: &mut Connection, budget: &mut FrameBudget) -> Option<usize> {
    let mut effects: Effects<()> = Vec::new();
    connection.poll(Mono(0), budget, &mut TrafficCounters::default(), &mut effects);
    match effects.pop() {
        Some(Effect::Receive { into, .. }) => Some(into.map_or(0, |into| into.capacity())),
        _ => None,
    }
}

#[test]
fn a_receive_starts_without_a_poll_only_between_requests() {
    let receives = |mut connection: Connection| {
        let mut effects: Effects<()> = Vec::new();
        [(); 2].map(|()| connection.try_receive(&mut effects)).into_iter().filter(|&it| it).count() == 1
            && effects.len() == 1
    };
    let changed = |change: fn(&mut Connection)| {
        let mut connection = connection(0);
        change(&mut connection);
        connection
    };
    assert!(receives(connection(0)));
    assert!(
        !receives(half_way(0))
            && !receives(changed(Connection::close))
            && !receives(changed(|it| it.set_stalled(true)))
    );
}

#[test]
fn stalled_large_frames_stay_within_the_budget() {
    let mut budget = FrameBudget::new(FRAME_BYTES_MAX_DEFAULT);
    let mut stalled: Vec<Connection> = (0..100).map(half_way).collect();
    let held: usize = stalled.iter_mut().filter_map(|connection| poll(connection, &mut budget)).sum();
    assert!(held >= PAYLOAD_BYTES as usize && held <= 64 << 20, "{held}");
    let unread = stalled.iter().filter(|connection| !connection.receiving).count();
    assert!(unread > 90, "{unread}");
}

#[test]
fn budget_is_released_when_a_frame_is_handled_or_its_connection_closes() {
    let mut budget = FrameBudget::new(FRAME_BYTES_MAX_DEFAULT);
    let mut first = half_way(0);
    assert!(poll(&mut first, &mut budget).is_some());
    let mut others: Vec<Connection> = (1..100).map(half_way).collect();
    let unread: Vec<usize> =
        (0..others.len()).filter(|&index| poll(&mut others[index], &mut budget).is_none()).collect();
    first.handle_received(Mono(0));
    first.put_back(BytesMut::new(), 0);
    poll(&mut first, &mut budget);
    let next = budget.poll_admitted(Mono(0));
    assert_eq!(next, Some(others[unread[0]].client.connection));
    assert!(poll(&mut others[unread[0]], &mut budget).is_some());
    assert_eq!(budget.poll_admitted(Mono(0)), None);
    others[unread[0]].handle_received(Mono(0));
    others[unread[0]].close();
    poll(&mut others[unread[0]], &mut budget);
    assert_eq!(budget.poll_admitted(Mono(0)), Some(others[unread[1]].client.connection));
}

#[test]
fn no_budget_is_reserved_before_hello() {
    let mut budget = FrameBudget::new(FRAME_BYTES_MAX_DEFAULT);
    let mut connection = connection(0);
    assert!(connection.frame_bytes_max() <= 16 * 1024);
    connection.keep(&frame::encode(0, false, 0, 1, &ProduceRequest::default(), PAYLOAD_BYTES));
    assert_eq!(poll(&mut connection, &mut budget), Some(0));
    connection.greet();
    assert_eq!(connection.frame_bytes_max(), FRAME_BYTES_MAX_DEFAULT);
}

#[test]
fn fast_readers_get_more_records_and_slow_readers_fewer() {
    let mut budget = FrameBudget::new(FRAME_BYTES_MAX_DEFAULT);
    let mut connection = connection(0);
    let mut given = Vec::new();
    let (at_once, slowly) = (Duration::from_millis(1), Duration::from_secs(10));
    for (owner, taken_after, continues) in [
        (None, at_once, true),
        (Some(ShardId(0)), at_once, false),
        (None, at_once, false),
        (None, at_once, true),
        (Some(ShardId(1)), at_once, true),
        (Some(ShardId(1)), at_once, true),
        (Some(ShardId(1)), slowly, true),
        (Some(ShardId(1)), slowly, true),
    ] {
        given.push(connection.records_bytes_max() / 1024);
        let key = connection.reserve_response();
        connection.respond(key, EncodedResponse::Made(Segment { bytes: Bytes::from_static(b"some"), owner }));
        poll(&mut connection, &mut budget);
        connection.handle_sent(Mono(0) + taken_after);
        if continues {
            connection.handle_received(Mono(0));
        }
    }
    given.push(connection.records_bytes_max() / 1024);
    assert_eq!(given, [256, 256, 256, 256, 512, 1024, 2048, 1024, 512]);
}

#[test]
fn response_counts_as_unread_after_a_while() {
    let mut budget = FrameBudget::new(FRAME_BYTES_MAX_DEFAULT);
    let mut connection = connection(0);
    let key = connection.reserve_response();
    let bytes = Bytes::from_static(b"answer");
    connection.respond(key, EncodedResponse::Made(Segment { bytes, owner: None }));
    assert!(!connection.is_untaken(Mono(0) + RESPONSE_READ_TIMEOUT), "nothing is sent");
    poll(&mut connection, &mut budget);
    assert!(!connection.is_untaken(Mono(1)));
    assert!(connection.is_untaken(Mono(0) + RESPONSE_READ_TIMEOUT));
    connection.handle_sent(Mono(1));
    assert!(!connection.is_untaken(Mono(0) + RESPONSE_READ_TIMEOUT));

    let key = connection.reserve_response();
    let bytes = Bytes::from(vec![0; 60 * READ_BYTES_PER_SECOND_MIN]);
    connection.respond(key, EncodedResponse::Made(Segment { bytes, owner: Some(ShardId(0)) }));
    poll(&mut connection, &mut budget);
    assert!(!connection.is_untaken(Mono(0) + Duration::from_secs(59)), "a large one takes longer");
    assert!(connection.is_untaken(Mono(0) + Duration::from_secs(60)));
}

/// Takes this many bytes of each send.
struct Taking(usize);

impl Transport for Taking {
    fn try_send(&mut self, _: ConnectionId, bytes: &[u8]) -> usize {
        self.0.min(bytes.len())
    }
}

#[test]
fn what_a_direct_send_leaves_is_sent_before_any_later_response() {
    let (mut connection, traffic) = (connection(0), &mut TrafficCounters::default());
    let times = Some(ProduceTimes { arrived: Mono(0), settled: Mono(0) });
    let mut respond = |text: &'static str, taken| {
        let (key, mut effects) = (connection.reserve_response(), Effects::<()>::new());
        connection.respond(key, EncodedResponse::Buffered { bytes: text.into(), has_records: false, times });
        let is_sent =
            connection.try_send(Mono(0), &mut Taking(taken), traffic, &mut Pool::default()).is_some();
        connection.poll_send(Mono(0), traffic, &mut effects);
        let rest =
            if let Some(Effect::Send { segments, .. }) = effects.pop() { segments } else { Vec::new() };
        (is_sent, rest.concat())
    };
    assert_eq!(respond("first", 5), (true, Vec::new()));
    assert_eq!(respond("second", 2), (false, b"cond".to_vec()));
    assert_eq!(respond("third", 5), (false, Vec::new()));
    assert_eq!(connection.ready_bytes, 5);
}

#[test]
fn copied_records_are_sent_directly_and_raise_the_limit_like_borrowed_ones() {
    let (mut connection, buffers) = (connection(0), &mut Pool::default());
    let key = connection.reserve_response();
    connection
        .respond(key, EncodedResponse::Buffered { bytes: vec![7; 100], has_records: true, times: None });
    connection.try_send(Mono(0), &mut Taking(100), &mut TrafficCounters::default(), buffers);
    assert!(connection.is_idle() && buffers.take().capacity() == 100);
    connection.handle_received(Mono(0));
    assert_eq!(connection.records_bytes_max(), 2 * FIRST_RECORDS_BYTES);
}
