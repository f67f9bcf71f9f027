//! Topics that a caller writes much to get connections of their own. A shard pushes back by not reading a connection for a while, and
//! behind a proxy everybody is one caller: all that they ask for would wait for one hot partition.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::producers::Producers;
use crate::gateway::broker::Broker;
use crate::hot::work_of;

/// So much work within a second is much: far less than makes a partition hot, which others may help to do.
const MUCH_WORK: u64 = 256 << 10;
const COUNTED_FOR: Duration = Duration::from_secs(1);
/// Topics of one caller that have a way at a time.
const WAYS_MAX: usize = 4;
/// One that has had no request for so long is closed.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// For the records of one topic.
#[derive(Debug)]
pub(super) struct Way {
    pub(super) broker: Broker,
    pub(super) producers: Producers,
}

/// Those of one caller.
#[derive(Debug, Default)]
pub(in crate::gateway) struct Ways(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// By topic, each with the time of its last request.
    open: BTreeMap<String, (Arc<Way>, Instant)>,
    /// What other topics were written, and since when.
    work: BTreeMap<String, u64>,
    counted_since: Option<Instant>,
}

impl Ways {
    /// The way for a request of so many bytes; none if it goes with all others, through `common`.
    pub(super) fn choose(
        &self,
        now: Instant,
        topic: &str,
        bytes: usize,
        common: &Broker,
    ) -> Option<Arc<Way>> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.open.retain(|name, (way, used)| {
            name == topic || Arc::strong_count(way) > 1 || now - *used < KEPT_FOR
        });
        if let Some((way, used)) = known.open.get_mut(topic) {
            *used = now;
            return Some(Arc::clone(way));
        }
        if known.open.len() >= WAYS_MAX || known.count(now, topic, bytes) < MUCH_WORK {
            return None;
        }
        let way = Arc::new(Way { broker: common.another(), producers: Producers::default() });
        known.open.insert(topic.to_owned(), (Arc::clone(&way), now));
        Some(way)
    }
}

impl Known {
    /// Gives the topic's work in this second.
    fn count(&mut self, now: Instant, topic: &str, bytes: usize) -> u64 {
        if self.counted_since.is_none_or(|since| now - since >= COUNTED_FOR) {
            self.counted_since = Some(now);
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
    use crate::gateway::traffic;

    const LARGE: usize = 1 << 20;

    fn common() -> Broker {
        Broker::at(([127, 0, 0, 1], 1).into(), Security::default())
    }

    #[test]
    fn a_rush_gets_a_way_and_keeps_it_while_it_is_slowed_down_and_a_trickle_gets_none() {
        let (ways, began) = (Ways::default(), traffic::now());
        let choose = |ms, topic| ways.choose(began + Duration::from_millis(ms), topic, 100, &common());
        assert!((0..100).all(|request| choose(request * 100, "trickle").is_none()));
        let way = (0..100).find_map(|_| choose(10_000, "rush")).unwrap();
        let later = choose(40_000, "rush").unwrap();
        assert!(Arc::ptr_eq(&way, &later) && choose(40_000, "trickle").is_none());
    }

    #[test]
    fn there_are_few_and_only_those_that_nobody_uses_make_room() {
        let (ways, began) = (Ways::default(), traffic::now());
        let choose = |later, topic: &str| ways.choose(began + later, topic, LARGE, &common());
        let mut taken: Vec<_> =
            (0..10).filter_map(|topic| choose(Duration::ZERO, &topic.to_string())).collect();
        assert_eq!(taken.len(), WAYS_MAX);
        assert!(choose(KEPT_FOR, "further").is_none());
        taken.pop();
        assert!(choose(KEPT_FOR, "further").is_some());
    }
}
