//! Tests of behaviour that Kafka's message schemas do not specify.

use bytes::Bytes;

use crate::kafka::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
use crate::kafka::fetch::{FetchResponse, FetchableTopicResponse, PartitionData};
use crate::kafka::metadata::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use crate::kafka::produce::ProduceRequest;
use crate::kafka::*;

#[test]
fn record_batches_are_spliced_into_the_response_without_copying() {
    let batches: [&[&'static [u8]]; 4] = [&[b"one", b"batch"], &[], &[b"three"], &[b"four"]];
    let response = |records: &dyn Fn(usize) -> Records<'static>| FetchResponse {
        responses: vec![FetchableTopicResponse {
            topic: "orders".into(),
            partitions: (0..4)
                .map(|partition| PartitionData {
                    partition_index: partition as i32,
                    records: records(partition),
                    ..PartitionData::default()
                })
                .collect(),
            ..FetchableTopicResponse::default()
        }],
        ..FetchResponse::default()
    };
    let whole: Vec<Vec<u8>> = batches.iter().map(|batches| batches.concat()).collect();
    let whole: Vec<&'static [u8]> = whole.into_iter().map(|records| &*records.leak()).collect();
    for version in Api::Fetch.versions() {
        let within = response(&|partition| Records::Within(whole[partition])).encode(7, version).into_bytes();
        let apart = response(&|partition| Records::Apart(whole[partition].len() as u32)).encode(7, version);
        let pieces =
            apart.weave(batches.map(|batches| batches.iter().copied().map(Bytes::from_static)), |head| head);
        assert_eq!(pieces.concat(), within, "version {version}");
        assert!(pieces.iter().all(|piece| !piece.is_empty()));
        assert!(pieces.iter().any(|piece| piece.as_ptr() == batches[2][0].as_ptr()), "not copied");
    }
}

#[test]
fn null_records_are_none_and_never_written() {
    // transactional_id, acks, timeout, one topic "t", one partition 0, records null.
    let body = b"\xff\xff\0\x01\0\0\0\x09\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\xff\xff\xff\xff";
    let request = ProduceRequest::decode(body, 3).unwrap();
    assert_eq!(request.topic_data[0].partition_data[0].records, Records::default());
    let written = request.encode(0, "", 3).into_bytes();
    assert!(written.ends_with(b"\0\0\0\0\0\0\0\0"), "partition 0, 0 bytes");
}

#[test]
fn unknown_api_versions_version_has_a_header_and_a_response() {
    let frame = b"\0\x12\0\x63\0\0\0\x05\0\x02me\0whatever";
    let (header, body) = RequestHeader::split(frame).unwrap();
    assert_eq!((header.api, header.version, header.correlation_id), (Api::ApiVersions, 99, 5));
    assert_eq!((&*header.client_id, body), ("me", &b"whatever"[..]));
    let unsupported = DecodeError::UnsupportedVersion { api: Api::ApiVersions, version: 99 };
    assert_eq!(ApiVersionsRequest::decode(body, 99), Err(unsupported));

    let response = ApiVersionsResponse::unsupported(&(0..=4)).encode(5, 0).into_bytes();
    assert_eq!(&response[..], b"\0\0\0\x10\0\0\0\x05\0\x23\0\0\0\x01\0\x12\0\0\0\x04");
}

#[test]
fn produce_is_advertised_from_version_0() {
    let reported = ApiVersion::reported(Api::Produce, &(3..=11));
    assert_eq!((reported.min_version, reported.max_version), (0, 11));
    assert_eq!(ApiVersion::reported(Api::Fetch, &(4..=17)).min_version, 4);
}

#[test]
fn client_id_may_be_anything_or_null() {
    let client = |frame: &'static [u8]| RequestHeader::split(frame).unwrap().0.client_id;
    assert_eq!(client(b"\0\x03\0\0\0\0\0\0\xff\xff"), "");
    assert_eq!(client(b"\0\x03\0\0\0\0\0\0\0\x03a\xffb"), "a\u{fffd}b");
}

#[test]
fn strings_too_long_for_the_wire_are_truncated() {
    let long = "ä".repeat(20_000);
    for version in [2, 3] {
        let response = describe_groups_response(&long).encode(0, version).into_bytes();
        let (_, read) = describe_groups::DescribeGroupsResponse::decode(&response[4..], version).unwrap();
        assert_eq!(read.groups[0].group_id.len(), 32_766);
    }
}

fn describe_groups_response(group: &str) -> describe_groups::DescribeGroupsResponse<'_> {
    let group = describe_groups::DescribedGroup { group_id: group.into(), ..Default::default() };
    describe_groups::DescribeGroupsResponse { groups: [group].into_iter().collect(), ..Default::default() }
}

#[test]
fn pre_encoded_elements_give_the_same_response() {
    let topic = |number: i32| MetadataResponseTopic {
        name: Some(format!("topic-{number}").into()),
        partitions: vec![MetadataResponsePartition { replica_nodes: vec![1, number], ..Default::default() }],
        ..Default::default()
    };
    let response = |topics| MetadataResponse {
        brokers: vec![MetadataResponseBroker { host: "here".into(), ..Default::default() }],
        topics,
        ..Default::default()
    };
    for (version, count) in Api::Metadata.versions().flat_map(|version| [(version, 2), (version, 5_000)]) {
        let mut written = Written::new(Api::Metadata, version);
        (0..count).for_each(|number| written.push(&topic(number)));
        let pieces = response(Elements::Written(written)).encode(7, version).into_pieces();
        let at_once = response((0..count).map(topic).collect()).encode(7, version).into_bytes();
        assert_eq!(pieces.concat(), at_once, "version {version}");
        assert_eq!(pieces.len() > 1, count > 2, "what is long is not copied");
    }
}
