//! Sends requests to a trace collector over one persistent connection.

use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use hyper::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, HeaderValue};
use hyper::{Request, StatusCode};
use ringmain_client::Tls;
use ringmain_http::{Client, ErrorKind, Proxies};
use ringmain_traces::otlp;
use ringmain_wire::batch::Codec;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::timeout_at;

use super::{TraceSettings, retry};

const RESPONSE_BYTES_MAX: usize = 64 * 1024;
const ADDRESS_ADVICE: &str = "; check that the URL is the one for OTLP over HTTP, usually on port 4318";

/// Why a request failed.
#[derive(Debug)]
pub(super) struct Failure {
    /// The message to log. It contains nothing from the path, the headers or the response body, which may hold credentials.
    pub(super) description: String,
    /// The minimum delay before a retry, or `None` if a retry is pointless.
    pub(super) retry_after: Option<Duration>,
}

impl Failure {
    fn permanent(description: String) -> Self {
        Self { description, retry_after: None }
    }

    fn transient(error: impl ToString) -> Self {
        Self { description: error.to_string(), retry_after: Some(Duration::ZERO) }
    }
}

pub(super) struct Collector {
    settings: TraceSettings,
    client: Client,
}

impl Collector {
    pub(super) fn new(settings: TraceSettings) -> Self {
        let tls = settings.tls.clone();
        // For a collector without TLS, only a proxy can need it.
        let tls = move || {
            let tls = tls.clone().map_or_else(Tls::trusting_host, Ok);
            tls.map(|tls| tls.rustls().clone()).map_err(|error| error.to_string())
        };
        Self { client: Client::new(tls, Proxies::of_process(), settings.timeout), settings }
    }

    pub(super) fn origin(&self) -> String {
        self.settings.origin()
    }

    /// Applies the configured compression to a request body.
    pub(super) fn compress(&self, body: Vec<u8>) -> Bytes {
        if !self.settings.uses_gzip {
            return body.into();
        }
        let mut compressed = Vec::new();
        Codec::Gzip.compress(&body, &mut compressed);
        compressed.into()
    }

    /// Sends a body from [`compress`](Self::compress) and returns how many of its spans were rejected.
    pub(super) async fn send(&self, body: Bytes) -> Result<u64, Failure> {
        let timeout = self.settings.timeout;
        let deadline = tokio::time::Instant::now() + timeout;
        let silent = |_| Failure::transient(format!("no response within {timeout:?}"));
        let response = timeout_at(deadline, self.client.send(self.request(body))).await.map_err(silent)?;
        let response = response.map_err(|error| {
            let advice = if error.kind == ErrorKind::Tls { "; see --traces-ca" } else { "" };
            Failure::transient(format!("{error}{advice}"))
        })?;
        let head = &response.head;
        // OTLP requires 200, but some backends respond with 202 or 204, which OpenTelemetry's own exporters accept.
        if !head.status.is_success() {
            let now = UNIX_EPOCH + Duration::try_from(clock_gettime(ClockId::Realtime)).unwrap_or_default();
            return Err(status_failure(head.status, retry::requested_delay(&head.headers, now)));
        }
        // The collector may have accepted the spans, so a retry could duplicate them.
        let Ok(Ok(response)) = timeout_at(deadline, response.read(RESPONSE_BYTES_MAX)).await else {
            return Err(Failure::permanent(format!(
                "its response is incomplete or too long{ADDRESS_ADVICE}"
            )));
        };
        let content_type =
            response.headers().get(CONTENT_TYPE).map(|value| value.to_str().unwrap_or_default());
        otlp::rejected(content_type, response.body())
            .ok_or_else(|| Failure::permanent(format!("its response is not OTLP{ADDRESS_ADVICE}")))
    }

    fn request(&self, body: Bytes) -> Request<Vec<Bytes>> {
        let mut request = Request::post(self.origin() + &self.settings.path)
            .header(CONTENT_TYPE, self.settings.encoding.content_type())
            .body(vec![body])
            .expect("path and host are parts of a URL");
        request.headers_mut().extend(self.settings.headers.clone());
        // A compressed response could not be checked.
        request.headers_mut().remove(ACCEPT_ENCODING);
        if self.settings.uses_gzip {
            request.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        request
    }
}

/// Builds the failure for a status other than 2xx. OTLP defines four statuses as retryable.
fn status_failure(status: StatusCode, requested_delay: Duration) -> Failure {
    let advice = match status.as_u16() {
        401 | 403 => "; set credentials with --traces-headers-file or OTEL_EXPORTER_OTLP_HEADERS",
        415 => "; OTEL_EXPORTER_OTLP_PROTOCOL selects http/json or http/protobuf",
        300..=399 | 404 | 405 => ADDRESS_ADVICE,
        _ => "",
    };
    let is_retryable = matches!(status.as_u16(), 429 | 502 | 503 | 504);
    Failure {
        description: format!("it answers {status}{advice}"),
        retry_after: is_retryable.then_some(requested_delay),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_statuses_that_otlp_lists_are_retried() {
        let failure = |status| status_failure(StatusCode::from_u16(status).unwrap(), Duration::ZERO);
        let retried: Vec<_> = (300..600).filter(|&status| failure(status).retry_after.is_some()).collect();
        assert_eq!(retried, [429, 502, 503, 504]);
    }
}
