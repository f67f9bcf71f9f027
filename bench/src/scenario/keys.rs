//! The distribution of record keys, which determines the records' partitions.

use std::fmt;
use std::str::FromStr;

use rand_distr::{Distribution, Zipf};
use serde::{Deserialize, Serialize};

/// `none`, `uniform:COUNT`, `zipf:COUNT` or `zipf:COUNT:EXPONENT`, `hot`, `item` or `salted-item`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Keys {
    /// No keys: producers write to their partitions round-robin.
    #[default]
    None,
    /// This many keys, all equally likely.
    Uniform(u64),
    /// A skewed distribution: the key of rank `n` is used in proportion to `1 / n ^ exponent`.
    Zipf {
        /// Number of keys.
        count: u64,
        /// 0 is uniform; 1 is typical of word frequencies and user activity.
        exponent: f64,
    },
    /// One key for all records, and so one partition of each topic.
    Hot,
    /// One human-readable key for all records: `sale-item-123`.
    Item,
    /// The key `sale-item-123` with the producer's number appended.
    SaltedItem,
}

impl Keys {
    /// Returns the sampler of key numbers, or `None` if records have no keys.
    pub(crate) fn chooser(self) -> Option<KeyChooser> {
        match self {
            Self::None => None,
            Self::Uniform(count) => Some(KeyChooser::Uniform(count)),
            Self::Zipf { count, exponent } => {
                let ranks = Zipf::new(count as f64, exponent);
                Some(KeyChooser::Zipf(ranks.expect("count and exponent were checked when they were read")))
            }
            Self::Hot | Self::Item => Some(KeyChooser::Uniform(1)),
            Self::SaltedItem => Some(KeyChooser::OfProducer),
        }
    }

    /// Returns the key for `number`, using the given buffer. All keys of one kind have the same length.
    pub(crate) fn spell(self, number: u64, buffer: &mut KeyBuffer) -> &[u8] {
        const SALTED: &KeyBuffer = b"sale-item-123-0000";
        const SALT_DIGITS: usize = 4;
        match self {
            Self::Item => &SALTED[..SALTED.len() - SALT_DIGITS - 1],
            Self::SaltedItem => {
                *buffer = *SALTED;
                for (digit, position) in buffer.iter_mut().rev().zip(0..).take(SALT_DIGITS) {
                    *digit += (number / 10_u64.pow(position) % 10) as u8;
                }
                buffer
            }
            Self::None | Self::Uniform(_) | Self::Zipf { .. } | Self::Hot => {
                let buffer = &mut buffer[..size_of::<u64>()];
                buffer.copy_from_slice(&number.to_be_bytes());
                buffer
            }
        }
    }
}

/// A buffer large enough for the longest key.
pub(crate) type KeyBuffer = [u8; 18];

/// Samples key numbers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum KeyChooser {
    Uniform(u64),
    Zipf(Zipf<f64>),
    OfProducer,
}

impl KeyChooser {
    pub(crate) fn choose(&self, producer: usize, random: &mut impl rand::Rng) -> u64 {
        match self {
            Self::Uniform(count) => rand::RngExt::random_range(random, 0..*count),
            Self::Zipf(ranks) => ranks.sample(random) as u64,
            Self::OfProducer => producer as u64,
        }
    }
}

impl FromStr for Keys {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || {
            format!(
                "{text:?}: expected none, uniform:COUNT, zipf:COUNT, zipf:COUNT:EXPONENT, hot, item or salted-item"
            )
        };
        let count =
            |text: &str| text.parse().ok().filter(|count| (1..=1 << 40).contains(count)).ok_or_else(wrong);
        match *text.split(':').collect::<Vec<_>>() {
            ["none"] => Ok(Self::None),
            ["hot"] => Ok(Self::Hot),
            ["item"] => Ok(Self::Item),
            ["salted-item"] => Ok(Self::SaltedItem),
            ["uniform", keys] => count(keys).map(Self::Uniform),
            ["zipf", keys] => Ok(Self::Zipf { count: count(keys)?, exponent: 1.0 }),
            ["zipf", keys, exponent] => {
                let exponent = exponent.parse().ok().filter(|exponent| (0.0..=10.0).contains(exponent));
                Ok(Self::Zipf { count: count(keys)?, exponent: exponent.ok_or_else(wrong)? })
            }
            _ => Err(wrong()),
        }
    }
}

impl fmt::Display for Keys {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => out.write_str("none"),
            Self::Uniform(count) => write!(out, "uniform:{count}"),
            Self::Zipf { count, exponent } => write!(out, "zipf:{count}:{exponent}"),
            Self::Hot => out.write_str("hot"),
            Self::Item => out.write_str("item"),
            Self::SaltedItem => out.write_str("salted-item"),
        }
    }
}

impl TryFrom<String> for Keys {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Keys> for String {
    fn from(keys: Keys) -> Self {
        keys.to_string()
    }
}
