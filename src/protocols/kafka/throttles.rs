//! The throttle rates for reassignments, as broker settings.

use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::layout::{LayoutChange, Rate};
use ringmain_wire::ids::NodeId;
use ringmain_wire::kafka::ErrorCode as KafkaError;

use super::config_changes::{Change, Wanted};
use super::errors::Refused;
use ringmain_metadata::config_descriptions::{DescribedSetting, Kind, Source};

const KEYS: [(&str, Rate, &str); 3] = [
    (
        "follower.replication.throttled.rate",
        Rate::Received,
        "Bytes per second that a broker receives for replicas being moved to it.",
    ),
    (
        "leader.replication.throttled.rate",
        Rate::Sent,
        "Bytes per second that a broker sends to replicas being moved.",
    ),
    (
        "replica.alter.log.dirs.io.max.bytes.per.second",
        Rate::BetweenDirectories,
        "Without effect: a broker has one directory.",
    ),
];

/// Describes the throttle rates that are set for `node` or cluster-wide.
pub(super) fn describe(
    catalog: &Catalog,
    node: Option<NodeId>,
) -> impl Iterator<Item = DescribedSetting<'static>> {
    KEYS.into_iter().filter_map(move |(key, rate, about)| {
        let own = node
            .and_then(|node| catalog.layout().rate(Some(node), rate))
            .map(|own| (own, Source::DynamicBroker));
        let (value, source) = own.or_else(|| Some((catalog.layout().rate(None, rate)?, Source::Cluster)))?;
        Some(DescribedSetting::dynamic(key, value.to_string(), Kind::Long, source, about))
    })
}

pub(super) fn is_throttle(key: &str) -> bool {
    KEYS.iter().any(|(known, ..)| *known == key)
}

/// Converts the requested changes of a broker's throttle rates, if there are any, to a layout change.
pub(super) fn change(wanted: &Wanted<'_>, node: Option<NodeId>) -> Result<Option<LayoutChange>, Refused> {
    let invalid = |message: String| Refused::new(KafkaError::InvalidRequest, message);
    let mut rates: Vec<(Rate, Option<u64>)> = Vec::new();
    for &(key, change) in &wanted.changes {
        let Some((_, rate, _)) = KEYS.into_iter().find(|(known, ..)| *known == key) else { continue };
        let bytes = match change {
            Change::Unset => None,
            Change::Set(value) => {
                let number = value.trim().parse::<i64>().ok().and_then(|bytes| u64::try_from(bytes).ok());
                let message = || {
                    format!(
                        "Invalid value {value} for configuration {key}: Value must be a number, and at least 0"
                    )
                };
                Some(number.ok_or_else(|| invalid(message()))?)
            }
            _ => {
                return Err(invalid(format!(
                    "Config value append or subtract is not allowed for config key: {key}"
                )));
            }
        };
        rates.push((rate, bytes));
    }
    for (_, rate, _) in KEYS.into_iter().filter(|_| wanted.replaces_all) {
        if rates.iter().all(|(named, _)| *named != rate) {
            rates.push((rate, None));
        }
    }
    Ok((!rates.is_empty()).then_some(LayoutChange::Rates { node, rates }))
}
