//! Per-caller connections to the broker. Each request is forwarded with its sender's identity; the gateway adds no rights of its own.

use core::convert::Infallible;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use ringmain_access::gateway_auth::ImpersonationAuth;
use ringmain_access::tokens::{Identity, encode_roles};
use ringmain_client::{Security, Tls};
use ringmain_wire::ids::TimestampMs;
use ringmain_wire::native::impersonation::{Hidden, ImpersonateRequest, ImpersonatedCaller};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::broker::Broker;
use super::clock::now_ms;
use super::connections::ConnectionOwner;
use super::messages::{DedicatedConnections, Producers};
use super::problem::Problem;
use super::traffic::now;

/// Maximum number of idle callers whose connections are kept. Active callers are bounded by the number of requests.
const IDLE_MAX: usize = 64;
/// How long an idle caller is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How often idle callers are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The identity of a request's sender.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallerIdentity {
    /// The authenticated user.
    pub(super) user: Option<Arc<str>>,
    /// Identifies the password used; `None` with a certificate or a token. The shards reject the caller once the password has changed.
    pub(super) password_stamp: Option<Vec<u8>>,
    /// What the caller's token says, if it has used one.
    pub(super) token: Option<Identity>,
    pub(super) address: IpAddr,
    /// The number of the console session, whose requests end with it.
    pub(super) session: Option<u64>,
}

impl CallerIdentity {
    pub(super) const fn anonymous(address: IpAddr) -> Self {
        Self { user: None, password_stamp: None, token: None, address, session: None }
    }

    pub(super) fn of_password(user: Arc<str>, stamp: Hidden, address: IpAddr) -> Self {
        Self { user: Some(user), password_stamp: Some(stamp.0), token: None, address, session: None }
    }

    pub(super) fn of_token(identity: Identity, address: IpAddr) -> Self {
        Self {
            user: Some(Arc::clone(&identity.user)),
            password_stamp: None,
            token: Some(identity),
            address,
            session: None,
        }
    }
}

/// A caller with its own connections to the broker, which authorizes its requests.
#[derive(Debug)]
pub(super) struct Caller {
    pub(super) user: Option<Arc<str>>,
    pub(super) party: ConnectionOwner,
    pub(super) broker: Broker,
    /// Separate connections for requests that the node serves locally. Responses arrive in request order, and requests that involve other
    /// nodes take longer.
    pub(super) here: Broker,
    /// For the schema registry. The second is for ids, which must not wait behind changes.
    pub(super) registry: [Broker; 2],
    pub(super) producers: Producers,
    pub(super) dedicated: DedicatedConnections,
    is_rejected: watch::Sender<bool>,
    /// When its token expires.
    expires: Option<Instant>,
}

/// The address and credentials for connecting to the shards.
#[derive(Debug)]
pub(super) struct ShardConnector {
    pub(super) native: SocketAddr,
    /// Set if the shards require TLS.
    pub(super) tls: Option<Tls>,
    pub(super) impersonation: ImpersonationAuth,
}

impl ShardConnector {
    /// Creates the caller for the node's own health checks and journals. It never executes a client's request.
    pub(super) fn open_for_node(&self) -> Caller {
        self.open(None, &CallerIdentity::anonymous(Ipv4Addr::LOCALHOST.into()))
    }

    fn open_for(&self, who: &CallerIdentity) -> Caller {
        let caller = ImpersonatedCaller {
            address: octets(who.address),
            user: who.user.as_deref().map(str::to_owned),
            has_certificate: who.user.is_some() && who.password_stamp.is_none(),
        };
        self.open(Some(caller), who)
    }

    fn open(
        &self,
        caller: Option<ImpersonatedCaller>,
        CallerIdentity { user, password_stamp, token, address, .. }: &CallerIdentity,
    ) -> Caller {
        let is_rejected = watch::Sender::new(false);
        let roles = token.as_ref().map(|token| encode_roles(&token.roles).into_bytes());
        let stamp = password_stamp.as_deref().or(roles.as_deref());
        let request = ImpersonateRequest { secret: Hidden(self.impersonation.proof(stamp)), caller };
        let security = self.tls.clone().map(Security::from).unwrap_or_default();
        let security = security.speaking_for(request, is_rejected.clone());
        Caller {
            user: user.clone(),
            party: ConnectionOwner::of(user.as_ref(), *address),
            broker: Broker::at(self.native, security.clone()),
            registry: [(); 2].map(|()| Broker::at(self.native, security.clone())),
            here: Broker::at(self.native, security),
            producers: Producers::default(),
            dedicated: DedicatedConnections::default(),
            is_rejected,
            expires: token.as_ref().map(|token| now() + token.lifetime(TimestampMs(now_ms()))),
        }
    }
}

