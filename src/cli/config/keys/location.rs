//! The settings that say where a node runs: its failure domains, and its share of a host's cores and ports.

use std::collections::BTreeSet;

use ringmain_commands::number::within;
use ringmain_metadata::layout::deciding::{check_host, check_rack};
use rustix::thread::CpuSet;

use super::{Key, parse_auto};

pub(in crate::cli) const RACK: Key = Key {
    name: "node.rack",
    flag: "--rack",
    unit: "name",
    default: "",
    what: "failure domain of this node: replicas of a partition are placed in different racks (broker.rack)",
    check: |text| if text.is_empty() { Ok(()) } else { check_rack(text) },
};

pub(in crate::cli) const HOST: Key = Key {
    name: "node.host",
    flag: "--host",
    unit: "name",
    default: "",
    what: "failure domain below the rack, for nodes that share a machine: replicas of a partition are placed on different hosts",
    check: |text| if text.is_empty() { Ok(()) } else { check_host(text) },
};

pub(in crate::cli) const CORES: Key = Key {
    name: "node.cores",
    flag: "--cores",
    unit: "list such as 0-3,8",
    default: "",
    what: "the only cores that this node runs on; the start fails if one is outside the process's CPU set",
    check: |text| if text.is_empty() { Ok(()) } else { parse_cores(text).map(drop) },
};

pub(in crate::cli) const RPC_SHARDS: Key = Key {
    name: "listen.rpc_shards",
    flag: "--rpc-shards",
    unit: "port or auto",
    default: "auto",
    what: "each shard i but the first listens for nodes on this port plus i; auto is 33100 if listen.rpc has port 33092, else any",
    check: |text| parse_rpc_shards(text).map(drop),
};

/// Parses the value of [`RPC_SHARDS`].
pub(in crate::cli) fn parse_rpc_shards(text: &str) -> Result<Option<u16>, String> {
    parse_auto(text, within(1..=u16::MAX))
}

/// Parses a list of cores as `taskset --cpu-list` takes it.
pub(in crate::cli) fn parse_cores(text: &str) -> Result<BTreeSet<usize>, String> {
    let mut cores = BTreeSet::new();
    for range in text.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        match (first.trim().parse::<usize>(), last.trim().parse()) {
            (Ok(first), Ok(last)) if first <= last && last < CpuSet::MAX_CPU => cores.extend(first..=last),
            _ => {
                return Err(format!(
                    "expected cores below {} and ranges of them, as in 0-3,8",
                    CpuSet::MAX_CPU
                ));
            }
        }
    }
    Ok(cores)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_are_numbers_and_ranges() {
        assert_eq!(parse_cores("8,0-2, 2"), Ok([0, 1, 2, 8].into()));
        for wrong in ["", "3-1", "1-", "-1", "a", "0,,1", "0-99999999"] {
            assert!(parse_cores(wrong).is_err(), "{wrong}");
        }
    }
}
