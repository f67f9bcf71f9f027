//! The controller's decisions on quota changes.

use ringmain_access::quotas::{AlterQuota, ENTITIES_MAX};
use ringmain_base::reason::Reason;

use super::catalog::{Catalog, Record};
use super::decision::{Decided, Refusal};

/// Validates a quota request and returns the change to log, if any.
pub(super) fn alter(
    catalog: &Catalog,
    mut request: AlterQuota,
) -> Result<(Decided, Option<Record>), Refusal> {
    let known = catalog.quotas().get(&request.entity);
    // Drop changes that are already in effect: a client that missed the response retries.
    request.retain_changes(catalog.quotas());
    if request.values().next().is_none() {
        return Ok((Decided::Valid, None));
    }
    if known.is_none() && catalog.quotas().count() >= ENTITIES_MAX {
        let message = format!(
            "at most {ENTITIES_MAX} users, clients and addresses have quotas; a default takes the place of many"
        );
        return Err(Refusal { reason: Reason::InvalidRequest, message });
    }
    Ok((Decided::Valid, Some(Record::AlterQuota(request))))
}

#[cfg(test)]
mod tests {
    use ringmain_access::quotas::testing::change;

    use super::*;
    use crate::level::Level;

    #[test]
    fn a_change_is_logged_once() {
        let mut catalog = Catalog::default();
        let request = |value| change("user=ann client-id", "controller_mutation_rate", value).unwrap();
        let counts = [None, Some(0.5), Some(0.5), Some(2.0), None, None].map(|value| {
            let change = alter(&catalog, request(value)).unwrap().1?;
            assert_eq!(Record::decode(&change.encode()).as_ref(), Ok(&change));
            catalog.apply(&change);
            Some(catalog.quotas().count())
        });
        assert_eq!(counts, [None, Some(1), None, Some(1), Some(0), None]);
        assert_eq!(catalog.level(), Level::QUOTAS);
    }

    #[test]
    fn a_request_percentage_has_its_own_format() {
        let mut catalog = Catalog::default();
        let request = |value| change("user=ann", "request_percentage", value).unwrap();
        assert_eq!(alter(&catalog, request(None)).unwrap().1, None);
        let change = alter(&catalog, request(Some(50.0))).unwrap().1.unwrap();
        assert_eq!(Record::decode(&change.encode()).as_ref(), Ok(&change));
        catalog.apply(&change);
        assert_eq!(catalog.level(), Level::SAFEGUARDS);
        assert_eq!(alter(&catalog, request(Some(50.0))).unwrap().1, None);
    }
}
