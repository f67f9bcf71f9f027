//! What a node's background services share: a runtime, a copy of the catalog, and connections to the shards and to other nodes. No IO.
//!
//! The services are the tier and the mirrors. They are futures on one thread, and none holds a `RefCell` borrow while it waits. Neither
//! knows the other; the server runs them together.
//!
//! Reading order: `runtime`, `port` (the messages), `shard` (a shard's side), `node` (a service's side), `rpc` (other nodes).

pub mod port;
pub mod rpc;
pub mod shard;

mod node;
mod runtime;

pub use node::{Events, Node, NodePort, Wake};
pub use runtime::{Notify, Runtime, compute};
