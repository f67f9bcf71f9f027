//! Where log lines go: stderr, coloured on a terminal unless `NO_COLOR` is set.

use std::io::{self, IsTerminal};

use ringmain_commands::common::Format;
use tracing::subscriber::set_global_default;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt;
use tracing_subscriber::prelude::*;

use super::arguments::OutputArguments;

/// Installs the subscriber; `serving`: the process is a broker, whose log is read, and not a command.
pub(super) fn install(output: &OutputArguments, serving: bool) {
    let usual = if serving { LevelFilter::INFO } else { LevelFilter::ERROR };
    let targets = output.log.clone().unwrap_or_else(|| Targets::new().with_default(usual));
    let colour = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty());
    let chosen = tracing_subscriber::registry().with(targets);
    let lines = fmt::layer().with_writer(io::stderr).with_ansi(colour);
    // A subscriber that is there already is that of a test, and may stay. `try_init` would also print what dependencies give
    // to the `log` crate, but only where another crate of the same build has asked for that.
    let _ = match output.log_format {
        Format::Text => set_global_default(chosen.with(lines)),
        Format::Json => set_global_default(chosen.with(lines.json())),
    };
}
