//! Tests that the released types of the crate `ringmain` behave as they did, although the broker no longer uses them.

use std::collections::{BTreeSet, VecDeque};

use ringmain::host::mail::Mail;
use ringmain::host::{FormerLogs, HostConfig, Identity, LENT_BYTES_MAX_DEFAULT, ShardHost};
use ringmain::metadata::catalog::{Catalog, Change};
use ringmain::metadata::controller::{AddPartitions, Command, Controller, CreateTopic, Origin, Step};
use ringmain::peer::Kind;
use ringmain_shard::effect::Effect;
use ringmain_shard::event::{ConnectionId, Event, FileOutcome, Listener, Received};
use ringmain_shard::host::Host;
use ringmain_shard::partition::Partition;
use ringmain_shard::store::settle::SegmentFlushConfig;
use ringmain_shard::store::{StoreConfig, UpkeepConfig};
use ringmain_shard::time::{Mono, Now};
use ringmain_wal::commit::GroupCommitConfig;
use ringmain_wal::group::{Generation, LogId, LogSalt};
use ringmain_wal::state::ReplicaId;
use ringmain_wire::ids::{LeaderEpoch, NodeId, PartitionId, ShardId, TimestampMs};
use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT, PROTOCOL_VERSION};
use ringmain_wire::native::messages::{
    AlterTopicRequest, ConfigEntry, CreateTopicRequest, HelloRequest, StatsRequest,
};
use ringmain_wire::native::settings::SettingOverride;

#[test]
fn every_released_record_passes_through_the_released_enum_unchanged() {
    for line in include_str!("../../fixtures/metadata-1/records.txt").lines() {
        let [name, level, hex] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let byte = |index| u8::from_str_radix(&hex[index..index + 2], 16).unwrap();
        let value: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        let change = Change::decode(&value).unwrap();
        assert_eq!((change.encode(), change.level().get().to_string()), (value, level.to_owned()), "{name}");
        if ["add-assigned", "trash", "mirror", "auth", "unavailable", "protocols", "settings"].contains(&name)
        {
            assert!(matches!(change, Change::AlterTopic { .. }), "{name}");
        }
    }
}

#[test]
fn the_released_controller_takes_assignments_as_text() {
    let (mut catalog, mut controller) = (Catalog::default(), Controller::new(1));
    let members = (1..=3).map(|node| ReplicaId { node: NodeId(node), copy: 1 }).collect();
    catalog.apply(&Change::Members { cluster: [1; 16], founder: NodeId(1), members });
    let configs = vec![ConfigEntry { key: "replica.assignment".to_owned(), value: "3:1".to_owned() }];
    for command in [
        Command::Create(CreateTopic {
            name: "orders".to_owned(),
            partitions: 1,
            configs,
            ..CreateTopic::default()
        }),
        Command::AddPartitions(AddPartitions { name: "orders/2:3".to_owned(), partitions: 2 }),
    ] {
        controller.handle_command(Origin { shard: ShardId(0), request: 1 }, command);
        let Some(Step::Log(change)) = controller.poll(&catalog) else { panic!("nothing is logged") };
        assert_eq!(controller.handle_logged(0), change);
        assert_eq!(catalog.apply(&change).created.len(), 1);
        assert!(controller.finish_change().unwrap().1.is_ok());
    }
    let replicas: Vec<_> = catalog.partitions().map(|id| catalog.copies(id)).collect();
    assert_eq!(replicas, [[3, 1], [2, 3]].map(|nodes| nodes.map(NodeId)));
}

#[test]
fn released_peer_frames_keep_their_numbers() {
    let numbers = [Kind::Hello, Kind::Copies, Kind::StatusResponse].map(Kind::number);
    let kinds =
        [ringmain_peer::Kind::Hello, ringmain_peer::Kind::Replication, ringmain_peer::Kind::StatusResponse];
    assert_eq!(numbers, kinds.map(ringmain_peer::Kind::number));
    assert_eq!(Kind::from_number(numbers[2] + 1), None);
}

