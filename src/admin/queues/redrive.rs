//! Sends a queue's dead letters back to their topics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ringmain_client::{Bytes, Client, ClientError, ErrorCode, Provenance, Record, Start};
use ringmain_metadata::closed_topics;
use ringmain_metadata::config::{ACL_INHERIT_FROM, ENCRYPTION, originals};
use ringmain_metadata::share_settings::journal_of;
use ringmain_wire::conditions::headers_of_copy;
use ringmain_wire::native::queues::dead_letter;

use super::destination;
use super::journal::{self, Journal, count_deleted, id, next, read};
use super::readers::{self, WiderTargets};
use super::sending::Sender;
use super::settings::{PendingLetters, create_topic, entry, topics_of_queue};
use crate::documents::{RedriveDocument, SkippedLetterDocument};

const NOT_SHOWN: &str =
    "which that topic lacks, or shows only with `describe-configs`; --unprotected sends it anyway";

/// The topics whose letters may be sent.
pub(super) type Targets = BTreeMap<String, Topic>;
/// The names that a dead-letter topic inherits from, each with the topic that has it, if any does.
type Sources = BTreeMap<String, Option<Topic>>;

#[derive(Clone)]
pub(super) struct Topic {
    pub(super) id: String,
    /// Without `describe-configs`, readers see only its originals.
    pub(super) settings: BTreeMap<String, String>,
}

impl Topic {
    pub(super) async fn describe(client: &Client, name: &str) -> Result<Self, ClientError> {
        let topic = client.describe_topic(name).await?;
        let settings = topic.configs.into_iter().map(|entry| (entry.key, entry.value)).collect();
        Ok(Self { id: topic.id.to_string(), settings })
    }

    pub(super) fn originals(&self) -> impl Iterator<Item = &str> {
        originals::names(self.settings.get(ACL_INHERIT_FROM))
    }

    async fn describe_originals(&self, client: &Client) -> Result<Sources, ClientError> {
        let mut sources = Sources::new();
        for name in self.originals() {
            let topic = match Self::describe(client, name).await {
                Err(error)
                    if error.code() == ErrorCode::UnknownTopicOrPartition || error.is_not_permitted() =>
                {
                    None
                }
                topic => Some(topic?),
            };
            sources.insert(name.to_owned(), topic);
        }
        Ok(sources)
    }

    fn is_closed(&self) -> bool {
        closed_topics::has_setting(&self.settings)
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.settings.get(ENCRYPTION).is_some_and(|it| it == "on")
    }
}

/// The letters to send back.
#[derive(Clone, Debug)]
pub struct Redrive<'a> {
    /// The queue.
    pub group: &'a str,
    /// The topics that have its letters.
    pub dead_letter_topics: &'a [String],
    /// Its letters that [have not reached](PendingLetters::await_written) those.
    pub pending: &'a PendingLetters,
    /// Where to begin in each partition of those.
    pub from: Start,
    /// Only letters from this topic, which the queue need not read any more.
    pub topic: Option<&'a str>,
    /// Another name that letters may have for that topic.
    pub former_name: Option<&'a str>,
    /// The topic that gets the letters instead of their own. They may replace its keys' values.
    pub to: Option<&'a str>,
    /// Only letters whose key contains this.
    pub key: Option<&'a str>,
    /// Only letters whose value contains this.
    pub value: Option<&'a str>,
    /// Only letters whose reason or worker's error contains this.
    pub reason: Option<&'a str>,
    /// The most letters to send.
    pub count: u64,
    /// Whether to send letters to a topic that does not show the encryption or the inherited ACLs that it had.
    pub unprotected: bool,
    /// Has the topics' other queues skip the records.
    pub only_this_queue: bool,
    /// Whether to give up the letters that cannot be sent, so that later runs leave them out.
    pub discard_skipped: bool,
    /// Whether to count the letters without sending them.
    pub dry_run: bool,
    /// How long to wait for each read and write.
    pub timeout: Duration,
}

