//! Provides a client's metrics on demand or periodically.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::MissedTickBehavior;

use super::{Client, Phase};
use crate::core::ClientMetrics;
use crate::error::ClientError;

impl Client {
    /// Returns a snapshot of the client's counters and gauges.
    pub fn metrics(&self) -> ClientMetrics {
        self.shared().lock().core.metrics()
    }

    /// Returns why the broker refuses the client's new connections, such as an expired token. The client keeps trying, and its requests wait.
    pub fn login_refusal(&self) -> Option<ClientError> {
        self.shared().lock().core.login_refusal()
    }

    /// Calls `report` with the metrics now, then once every `period`, until the client ends. It runs on a task of the
    /// runtime and must not block.
    ///
    /// # Panics
    /// When `period` is zero.
    pub fn report_metrics(&self, period: Duration, mut report: impl FnMut(&ClientMetrics) + Send + 'static) {
        // Does not keep the client alive.
        let shared = Arc::downgrade(self.shared());
        let mut due = tokio::time::interval(period);
        due.set_missed_tick_behavior(MissedTickBehavior::Delay);
        tokio::spawn(async move {
            loop {
                due.tick().await;
                let Some(shared) = shared.upgrade() else { return };
                let metrics = {
                    let state = shared.lock();
                    if matches!(state.phase, Phase::Closed) {
                        return;
                    }
                    state.core.metrics()
                };
                report(&metrics);
            }
        });
    }
}
