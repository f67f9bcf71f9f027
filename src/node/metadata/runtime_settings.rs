//! Puts the [runtime settings](ringmain_metadata::runtime_settings) of the catalog into effect on a shard.

use ringmain_metadata::runtime_settings::Setting;
use ringmain_shard::replica::CATCH_UP_RATE_DEFAULT;
use ringmain_shard::store::set_scrub_rate;
use ringmain_wire::ids::ShardId;
use tracing::info;

use crate::host::ShardHost;
use crate::host::components::ShardState;

/// Access to the log filter of the process.
#[derive(Clone, Debug)]
pub struct LogControl {
    /// The level that the process was started with.
    pub startup: String,
    /// Replaces the level.
    pub set: fn(&str),
}

/// The startup values of a shard, and the overrides that it has applied.
#[derive(Debug)]
pub struct RuntimeSettings {
    pub(crate) catch_up_rate: u64,
    scrub_rate: u64,
    /// `None` in an embedded broker, where logging belongs to the program.
    log: Option<LogControl>,
    /// In the order of [`Setting::ALL`].
    applied: [Option<String>; Setting::ALL.len()],
}

impl RuntimeSettings {
    pub(crate) fn new(scrub_rate: u64) -> Self {
        Self { catch_up_rate: CATCH_UP_RATE_DEFAULT, scrub_rate, log: None, applied: Default::default() }
    }

    /// Returns the startup value, or `None` if this broker does not control the setting.
    pub fn startup(&self, setting: Setting) -> Option<String> {
        match setting {
            Setting::CatchUpRate => Some(self.catch_up_rate.to_string()),
            Setting::LogLevel => self.log.as_ref().map(|log| log.startup.clone()),
            Setting::AclInheritance => Some("on".to_owned()),
            Setting::TopicEncryption => Some("off".to_owned()),
            Setting::ScrubRate => Some(self.scrub_rate.to_string()),
        }
    }
}

/// Applies the overrides that were stored before this start. Call this once the shard is fully configured.
pub fn restore_runtime_settings(host: &mut ShardHost, log: Option<LogControl>) {
    host.state.settings.log = log;
    apply(&mut host.state);
}

/// Applies the overrides that have changed.
pub(super) fn apply(state: &mut ShardState) {
    let is_first = state.identity.shard == ShardId(0);
    for (index, setting) in Setting::ALL.into_iter().enumerate() {
        let wanted = state.catalog.overrides().effective(setting, Some(state.identity.node));
        let is_changed = state.settings.applied[index].as_deref() != wanted;
        let Some(startup) = state.settings.startup(setting).filter(|_| is_changed) else { continue };
        state.settings.applied[index] = wanted.map(str::to_owned);
        let value = wanted.unwrap_or(&startup);
        if is_first {
            info!("{} is now {value} (startup value: {startup}); see `cluster config get`", setting.key());
        }
        let rate = || value.parse().expect("the catalog holds only valid values");
        match setting {
            Setting::CatchUpRate => {
                if let Some(cluster) = state.cluster.as_mut().or(state.growth.dormant.as_deref_mut()) {
                    cluster.replicas.set_catch_up_rate(rate());
                }
            }
            Setting::LogLevel => {
                if let Some(log) = state.settings.log.as_ref().filter(|_| is_first) {
                    (log.set)(value);
                }
            }
            // These are read from the catalog.
            Setting::AclInheritance | Setting::TopicEncryption => {}
            Setting::ScrubRate => set_scrub_rate(&mut state.store, rate()),
        }
    }
}
