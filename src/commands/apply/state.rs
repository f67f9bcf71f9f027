//! The part of a cluster's metadata that a file can describe, and how it is read from a cluster.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;
use ringmain_access::permissions::{Acl, Operation};
use ringmain_access::quotas::{AlterQuota, Entity};
use ringmain_admin::queues::all_settings;
use ringmain_client::Client;
use ringmain_metadata::config::{READ_ONLY, REDRIVE_JOURNALS, is_for_access};
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::permissions::AuthorizedOperationsRequest;
use serde::Serialize;

use crate::common::Format;
use crate::failure::{Failure, note};

/// Values by their Kafka keys, in the form in which the broker stores them.
pub(super) type Settings = BTreeMap<String, String>;

/// A top-level list of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum Section {
    Topics,
    Groups,
    Quotas,
    Roles,
    Acls,
    Subjects,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) topics: BTreeMap<String, Topic>,
    pub(super) groups: BTreeMap<String, Settings>,
    pub(super) quotas: BTreeMap<Entity, Settings>,
    /// Includes the members of roles, which the broker stores as ACLs.
    pub(super) acls: BTreeSet<Acl>,
}

/// A number that the file leaves out is `None`, and matches any topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Topic {
    pub(super) partitions: Option<u32>,
    pub(super) replication_factor: Option<u16>,
    pub(super) config: Settings,
}

/// Whether a failover, a reassignment or a copy of records sets this topic setting. It changes only if the file names it.
pub(super) fn is_operational(key: &str) -> bool {
    is_for_access(key)
        || [READ_ONLY, REDRIVE_JOURNALS].contains(&key)
        || key.ends_with(".replication.throttled.replicas")
}

impl Section {
    pub(super) fn of_acl(acl: &Acl) -> Self {
        if acl.membership().is_some() { Self::Roles } else { Self::Acls }
    }
}

impl fmt::Display for Section {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.to_possible_value().expect("no variant is skipped").get_name())
    }
}

impl State {
    /// Reads only `sections`, so that the caller needs no rights for the others.
    pub(super) async fn read(client: &Client, sections: &[Section]) -> Result<Self, Failure> {
        let unknown = |problem: String| {
            Failure::failed("unsupported", format!("cannot read an entry of the cluster: {problem}"))
                .hint("use the ringmain command of the cluster's release")
        };
        let mut state = Self::default();
        if sections.contains(&Section::Topics) {
            for summary in client.list_topics(false).await? {
                let described = match client.describe_topic(&summary.name).await {
                    // It was deleted after the listing.
                    Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => continue,
                    described => described?,
                };
                let topic = Topic {
                    partitions: Some(summary.partitions),
                    replication_factor: Some(summary.replication_factor),
                    config: described.configs.into_iter().map(|entry| (entry.key, entry.value)).collect(),
                };
                state.topics.insert(summary.name, topic);
            }
        }
        if sections.contains(&Section::Groups) {
            state.groups = match all_settings(client).await {
                Err(error) if error.is_not_permitted() => {
                    return Err(Failure::failed(
                        "not_permitted",
                        "reading the settings of groups requires describe-configs on them".to_owned(),
                    ));
                }
                groups => groups?,
            };
        }
        if sections.contains(&Section::Quotas) {
            for entry in client.list_quotas().await?.quotas {
                let quota = AlterQuota::parse(&entry).map_err(unknown)?;
                state.quotas.insert(quota.entity.clone(), quota_settings(&quota));
            }
        }
        if sections.contains(&Section::Acls) || sections.contains(&Section::Roles) {
            let acls = client.list_acls().await?.acls.into_iter().map(Acl::parse);
            state.acls = acls.collect::<Result<_, _>>().map_err(unknown)?;
            state.acls.retain(|acl| sections.contains(&Section::of_acl(acl)));
        }
        Ok(state)
    }

    /// Fails if settings only look absent, because the broker omits those that the caller may not see. Checks the topics of `wanted`.
    pub(super) async fn check_complete(
        &self,
        client: &Client,
        wanted: &Self,
        format: Format,
    ) -> Result<(), Failure> {
        for name in self.topics.keys().filter(|name| wanted.topics.contains_key(*name)) {
            let request = AuthorizedOperationsRequest { topic: Some(name.clone()), group: None };
            let allowed = match client.authorized_operations(request).await {
                Err(error) if error.code() == ErrorCode::Unsupported => {
                    note(
                        format,
                        "unchecked",
                        "this broker is too old to say whether ACLs hide settings from you",
                    );
                    break;
                }
                allowed => allowed?,
            };
            if !allowed.is_restricted {
                break;
            }
            if !allowed.topic.contains(&Operation::DescribeConfigs.to_string()) {
                return Err(Failure::failed(
                    "not_permitted",
                    format!("reading the settings of topic {name:?} requires describe-configs on it"),
                ));
            }
        }
        Ok(())
    }
}

pub(super) fn quota_settings(quota: &AlterQuota) -> Settings {
    quota.values().filter_map(|(key, rate)| Some((key.to_owned(), rate?.get().to_string()))).collect()
}
