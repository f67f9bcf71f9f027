//! Error responses, as `application/problem+json` (RFC 9457).

use std::time::Duration;

use axum::http::header::{ACCEPT_ENCODING, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use ringmain_admin::queues::error_name;
use ringmain_client::{ClientError, ErrorCode, Fault, GroupErrorCode, QueueError};
use serde_json::{Value, json};

/// The retry delay for a transient error.
const RETRY_SOON: Duration = Duration::from_secs(1);
/// The retry delay for an error that needs an operator, such as a full disk.
const RETRY_LATER: Duration = Duration::from_secs(30);

/// The Basic authentication challenge (RFC 7617).
const BASIC: &str = "Basic realm=\"ringmain\"";

/// An error response.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Problem {
    status: StatusCode,
    /// A stable name in snake_case, the same as on the command line.
    code: &'static str,
    detail: String,
    retry_after: Option<Duration>,
    /// An additional field, with its name.
    extra_field: Option<(&'static str, Value)>,
}

impl Problem {
    pub(super) fn new(status: StatusCode, code: &'static str, detail: impl Into<String>) -> Self {
        Self { status, code, detail: detail.into(), retry_after: None, extra_field: None }
    }

    /// Creates the error for an invalid request, which fails again if it is resent unchanged.
    pub(super) fn invalid(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, ErrorCode::InvalidRequest.name(), detail)
    }

    /// Creates the error for a request that the caller is not authorized to make.
    pub(super) fn forbidden(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "forbidden", detail)
    }

    /// Creates the error for a request that may succeed shortly.
    pub(super) fn unavailable(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", detail).retry_after(RETRY_SOON)
    }

    /// Creates the error for a bug in the gateway.
    pub(super) fn bug() -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", "this is a bug; the broker's log says more")
    }

    /// Sets the delay after which a retry makes sense.
    #[must_use]
    pub(super) fn retry_after(self, after: Duration) -> Self {
        Self { retry_after: Some(after), ..self }
    }

    /// Prefixes the detail with the location of the error.
    #[must_use]
    pub(super) fn with_location(self, location: &str) -> Self {
        Self { detail: format!("{location}: {}", self.detail), ..self }
    }

    /// Adds a field to the document.
    #[must_use]
    pub(super) fn with(self, name: &'static str, value: Value) -> Self {
        Self { extra_field: Some((name, value)), ..self }
    }

    /// Returns whether the problem has this error code.
    pub(super) fn is(&self, code: ErrorCode) -> bool {
        self.code == code.name()
    }

    /// Returns whether the problem may resolve on its own.
    pub(super) const fn is_transient(&self) -> bool {
        self.retry_after.is_some()
    }

    /// Returns the short form, used for one record among several.
    pub(super) fn brief(&self) -> Value {
        json!({ "code": self.code, "detail": self.detail })
    }

    /// Returns the JSON document. Programs read it, so fields may only be added.
    pub(super) fn text(&self) -> String {
        let title = self.status.canonical_reason().unwrap_or("Error");
        let mut document = json!({ "title": title, "status": self.status.as_u16(), "detail": self.detail, "code": self.code });
        if let Some((name, value)) = &self.extra_field {
            document[name] = value.clone();
        }
        document.to_string()
    }
}

