//! How many connections clients may have, by the flags and settings of a broker.

use clap::Args;
use ringmain_commands::failure::Failure;
use ringmain_server::serve::Setup;

use super::checked;
use crate::cli::config::Values;
use crate::cli::config::keys::parse_rate;

const OF_NODE: &str = "listen.connections_max";
const OF_ADDRESS: &str = "listen.connections_per_address";

#[derive(Debug, Args)]
pub(super) struct ConnectionArguments {
    /// Connections that native and Kafka clients may have to this node [default: off, as many as its descriptors allow].
    #[arg(long, value_name = "N|off", value_parser = checked(OF_NODE))]
    connections_max: Option<String>,
    /// Connections that they may have from one address [default: off].
    #[arg(long, value_name = "N|off", value_parser = checked(OF_ADDRESS))]
    connections_per_address: Option<String>,
}

impl ConnectionArguments {
    /// What may have been given, by name of the setting.
    pub(super) const fn flags(&self) -> [(&'static str, &Option<String>); 2] {
        [(OF_NODE, &self.connections_max), (OF_ADDRESS, &self.connections_per_address)]
    }
}

/// The same broker, with the limits that are set.
pub(super) fn limit(setup: Setup, values: &Values) -> Result<Setup, Failure> {
    Ok(setup.with_connection_limits(values.get(OF_NODE, parse_rate)?, values.get(OF_ADDRESS, parse_rate)?))
}
