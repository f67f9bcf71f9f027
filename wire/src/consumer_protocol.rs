//! Encodes subscriptions and assignments in Kafka's consumer protocol, so that native and Kafka consumers can be in one group.
//!
//! Every member sends the leader its topics (`ConsumerProtocolSubscription`), and the leader sends every member its partitions
//! (`ConsumerProtocolAssignment`). Both are written in version 0, which all clients read. Any version can be read, because later ones only
//! append fields. Only a member that keeps partitions while it joins needs version 1 to report them.

use std::collections::BTreeMap;

use crate::ids::PartitionIndex;

/// The protocol type of groups that use this protocol.
pub const PROTOCOL_TYPE: &str = "consumer";

/// Partitions by topic.
pub type Shares = BTreeMap<String, Vec<PartitionIndex>>;

/// Encodes a member's subscription.
pub fn encode_subscription<'a>(topics: impl ExactSizeIterator<Item = &'a str>) -> Vec<u8> {
    let mut bytes = 0_i16.to_be_bytes().to_vec();
    put_count(&mut bytes, topics.len());
    topics.for_each(|topic| put_text(&mut bytes, topic));
    bytes.extend(NOTHING);
    bytes
}

/// Encodes the subscription of a native member that keeps consuming `kept` while it joins.
pub fn encode_keeping<'a>(topics: impl ExactSizeIterator<Item = &'a str>, kept: &Shares) -> Vec<u8> {
    let mut bytes = 1_i16.to_be_bytes().to_vec();
    put_count(&mut bytes, topics.len());
    topics.for_each(|topic| put_text(&mut bytes, topic));
    put_count(&mut bytes, KEEPING.len());
    bytes.extend(KEEPING);
    put_topic_partitions(
        &mut bytes,
        kept.iter().map(|(topic, partitions)| (topic.as_str(), partitions.as_slice())),
    );
    bytes
}

/// The inverse of `encode_keeping`. Returns `None` for any other member, which may already have revoked the partitions that it reports as
/// owned.
pub fn decode_kept(bytes: &[u8]) -> Option<Shares> {
    let mut reader = Reader::after_version(bytes)?;
    for _ in 0..reader.number()? {
        reader.text()?;
    }
    if reader.bytes()? == KEEPING { reader.shares() } else { None }
}

/// Decodes the topics that a member subscribes to. Returns `None` if the bytes are not a subscription.
pub fn decode_subscription(bytes: &[u8]) -> Option<Vec<&str>> {
    let mut reader = Reader::after_version(bytes)?;
    (0..reader.number()?).map(|_| reader.text()).collect()
}

/// Decodes the partitions that a member owns and keeps consuming while it joins; empty if it reports none. Returns `None` if the bytes are
/// not a subscription.
pub fn decode_owned(bytes: &[u8]) -> Option<Shares> {
    let mut reader = Reader::after_version(bytes)?;
    for _ in 0..reader.number()? {
        reader.text()?;
    }
    reader.bytes()?;
    // Some clients declare a version whose fields they omit.
    if bytes.starts_with(&[0, 0]) || reader.0.is_empty() { Some(Shares::new()) } else { reader.shares() }
}

/// Encodes a member's assignment.
pub fn encode_assignment<'a>(
    shares: impl ExactSizeIterator<Item = (&'a str, &'a [PartitionIndex])>,
) -> Vec<u8> {
    let mut bytes = 0_i16.to_be_bytes().to_vec();
    put_topic_partitions(&mut bytes, shares);
    bytes.extend(NOTHING);
    bytes
}

/// Decodes an assignment. Returns `None` if the bytes are not one. Empty input is an empty assignment.
pub fn decode_assignment(bytes: &[u8]) -> Option<Shares> {
    if bytes.is_empty() {
        return Some(Shares::new());
    }
    Reader::after_version(bytes)?.shares()
}

