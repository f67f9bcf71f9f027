//! Reads request bodies in full, within limits on size, time and total memory.

use core::future::poll_fn;
use core::pin::Pin;
use std::time::Duration;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::CONTENT_LENGTH;
use bytes::{Bytes, BytesMut};
use futures_core::Stream;
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::coding::ContentEncoding;
use super::problem::Problem;

/// The timeout for receiving a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// The unit of the memory budget.
const UNIT_BYTES: usize = 1024;
/// Maximum size of a command body, which carries no records.
const COMMAND_BYTES_MAX: usize = 256 * 1024;

/// The memory budget for bodies that carry records, across all requests.
#[derive(Debug)]
pub(super) struct BodyBudget {
    units: Semaphore,
    units_max: usize,
}

/// A body and its part of the budget, which is released on drop.
#[derive(Debug)]
pub(super) struct ReservedBody<'a> {
    pub(super) bytes: Bytes,
    permit: SemaphorePermit<'a>,
}

impl BodyBudget {
    /// Creates a budget of `bytes`.
    pub(super) const fn of(bytes: usize) -> Self {
        let units_max = bytes / UNIT_BYTES;
        Self { units: Semaphore::const_new(units_max), units_max }
    }

    /// Reads a body of at most `bytes_max`.
    ///
    /// # Errors
    /// Returns an error if the body is too large, too slow or truncated, or if the budget is exhausted.
    pub(super) async fn read(&self, request: Request, bytes_max: usize) -> Result<ReservedBody<'_>, Problem> {
        // Charge only the bytes received, so that a slow client or one without a content length cannot starve others.
        let mut permit = self.reserve(0)?;
        let bytes = read(request, bytes_max, |arrived| {
            let held = permit.num_permits() * UNIT_BYTES;
            permit.merge(self.reserve(arrived.saturating_sub(held))?);
            Ok(())
        })
        .await?;
        Ok(ReservedBody { bytes, permit })
    }

    /// Reserves `bytes` in addition to what a body holds.
    ///
    /// # Errors
    /// Returns an error if the budget is exhausted or could never hold this much.
    pub(super) fn reserve_extra(
        &self,
        body: &ReservedBody<'_>,
        bytes: usize,
    ) -> Result<SemaphorePermit<'_>, Problem> {
        if bytes.div_ceil(UNIT_BYTES) > self.units_max - body.permit.num_permits() {
            let detail = "the records have too many headers for one request: send fewer records at once";
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "message_too_large", detail));
        }
        self.reserve(bytes)
    }

    fn reserve(&self, bytes: usize) -> Result<SemaphorePermit<'_>, Problem> {
        let units = u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX);
        self.units.try_acquire_many(units).map_err(|_| {
            let detail = "other requests take all the memory for request bodies; send it again";
            Problem::new(StatusCode::TOO_MANY_REQUESTS, "over_budget", detail)
                .retry_after(Duration::from_secs(1))
        })
    }
}

/// Reads a JSON command body.
///
/// # Errors
/// Returns an error if the body is not the expected JSON.
pub(super) async fn command<T: DeserializeOwned>(request: Request) -> Result<T, Problem> {
    let bytes = read(request, COMMAND_BYTES_MAX, |_| Ok(())).await?;
    object(&bytes, serde_json::from_slice)
}

/// Parses a JSON object with `parse`. Rejects the array form that serde would also accept.
///
/// # Errors
/// Returns an error if the text is not an object with the expected fields.
pub(super) fn object<'a, T>(
    text: &'a [u8],
    parse: impl FnOnce(&'a [u8]) -> serde_json::Result<T>,
) -> Result<T, Problem> {
    if text.trim_ascii_start().first() != Some(&b'{') {
        let detail = "the body is not as expected: JSON in braces, as in {\"value\": \"text\"}";
        return Err(Problem::new(StatusCode::BAD_REQUEST, "malformed_request", detail));
    }
    parse(text).map_err(|error| json_problem(&error))
}

/// Converts a JSON error to a problem response.
pub(super) fn json_problem(error: &serde_json::Error) -> Problem {
    Problem::new(
        StatusCode::BAD_REQUEST,
        "malformed_request",
        format!("the body is not as expected: {error}"),
    )
}

/// Reads and decompresses a body. `arrived` is called with the bytes received so far and may reject more.
async fn read(
    request: Request,
    bytes_max: usize,
    mut arrived: impl FnMut(usize) -> Result<(), Problem>,
) -> Result<Bytes, Problem> {
    let too_large = || {
        let detail = format!("the body is larger than {bytes_max} bytes: send less at once");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "message_too_large", detail)
    };
    if length(&request).is_some_and(|length| length > bytes_max) {
        return Err(too_large());
    }
    let coding = ContentEncoding::of(request.headers())?;
    let mut chunks = request.into_body().into_data_stream();
    let whole = async {
        let mut body = BytesMut::new();
        while let Some(chunk) = poll_fn(|context| Pin::new(&mut chunks).poll_next(context)).await {
            let chunk =
                chunk.map_err(|error| Problem::invalid(format!("the body did not arrive whole: {error}")))?;
            let bytes = body.len() + chunk.len();
            if bytes > bytes_max {
                return Err(too_large());
            }
            arrived(bytes)?;
            body.extend_from_slice(&chunk);
        }
        Ok::<_, Problem>(body.freeze())
    };
    let slow = |_| Problem::new(StatusCode::REQUEST_TIMEOUT, "timed_out", "the body did not arrive in time");
    let body = timeout(BODY_TIMEOUT, whole).await.map_err(slow)??;
    let packed_bytes = if coding == ContentEncoding::Plain { 0 } else { body.len() };
    let unpacked = coding.decode(body, bytes_max)?;
    arrived(packed_bytes + unpacked.len())?;
    Ok(unpacked)
}

fn length(request: &Request) -> Option<usize> {
    request.headers().get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::http::header::CONTENT_ENCODING;
    use ringmain_wire::batch::Codec;

    use super::*;

    #[tokio::test]
    async fn a_body_takes_room_for_what_has_arrived() {
        let room = BodyBudget::of(4 * UNIT_BYTES);
        // None of these requests declares its length.
        let read = |bytes| room.read(Request::new(Body::from(vec![b'x'; bytes])), 3 * UNIT_BYTES);
        let first = read(1).await.unwrap();
        let second = read(UNIT_BYTES + 1).await.unwrap();
        assert_eq!((first.bytes.len(), second.bytes.len()), (1, UNIT_BYTES + 1));
        assert!(read(UNIT_BYTES + 1).await.unwrap_err().text().contains("over_budget"));
        let beside = |units: usize| room.reserve_extra(&first, units * UNIT_BYTES).unwrap_err().text();
        assert!(beside(3).contains("over_budget"), "others hold it now");
        assert!(beside(4).contains("message_too_large"), "there is never as much");
        drop(second);
        let mut packed = Vec::new();
        Codec::Gzip.compress(&[b'x'; 3 * UNIT_BYTES], &mut packed);
        let mut request = Request::new(Body::from(packed));
        request.headers_mut().insert(CONTENT_ENCODING, "gzip".parse().unwrap());
        let refused = room.read(request, 3 * UNIT_BYTES).await.unwrap_err();
        assert!(refused.text().contains("over_budget"), "it takes room for all that it holds");
        assert!(read(UNIT_BYTES + 1).await.is_ok());
        assert!(read(3 * UNIT_BYTES + 1).await.unwrap_err().text().contains("larger than"));
    }
}