/// Sends the matching letters that exist now and have not been sent before.
///
/// # Errors
/// Returns the broker's error. Another call continues after the last committed transaction.
pub async fn redrive(client: &Client, request: &Redrive<'_>) -> Result<RedriveDocument, ClientError> {
    if let Some(to) = request.to.filter(|to| request.dead_letter_topics.iter().any(|it| it == to)) {
        let message =
            format!("{to:?} has the queue's dead letters; send them to a topic that its workers read");
        return Err(ClientError::refused(ErrorCode::InvalidRequest, message));
    }
    let mut report = RedriveDocument {
        group: request.group.to_owned(),
        dead_letter_topic: request.dead_letter_topics.join(","),
        dry_run: request.dry_run,
        sent: 0,
        already_sent: 0,
        not_matching: 0,
        skipped: 0,
        skipped_letters: Vec::new(),
        discarded: 0,
        already_discarded: 0,
        unchecked: 0,
    };
    // A topic that fails does not hold back the letters of the others.
    let mut ended = Ok(());
    for topic in request.dead_letter_topics {
        ended = ended.and(redrive_from(client, request, topic, &mut report).await);
    }
    for (count, skipped) in request.pending.skipped(request.topic) {
        report.skipped += u64::from(count);
        report.skipped_letters.push(skipped);
    }
    ended.map(|()| report)
}

async fn redrive_from(
    client: &Client,
    request: &Redrive<'_>,
    dead_letter_topic: &str,
    report: &mut RedriveDocument,
) -> Result<(), ClientError> {
    let (mut letters, ranges) = read(client, dead_letter_topic, request.from).await?;
    // Anyone who may write to the dead-letter topic can forge a letter, so its headers alone do not choose the target.
    let names = match request.topic {
        Some(topic) => vec![client.topic(topic).await?.name.to_string()],
        None => topics_of_queue(client, request.group).await?,
    };
    let letters_topic = Topic::describe(client, dead_letter_topic).await?;
    let wider = readers::compare(client, dead_letter_topic, letters_topic.is_closed(), &names).await?;
    let mut targets = Targets::new();
    for name in names {
        client.refreshed_topic(&name).await?;
        targets.insert(name.clone(), Topic::describe(client, &name).await?);
    }
    let destinations = destination::describe(client, request, &targets).await?;
    let sources = letters_topic.describe_originals(client).await?;
    let former_names = match request.topic.and_then(|name| targets.get(name)) {
        Some(topic) => topic.describe_originals(client).await?,
        None => Sources::new(),
    };
    let journal = journal_of(dead_letter_topic);
    // Taking the transactional id ends any other run, so the journal is complete when it is read.
    let mut sender = Sender::open(client, request, &journal, (&targets, &destinations)).await?;
    let mut listed = match journal::read_own(client, &journal, request.timeout).await? {
        None if !request.dry_run => {
            create_topic(client, &journal, vec![entry("retention.ms", "-1")]).await?;
            Journal::new()
        }
        listed => listed.unwrap_or_default(),
    };
    let may_be_former = |name: &str| !targets.contains_key(name);
    listed.extend(journal::read_former(client, &letters_topic, may_be_former, request.timeout).await?);
    for (partition, range) in (0..).zip(ranges).filter(|_| matches!(request.from, Start::Beginning)) {
        let (start, deleted) = (range.start.get(), count_deleted(&listed, partition, range.start.get()));
        if deleted > 0 {
            sender.skip_deleted(report, dead_letter_topic, (partition, start), deleted);
        }
    }
    let mut damage = None;
    while report.sent < request.count {
        let letter = match next(&mut letters, request.timeout).await {
            Ok(Some(letter)) => letter,
            Ok(None) => break,
            // The earlier letters and those of other partitions are still sent.
            Err(error) if error.code() == ErrorCode::PartitionDamaged => {
                damage = Some(error);
                continue;
            }
            Err(error) => return Err(error),
        };
        let Some(mut origin) = Provenance::of(&letter).filter(|it| it.group == request.group) else {
            continue;
        };
        // Its topic may have been undeleted under another name.
        let topic_id = header(&letter, dead_letter::TOPIC_ID);
        let mut prefixes = Vec::new();
        if let Some((name, _)) = targets.iter().find(|(_, topic)| Some(&topic.id) == topic_id.as_ref()) {
            origin.topic.clone_from(name);
        } else if let Some(name) = request.topic
            && (request.former_name == Some(&*origin.topic)
                || matches!((&topic_id, former_names.get(&origin.topic)), (None, Some(None))))
        {
            name.clone_into(&mut origin.topic);
        } else if sources
            .get(&origin.topic)
            .and_then(Option::as_ref)
            .is_none_or(|it| Some(&it.id) != topic_id.as_ref())
        {
            prefixes = request.mirror_prefixes(&origin.topic, dead_letter_topic, &sources);
            origin.topic.insert_str(0, prefixes.first().unwrap_or(&""));
        }
        if let Some(&is_discarded) = listed.get(&id(&letter)) {
            report.already_sent += u64::from(!is_discarded);
            report.already_discarded += u64::from(is_discarded);
        } else if !request.matches(&letter, &origin) {
            report.not_matching += 1;
        } else if let Some(why) =
            obstacle(&letter, (&origin, &prefixes), (&letters_topic, &sources, &targets), &wider, request)
        {
            sender.skip(report, &letter, &origin, why);
        } else {
            sender.add(report, letter, origin).await?;
        }
    }
    sender.finish(report).await?;
    if let Some(error) = damage {
        let verb = if request.dry_run { "would be sent" } else { "sent" };
        let message = format!("{error}, with --from (letters {verb}: {})", report.sent);
        return Err(ClientError::refused(error.code(), message));
    }
    let topics = client.metadata(Some(vec![dead_letter_topic.to_owned()])).await?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let damaged: BTreeSet<_> = partitions.filter(|it| it.damaged).map(|it| it.index).collect();
    for (id, ends) in client.ends(&topics).await? {
        let why = if damaged.contains(&id.index) {
            "the partition is damaged, and letters after this offset may be lost; see `ringmain cluster health`"
        } else if ends.end < ends.stored_end {
            "a transaction is open there, and the letters after it wait for its end; see `ringmain txn list`"
        } else {
            continue;
        };
        let (topic, partition, offset) = (dead_letter_topic.to_owned(), id.index.get(), ends.end.get());
        report.skipped += 1;
        report.skipped_letters.push(SkippedLetterDocument { topic, partition, offset, why: why.to_owned() });
    }
    Ok(())
}

