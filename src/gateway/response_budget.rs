//! The memory budget for responses that clients have not read yet. All slow readers of large responses share it, on every route.

use std::sync::Arc;

use axum::body::{Body, HttpBody, to_bytes};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::problem::Problem;

/// Responses up to this size are not charged, because the number of connections bounds them.
pub(super) const SMALL_BYTES_MAX: usize = 64 * 1024;
/// The unit of the budget.
const UNIT_BYTES: usize = 1024;

/// The memory budget for responses, across all clients.
#[derive(Clone, Debug)]
pub(super) struct ResponseBudget {
    units: Arc<Semaphore>,
    units_max: usize,
}

/// A reservation in the budget, released on drop.
#[derive(Debug)]
pub(super) struct Reservation {
    budget: ResponseBudget,
    held: Option<OwnedSemaphorePermit>,
}

/// Text that holds its reservation until the client has read it.
struct ReservedText {
    text: Bytes,
    _reservation: Reservation,
}

impl ResponseBudget {
    /// Creates a budget of `bytes`.
    pub(super) fn of(bytes: usize) -> Self {
        let units_max = bytes / UNIT_BYTES;
        Self { units: Arc::new(Semaphore::new(units_max)), units_max }
    }

    /// Returns an empty reservation.
    pub(super) fn reserve(&self) -> Reservation {
        Reservation { budget: self.clone(), held: None }
    }

    /// Charges `text` to the budget until it is dropped.
    ///
    /// # Errors
    /// Returns an error if the budget is exhausted.
    pub(super) fn hold(&self, text: Bytes) -> Result<Bytes, Problem> {
        if text.len() <= SMALL_BYTES_MAX {
            return Ok(text);
        }
        let mut reservation = self.reserve();
        reservation.extend(text.len())?;
        Ok(Bytes::from_owner(ReservedText { text, _reservation: reservation }))
    }

    /// Charges a whole response to the budget, or returns a problem instead. Streams pass through, because their events are charged
    /// individually.
    pub(super) async fn charge_response(&self, response: Response) -> Response {
        let length = response.body().size_hint().exact();
        if length.is_none_or(|length| length <= SMALL_BYTES_MAX as u64) {
            return response;
        }
        let (head, body) = response.into_parts();
        let text = to_bytes(body, usize::MAX).await.map_err(|_| Problem::bug());
        match text.and_then(|text| self.hold(text)) {
            Ok(text) => Response::from_parts(head, Body::from(text)),
            Err(problem) => problem.into_response(),
        }
    }
}

impl Reservation {
    /// Grows the reservation to `bytes`, unless that is too small to be charged.
    ///
    /// # Errors
    /// Returns an error if the budget is exhausted or could never hold this much.
    pub(super) fn extend(&mut self, bytes: usize) -> Result<(), Problem> {
        if bytes <= SMALL_BYTES_MAX {
            return Ok(());
        }
        let units = bytes.div_ceil(UNIT_BYTES);
        if units > self.budget.units_max {
            // This can happen with a highly compressed record.
            let detail = format!(
                "the answer would have {bytes} bytes, too many for HTTP: use the command line or a Kafka client"
            );
            return Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "message_too_large", detail));
        }
        let held = self.held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let more = u32::try_from(units.saturating_sub(held)).unwrap_or(u32::MAX);
        let more = Arc::clone(&self.budget.units).try_acquire_many_owned(more).map_err(|_| {
            Problem::unavailable("answers that their clients have not taken yet hold all the memory for them")
        })?;
        match &mut self.held {
            Some(held) => held.merge(more),
            None => self.held = Some(more),
        }
        Ok(())
    }
}

impl AsRef<[u8]> for ReservedText {
    fn as_ref(&self) -> &[u8] {
        &self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_grows_until_others_hold_the_room() {
        let budget = ResponseBudget::of(4 * SMALL_BYTES_MAX);
        let (mut one, mut other) = (budget.reserve(), budget.reserve());
        assert!(one.extend(2 * SMALL_BYTES_MAX).is_ok() && one.extend(4 * SMALL_BYTES_MAX).is_ok());
        assert!(other.extend(SMALL_BYTES_MAX).is_ok() && other.extend(SMALL_BYTES_MAX + 1).is_err());
        let passes = |bytes| budget.reserve().extend(bytes).unwrap_err().is_transient();
        assert!(passes(4 * SMALL_BYTES_MAX) && !passes(4 * SMALL_BYTES_MAX + 1));
        drop(one);
        assert!(other.extend(4 * SMALL_BYTES_MAX).is_ok());
    }

    #[tokio::test]
    async fn a_large_answer_has_its_place_until_it_is_taken() {
        let budget = ResponseBudget::of(3 * SMALL_BYTES_MAX);
        let response = |bytes| budget.charge_response(vec![b'x'; bytes].into_response());
        let first = response(2 * SMALL_BYTES_MAX).await;
        assert_eq!(first.body().size_hint().exact(), Some(2 * SMALL_BYTES_MAX as u64));
        assert_eq!(response(2 * SMALL_BYTES_MAX).await.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(response(SMALL_BYTES_MAX).await.status(), StatusCode::OK);
        let text = to_bytes(first.into_body(), usize::MAX).await.unwrap();
        assert_eq!(response(2 * SMALL_BYTES_MAX).await.status(), StatusCode::SERVICE_UNAVAILABLE);
        drop(text);
        assert_eq!(response(2 * SMALL_BYTES_MAX).await.status(), StatusCode::OK);
    }
}
