//! `group configure`: shows and changes the settings of a group.

use std::collections::BTreeMap;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use ringmain_admin::documents::GroupSettingsDocument;
use ringmain_admin::queues::{
    COMPACTED, alter_settings, enable_dead_letters, is_compacted, lacks_encryption, settings,
};
use ringmain_client::{Client, ConfigEntry};
use ringmain_metadata::group_settings::GroupSetting;
use ringmain_metadata::share_settings::DEAD_LETTER_TOPIC;

use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;
use crate::suggest::nearest;
use crate::topic::Setting;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain group configure mailers
  ringmain group configure mailers --dead-letter-topic mails.dead
  ringmain group configure mailers --set share.delivery.count.limit=3

The group need not exist yet.")]
pub struct ConfigureArguments {
    /// Name of the group.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    group: String,
    /// Change a setting; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_setting)]
    set: Vec<Setting>,
    /// Return a setting to its default; may be repeated.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    /// Keep the queue's failed jobs in this topic instead of the default, JOBS_TOPIC.dead-letters. It is created if it is missing, and set to accept dead letters.
    #[arg(long, value_name = "TOPIC", value_parser = parse_topic)]
    dead_letter_topic: Option<String>,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Applies the changes and prints the group's overrides, or prints all settings if there are no changes.
pub(super) fn run(arguments: &ConfigureArguments, format: Format) -> Result<(), Failure> {
    let ConfigureArguments { group, set, unset, dead_letter_topic, broker } = arguments;
    let mut set: Vec<ConfigEntry> = set.iter().cloned().map(Setting::into_entry).collect();
    set.extend(
        dead_letter_topic.clone().map(|value| ConfigEntry { key: DEAD_LETTER_TOPIC.to_owned(), value }),
    );
    let keys: Vec<&String> = set.iter().map(|entry| &entry.key).chain(unset).collect();
    check_keys(&keys)?;
    let overrides = with_client(broker, async |client| {
        if let Some(topic) = dead_letter_topic
            && enable_dead_letters(&client, group, topic).await?
        {
            note(format, "topic_created", &format!("created the topic {topic}"));
        }
        if let Some(ConfigEntry { value: topic, .. }) = set.iter().find(|it| it.key == DEAD_LETTER_TOPIC) {
            let warn =
                |problem| note(format, "warning", &format!("the dead-letter topic {topic:?} {problem}"));
            if is_compacted(&client, topic).await {
                warn(COMPACTED);
            }
            if lacks_encryption(&client, group, topic).await {
                warn("is not encrypted, so the letters of an encrypted topic stay pending");
            }
        }
        if !keys.is_empty() {
            alter_settings(&client, group, &set, unset).await?;
        }
        read_settings(&client, group).await
    })?;
    let document = GroupSettingsDocument::new(group, &overrides);
    if format == Format::Json {
        return write_document(&document);
    }
    let mut table = Table::new(&["SETTING", "VALUE", "SOURCE"]);
    for setting in document.settings {
        if keys.is_empty() || keys.contains(&&setting.key) || setting.value.is_some() {
            let source = if setting.value.is_some() { "group" } else { "default" };
            let value = setting.value.or(setting.default).filter(|value| !value.is_empty());
            table.row(vec![setting.key, value.unwrap_or_else(|| "-".to_owned()), source.to_owned()]);
        }
    }
    write_text(&table.render())
}

/// Returns a group's overrides. The broker's own refusal names the internal topic that stores them, not the ACL that is needed.
pub(super) async fn read_settings(client: &Client, group: &str) -> Result<BTreeMap<String, String>, Failure> {
    match settings(client, group).await {
        Err(error) if error.is_not_permitted() => {
            let message = format!("not permitted: reading the settings of group {group:?}");
            Err(Failure::failed("not_permitted", message).hint("that needs describe-configs on the group"))
        }
        overrides => Ok(overrides?),
    }
}

fn parse_setting(text: &str) -> Result<Setting, &'static str> {
    Setting::parse(text).map_err(|_| "expected KEY=VALUE, such as share.delivery.count.limit=3")
}

/// The broker checks this too, but only after the topic has been created.
fn parse_topic(text: &str) -> Result<String, &'static str> {
    if text.starts_with("__") { Err("the name must not start with __") } else { Ok(text.to_owned()) }
}

fn check_keys(keys: &[&String]) -> Result<(), Failure> {
    for (index, key) in keys.iter().enumerate() {
        if keys[..index].contains(key) {
            return Err(Failure::usage(format!("{key} is given twice")));
        }
        if GroupSetting::all().all(|setting| setting.key != **key) {
            let hint = match nearest(key, GroupSetting::all().map(|setting| setting.key.to_owned())) {
                Some(suggestion) => format!("did you mean {suggestion:?}?"),
                None => "without options, this command lists them".to_owned(),
            };
            return Err(Failure::usage(format!("groups have no setting {key:?}")).hint(hint));
        }
    }
    Ok(())
}
