//! Builds changes of quotas, and removes quotas.

use ringmain_access::quotas::{AlterQuota, Entity, Key, REQUEST_PERCENTAGE, Subject};
use ringmain_client::Client;
use ringmain_wire::native::quotas::QuotaEntry;

use crate::documents::QUOTA_DEFAULT;
use crate::error::AdminError;

/// Returns the entity with these names, where `*` is the default.
///
/// # Errors
/// Returns why the names or their combination are invalid.
pub fn entity(user: Option<&str>, client_id: Option<&str>, ip: Option<&str>) -> Result<Entity, String> {
    let named = Subject::ALL.into_iter().zip([user, client_id, ip]);
    Entity::parse(named.filter_map(|(subject, name)| {
        name.map(|name| (subject.word(), (name != QUOTA_DEFAULT).then_some(name)))
    }))
}

/// Returns the request that sets the given quotas and keeps the others. `rates` are in the order of [`Key::ALL`].
///
/// # Errors
/// Returns why the quotas are invalid.
pub fn set_request(
    entity: Entity,
    rates: [Option<f64>; 4],
    request_percentage: Option<f64>,
) -> Result<QuotaEntry, String> {
    let values =
        Key::ALL.map(Key::word).into_iter().zip(rates).chain([(REQUEST_PERCENTAGE, request_percentage)]);
    Ok(AlterQuota::new(entity, values.filter(|(_, value)| value.is_some()))?.request())
}

/// Removes the entity's quotas with these keys, or all if there are no keys. Returns the removed quotas.
///
/// # Errors
/// Returns an error if none of them is set, or the broker's error.
pub async fn remove(client: &Client, entity: &Entity, keys: &[&str]) -> Result<QuotaEntry, AdminError> {
    let subjects = entity.subjects();
    let known = client.list_quotas().await?.quotas.into_iter().find(|known| known.entity == subjects);
    let mut limits = known.map(|known| known.limits).unwrap_or_default();
    limits.retain(|limit| keys.is_empty() || keys.contains(&limit.key.as_str()));
    if limits.is_empty() {
        let message = format!("{entity} has no such quota");
        return Err(AdminError::NotFound {
            code: "unknown_quota",
            message,
            hint: "see `ringmain quota list`",
        });
    }
    let removed = QuotaEntry { entity: subjects, limits };
    let mut request = removed.clone();
    request.limits.iter_mut().for_each(|limit| limit.rate_bits = None);
    client.alter_quota(request).await?;
    Ok(removed)
}
