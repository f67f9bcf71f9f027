//! Per-caller connections to the broker. Each request is forwarded with its sender's identity; the gateway adds no rights of its own.

use core::convert::Infallible;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use ringmain_access::gateway_auth::ImpersonationAuth;
use ringmain_client::{Security, Tls};
use ringmain_wire::native::vouching::{Hidden, VouchRequest, VouchedCaller};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::broker::Broker;
use super::connections::Party;
use super::messages::{DedicatedConnections, Producers};
use super::problem::Problem;
use super::traffic::now;

/// Maximum number of idle callers whose connections are kept. Active callers are bounded by the number of requests.
const IDLE_MAX: usize = 64;
/// How long an idle caller is kept.
const IDLE_FOR: Duration = Duration::from_secs(60);
/// How often idle callers are checked.
const POLLED_EVERY: Duration = Duration::from_secs(10);

/// The identity of a request's sender.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Who {
    /// The authenticated user.
    pub(super) user: Option<Arc<str>>,
    /// Identifies the password used; `None` with a certificate. The shards reject the caller once the password has changed.
    pub(super) password_stamp: Option<Vec<u8>>,
    pub(super) address: IpAddr,
}

/// A caller with its own connections to the broker, which authorizes its requests.
#[derive(Debug)]
pub(super) struct Caller {
    pub(super) user: Option<Arc<str>>,
    pub(super) party: Party,
    pub(super) broker: Broker,
    /// Separate connections for requests that the node serves locally. Responses arrive in request order, and requests that involve other
    /// nodes take longer.
    pub(super) here: Broker,
    pub(super) producers: Producers,
    pub(super) ways: DedicatedConnections,
    is_turned_away: watch::Sender<bool>,
}

/// The address and credentials for connecting to the shards.
#[derive(Debug)]
pub(super) struct ShardConnector {
    pub(super) native: SocketAddr,
    /// Set if the shards require TLS.
    pub(super) tls: Option<Tls>,
    pub(super) voucher: ImpersonationAuth,
}

impl ShardConnector {
    /// Creates the caller for the node's own health checks and journals. It never executes a client's request.
    pub(super) fn open_for_node(&self) -> Caller {
        self.open(None, &Who { user: None, password_stamp: None, address: Ipv4Addr::LOCALHOST.into() })
    }

    fn open_for(&self, who: &Who) -> Caller {
        let caller = VouchedCaller {
            address: octets(who.address),
            user: who.user.as_deref().map(str::to_owned),
            has_certificate: who.user.is_some() && who.password_stamp.is_none(),
        };
        self.open(Some(caller), who)
    }

    fn open(&self, caller: Option<VouchedCaller>, Who { user, password_stamp, address }: &Who) -> Caller {
        let is_turned_away = watch::Sender::new(false);
        let request = VouchRequest { secret: Hidden(self.voucher.proof(password_stamp.as_deref())), caller };
        let security = self.tls.clone().map(Security::from).unwrap_or_default();
        let security = security.speaking_for(request, is_turned_away.clone());
        Caller {
            user: user.clone(),
            party: Party::of(user.as_ref(), *address),
            broker: Broker::at(self.native, security.clone()),
            here: Broker::at(self.native, security),
            producers: Producers::default(),
            ways: DedicatedConnections::default(),
            is_turned_away,
        }
    }
}

impl Caller {
    /// Returns whether the broker has rejected this caller.
    pub(super) fn is_turned_away(&self) -> bool {
        *self.is_turned_away.borrow()
    }

    /// Waits until the broker rejects this caller.
    pub(super) async fn turned_away(&self) {
        // Cannot fail: `self` holds the sender.
        drop(self.is_turned_away.subscribe().wait_for(|is_turned_away| *is_turned_away).await);
    }
}

/// Returns an address as IPv6 octets.
pub(super) fn octets(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
        IpAddr::V6(address) => address.octets(),
    }
}

/// All current and recent callers.
#[derive(Debug)]
pub(super) struct Callers {
    door: ShardConnector,
    known: Mutex<BTreeMap<Who, Known>>,
}

