//! A shorthand for the tests of this crate and of those above it.

use super::{AlterQuota, Entity};

/// Parses a quota change. The entity `user=ann client-id` means that user with the default client id.
pub fn change(entity: &str, key: &str, value: Option<f64>) -> Result<AlterQuota, String> {
    let parts = entity.split_whitespace();
    let parts =
        parts.map(|part| part.split_once('=').map_or((part, None), |(kind, name)| (kind, Some(name))));
    AlterQuota::new(Entity::parse(parts)?, [(key, value)])
}
