//! Caches metrics data that depends on other nodes. It is refreshed in the background, and scrapes share it and wait for it only until a
//! deadline.

use core::mem::replace;
use std::sync::Arc;
use std::time::Duration;

use ringmain_client::ClientError;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::traffic::now;

/// How long a stale value is served if no newer one is available: two scrapes a minute apart.
const STALE_MAX: Duration = Duration::from_secs(2 * 60);

/// The most recently fetched value.
#[derive(Debug)]
pub(super) struct Latest<T>(watch::Sender<State<T>>);

#[derive(Debug)]
struct State<T> {
    /// Whether a refresh is in progress.
    is_refreshing: bool,
    found: Option<(Instant, Arc<T>)>,
}

/// Marks the end of a refresh when dropped, even on a panic.
struct RefreshGuard<T>(watch::Sender<State<T>>);

impl<T> Drop for RefreshGuard<T> {
    fn drop(&mut self) {
        self.0.send_modify(|state| state.is_refreshing = false);
    }
}

impl<T> Default for Latest<T> {
    fn default() -> Self {
        Self(watch::Sender::new(State { is_refreshing: false, found: None }))
    }
}

impl<T: Send + Sync + 'static> Latest<T> {
    /// Returns the result of `refresh`, or the previous value if it fails or does not finish by `until`. Concurrent callers share one refresh.
    pub(super) async fn get(
        &self,
        until: Instant,
        refresh: impl Future<Output = Result<T, ClientError>> + Send + 'static,
    ) -> Option<Arc<T>> {
        if self.0.send_if_modified(|state| !replace(&mut state.is_refreshing, true)) {
            let guard = RefreshGuard(self.0.clone());
            tokio::spawn(async move {
                match refresh.await {
                    Ok(found) => {
                        let found = (now(), Arc::new(found));
                        guard.0.send_modify(|state| state.found = Some(found));
                    }
                    Err(error) => tracing::debug!(%error, "metrics report previously fetched values"),
                }
            });
        }
        // If the refresh takes longer, the next scrape gets its result.
        drop(timeout_at(until, self.0.subscribe().wait_for(|state| !state.is_refreshing)).await);
        let (at, found) = self.0.borrow().found.clone()?;
        (now() - at <= STALE_MAX).then_some(found)
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn nobody_waits_for_a_node_that_does_not_answer_and_all_get_what_it_says_later() {
        let latest = Latest::default();
        let patient = now() + Duration::from_secs(60);
        let (response, responded) = oneshot::channel();
        let refresh = async move { responded.await.map_err(|_| ClientError::Closed) };
        assert_eq!(latest.get(now(), refresh).await, None);
        assert_eq!(latest.get(now(), async { Ok(7) }).await, None, "it is asked once");
        response.send(1).unwrap();
        assert_eq!(latest.get(patient, async { Ok(7) }).await, Some(Arc::new(1)));
        assert_eq!(latest.get(patient, async { Err(ClientError::Closed) }).await, Some(Arc::new(1)));
        assert_eq!(latest.get(patient, async { Ok(2) }).await, Some(Arc::new(2)));
    }
}
