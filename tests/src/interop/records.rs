//! The records that clients send and read, in the format that their programs use.

use core::ops::Range;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ringmain_tests::clock::now_ms;
use ringmain_tests::interop::error::InteropError;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::clients::Client;
use crate::fuzz::dice::Dice;

/// Number of partitions of the topics that are written to.
pub(super) const PARTITIONS: u32 = 3;

/// A record. Keys and values are base64 or null; comparing those is comparing the bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Record {
    #[serde(default)]
    pub(super) topic: String,
    pub(super) partition: u32,
    #[serde(default)]
    pub(super) offset: i64,
    pub(super) key: Option<String>,
    pub(super) value: Option<String>,
    pub(super) headers: Vec<(String, Option<String>)>,
    pub(super) timestamp: Option<i64>,
}

/// Returns every kind of record that `client` can send. Timestamps start at `time_ms`.
pub(super) fn samples(client: &Client, time_ms: i64) -> Vec<Record> {
    let all: Vec<u8> = (0..=u8::MAX).collect();
    let mut dice = Dice::new(1, 0);
    let noise: Vec<u8> = (0..300_000).map(|_| dice.below(256) as u8).collect();
    let large = b"large and easily made smaller ".repeat(30_000);
    type Sample<'a> = (Option<&'a [u8]>, Option<&'a [u8]>, &'a [(&'a str, Option<&'a [u8]>)]);
    let samples: [Sample<'_>; 10] = [
        (Some(b"key"), Some(b"value"), &[]),
        (None, Some(b"without a key"), &[("one", Some(b"1"))]),
        (Some(b"tombstone"), None, &[]),
        (
            Some(b"k\xc3\xb6ln"),
            Some("Grüße, 注文, 𝄞".as_bytes()),
            &[("same", Some(b"1")), ("same", Some(b"2"))],
        ),
        (Some(b""), Some(b""), &[("empty", Some(b""))]),
        (Some(&all), Some(&all), &[("bytes", Some(b"\x01\xfe\xff"))]),
        (None, None, &[]),
        (Some(b"null header"), Some(b"value"), &[("null", None)]),
        (Some(b"large"), Some(&large), &[]),
        (Some(b"noise"), Some(&noise), &[]),
    ];
    let is_sent = |(key, value, headers): &Sample<'_>| {
        let is_text =
            |bytes: &[u8]| !bytes.is_empty() && core::str::from_utf8(bytes).is_ok() && !bytes.contains(&0);
        let are_texts = key.is_none_or(is_text)
            && value.is_none_or(|value| !value.is_empty())
            && headers.iter().all(|(_, value)| value.is_some_and(is_text));
        let have_values = headers.iter().all(|(_, value)| value.is_some());
        let has_something = key.is_some() || value.is_some();
        (are_texts || !client.sends_texts_only)
            && (have_values || client.sends_null_headers)
            && (has_something || client.sends_empty_records)
    };
    let encode = |bytes: &[u8]| BASE64_STANDARD.encode(bytes);
    let record = |(position, (key, value, headers)): (usize, Sample<'_>)| Record {
        partition: position as u32 % PARTITIONS,
        key: key.map(encode),
        value: value.map(encode),
        headers: headers.iter().map(|(name, value)| ((*name).to_owned(), value.map(encode))).collect(),
        timestamp: (!client.sends_texts_only).then_some(time_ms + position as i64),
        ..Record::default()
    };
    samples.into_iter().filter(is_sent).enumerate().map(record).collect()
}

/// Returns records with `numbers` as their values, assigned to the partitions round-robin.
pub(super) fn numbered(numbers: Range<usize>, partitions: usize) -> Vec<Record> {
    let record = |number: usize| Record {
        partition: (number % partitions) as u32,
        // Eight digits are also valid base64.
        value: Some(format!("{number:08}")),
        timestamp: Some(now_ms()),
        ..Record::default()
    };
    numbers.map(record).collect()
}

/// Parses the records in a response.
pub(super) fn read(response: &Value) -> Result<Vec<Record>, InteropError> {
    serde_json::from_value(response["records"].clone())
        .map_err(|error| InteropError::Wrong(format!("an answer without records: {error}")))
}

impl Record {
    /// Describes the field in which this record differs from `sent`, if any.
    pub(super) fn difference(&self, sent: &Self) -> Option<String> {
        let reported = |name: &str, read: &dyn core::fmt::Debug, sent: &dyn core::fmt::Debug| {
            let short =
                |value: &dyn core::fmt::Debug| format!("{value:?}").chars().take(80).collect::<String>();
            Some(format!("{name} is {} instead of {}", short(read), short(sent)))
        };
        if self.key != sent.key {
            reported("key", &self.key, &sent.key)
        } else if self.value != sent.value {
            reported("value", &self.value, &sent.value)
        } else if self.headers != sent.headers {
            reported("headers", &self.headers, &sent.headers)
        } else if sent.timestamp.is_some() && self.timestamp != sent.timestamp {
            reported("timestamp", &self.timestamp, &sent.timestamp)
        } else {
            None
        }
    }
}

#[test]
fn any_difference_in_a_record_is_reported() {
    let header = |value: Option<&str>| ("name".to_owned(), value.map(str::to_owned));
    let sent = Record {
        key: Some("AA==".to_owned()),
        headers: vec![header(None)],
        timestamp: Some(1),
        ..Record::default()
    };
    assert_eq!(sent.difference(&sent), None);
    let others = [
        Record { key: None, ..sent.clone() },
        // Empty is not null.
        Record { value: Some(String::new()), ..sent.clone() },
        Record { headers: vec![header(Some(""))], ..sent.clone() },
        Record { timestamp: Some(2), ..sent.clone() },
    ];
    for (other, field) in others.iter().zip(["key", "value", "headers", "timestamp"]) {
        assert!(other.difference(&sent).is_some_and(|reported| reported.starts_with(field)), "{field}");
    }
}
