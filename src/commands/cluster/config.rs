//! `cluster config`: shows, sets and resets the broker settings that can be changed at runtime.

use bytesize::Unit;
use clap::{Args, Subcommand};
use ringmain_metadata::runtime_settings::Setting;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::settings::{SettingOverride, SettingsResponse};
use serde::Serialize;

use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;
use crate::size::{format_exact_size, parse_byte_rate};

#[derive(Debug, Subcommand)]
pub enum ConfigVerb {
    /// Show the values in effect on the responding node, and all overrides.
    #[command(after_help = "Example: ringmain cluster config get")]
    Get {
        /// Show only this setting.
        #[arg(value_parser = Setting::parse)]
        setting: Option<Setting>,
        #[command(flatten)]
        broker: BrokerArguments,
    },
    /// Override a setting until it is reset, also across restarts.
    #[command(after_help = "\
Examples:
  ringmain cluster config set cluster.catch_up_rate 128MiB
  ringmain cluster config set log.level debug --node 2

A node's override wins over the cluster's, and that over the node's flags, variables and file.")]
    Set {
        #[command(flatten)]
        target: Target,
        /// A level such as debug, or a rate per second such as 64MiB.
        value: String,
    },
    /// Remove an override.
    #[command(after_help = "Example: ringmain cluster config reset log.level --node 2")]
    Reset(Target),
}

#[derive(Debug, Args)]
pub struct Target {
    #[arg(value_parser = Setting::parse, help = format!("One of {}", Setting::ALL.map(Setting::key).join(", ")))]
    setting: Setting,
    /// Change the override of this node instead of the cluster's.
    #[arg(long, value_name = "ID")]
    node: Option<u32>,
    #[command(flatten)]
    broker: BrokerArguments,
}

#[derive(Serialize)]
struct SettingsDocument<'a> {
    /// The responding node, to which `value`, `source` and `startup` refer.
    node: u32,
    settings: Vec<SettingDocument<'a>>,
}

#[derive(Serialize)]
struct SettingDocument<'a> {
    key: &'a str,
    value: &'a str,
    source: &'static str,
    startup: &'a str,
    overrides: Vec<OverrideDocument<'a>>,
}

#[derive(Serialize)]
struct OverrideDocument<'a> {
    /// `None` for the cluster.
    node: Option<u32>,
    value: &'a str,
}

pub(super) fn run(verb: &ConfigVerb, format: Format) -> Result<(), Failure> {
    let (Target { setting, node, broker }, value) = match verb {
        ConfigVerb::Get { setting, broker } => {
            let response = with_client(broker, async |client| Ok(client.broker_settings().await?))?;
            return print(&response, *setting, format);
        }
        ConfigVerb::Set { target, value } => {
            let invalid = |problem| Failure::usage(format!("invalid value {value:?}: {problem}"));
            (target, Some(parse_value(target.setting, value).map_err(invalid)?))
        }
        ConfigVerb::Reset(target) => (target, None),
    };
    let request = SettingOverride { node: node.map(NodeId), key: setting.key().to_owned(), value };
    let response = with_client(broker, async |client| {
        client.alter_broker_setting(request).await?;
        Ok(client.broker_settings().await?)
    })?;
    if let Some(node) = node.filter(|&node| node != response.node.get()) {
        note(
            format,
            "other_node",
            &format!("node {node} is changed; the value shown is that of node {}", response.node),
        );
    }
    print(&response, Some(*setting), format)
}

fn parse_value(setting: Setting, text: &str) -> Result<String, String> {
    match setting {
        Setting::LogLevel | Setting::AclInheritance | Setting::TopicEncryption => setting.validate(text),
        Setting::CatchUpRate | Setting::ScrubRate => setting.validate(&parse_byte_rate(text)?.to_string()),
    }
}

impl<'a> SettingDocument<'a> {
    fn new(response: &'a SettingsResponse, ConfigEntry { key, value: startup }: &'a ConfigEntry) -> Self {
        let overrides = response.overrides.iter().filter(|entry| entry.key == *key);
        let overrides: Vec<_> = overrides
            .filter_map(|entry| {
                Some(OverrideDocument { node: entry.node.map(NodeId::get), value: entry.value.as_deref()? })
            })
            .collect();
        let (value, source) = [(Some(response.node.get()), "node"), (None, "cluster")]
            .into_iter()
            .find_map(|(node, source)| {
                Some((overrides.iter().find(|entry| entry.node == node)?.value, source))
            })
            .unwrap_or((startup, "startup"));
        Self { key, value, source, startup, overrides }
    }
}

fn print(response: &SettingsResponse, only: Option<Setting>, format: Format) -> Result<(), Failure> {
    let shown = response.startup.iter().filter(|entry| only.is_none_or(|only| only.key() == entry.key));
    let settings = shown.map(|entry| SettingDocument::new(response, entry)).collect();
    let document = SettingsDocument { node: response.node.get(), settings };
    if format == Format::Json {
        return write_document(&document);
    }
    let mut table = Table::new(&["SETTING", "NODE", "VALUE", "SOURCE", "OVERRIDES"]);
    for SettingDocument { key, value, source, overrides, .. } in document.settings {
        let describe = |entry: &OverrideDocument<'_>| match entry.node {
            Some(node) => format!("node {node}: {}", with_unit(entry.value)),
            None => format!("cluster: {}", with_unit(entry.value)),
        };
        let overrides: Vec<String> = overrides.iter().map(describe).collect();
        let overrides = if overrides.is_empty() { "-".to_owned() } else { overrides.join("; ") };
        table.row(vec![
            key.to_owned(),
            document.node.to_string(),
            with_unit(value),
            source.to_owned(),
            overrides,
        ]);
    }
    write_text(&table.render())
}

/// Formats a rate exactly, in a form that `set` accepts. Other values are unchanged.
fn with_unit(value: &str) -> String {
    let Ok(rate) = value.parse::<u64>() else { return value.to_owned() };
    let units = [Unit::GibiByte, Unit::MebiByte, Unit::MegaByte, Unit::KibiByte, Unit::Byte];
    format_exact_size(rate, &units) + "/s"
}
