//! Checks that no two listeners of `ringmain serve` use the same port.

use std::net::SocketAddr;

use ringmain_commands::failure::Failure;
use ringmain_peer::RPC_PORT_DEFAULT;
use ringmain_server::serve::{RPC_SHARDS_PORT, overlap};
use ringmain_wire::ids::NodeId;

use super::cluster::{self, Cluster};
use crate::cli::config::{Values, keys};

/// Checks that the listeners of `node` do not overlap. The kernel may let two listeners of one process bind the same port, and each would
/// then get some of the other's clients.
///
/// # Errors
/// Returns an error if two listeners have the same port or a setting is invalid.
pub(super) fn check(
    values: &Values,
    node: NodeId,
    shards: u16,
    native: SocketAddr,
    native_shards: Option<u16>,
) -> Result<(), Failure> {
    let mut listeners = vec![(keys::NATIVE.name, native)];
    if let Some(base) = native_shards {
        let own = |shard: u16| (keys::NATIVE_SHARDS.name, SocketAddr::new(native.ip(), base + shard));
        listeners.extend((0..shards).map(own));
    }
    // Listeners that are not set explicitly fall back to another port.
    for name in [keys::KAFKA.name, keys::KAFKA_TLS.name, keys::HTTP.name]
        .into_iter()
        .filter(|name| values.is_set(name))
    {
        listeners.extend(values.listener(name)?.map(|address| (name, address)));
    }
    if let Some(Cluster { rpc, or_any_port, .. }) = cluster::of(values, node)? {
        let name = if values.text(keys::RPC.name).is_some() { keys::RPC.name } else { keys::PEERS.name };
        listeners.extend((!or_any_port).then_some((name, rpc)));
        let configured = values.get(keys::RPC_SHARDS)?.map(|base| (keys::RPC_SHARDS.name, base));
        let default = (!or_any_port && rpc.port() == RPC_PORT_DEFAULT).then_some((name, RPC_SHARDS_PORT));
        if let Some((name, base)) = configured.or(default) {
            if base.checked_add(shards - 1).is_none() {
                let message =
                    format!("{} {base}: the ports of {shards} shards end above 65535", values.spoken(name));
                return Err(Failure::usage(message).hint("use a lower BASE"));
            }
            listeners.extend((1..shards).map(|shard| (name, SocketAddr::new(rpc.ip(), base + shard))));
        }
    }
    for (index, &(name, address)) in listeners.iter().enumerate() {
        if let Some((other, taken)) = listeners[..index].iter().find(|(_, taken)| overlap(address, *taken)) {
            let (name, other) = (values.spoken(name), values.spoken(other));
            let message = format!("cannot listen on {address} for {name}: {other} takes {taken}");
            return Err(Failure::usage(message).hint("give each a port of its own"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks these settings on a host with four cores.
    fn check(settings: &[(&'static str, &str)]) -> Result<(), Failure> {
        let flags = settings.iter().map(|&(name, text)| (name, text.to_owned())).collect();
        let values = Values::resolve(&flags, std::iter::empty(), None).unwrap();
        crate::cli::serve::setup(&Default::default(), &values, 4).map(drop)
    }

    #[test]
    fn two_listeners_with_one_port_are_refused_by_name() {
        let refused = |message: &str| Err(Failure::usage(message).hint("give each a port of its own"));
        let (native, one) = (("listen.native", "127.0.0.1:7470"), "127.0.0.1:7470");
        assert_eq!(
            check(&[native, ("listen.http", one)]),
            refused("cannot listen on 127.0.0.1:7470 for --http: --native takes 127.0.0.1:7470")
        );
        assert_eq!(
            check(&[native, ("listen.kafka", "0.0.0.0:7470")]),
            refused("cannot listen on 0.0.0.0:7470 for --kafka: --native takes 127.0.0.1:7470")
        );
        assert_eq!(
            check(&[native, ("listen.native_shards", "8000"), ("listen.http", "127.0.0.1:8003")]),
            refused("cannot listen on 127.0.0.1:8003 for --http: --native-shards takes 127.0.0.1:8003")
        );
        assert_eq!(
            check(&[native, ("node.peers", "1@127.0.0.1:7470,2@127.0.0.1:7471")]),
            refused("cannot listen on 127.0.0.1:7470 for --peers: --native takes 127.0.0.1:7470")
        );
        assert_eq!(
            check(&[("listen.kafka", "127.0.0.1:33103"), ("node.peers", "2@127.0.0.1:5")]),
            refused("cannot listen on 127.0.0.1:33103 for --peers: --kafka takes 127.0.0.1:33103")
        );
        assert_eq!(
            check(&[("node.shards", "2"), ("listen.http", one), ("listen.rpc_shards", "7469")]),
            refused("cannot listen on 127.0.0.1:7470 for --rpc-shards: --http takes 127.0.0.1:7470")
        );
        assert!(check(&[("node.shards", "2"), ("listen.rpc_shards", "65535")]).is_err());
        assert!(check(&[("listen.kafka", one), ("listen.http", one)]).is_err());
        assert!(
            check(&[("listen.http", one), ("listen.rpc", one), ("node.peers", "2@127.0.0.1:5")]).is_err()
        );
    }

    #[test]
    fn listeners_with_ports_of_their_own_are_fine() {
        let any = "127.0.0.1:0";
        for settings in [
            [("listen.native", any), ("listen.kafka", any), ("listen.http", any)],
            [
                ("listen.native", "127.0.0.1:7470"),
                ("listen.kafka", "127.0.0.2:7470"),
                ("listen.http", "127.0.0.3:7470"),
            ],
            [
                ("listen.native", "127.0.0.1:7470"),
                ("listen.native_shards", "8000"),
                ("listen.kafka", "127.0.0.1:8004"),
            ],
            [("listen.native", "127.0.0.1:7470"), ("listen.kafka", "off"), ("listen.http", "off")],
        ] {
            assert_eq!(check(&settings), Ok(()), "{settings:?}");
        }
        // The default ports of the other listeners yield to an explicit one.
        assert_eq!(check(&[("listen.native", "127.0.0.1:8080")]), Ok(()));
        assert_eq!(check(&[("listen.native", "127.0.0.1:9092")]), Ok(()));
    }
}
