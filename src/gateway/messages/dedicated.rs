//! Gives a caller's busiest topics dedicated connections. A shard throttles by pausing reads on a connection, and behind a proxy all
//! clients are one caller, so all their requests would otherwise wait for one hot partition.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ringmain_client::{Client, ClientError, Topic};
use ringmain_wire::work::work_of;
use tokio::time::Instant;

use super::producers::Producers;
use crate::broker::Broker;

/// The work per second that makes a topic busy. It is far below what makes a partition hot, since other callers may contribute to that.
const BUSY_WORK: u64 = 256 << 10;
const WINDOW: Duration = Duration::from_secs(1);
/// Maximum number of dedicated connections per caller.
const DEDICATED_CONNECTIONS_MAX: usize = 4;
/// A connection without requests for this long is closed. One whose topic has not been busy for this long can be replaced.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// A dedicated connection for the records of one topic.
#[derive(Debug)]
pub(super) struct DedicatedConnection {
    broker: Broker,
    pub(super) producers: Producers,
}

impl DedicatedConnection {
    /// Returns this connection's client, with the same topic metadata as `common` (which has `known`), so that both map a key to the same
    /// partition.
    ///
    /// # Errors
    /// Returns an error if the broker is unreachable or the topic is gone.
    pub(super) async fn client(
        &self,
        common: &Client,
        topic: &str,
        known: &Topic,
    ) -> Result<&Client, ClientError> {
        let client = self.broker.client().await?;
        let own = client.topic(topic).await?;
        if (own.id, own.partitions()) != (known.id, known.partitions()) {
            client.refreshed_topic(topic).await?;
            common.refreshed_topic(topic).await?;
        }
        Ok(client)
    }
}

/// The dedicated connections of one caller.
#[derive(Debug, Default)]
pub(crate) struct DedicatedConnections(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    open: BTreeMap<String, OpenConnection>,
    /// The work per topic in the current window, and the window's start.
    work: BTreeMap<String, u64>,
    window_start: Option<Instant>,
}

#[derive(Debug)]
struct OpenConnection {
    dedicated: Arc<DedicatedConnection>,
    used: Instant,
    last_busy: Instant,
}

impl OpenConnection {
    fn is_idle(&self) -> bool {
        Arc::strong_count(&self.dedicated) == 1
    }
}

impl DedicatedConnections {
    /// Returns the dedicated connection for a request of this size, or `None` if it should use the shared `common`.
    pub(super) fn choose(
        &self,
        now: Instant,
        topic: &str,
        bytes: usize,
        common: &Broker,
    ) -> Option<Arc<DedicatedConnection>> {
        let mut known = self.lock();
        let is_busy = known.count(now, topic, bytes) >= BUSY_WORK;
        if let Some(open) = known.open.get_mut(topic) {
            (open.used, open.last_busy) = (now, if is_busy { now } else { open.last_busy });
            return Some(Arc::clone(&open.dedicated));
        }
        if is_busy && known.open.len() >= DEDICATED_CONNECTIONS_MAX {
            known.open.retain(|_, open| !open.is_idle() || now < open.last_busy + IDLE_TIMEOUT);
        }
        if !is_busy || known.open.len() >= DEDICATED_CONNECTIONS_MAX {
            return None;
        }
        let connection = Arc::new(DedicatedConnection {
            broker: common.with_new_connections(),
            producers: Producers::default(),
        });
        known.open.insert(
            topic.to_owned(),
            OpenConnection { dedicated: Arc::clone(&connection), used: now, last_busy: now },
        );
        Some(connection)
    }

    /// Closes the connections that have been idle for a while.
    pub(crate) fn close_idle(&self, now: Instant) {
        self.lock().open.retain(|_, open| !open.is_idle() || now < open.used + IDLE_TIMEOUT);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Adds a request and returns the topic's work in the current second.
    fn count(&mut self, now: Instant, topic: &str, bytes: usize) -> u64 {
        if self.window_start.is_none_or(|since| now - since >= WINDOW) {
            self.window_start = Some(now);
            self.work.clear();
        }
        let work = self.work.entry(topic.to_owned()).or_default();
        *work += work_of(bytes);
        *work
    }
}

#[cfg(test)]
mod tests {
    use ringmain_client::Security;

    use super::*;
    use crate::traffic;

    const LARGE: usize = 1 << 20;

    fn common() -> Broker {
        Broker::at(([127, 0, 0, 1], 1).into(), Security::default())
    }

    #[test]
    fn a_spike_gets_a_way_and_keeps_it_while_it_is_slowed_down_and_a_trickle_gets_none() {
        let (ways, began) = (DedicatedConnections::default(), traffic::now());
        let choose = |ms, topic| ways.choose(began + Duration::from_millis(ms), topic, 100, &common());
        assert!((0..100).all(|request| choose(request * 100, "trickle").is_none()));
        let connection = (0..100).find_map(|_| choose(10_000, "rush")).unwrap();
        let later = choose(40_000, "rush").unwrap();
        assert!(Arc::ptr_eq(&connection, &later) && choose(40_000, "trickle").is_none());
    }

    #[test]
    fn there_are_few_and_only_those_that_nobody_uses_make_room() {
        let (ways, began) = (DedicatedConnections::default(), traffic::now());
        let choose = |later, topic: &str| ways.choose(began + later, topic, LARGE, &common());
        let mut drained: Vec<_> =
            (0..10).filter_map(|topic| choose(Duration::ZERO, &topic.to_string())).collect();
        assert_eq!(drained.len(), DEDICATED_CONNECTIONS_MAX);
        assert!(choose(IDLE_TIMEOUT, "further").is_none());
        drained.pop();
        assert!(ways.choose(began + IDLE_TIMEOUT, "3", 10, &common()).is_some(), "a trickle is left of it");
        assert!(choose(IDLE_TIMEOUT, "further").is_some());
        ways.close_idle(began + IDLE_TIMEOUT * 2);
        assert_eq!(ways.lock().open.keys().collect::<Vec<_>>(), ["0", "1", "2"]);
    }
}
