//! The broker's side of the client protocols: decodes requests, passes them to a [`ShardHost`](ringmain_node::host::ShardHost), and encodes
//! its results. No IO. It sees only what `ringmain-node` makes public, and that crate reaches it only through [`PROTOCOLS`] and
//! [`ResponseEncoder`](ringmain_node::host::reply::ResponseEncoder).

mod kafka;
mod native;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use ringmain_node::host::protocol::Protocols;

/// The Kafka protocol and the native one.
pub const PROTOCOLS: Protocols = Protocols {
    handle_native_frame: native::take_native_frame,
    handle_kafka_frame: kafka::take_kafka_frame,
    finish_iteration: kafka::chunked_produce::complete_interrupted_produces,
};