impl Redrive<'_> {
    fn matches(&self, letter: &Record, origin: &Provenance) -> bool {
        let contains = |field: &Option<Bytes>, text: &str| {
            String::from_utf8_lossy(field.as_deref().unwrap_or_default()).contains(text)
        };
        self.topic.is_none_or(|topic| topic == origin.topic)
            && self.reason.is_none_or(|text| {
                origin.reason.contains(text)
                    || header(letter, dead_letter::WORKER_ERROR).is_some_and(|it| it.contains(text))
            })
            && self.key.is_none_or(|text| contains(&letter.key, text))
            && self.value.is_none_or(|text| contains(&letter.value, text))
    }

    /// Returns the prefixes that a mirror may have given to a letter's `topic` and to the dead-letter topic. One may be empty.
    fn mirror_prefixes<'a>(
        &self,
        topic: &str,
        dead_letter_topic: &str,
        sources: &'a Sources,
    ) -> Vec<&'a str> {
        let prefixes = sources.keys().filter_map(|name| name.strip_suffix(topic));
        let mut prefixes = Vec::from_iter(prefixes.filter(|it| dead_letter_topic.starts_with(it)));
        if let Some(wanted) = self.topic.filter(|wanted| prefixes.len() > 1 || *wanted == topic) {
            // The letter may as well be from the topic without a prefix, which has other readers.
            prefixes
                .retain(|it| wanted.strip_suffix(topic) == Some(it) && (it.is_empty() || self.unprotected));
        }
        prefixes
    }
}

