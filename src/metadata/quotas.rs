//! The controller's decisions on quota changes.

use ringmain_access::quotas::{AlterQuota, ENTITIES_MAX};
use ringmain_base::reason::Reason;

use super::catalog::{Catalog, Record};
use super::decision::{Decided, Refusal};
use super::level::Level;

/// Returns the error for quotas while some nodes run an older release, which would not enforce them.
pub fn too_early() -> Refusal {
    let message = "there can be quotas once every node of the cluster runs this release; `ringmain cluster info` names those that do not";
    Refusal { reason: Reason::Unsupported, message: message.to_owned() }
}

/// Validates a quota request and returns the change to log, if any.
pub(super) fn alter(
    catalog: &Catalog,
    mut request: AlterQuota,
    level: Level,
) -> Result<(Decided, Option<Record>), Refusal> {
    if level < Level::QUOTAS {
        return Err(too_early());
    }
    let known = catalog.quotas().get(&request.entity);
    // Drop changes that are already in effect: a client that missed the response retries.
    request.retain_changes(catalog.quotas());
    if request.values().next().is_none() {
        return Ok((Decided::Valid, None));
    }
    if request.names_percentage() && level < Level::SAFEGUARDS {
        let message = "request_percentage can be set once every node of the cluster runs this release; `ringmain cluster info` names \
                       those that do not";
        return Err(Refusal { reason: Reason::Unsupported, message: message.to_owned() });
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

    #[test]
    fn a_change_is_logged_once_and_not_before_every_node_reads_it() {
        let mut catalog = Catalog::default();
        let request = |value| change("user=ann client-id", "controller_mutation_rate", value).unwrap();
        assert_eq!(alter(&catalog, request(Some(0.5)), Level::USERS), Err(too_early()));
        let counts = [None, Some(0.5), Some(0.5), Some(2.0), None, None].map(|value| {
            let change = alter(&catalog, request(value), Level::QUOTAS).unwrap().1?;
            assert_eq!(Record::decode(&change.encode()).as_ref(), Ok(&change));
            catalog.apply(&change);
            Some(catalog.quotas().count())
        });
        assert_eq!(counts, [None, Some(1), None, Some(1), Some(0), None]);
        assert_eq!(catalog.level(), Level::QUOTAS);
    }

    #[test]
    fn a_request_percentage_is_not_logged_while_a_node_could_not_read_it() {
        let mut catalog = Catalog::default();
        let request = |value| change("user=ann", "request_percentage", value).unwrap();
        assert!(alter(&catalog, request(Some(50.0)), Level::TRANSACTIONS).is_err());
        assert_eq!(alter(&catalog, request(None), Level::TRANSACTIONS).unwrap().1, None);
        let change = alter(&catalog, request(Some(50.0)), Level::SAFEGUARDS).unwrap().1.unwrap();
        assert_eq!(Record::decode(&change.encode()).as_ref(), Ok(&change));
        catalog.apply(&change);
        assert_eq!(catalog.level(), Level::SAFEGUARDS);
        assert_eq!(alter(&catalog, request(Some(50.0)), Level::SAFEGUARDS).unwrap().1, None);
    }
}
