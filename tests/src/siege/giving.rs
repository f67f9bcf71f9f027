//! Tests how much of the requested data a connection gets per fetch response, using a whole node on a real disk.

use ringmain_server::serve::{Beside, Setup};
use ringmain_wire::batch::BatchHeader;
use ringmain_wire::ids::{Offset, PartitionIndex, TopicId};
use ringmain_wire::native::messages::FetchRequest;

use super::client::{create_topic, fetch, fetch_part, filler, produce};
use crate::crash::session::Session;

const MEBIBYTE: usize = 1 << 20;

/// Starts a single-shard node with `memory_bytes` of memory and two partitions.
fn start(memory_bytes: usize) -> (tempfile::TempDir, Beside, Session, TopicId) {
    // Avoid the system's temporary directory, which may be in memory.
    let directory = tempfile::tempdir_in(concat!(env!("CARGO_MANIFEST_DIR"), "/../../target")).unwrap();
    let setup = Setup { memory_bytes: Some(memory_bytes), ..Setup::small(directory.path().to_owned(), 1) };
    let node = Beside::start(setup).unwrap();
    let (mut session, _) = Session::connect(node.native()).unwrap();
    let topic = create_topic(&mut session, "much", 2).unwrap();
    (directory, node, session, topic)
}

/// Appends `batch` to partition 0 repeatedly, `bytes` bytes in total.
fn append(session: &mut Session, topic: TopicId, batch: &[u8], bytes: usize) {
    for _ in 0..bytes / batch.len() {
        produce(session, topic, PartitionIndex(0), batch).unwrap();
    }
}

/// Fetches as much as possible from both partitions, at the given offsets and in the given order.
fn fetch_both(session: &mut Session, topic: TopicId, positions: [(u32, Offset); 2]) -> [Vec<u8>; 2] {
    let bytes_max = 8 * MEBIBYTE as u32;
    let parts = positions.map(|(index, offset)| fetch_part(topic, PartitionIndex(index), offset, bytes_max));
    let request = FetchRequest { wait_ms_max: 0, bytes_min: 1, bytes_max, parts: parts.to_vec() };
    fetch(session, &request).unwrap().try_into().unwrap()
}

#[test]
fn fetch_responses_grow_with_each_one_that_the_client_reads() {
    let (_directory, node, mut producer, topic) = start(256 * MEBIBYTE);
    append(&mut producer, topic, &filler(64, 2_000), 16 * MEBIBYTE);
    let (mut consumer, _) = Session::connect(node.native()).unwrap();
    let given: Vec<usize> = (0..7)
        .map(|_| fetch_both(&mut consumer, topic, [(0, Offset(0)), (1, Offset(0))])[0].len())
        .map(|bytes| bytes.div_ceil(MEBIBYTE / 4))
        .collect();
    assert_eq!(given, [1, 2, 4, 8, 16, 32, 32], "in quarters of a mebibyte");
    node.stop().unwrap();
}

#[test]
fn a_large_batch_does_not_wait_for_a_busy_partition_to_be_quiet() {
    let (_directory, node, mut session, topic) = start(256 * MEBIBYTE);
    let (small, large) = (filler(1, 80), filler(64, 16_000));
    produce(&mut session, topic, PartitionIndex(1), &large).unwrap();
    let mut next = Offset(0);
    for _ in 0..4 {
        produce(&mut session, topic, PartitionIndex(0), &small).unwrap();
        let [busy, waited_for] = fetch_both(&mut session, topic, [(0, next), (1, Offset(0))]);
        if !waited_for.is_empty() {
            assert_eq!(waited_for.len(), large.len());
            node.stop().unwrap();
            return;
        }
        next = next.plus(BatchHeader::parse(&busy).unwrap().records);
    }
    panic!("the large batch is not given");
}

#[test]
fn new_records_do_not_wait_for_old_ones_to_be_read() {
    let (_directory, node, mut session, topic) = start(32 * MEBIBYTE);
    // Two of `batch` fill the first response, and `large` exceeds each of the first three.
    let (batch, large) = (filler(64, 2_000), filler(64, 16_000));
    append(&mut session, topic, &large, large.len());
    // Write more than fits in memory, so that the oldest data is in a segment.
    append(&mut session, topic, &batch, 64 * MEBIBYTE);
    let behind_large = Offset(64);

    produce(&mut session, topic, PartitionIndex(1), &batch).unwrap();
    let given = fetch_both(&mut session, topic, [(1, Offset(0)), (0, behind_large)]);
    assert_eq!(
        given.map(|batches| batches.len()),
        [batch.len(); 2],
        "the new ones have their part of the room"
    );

    let small = filler(1, 80);
    let next = produce(&mut session, topic, PartitionIndex(1), &small).unwrap();
    let given = fetch_both(&mut session, topic, [(1, next), (0, Offset(0))]);
    assert_eq!(
        given.map(|batches| batches.len()),
        [small.len(), large.len()],
        "also where old ones exceed it"
    );
    node.stop().unwrap();
}
