//! Tracks pending outgoing connections: the current address, the remaining ones, and the deadlines.

use std::collections::VecDeque;
use std::net::SocketAddr;

use ringmain_wire::collections::SortedMap;

use super::tokens::OperationId;
use crate::effect::DialToken;
use crate::event::DialError;
use crate::time::Mono;

/// The destination of a connection.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// A socket address, which needs no lookup.
    Address(SocketAddr),
    /// A host name, whose addresses are each tried with this port.
    Name { host: String, port: u16 },
}

impl Target {
    /// Parses `host:port`.
    pub(super) fn parse(text: &str) -> Result<Self, DialError> {
        if let Ok(address) = text.parse() {
            return Ok(Self::Address(address));
        }
        let parts = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
        match parts {
            Some((host, port)) if !host.is_empty() && !host.contains([':', '[', ']']) => {
                Ok(Self::Name { host: host.to_owned(), port })
            }
            _ => Err(DialError::Unresolved(format!("{text:?} is not HOST:PORT"))),
        }
    }
}

/// All pending outgoing connections of a shard.
#[derive(Debug, Default)]
pub(super) struct Dials {
    under_way: SortedMap<DialToken, Dial>,
}

#[derive(Debug)]
struct Dial {
    stage: Stage,
    /// The addresses not tried yet.
    left: VecDeque<SocketAddr>,
    /// The overall deadline, regardless of remaining addresses.
    until: Mono,
    /// The most informative error so far.
    failure: Option<DialError>,
}

#[derive(Debug)]
enum Stage {
    /// The name is being resolved.
    Resolving { host: String, port: u16 },
    /// The next address can be tried.
    Ready,
    /// A connect is in flight. `until` is its deadline, or `None` once it has been cancelled.
    Connecting { operation: OperationId, until: Option<Mono> },
}

impl Dials {
    /// Adds an attempt to connect to `address`.
    pub(super) fn insert(&mut self, dial: DialToken, address: SocketAddr, until: Mono) {
        self.add(dial, Dial { stage: Stage::Ready, left: VecDeque::from([address]), until, failure: None });
    }

    /// Adds an attempt to connect to one of the addresses of `host`.
    pub(super) fn insert_named(&mut self, dial: DialToken, host: String, port: u16, until: Mono) {
        let stage = Stage::Resolving { host, port };
        self.add(dial, Dial { stage, left: VecDeque::new(), until, failure: None });
    }

    fn add(&mut self, token: DialToken, dial: Dial) {
        let before = self.under_way.insert(token, dial);
        assert!(before.is_none(), "{token:?} is under way");
    }

    /// Applies the lookup result for `host`. Returns the attempts that were waiting for it, which can now proceed or have failed.
    pub(super) fn handle_resolved(
        &mut self,
        host: &str,
        addresses: &Result<Vec<SocketAddr>, DialError>,
    ) -> Vec<DialToken> {
        let mut found = Vec::new();
        for (&token, dial) in &mut self.under_way {
            let Stage::Resolving { host: wanted, port } = &dial.stage else { continue };
            if wanted != host {
                continue;
            }
            match addresses {
                Ok(addresses) => {
                    dial.left = addresses.iter().map(|found| with_port(*found, *port)).collect();
                }
                Err(error) => dial.failure = Some(error.clone()),
            }
            dial.stage = Stage::Ready;
            found.push(token);
        }
        found
    }

    /// Returns the next address and its deadline. If there is none, removes the attempt and returns its error.
    pub(super) fn next(&mut self, token: DialToken, now: Mono) -> Result<(SocketAddr, Mono), DialError> {
        let dial = self.under_way.get_mut(&token).expect("asked for one that is under way");
        let address = if dial.until > now { dial.left.pop_front() } else { None };
        match address {
            Some(address) => {
                // Divide the remaining time, so that an unresponsive address leaves time for the others.
                let tries = u32::try_from(dial.left.len() + 1).unwrap_or(u32::MAX);
                Ok((address, now + dial.until.since(now) / tries))
            }
            None => {
                let dial = self.under_way.remove(&token).expect("looked up above");
                Err(dial.failure.unwrap_or(DialError::TimedOut))
            }
        }
    }

    /// Records the connect operation started for the address that [`next`](Self::next) returned.
    pub(super) fn handle_started(&mut self, token: DialToken, operation: OperationId, until: Mono) {
        let dial = self.under_way.get_mut(&token).expect("started for one that is under way");
        dial.stage = Stage::Connecting { operation, until: Some(until) };
    }

    /// Records that connecting to an address failed.
    pub(super) fn handle_failed(&mut self, token: DialToken, error: DialError) {
        let dial = self.under_way.get_mut(&token).expect("tried for one that is under way");
        dial.stage = Stage::Ready;
        if dial.failure.as_ref().is_none_or(|before| error_rank(&error) > error_rank(before)) {
            dial.failure = Some(error);
        }
    }

    /// Removes a completed attempt.
    pub(super) fn remove(&mut self, token: DialToken) {
        self.under_way.remove(&token);
    }

    /// Returns when [`poll_expired`](Self::poll_expired) will next return an attempt.
    #[inline]
    pub(super) fn deadline(&self) -> Option<Mono> {
        if self.under_way.is_empty() {
            None
        } else {
            self.under_way.values().filter_map(Dial::deadline).min()
        }
    }

