//! The flags and settings that limit client connections.

use clap::Args;
use ringmain_commands::failure::Failure;
use ringmain_server::serve::Setup;

use super::checked;
use crate::cli::config::Values;
use crate::cli::config::keys::parse_rate;

const PER_NODE: &str = "listen.connections_max";
const PER_ADDRESS: &str = "listen.connections_per_address";

#[derive(Debug, Args)]
pub(super) struct ConnectionArguments {
    /// Maximum number of native and Kafka client connections to this node [default: off, as many as its descriptors allow].
    #[arg(long, value_name = "N|off", value_parser = checked(PER_NODE))]
    connections_max: Option<String>,
    /// Maximum number of client connections from one address [default: off].
    #[arg(long, value_name = "N|off", value_parser = checked(PER_ADDRESS))]
    connections_per_address: Option<String>,
}

impl ConnectionArguments {
    /// Returns the flag values, each with the name of its setting.
    pub(super) const fn flags(&self) -> [(&'static str, &Option<String>); 2] {
        [(PER_NODE, &self.connections_max), (PER_ADDRESS, &self.connections_per_address)]
    }
}

/// Applies the configured connection limits to `setup`.
pub(super) fn limit(setup: Setup, values: &Values) -> Result<Setup, Failure> {
    Ok(setup.with_connection_limits(values.get(PER_NODE, parse_rate)?, values.get(PER_ADDRESS, parse_rate)?))
}
