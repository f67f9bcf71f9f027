//! Tracks how far an operation got before it failed, to determine whether it may have taken effect.
//!
//! Programs match the variants of [`ClientError`] exhaustively, so these cannot gain a field. This module therefore encodes what only the
//! sender knows in the error messages, and parses it from them.

use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::groups::GroupErrorCode;

use crate::error::ClientError;

/// How far a record or a request got before it failed; see [`ClientError::progress`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Progress {
    /// The producer's buffer stayed full and the record was not accepted. It had no effect.
    NoRoom,
    /// It never left this process. It had no effect.
    NotSent,
    /// The client or the broker rejected every attempt. It had no effect.
    Refused,
    /// It may have taken effect, or still may: it was sent and its outcome is unknown, or the client cannot rule that out.
    Unknown,
}

/// What a record waits for while the buffer is full.
pub(crate) const BUFFER_SPACE: &str = "room in the producer's buffer";
/// What a record waits for while its topic is unknown.
pub(crate) const METADATA: &str = "metadata of the topic";

/// Suffixes of the `waited_for` description, placed before any remarks.
const NEVER_SENT: &str = ", never sent";
const ALWAYS_REFUSED: &str = ", refused each time";
/// Suffix of a rejection message when an earlier attempt may have succeeded.
const IN_DOUBT: &str = " (an earlier attempt may have been carried out)";

impl ClientError {
    /// Returns whether the failed operation may have taken effect anyway. If not, it can be retried without creating a duplicate.
    ///
    /// ```
    /// # use ringmain_client::*;
    /// # async fn take(producer: Producer, order: ProduceRecord<'_>) -> u16 {
    /// let stored = async { producer.send("orders", &order).await?.await };
    /// match stored.await {
    ///     Ok(_) => 201,
    ///     Err(error) if error.may_have_happened() => 504,
    ///     Err(error) if error.progress() == Progress::NoRoom => 429,
    ///     Err(_) => 503,
    /// }
    /// # }
    /// ```
    pub fn may_have_happened(&self) -> bool {
        self.progress() == Progress::Unknown
    }

    /// Returns how far the record or request got. An error from [`Producer::flush`](crate::Producer::flush) describes one record; others
    /// may have got further.
    pub fn progress(&self) -> Progress {
        match self {
            Self::TimedOut { waited_for } => match split_remarks(waited_for).0 {
                BUFFER_SPACE => Progress::NoRoom,
                what if what.starts_with("metadata of ") || what.ends_with(NEVER_SENT) => Progress::NotSent,
                what if what.ends_with(ALWAYS_REFUSED) => Progress::Refused,
                _ => Progress::Unknown,
            },
            Self::Connect { .. }
            | Self::Tls { .. }
            | Self::Environment { .. }
            | Self::CircuitOpen { .. }
            | Self::Batch { partition: None, .. } => Progress::NotSent,
            Self::Refused { code, message } if implies_no_effect(*code) && !message.ends_with(IN_DOUBT) => {
                Progress::Refused
            }
            Self::Group {
                code:
                    GroupErrorCode::InvalidName
                    | GroupErrorCode::InvalidSessionTimeout
                    | GroupErrorCode::InconsistentProtocol
                    | GroupErrorCode::NotEmpty,
                ..
            } => Progress::Refused,
            _ => Progress::Unknown,
        }
    }

    /// Returns this error, marked with how far the operation got.
    pub(crate) fn after(self, progress: Progress) -> Self {
        let marked = |waited_for: &str, mark: &str| {
            let (what, remarks) = split_remarks(waited_for);
            Self::TimedOut { waited_for: format!("{what}{mark}{remarks}") }
        };
        match (self, progress) {
            (Self::TimedOut { waited_for }, Progress::NotSent) => marked(&waited_for, NEVER_SENT),
            (Self::TimedOut { waited_for }, Progress::Refused) => marked(&waited_for, ALWAYS_REFUSED),
            (Self::Refused { code, message }, Progress::Unknown) if implies_no_effect(code) => {
                Self::Refused { code, message: message + IN_DOUBT }
            }
            (error, _) => error,
        }
    }
}

/// Returns whether this code means that the attempt had no effect. A broker that lost leadership or is stopping may have replicated it.
pub(crate) const fn implies_no_effect(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::MalformedRequest
            | ErrorCode::UnsupportedVersion
            | ErrorCode::Unsupported
            | ErrorCode::InvalidRequest
            | ErrorCode::InvalidTopicName
            | ErrorCode::InvalidConfig
            | ErrorCode::InvalidPartitions
            | ErrorCode::TopicExists
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::OffsetOutOfRange
            | ErrorCode::InvalidBatch
            | ErrorCode::CorruptBatch
            | ErrorCode::MessageTooLarge
            | ErrorCode::OutOfOrderSequence
            | ErrorCode::ProducerFenced
            | ErrorCode::UnknownProducer
            | ErrorCode::InvalidTimestamp
            | ErrorCode::OverBudget
            | ErrorCode::DiskFull
    )
}

/// Splits `waited_for` into the client's own description and the remarks after it, which quote other errors.
fn split_remarks(waited_for: &str) -> (&str, &str) {
    let end = waited_for.find(['(', ';']).unwrap_or(waited_for.len());
    waited_for.split_at(waited_for[..end].trim_end().len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timed_out(waited_for: &str) -> ClientError {
        ClientError::TimedOut { waited_for: waited_for.to_owned() }
    }

    #[test]
    fn a_time_out_stays_one_and_says_how_far_it_came() {
        for words in ["delivery within 9 ms", "delivery within 9 ms (last error: full; see there)"] {
            for progress in [Progress::NotSent, Progress::Refused, Progress::Unknown] {
                let error = timed_out(words).after(progress);
                assert!(matches!(error, ClientError::TimedOut { .. }));
                assert_eq!(error.progress(), progress, "{error}");
            }
        }
        assert_eq!(
            timed_out("delivery within 9 ms (last error: full)").after(Progress::Refused).to_string(),
            "timed out waiting for delivery within 9 ms, refused each time (last error: full)"
        );
        assert_eq!(timed_out(BUFFER_SPACE).progress(), Progress::NoRoom);
        assert_eq!(timed_out(METADATA).progress(), Progress::NotSent);
    }

    #[test]
    fn words_of_others_do_not_make_a_doubt_go_away() {
        for words in
            ["delivery (last error: x, never sent)", "delivery; a connection was refused: x, never sent"]
        {
            assert!(timed_out(words).may_have_happened(), "{words}");
        }
        let cause = Box::new(timed_out("end_transaction").after(Progress::NotSent));
        assert!(ClientError::CommitUnknown { id: "billing".to_owned(), cause }.may_have_happened());
    }
}
