//! Sets up logging to stderr, coloured on a terminal unless `NO_COLOR` is set.

use std::io::{self, IsTerminal};

use ringmain_commands::common::Format;
use tracing::subscriber::set_global_default;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt;
use tracing_subscriber::prelude::*;

use super::arguments::OutputArguments;

/// Installs the subscriber. `serving` means that the process is a broker, which logs more by default than a command.
pub(super) fn install(output: &OutputArguments, serving: bool) {
    let usual = if serving { LevelFilter::INFO } else { LevelFilter::ERROR };
    let targets = output.log.clone().unwrap_or_else(|| Targets::new().with_default(usual));
    let colour = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty());
    let chosen = tracing_subscriber::registry().with(targets);
    let lines = fmt::layer().with_writer(io::stderr).with_ansi(colour);
    // An existing subscriber belongs to a test and may stay. `try_init` would also print what dependencies send to the `log` crate, but
    // only if another crate in the build enables that feature.
    let _ = match output.log_format {
        Format::Text => set_global_default(chosen.with(lines)),
        Format::Json => set_global_default(chosen.with(lines.json())),
    };
}
