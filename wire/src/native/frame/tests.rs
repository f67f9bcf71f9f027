//! Tests of frames and bodies with valid, damaged and hostile bytes.

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};

use super::*;
use crate::ids::{
    LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, ShardId, TimestampMs, TopicId,
};
use crate::native::cluster::*;
use crate::native::impersonation::*;
use crate::native::leaders::*;
use crate::native::messages::*;

/// A predicate for whether bytes decode to a particular body.
type IsReadFrom = dyn Fn(&[u8]) -> bool;

/// A populated body with its type erased, so that the tests over all bodies are compiled only once.
struct Sample {
    /// The encoded body, followed by [`PAYLOAD`].
    frame: Vec<u8>,
    /// Returns whether the given bytes decode to this body.
    is_read_from: Box<IsReadFrom>,
    /// Decodes bytes as a body of the same type, and encodes the result.
    copy: fn(&[u8]) -> Result<Bytes, FrameError>,
}

fn sample<T: Body + PartialEq + 'static>(body: T) -> Sample {
    let mut frame = encode(Api::Fetch.number(), true, 0, 77, &body, PAYLOAD.len() as u32).to_vec();
    frame.extend_from_slice(PAYLOAD);
    Sample {
        frame,
        is_read_from: Box::new(move |bytes: &[u8]| decode::<T>(bytes).as_ref() == Ok(&body)),
        copy: |bytes: &[u8]| decode::<T>(bytes).map(|read| encode(0, false, 0, 0, &read, 0)),
    }
}

