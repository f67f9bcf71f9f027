//! Tests of the client core against a fake broker, without sockets or clocks.

mod breaking;
mod connecting;
mod consuming;
mod hanging;
mod identities;
mod leaders;
mod long_requests;
mod measuring;
mod producing;
mod progressing;
mod random;
mod ranges;
mod splitting;
mod unacknowledged;
mod world;
