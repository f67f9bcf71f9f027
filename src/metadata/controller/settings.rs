//! The controller's decisions on the settings of topics and groups.

use std::collections::BTreeMap;

use super::storage::check_tier_settings;
use ringmain_base::reason::Reason;
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::peer::ListChange;

use super::{AlterTopic, Decided, Refusal, known};
use crate::catalog::{Catalog, Record, Topic};
use crate::closed_topics;
use crate::config::{self, SettingsInForce, keyed, originals};
use crate::group_settings::find_stored;

/// The maximum size of a topic's settings in bytes. Each change logs all of them.
const CONFIGS_BYTES_MAX: usize = 256 * 1024;
/// The maximum size of the settings of all consumer groups together: about 15,000 settings. Each change logs only what is new, but scans
/// all of them.
const GROUP_CONFIGS_BYTES_MAX: usize = 1024 * 1024;

pub(super) fn alter(catalog: &Catalog, request: &AlterTopic) -> Result<(Decided, Option<Record>), Refusal> {
    let topic = known(catalog, &request.name)?;
    let mut configs = altered(catalog, topic, request)?;
    catalog.keep_journals(topic, &mut configs);
    check_tier_settings(catalog, Some(topic.id), &configs)?;
    let settings = SettingsInForce::of(&configs);
    let is_no_target =
        |settings| crate::schedules::check_target(&SettingsInForce::default(), &settings).is_err();
    if is_no_target(settings)
        && !is_no_target(topic.settings_in_force())
        && catalog.topics().any(|it| keyed::target(&it.configs) == Some(&topic.name))
    {
        let message =
            "a topic that schedules are delivered to can neither require conditions nor have a target itself";
        return Err(refuse_config(message.to_owned()));
    }
    if keyed::target(&configs) != keyed::target(&topic.configs) {
        check_schedule_target(catalog, &topic.name, &configs)?;
    }
    let configs = Vec::from_iter(configs.into_iter().map(|(key, value)| ConfigEntry { key, value }));
    if configs.iter().map(|entry| (&entry.key, &entry.value)).eq(&topic.configs) {
        // Tools set the same values repeatedly.
        return Ok((Decided::Topic(topic.id), None));
    }
    if request.changes_only_groups() {
        // A change that only removes settings is always allowed.
        if !request.set.is_empty() && bytes_of(&configs) > GROUP_CONFIGS_BYTES_MAX {
            return Err(refuse_config(format!(
                "all consumer groups together can have {GROUP_CONFIGS_BYTES_MAX} bytes of settings, their names included; delete those \
                 of groups that are gone, with `kafka-configs --entity-type groups --entity-name GROUP --alter --delete-config KEY`"
            )));
        }
    } else {
        check_size(&configs)?;
    }
    Ok((Decided::Topic(topic.id), Some(request.change(topic, configs))))
}

/// Validates a change of settings.
pub fn check_alter(catalog: &Catalog, request: &AlterTopic) -> Result<(), Refusal> {
    match catalog.by_name(&request.name) {
        Some(topic) => check_tier_settings(catalog, Some(topic.id), &altered(catalog, topic, request)?),
        None => request.set.iter().try_for_each(|entry| check_config(&request.name, entry)),
    }
}

