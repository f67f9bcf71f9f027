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
/// The offset of a key that has no record.
pub const ABSENT: Offset = Offset(-1);

/// The prefix of the headers that describe a schedule.
pub const DELIVER_PREFIX: &str = "ringmain.deliver.";
/// When a schedule is due, in RFC 3339 or milliseconds since 1970.
pub const DELIVER_AT: &str = "ringmain.deliver.at";
/// The key of the delivered record, if it is not that of the schedule.
pub const DELIVER_KEY: &str = "ringmain.deliver.key";
/// The schedule that a record was delivered from, as `TOPIC/PARTITION/OFFSET`.
pub const SCHEDULED_FROM: &str = "ringmain.scheduled.from";
/// The timestamp of a delivered schedule. It tells schedules apart if a restored or recreated topic reuses offsets.
pub const SCHEDULED_TIMESTAMP: &str = "ringmain.scheduled.timestamp";

const CONFLICT: &str = "conflict in topic ";
const CURRENT: &str = "; the current offset is ";

/// Returns whether a header is a condition. It is only valid for the first append, so copies of its record leave it out.
pub fn is_condition(header: &[u8]) -> bool {
    header.starts_with(EXPECT_PREFIX.as_bytes())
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
