//! The routes that produce, read and stream records.

mod filter;
mod form;
mod once;
pub(super) mod place;
pub(super) mod produce;
mod producers;
pub(super) mod read;
mod reader;
mod scan;
mod watch;
mod ways;

pub(super) use self::form::Records;
pub(super) use self::once::Once;
pub(super) use self::producers::Producers;
pub(super) use self::reader::Reader;
pub(super) use self::ways::Ways;