/// Returns a topic's settings after applying `request`.
fn altered(
    catalog: &Catalog,
    topic: &Topic,
    request: &AlterTopic,
) -> Result<BTreeMap<String, String>, Refusal> {
    // Unchanged values are not validated, because another version may have set them.
    let is_new = |entry: &&ConfigEntry| topic.configs.get(&entry.key) != Some(&entry.value);
    request.set.iter().filter(is_new).try_for_each(|entry| check_config(&topic.name, entry))?;
    check_unset(topic, request)?;
    let mut configs = topic.configs.clone();
    // Tools that replace all settings do not know of those that protect the records.
    configs.retain(|key, _| !request.replaces_all || config::outlasts_replacement(key));
    for key in &request.unset {
        configs.remove(key);
    }
    configs.extend(request.set.iter().map(normalized).map(|entry| (entry.key, entry.value)));
    configs.retain(|key, value| key != config::ACL_INHERIT_FROM || !value.is_empty());
    if let (Some(former), None) = (keyed::target(&topic.configs), keyed::target(&configs)) {
        configs.insert(keyed::SCHEDULE_TARGET.to_owned(), former.to_owned());
        keyed::remove_target(&mut configs);
        configs.retain(|key, _| !request.unset.contains(key) || request.set.iter().any(|it| it.key == *key));
    }
    for change in &request.lists {
        if change.key == keyed::SCHEDULE_TARGET {
            return Err(refuse_config(format!("{} is not a list; set it", change.key)));
        }
        let value = changed_list(topic.configs.get(&change.key).unwrap_or(&change.default), change);
        let entry = ConfigEntry { key: change.key.clone(), value };
        check_config(&topic.name, &entry)?;
        configs.insert(entry.key, entry.value);
    }
    if let Some(former) = keyed::target(&topic.configs).filter(|&it| Some(it) != keyed::target(&configs)) {
        originals::inherit(&mut configs, former);
    }
    // Neither the letters that a topic already has nor their journal begin to expire unasked.
    let has_stopped = topic.accepts_dead_letters() && !SettingsInForce::of(&configs).accepts_dead_letters;
    if has_stopped || request.replaces_all && catalog.is_journal(&topic.name) {
        configs.entry("retention.ms".to_owned()).or_insert_with(|| "-1".to_owned());
    }
    check_may_close(catalog, &configs)?;
    let opens = if request.set.iter().any(|entry| entry.key == config::ACL_CLOSED) {
        !closed_topics::has_setting(&configs)
    } else {
        // Without any original left, a copy is up to its own ACLs.
        topic.originals().next().is_some()
            && originals::names(configs.get(config::ACL_INHERIT_FROM)).next().is_none()
    };
    if opens {
        if catalog.has_old_letters(topic) {
            return Err(crate::upgrade::not_final());
        }
        catalog.open(topic, &mut configs);
    }
    config::check_together(&configs).map_err(refuse_config)?;
    // A topic that has the combination already can still be changed, and a mirror follows its source.
    if check_keeps_letters(&topic.configs).is_ok() && catalog.mirrors().unpromoted(topic.id).is_none() {
        check_keeps_letters(&configs)?;
    }
    let is_encrypted = topic.settings_in_force().is_encrypted;
    if SettingsInForce::of(&configs).is_encrypted != is_encrypted {
        let value = if is_encrypted { "on" } else { "off" };
        return Err(refuse_config(format!(
            "encryption is chosen when a topic is created, and stays {value}; to change it, copy the records to a new topic"
        )));
    }
    Ok(configs)
}

/// Checks the settings of a new topic as a whole.
pub(super) fn check_new(catalog: &Catalog, name: &str, configs: &[ConfigEntry]) -> Result<(), Refusal> {
    let configs = configs.iter().map(|entry| (entry.key.clone(), entry.value.clone())).collect();
    config::check_together(&configs).map_err(refuse_config)?;
    check_keeps_letters(&configs)?;
    check_may_close(catalog, &configs)?;
    check_tier_settings(catalog, None, &configs)?;
    check_schedule_target(catalog, name, &configs)
}

/// Refuses compaction together with dead letters.
fn check_keeps_letters(configs: &BTreeMap<String, String>) -> Result<(), Refusal> {
    let settings = SettingsInForce::of(configs);
    if settings.accepts_dead_letters && settings.is_compacted() {
        let message = "a dead-letter topic cannot be compacted, or a letter would replace earlier ones with its key; keep letters in a topic with cleanup.policy=delete";
        return Err(refuse_config(message.to_owned()));
    }
    Ok(())
}

/// Refuses the setting that closes a topic while some nodes may ignore it.
fn check_may_close(catalog: &Catalog, configs: &BTreeMap<String, String>) -> Result<(), Refusal> {
    if closed_topics::has_setting(configs) && !catalog.is_upgrade_final() {
        return Err(crate::upgrade::not_final());
    }
    Ok(())
}

/// Checks a topic's new schedule target. It need not exist yet, since tools create topics in any order.
fn check_schedule_target(
    catalog: &Catalog,
    name: &str,
    configs: &BTreeMap<String, String>,
) -> Result<(), Refusal> {
    let Some(target) = keyed::target(configs) else { return Ok(()) };
    let source = SettingsInForce::of(configs);
    if !source.is_encrypted && catalog.must_encrypt(name, Some(target)) {
        return Err(refuse_config(format!(
            "the {} is encrypted, so its schedules must be too; create a schedule topic without encryption=off",
            keyed::SCHEDULE_TARGET
        )));
    }
    let target =
        if target == name { Some(source) } else { catalog.by_name(target).map(Topic::settings_in_force) };
    target.map_or(Ok(()), |target| crate::schedules::check_target(&source, &target)).map_err(refuse_config)
}

/// Refuses further partitions for a topic with a key index.
pub(super) fn check_may_grow(topic: &Topic) -> Result<(), Refusal> {
    if !topic.settings_in_force().keys.has_index {
        return Ok(());
    }
    let message = format!(
        "topic {:?} has a key index, and its keys would move away from their records; copy them to a new topic with more partitions and key.index=true",
        topic.name
    );
    Err(Refusal { reason: Reason::InvalidPartitions, message })
}

