//! The top level of a result file: its kind and schema version.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Comparison, Run, Sweep};

/// The schema version that is written. It increases when a field changes its meaning, not when one is added.
pub const SCHEMA_VERSION: u32 = 1;

/// The content of a result file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Document {
    /// The version of the schema.
    pub schema_version: u32,
    /// The result.
    #[serde(flatten)]
    pub content: Content,
}

/// A result of any kind, tagged by the field `kind`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Content {
    /// One load on one target.
    Run(Box<Run>),
    /// Alternating runs of several targets.
    Comparison(Comparison),
    /// One parameter varied.
    Sweep(Sweep),
}

/// Why a file cannot be read as a result.
#[derive(Debug)]
pub enum DocumentError {
    /// The file is not JSON, or not a result document.
    NoResult(serde_json::Error),
    /// The file uses a newer, incompatible schema.
    Newer {
        /// The file's schema version.
        schema_version: u32,
    },
}

impl Document {
    /// Creates a document with the current schema version.
    pub fn new(content: Content) -> Self {
        Self { schema_version: SCHEMA_VERSION, content }
    }

    /// Returns all runs in the document, in measurement order.
    pub fn runs(&self) -> Vec<&Run> {
        match &self.content {
            Content::Run(run) => vec![run],
            Content::Comparison(comparison) => comparison.slots.iter().map(|slot| &slot.run).collect(),
            Content::Sweep(sweep) => {
                sweep.points.iter().flat_map(|point| &point.slots).map(|slot| &slot.run).collect()
            }
        }
    }

    /// Parses a document of the current or an earlier schema version.
    ///
    /// # Errors
    /// Fails if `json` is not a result document or has a newer schema version.
    pub fn parse(json: &[u8]) -> Result<Self, DocumentError> {
        #[derive(Deserialize)]
        struct Version {
            schema_version: u32,
        }
        let Version { schema_version } = serde_json::from_slice(json).map_err(DocumentError::NoResult)?;
        if schema_version > SCHEMA_VERSION {
            return Err(DocumentError::Newer { schema_version });
        }
        serde_json::from_slice(json).map_err(DocumentError::NoResult)
    }
}

impl fmt::Display for DocumentError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoResult(error) => {
                write!(out, "not a result document ({error}); `ringmain bench run --format json` writes one")
            }
            Self::Newer { schema_version } => write!(
                out,
                "written with version {schema_version} of the schema, this program reads up to {SCHEMA_VERSION}; \
                 use a later ringmain"
            ),
        }
    }
}

impl std::error::Error for DocumentError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::NoResult(error) => Some(error),
            Self::Newer { .. } => None,
        }
    }
}
