//! The record headers of conditional appends and schedules, and the error message of a conflict.

use core::fmt;

use crate::ids::Offset;

/// The prefix of all conditions.
pub const EXPECT_PREFIX: &str = "ringmain.expect.";
/// The record must get this offset.
pub const EXPECT_OFFSET: &str = "ringmain.expect.offset";
/// The latest record with the same key must have this offset, or [`ABSENT`].
pub const EXPECT_KEY_OFFSET: &str = "ringmain.expect.key.offset";
/// The record must follow one with a condition in the same batch, and so shares its outcome. The value is ignored.
pub const EXPECT_PREVIOUS: &str = "ringmain.expect.previous";
/// Each condition, and its name in the stored record. That is no condition, so clients can forward the record to other topics.
pub const PASSED: [(&str, &str); 3] = [
    (EXPECT_OFFSET, "ringmain.passed.offset"),
    (EXPECT_KEY_OFFSET, "ringmain.passed.key.offset"),
    (EXPECT_PREVIOUS, "ringmain.passed.previous"),
];
/// The offset of a key that has no record.
pub const ABSENT: Offset = Offset(-1);

/// The prefix of the headers that describe a schedule.
pub const DELIVER_PREFIX: &str = "ringmain.deliver.";
/// When a schedule is due, in RFC 3339 or milliseconds since 1970.
pub const DELIVER_AT: &str = "ringmain.deliver.at";
/// The key of the delivered record, if it is not that of the schedule.
pub const DELIVER_KEY: &str = "ringmain.deliver.key";
/// Repeats [`DELIVER_AT`] in a stored schedule, so that topics without schedules accept copies of it.
pub const SCHEDULED_AT: &str = "ringmain.scheduled.at";
/// The schedule that a record was delivered from, as `TOPIC/PARTITION/OFFSET`.
pub const SCHEDULED_FROM: &str = "ringmain.scheduled.from";
/// The timestamp of a delivered schedule. It tells schedules apart if a restored or recreated topic reuses offsets.
pub const SCHEDULED_TIMESTAMP: &str = "ringmain.scheduled.timestamp";

const CONFLICT: &str = "conflict in topic ";
const CURRENT: &str = "; the current offset is ";

/// The name and the value of a header.
pub type Header<'a> = (&'a [u8], Option<&'a [u8]>);

/// Returns whether a header is a condition.
pub fn is_condition(header: &[u8]) -> bool {
    header.starts_with(EXPECT_PREFIX.as_bytes())
}

/// Returns whether a header is a condition that held when its record was stored.
pub fn is_passed(header: &[u8]) -> bool {
    PASSED.iter().any(|(_, passed)| passed.as_bytes() == header)
}

/// Returns whether the headers ask for a delivery, and are not just those of a stored schedule.
pub fn is_new_schedule<'a>(mut headers: impl Iterator<Item = Header<'a>> + Clone) -> bool {
    let is_marked =
        last_value(headers.clone(), SCHEDULED_AT) == Some(last_value(headers.clone(), DELIVER_AT).flatten());
    !is_marked && headers.any(|(name, _)| name.starts_with(DELIVER_PREFIX.as_bytes()))
}

/// Makes the headers of a new schedule those of a stored one.
pub fn mark_schedule(headers: &mut Vec<Header<'_>>) {
    if is_new_schedule(headers.iter().copied()) {
        let at = last_value(headers.iter().copied(), DELIVER_AT).flatten();
        headers.retain(|(name, _)| *name != SCHEDULED_AT.as_bytes());
        headers.push((SCHEDULED_AT.as_bytes(), at));
    }
}

/// Returns the headers for a copy of a stored record, such as a dead letter. They ask nothing of the copy's topic.
pub fn headers_of_copy<'a>(headers: impl Iterator<Item = Header<'a>>) -> Vec<Header<'a>> {
    let mut headers = Vec::from_iter(headers.filter(|(name, _)| !is_condition(name) && !is_passed(name)));
    mark_schedule(&mut headers);
    headers
}

fn last_value<'a>(headers: impl Iterator<Item = Header<'a>>, name: &str) -> Option<Option<&'a [u8]>> {
    headers.filter(|header| header.0 == name.as_bytes()).last().map(|header| header.1)
}

/// A condition that does not hold. Neither Kafka's protocol nor released clients have an error code for it, so it travels as a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conflict<'a> {
    /// The topic.
    pub topic: &'a str,
    /// Which condition has failed. It has no semicolon.
    pub cause: &'a str,
    /// The partition's end or the key's offset. `None` for a user who may not read the topic.
    pub current: Option<Offset>,
}

impl<'a> Conflict<'a> {
    /// Parses an error message. Returns `None` if it is about something else.
    pub fn parse(message: &'a str) -> Option<Self> {
        let (topic, rest) = message.strip_prefix(CONFLICT)?.split_once(": ")?;
        let (cause, current) = rest.split_once(CURRENT).unwrap_or((rest, ""));
        let current = current.split(' ').next().and_then(|number| number.parse().ok()).map(Offset);
        Some(Self { topic, cause, current })
    }
}

impl fmt::Display for Conflict<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{CONFLICT}{}: {}", self.topic, self.cause)?;
        self.current.map_or(Ok(()), |current| write!(out, "{CURRENT}{current}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conflict_is_recognized_in_its_message() {
        for current in [None, Some(ABSENT), Some(Offset(42))] {
            let conflict = Conflict { topic: "accounts", cause: "record 0 expects offset 41", current };
            assert_eq!(Conflict::parse(&conflict.to_string()), Some(conflict));
            assert_eq!(Conflict::parse(&format!("{conflict} (a remark)")).unwrap().current, current);
        }
        assert_eq!(Conflict::parse("record 0: no key"), None);
    }
}
