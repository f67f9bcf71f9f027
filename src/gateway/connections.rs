//! Decides which HTTP connection is closed when there are too many, so that silent and slow clients cannot keep others out.
//!
//! A connection is *admitted* with its first request that passes the login; probes and the console's files need no admission. Admitted
//! connections have a limit, and [`SPARE_CONNECTIONS`] more are accepted. So a new connection always finds one to replace that is not admitted, and
//! connections without a login never displace those with one.

use core::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ringmain_access::throttle::network_of;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::problem::Problem;

/// Connections that are accepted beyond the limit of admitted ones.
pub(super) const SPARE_CONNECTIONS: usize = 16;
/// A request that has run for this long is slow.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// The owner against which connections and event streams are counted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ConnectionOwner {
    User(Arc<str>),
    Address(IpAddr),
}

impl ConnectionOwner {
    /// Returns the user, or the address for a client without one.
    pub(super) fn of(user: Option<&Arc<str>>, address: IpAddr) -> Self {
        user.map_or_else(|| Self::Address(network_of(address)), |user| Self::User(Arc::clone(user)))
    }
}

/// All open connections.
#[derive(Debug)]
pub(super) struct Connections {
    admitted_max: usize,
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    /// Keyed by an increasing connection number.
    entries: BTreeMap<u64, Entry>,
    opened: u64,
}

#[derive(Debug)]
struct Entry {
    party: ConnectionOwner,
    is_admitted: bool,
    activity: Activity,
    /// When the activity began.
    since: Instant,
    /// Dropping this closes the connection.
    _keep_open: oneshot::Sender<()>,
}

#[derive(Debug)]
enum Activity {
    /// Before a request, after it, or closing.
    Idle,
    /// The head of a request has arrived, and its login is being checked.
    LoggingIn(Request),
    Serving(Request),
    Streaming,
}

/// The facts that decide whether a running request may be interrupted.
#[derive(Clone, Debug)]
pub(super) struct Request {
    /// Whether the request's method is read-only.
    pub(super) is_safe: bool,
    /// Whether the whole body has been read.
    pub(super) is_whole: Arc<AtomicBool>,
}

/// One connection's entry in the table, until this is dropped.
#[derive(Debug)]
pub(super) struct Connection {
    connections: Arc<Connections>,
    number: u64,
    /// The digest of the name and password that the connection last authenticated with.
    pub(super) last_login: Mutex<Option<Vec<u8>>>,
}

impl Connections {
    pub(super) fn new(admitted_max: usize) -> Arc<Self> {
        Arc::new(Self { admitted_max, table: Mutex::default() })
    }

    /// Registers a new connection, evicting another if the table is full. The receiver completes when this connection is evicted in turn.
    pub(super) fn open(
        self: &Arc<Self>,
        now: Instant,
        address: IpAddr,
    ) -> (Connection, oneshot::Receiver<()>) {
        let mut table = self.lock();
        if table.entries.len() >= self.admitted_max + SPARE_CONNECTIONS {
            table.evict_unadmitted();
        }
        let (keep_open, evicted) = oneshot::channel();
        table.opened += 1;
        let (number, party) = (table.opened, ConnectionOwner::of(None, address));
        let entry =
            Entry { party, is_admitted: false, activity: Activity::Idle, since: now, _keep_open: keep_open };
        table.entries.insert(number, entry);
        (Connection { connections: Arc::clone(self), number, last_login: Mutex::default() }, evicted)
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    /// Closes the oldest connection that is not admitted, of the address that has most of them.
    fn evict_unadmitted(&mut self) {
        let counts = self.count_by_owner(false);
        let candidates = self.entries.iter().filter(|(_, entry)| !entry.is_admitted);
        let victim = candidates.max_by_key(|&(&number, entry)| (counts[&entry.party], Reverse(number)));
        let (&number, _) = victim.expect("the table has room for more than the admitted connections");
        self.entries.remove(&number);
    }

    /// Closes an admitted connection in favour of `party`: an idle one if possible, and one of the party that has most. Returns false if
    /// none can be closed.
    fn evict_admitted(&mut self, now: Instant, party: &ConnectionOwner) -> bool {
        let counts = self.count_by_owner(true);
        let own = counts.get(party).copied().unwrap_or_default();
        let may_close = |entry: &Entry| {
            let has_more = counts[&entry.party] > own + 1;
            match &entry.activity {
                Activity::Idle => true,
                // The client could not know whether the change was made.
                Activity::Serving(request)
                    if !request.is_safe && request.is_whole.load(Ordering::Relaxed) =>
                {
                    false
                }
                Activity::LoggingIn(_) | Activity::Serving(_) => has_more || now - entry.since >= SLOW_AFTER,
                Activity::Streaming => has_more,
            }
        };
        let candidates = self.entries.iter().filter(|(_, entry)| entry.is_admitted && may_close(entry));
        let victim = candidates.max_by_key(|(_, Entry { activity, party, since, .. })| {
            let (is_idle, is_stream) =
                (matches!(activity, Activity::Idle), matches!(activity, Activity::Streaming));
            (is_idle, counts[party], !is_stream, Reverse(*since))
        });
        victim.map(|(&number, _)| number).is_some_and(|number| self.entries.remove(&number).is_some())
    }

    fn count_by_owner(&self, is_admitted: bool) -> BTreeMap<&ConnectionOwner, usize> {
        let mut counts = BTreeMap::new();
        for entry in self.entries.values().filter(|entry| entry.is_admitted == is_admitted) {
            *counts.entry(&entry.party).or_default() += 1;
        }
        counts
    }
}

impl Connection {
    /// Records that the head of a request has arrived.
    pub(super) fn begin_request(&self, now: Instant, request: Request) {
        self.set(now, Activity::LoggingIn(request));
    }

