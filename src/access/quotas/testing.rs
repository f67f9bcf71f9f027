//! A shorthand for the tests of this crate and of those above it.

use super::{AlterQuota, Entity};

/// A change, written as `user=ann client-id` for that user with the default client.
pub fn change(entity: &str, key: &str, value: Option<f64>) -> Result<AlterQuota, String> {
    let parts = entity.split_whitespace();
    let parts =
        parts.map(|part| part.split_once('=').map_or((part, None), |(kind, name)| (kind, Some(name))));
    AlterQuota::new(Entity::parse(parts)?, [(key, value)])
}
