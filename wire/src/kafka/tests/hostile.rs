//! Tests of requests that declare more data than they contain.

use crate::kafka::metadata::MetadataRequest;
use crate::kafka::produce::ProduceRequest;
use crate::kafka::sync_group::SyncGroupRequest;
use crate::kafka::*;

#[test]
fn counts_and_lengths_are_checked_against_the_remaining_bytes() {
    let truncated = |needed_bytes, left_bytes| Err(DecodeError::Truncated { needed_bytes, left_bytes });
    let counted = |body: &'static [u8], version| MetadataRequest::decode(body, version).map(drop);
    assert_eq!(counted(b"\x7f\xff\xff\xff", 1), truncated(0x7fff_ffff, 0));
    assert_eq!(counted(b"\xff\xff\xff\xff\x0f\0", 12), truncated(0xffff_fffe, 1));
    assert_eq!(counted(b"\0\0\0\x01\0\x09topic", 1), truncated(9, 5));
    assert_eq!(counted(b"\x80\0\0\0", 1), Err(DecodeError::Length { length: -0x8000_0000 }));
    assert_eq!(counted(b"\xff\xff\xff\xff\x1f", 12), Err(DecodeError::Varint));
    assert_eq!(counted(b"\x81\x81\x81\x81\x81\x01", 12), Err(DecodeError::Varint));
}

#[test]
fn null_is_accepted_only_where_allowed() {
    assert_eq!(MetadataRequest::decode(b"\xff\xff\xff\xff", 0), Err(DecodeError::Null));
    assert_eq!(MetadataRequest::decode(b"\xff\xff\xff\xff", 1).unwrap().topics, None);
    assert_eq!(MetadataRequest::decode(b"\0\0\0\x01\xff\xff", 1), Err(DecodeError::Null));
}

#[test]
fn total_array_elements_of_a_request_are_limited() {
    // Topics with an empty name take two bytes each.
    let topics = |count: u32| [&count.to_be_bytes()[..], &vec![0; 2 * count as usize]].concat();
    let elements_max = 128 * 1024;
    assert!(MetadataRequest::decode(&topics(elements_max), 1).is_ok());
    let refused = Err(DecodeError::TooManyElements { elements_max });
    assert_eq!(MetadataRequest::decode(&topics(elements_max + 1), 1), refused);
}

#[test]
fn tagged_fields_match_their_declared_size_and_unknown_ones_are_skipped() {
    let request = |tagged: &[u8]| {
        fetch::FetchRequest::decode(&[&FETCH[..], tagged].concat(), 15).map(|fetch| fetch.replica_state)
    };
    assert_eq!(request(b"\0").unwrap().replica_id, -1);
    let known = b"\x01\x01\x0d\0\0\0\x07\0\0\0\0\0\0\0\x08\0";
    assert_eq!(request(known).unwrap().replica_id, 7);
    assert_eq!(request(b"\x02\x01\x0d\0\0\0\x07\0\0\0\0\0\0\0\x08\0\x63\x02ab").unwrap().replica_id, 7);
    let longer = b"\x01\x01\x0e\0\0\0\x07\0\0\0\0\0\0\0\x08\0\0";
    assert_eq!(request(longer), Err(DecodeError::TaggedField { tag: 1, left_bytes: 1 }));
    let shorter = b"\x01\x01\x03\0\0\0\x07\0\0\0\0\0\0\0\x08\0";
    assert_eq!(request(shorter), Err(DecodeError::Truncated { needed_bytes: 4, left_bytes: 3 }));
}

/// A fetch of version 15 without topics, up to its tagged fields.
const FETCH: &[u8; 24] = b"\0\0\0\x01\0\0\0\x02\0\0\0\x03\0\0\0\0\0\0\0\0\0\x01\x01\x01";

#[test]
fn texts_are_utf_8_and_bytes_are_anything() {
    assert_eq!(MetadataRequest::decode(b"\0\0\0\x01\0\x01\xff", 1), Err(DecodeError::Text));
    let body = b"\0\x01g\0\0\0\x01\0\x01m\0\0\0\x01\0\x01m\0\0\0\x02\xff\xfe";
    assert_eq!(SyncGroupRequest::decode(body, 0).unwrap().assignments[0].assignment, b"\xff\xfe");
}

#[test]
fn texts_that_are_not_utf_8_are_read_as_by_kafka() {
    let repaired = RepairedTexts::default();
    for _ in 0..2 {
        let body = b"\0\0\0\x03\0\x04caf\xe9\0\x03tea\0\x02\xff\xfe";
        let request = MetadataRequest::decode_repaired(body, 1, &repaired).unwrap();
        let names = request.topics.iter().flatten().map(|topic| topic.name.unwrap());
        assert!(names.eq(["caf\u{fffd}", "tea", "\u{fffd}\u{fffd}"]));
    }
    // Enough strings to overflow the stack if each took a stack frame.
    let texts = [&100_000_u32.to_be_bytes()[..], &b"\0\x01\xff".repeat(100_000)].concat();
    let many = RepairedTexts::default();
    let request = MetadataRequest::decode_repaired(&texts, 1, &many).unwrap();
    assert_eq!(request.topics.unwrap().len(), 100_000);
    let long = [&[0, 0, 0, 1, 0x7f, 0xff][..], &[0xff; 0x7fff]].concat();
    let request = MetadataRequest::decode_repaired(&long, 1, &repaired).unwrap();
    assert!(request.topics.unwrap()[0].name.unwrap().len() <= 0x7fff);
}

#[test]
fn unanswerable_requests_have_a_descriptive_error() {
    let reported = |error: DecodeError| error.to_string();
    assert_eq!(
        reported(RequestHeader::split(b"\x30\x39\0\0\0\0\0\0\0\0").unwrap_err()),
        "no API has the key 12345"
    );
    assert_eq!(reported(ProduceRequest::decode(b"", 2).unwrap_err()), "Produce has versions 3 to 13, not 2");
    assert_eq!(
        reported(RequestHeader::split(b"\0\x12\0").unwrap_err()),
        "1 bytes are left where at least 2 should follow"
    );
}
