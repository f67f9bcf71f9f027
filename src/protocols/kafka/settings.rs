//! Formats cluster ids, broker ids and client addresses as Kafka does.

use ringmain_node::host::components::ShardState;
use ringmain_node::host::requester::Requester;

use super::brokers::broker_id;

/// Returns the cluster id in Kafka's format.
pub(super) fn kafka_cluster_id(state: &ShardState) -> String {
    // A node that has joined a cluster takes the id from that cluster's metadata.
    uuid(&state.catalog.cluster().unwrap_or(state.identity.cluster_id))
}

/// Returns this node's Kafka broker id.
pub(super) fn kafka_node_id(state: &ShardState) -> i32 {
    broker_id(state.identity.node)
}

/// Returns a client's address as Kafka reports it for group members.
pub(super) fn client_host(from: &Requester) -> String {
    from.address().map_or_else(String::new, |address| format!("/{address}"))
}

/// Formats 16 bytes as a Kafka UUID: 22 characters of URL-safe Base64.
pub(super) fn uuid(id: &[u8; 16]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let number = u128::from_be_bytes(*id);
    // 21 digits of 6 bits, then the last 2 bits padded with 4 zero bits.
    let digits = (0..21).map(|index| number >> (122 - 6 * index)).chain([number << 4]);
    digits.map(|digit| char::from(DIGITS[(digit & 63) as usize])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_written_as_kafka_writes_them() {
        let id = 0x4a30_a35e_2f52_4f9c_ba61_3589_26ae_8354_u128.to_be_bytes();
        assert_eq!(uuid(&id), "SjCjXi9ST5y6YTWJJq6DVA");
        assert_eq!(uuid(&[0; 16]), "AAAAAAAAAAAAAAAAAAAAAA");
        assert_eq!(uuid(&[0xff; 16]), "_____________________w");
    }
}
