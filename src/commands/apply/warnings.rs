//! Finds the settings that the cluster accepts, and with which producers or queues will not work once a plan is applied.

use std::collections::{BTreeMap, BTreeSet};

use ringmain_admin::queues::{COMPACTED, topics_of_queue};
use ringmain_client::Client;
use ringmain_metadata::config::{DEAD_LETTERS, IN_SYNC_MIN, READ_ONLY, SettingsInForce, keyed};
use ringmain_metadata::schedules::check_target;
use ringmain_metadata::share_settings::{DEAD_LETTER_TOPIC, JOURNAL_SUFFIX};

use super::plan::{Change, Owner, Plan};
use super::state::{Section, State, Topic};

/// Returns the warnings for the entries of the file, and for the queues whose topics it has or deletes. `actual` has the `sections`.
pub(super) async fn find(
    client: &Client,
    (desired, actual, sections): (&State, &State, &[Section]),
    plan: &Plan,
) -> Vec<String> {
    let mut after =
        State { topics: actual.topics.clone(), groups: actual.groups.clone(), ..State::default() };
    let (has_topics, has_groups) = (sections.contains(&Section::Topics), sections.contains(&Section::Groups));
    let has_letters = |state: &State, group: &str| {
        state.groups.get(group).is_some_and(|it| it.contains_key(DEAD_LETTER_TOPIC))
    };
    // The file needs no rights on the sections that it lacks, so one that cannot be read gives no warnings.
    let mut knows_topics = has_topics;
    if has_topics && !has_groups {
        after.groups = State::read(client, &[Section::Groups]).await.unwrap_or_default().groups;
    } else if !has_topics
        && desired.groups.keys().any(|it| has_letters(desired, it) || has_letters(actual, it))
        && let Ok(state) = State::read(client, &[Section::Topics]).await
    {
        (after.topics, knows_topics) = (state.topics, true);
    }
    let deleted = after.apply(plan);
    let listed = after.topics.iter().filter(|(name, _)| desired.topics.contains_key(*name));
    let mut warnings = Vec::from_iter(
        listed.filter_map(|(name, topic)| check_replicas(name, topic).or_else(|| check_journal(name, topic))),
    );
    for (name, topic) in &after.topics {
        let Some(target) = keyed::target(&topic.config).map(str::to_owned) else { continue };
        let problem = match after.topics.get(&target) {
            _ if deleted.contains(&target) => Some("its target is deleted by this file".to_owned()),
            _ if !desired.topics.contains_key(name) && !desired.topics.contains_key(&target) => None,
            Some(target) => {
                check_target(&SettingsInForce::of(&topic.config), &SettingsInForce::of(&target.config)).err()
            }
            None => Some("its target does not exist, or is hidden from you".to_owned()),
        };
        warnings
            .extend(problem.map(|problem| format!("topic {name:?} would deliver no schedule: {problem}")));
    }
    for (group, settings) in after.groups.iter().filter(|_| knows_topics) {
        let Some(name) = settings.get(DEAD_LETTER_TOPIC) else { continue };
        let problem = if deleted.contains(name) {
            Some("is deleted by this file".to_owned())
        } else if desired.groups.contains_key(group) || desired.topics.contains_key(name) {
            let sources = topics_of_queue(client, group).await.unwrap_or_default();
            check_dead_letter_topic(&after.topics, name, &sources)
        } else {
            None
        };
        warnings.extend(
            problem.map(|problem| format!("the dead-letter topic {name:?} of queue {group:?} {problem}")),
        );
    }
    warnings
}

impl State {
    /// Makes the changes to topics and groups. Returns the deleted topics.
    fn apply<'a>(&mut self, plan: &'a Plan) -> BTreeSet<&'a String> {
        let mut deleted = BTreeSet::new();
        for change in &plan.changes {
            match change {
                Change::CreateTopic(name, topic) => {
                    let replication_factor = topic.replication_factor.or(plan.default_replication_factor);
                    self.topics.insert(name.clone(), Topic { replication_factor, ..topic.clone() });
                }
                Change::DeleteTopic(name) => deleted.extend(self.topics.remove(name).map(|_| name)),
                Change::Configure(owner, edits) => {
                    let settings = match owner {
                        Owner::Topic(name) => self.topics.get_mut(name).map(|topic| &mut topic.config),
                        Owner::Group(name) => Some(self.groups.entry(name.clone()).or_default()),
                        Owner::Quota(_) => None,
                    };
                    let Some(settings) = settings else { continue };
                    for edit in edits {
                        settings.remove(&edit.key);
                        settings.extend(edit.to.clone().map(|value| (edit.key.clone(), value)));
                    }
                }
                Change::AddPartitions { .. }
                | Change::AddAcl(_)
                | Change::RemoveAcl(_)
                | Change::Subject(..) => {}
            }
        }
        deleted
    }
}

fn check_replicas(name: &str, topic: &Topic) -> Option<String> {
    let (needed, replicas) = (topic.config.get(IN_SYNC_MIN)?.parse::<u64>().ok()?, topic.replication_factor?);
    (needed > replicas.into()).then(|| {
        format!("topic {name:?} would refuse writes with acks=all: {IN_SYNC_MIN} is {needed}, and its replication factor {replicas}")
    })
}

fn check_journal(name: &str, topic: &Topic) -> Option<String> {
    (name.ends_with(JOURNAL_SUFFIX) && topic.config.get("retention.ms").is_none_or(|it| it != "-1"))
        .then(|| format!("the redrive journal {name:?} needs retention.ms = -1, or letters are sent again once it expires"))
}

/// Says why a queue that reads `sources` cannot keep its letters in the topic `name`.
fn check_dead_letter_topic(
    topics: &BTreeMap<String, Topic>,
    name: &str,
    sources: &[String],
) -> Option<String> {
    let Some(topic) = topics.get(name) else {
        return Some("does not exist, or is hidden from you".to_owned());
    };
    let settings = SettingsInForce::of(&topic.config);
    let is_encrypted =
        |name: &&String| topics.get(*name).is_some_and(|it| SettingsInForce::of(&it.config).is_encrypted);
    if !topic.config.get(DEAD_LETTERS).is_some_and(|it| it.eq_ignore_ascii_case("true")) {
        Some(format!("needs {DEAD_LETTERS} = true"))
    } else if sources.iter().any(|it| it == name) {
        Some("is read by the queue itself".to_owned())
    } else if settings.is_read_only {
        Some(format!("has {READ_ONLY} = true"))
    } else if settings.is_compacted() {
        Some(COMPACTED.to_owned())
    } else if check_replicas(name, topic).is_some() {
        Some(format!("has fewer replicas than {IN_SYNC_MIN}"))
    } else {
        let source = sources.iter().find(is_encrypted).filter(|_| !settings.is_encrypted)?;
        Some(format!("is not encrypted, but {source:?} is"))
    }
}