/// Appends to a native member's assignment the partitions that it gets once others have revoked them.
pub fn add_promised(assignment: &mut Vec<u8>, promised: &Shares) {
    put_topic_partitions(
        assignment,
        promised.iter().map(|(topic, partitions)| (topic.as_str(), partitions.as_slice())),
    );
}

/// Decodes what `add_promised` appended, or returns `None` if there is nothing.
pub fn decode_promised(assignment: &[u8]) -> Option<Shares> {
    let mut reader = Reader::after_version(assignment)?;
    reader.shares()?;
    reader.bytes()?;
    reader.shares()
}

/// Returns whether an assignor has added user data to an assignment, which members may depend on.
pub fn has_user_data(assignment: &[u8]) -> bool {
    let Some(mut reader) = Reader::after_version(assignment) else { return false };
    reader.shares().is_some() && reader.bytes().is_some_and(|data| !data.is_empty())
}

/// A null bytes field, written for the user data that other clients' assignors fill.
const NOTHING: [u8; 4] = (-1_i32).to_be_bytes();

/// The user data of a native member that keeps partitions.
const KEEPING: &[u8] = b"keeps";

fn put_topic_partitions<'a>(
    bytes: &mut Vec<u8>,
    shares: impl ExactSizeIterator<Item = (&'a str, &'a [PartitionIndex])>,
) {
    put_count(bytes, shares.len());
    for (topic, partitions) in shares {
        put_text(bytes, topic);
        put_count(bytes, partitions.len());
        partitions.iter().for_each(|partition| bytes.extend(partition.get().to_be_bytes()));
    }
}

fn put_count(bytes: &mut Vec<u8>, count: usize) {
    bytes.extend(i32::try_from(count).unwrap_or(i32::MAX).to_be_bytes());
}

fn put_text(bytes: &mut Vec<u8>, text: &str) {
    // Topic names are far shorter than this limit.
    bytes.extend(i16::try_from(text.len()).unwrap_or(i16::MAX).to_be_bytes());
    bytes.extend(text.as_bytes());
}

