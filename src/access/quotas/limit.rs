//! Quota keys and rates.

use core::fmt;

/// The quantity that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Key {
    /// Bytes of produce requests.
    Produce,
    /// Bytes of fetch responses.
    Consume,
    /// Partitions that are created or deleted.
    Mutations,
    /// New connections of an address.
    Connections,
}

/// Kafka's quota on thread time. It is stored and shown but not enforced, because a shard does the work of all its clients together.
pub const REQUEST_PERCENTAGE: &str = "request_percentage";

impl Key {
    /// All keys.
    pub const ALL: [Self; 4] = [Self::Produce, Self::Consume, Self::Mutations, Self::Connections];

    /// Returns Kafka's name for the key.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Consume => "consumer_byte_rate",
            Self::Mutations => "controller_mutation_rate",
            Self::Connections => "connection_creation_rate",
        }
    }

    /// Parses Kafka's name for a key.
    pub fn of_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.word() == word)
    }

    /// Returns whether the key applies to addresses rather than to users and clients.
    pub const fn is_of_addresses(self) -> bool {
        matches!(self, Self::Connections)
    }
}

/// A rate per second: a finite number above 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rate(u64);

impl Rate {
    /// Creates a rate that is valid for `key`.
    ///
    /// # Errors
    /// Returns Kafka's message if the value is invalid.
    pub fn new(key: Key, value: f64) -> Result<Self, String> {
        let (most, kind) = match key {
            Key::Produce | Key::Consume => (2_f64.powi(63), "a LONG"),
            Key::Mutations => (f64::MAX, "a DOUBLE"),
            Key::Connections => (f64::from(i32::MAX), "an INT"),
        };
        let rate = Self::within(key.word(), value, most, kind)?;
        if key != Key::Mutations && value.fract() > 0.0 {
            return Err(format!("{} cannot be a fractional value.", key.word()));
        }
        Ok(rate)
    }

    /// A value of [`REQUEST_PERCENTAGE`].
    pub(super) fn percentage(value: f64) -> Result<Self, String> {
        Self::within(REQUEST_PERCENTAGE, value, f64::MAX, "a DOUBLE")
    }

    fn within(word: &str, value: f64, most: f64, kind: &str) -> Result<Self, String> {
        if value.is_nan() || value <= 0.0 {
            Err(format!("Quota {word} must be greater than 0"))
        } else if value > most {
            Err(format!("Proposed value for {word} is too large for {kind}."))
        } else {
            Ok(Self(value.to_bits()))
        }
    }

    /// Returns the rate as a number.
    pub const fn get(self) -> f64 {
        f64::from_bits(self.0)
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(out)
    }
}
