//! Reads and changes a group's settings, and sets up and finds its dead-letter topics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_client::{
    AlterTopicRequest, Client, ClientError, ConfigEntry, CreateTopicRequest, ErrorCode, QueuePartition,
    TopicDescription,
};
use ringmain_metadata::config::{
    ACL_INHERIT_FROM, DEAD_LETTER_TOPIC, DEAD_LETTERS, ENCRYPTION, SettingsInForce, originals,
};
use ringmain_metadata::group_settings::stored_key;
use ringmain_metadata::share_settings::{dead_letter_settings, default_dead_letter_topics};
use ringmain_wire::plural::counted;
use tokio::time::Instant;

use crate::consumers::Move;
use crate::consumers::queues::{find, topics_of};
use crate::documents::SkippedLetterDocument;

/// How long a redrive waits for pending letters. That covers the creation of their topic, and a change of leader.
const PENDING_WAIT_MAX: Duration = Duration::from_secs(5);
const PENDING_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the settings that a group overrides.
///
/// # Errors
/// Returns the broker's error.
pub async fn settings(client: &Client, group: &str) -> Result<BTreeMap<String, String>, ClientError> {
    Ok(all_settings(client).await?.remove(group).unwrap_or_default())
}

/// Returns the settings of every group that has some, as far as the client may see them.
///
/// # Errors
/// Returns the broker's refusal, or the failure to reach it.
pub async fn all_settings(
    client: &Client,
) -> Result<BTreeMap<String, BTreeMap<String, String>>, ClientError> {
    let mut groups = BTreeMap::<_, BTreeMap<_, _>>::new();
    for entry in find_topic(client, OFFSETS_TOPIC).await?.into_iter().flat_map(|topic| topic.configs) {
        if let Some((key, group)) = entry.key.split_once(':') {
            groups.entry(group.to_owned()).or_default().insert(key.to_owned(), entry.value);
        }
    }
    Ok(groups)
}

/// Changes a group's settings, all or none. The group need not exist.
///
/// # Errors
/// Returns an error if a value is invalid or the caller may not configure the group.
pub async fn alter_settings(
    client: &Client,
    group: &str,
    set: &[ConfigEntry],
    unset: &[String],
) -> Result<(), ClientError> {
    let set = set.iter().map(|it| entry(&stored_key(&it.key, group), &it.value)).collect();
    let unset = unset.iter().map(|key| stored_key(key, group)).collect();
    client.alter_topic(AlterTopicRequest { name: OFFSETS_TOPIC.to_owned(), set, unset }).await.map(drop)
}

/// Returns the topics that a queue has used, if it exists.
///
/// # Errors
/// Returns the broker's error.
pub async fn topics_of_queue(client: &Client, group: &str) -> Result<Vec<String>, ClientError> {
    Ok(find(client, group).await?.as_ref().map(topics_of).unwrap_or_default())
}

/// Why a compacted topic takes no dead letters.
pub const COMPACTED: &str = "is compacted, which a dead-letter topic cannot be";

/// Returns whether a topic is known to be compacted.
pub async fn is_compacted(client: &Client, topic: &str) -> bool {
    let configs = client.describe_topic(topic).await.map(|it| it.configs).unwrap_or_default();
    SettingsInForce::of(&configs.into_iter().map(|it| (it.key, it.value)).collect()).is_compacted()
}

/// Returns whether a topic is known to be unencrypted, although one of the queue's topics is encrypted.
pub async fn lacks_encryption(client: &Client, group: &str, topic: &str) -> bool {
    let is_encrypted = async |topic: &str| {
        client.describe_topic(topic).await.ok().map(|it| it.configs.contains(&entry(ENCRYPTION, "on")))
    };
    for source in topics_of_queue(client, group).await.unwrap_or_default() {
        if is_encrypted(&source).await == Some(true) {
            return is_encrypted(topic).await == Some(false);
        }
    }
    false
}

/// The dead letters of a queue that are not written yet. A seek or a deletion discards them with its progress.
#[derive(Debug, Default)]
pub struct PendingLetters(Vec<QueuePartition>);

impl PendingLetters {
    /// Finds none if the queue cannot be described; the request that follows reports why.
    pub async fn of(client: &Client, group: &str) -> Self {
        Self(client.describe_queue(group).await.map(|queue| queue.partitions).unwrap_or_default())
    }

    /// Waits a few seconds for each partition to write the letters that it has now, and returns those that remain.
    ///
    /// # Errors
    /// Returns the broker's error.
    pub async fn await_written(client: &Client, group: &str) -> Result<Self, ClientError> {
        let describe = async || {
            let partitions = find(client, group).await?.into_iter().flat_map(|queue| queue.partitions);
            Ok::<_, ClientError>(Vec::from_iter(partitions.filter(|it| it.pending_dead_letters > 0)))
        };
        let (mut pending, began) = (describe().await?, Instant::now());
        while !pending.is_empty() && began.elapsed() < PENDING_WAIT_MAX {
            tokio::time::sleep(PENDING_POLL_INTERVAL).await;
            let before = BTreeSet::from_iter(pending.iter().map(|it| it.partition));
            pending = describe().await?;
            pending.retain(|it| before.contains(&it.partition));
        }
        Ok(Self(pending))
    }

