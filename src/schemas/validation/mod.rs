//! Checks produced records against the registry.
//!
//! An unknown id may have just been registered on another node. Its batch gets a retriable error, and is rejected only if the id is still
//! unknown in a snapshot that was read after the batch first arrived.

mod snapshots;

use core::fmt;
use std::collections::BTreeMap;

use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_metadata::config::keyed;
use ringmain_metadata::config::validation::{Strategy, Validation};
use ringmain_wire::batch::Record;
use ringmain_wire::conditions::DELIVER_KEY;
use ringmain_wire::ids::{PartitionId, TimestampMs, TopicId};

pub use self::snapshots::{Publisher, Requests, Subscription};
use crate::registry::Registry;
use crate::{Malformed, Part, Schema, SchemaId};

/// The message of the retriable error.
pub const LOADING: &str =
    "the record's schema is not registered for the topic, or this node has not read it yet; try again";
/// The most batches whose retry a shard expects. Beyond it, they take a further retry.
const PENDING_MAX: usize = 16_384;
/// The most schemas that one batch requests.
const MISSING_MAX: usize = 64;
const LOG_INTERVAL_MS: u64 = 10_000;

/// Why a record is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// It names no schema.
    NoId(Part),
    /// Its subject lacks the schema.
    Unregistered(Part, SchemaId),
    /// It does not decode.
    Malformed(Part, SchemaId, Malformed),
}

/// The validation state of one shard.
#[derive(Debug)]
pub struct Validator {
    subscription: Subscription,
    /// The ticket that each batch waits for. A retry may have further records, so it is known by its first record with an unknown id.
    pending: BTreeMap<(PartitionId, SchemaId, TimestampMs), u64>,
    /// The number of invalid records, and when one was last logged.
    invalid: BTreeMap<TopicId, (u64, TimestampMs)>,
}

/// Checks the records of one batch.
#[derive(Debug)]
pub struct Check<'a> {
    registry: &'a Registry,
    topic: &'a str,
    settings: Validation,
    /// The records are schedules, and the rules are those of their target.
    is_for_target: bool,
    /// Tombstones are not delivered, and the broker's own have no schema header.
    has_schedules: bool,
    /// For keys and for values: the last id that was found under the topic's subject, with its schema if payloads are checked.
    last: [Option<(SchemaId, Option<&'a Schema>)>; 2],
    /// The result.
    pub findings: Findings,
}

/// What a [`Check`] has found.
#[derive(Debug, Default)]
pub struct Findings {
    is_trial: bool,
    invalid: u64,
    first: Option<Violation>,
    first_unregistered: Option<(SchemaId, TimestampMs)>,
    /// A registered schema has not been compiled yet.
    is_incomplete: bool,
    missing: Vec<SchemaId>,
}

impl Validator {
    /// Creates the state of a shard.
    pub const fn new(subscription: Subscription) -> Self {
        Self { subscription, pending: BTreeMap::new(), invalid: BTreeMap::new() }
    }

    /// Begins a batch, unless its topic validates nothing.
    pub fn begin<'a>(&'a mut self, catalog: &'a Catalog, topic: &'a Topic) -> Option<Check<'a>> {
        let target = topic
            .settings_in_force()
            .keys
            .has_schedules
            .then(|| catalog.by_name(keyed::target(&topic.configs)?))
            .flatten();
        let ruling =
            target.into_iter().chain([topic]).find(|it| it.settings_in_force().validation.is_used())?;
        let settings = ruling.settings_in_force().validation;
        self.subscription.update();
        Some(Check {
            registry: &self.subscription.snapshot.registry,
            topic: &ruling.name,
            settings,
            is_for_target: ruling.id != topic.id,
            has_schedules: topic.settings_in_force().keys.has_schedules,
            last: [None; 2],
            findings: Findings { is_trial: settings.is_trial, ..Findings::default() },
        })
    }

    /// Ends a batch. Returns whether its findings are certain; if not, its producer has to retry.
    pub fn finish(
        &mut self,
        now: TimestampMs,
        catalog: &Catalog,
        partition: PartitionId,
        findings: Findings,
    ) -> bool {
        let (current, is_trial) = (self.subscription.snapshot.ticket, findings.is_trial);
        let next = findings.missing.into_iter().map(|id| self.subscription.request(id)).min();
        if let Some(((id, timestamp), next)) = findings.first_unregistered.zip(next).filter(|_| !is_trial) {
            if self.pending.len() >= PENDING_MAX {
                self.pending.clear();
            }
            if *self.pending.entry((partition, id, timestamp)).or_insert(next) > current {
                return false;
            }
            self.pending.remove(&(partition, id, timestamp));
        }
        if findings.is_incomplete && !is_trial && findings.first.is_none() {
            return false;
        }
        if let Some(first) = findings.first.filter(|_| current > 0 || findings.first_unregistered.is_none()) {
            let (count, logged_at) = self.invalid.entry(partition.topic).or_insert((0, TimestampMs(0)));
            *count += findings.invalid;
            if now.get().abs_diff(logged_at.get()) >= LOG_INTERVAL_MS {
                *logged_at = now;
                let verb = if is_trial { "would reject" } else { "rejects" };
                tracing::warn!(total = *count, "{} {verb} a record that {first}", catalog.name_of(partition));
                self.invalid.retain(|&id, _| catalog.by_id(id).is_some());
            }
        }
        true
    }

    /// Returns the number of invalid records of each topic that has had any.
    pub fn counts(&self) -> Vec<(TopicId, u64)> {
        self.invalid.iter().map(|(&id, &(count, _))| (id, count)).collect()
    }
}