/// Returns one sample of every body type.
fn samples() -> Vec<Sample> {
    vec![
        sample(HelloRequest {
            version_min: 1,
            version_max: 3,
            client_name: "test".into(),
            client_version: "0.1".into(),
        }),
        sample(HelloResponse {
            version: 1,
            cluster_id: [7; 16],
            node: NodeId(1),
            shard: ShardId(2),
            shards: (0..3).map(|shard| ShardEndpoint { shard: ShardId(shard), port: 7100 + shard }).collect(),
            frame_bytes_max: FRAME_BYTES_MAX_DEFAULT,
            broker_version: "a version with more than eight bytes".into(),
        }),
        sample(ImpersonateRequest {
            secret: Hidden(vec![7; 32]),
            caller: Some(ImpersonatedCaller {
                address: [1; 16],
                user: Some("a user of some length".into()),
                has_certificate: true,
            }),
        }),
        sample(CheckPasswordRequest {
            address: [1; 16],
            user: "ann".into(),
            password: Hidden(vec![7; 9]),
            stamp: Some(Hidden(vec![7; 32])),
        }),
        sample(CheckPasswordResponse { stamp: Hidden(vec![7; 32]) }),
        sample(MetadataRequest { topics: Some(vec!["orders".into(), "a longer topic name".into()]) }),
        sample(MetadataResponse {
            topics: vec![topic_metadata(), TopicMetadata { error: 9, ..Default::default() }],
        }),
        sample(CreateTopicRequest {
            name: "orders".into(),
            partitions: 4,
            replication_factor: 1,
            configs: vec![config()],
            validate_only: true,
        }),
        sample(ListTopicsRequest { internal: true }),
        sample(ListTopicsResponse {
            topics: vec![TopicSummary {
                name: "orders".into(),
                id: TopicId([9; 16]),
                partitions: 4,
                replication_factor: 1,
            }],
        }),
        sample(DescribeTopicRequest { name: "orders".into() }),
        sample(TopicDescription {
            name: "orders".into(),
            id: TopicId([9; 16]),
            replication_factor: 3,
            partitions: topic_metadata().partitions,
            configs: vec![config(), config()],
        }),
        sample(AlterTopicRequest {
            name: "orders".into(),
            set: vec![config()],
            unset: vec!["flush.ms".into()],
        }),
        sample(AddPartitionsRequest { name: "orders".into(), partitions: 8 }),
        sample(DeleteTopicRequest { name: "orders".into() }),
        sample(DeleteTopicResponse { id: TopicId([9; 16]) }),
        sample(InitProducerRequest { transactional_id: Some("payments".into()) }),
        sample(InitProducerResponse { producer: ProducerId(42), epoch: ProducerEpoch(3) }),
        sample(ProduceRequest {
            acks: -1,
            timeout_ms: 30_000,
            parts: vec![ProducePart { topic: TopicId([9; 16]), partition: PartitionIndex(3), length: 61 }; 3],
        }),
        sample(ProduceResponse {
            parts: vec![ProducedPart {
                error: 10,
                base_offset: Offset(17),
                log_start: Offset(2),
                duplicate: true,
                message: Some("a message with some length".into()),
            }],
        }),
        sample(FetchRequest {
            wait_ms_max: 500,
            bytes_min: 1,
            bytes_max: 1 << 20,
            parts: vec![FetchPart {
                topic: TopicId([9; 16]),
                partition: PartitionIndex(3),
                offset: Offset(12),
                bytes_max: 1 << 16,
                leader_epoch: LeaderEpoch(-1),
            }],
        }),
        sample(FetchResponse {
            parts: vec![
                FetchedPart {
                    error: 0,
                    high_watermark: Offset(99),
                    log_start: Offset(1),
                    length: 4096
                };
                2
            ],
        }),
        sample(ListOffsetsRequest {
            parts: vec![ListOffsetsPart {
                topic: TopicId([9; 16]),
                partition: PartitionIndex(0),
                timestamp: TIMESTAMP_END,
            }],
        }),
        sample(ListOffsetsResponse {
            parts: vec![ListedOffset {
                error: 0,
                offset: Offset(4),
                timestamp: TimestampMs(1),
                leader_epoch: LeaderEpoch(2),
            }],
        }),
        sample(StatsRequest { shards: Some(vec![ShardId(0), ShardId(7)]) }),
        sample(StatsResponse {
            cluster_id: [3; 16],
            node: NodeId(1),
            broker_version: "a version with more than eight bytes".into(),
            shards: vec![ShardStats {
                shard: ShardId(1),
                memory: vec![MemoryUse { owner: "tails".into(), bytes: 5, bytes_max: Some(1 << 40) }],
                counters: vec![Counter { name: "batches_appended_total".into(), value: 1 << 50 }; 2],
            }],
        }),
        sample(StagesResponse {
            shards: vec![ShardStages {
                shard: ShardId(1),
                stages: vec![StageLatency {
                    stage: "socket_read".into(),
                    longest_ns: 1 << 40,
                    buckets: vec![LatencyBucket { upto_ns: 1 << 30, count: 7 }; 2],
                }],
            }],
        }),
        sample(LeadersResponse {
            cluster_id: [3; 16],
            nodes: vec![NodeEndpoints { node: NodeId(2), host: "broker-2".into(), ports: vec![7100, 7101] }],
            topics: vec![topic_metadata(), topic_metadata()],
            leaders: vec![
                TopicLeaders {
                    partitions: vec![
                        PartitionLeader {
                            node: NodeId(2),
                            shard: ShardId(1),
                            epoch: LeaderEpoch(5)
                        };
                        4
                    ],
                },
                TopicLeaders::default(),
            ],
        }),
        sample(DriversResponse {
            nodes: vec![NodeDriver {
                node: NodeId(2),
                driver: "epoll".into(),
                reason: "no ring; make one".into(),
            }],
        }),
        sample(ErrorBody { message: "no such topic; create it with: ringmain topic create".into() }),
    ]
}

fn topic_metadata() -> TopicMetadata {
    let partition = |index| PartitionMetadata {
        index: PartitionIndex(index),
        leader: NodeId(1),
        shard: ShardId(index as u16 % 2),
        leader_epoch: LeaderEpoch(5),
        damaged: index == 1,
    };
    TopicMetadata {
        error: 0,
        name: "orders".into(),
        id: TopicId([9; 16]),
        partitions: (0..4).map(partition).collect(),
    }
}

