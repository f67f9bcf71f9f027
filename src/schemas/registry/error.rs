//! The API's errors.

use ringmain_wire::native::schemas::RegistryResponse;
use serde::{Deserialize, Serialize};

const MESSAGE_BYTES_MAX: usize = 4_096;

/// The body of an error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Error {
    /// Begins with the digits of the HTTP status.
    #[serde(rename = "error_code")]
    pub code: u32,
    /// For people.
    #[serde(default)]
    pub message: String,
}

impl Error {
    pub(super) const NO_SUBJECT: u32 = 40401;
    pub(super) const NO_VERSION: u32 = 40402;
    pub(super) const NO_SCHEMA: u32 = 40403;
    pub(super) const SUBJECT_DELETED: u32 = 40404;
    pub(super) const SUBJECT_NOT_DELETED: u32 = 40405;
    pub(super) const VERSION_DELETED: u32 = 40406;
    pub(super) const VERSION_NOT_DELETED: u32 = 40407;
    pub(super) const NO_LEVEL: u32 = 40408;
    pub(super) const NO_MODE: u32 = 40409;
    pub(super) const INCOMPATIBLE: u32 = 40901;
    /// The schema cannot be compiled.
    pub const INVALID_SCHEMA: u32 = 42201;
    pub(super) const INVALID_VERSION: u32 = 42202;
    pub(super) const INVALID_LEVEL: u32 = 42203;
    pub(super) const INVALID_MODE: u32 = 42204;
    /// The registry's mode or state rules the change out.
    pub const NOT_ALLOWED: u32 = 42205;
    pub(super) const REFERENCED: u32 = 42206;
    pub(super) const INVALID_SUBJECT: u32 = 42208;
    pub(super) const TOO_LARGE: u32 = 42209;
    /// The topic cannot be read or written.
    pub const STORAGE: u32 = 50001;
    /// That has taken too long.
    pub const TIMED_OUT: u32 = 50002;

    /// Creates an error.
    pub fn new(code: u32, message: impl Into<String>) -> Self {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Self { code, message }
    }

    pub(super) fn invalid_schema(problem: impl core::fmt::Display) -> Self {
        Self::new(Self::INVALID_SCHEMA, format!("Invalid schema: {problem}"))
    }

    pub(super) fn no_subject(subject: &str) -> Self {
        Self::new(Self::NO_SUBJECT, format!("Subject '{subject}' not found."))
    }

    pub(super) fn too_much() -> Self {
        Self::new(Self::TOO_LARGE, "The response is too large; use offset and limit")
    }

    /// Returns the HTTP status.
    pub const fn status(&self) -> u16 {
        (if self.code < 1_000 { self.code } else { self.code / 100 }) as u16
    }
}

impl From<Error> for RegistryResponse {
    fn from(error: Error) -> Self {
        Self {
            status: error.status(),
            body: serde_json::to_string(&error).expect("all keys are text"),
            has_changed: false,
        }
    }
}
