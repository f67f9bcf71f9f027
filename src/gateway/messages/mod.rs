//! The routes that produce, read and stream records.

mod dedicated;
mod filter;
mod idempotency;
pub(super) mod keys;
mod parsing;
pub(super) mod produce;
mod producers;
pub(super) mod read;
mod reader;
mod scan;
pub(super) mod selection;
mod tags;
mod watch;

pub(super) use self::dedicated::DedicatedConnections;
pub(super) use self::idempotency::IdempotencyKeys;
pub(super) use self::parsing::Records;
pub(super) use self::producers::Producers;
pub(super) use self::reader::Reader;
pub(super) use self::tags::KnownUpgrade;
