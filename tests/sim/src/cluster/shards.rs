//! Assembles the shards of a node that has recovered its disk, as `serve` does.

use ringmain_node::host::StartHistory;
use ringmain_node::host::{HostConfig, Identity, LENT_BYTES_MAX_DEFAULT, ShardHost};
use ringmain_peer::{Introduction, Links, PeerAddress};
use ringmain_server::boot::Booted;
use ringmain_shard::store::StoreConfig;
use ringmain_shard_tls::TlsHost;
use ringmain_wal::commit::GroupCommitConfig;
use ringmain_wal::group::LogId;
use ringmain_wire::ids::{PartitionId, ShardId};
use ringmain_wire::native::messages::ShardEndpoint;
use ringmain_wire::peer::Admission;

use super::encryption;
use super::identity::Flags;
use super::node::{SHARD_PORT, Shard};
use super::plan::{MEMORY_BYTES, Plan};

/// So few that the first changes of every run are replaced by a snapshot, in parts of the smallest size.
const SNAPSHOT_BYTES: u64 = 128;

/// Creates one shard for each peer port.
pub(super) fn make(
    booted: Booted,
    admission: Option<Admission>,
    (seed, history): (u64, StartHistory),
    ports: &[u16],
    plan: &Plan,
    flags: &Flags,
    tier: Vec<ringmain_node::services::Ports>,
) -> Vec<Shard> {
    let (node, shards) = (booted.superblock.node_id, ports.len() as u16);
    let leader_epoch = booted.leader_epoch();
    let Booted { superblock, catalog, partitions, damaged, former_logs, .. } = booted;
    let endpoints: Vec<ShardEndpoint> =
        (0..shards).map(|shard| ShardEndpoint { shard: ShardId(shard), port: SHARD_PORT + shard }).collect();
    let admitted_by = admission.iter().flat_map(|admission| admission.members.clone());
    let admitted_by = admitted_by.map(|(node, host, port)| PeerAddress { node, host, port });
    let peers: Vec<PeerAddress> = flags.peers.iter().cloned().chain(admitted_by).collect();
    let has_peers = peers.iter().any(|peer| peer.node != node);
    let is_replica =
        partitions.iter().flatten().any(|log| log.id() == PartitionId::METADATA && log.is_replicated());
    let cluster = admission.map(|admission| admission.cluster);
    let mut former_logs = Some(former_logs);
    let mut tier = tier.into_iter();
    let mut made = Vec::new();
    for (shard, partitions) in (0..shards).zip(partitions) {
        let identity = Identity {
            cluster_id: superblock.cluster_id,
            node,
            shard: ShardId(shard),
            shards,
            endpoints: endpoints.clone(),
            frame_bytes_max: 1 << 20,
            seed,
        };
        let commit = GroupCommitConfig {
            group_bytes_max: 64 << 10,
            entry_bytes_max: 192 << 10,
            chunk_bytes: 128 << 10,
            first_file_bytes: 128 << 10,
            file_bytes: plan.file_bytes,
            log_bytes_max: plan.log_bytes_max,
            ..GroupCommitConfig::new(superblock.generation, LogId(shard), superblock.log_salt)
        };
        let store = StoreConfig {
            commit,
            leader_epoch,
            tail_bytes_max: MEMORY_BYTES,
            gathered_bytes_max: 1 << 20,
            settle: plan.settle.clone(),
            upkeep: plan.upkeep(),
        };
        let mut host = ShardHost::new(HostConfig {
            protocols: ringmain_protocols::PROTOCOLS,
            identity,
            store,
            lent_bytes_max: LENT_BYTES_MAX_DEFAULT,
            catalog: catalog.clone(),
            partitions,
            damaged: damaged.clone(),
            former_logs: former_logs.take(),
        });
        let trash = if plan.has_trash { core::time::Duration::MAX } else { core::time::Duration::ZERO };
        ringmain_node::host::set_metadata_retention(&mut host, trash, SNAPSHOT_BYTES);
        if let Some(port) = tier.next() {
            ringmain_node::services::attach(&mut host, port);
        }
        if let Some(throttling) = plan.throttling {
            host.set_hot_share(if node == throttling { 5 } else { 100 });
        }
        let this = Introduction {
            cluster,
            node,
            disk: superblock.disk_id,
            generation: superblock.generation.0,
            shard: ShardId(shard),
            ports: ports.to_vec(),
            software: "simulated".to_owned(),
        };
        let links = Links::new(this, peers.clone()).with_seeds(&flags.seeds).with_name(flags.name.clone());
        let host =
            host.linked(links).with_new_directory(flags.stops_if_claimed).with_former_ends(history.clone());
        let host = host.with_site(flags.host.clone(), None).with_loss_accepted(flags.accepts_loss);
        let host = host.with_auth(plan.auth_of(node), &[seed as u8 ^ shard as u8; 32]);
        let host = if !has_peers && !is_replica { host.alone_for_now() } else { host };
        made.push(Shard::new(TlsHost::new(host, encryption::of(node, plan.encrypts)), shards));
    }
    made
}
