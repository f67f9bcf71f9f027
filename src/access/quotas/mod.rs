//! Quotas: how much users, clients and addresses may take of each node. Which one holds for somebody is decided in Kafka's way.

pub(crate) mod meters;
pub(crate) mod standing;

mod entity;
mod limit;

use core::net::IpAddr;
use core::ops::Bound;
use std::collections::BTreeMap;

use ringmain_wire::native::quotas::{QuotaEntry, QuotaLimit};

pub use self::entity::{Entity, Name, Subject};
use self::limit::THREAD_TIME;
pub use self::limit::{Key, Rate};

/// Entities that may have quotas.
pub(crate) const ENTITIES_MAX: usize = 100_000;

/// The quotas of one entity.
pub type Limits = BTreeMap<Key, Rate>;

/// What becomes of the quotas of an entity, all of it at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterQuota {
    /// Whom they concern.
    pub entity: Entity,
    /// One without a rate goes; those that are not named stay.
    pub limits: BTreeMap<Key, Option<Rate>>,
}

impl AlterQuota {
    /// That of an entity to these keys and values.
    ///
    /// # Errors
    /// Why it cannot be, in Kafka's words where it has some.
    pub fn new<'a>(
        entity: Entity,
        values: impl IntoIterator<Item = (&'a str, Option<f64>)>,
    ) -> Result<Self, String> {
        let is_address = entity.address.is_some();
        let mut limits = BTreeMap::new();
        for (word, value) in values {
            match (Key::of_word(word).filter(|key| key.is_of_addresses() == is_address), value) {
                (Some(key), _) => {
                    let rate = value.map(|value| Rate::new(key, value)).transpose()?;
                    if limits.insert(key, rate).is_some() {
                        return Err(format!("Duplicate quota key {word}"));
                    }
                }
                // What cannot be there is gone already.
                (None, None) => {}
                (None, Some(_)) if word == THREAD_TIME && !is_address => {
                    return Err(format!(
                        "{THREAD_TIME} is not supported: this broker does not measure the time that each client takes; limit \
                         producer_byte_rate and consumer_byte_rate instead"
                    ));
                }
                (None, Some(_)) => return Err(format!("Invalid configuration key {word:.100}")),
            }
        }
        Ok(Self { entity, limits })
    }

    /// What a request asks for.
    ///
    /// # Errors
    /// Why it cannot be.
    pub fn parse(request: &QuotaEntry) -> Result<Self, String> {
        let parts = request.entity.iter().map(|part| (part.kind.as_str(), part.name.as_deref()));
        let values =
            request.limits.iter().map(|limit| (limit.key.as_str(), limit.rate_bits.map(f64::from_bits)));
        Self::new(Entity::parse(parts)?, values)
    }

    /// The inverse.
    pub fn request(&self) -> QuotaEntry {
        entry(&self.entity, self.limits.iter().map(|(&key, &rate)| (key, rate)))
    }
}

/// Quotas of an entity, as the native protocol has them.
pub(crate) fn entry(entity: &Entity, limits: impl Iterator<Item = (Key, Option<Rate>)>) -> QuotaEntry {
    let limit = |(key, rate): (Key, Option<Rate>)| QuotaLimit {
        key: key.word().to_owned(),
        rate_bits: rate.map(|rate| rate.get().to_bits()),
    };
    QuotaEntry { entity: entity.subjects(), limits: limits.map(limit).collect() }
}

/// All quotas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quotas {
    limits: BTreeMap<Entity, Limits>,
    edition: u64,
}

impl Quotas {
    /// Whether nobody has any.
    pub fn is_empty(&self) -> bool {
        self.limits.is_empty()
    }

    /// How many entities have some.
    pub fn count(&self) -> usize {
        self.limits.len()
    }

    /// Is another number after each change.
    pub const fn edition(&self) -> u64 {
        self.edition
    }

    /// Those of just this entity.
    pub fn get(&self, entity: &Entity) -> Option<&Limits> {
        self.limits.get(entity)
    }

    /// Those of the entities behind one, or of all.
    pub fn after(&self, last: Option<&Entity>) -> impl Iterator<Item = (&Entity, &Limits)> + use<'_> {
        self.limits.range((last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
    }

    /// The quota that holds for a client of a user, and whose it is. Each key is looked for by itself.
    pub fn of_client(&self, key: Key, user: &str, client: &str) -> Option<(&Entity, Rate)> {
        let names = |name: &str| [Some(Name::Is(name.to_owned())), Some(Name::Default), None];
        let entities = names(user).into_iter().flat_map(|user| {
            names(client).map(|client| Entity { address: None, user: user.clone(), client })
        });
        self.first(key, entities)
    }

    /// The same for new connections from an address.
    pub fn of_address(&self, address: IpAddr) -> Option<(&Entity, Rate)> {
        let names = [Name::Is(address.to_string()), Name::Default];
        self.first(Key::Connections, names.map(|name| Entity { address: Some(name), ..Entity::default() }))
    }

    fn first(&self, key: Key, entities: impl IntoIterator<Item = Entity>) -> Option<(&Entity, Rate)> {
        entities.into_iter().find_map(|entity| {
            let (entity, limits) = self.limits.get_key_value(&entity)?;
            Some((entity, *limits.get(&key)?))
        })
    }

    /// They are like that from now on.
    pub(crate) fn alter(&mut self, change: &AlterQuota) {
        let limits = self.limits.entry(change.entity.clone()).or_default();
        for (&key, rate) in &change.limits {
            match rate {
                Some(rate) => limits.insert(key, *rate),
                None => limits.remove(&key),
            };
        }
        if limits.is_empty() {
            self.limits.remove(&change.entity);
        }
        self.edition += 1;
    }
}

#[cfg(test)]
pub(crate) mod tests;