#[derive(Debug)]
struct Known {
    caller: Arc<Caller>,
    used: Instant,
}

impl Known {
    fn is_idle(&self) -> bool {
        Arc::strong_count(&self.caller) == 1
    }
}

impl Callers {
    pub(super) fn new(connector: ShardConnector) -> Self {
        Self { door: connector, known: Mutex::default() }
    }

    /// Returns the caller for an identity, creating it if needed.
    pub(super) fn find(&self, who: Who) -> Arc<Caller> {
        let mut known = self.lock();
        if let Some(found) = known.get_mut(&who).filter(|found| !found.caller.is_turned_away()) {
            found.used = now();
            return Arc::clone(&found.caller);
        }
        let caller = Arc::new(self.door.open_for(&who));
        known.insert(who, Known { caller: Arc::clone(&caller), used: now() });
        let idle = known.iter().filter(|(_, known)| known.is_idle());
        if idle.clone().count() > IDLE_MAX
            && let Some(oldest) = idle.min_by_key(|(_, known)| known.used).map(|(who, _)| who.clone())
        {
            known.remove(&oldest);
        }
        caller
    }

    /// Periodically closes the connections of idle callers. Never returns.
    pub(super) async fn close_idle(&self) -> Infallible {
        loop {
            sleep(POLLED_EVERY).await;
            self.forget_idle(now());
        }
    }

    fn forget_idle(&self, now: Instant) {
        let mut all = self.lock();
        all.retain(|_, known| !known.is_idle() || now < known.used + IDLE_FOR);
        all.values().for_each(|known| known.caller.ways.close_idle(now));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Who, Known>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Extracts the caller of a request.
#[derive(Clone, Debug)]
pub(super) struct By(pub(super) Arc<Caller>);

impl<S: Sync> FromRequestParts<S> for By {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        parts.extensions.get().cloned().ok_or_else(Problem::bug)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn callers() -> Callers {
        let native = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        Callers::new(ShardConnector { native, tls: None, voucher: ImpersonationAuth::new([7; 32]) })
    }

    fn who(user: Option<&str>, number: u32) -> Who {
        Who { user: user.map(Arc::from), password_stamp: None, address: Ipv4Addr::from(number).into() }
    }

    #[test]
    fn each_user_at_each_address_has_connections_of_his_own() {
        let callers = callers();
        let ann = callers.find(who(Some("ann"), 1));
        assert!(Arc::ptr_eq(&ann, &callers.find(who(Some("ann"), 1))));
        for other in [who(Some("ann"), 2), who(Some("bob"), 1), who(None, 1)] {
            assert!(!Arc::ptr_eq(&ann, &callers.find(other)));
        }
        ann.is_turned_away.send_replace(true);
        assert!(!Arc::ptr_eq(&ann, &callers.find(who(Some("ann"), 1))), "somebody may have made him anew");
    }

    #[test]
    fn few_are_kept_who_send_nothing_and_all_who_wait_for_an_answer() {
        let callers = callers();
        let waiting: Vec<_> = (0..100).map(|number| callers.find(who(None, number))).collect();
        for number in 1_000..2_000 {
            callers.find(who(None, number));
        }
        let known = callers.lock();
        assert!(waiting.iter().all(|one| known.values().any(|known| Arc::ptr_eq(one, &known.caller))));
        assert!(known.len() <= waiting.len() + IDLE_MAX + 1, "{}", known.len());
        assert!(known.contains_key(&who(None, 1_999)) && !known.contains_key(&who(None, 1_000)));
    }

    #[test]
    fn connections_are_closed_when_nobody_has_asked_for_a_while() {
        let callers = callers();
        let waiting = callers.find(who(None, 1));
        callers.find(who(None, 2));
        callers.forget_idle(now());
        assert_eq!(callers.lock().len(), 2);
        callers.forget_idle(now() + IDLE_FOR);
        assert_eq!(callers.lock().keys().collect::<Vec<_>>(), [&who(None, 1)]);
        drop(waiting);
    }
}
