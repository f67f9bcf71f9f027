//! Finds the process that listens on a port of this machine.

use std::collections::HashSet;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

/// Returns the processes that listen on any of `addresses`, without duplicates.
pub(crate) fn listening_at_any(addresses: &[SocketAddr]) -> Vec<u32> {
    let mut pids: Vec<u32> = addresses.iter().flat_map(|&address| listening_at(address)).collect();
    pids.sort_unstable();
    pids.dedup();
    pids
}

/// Returns the processes visible to this user that listen on `address`; none if the address is remote.
fn listening_at(address: SocketAddr) -> Vec<u32> {
    let tables =
        ["/proc/net/tcp", "/proc/net/tcp6"].map(|table| fs::read_to_string(table).unwrap_or_default());
    let inodes: HashSet<&str> =
        tables.iter().flat_map(|table| listening_inodes(table, address.port())).collect();
    if inodes.is_empty() || !is_local(address) {
        return Vec::new();
    }
    let Ok(processes) = fs::read_dir("/proc") else { return Vec::new() };
    let pids = processes.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let mut pids: Vec<u32> = pids.filter(|pid| has_socket(*pid, &inodes)).collect();
    pids.sort_unstable();
    pids
}

/// Returns whether `address` is local. Only local addresses can be bound.
fn is_local(address: SocketAddr) -> bool {
    std::net::UdpSocket::bind(SocketAddr::new(address.ip(), 0)).is_ok()
}

/// Lines of proc(5)'s `net/tcp`: `sl local_address rem_address st … uid timeout inode`; state 0A is listening.
fn listening_inodes(table: &str, port: u16) -> impl Iterator<Item = &str> {
    table.lines().skip(1).filter_map(move |line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let (_, listens_on) = fields.get(1)?.rsplit_once(':')?;
        let listens = *fields.get(3)? == "0A" && u16::from_str_radix(listens_on, 16) == Ok(port);
        fields.get(9).copied().filter(|_| listens)
    })
}

fn has_socket(pid: u32, inodes: &HashSet<&str>) -> bool {
    let Ok(descriptors) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    descriptors.flatten().any(|descriptor| {
        let target = fs::read_link(descriptor.path()).unwrap_or_default();
        socket_inode(&target).is_some_and(|inode| inodes.contains(inode))
    })
}

/// Extracts the inode from a socket descriptor's link target, `socket:[INODE]`.
fn socket_inode(target: &Path) -> Option<&str> {
    target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_listener_is_found_by_its_port() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(listening_at(address), [std::process::id()]);
        let other = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        assert_eq!(listening_at_any(&[address, other, address]), [std::process::id()]);
        drop(listener);
        assert!(listening_at(address).is_empty());
        // This address is reserved for documentation, so no host has it.
        assert!(listening_at("192.0.2.1:22".parse().unwrap()).is_empty());
    }

    #[test]
    fn only_listening_sockets_of_the_port_count() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n\
             0: 0100007F:1BB4 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 11 1 0 100 0 0 10 0\n\
             1: 0100007F:1BB4 0100007F:D431 01 00000000:00000000 00:00000000 00000000     0        0 12 1 0 20 4 30 10 -1\n\
             2: 0100007F:1BB5 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 13 1 0 100 0 0 10 0\n";
        assert_eq!(listening_inodes(table, 7092).collect::<Vec<_>>(), ["11"]);
    }
}
