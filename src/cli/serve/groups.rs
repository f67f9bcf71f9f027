//! The settings for consumer group coordination.

use ringmain_commands::failure::Failure;
use ringmain_metadata::coordinator_settings::GroupSettings;

use crate::cli::config::{Values, keys};

/// Returns the settings for all group coordinators.
///
/// # Errors
/// Returns an error if the minimum session timeout exceeds the maximum, or if sessions would expire between two heartbeats.
pub(super) fn of(values: &Values) -> Result<GroupSettings, Failure> {
    let settings = GroupSettings {
        initial_rebalance_delay: values.get(keys::GROUP_REBALANCE_DELAY)?,
        session_timeout_min: values.get(keys::GROUP_SESSION_TIMEOUT_MIN)?,
        session_timeout_max: values.get(keys::GROUP_SESSION_TIMEOUT_MAX)?,
        consumer_heartbeat_every: values.get(keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL)?,
        consumer_session_timeout: values.get(keys::GROUP_CONSUMER_SESSION_TIMEOUT)?,
        members_max: values.get(keys::GROUP_SIZE_MAX)?,
        offsets_retention: values.get(keys::GROUP_OFFSETS_RETENTION)?,
        ..GroupSettings::default()
    };
    if settings.session_timeout_min > settings.session_timeout_max {
        let (min, max) = (
            values.spoken(keys::GROUP_SESSION_TIMEOUT_MIN.name),
            values.spoken(keys::GROUP_SESSION_TIMEOUT_MAX.name),
        );
        return Err(Failure::usage(format!("{min} is longer than {max}: no consumer could join a group"))
            .hint("leave one of them out"));
    }
    if settings.consumer_heartbeat_every >= settings.consumer_session_timeout {
        let interval = values.spoken(keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL.name);
        let timeout = values.spoken(keys::GROUP_CONSUMER_SESSION_TIMEOUT.name);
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
