//! Histograms as text, in the form that HdrHistogram's own tools and logs use.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hdrhistogram::Histogram;
use hdrhistogram::serialization::{Deserializer, Serializer, V2DeflateSerializer};
use serde::{Deserialize, Serialize};

/// A histogram in HdrHistogram's compressed V2 encoding, as Base64. The lines of an `.hlog` file use the same form.
///
/// It is decoded only when drawn, because a long comparison holds hundreds. An empty string is a histogram without samples.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EncodedHistogram(String);

/// The error for text that is not a valid histogram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedHistogram {
    why: String,
}

impl DamagedHistogram {
    pub(super) fn new(why: impl fmt::Display) -> Self {
        Self { why: why.to_string() }
    }
}

impl EncodedHistogram {
    /// Wraps encoded text from another source, such as a log.
    pub(super) fn from_text(text: &str) -> Self {
        Self(text.to_owned())
    }

    /// Decodes the histogram, whose values are in nanoseconds.
    ///
    /// # Errors
    /// Fails if the text is not Base64 or does not encode a histogram.
    pub fn decode(&self) -> Result<Histogram<u64>, DamagedHistogram> {
        if self.0.is_empty() {
            return Ok(Histogram::new(3).expect("three significant digits are valid"));
        }
        let bytes = STANDARD.decode(&self.0).map_err(DamagedHistogram::new)?;
        let decoded = Deserializer::new().deserialize(&mut bytes.as_slice());
        decoded.map_err(DamagedHistogram::new)
    }
}

impl From<&Histogram<u64>> for EncodedHistogram {
    fn from(histogram: &Histogram<u64>) -> Self {
        if histogram.is_empty() {
            return Self::default();
        }
        let mut bytes = Vec::new();
        let written = V2DeflateSerializer::new().serialize(histogram, &mut bytes);
        written.expect("a histogram of counts below 2^63 can be written to memory");
        Self(STANDARD.encode(bytes))
    }
}

impl fmt::Display for DamagedHistogram {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "a histogram is damaged: {}", self.why)
    }
}

impl std::error::Error for DamagedHistogram {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::latency::Latencies;

    #[test]
    fn a_histogram_comes_back_as_it_was() {
        let mut latencies = Latencies::new();
        for sample in [180_000, 180_000, 250_000, 90_000_000] {
            latencies.record(sample);
        }
        let decoded = EncodedHistogram::from(latencies.histogram()).decode().expect("decoded");
        assert_eq!(&decoded, latencies.histogram());
    }

    #[test]
    fn no_samples_are_no_text() {
        let empty = EncodedHistogram::from(Latencies::new().histogram());
        assert_eq!(empty, EncodedHistogram::default());
        assert!(empty.decode().expect("decoded").is_empty());
    }

    #[test]
    fn damaged_text_is_refused() {
        for text in ["%", "AAAA", "HISTFAAA"] {
            let found = EncodedHistogram(text.to_owned()).decode();
            assert!(found.is_err(), "{text}: {found:?}");
        }
    }
}