fn config() -> ConfigEntry {
    ConfigEntry { key: "retention.ms".into(), value: "86400000".into() }
}

const PAYLOAD: &[u8] = b"batches";

#[test]
fn every_api_survives_the_wire_and_has_a_name_of_its_own() {
    let mut names = std::collections::BTreeSet::new();
    for &api in Api::ALL {
        assert_eq!(Api::from_number(api.number()), Some(api));
        assert!(names.insert(api.name()), "{api} named twice");
    }
    assert_eq!(Api::from_number(Api::ALL.len() as u16), None);
}

#[test]
fn every_body_survives_the_wire_at_any_alignment() {
    for Sample { frame, is_read_from, .. } in samples() {
        for shift in 0..8 {
            let mut shifted = vec![0; shift];
            shifted.extend_from_slice(&frame);
            shifted.extend_from_slice(b"the next frame");
            let (found, bytes) = split(&shifted[shift..], FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
            assert_eq!(bytes, frame.len());
            assert_eq!(found.payload, PAYLOAD);
            assert!(is_read_from(found.body), "{frame:?}");
            let expected = FrameHeader {
                api: Api::Fetch.number(),
                is_response: true,
                error: 0,
                correlation: 77,
                body_length: found.body.len() as u32,
                payload_length: PAYLOAD.len() as u32,
            };
            assert_eq!(found.header, expected);
        }
    }
}

#[test]
fn every_prefix_waits_for_more() {
    for Sample { frame, .. } in samples() {
        for length in 0..frame.len() {
            assert_eq!(split(&frame[..length], FRAME_BYTES_MAX_DEFAULT), Ok(None), "{length} bytes");
        }
    }
}

#[test]
fn every_changed_byte_of_header_and_body_is_noticed() {
    for Sample { mut frame, .. } in samples() {
        for index in 0..frame.len() - PAYLOAD.len() {
            for bit in 0..8 {
                frame[index] ^= 1 << bit;
                // A longer length makes the receiver wait for bytes; it never yields a frame.
                assert!(
                    !matches!(split(&frame, FRAME_BYTES_MAX_DEFAULT), Ok(Some(_))),
                    "bit {bit} of byte {index}"
                );
                frame[index] ^= 1 << bit;
            }
        }
    }
}

#[test]
fn header_layout_is_as_documented() {
    let frame =
        encode(0x0102, true, 0x0304, 0x0506_0708, &ListTopicsRequest { internal: false }, 0x0a0b_0c0d);
    assert_eq!(
        frame[..20],
        [
            0x52, 0x4d, 2, 1, 1, 0, 4, 3, 8, 7, 6, 5, //
            1, 0, 0, 0, // the body is one bool
            0x0d, 0x0c, 0x0b, 0x0a,
        ]
    );
    let covered = [&frame[..20], &frame[24..]].concat();
    assert_eq!(frame[20..24], crc32c::crc32c(&covered).to_le_bytes());
}

#[test]
fn oversize_is_refused_before_the_bytes_are_there() {
    let frame = encode(Api::Produce.number(), false, 0, 1, &ListTopicsRequest::default(), 1000);
    let bytes = frame.len() as u64 + 1000;
    assert_eq!(split(&frame, bytes as u32), Ok(None));
    assert_eq!(split(&frame, bytes as u32 - 1), Err(FrameError::TooLarge { bytes, max: bytes as u32 - 1 }));
    let mut header = frame[..HEADER_BYTES].to_vec();
    header[12..16].copy_from_slice(&u32::MAX.to_le_bytes());
    header[16..20].copy_from_slice(&u32::MAX.to_le_bytes());
    assert!(matches!(split(&header, u32::MAX), Err(FrameError::TooLarge { .. })));
    header[16..20].copy_from_slice(&0_u32.to_le_bytes());
    assert_eq!(
        split(&header[..], u32::MAX).unwrap_err().code(),
        ErrorCode::MessageTooLarge,
        "a body above the bound"
    );
}

#[test]
fn error_response_carries_code_and_message() {
    let bytes = encode_error(999, 5, ErrorCode::UnsupportedVersion, "api 999 is not in this version");
    let (frame, _) = split(&bytes, FRAME_BYTES_MAX_DEFAULT).unwrap().unwrap();
    assert_eq!((frame.header.api, frame.header.is_response), (999, true));
    assert_eq!(ErrorCode::from_number(frame.header.error), Some(ErrorCode::UnsupportedVersion));
    assert_eq!(decode::<ErrorBody>(frame.body).unwrap().message, "api 999 is not in this version");
}

#[test]
fn random_bytes_are_never_a_frame() {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut bytes = [0; 300];
    for round in 0..20_000 {
        random.fill_bytes(&mut bytes);
        if round % 2 == 0 {
            // Give half of the inputs a valid magic and valid flags.
            bytes[..2].copy_from_slice(&MAGIC.to_le_bytes());
            bytes[4] &= FLAG_RESPONSE;
            bytes[5] = 0;
            bytes[13..16].fill(0);
            bytes[17..20].fill(0);
        }
        let length = random.next_u32() as usize % bytes.len();
        assert!(!matches!(split(&bytes[..length], FRAME_BYTES_MAX_DEFAULT), Ok(Some(_))));
    }
}

#[test]
fn hostile_bodies_are_refused_or_read_but_never_panic() {
    let (mut random, mut refused) = (ChaCha8Rng::seed_from_u64(2), 0);
    for Sample { frame, copy, .. } in samples() {
        let honest = frame[HEADER_BYTES..frame.len() - PAYLOAD.len()].to_vec();
        // A successfully decoded body must behave like any other value.
        let mut try_body = |bytes: &[u8]| {
            if let Err(error) = copy(bytes) {
                assert_eq!(error, FrameError::Malformed);
                refused += 1;
            }
        };
        for length in 0..honest.len() {
            try_body(&honest[..length]);
            try_body(&honest[length..]);
        }
        for _ in 0..400 {
            let mut bytes = honest.clone();
            for _ in 0..1 + random.next_u32() % 4 {
                let index = random.next_u32() as usize % bytes.len();
                bytes[index] = match random.next_u32() % 4 {
                    0 => 0xff,
                    1 => 0x80,
                    2 => bytes[index].wrapping_add(1),
                    _ => random.next_u32() as u8,
                };
            }
            try_body(&bytes);
        }
        for _ in 0..100 {
            let mut bytes = vec![0; random.next_u32() as usize % 200];
            random.fill_bytes(&mut bytes);
            try_body(&bytes);
        }
    }
    assert!(refused > 1_000, "only {refused} refused: the mutations miss");
}

#[test]
fn a_list_of_parts_has_the_bytes_of_its_response() {
    use crate::native::messages::{FetchResponse, FetchedPart, ProduceResponse, ProducedPart};
    let (header, used) = (NativeHeader { api: 3, correlation: 7 }, || b"an earlier response".to_vec());
    for count in 0..3 {
        let part =
            ProducedPart { message: Some("a text that is not inline".to_owned()), ..Default::default() };
        let response = ProduceResponse { parts: vec![part; count] };
        assert_eq!(header.encode_parts_in(used(), &response.parts, 0), header.encode(&response));
        if let [only] = &response.parts[..] {
            assert_eq!(header.encode_part_in(used(), only), header.encode(&response));
        }
        let response = FetchResponse { parts: vec![FetchedPart { length: 9, ..Default::default() }; count] };
        assert_eq!(header.encode_parts_in(used(), &response.parts, 9), encode(3, true, 0, 7, &response, 9));
    }
}
