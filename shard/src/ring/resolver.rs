//! Resolves host names on separate threads, because a name server may be slow and the event loop must not block.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::Builder;

use ringmain_wire::collections::SortedSet;

use super::doorbell::Doorbell;
use crate::event::DialError;

/// Maximum number of concurrent lookups. Each occupies a thread until it finishes.
const LOOKUPS_MAX: usize = 16;

/// The lookups in progress. A second request for the same name shares the pending result.
#[derive(Debug)]
pub(super) struct Resolver {
    doorbell: Doorbell,
    under_way: SortedSet<String>,
    results: Receiver<Resolution>,
    /// Cloned for each lookup thread.
    sender: Sender<Resolution>,
}

/// The result of resolving one name.
#[derive(Debug)]
pub(super) struct Resolution {
    pub(super) host: String,
    /// All addresses of the host, with port 0, in the system's order of preference.
    pub(super) addresses: Result<Vec<SocketAddr>, DialError>,
}

impl Resolver {
    /// Creates a resolver that rings `doorbell` when a result is ready.
    pub(super) fn ringing(doorbell: Doorbell) -> Self {
        let (sender, results) = channel();
        Self { doorbell, under_way: SortedSet::new(), results, sender }
    }

    /// Starts resolving `host`. [`poll`](Self::poll) returns the result.
    pub(super) fn look_up(&mut self, host: &str) -> Result<(), DialError> {
        if self.under_way.contains(host) {
            return Ok(());
        }
        if self.under_way.len() == LOOKUPS_MAX {
            return Err(DialError::Exhausted);
        }
        let (name, sender, doorbell) = (host.to_owned(), self.sender.clone(), self.doorbell.clone());
        let thread = Builder::new().name("resolver".to_owned()).spawn(move || {
            let addresses = addresses_of(&name);
            // The receiver is gone if the shard has stopped.
            if sender.send(Resolution { host: name, addresses }).is_ok() {
                doorbell.ring();
            }
        });
        thread.map_err(|_| DialError::Exhausted)?;
        self.under_way.insert(host.to_owned());
        Ok(())
    }

    /// Returns the next finished lookup, if any.
    pub(super) fn poll(&mut self) -> Option<Resolution> {
        let resolved = self.results.try_recv().ok()?;
        self.under_way.remove(&resolved.host);
        Some(resolved)
    }
}

fn addresses_of(host: &str) -> Result<Vec<SocketAddr>, DialError> {
    let found = (host, 0).to_socket_addrs().map(Vec::from_iter);
    match found {
        Ok(addresses) if !addresses.is_empty() => Ok(addresses),
        Ok(_) => Err(unresolved(host, &io::Error::other("there is none"))),
        Err(error) => Err(unresolved(host, &error)),
    }
}

fn unresolved(host: &str, error: &io::Error) -> DialError {
    DialError::Unresolved(format!("the name {host} leads to no address: {error}"))
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    use super::*;

    fn hear(doorbell: &Doorbell) {
        let timeout = Timespec::try_from(Duration::from_secs(60)).expect("short");
        assert_eq!(poll(&mut [PollFd::new(doorbell, PollFlags::IN)], Some(&timeout)), Ok(1), "it rings");
        rustix::io::read(doorbell, &mut [0; 8]).expect("it has rung");
    }

    #[test]
    fn concurrent_requests_for_a_name_share_one_lookup_and_later_ones_repeat_it() {
        let doorbell = Doorbell::create().expect("descriptors are left");
        let mut resolver = Resolver::ringing(doorbell.clone());
        for _ in 0..2 {
            resolver.look_up("localhost").expect("threads are left");
            resolver.look_up("localhost").expect("joins the first");
            hear(&doorbell);
            let resolved = resolver.poll().expect("it has rung");
            assert!(
                resolved
                    .addresses
                    .expect("a name of every host")
                    .iter()
                    .all(|found| found.ip().is_loopback())
            );
            assert!(resolver.poll().is_none() && resolver.under_way.is_empty());
        }
    }

    #[test]
    fn unresolvable_name_is_reported_with_the_reason() {
        // The resolver rejects this name itself, without querying a name server.
        let error = addresses_of("no name at all").expect_err("it has blanks");
        assert!(error.to_string().starts_with("the name no name at all leads to no address: "), "{error}");
    }
}