    /// Returns the next attempt that has timed out. It has failed if its name is being resolved, and must be cancelled otherwise.
    #[inline(always)]
    pub(super) fn poll_expired(&mut self, now: Mono) -> Option<ExpiredDial> {
        self.deadline()?;
        let is_late = |dial: &Dial| dial.deadline().is_some_and(|deadline| deadline <= now);
        let (&token, dial) = self.under_way.iter_mut().find(|(_, dial)| is_late(dial))?;
        match &mut dial.stage {
            Stage::Connecting { operation, until } => {
                *until = None;
                Some(ExpiredDial::Connecting(*operation))
            }
            Stage::Resolving { host, .. } => {
                let problem = format!("the name {host} is being looked up, and no name server answers");
                self.under_way.remove(&token);
                Some(ExpiredDial::Resolving(token, DialError::Unresolved(problem)))
            }
            Stage::Ready => None,
        }
    }
}

/// An attempt that has timed out.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ExpiredDial {
    /// An address does not respond. Its operation must be cancelled.
    Connecting(OperationId),
    /// The name lookup timed out, so the attempt has failed.
    Resolving(DialToken, DialError),
}

impl Dial {
    fn deadline(&self) -> Option<Mono> {
        match self.stage {
            Stage::Resolving { .. } => Some(self.until),
            Stage::Ready => None,
            Stage::Connecting { until, .. } => until,
        }
    }
}

/// Ranks errors by how informative they are. A refusal says more than a timeout or an unreachable address.
const fn error_rank(error: &DialError) -> u8 {
    match error {
        DialError::Refused => 4,
        DialError::TimedOut => 3,
        DialError::Failed(_) => 2,
        DialError::Exhausted => 1,
        DialError::Unresolved(_) | DialError::Insecure(_) => 0,
    }
}

const fn with_port(mut address: SocketAddr, port: u16) -> SocketAddr {
    address.set_port(port);
    address
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIAL: DialToken = DialToken(3);
    const OPERATION: OperationId = OperationId { slot: 0, generation: 0 };

    fn loopback(last: u8) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, last], 7))
    }

    /// Creates a dial of a name that resolved to two addresses, with a timeout of 100 time units.
    fn resolved() -> Dials {
        let mut dials = Dials::default();
        dials.insert_named(DIAL, "peer".to_owned(), 7, Mono(100));
        assert_eq!(dials.handle_resolved("other", &Ok(vec![loopback(9)])), []);
        assert_eq!(dials.handle_resolved("peer", &Ok(vec![loopback(1), loopback(2)])), [DIAL]);
        dials
    }

    #[test]
    fn an_address_is_used_as_it_is_and_a_name_looked_up() {
        let name = |host: &str, port| Ok(Target::Name { host: host.to_owned(), port });
        assert_eq!(Target::parse("127.0.0.1:7"), Ok(Target::Address(loopback(1))));
        assert!(matches!(Target::parse("[::1]:7"), Ok(Target::Address(address)) if address.is_ipv6()));
        assert_eq!(Target::parse("broker-2:33092"), name("broker-2", 33092));
        for text in ["", ":7", "broker", "broker:", "broker:port", "broker:65536", "::1:7", "[::1:7"] {
            assert!(matches!(Target::parse(text), Err(DialError::Unresolved(_))), "{text}");
        }
    }

    #[test]
    fn every_address_gets_its_fraction_of_the_timeout() {
        let mut dials = resolved();
        assert_eq!(dials.next(DIAL, Mono(20)), Ok((loopback(1), Mono(60))));
        dials.handle_started(DIAL, OPERATION, Mono(60));
        assert_eq!(dials.deadline(), Some(Mono(60)));
        assert_eq!(dials.poll_expired(Mono(59)), None);
        assert_eq!(dials.poll_expired(Mono(60)), Some(ExpiredDial::Connecting(OPERATION)));
        assert_eq!((dials.poll_expired(Mono(60)), dials.deadline()), (None, None), "it ends by itself now");
        dials.handle_failed(DIAL, DialError::TimedOut);
        assert_eq!(dials.next(DIAL, Mono(61)), Ok((loopback(2), Mono(100))));
        dials.handle_started(DIAL, OPERATION, Mono(100));
        dials.handle_failed(DIAL, DialError::Refused);
        assert_eq!(dials.next(DIAL, Mono(62)), Err(DialError::Refused), "it says more than silence");
        assert!(dials.under_way.is_empty());
    }

    #[test]
    fn silent_name_server_is_awaited_until_the_timeout() {
        let mut dials = Dials::default();
        dials.insert_named(DIAL, "peer".to_owned(), 7, Mono(100));
        assert_eq!(dials.poll_expired(Mono(99)), None);
        let late = dials.poll_expired(Mono(100));
        assert!(matches!(late, Some(ExpiredDial::Resolving(DIAL, DialError::Unresolved(_)))), "{late:?}");
        assert_eq!(dials.handle_resolved("peer", &Ok(vec![loopback(1)])), [], "too late");
    }

    #[test]
    fn name_without_an_address_fails_the_dial() {
        let mut dials = Dials::default();
        dials.insert_named(DIAL, "peer".to_owned(), 7, Mono(100));
        let error = DialError::Unresolved("no such name".to_owned());
        assert_eq!(dials.handle_resolved("peer", &Err(error.clone())), [DIAL]);
        assert_eq!(dials.next(DIAL, Mono(1)), Err(error));
    }
}
