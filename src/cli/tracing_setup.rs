//! Sets up logging to stderr, coloured on a terminal unless `NO_COLOR` is set.

use std::io::{self, IsTerminal};
use std::sync::OnceLock;

use ringmain_commands::common::Format;
use ringmain_metadata::runtime_settings::AUDIT_TARGET;
use tracing::Level;
use tracing::subscriber::set_global_default;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{Registry, fmt, reload};

use super::arguments::{OutputArguments, parse_log_level};

/// The filter of the global subscriber.
static FILTER: OnceLock<reload::Handle<Targets, Registry>> = OnceLock::new();

/// Installs the subscriber and returns its level. `serving` means that the process is a broker, which logs more by default than a command.
pub(super) fn install(output: &OutputArguments, serving: bool) -> &str {
    let level = output.log.as_deref().unwrap_or(if serving { "info" } else { "error" });
    let (targets, handle) = reload::Layer::new(parse_log_level(level).expect("the flag was validated"));
    FILTER.get_or_init(|| handle);
    let colour = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty());
    let chosen = tracing_subscriber::registry().with(targets);
    let lines = fmt::layer().with_writer(io::stderr).with_ansi(colour);
    // An existing subscriber belongs to a test and may stay. `try_init` would also print what dependencies send to the `log` crate, but
    // only if another crate in the build enables that feature.
    let _ = match output.log_format {
        Format::Text => set_global_default(chosen.with(lines)),
        Format::Json => set_global_default(chosen.with(lines.json())),
    };
    level
}

/// Replaces the level, except that of the audit log: a client must not be able to turn that off.
pub(super) fn set_level(level: &str) {
    let targets = parse_log_level(level).expect("the setting was validated");
    let replace = |current: &mut Targets| {
        let levels = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
        let audit = levels.into_iter().find(|level| current.would_enable(AUDIT_TARGET, level));
        *current = targets.with_target(AUDIT_TARGET, audit);
    };
    if let Some(Err(error)) = FILTER.get().map(|filter| filter.modify(replace)) {
        tracing::warn!("the log level cannot be changed: {error}");
    }
}
