//! Tests versions that the `kafka-protocol` crate lacks against message bodies that franz-go's `kmsg` 1.15.1 has encoded.

use crate::ids::TopicId;
use crate::kafka::delete_groups::DeleteGroupsResponse;
use crate::kafka::describe_log_dirs::DescribeLogDirsResponse;
use crate::kafka::offset_commit::OffsetCommitRequest;
use crate::kafka::offset_fetch::OffsetFetchRequest;
use crate::kafka::txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use crate::kafka::write_txn_markers::WriteTxnMarkersRequest;
use crate::kafka::{Request, Response};

const ID: TopicId = TopicId([7; 16]);

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

/// Decodes a body, and checks that it is encoded the same again.
fn request<'a, T: Request<'a>>(body: &'a [u8], version: i16) -> T {
    let request = T::decode(body, version).unwrap();
    assert!(request.encode(0, "test", version).into_bytes().ends_with(body), "{}", T::API);
    request
}

/// Puts the header of a response with the correlation id 0 before a body.
fn frame(hex: &str) -> Vec<u8> {
    [vec![0; 5], bytes(hex)].concat()
}

/// Like [`request`], for a [`frame`].
fn response<'a, T: Response<'a>>(frame: &'a [u8], version: i16) -> T {
    let (_, response) = T::decode(frame, version).unwrap();
    assert_eq!(response.encode(0, version).into_bytes()[4..], *frame, "{}", T::API);
    response
}

#[test]
fn offsets_are_committed_and_fetched_by_topic_id() {
    let body = bytes("0267ffffffff01000207070707070707070707070707070707010000");
    assert_eq!(request::<OffsetCommitRequest<'_>>(&body, 10).topics[0].topic_id, ID);
    let body = bytes("02026700ffffffff0207070707070707070707070707070707020000000100000000");
    let fetch: OffsetFetchRequest<'_> = request(&body, 10);
    assert_eq!(fetch.groups[0].topics.as_ref().unwrap()[0].topic_id, ID);
    let body = bytes("0274026700000000000000000000ffffffff01000207070707070707070707070707070707010000");
    assert_eq!(request::<TxnOffsetCommitRequest<'_>>(&body, 6).topics[0].topic_id, ID);
    let sent = frame("000000000207070707070707070707070707070707010000");
    assert_eq!(response::<TxnOffsetCommitResponse<'_>>(&sent, 6).topics[0].topic_id, ID);
}

#[test]
fn markers_deleted_groups_and_log_directories_have_their_last_fields() {
    let body = bytes("0200000000000000010000000100000003020000");
    assert_eq!(request::<WriteTxnMarkersRequest<'_>>(&body, 2).markers[0].transaction_version, 2);
    let sent = frame("000000000202670045036e6f0000");
    let deleted: DeleteGroupsResponse<'_> = response(&sent, 3);
    assert_eq!(deleted.results.iter().next().unwrap().error_message.as_deref(), Some("no"));
    let sent = frame("00000000000002000002640100000000000000020000000000000001010000");
    assert!(response::<DescribeLogDirsResponse<'_>>(&sent, 5).results[0].is_cordoned);
}