/// Returns the list `now` with the values of `change` added or removed.
fn changed_list(now: &str, change: &ListChange) -> String {
    let mut list: Vec<&str> = now.split(',').map(str::trim).filter(|value| !value.is_empty()).collect();
    let named: Vec<&str> =
        change.values.split(',').map(str::trim).filter(|value| !value.is_empty()).collect();
    if change.adds {
        let missing: Vec<&str> = named.into_iter().filter(|value| !list.contains(value)).collect();
        list.extend(missing);
    } else {
        list.retain(|value| !named.contains(value));
    }
    list.join(",")
}

pub(super) fn check_size(configs: &[ConfigEntry]) -> Result<(), Refusal> {
    if bytes_of(configs) <= CONFIGS_BYTES_MAX {
        return Ok(());
    }
    Err(refuse_config(format!("the settings of a topic have {CONFIGS_BYTES_MAX} bytes at most")))
}

fn bytes_of(configs: &[ConfigEntry]) -> usize {
    configs.iter().map(|entry| entry.key.len() + entry.value.len()).sum()
}

pub(super) fn check_config(topic: &str, entry: &ConfigEntry) -> Result<(), Refusal> {
    let of_group = find_stored(topic, &entry.key).map(|(setting, _)| setting.check(&entry.value));
    of_group.unwrap_or_else(|| config::check(entry)).map_err(refuse_config)
}

/// Encrypts a new dead-letter topic if its predecessor was, unless its settings say otherwise. Tools create it without being asked to.
pub(super) fn keep_letters_encrypted(catalog: &Catalog, name: &str, configs: &mut Vec<ConfigEntry>) {
    let has = |key: &str| configs.iter().any(|entry| entry.key == key);
    if has(config::DEAD_LETTERS)
        && !has(config::ENCRYPTION)
        && catalog.former_encrypted_names().any(|it| it == name)
    {
        configs.push(config::encrypted());
    }
}

/// Encrypts a new topic that [must be](crate::encrypted_copies), unless its settings say otherwise.
pub(super) fn keep_copies_encrypted(catalog: &Catalog, name: &str, configs: &mut Vec<ConfigEntry>) {
    let value =
        |key: &str| configs.iter().rfind(|entry| entry.key == key).map(|entry| normalized(entry).value);
    if value(config::ENCRYPTION).is_none()
        && catalog.must_encrypt(name, value(keyed::SCHEDULE_TARGET).as_deref())
    {
        configs.push(config::encrypted());
    }
}

/// Adds encryption to the settings of a new topic, unless they ask for none.
pub(super) fn require_encryption(configs: &mut Vec<ConfigEntry>) -> Result<(), Refusal> {
    match configs.iter().rfind(|entry| entry.key == config::ENCRYPTION).map(normalized) {
        None => configs.push(config::encrypted()),
        Some(entry) if entry == config::encrypted() => {}
        Some(_) => {
            let message = "the cluster has topics.encryption=on, so every new topic is encrypted; leave out encryption=off";
            return Err(refuse_config(message.to_owned()));
        }
    }
    Ok(())
}

/// Normalizes a setting for storage.
pub(super) fn normalized(entry: &ConfigEntry) -> ConfigEntry {
    ConfigEntry { key: entry.key.clone(), value: config::normalized(&entry.key, &entry.value).into_owned() }
}

/// Validates the keys to reset. Each must be a known setting or one that another version has set.
fn check_unset(topic: &Topic, request: &AlterTopic) -> Result<(), Refusal> {
    request.unset.iter().try_for_each(|key| {
        if request.set.iter().any(|entry| entry.key == *key) {
            return Err(refuse_config(format!("{key} cannot be set and unset at once; do one of them")));
        }
        // Tools reset the settings that they do not know.
        if key == config::ACL_INHERIT_FROM && topic.originals().next().is_some() {
            return Err(refuse_config(format!(
                "{key} protects copies of records, and is not reset; to open the topic to its own readers, set it to an empty value"
            )));
        }
        if key == config::ACL_CLOSED && closed_topics::has_setting(&topic.configs) {
            let name = &topic.name;
            return Err(refuse_config(format!(
                "{key} protects records, and is not reset; check the topic's ACLs, then run `ringmain topic open {name}`"
            )));
        }
        if topic.configs.contains_key(key) || find_stored(&topic.name, key).is_some() {
            return Ok(());
        }
        config::check_key(key).map_err(refuse_config)
    })
}

pub(super) fn refuse_config(message: String) -> Refusal {
    Refusal { reason: Reason::InvalidConfig, message }
}
