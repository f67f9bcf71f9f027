//! The distribution of record sizes: fixed, a range, or weighted.

use std::fmt;
use std::str::FromStr;

use rand::distr::weighted::WeightedIndex;
use rand_distr::Distribution;
use serde::{Deserialize, Serialize};

/// Larger records do not fit in any broker's request.
const BYTES_MAX: u32 = 16 << 20;

/// Length of the records' values: `1024`, `100-2000` (every length as likely), or `100:9,10000:1` (nine records of 100
/// bytes to one of 10,000).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Written", into = "Written")]
pub enum RecordBytes {
    /// One fixed length.
    Fixed(u32),
    /// Uniformly distributed over an inclusive range.
    Uniform(u32, u32),
    /// Lengths with their relative weights.
    Weighted(Vec<(u32, u32)>),
}

/// The serialized form: a number or a string.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Written {
    Number(u32),
    Text(String),
}

impl RecordBytes {
    /// Returns the smallest possible length.
    pub fn smallest(&self) -> u32 {
        match self {
            Self::Fixed(bytes) | Self::Uniform(bytes, _) => *bytes,
            Self::Weighted(lengths) => lengths.iter().map(|&(bytes, _)| bytes).min().unwrap_or(0),
        }
    }

    /// Returns the largest possible length.
    pub fn largest(&self) -> u32 {
        match self {
            Self::Fixed(bytes) | Self::Uniform(_, bytes) => *bytes,
            Self::Weighted(lengths) => lengths.iter().map(|&(bytes, _)| bytes).max().unwrap_or(0),
        }
    }

    /// The mean over many records.
    pub fn mean(&self) -> f64 {
        match self {
            Self::Fixed(bytes) => f64::from(*bytes),
            Self::Uniform(first, last) => f64::midpoint(f64::from(*first), f64::from(*last)),
            Self::Weighted(lengths) => {
                let weights: f64 = lengths.iter().map(|&(_, weight)| f64::from(weight)).sum();
                let bytes = lengths.iter().map(|&(bytes, weight)| f64::from(bytes) * f64::from(weight));
                bytes.sum::<f64>() / weights
            }
        }
    }

    /// Returns a sampler of lengths.
    pub(crate) fn chooser(&self) -> LengthChooser {
        match self {
            Self::Fixed(bytes) => LengthChooser::Uniform(*bytes, *bytes),
            Self::Uniform(first, last) => LengthChooser::Uniform(*first, *last),
            Self::Weighted(lengths) => {
                let weights = WeightedIndex::new(lengths.iter().map(|&(_, weight)| weight));
                let lengths = lengths.iter().map(|&(bytes, _)| bytes).collect();
                LengthChooser::Weighted(lengths, weights.expect("weights were checked when they were read"))
            }
        }
    }
}

/// Samples record lengths.
#[derive(Clone, Debug)]
pub(crate) enum LengthChooser {
    Uniform(u32, u32),
    Weighted(Vec<u32>, WeightedIndex<u32>),
}

impl LengthChooser {
    pub(crate) fn choose(&self, random: &mut impl rand::Rng) -> u32 {
        match self {
            Self::Uniform(first, last) if first == last => *first,
            Self::Uniform(first, last) => rand::RngExt::random_range(random, *first..=*last),
            Self::Weighted(lengths, weights) => lengths[weights.sample(random)],
        }
    }
}

impl Default for RecordBytes {
    fn default() -> Self {
        Self::Fixed(1024)
    }
}

impl FromStr for RecordBytes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || {
            format!(
                "{text:?}: expected a length up to 16 MiB as 1024, a range as 100-2000, or weights as 100:9,10000:1"
            )
        };
        let length =
            |text: &str| text.trim().parse().ok().filter(|&bytes| bytes <= BYTES_MAX).ok_or_else(wrong);
        if let Some((first, last)) = text.split_once('-') {
            let (first, last) = (length(first)?, length(last)?);
            return if first <= last { Ok(Self::Uniform(first, last)) } else { Err(wrong()) };
        }
        if !text.contains(':') {
            return length(text).map(Self::Fixed);
        }
        let weighted = |part: &str| {
            let (bytes, weight) = part.split_once(':').ok_or_else(wrong)?;
            let weight = weight.trim().parse().ok().filter(|weight| (1..=1_000_000).contains(weight));
            Ok((length(bytes)?, weight.ok_or_else(wrong)?))
        };
        text.split(',').map(weighted).collect::<Result<_, String>>().map(Self::Weighted)
    }
}

impl fmt::Display for RecordBytes {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fixed(bytes) => write!(out, "{bytes}"),
            Self::Uniform(first, last) => write!(out, "{first}-{last}"),
            Self::Weighted(lengths) => {
                let parts: Vec<String> =
                    lengths.iter().map(|(bytes, weight)| format!("{bytes}:{weight}")).collect();
                out.write_str(&parts.join(","))
            }
        }
    }
}

impl TryFrom<Written> for RecordBytes {
    type Error = String;

    fn try_from(written: Written) -> Result<Self, String> {
        match written {
            Written::Number(bytes) => bytes.to_string().parse(),
            Written::Text(text) => text.parse(),
        }
    }
}

impl From<RecordBytes> for Written {
    fn from(bytes: RecordBytes) -> Self {
        match bytes {
            RecordBytes::Fixed(bytes) => Self::Number(bytes),
            bytes => Self::Text(bytes.to_string()),
        }
    }
}
