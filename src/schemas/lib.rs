//! Schemas, without IO.
//!
//! A [`Schema`] is a compiled [`Definition`] in one of three formats. The [`registry`] serves Confluent's REST API from the records of one
//! topic, and says which records a change adds to it. A [`validation::Validator`] checks produced records against a snapshot of that.

mod avro;
mod comparison;
mod definition;
mod framing;
mod json;
mod protobuf;
pub mod registry;
mod schema;
#[cfg(test)]
mod tests;
pub mod validation;

pub use definition::{Definition, Format, Reference};
pub use framing::{Part, Payload, SchemaId};
pub use schema::{REFERENCES_MAX, Schema};

/// The largest schema.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// How deeply the values of a payload may be nested.
const PAYLOAD_DEPTH_MAX: usize = 100;
/// The largest JSON text for a payload.
const DECODED_BYTES_MAX: usize = 16 << 20;

/// Why a payload does not decode. It never has any of its contents.
pub type Malformed = &'static str;
