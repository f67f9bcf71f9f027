//! A proxy in front of the broker that breaks connections after a random number of bytes, in either direction: within a request, within a
//! response, and between a write and its acknowledgement.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use super::dice::Dice;
use super::error::CrashError;

/// A running proxy; it lives as long as the process.
#[derive(Debug)]
pub(super) struct Proxy {
    /// The proxy's listening address.
    pub(super) address: SocketAddr,
    cuts: Arc<Cuts>,
}

/// Counts of broken connections, by direction.
#[derive(Debug, Default)]
struct Cuts {
    requests: AtomicU64,
    responses: AtomicU64,
}

impl Proxy {
    /// Starts a proxy in front of `broker`, which need not be up.
    pub(super) fn start(broker: SocketAddr, mut dice: Dice) -> Result<Self, CrashError> {
        let failed = "starting the proxy";
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(CrashError::io(failed))?;
        let address = listener.local_addr().map_err(CrashError::io(failed))?;
        let cuts = Arc::new(Cuts::default());
        let counting = cuts.clone();
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                // If the broker is down, the client is disconnected, as it would be without the proxy.
                if let Ok(broker) = TcpStream::connect(broker) {
                    let limits = Limits::draw(&mut dice);
                    // The client is also disconnected if descriptors run out.
                    let _ = relay(client, broker, limits, &counting);
                }
            }
        });
        Ok(Self { address, cuts })
    }

    /// Returns the numbers of connections broken within requests, and within or before responses.
    pub(super) fn cuts(&self) -> (u64, u64) {
        (self.cuts.requests.load(Ordering::Relaxed), self.cuts.responses.load(Ordering::Relaxed))
    }
}

/// The number of bytes after which a connection is broken.
#[derive(Clone, Copy, Debug)]
struct Limits {
    requests: u64,
    responses: u64,
}

impl Limits {
    const NEVER: u64 = u64::MAX;

    /// Draws a limit for one direction, from within the hello to a long-lived connection, with every order of magnitude equally likely.
    fn draw(dice: &mut Dice) -> Self {
        let magnitude = dice.between(5, 17);
        let limit = dice.between(1 << (magnitude - 1), 1 << magnitude);
        if dice.once_in(2) {
            Self { requests: limit, responses: Self::NEVER }
        } else {
            // A response is a fraction of the size of its request.
            Self { requests: Self::NEVER, responses: limit / 4 }
        }
    }
}

/// Relays in both directions until a limit is reached or either side disconnects.
fn relay(client: TcpStream, broker: TcpStream, limits: Limits, cuts: &Arc<Cuts>) -> io::Result<()> {
    client.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    let (client_too, broker_too) = (client.try_clone()?, broker.try_clone()?);
    let (cuts_of_requests, cuts_of_responses) = (cuts.clone(), cuts.clone());
    thread::spawn(move || {
        if copy(&client, &broker, limits.requests) == Ended::Cut {
            cuts_of_requests.requests.fetch_add(1, Ordering::Relaxed);
        }
    });
    thread::spawn(move || {
        if copy(&broker_too, &client_too, limits.responses) == Ended::Cut {
            cuts_of_responses.responses.fetch_add(1, Ordering::Relaxed);
        }
    });
    Ok(())
}

/// Why a direction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ended {
    /// The limit was reached.
    Cut,
    /// One side disconnected.
    HungUp,
}

/// Copies up to `limit` bytes, then closes both connections.
fn copy(mut from: &TcpStream, mut to: &TcpStream, limit: u64) -> Ended {
    let mut left = limit;
    let mut buffer = [0; 16 * 1024];
    let ended = loop {
        let Ok(read @ 1..) = from.read(&mut buffer) else { break Ended::HungUp };
        let allowed = usize::try_from(left).unwrap_or(usize::MAX).min(read);
        if to.write_all(&buffer[..allowed]).is_err() {
            break Ended::HungUp;
        }
        left -= allowed as u64;
        if left == 0 {
            break Ended::Cut;
        }
    };
    // Either connection may already be closed.
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
    ended
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (near, listener.accept().unwrap().0)
    }

    #[test]
    fn a_connection_is_cut_at_the_byte_and_in_both_directions() {
        let (mut client, client_side) = pair();
        let (broker_side, mut broker) = pair();
        let limits = Limits { requests: 5, responses: Limits::NEVER };
        let cuts = Arc::new(Cuts::default());
        relay(client_side, broker_side, limits, &cuts).unwrap();
        client.write_all(b"requests").unwrap();
        let mut requests = Vec::new();
        broker.read_to_end(&mut requests).unwrap();
        assert_eq!(requests, b"reque");
        // The connection is either reset, because bytes were lost, or closed.
        let responses = client.read(&mut [0; 8]);
        assert!(responses.is_err() || responses.is_ok_and(|read| read == 0));
    }

    #[test]
    fn response_is_dropped_after_its_request_was_forwarded_whole() {
        let (mut client, client_side) = pair();
        let (broker_side, mut broker) = pair();
        let limits = Limits { requests: Limits::NEVER, responses: 2 };
        let cuts = Arc::new(Cuts::default());
        relay(client_side, broker_side, limits, &cuts).unwrap();
        client.write_all(b"request").unwrap();
        let mut request = [0; 7];
        broker.read_exact(&mut request).unwrap();
        assert_eq!(&request, b"request");
        broker.write_all(b"answer").unwrap();
        let mut response = Vec::new();
        client.read_to_end(&mut response).unwrap();
        assert_eq!(response, b"an");
    }
}