fn shard(number: u16) -> ShardHost {
    let (shard, epoch, memory, log) = (ShardId(number), LeaderEpoch(1), 64 << 20, 256 << 20);
    let frame_bytes_max = FRAME_BYTES_MAX_DEFAULT;
    ShardHost::new(HostConfig {
        identity: Identity {
            cluster_id: [7; 16],
            node: NodeId(1),
            shard,
            shards: 2,
            endpoints: Vec::new(),
            frame_bytes_max,
            seed: 1,
        },
        store: StoreConfig {
            commit: GroupCommitConfig {
                log_bytes_max: log,
                ..GroupCommitConfig::new(Generation(1), LogId(number), LogSalt(5))
            },
            leader_epoch: epoch,
            tail_bytes_max: memory,
            gathered_bytes_max: memory / 4,
            settle: SegmentFlushConfig::within(memory, log),
            upkeep: UpkeepConfig { scrub_every: None, ..UpkeepConfig::default() },
        },
        lent_bytes_max: LENT_BYTES_MAX_DEFAULT,
        catalog: Catalog::default(),
        partitions: (number == 0).then(|| Partition::new(PartitionId::METADATA, epoch)).into_iter().collect(),
        damaged: BTreeSet::new(),
        former_logs: (number == 0).then(|| FormerLogs {
            checkpoint_path: "checkpoint".to_owned(),
            checkpoint_slots: [(0, vec![0; 4096].into())].into(),
            paths: VecDeque::new(),
        }),
    })
}

/// Gives the second shard an event, and runs both until they are idle. Returns what was sent to clients.
fn run(shards: &mut [ShardHost; 2], event: Event<'_, Mail>) -> Vec<u8> {
    let now = Now { mono: Mono(1_000_000_000), wall: TimestampMs(1_800_000_000_000) };
    let (mut events, mut sent) = (VecDeque::from([(0, None), (1, Some(event))]), Vec::new());
    while let Some((number, event)) = events.pop_front() {
        let (host, mut effects) = (&mut shards[usize::from(number)], Vec::new());
        event.into_iter().for_each(|event| host.handle(now, event, &mut effects));
        host.finish_turn(now, &mut effects);
        for effect in effects {
            let (to, event) = match effect {
                Effect::Mail { to, mail } => (to.get(), Event::Mail { from: ShardId(number), mail }),
                Effect::File { token, .. } => (number, Event::File { token, result: Ok(FileOutcome::Done) }),
                Effect::Send { connection, segments } => {
                    sent.extend(segments.concat());
                    (number, Event::Sent { connection, segments })
                }
                _ => continue,
            };
            events.push_back((to, Some(event)));
        }
    }
    sent
}

#[test]
fn released_shards_exchange_commands_and_queries() {
    let (mut shards, connection) = ([shard(0), shard(1)], ConnectionId { slot: 0, generation: 0 });
    run(
        &mut shards,
        Event::Accepted { connection, listener: Listener::Native, ends: None, encryption: None },
    );
    let mut is_accepted = |request: bytes::Bytes| {
        let sent = run(&mut shards, Event::Received { connection, data: Received::Lent(&request) });
        frame::split(&sent, FRAME_BYTES_MAX_DEFAULT).unwrap().expect("a response").0.header.error == 0
    };
    macro_rules! request {
        ($api:ident, $body:expr) => {
            frame::encode(Api::$api.number(), false, 0, 1, &$body, 0)
        };
    }
    let (version_min, version_max) = (PROTOCOL_VERSION, PROTOCOL_VERSION);
    assert!(is_accepted(request!(
        Hello,
        HelloRequest { version_min, version_max, ..HelloRequest::default() }
    )));
    assert!(is_accepted(request!(CreateTopic, CreateTopicRequest::new("orders", 4))));
    assert!(is_accepted(request!(Stats, StatsRequest::default())));
    let (key, value) = ("log.level".to_owned(), Some("warn".to_owned()));
    assert!(is_accepted(request!(AlterSettings, SettingOverride { node: None, key, value })));

    // The released form of a storage command, as the settings of a topic, must not become that command on its way to the first shard.
    let claim = ringmain_metadata::storage::StorageChange::Claim { token: 1, url: String::new() };
    let forwarded =
        ringmain_metadata::controller::codec::encode(ringmain_metadata::controller::Command::Storage(claim));
    let Ok(ringmain_metadata::controller::codec::Forwarded::Topics(
        ringmain_wire::peer::ControllerOperation::Alter { name, set, unset, .. },
    )) = forwarded
    else {
        panic!("{forwarded:?}")
    };
    assert!(!is_accepted(request!(AlterTopic, AlterTopicRequest { name, set, unset })));
    assert!(
        shards.iter().all(|host| host.catalog().by_name("orders").is_some_and(|topic| topic.partitions == 4))
    );
}
