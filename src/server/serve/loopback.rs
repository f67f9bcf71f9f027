//! Reserves ports for nodes on one machine that must know each other's ports before they start.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;

/// Below Linux's ephemeral ports, which an outgoing connection could take between reservation and use.
const PORT_RANGE: Range<u16> = 10_000..32_768;
/// Listening on a port of this address reserves that port of 127.0.0.1.
const RESERVATION_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 92, 92, 92);
const TRIES_MAX: usize = 1_000;

/// Consecutive ports of 127.0.0.1 that no other such reservation uses while this value lives.
#[derive(Debug)]
pub struct LoopbackPorts {
    first: u16,
    reserved: Vec<TcpListener>,
}

impl LoopbackPorts {
    /// Reserves consecutive free ports.
    ///
    /// # Errors
    /// Returns an error if there are not enough consecutive free ports, or sockets cannot be opened.
    pub fn reserve(count: u16) -> io::Result<Self> {
        let choices = RandomState::new();
        let firsts = u64::from((PORT_RANGE.end - PORT_RANGE.start).saturating_sub(count).max(1));
        for number in 0..TRIES_MAX {
            let offset = u16::try_from(choices.hash_one(number) % firsts).unwrap_or_default();
            let first = PORT_RANGE.start + offset;
            match (first..first.saturating_add(count)).map(reserve).collect() {
                Ok(reserved) => return Ok(Self { first, reserved }),
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                Err(error) => return Err(error),
            }
        }
        Err(io::ErrorKind::AddrInUse.into())
    }

    /// Returns the addresses in order.
    pub fn addresses(&self) -> impl ExactSizeIterator<Item = SocketAddr> {
        (0..self.reserved.len() as u16).map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, self.first + port)))
    }
}

fn reserve(port: u16) -> io::Result<TcpListener> {
    let reserved = TcpListener::bind((RESERVATION_ADDRESS, port))?;
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map(|_| reserved)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_else_gets_ports_that_are_reserved() {
        let ports = LoopbackPorts::reserve(3).unwrap();
        let addresses: Vec<SocketAddr> = ports.addresses().collect();
        assert_eq!(addresses.len(), 3);
        for address in &addresses {
            assert_eq!(reserve(address.port()).unwrap_err().kind(), io::ErrorKind::AddrInUse);
            TcpListener::bind(address).unwrap();
        }
        drop(ports);
        let taken = TcpListener::bind(addresses[1]).unwrap();
        assert_eq!(reserve(addresses[1].port()).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        drop(taken);
        reserve(addresses[1].port()).unwrap();
    }
}
