//! Checks of packet reception and reserved ports.

use std::collections::{BTreeMap, BTreeSet};

use super::{Check, Cost, Fix, Seen};
use crate::capture::{Capture, numbers};

pub(super) const QUEUES: Check = Check {
    name: "network_queues",
    wanted: "a queue for each core (ethtool -L, where the card has them)",
    effect: "the packets of all connections are taken in by fewer cores than there are",
    source: "Documentation/networking/scaling.rst, RSS",
    look: |capture| {
        let mut queues: BTreeMap<&str, usize> = BTreeMap::new();
        for (path, _) in capture.each("/sys/class/net/", "/rps_cpus") {
            let interface = path.split('/').nth(4).unwrap_or_default();
            // Interfaces without a device are virtual.
            if capture.text(&format!("/sys/class/net/{interface}/device/uevent")).is_some() {
                *queues.entry(interface).or_default() += 1;
            }
        }
        if queues.is_empty() {
            return vec![Seen::unknown("", "no network card can be seen")];
        }
        let cores = capture.cores().len();
        let seen = queues.into_iter().map(|(interface, queues)| {
            let current = format!("{queues} for {cores} cores");
            if queues >= cores {
                return Seen::fine(interface, current);
            }
            Seen::costs(interface, current, Cost::Little, None)
        });
        seen.collect()
    },
};

pub(super) const BUSY_POLLING: Check = Check {
    name: "busy_polling",
    wanted: "any",
    effect: "what it does for the broker was not measured; serve --spin lets shards look for work before they sleep",
    source: "Documentation/admin-guide/sysctl/net.rst, busy_read and busy_poll",
    look: |capture| {
        let polled = |name: &str| capture.number(&format!("/proc/sys/net/core/{name}"));
        match (polled("busy_read"), polled("busy_poll")) {
            (Some(read), Some(poll)) => vec![Seen::fine("", format!("busy_read {read}, busy_poll {poll}"))],
            _ => vec![Seen::unknown("", "net.core.busy_read cannot be read")],
        }
    },
};

/// The peer ports of a node's first shard and of up to 63 further shards.
const NODE_PORTS: &str = "33092,33100-33163";

pub(super) const RESERVED_PORTS: Check = Check {
    name: "reserved_ports",
    wanted: "33092 and 33100 to 33163, for the nodes of a cluster",
    effect: "an outgoing connection may hold the port of a node while that starts, and it does not start",
    source: "Documentation/networking/ip-sysctl.rst, ip_local_reserved_ports",
    look: |capture| vec![reserved_ports(capture)],
};

fn reserved_ports(capture: &Capture) -> Seen {
    const GIVEN_OUT: &str = "/proc/sys/net/ipv4/ip_local_port_range";
    const RESERVED: &str = "/proc/sys/net/ipv4/ip_local_reserved_ports";
    let (Some(ephemeral), Some(text)) = (capture.text(GIVEN_OUT), capture.text(RESERVED)) else {
        return Seen::unknown("", "net.ipv4.ip_local_reserved_ports cannot be read");
    };
    let mut bounds = ephemeral.split_whitespace().filter_map(|port| port.parse::<u32>().ok());
    let ephemeral = bounds.next().unwrap_or(0)..=bounds.next().unwrap_or(u32::from(u16::MAX));
    let mut reserved: BTreeSet<u32> = numbers(text).into_iter().collect();
    let ports = numbers(NODE_PORTS).into_iter();
    let missing: Vec<u32> =
        ports.filter(|port| ephemeral.contains(port) && !reserved.contains(port)).collect();
    let current = if text.is_empty() { "none" } else { text };
    if missing.is_empty() {
        return Seen::fine("", current);
    }
    reserved.extend(missing);
    Seen::costs("", current, Cost::Little, Fix::settings([RESERVED.to_owned()], &list(&reserved)))
}

/// Formats numbers as a kernel list, the inverse of [`numbers`].
fn list(numbers: &BTreeSet<u32>) -> String {
    let mut ranges: Vec<(u32, u32)> = Vec::new();
    for &number in numbers {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == number => *last = number,
            _ => ranges.push((number, number)),
        }
    }
    let ranges = ranges.iter().map(|(first, last)| match last - first {
        0 => first.to_string(),
        _ => format!("{first}-{last}"),
    });
    ranges.collect::<Vec<_>>().join(",")
}
