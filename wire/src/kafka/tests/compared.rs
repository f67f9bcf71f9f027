//! Tests every message and version with random contents: both crates must encode the same bytes and decode the same values.

use core::fmt::Debug;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, VersionRange};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use super::random::{Dice, Random};
use super::tree::Tree;
use crate::kafka::*;

const CASES: u32 = 24;
const CORRELATION_ID: i32 = 0x0102_0304;
const CLIENT_ID: &str = "einkauf-köln";

/// A decoded message: its debug output and its re-encoded bytes.
type Read = (String, Bytes);
type ReadOurs<'compared> = &'compared dyn Fn(&[u8], i16) -> Result<Read, DecodeError>;

/// A message type as both crates implement it.
struct Compared<'compared> {
    api: Api,
    is_request: bool,
    /// The versions and the header version according to the other crate.
    versions: VersionRange,
    header_version: fn(i16) -> i16,
    /// Generates a random message with this crate.
    make: &'compared dyn Fn(&mut Dice<'_>, i16) -> Encoded,
    /// Decodes a frame with this crate and encodes it again.
    ours: ReadOurs<'compared>,
    /// Decodes a body with the other crate and encodes it again.
    theirs: fn(Bytes, i16) -> Read,
}

fn theirs<T: Decodable + Encodable + Debug>(mut body: Bytes, version: i16) -> Read {
    let message = T::decode(&mut body, version).expect("they read it");
    assert!(body.is_empty(), "they read all of it, version {version}: {message:?}");
    let mut written = BytesMut::new();
    message.encode(&mut written, version).expect("they write it");
    (format!("{message:?}"), written.freeze())
}

/// Compares all versions of a message. Not generic, so that it is compiled only once.
fn evaluate(evaluated: &Compared<'_>) {
    let Compared { api, versions, .. } = *evaluated;
    assert_eq!(*api.versions().start(), versions.min, "{api}");
    let strategy = (vec(any::<u8>(), 0..1500), any::<Index>());
    proptest!(ProptestConfig::with_cases(CASES), |((entropy, cut) in strategy)| {
        for version in api.versions() {
            if version <= versions.max {
                check_version(evaluated, version, &entropy, cut);
            } else {
                // The other crate ends at the versions of Kafka 4.1.
                assert!(matches!(
                    (api, version),
                    (Api::DescribeShareGroupOffsets, 1)
                        | (Api::ShareFetch | Api::ShareAcknowledge | Api::WriteTxnMarkers, 2)
                        | (Api::DeleteGroups, 3)
                        | (Api::ApiVersions | Api::DescribeLogDirs, 5)
                        | (Api::TxnOffsetCommit, 6)
                        | (Api::OffsetCommit | Api::OffsetFetch, 10)
                        | (Api::ListOffsets, 11)
                ));
            }
        }
    });
}

fn check_version(evaluated: &Compared<'_>, version: i16, entropy: &[u8], cut: Index) {
    let api = evaluated.api;
    let frame = (evaluated.make)(&mut Dice::new(entropy), version).into_bytes();
    assert_eq!(frame.len(), 4 + i32::from_be_bytes(*frame.first_chunk().expect("a size")) as usize);
    let frame = frame.slice(4..);
    let body = without_header(evaluated, version, frame.clone());
    let header_bytes = frame.len() - body.len();

    let (their_print, their_bytes) = (evaluated.theirs)(body.clone(), version);
    assert_eq!(their_bytes, body, "{api} version {version}: {their_print}");
    let (our_print, our_bytes) = (evaluated.ours)(&frame, version).expect("we read our own");
    assert_eq!(our_bytes[4..], frame);
    let difference = Tree::parse(&our_print).difference(&Tree::parse(&their_print));
    assert_eq!(difference, None, "{api} version {version}");

    // A truncated message must not decode.
    if !body.is_empty() {
        let end = header_bytes + cut.index(body.len());
        assert!((evaluated.ours)(&frame[..end], version).is_err(), "{api} version {version}: {end} bytes");
    }
}

/// Checks that the other crate reads and writes the header as this one does, and returns the bytes after it.
fn without_header(evaluated: &Compared<'_>, version: i16, frame: Bytes) -> Bytes {
    let mut body = frame.clone();
    let mut written = BytesMut::new();
    let header_version = (evaluated.header_version)(version);
    if evaluated.is_request {
        let header = messages::RequestHeader::decode(&mut body, header_version).expect("a header");
        assert_eq!((header.request_api_key, header.request_api_version), (evaluated.api.key(), version));
        assert_eq!((header.correlation_id, header.client_id.as_deref()), (CORRELATION_ID, Some(CLIENT_ID)));
        header.encode(&mut written, header_version).expect("they write it");
    } else {
        let header = messages::ResponseHeader::decode(&mut body, header_version).expect("a header");
        assert_eq!(header.correlation_id, CORRELATION_ID);
        header.encode(&mut written, header_version).expect("they write it");
    }
    assert_eq!(written, frame[..frame.len() - body.len()]);
    body
}