impl<'a> Check<'a> {
    /// Checks the next record.
    ///
    /// # Errors
    /// Returns why it must be rejected, if [`Validator::finish`] confirms that.
    pub fn add(&mut self, record: &Record<'_>) -> Result<(), Violation> {
        let mut key = record.key.filter(|_| !self.has_schedules || record.value.is_some());
        if self.is_for_target {
            let other = record.headers.clone().filter(|(name, _)| *name == DELIVER_KEY.as_bytes()).last();
            key = record.value.and(other.map_or(key, |(_, key)| key));
        }
        let result =
            self.check(Part::Key, key, record).and_then(|()| self.check(Part::Value, record.value, record));
        let Err(violation) = result else { return Ok(()) };
        self.findings.invalid += 1;
        self.findings.first.get_or_insert(violation);
        if let Violation::Unregistered(_, id) = violation {
            self.findings.first_unregistered.get_or_insert((id, record.timestamp));
            self.request(id);
        }
        if self.settings.is_trial { Ok(()) } else { result }
    }

    #[inline]
    fn check(&mut self, part: Part, bytes: Option<&[u8]>, record: &Record<'_>) -> Result<(), Violation> {
        let Some(bytes) = bytes.filter(|_| self.settings.checks_ids[part as usize]) else { return Ok(()) };
        let (id, payload) = part.split(bytes, record.headers.clone()).ok_or(Violation::NoId(part))?;
        let schema = match self.last[part as usize] {
            Some((last, schema)) if last == id => schema,
            _ => self.find(part, id, &|schema| schema.record_name(payload))?,
        };
        schema
            .map_or(Ok(()), |schema| schema.check(payload))
            .map_err(|problem| Violation::Malformed(part, id, problem))
    }

    /// Checks that the subject has an id. Returns its schema, if the payload is to be checked and can be.
    fn find(
        &mut self,
        part: Part,
        id: SchemaId,
        name_in: &dyn Fn(&Schema) -> Result<&str, Malformed>,
    ) -> Result<Option<&'a Schema>, Violation> {
        let (registry, strategy) = (self.registry, self.settings.strategies[part as usize]);
        let malformed = |problem| Violation::Malformed(part, id, problem);
        for number in registry.candidates(id) {
            let name = match strategy {
                Strategy::Topic => part.name(),
                _ if !registry.has_id(number) => continue,
                _ => match self.schema(id, number).map_err(malformed)? {
                    Some(schema) => name_in(schema).map_err(malformed)?,
                    None => return Ok(None),
                },
            };
            if registry.is_registered(
                number,
                &if strategy == Strategy::Record {
                    name.to_owned()
                } else {
                    [self.topic, "-", name].concat()
                },
            ) {
                let schema = if self.settings.checks_payloads {
                    self.schema(id, number).map_err(malformed)?
                } else {
                    None
                };
                self.last[part as usize] = (strategy == Strategy::Topic).then_some((id, schema));
                return Ok(schema);
            }
        }
        Err(Violation::Unregistered(part, id))
    }

    fn schema(&mut self, id: SchemaId, number: i32) -> Result<Option<&'a Schema>, Malformed> {
        let prepared = self.registry.prepared(number);
        if prepared.is_none() {
            self.findings.is_incomplete = true;
            self.request(id);
        }
        prepared.map(|schema| schema.ok_or("the imported schema cannot be compiled")).transpose()
    }

    fn request(&mut self, id: SchemaId) {
        if self.findings.missing.len() < MISSING_MAX && !self.findings.missing.contains(&id) {
            self.findings.missing.push(id);
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoId(part) => write!(out, "has no schema id for its {}", part.name()),
            Self::Unregistered(part, id) => write!(
                out,
                "has a {} with schema {id}, which is not registered under the topic's subject",
                part.name()
            ),
            Self::Malformed(part, id, problem) => {
                write!(out, "has a {} that does not fit schema {id}: {problem}", part.name())
            }
        }
    }
}
