//! Tracks how far an operation got before it failed, to determine whether it may have taken effect.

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

/// Why a record or a request failed, before that is combined with its [`Progress`].
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// Its time ran out.
    Timeout {
        /// What it waited for.
        waited_for: String,
        /// The error of its last attempt.
        last_error: Option<ClientError>,
    },
    /// Anything else.
    Error(ClientError),
}

/// What a caller waited for before anything could be sent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Prerequisite<'a> {
    /// Room in the producer's buffer.
    BufferSpace,
    /// The metadata of a record's topic, or of the topic with this name.
    Metadata(Option<&'a str>),
}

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
            Self::TimedOut { progress, .. } | Self::Refused { progress, .. } => *progress,
            Self::Connect { .. }
            | Self::Tls { .. }
            | Self::Environment { .. }
            | Self::CircuitOpen { .. }
            | Self::Batch { partition: None, .. } => Progress::NotSent,
            Self::Group {
                code:
                    GroupErrorCode::InvalidName
                    | GroupErrorCode::InvalidSessionTimeout
                    | GroupErrorCode::InconsistentProtocol
                    | GroupErrorCode::NotEmpty,
                ..
            }
            | Self::Conflict { .. } => Progress::Refused,
            _ => Progress::Unknown,
        }
    }
}

impl Failure {
    /// Returns the error that shows callers how far the operation got.
    pub(crate) fn into_error(self, progress: Progress) -> ClientError {
        match self {
            Self::Timeout { waited_for, last_error } => {
                let mark = match progress {
                    Progress::NoRoom | Progress::NotSent => ", never sent",
                    Progress::Refused => ", refused each time",
                    Progress::Unknown => "",
                };
                let remark = last_error.map(|error| format!(" (last error: {error})")).unwrap_or_default();
                ClientError::TimedOut { waited_for: format!("{waited_for}{mark}{remark}"), progress }
            }
            Self::Error(ClientError::Refused { code, message, progress: Progress::Refused })
                if progress == Progress::Unknown =>
            {
                let message = message + " (an earlier attempt may have been carried out)";
                ClientError::Refused { code, message, progress }
            }
            Self::Error(error) => error,
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::Error(error)
    }
}

impl Prerequisite<'_> {
    /// Returns the error for a caller whose time ran out while it waited for this.
    pub(crate) fn timed_out(self) -> ClientError {
        let (waited_for, progress) = match self {
            Self::BufferSpace => ("room in the producer's buffer".to_owned(), Progress::NoRoom),
            Self::Metadata(None) => ("metadata of the topic".to_owned(), Progress::NotSent),
            Self::Metadata(Some(name)) => (format!("metadata of topic {name:?}"), Progress::NotSent),
        };
        ClientError::TimedOut { waited_for, progress }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn timeout(last_error: Option<&str>) -> Failure {
        let last_error = last_error.map(|message| ClientError::refused(ErrorCode::DiskFull, message));
        Failure::Timeout { waited_for: "delivery within 9 ms".to_owned(), last_error }
    }

    #[test]
    fn a_time_out_stays_one_and_says_how_far_it_came() {
        for last_error in [None, Some("full; see there"), Some("x, never sent")] {
            for progress in [Progress::NotSent, Progress::Refused, Progress::Unknown] {
                let error = timeout(last_error).into_error(progress);
                assert!(matches!(error, ClientError::TimedOut { .. }));
                assert_eq!(error.progress(), progress, "{error}");
            }
        }
        let message = timeout(Some("full")).into_error(Progress::Refused).to_string();
        assert!(
            message
                .starts_with("timed out waiting for delivery within 9 ms, refused each time (last error: "),
            "{message}"
        );
        assert_eq!(Prerequisite::BufferSpace.timed_out().progress(), Progress::NoRoom);
        for topic in [None, Some("orders")] {
            assert_eq!(Prerequisite::Metadata(topic).timed_out().progress(), Progress::NotSent);
        }
    }

    #[test]
    fn the_words_of_a_message_do_not_decide_its_progress() {
        for message in ["delivery, never sent", "metadata of the topic", "room in the producer's buffer"] {
            assert!(ClientError::timed_out(message).may_have_happened(), "{message}");
        }
        let refusal =
            ClientError::refused(ErrorCode::DiskFull, "x (an earlier attempt may have been carried out)");
        assert_eq!(refusal.progress(), Progress::Refused);
    }

    #[test]
    fn a_doubt_outlasts_a_later_refusal_and_a_new_message() {
        let refusal = ClientError::refused(ErrorCode::UnknownTopicOrPartition, "unknown");
        assert!(
            Failure::from(refusal)
                .into_error(Progress::Unknown)
                .with_topic_name("orders")
                .may_have_happened()
        );
        let cause = Box::new(timeout(None).into_error(Progress::NotSent));
        assert!(ClientError::CommitUnknown { id: "billing".to_owned(), cause }.may_have_happened());
    }
}
