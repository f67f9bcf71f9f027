//! What a command changes, in words for the audit log. Values of settings and users are left out: they may be long, and some are secret.

use super::controller::{AddPartitions, AlterTopic, Command};
use crate::access::permissions::AlterAcls;
use crate::access::quotas::AlterQuota;
use crate::access::users::AlterUser;

/// Permissions that are told one by one.
const ACLS_TOLD: usize = 20;

impl Command {
    /// What it changes.
    pub(crate) fn words(&self) -> String {
        match self {
            Self::Create(create) if create.validate_only => {
                format!("nothing, tried to create topic {:?}", create.name)
            }
            Self::Create(create) => format!("topic {:?} created", create.name),
            Self::Alter(alter) => words_of_settings(alter),
            Self::AddPartitions(AddPartitions { name, partitions }) => {
                format!("topic {name:?} has {partitions} partitions")
            }
            Self::Delete(delete) => format!("topic {:?} deleted", delete.name),
            Self::ProducerIds { .. } => "producer ids".to_owned(),
            Self::AlterUser(alter) => words_of_user(alter),
            Self::AlterAcls(alter) => words_of_permissions(alter),
            Self::AlterQuota(alter) => words_of_quotas(alter),
            Self::Layout(change) => change.words(),
        }
    }
}

fn words_of_settings(alter: &AlterTopic) -> String {
    let set = alter.set.iter().map(|entry| &entry.key).chain(alter.lists.iter().map(|list| &list.key));
    let keys: Vec<&str> = set.chain(&alter.unset).map(String::as_str).collect();
    let all = if alter.replaces_all { " and all others" } else { "" };
    format!("settings of topic {:?}: {}{all}", alter.name, keys.join(", "))
}

fn words_of_user(alter: &AlterUser) -> String {
    let name = &alter.name;
    let is_gone = alter.is_super != Some(true) && alter.logins.iter().all(|(_, kept)| kept.is_none());
    match (alter.is_super, is_gone) {
        (_, true) => format!("user {name:?} lost logins"),
        (Some(true), _) => format!("user {name:?} may do everything"),
        _ => format!("user {name:?} can log in"),
    }
}

fn words_of_permissions(alter: &AlterAcls) -> String {
    let added = alter.add.iter().map(|acl| format!("added {acl}"));
    let removed = alter.remove.iter().map(|acl| format!("removed {acl}"));
    let trial = alter.trial.map(|is_on| format!("trial {}", if is_on { "on" } else { "off" }));
    let mut words: Vec<String> = trial.into_iter().chain(added).chain(removed).collect();
    let more = words.len().saturating_sub(ACLS_TOLD);
    words.truncate(ACLS_TOLD);
    if more > 0 {
        words.push(format!("and {more} more"));
    }
    format!("permissions: {}", words.join(", "))
}

fn words_of_quotas(alter: &AlterQuota) -> String {
    let limits = alter.values().map(|(key, rate)| match rate {
        Some(rate) => format!("{key}={rate}"),
        None => format!("removed {key}"),
    });
    format!("quotas of {}: {}", alter.entity, limits.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::permissions::{Acl, Kind, Operation};
    use crate::access::quotas::tests::change;

    #[test]
    fn who_reads_the_log_knows_what_has_changed() {
        let acl = Acl {
            principal: "User:ann".to_owned(),
            kind: Kind::Topic,
            name: "orders".to_owned(),
            is_prefix: false,
            operation: Operation::Read,
            is_allowed: true,
            host: "*".to_owned(),
        };
        let alter = AlterAcls { add: vec![acl; ACLS_TOLD + 2], remove: Vec::new(), trial: Some(true) };
        let words = Command::AlterAcls(alter).words();
        assert!(words.starts_with("permissions: trial on, added allow User:ann read on topic \"orders\", "));
        assert!(words.ends_with(", and 3 more"), "{words}");
        let alter = AlterUser { name: "ann".to_owned(), is_super: Some(true), ..AlterUser::default() };
        assert_eq!(Command::AlterUser(alter).words(), "user \"ann\" may do everything");
        let alter = change("user=ann client-id", "producer_byte_rate", Some(1e6)).unwrap();
        let words = "quotas of user \"ann\" with the default client-id: producer_byte_rate=1000000";
        assert_eq!(Command::AlterQuota(alter).words(), words);
    }
}