impl Caller {
    /// Returns whether the caller has authenticated with a token.
    pub(super) const fn has_token(&self) -> bool {
        self.expires.is_some()
    }

    /// Returns whether the broker has rejected this caller, or its token has expired.
    pub(super) fn is_rejected(&self) -> bool {
        *self.is_rejected.borrow() || self.expires.is_some_and(|expires| expires <= now())
    }

    /// Waits until the broker rejects this caller, or its token expires.
    pub(super) async fn rejected(&self) {
        // Cannot fail: `self` holds the sender.
        let rejected =
            async { drop(self.is_rejected.subscribe().wait_for(|is_rejected| *is_rejected).await) };
        match self.expires {
            Some(expires) => timeout_at(expires, rejected).await.unwrap_or_default(),
            None => rejected.await,
        }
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
    shard_connector: ShardConnector,
    known: Mutex<BTreeMap<CallerIdentity, CachedCaller>>,
}

#[derive(Debug)]
struct CachedCaller {
    caller: Arc<Caller>,
    used: Instant,
}

impl CachedCaller {
    fn is_idle(&self) -> bool {
        Arc::strong_count(&self.caller) == 1
    }
}

impl Callers {
    pub(super) fn new(connector: ShardConnector) -> Self {
        Self { shard_connector: connector, known: Mutex::default() }
    }

    /// Returns the caller for an identity, creating it if needed.
    pub(super) fn find(&self, who: CallerIdentity) -> Arc<Caller> {
        let mut known = self.lock();
        if let Some(found) = known.get_mut(&who).filter(|found| !found.caller.is_rejected()) {
            found.used = now();
            return Arc::clone(&found.caller);
        }
        let caller = Arc::new(self.shard_connector.open_for(&who));
        known.insert(who, CachedCaller { caller: Arc::clone(&caller), used: now() });
        let idle = known.iter().filter(|(_, known)| known.is_idle());
        if idle.clone().count() > IDLE_MAX
            && let Some(oldest) = idle.min_by_key(|(_, known)| known.used).map(|(who, _)| who.clone())
        {
            known.remove(&oldest);
        }
        caller
    }

    /// Ends the requests and streams of a console session.
    pub(super) fn reject_session(&self, number: u64) {
        for (_, known) in self.lock().iter().filter(|(who, _)| who.session == Some(number)) {
            known.caller.is_rejected.send_replace(true);
        }
    }

    /// Periodically closes the connections of idle callers. Never returns.
    pub(super) async fn close_idle(&self) -> Infallible {
        loop {
            sleep(POLL_INTERVAL).await;
            self.remove_idle(now());
        }
    }

    fn remove_idle(&self, now: Instant) {
        let mut all = self.lock();
        all.retain(|_, known| !known.is_idle() || now < known.used + IDLE_TIMEOUT);
        all.values().for_each(|known| known.caller.dedicated.close_idle(now));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<CallerIdentity, CachedCaller>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Extracts the caller of a request.
#[derive(Clone, Debug)]
pub(super) struct RequestCaller(pub(super) Arc<Caller>);

impl<S: Sync> FromRequestParts<S> for RequestCaller {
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
        Callers::new(ShardConnector { native, tls: None, impersonation: ImpersonationAuth::new([7; 32]) })
    }

    fn who(user: Option<&str>, number: u32) -> CallerIdentity {
        CallerIdentity {
            user: user.map(Arc::from),
            token: None,
            session: None,
            password_stamp: None,
            address: Ipv4Addr::from(number).into(),
        }
    }

    #[test]
    fn each_user_at_each_address_has_connections_of_his_own() {
        let callers = callers();
        let ann = callers.find(who(Some("ann"), 1));
        assert!(Arc::ptr_eq(&ann, &callers.find(who(Some("ann"), 1))));
        for other in [who(Some("ann"), 2), who(Some("bob"), 1), who(None, 1)] {
            assert!(!Arc::ptr_eq(&ann, &callers.find(other)));
        }
        ann.is_rejected.send_replace(true);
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
        callers.remove_idle(now());
        assert_eq!(callers.lock().len(), 2);
        callers.remove_idle(now() + IDLE_TIMEOUT);
        assert_eq!(callers.lock().keys().collect::<Vec<_>>(), [&who(None, 1)]);
        drop(waiting);
    }
}