/// Reads big-endian numbers and strings. Counts are trusted only as far as bytes remain.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn after_version(bytes: &'a [u8]) -> Option<Self> {
        bytes.get(2..).map(Self)
    }

    fn number(&mut self) -> Option<i32> {
        let (number, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(i32::from_be_bytes(*number))
    }

    fn text(&mut self) -> Option<&'a str> {
        let (length, rest) = self.0.split_first_chunk()?;
        let length = usize::try_from(i16::from_be_bytes(*length)).ok()?;
        let (text, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        str::from_utf8(text).ok()
    }

    /// Reads a bytes field. A null or missing field reads as empty.
    fn bytes(&mut self) -> Option<&'a [u8]> {
        if self.0.is_empty() {
            return Some(&[]);
        }
        let length = usize::try_from(self.number()?).unwrap_or(0);
        let (bytes, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(bytes)
    }

    fn shares(&mut self) -> Option<Shares> {
        (0..self.number()?).map(|_| self.share()).collect()
    }

    fn share(&mut self) -> Option<(String, Vec<PartitionIndex>)> {
        let topic = self.text()?.to_owned();
        let partitions =
            (0..self.number()?).map(|_| self.number().map(|index| PartitionIndex(index.cast_unsigned())));
        Some((topic, partitions.collect::<Option<_>>()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_clients_subscriptions_are_read_and_truncated_ones_are_not() {
        // As Kafka 4 writes it: version 3, topics, no user data, nothing owned, no generation, no rack.
        let subscription = b"\0\x03\0\0\0\x01\0\x06orders\xff\xff\xff\xff\0\0\0\0\xff\xff\xff\xff\xff\xff";
        assert_eq!(decode_subscription(subscription), Some(vec!["orders"]));
        let assignment = b"\0\x03\0\0\0\x01\0\x06orders\0\0\0\x02\0\0\0\x01\0\0\0\x02\xff\xff\xff\xff";
        let shares = Shares::from([("orders".to_owned(), vec![PartitionIndex(1), PartitionIndex(2)])]);
        assert_eq!(decode_assignment(assignment), Some(shares));
        for length in 1..26 {
            assert_eq!(decode_assignment(&assignment[..length]), None, "{length} bytes");
        }
        assert_eq!(decode_assignment(b"\0\0\x7f\xff\xff\xff"), None);
        assert_eq!(decode_assignment(b""), Some(Shares::new()));
    }

    #[test]
    fn subscription_starts_with_topics_and_anything_else_is_rejected() {
        let subscription = b"\0\x03\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff";
        assert_eq!(decode_subscription(subscription), Some(vec!["a", "bc"]));
        assert_eq!(decode_subscription(&subscription[..9]), None);
        assert_eq!(decode_subscription(b"\0\0\x7f\xff\xff\xff\0\0"), None);
        assert_eq!(decode_subscription(b"{}"), None);
        let endless = [&b"\0\0\0\0\0\x01\x80\0"[..], &[b'a'; 0x8000][..]].concat();
        assert_eq!(decode_subscription(&endless), None, "lengths have a sign");
        assert_eq!(decode_subscription(b"\0\0\0\0\0\0"), Some(Vec::new()));
    }

    #[test]
    fn owned_partitions_follow_the_topics_from_version_1_on() {
        let kept = b"\0\x01\0\0\0\x01\0\x01a\0\0\0\x02xy\0\0\0\x01\0\x01a\0\0\0\x01\0\0\0\x07";
        let shares = Shares::from([("a".to_owned(), vec![PartitionIndex(7)])]);
        assert_eq!(decode_owned(kept), Some(shares));
        assert_eq!(decode_owned(&kept[..kept.len() - 1]), None);
        let silent = [&[0, 0][..], &kept[2..]].concat();
        assert_eq!(decode_owned(&silent), Some(Shares::new()), "version 0 has no such field");
        assert_eq!(decode_owned(&kept[..15]), Some(Shares::new()), "the field was left out");
    }

    #[test]
    fn native_kept_partitions_read_as_owned_but_not_vice_versa() {
        let shares = Shares::from([("a".to_owned(), vec![PartitionIndex(7)])]);
        let keeping = encode_keeping(["a"].into_iter(), &shares);
        assert_eq!(decode_subscription(&keeping), Some(vec!["a"]));
        assert_eq!([decode_owned(&keeping), decode_kept(&keeping)], [Some(shares.clone()), Some(shares)]);
        let owning = b"\0\x01\0\0\0\x01\0\x01a\0\0\0\x02xy\0\0\0\x01\0\x01a\0\0\0\x01\0\0\0\x07";
        assert_eq!(decode_kept(owning), None);
    }

    #[test]
    fn data_of_an_assignor_is_noticed() {
        let plain = b"\0\x01\0\0\0\x01\0\x01a\0\0\0\x01\0\0\0\x07";
        let with = |data: &[u8]| [&plain[..], data].concat();
        assert!(!has_user_data(plain) && !has_user_data(&with(b"\xff\xff\xff\xff")));
        assert!(!has_user_data(&with(b"\0\0\0\0")) && has_user_data(&with(b"\0\0\0\x01x")));
    }

    #[test]
    fn consumer_protocol_round_trips() {
        let subscription = encode_subscription(["a", "bc"].into_iter());
        assert_eq!(subscription, b"\0\0\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff");
        let partitions = [PartitionIndex(0), PartitionIndex(7)];
        let assignment = encode_assignment([("orders", &partitions[..])].into_iter());
        let shares = Shares::from([("orders".to_owned(), partitions.to_vec())]);
        assert_eq!(
            (decode_assignment(&assignment), decode_promised(&assignment)),
            (Some(shares.clone()), None)
        );
        let (mut promising, promised) =
            (assignment, Shares::from([("a".to_owned(), vec![PartitionIndex(1)])]));
        add_promised(&mut promising, &promised);
        assert_eq!(
            [decode_assignment(&promising), decode_promised(&promising)],
            [Some(shares), Some(promised)]
        );
        assert!(!has_user_data(&promising));
    }
}
