//! The flags and settings for consumer group coordination.

use clap::Args;
use ringmain_commands::failure::Failure;
use ringmain_metadata::coordinator_settings::GroupSettings;

use super::checked;
use crate::cli::config::Values;
use crate::cli::config::keys::{parse_heartbeat_interval, parse_members, parse_span};

#[derive(Debug, Args)]
#[command(next_help_heading = "Consumer groups")]
pub(super) struct GroupArguments {
    /// How long a new group waits for further consumers before it assigns partitions [default: 3s].
    #[arg(long, value_name = "TIME", value_parser = checked("group.rebalance_delay"))]
    group_rebalance_delay: Option<String>,
    /// Shortest session timeout that a consumer may ask for [default: 6s].
    #[arg(long, value_name = "TIME", value_parser = checked("group.session_timeout_min"))]
    group_session_timeout_min: Option<String>,
    /// Longest session timeout that a consumer may ask for [default: 30m].
    #[arg(long, value_name = "TIME", value_parser = checked("group.session_timeout_max"))]
    group_session_timeout_max: Option<String>,
    /// How often consumers with group.protocol=consumer send heartbeats [default: 5s].
    #[arg(long, value_name = "TIME", value_parser = checked("group.consumer_heartbeat_interval"))]
    group_consumer_heartbeat_interval: Option<String>,
    /// Time without a heartbeat after which such a consumer's partitions are reassigned [default: 45s].
    #[arg(long, value_name = "TIME", value_parser = checked("group.consumer_session_timeout"))]
    group_consumer_session_timeout: Option<String>,
    /// Largest number of consumers in a group [default: 10000].
    #[arg(long, value_name = "N", value_parser = checked("group.size_max"))]
    group_size_max: Option<String>,
    /// How long unused committed offsets are retained [default: 7d].
    #[arg(long, value_name = "TIME", value_parser = checked("group.offsets_retention"))]
    group_offsets_retention: Option<String>,
}

impl GroupArguments {
    /// Returns the flag values, each with the name of its setting.
    pub(super) const fn flags(&self) -> [(&'static str, &Option<String>); 7] {
        [
            ("group.rebalance_delay", &self.group_rebalance_delay),
            ("group.session_timeout_min", &self.group_session_timeout_min),
            ("group.session_timeout_max", &self.group_session_timeout_max),
            ("group.consumer_heartbeat_interval", &self.group_consumer_heartbeat_interval),
            ("group.consumer_session_timeout", &self.group_consumer_session_timeout),
            ("group.size_max", &self.group_size_max),
            ("group.offsets_retention", &self.group_offsets_retention),
        ]
    }
}

/// Returns the settings for all group coordinators.
///
/// # Errors
/// Returns an error if the minimum session timeout exceeds the maximum, or if sessions would expire between two heartbeats.
pub(super) fn of(values: &Values) -> Result<GroupSettings, Failure> {
    let settings = GroupSettings {
        initial_rebalance_delay: values.get("group.rebalance_delay", parse_span)?,
        session_timeout_min: values.get("group.session_timeout_min", parse_span)?,
        session_timeout_max: values.get("group.session_timeout_max", parse_span)?,
        consumer_heartbeat_every: values
            .get("group.consumer_heartbeat_interval", parse_heartbeat_interval)?,
        consumer_session_timeout: values.get("group.consumer_session_timeout", parse_span)?,
        members_max: values.get("group.size_max", parse_members)?,
        offsets_retention: values.get("group.offsets_retention", parse_span)?,
        ..GroupSettings::default()
    };
    if settings.session_timeout_min > settings.session_timeout_max {
        let (min, max) =
            (values.spoken("group.session_timeout_min"), values.spoken("group.session_timeout_max"));
        return Err(Failure::usage(format!("{min} is longer than {max}: no consumer could join a group"))
            .hint("leave one of them out"));
    }
    if settings.consumer_heartbeat_every >= settings.consumer_session_timeout {
        let interval = values.spoken("group.consumer_heartbeat_interval");
        let timeout = values.spoken("group.consumer_session_timeout");
        let message = format!(
            "{timeout} is no longer than {interval}: consumers would count as gone between two heartbeats"
        );
        return Err(Failure::usage(message).hint("let it be several times as long"));
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::cli::config;

    fn of_flags(flags: &[(&'static str, &str)]) -> Result<GroupSettings, Failure> {
        let flags: BTreeMap<_, _> = flags.iter().map(|&(name, text)| (name, text.to_owned())).collect();
        of(&config::resolve(&flags, None).expect("settings"))
    }

    #[test]
    fn the_defaults_are_those_of_the_coordinator() {
        assert_eq!(of_flags(&[]), Ok(GroupSettings::default()));
        let quick = of_flags(&[("group.rebalance_delay", "0ms"), ("group.size_max", "7")]).expect("settings");
        assert_eq!((quick.initial_rebalance_delay.as_millis(), quick.members_max), (0, 7));
        let often = [("group.consumer_heartbeat_interval", "1s"), ("group.consumer_session_timeout", "6s")];
        let often = of_flags(&often).expect("settings");
        let times = [often.consumer_heartbeat_every, often.consumer_session_timeout];
        assert_eq!(times.map(|time| time.as_secs()), [1, 6]);
    }

    #[test]
    fn a_shortest_timeout_beyond_the_longest_is_refused() {
        assert!(of_flags(&[("group.session_timeout_min", "1h")]).is_err());
    }

    #[test]
    fn consumers_are_heard_before_they_count_as_gone() {
        assert!(of_flags(&[("group.consumer_session_timeout", "5s")]).is_err());
        assert!(of_flags(&[("group.consumer_heartbeat_interval", "0ms")]).is_err());
    }
}