/// Returns a setting of the dead-letter topic that `target` lacks. It applies to stored letters that do not say whether their topic had it.
fn possibly_lost(letters_topic: &Topic, target: &Topic, targets: &Targets) -> Option<String> {
    if letters_topic.is_encrypted() && !target.is_encrypted() {
        return Some(format!("{ENCRYPTION}=on"));
    }
    let is_lacking = |name: &&str| !targets.contains_key(*name) && target.originals().all(|it| it != *name);
    letters_topic.originals().find(is_lacking).map(|name| format!("{ACL_INHERIT_FROM}={name}"))
}

/// Returns the headers that the record had before it became a letter.
pub(super) fn original_headers(letter: &Record) -> Vec<(&[u8], Option<&[u8]>)> {
    let headers = letter.headers.iter().map(|(name, value)| (&name[..], value.as_deref()));
    headers_of_copy(headers.filter(|(name, _)| !name.starts_with(dead_letter::PREFIX.as_bytes())))
}

fn header(letter: &Record, name: &str) -> Option<String> {
    let (_, value) = letter.headers.iter().find(|(known, _)| known == name.as_bytes())?;
    Some(String::from_utf8_lossy(value.as_deref().unwrap_or_default()).into_owned())
}

/// Returns why a letter cannot be sent.
fn obstacle(
    letter: &Record,
    (origin, prefixes): (&Provenance, &[&str]),
    (letters_topic, sources, targets): (&Topic, &Sources, &Targets),
    wider: &WiderTargets,
    request: &Redrive<'_>,
) -> Option<String> {
    let header = |name| header(letter, name);
    if let Some(why) = header(dead_letter::OMITTED) {
        return Some(format!("its letter lacks the record ({why})"));
    } else if letter.key.is_none() && letter.value.is_none() && original_headers(letter).is_empty() {
        // Kafka omits the record without saying so.
        return Some("its letter lacks the record".to_owned());
    }
    if prefixes.len() > 1 {
        return Some(
            "a mirror may have given its topic a prefix; name the topic with --topic, and add --unprotected if that has the prefix"
                .to_owned(),
        );
    }
    let prefix = *prefixes.first().unwrap_or(&"");
    let Some(target) = targets.get(&origin.topic) else {
        return Some("the queue does not read that topic; name it with --topic, and with --former-name if it was renamed".to_owned());
    };
    let (inherited, id) = (header(dead_letter::INHERITED), header(dead_letter::TOPIC_ID));
    let inherited = inherited.map(|names| prefix.to_owned() + &names.replace(',', &format!(",{prefix}")));
    let is_inherited = |name: &str| name == origin.topic || target.originals().any(|it| it == name);
    if request.unprotected {
        None
    } else if let Some(source) =
        sources.keys().find(|it| it.ends_with(&origin.topic) && !sources.contains_key(&origin.topic))
    {
        Some(format!(
            "its topic may have been renamed to {source}; give --topic and --former-name, or --unprotected sends it to this cluster's {}",
            origin.topic
        ))
    } else if header(dead_letter::ENCRYPTED).is_some() && !target.is_encrypted() {
        Some(format!("it had {ENCRYPTION}=on, {NOT_SHOWN}"))
    } else if !originals::names(inherited.as_ref()).all(is_inherited) {
        inherited.map(|names| format!("it had {ACL_INHERIT_FROM}={names}, {NOT_SHOWN}"))
    } else if let Some(setting) = possibly_lost(letters_topic, target, targets).filter(|_| id.is_none()) {
        Some(format!("it may have had {setting}, {NOT_SHOWN}"))
    } else if id.as_ref() != Some(&target.id)
        && (wider.than_originals.contains(&origin.topic)
            || id.is_some() && wider.than_letters.contains(&origin.topic))
    {
        Some(format!(
            "it may come from another topic named {}, with other ACLs; --unprotected sends it to this cluster's",
            origin.topic
        ))
    } else {
        None
    }
}