macro_rules! evaluated {
    ($($module:ident: $request:ident, $response:ident;)+) => {
        $(mod $module {
            use super::*;
            use crate::kafka::$module::{$request, $response};

            #[test]
            fn requests() {
                evaluate(&Compared {
                    api: $request::API,
                    is_request: true,
                    versions: messages::$request::VERSIONS,
                    header_version: messages::$request::header_version,
                    make: &|dice, version| $request::random(dice).encode(CORRELATION_ID, CLIENT_ID, version),
                    ours: &|frame, version| {
                        let (header, body) = RequestHeader::split(frame)?;
                        let message = $request::decode(body, version)?;
                        let written = message.encode(header.correlation_id, &header.client_id, version);
                        Ok((format!("{message:?}"), written.into_bytes()))
                    },
                    theirs: theirs::<messages::$request>,
                });
            }

            #[test]
            fn responses() {
                evaluate(&Compared {
                    api: $response::API,
                    is_request: false,
                    versions: messages::$response::VERSIONS,
                    header_version: messages::$response::header_version,
                    make: &|dice, version| $response::random(dice).encode(CORRELATION_ID, version),
                    ours: &|frame, version| {
                        let (correlation_id, message) = $response::decode(frame, version)?;
                        Ok((format!("{message:?}"), message.encode(correlation_id, version).into_bytes()))
                    },
                    theirs: theirs::<messages::$response>,
                });
            }
        })+

        #[test]
        fn every_api_is_compared_with_the_reference_crate() {
            let mut evaluated = vec![$( crate::kafka::$module::$request::API ),+];
            evaluated.sort_unstable();
            assert_eq!(evaluated, Api::ALL);
        }
    };
}

evaluated! {
    produce: ProduceRequest, ProduceResponse;
    fetch: FetchRequest, FetchResponse;
    list_offsets: ListOffsetsRequest, ListOffsetsResponse;
    metadata: MetadataRequest, MetadataResponse;
    offset_commit: OffsetCommitRequest, OffsetCommitResponse;
    offset_fetch: OffsetFetchRequest, OffsetFetchResponse;
    find_coordinator: FindCoordinatorRequest, FindCoordinatorResponse;
    join_group: JoinGroupRequest, JoinGroupResponse;
    heartbeat: HeartbeatRequest, HeartbeatResponse;
    leave_group: LeaveGroupRequest, LeaveGroupResponse;
    sync_group: SyncGroupRequest, SyncGroupResponse;
    describe_groups: DescribeGroupsRequest, DescribeGroupsResponse;
    list_groups: ListGroupsRequest, ListGroupsResponse;
    sasl_handshake: SaslHandshakeRequest, SaslHandshakeResponse;
    api_versions: ApiVersionsRequest, ApiVersionsResponse;
    create_topics: CreateTopicsRequest, CreateTopicsResponse;
    delete_topics: DeleteTopicsRequest, DeleteTopicsResponse;
    delete_records: DeleteRecordsRequest, DeleteRecordsResponse;
    init_producer_id: InitProducerIdRequest, InitProducerIdResponse;
    offset_for_leader_epoch: OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse;
    add_partitions_to_txn: AddPartitionsToTxnRequest, AddPartitionsToTxnResponse;
    add_offsets_to_txn: AddOffsetsToTxnRequest, AddOffsetsToTxnResponse;
    end_txn: EndTxnRequest, EndTxnResponse;
    write_txn_markers: WriteTxnMarkersRequest, WriteTxnMarkersResponse;
    txn_offset_commit: TxnOffsetCommitRequest, TxnOffsetCommitResponse;
    describe_acls: DescribeAclsRequest, DescribeAclsResponse;
    create_acls: CreateAclsRequest, CreateAclsResponse;
    delete_acls: DeleteAclsRequest, DeleteAclsResponse;
    describe_configs: DescribeConfigsRequest, DescribeConfigsResponse;
    alter_configs: AlterConfigsRequest, AlterConfigsResponse;
    alter_replica_log_dirs: AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse;
    describe_log_dirs: DescribeLogDirsRequest, DescribeLogDirsResponse;
    sasl_authenticate: SaslAuthenticateRequest, SaslAuthenticateResponse;
    create_partitions: CreatePartitionsRequest, CreatePartitionsResponse;
    delete_groups: DeleteGroupsRequest, DeleteGroupsResponse;
    elect_leaders: ElectLeadersRequest, ElectLeadersResponse;
    incremental_alter_configs: IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse;
    alter_partition_reassignments: AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse;
    list_partition_reassignments: ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse;
    offset_delete: OffsetDeleteRequest, OffsetDeleteResponse;
    describe_client_quotas: DescribeClientQuotasRequest, DescribeClientQuotasResponse;
    alter_client_quotas: AlterClientQuotasRequest, AlterClientQuotasResponse;
    describe_user_scram_credentials: DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse;
    alter_user_scram_credentials: AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse;
    describe_quorum: DescribeQuorumRequest, DescribeQuorumResponse;
    update_features: UpdateFeaturesRequest, UpdateFeaturesResponse;
    describe_cluster: DescribeClusterRequest, DescribeClusterResponse;
    describe_producers: DescribeProducersRequest, DescribeProducersResponse;
    describe_transactions: DescribeTransactionsRequest, DescribeTransactionsResponse;
    list_transactions: ListTransactionsRequest, ListTransactionsResponse;
    consumer_group_heartbeat: ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse;
    consumer_group_describe: ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse;
    list_config_resources: ListConfigResourcesRequest, ListConfigResourcesResponse;
    describe_topic_partitions: DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse;
    share_group_heartbeat: ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse;
    share_group_describe: ShareGroupDescribeRequest, ShareGroupDescribeResponse;
    share_fetch: ShareFetchRequest, ShareFetchResponse;
    share_acknowledge: ShareAcknowledgeRequest, ShareAcknowledgeResponse;
    describe_share_group_offsets: DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse;
    alter_share_group_offsets: AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse;
    delete_share_group_offsets: DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse;
}
