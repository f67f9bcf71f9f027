//! Messages for the schema registry.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;

bodies! {
    /// Request of [`Api::SchemaRegistry`](super::frame::Api::SchemaRegistry).
    pub struct RegistryRequest {
        /// The HTTP method.
        pub method: String,
        /// The path and the query, percent-encoded.
        pub target: String,
        /// JSON, or empty.
        pub body: Vec<u8>,
    }

    /// The response to a `RegistryRequest`.
    pub struct RegistryResponse {
        /// The HTTP status.
        pub status: u16,
        /// JSON, or the text of a schema.
        pub body: String,
        /// Whether the request has changed the registry.
        pub has_changed: bool,
    }
}