    /// Admits the connection for `party`, after its request has passed authentication.
    ///
    /// # Errors
    /// Returns an error if the limit is reached and no other connection can be closed.
    pub(super) fn admit(&self, now: Instant, party: ConnectionOwner) -> Result<(), Problem> {
        let full = || Problem::unavailable("all HTTP connections of this node are busy; try again");
        let mut table = self.connections.lock();
        if !table.entries.get(&self.number).ok_or_else(full)?.is_admitted {
            let admitted = table.entries.values().filter(|entry| entry.is_admitted).count();
            if admitted >= self.connections.admitted_max && !table.evict_admitted(now, &party) {
                return Err(full());
            }
        }
        let entry = table.entries.get_mut(&self.number).ok_or_else(full)?;
        (entry.party, entry.is_admitted) = (party, true);
        if let Activity::LoggingIn(request) = &entry.activity {
            entry.activity = Activity::Serving(request.clone());
        }
        Ok(())
    }

    /// Records that the response is ready, or has begun if it is a stream.
    pub(super) fn end_request(&self, now: Instant, is_stream: bool) {
        self.set(now, if is_stream { Activity::Streaming } else { Activity::Idle });
    }

    fn set(&self, now: Instant, activity: Activity) {
        if let Some(entry) = self.connections.lock().entries.get_mut(&self.number) {
            (entry.activity, entry.since) = (activity, now);
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.connections.lock().entries.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;
    use crate::traffic::now;

    const ADMITTED_MAX: usize = 4;

    struct Client(Connection, oneshot::Receiver<()>);

    impl Client {
        fn connect(connections: &Arc<Connections>, now: Instant, host: u8) -> Self {
            let (connection, evicted) = connections.open(now, IpAddr::from([127, 0, 0, host]));
            Self(connection, evicted)
        }

        /// Connects and starts a POST request. Returns `None` if the request is not admitted.
        fn post(connections: &Arc<Connections>, now: Instant, user: &str, is_whole: bool) -> Option<Self> {
            let client = Self::connect(connections, now, 1);
            client.0.begin_request(now, Request { is_safe: false, is_whole: Arc::new(is_whole.into()) });
            client.0.admit(now, ConnectionOwner::User(user.into())).ok().map(|()| client)
        }

        fn is_open(&mut self) -> bool {
            self.1.try_recv() == Err(TryRecvError::Empty)
        }
    }

    #[test]
    fn silent_connections_displace_only_each_other_and_those_of_their_own_address_first() {
        let (connections, now) = (Connections::new(ADMITTED_MAX), now());
        let mut user = Client::post(&connections, now, "ann", true).unwrap();
        user.0.end_request(now, false);
        let mut probe = Client::connect(&connections, now, 2);
        let mut silent: Vec<_> = (0..100).map(|_| Client::connect(&connections, now, 1)).collect();
        assert!(user.is_open() && probe.is_open());
        let open: Vec<bool> = silent.iter_mut().map(Client::is_open).collect();
        assert_eq!(
            open.iter().position(|&is_open| is_open),
            Some(100 + 2 - ADMITTED_MAX - SPARE_CONNECTIONS)
        );
        assert!(open.is_sorted());
    }

    #[test]
    fn idle_connections_go_first_and_then_slow_uploads_of_the_user_with_most() {
        let (connections, now) = (Connections::new(ADMITTED_MAX), now());
        let post = |now, user| Client::post(&connections, now, user, false);
        let mut clients = ["eve", "eve", "eve", "ann"].map(|user| post(now, user).unwrap());
        clients[3].0.end_request(now, false);
        let mut bob = post(now, "bob").unwrap();
        assert_eq!(clients.each_mut().map(Client::is_open), [true, true, true, false]);
        assert!(post(now, "eve").is_none(), "nothing is slow yet, and nobody has more");
        let _ann = post(now, "ann").unwrap();
        let _eve = post(now + SLOW_AFTER, "eve").unwrap();
        assert_eq!(clients.iter_mut().map(Client::is_open).filter(|&is_open| is_open).count(), 1);
        assert!(bob.is_open());
    }

    #[test]
    fn a_change_that_has_arrived_whole_is_never_interrupted() {
        let (connections, now) = (Connections::new(ADMITTED_MAX), now());
        let mut clients = [(); ADMITTED_MAX].map(|()| Client::post(&connections, now, "eve", true).unwrap());
        assert!(Client::post(&connections, now + SLOW_AFTER, "ann", true).is_none());
        assert!(clients.iter_mut().all(Client::is_open));
        drop(clients);
        assert!(Client::post(&connections, now, "ann", true).is_some());
    }
}