    /// Lists them for a redrive, with their number in each partition of the jobs' `topic`, or of all topics.
    pub(super) fn skipped(&self, topic: Option<&str>) -> impl Iterator<Item = (u32, SkippedLetterDocument)> {
        self.0.iter().filter(move |it| topic.is_none_or(|topic| topic == it.topic)).map(|it| {
            let why = format!(
                "from there on, {} could not be written yet; `ringmain group explain` says why",
                counted(it.pending_dead_letters, "dead letter")
            );
            let (topic, partition, offset) = (it.topic.clone(), it.partition.index.get(), it.start.get());
            (it.pending_dead_letters, SkippedLetterDocument { topic, partition, offset, why })
        })
    }

    /// Returns their number.
    pub fn count(&self) -> u32 {
        self.0.iter().map(|it| it.pending_dead_letters).sum()
    }

    /// Keeps those of the partitions that a seek moves.
    #[must_use]
    pub fn within(mut self, moves: &[Move]) -> Self {
        self.0.retain(|it| {
            moves.iter().any(|moved| moved.topic == it.topic && moved.partition == it.partition.index)
        });
        self
    }

    /// Says that they are discarded, if there are any.
    pub fn describe_loss(&self, group: &str) -> Option<String> {
        let letters = counted(self.count(), "dead letter");
        (self.count() > 0)
            .then(|| format!("this discards {letters} of queue {group:?} that could not be written yet"))
    }
}

/// Lets `topic` accept dead letters, and returns whether it had to be created. A new topic is encrypted if one of the queue's topics is.
///
/// # Errors
/// Returns an error if the queue reads that topic, or the broker's error.
pub async fn enable_dead_letters(client: &Client, group: &str, topic: &str) -> Result<bool, ClientError> {
    let sources = topics_of_queue(client, group).await?;
    if sources.iter().any(|source| source == topic) {
        let message = format!(
            "queue {group:?} reads {topic:?}, so its dead letters would return as jobs; name another topic"
        );
        return Err(ClientError::refused(ErrorCode::InvalidConfig, message));
    }
    if let Some(existing) = find_topic(client, topic).await? {
        let set = vec![entry(DEAD_LETTERS, "true")];
        if !existing.configs.contains(&set[0]) {
            client.alter_topic(AlterTopicRequest { name: existing.name, set, unset: Vec::new() }).await?;
        }
        return Ok(false);
    }
    let mut is_encrypted = false;
    for source in &sources {
        is_encrypted =
            is_encrypted || client.describe_topic(source).await?.configs.contains(&entry(ENCRYPTION, "on"));
    }
    create_topic(client, topic, dead_letter_settings(is_encrypted)).await.map(|()| true)
}

/// Returns the topics that may have a queue's letters: the one that its `settings` name, and the existing default ones of the topics in
/// `only`, or else of all that it reads. Returns `None` if there is neither such a setting nor such a topic.
///
/// # Errors
/// Returns the broker's error, also if the only places for letters are hidden from the caller.
pub async fn dead_letter_topics(
    client: &Client,
    group: &str,
    settings: &BTreeMap<String, String>,
    only: &[&str],
) -> Result<Option<Vec<String>>, ClientError> {
    let mut sources = Vec::from_iter(only.iter().map(|&name| name.to_owned()));
    if sources.is_empty() {
        sources = topics_of_queue(client, group).await?;
    }
    let mut found = Vec::from_iter(settings.get(DEAD_LETTER_TOPIC).filter(|it| !it.is_empty()).cloned());
    if found.is_empty() && sources.is_empty() {
        return Ok(None);
    }
    let visible = BTreeSet::from_iter(client.list_topics(false).await?.into_iter().map(|topic| topic.name));
    for source in &sources {
        // A topic that was undeleted or restored under another name has its earlier letters under the former one.
        let configs =
            if visible.contains(source) { client.describe_topic(source).await?.configs } else { Vec::new() };
        let inherited = configs.iter().find(|it| it.key == ACL_INHERIT_FROM).map(|it| &it.value);
        for name in originals::names(inherited).chain([source.as_str()]).flat_map(default_dead_letter_topics)
        {
            if visible.contains(&name) && !found.contains(&name) {
                found.push(name);
            }
        }
    }
    if found.is_empty() {
        // The list leaves out what the caller may not see, whereas this fails.
        for source in &sources {
            let [name, _] = default_dead_letter_topics(source);
            found.extend(find_topic(client, &name).await?.map(|topic| topic.name));
        }
    }
    Ok(Some(found))
}

pub(super) fn entry(key: &str, value: &str) -> ConfigEntry {
    ConfigEntry { key: key.to_owned(), value: value.to_owned() }
}

async fn find_topic(client: &Client, name: &str) -> Result<Option<TopicDescription>, ClientError> {
    match client.describe_topic(name).await {
        Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => Ok(None),
        described => described.map(Some),
    }
}

/// Creates a topic with one partition and the cluster's default replication factor.
pub(super) async fn create_topic(
    client: &Client,
    name: &str,
    configs: Vec<ConfigEntry>,
) -> Result<(), ClientError> {
    let request = CreateTopicRequest { replication_factor: 0, configs, ..CreateTopicRequest::new(name, 1) };
    client.create_topic_with_replicas(request).await.map(drop)
}
