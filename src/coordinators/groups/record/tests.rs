//! Tests of record encoding against bytes written by Kafka 4.3.1's classes, and against arbitrary bytes.

use proptest::prelude::*;

use super::*;

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len())
        .step_by(2)
        .map(|position| u8::from_str_radix(&hex[position..position + 2], 16).unwrap())
        .collect()
}

fn offset(committed: Option<Committed>) -> Record {
    Record::Offset {
        group: "orders-app".into(),
        topic: "orders".into(),
        partition: PartitionIndex(3),
        committed,
    }
}

fn committed() -> Committed {
    Committed {
        offset: Offset(42),
        leader_epoch: LeaderEpoch(7),
        metadata: "m".into(),
        at: TimestampMs(1_700_000_000_000),
        expires: None,
        topic_id: None,
        loss: Loss::default(),
    }
}

fn generation() -> Generation {
    let member = |id: &str, instance: Option<&str>, metadata: &[u8], assignment: &[u8]| MemberRecord {
        id: id.into(),
        instance: instance.map(str::to_owned),
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        rebalance_timeout: Duration::from_secs(300),
        session_timeout: Duration::from_secs(45),
        metadata: Bytes::copy_from_slice(metadata),
        assignment: Bytes::copy_from_slice(assignment),
    };
    Generation {
        protocol_type: Some("consumer".into()),
        number: 5,
        protocol: Some("range".into()),
        leader: Some("c-1".into()),
        since: Some(TimestampMs(1_700_000_000_123)),
        members: vec![member("c-1", None, &[0, 1, 2], &[9]), member("c-2", Some("i2"), &[], &[])],
    }
}

const OFFSET_KEY: &str = "0001000a6f72646572732d61707000066f726465727300000003";
const GROUP_KEY: &str = "0002000a6f72646572732d617070";

const GENERATIONS: [&str; 5] = [
    "00000008636f6e73756d657200000005000572616e67650003632d31000000020003632d31000163000a2f3132372e302e302e310000afc80000000300010200000001090003632d32000163000a2f3132372e302e302e310000afc80000000000000000",
    "00010008636f6e73756d657200000005000572616e67650003632d31000000020003632d31000163000a2f3132372e302e302e31000493e00000afc80000000300010200000001090003632d32000163000a2f3132372e302e302e31000493e00000afc80000000000000000",
    "00020008636f6e73756d657200000005000572616e67650003632d310000018bcfe5687b000000020003632d31000163000a2f3132372e302e302e31000493e00000afc80000000300010200000001090003632d32000163000a2f3132372e302e302e31000493e00000afc80000000000000000",
    "00030008636f6e73756d657200000005000572616e67650003632d310000018bcfe5687b000000020003632d31ffff000163000a2f3132372e302e302e31000493e00000afc80000000300010200000001090003632d3200026932000163000a2f3132372e302e302e31000493e00000afc80000000000000000",
    "000409636f6e73756d6572000000050672616e676504632d310000018bcfe5687b0304632d310002630b2f3132372e302e302e31000493e00000afc80400010202090004632d3203693202630b2f3132372e302e302e31000493e00000afc801010000",
];

#[test]
fn records_are_written_as_kafka_writes_them() {
    assert_eq!(
        offset(Some(committed())).encode(),
        (bytes(OFFSET_KEY), Some(bytes("0003000000000000002a0000000700016d0000018bcfe56800")))
    );
    let expiring = Committed { expires: Some(TimestampMs(1_700_000_009_999)), ..committed() };
    assert_eq!(
        offset(Some(expiring)).encode().1,
        Some(bytes("0001000000000000002a00016d0000018bcfe568000000018bcfe58f0f"))
    );
    assert_eq!(offset(None).encode(), (bytes(OFFSET_KEY), None));
    let group = |generation| Record::Group { group: "orders-app".into(), generation };
    assert_eq!(group(Some(generation())).encode(), (bytes(GROUP_KEY), Some(bytes(GENERATIONS[3]))));
    let empty = Generation {
        protocol_type: Some("consumer".into()),
        number: 6,
        since: Some(TimestampMs(5)),
        ..Generation::default()
    };
    assert_eq!(
        group(Some(empty)).encode().1,
        Some(bytes("00030008636f6e73756d657200000006ffffffff000000000000000500000000"))
    );
    assert_eq!(group(None).encode().1, None);
}

#[test]
fn every_version_that_kafka_has_written_is_read() {
    let read = |key: &str, value: &str| Record::decode(&bytes(key), Some(&bytes(value)));
    let without_epoch = Committed { leader_epoch: LeaderEpoch(-1), ..committed() };
    for (value, expected) in [
        ("0000000000000000002a00016d0000018bcfe56800", &without_epoch),
        ("0001000000000000002a00016d0000018bcfe56800ffffffffffffffff", &without_epoch),
        ("0002000000000000002a00016d0000018bcfe56800", &without_epoch),
        ("0003000000000000002a0000000700016d0000018bcfe56800", &committed()),
        (
            "0004000000000000002a00000007026d0000018bcfe5680001001000000000000000010000000000000002",
            &committed(),
        ),
    ] {
        assert_eq!(read(OFFSET_KEY, value), Ok(Some(offset(Some(expected.clone())))), "{value}");
    }
    for (version, value) in GENERATIONS.into_iter().enumerate() {
        let mut expected = generation();
        if version < 1 {
            expected.members.iter_mut().for_each(|member| member.rebalance_timeout = member.session_timeout);
        }
        if version < 2 {
            expected.since = None;
        }
        if version < 3 {
            expected.members[1].instance = None;
        }
        let group = "orders-app".into();
        assert_eq!(read(GROUP_KEY, value), Ok(Some(Record::Group { group, generation: Some(expected) })));
    }
    assert_eq!(read("000a000161", "0000"), Ok(None), "another kind of group");
    assert_eq!(read(OFFSET_KEY, "0005"), Err(UnreadableRecord::Version(5)));
    assert_eq!(read("00010001", "0003"), Err(UnreadableRecord::Malformed));
}

proptest! {
    #[test]
    fn arbitrary_bytes_give_a_record_or_an_error(
        kind in 0..=3_u8, version in 0..=5_u8, key: Vec<u8>, value: Vec<u8>
    ) {
        let prefixed = |number, rest: &[u8]| [&[0, number], rest].concat();
        let _ = Record::decode(&prefixed(kind, &key), Some(&prefixed(version, &value)));
        for known in [OFFSET_KEY, GROUP_KEY] {
            let _ = Record::decode(&bytes(known), Some(&prefixed(version, &value)));
        }
    }
}
