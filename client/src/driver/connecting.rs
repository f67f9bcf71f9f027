//! Connects to a host with several addresses, some of which may be unreachable (RFC 8305).

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

/// If an address has not responded within this time, the next one is tried concurrently.
const CONNECT_ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Returns the first connection that `connect` establishes to one of the addresses.
///
/// # Errors
/// Returns the last error if all addresses fail.
pub(super) async fn connect_first<T, F>(
    addresses: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T>
where
    T: Send + 'static,
    F: Future<Output = io::Result<T>> + Send + 'static,
{
    let mut left = interleave(addresses).into_iter();
    let mut attempts = JoinSet::new();
    let mut problem = io::Error::from(io::ErrorKind::AddrNotAvailable);
    loop {
        let next = left.next();
        let is_last = next.is_none();
        if let Some(address) = next {
            attempts.spawn(connect(address));
        }
        // The other attempts are aborted on return.
        tokio::select! {
            attempt = attempts.join_next() => match attempt {
                Some(Ok(Ok(connection))) => return Ok(connection),
                Some(Ok(Err(error))) => problem = error,
                Some(Err(error)) => problem = io::Error::other(error),
                None => return Err(problem),
            },
            () = sleep(CONNECT_ATTEMPT_DELAY), if !is_last => {}
        }
    }
}

/// Interleaves IPv6 and IPv4, starting with the resolver's preference, because often all addresses of one family are unreachable.
fn interleave(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let is_first = addresses.first().map(SocketAddr::is_ipv6);
    let (preferred, others): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| Some(address.is_ipv6()) == is_first);
    let (mut preferred, mut others) = (preferred.into_iter(), others.into_iter());
    let mut turns = Vec::with_capacity(preferred.len() + others.len());
    while preferred.len() + others.len() > 0 {
        turns.extend(preferred.next().into_iter().chain(others.next()));
    }
    turns
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn both_kinds_of_addresses_take_turns() {
        let found = interleave(addresses(&["[::1]:1", "[::2]:1", "[::3]:1", "1.1.1.1:1", "1.1.1.2:1"]));
        assert_eq!(found, addresses(&["[::1]:1", "1.1.1.1:1", "[::2]:1", "1.1.1.2:1", "[::3]:1"]));
        assert!(interleave(Vec::new()).is_empty());
    }

    #[tokio::test]
    async fn an_address_that_leads_nowhere_does_not_hold_up_the_next() {
        let three = addresses(&["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"]);
        let connect = |address: SocketAddr| async move {
            match address.port() {
                1 => pending().await,
                2 => Err(io::ErrorKind::ConnectionRefused.into()),
                port => Ok(port),
            }
        };
        assert_eq!(connect_first(three.clone(), connect).await.unwrap(), 3);
        let refused = connect_first(three[1..2].to_vec(), connect).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert!(connect_first(Vec::new(), connect).await.is_err());
    }
}