/// Returns the schema of [`Problem::text`].
pub(super) fn schema() -> Value {
    json!({
        "type": "object",
        "properties": {
            "title": { "type": "string" },
            "status": { "type": "integer" },
            "detail": { "type": "string", "description": "What was wrong, which input, and what to do about it." },
            "code": { "type": "string", "description": "A stable name of what was wrong." },
            "current_offset": {
                "type": ["integer", "null"],
                "description": "After a conflict, the partition's end or the key's offset: -1 if it is absent, null if the caller may not read it.",
            },
            "failed": {
                "type": "array",
                "description": "The acknowledgements that are not confirmed, each with receipt, code and detail. All others are.",
                "items": { "type": "object" },
            },
            "messages": {
                "type": "array",
                "description": "The result of each record, if several were sent: its position, or code and detail.",
                "items": { "type": "object" },
            },
        },
        "required": ["title", "status", "detail", "code"],
    })
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Self {
        if error.is_not_permitted() {
            return Self::forbidden(error.to_string());
        }
        if let ClientError::Conflict { current } = error {
            let problem = Self::new(StatusCode::PRECONDITION_FAILED, "conflict", error.to_string());
            return problem.with("current_offset", json!(current.map(|offset| offset.get())));
        }
        if let ClientError::Queue { code, .. } = error {
            let (status, retry_after) = match code {
                QueueError::UnknownGroup | QueueError::UnknownPartition => (StatusCode::NOT_FOUND, None),
                QueueError::InvalidGroupName | QueueError::InvalidRequest => (StatusCode::BAD_REQUEST, None),
                QueueError::LockNotHeld
                | QueueError::NotShareGroup
                | QueueError::NotEmpty
                | QueueError::CompactedTopic => (StatusCode::CONFLICT, None),
                QueueError::Full => (StatusCode::TOO_MANY_REQUESTS, Some(RETRY_SOON)),
                _ => (StatusCode::SERVICE_UNAVAILABLE, Some(RETRY_SOON)),
            };
            return Self { retry_after, ..Self::new(status, error_name(code), error.to_string()) };
        }
        if let ClientError::Group { code, .. } = &error {
            let status = match code {
                GroupErrorCode::UnknownGroup | GroupErrorCode::UnknownPartition => StatusCode::NOT_FOUND,
                GroupErrorCode::Full => StatusCode::TOO_MANY_REQUESTS,
                GroupErrorCode::Damaged => StatusCode::INTERNAL_SERVER_ERROR,
                GroupErrorCode::InvalidName | GroupErrorCode::TooLarge => StatusCode::BAD_REQUEST,
                _ if error.fault() == Fault::Retriable => StatusCode::SERVICE_UNAVAILABLE,
                // The group still has consumers, which must leave first.
                _ => StatusCode::CONFLICT,
            };
            let is_transient = status == StatusCode::SERVICE_UNAVAILABLE || *code == GroupErrorCode::Full;
            let retry_after = is_transient.then_some(RETRY_SOON);
            return Self {
                status,
                code: code.name(),
                detail: error.to_string(),
                retry_after,
                extra_field: None,
            };
        }
        let code = error.code();
        let (status, retry_after) = match code {
            ErrorCode::UnknownTopicOrPartition => (StatusCode::NOT_FOUND, None),
            ErrorCode::TopicExists => (StatusCode::CONFLICT, None),
            ErrorCode::OffsetOutOfRange => (StatusCode::RANGE_NOT_SATISFIABLE, None),
            ErrorCode::MessageTooLarge => (StatusCode::PAYLOAD_TOO_LARGE, None),
            ErrorCode::OverBudget => (StatusCode::TOO_MANY_REQUESTS, Some(RETRY_SOON)),
            ErrorCode::DiskFull => (StatusCode::SERVICE_UNAVAILABLE, Some(RETRY_LATER)),
            ErrorCode::NotLeader
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::ShuttingDown
            | ErrorCode::TimedOut => (StatusCode::SERVICE_UNAVAILABLE, Some(RETRY_SOON)),
            ErrorCode::MalformedRequest
            | ErrorCode::InvalidRequest
            | ErrorCode::InvalidTopicName
            | ErrorCode::InvalidConfig
            | ErrorCode::InvalidPartitions
            | ErrorCode::InvalidBatch
            | ErrorCode::InvalidTimestamp => (StatusCode::BAD_REQUEST, None),
            // Mistakes of the gateway itself, and unrecoverable broker errors.
            _ => (StatusCode::INTERNAL_SERVER_ERROR, None),
        };
        Self { status, code: code.name(), detail: error.to_string(), retry_after, extra_field: None }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let headers = [("content-type", "application/problem+json")];
        let mut response = (self.status, headers, self.text()).into_response();
        if self.status == StatusCode::UNSUPPORTED_MEDIA_TYPE {
            response.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        }
        if self.status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static(BASIC));
        }
        if let Some(after) = self.retry_after {
            response.headers_mut().insert(RETRY_AFTER, after.as_secs().max(1).into());
        }
        response.extensions_mut().insert(self);
        response
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::errors::NOT_PERMITTED;

    use super::*;

    fn status(code: ErrorCode) -> (u16, bool) {
        let response = Problem::from(ClientError::refused(code, "m")).into_response();
        (response.status().as_u16(), response.headers().contains_key(RETRY_AFTER))
    }

    #[test]
    fn whoever_has_to_act_is_reported_by_the_status() {
        assert_eq!(status(ErrorCode::UnknownTopicOrPartition), (404, false));
        assert_eq!(status(ErrorCode::TopicExists), (409, false));
        assert_eq!(status(ErrorCode::InvalidConfig), (400, false));
        assert_eq!(status(ErrorCode::OverBudget), (429, true));
        assert_eq!(status(ErrorCode::DiskFull), (503, true));
        assert_eq!(status(ErrorCode::StorageFailed), (500, false));
    }

    #[test]
    fn who_may_not_do_something_is_reported_so() {
        let refused = |message: &str| {
            let error = ClientError::refused(ErrorCode::Unsupported, message.to_owned());
            let problem = Problem::from(error);
            (problem.status.as_u16(), problem.brief()["code"].clone())
        };
        assert_eq!(refused(&format!("{NOT_PERMITTED}write topic")), (403, json!("forbidden")));
        assert_eq!(refused("a bug of the gateway"), (500, json!("unsupported")));
    }

    #[test]
    fn a_problem_says_where_it_was_and_what_else_is_known() {
        let problem = Problem::invalid("no").with_location("value").with("messages", json!([1]));
        let text = r#"{"code":"invalid_request","detail":"value: no","messages":[1],"status":400,"title":"Bad Request"}"#;
        assert_eq!(problem.text(), text);
    }
}
