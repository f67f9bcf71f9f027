//! The host of the containers: a bridge, a network namespace for each address, name resolution and port forwarding.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use ringmain_tests::outcome::Outcome;
use ringmain_tests::process::PROGRAM;

use super::output;

/// The containers' subnet. The bridge has its first address, and is their default gateway.
pub(super) const NET: &str = "10.123.0";
/// A subnet without a route to the containers. The host has the addresses 1 to 9.
pub(super) const PUBLIC_NET: &str = "192.0.2";
/// The namespace of a client in the containers' subnet.
pub(super) const NEIGHBOR: &str = "10.123.0.250";
/// The namespace of a client in the public subnet.
pub(super) const OUTSIDE: &str = "192.0.2.250";

/// Connections from the host's loopback interface get the bridge's address as their source, as with Docker.
const SETUP: &str = r#"
mount -t tmpfs run /run
echo 'hosts: files' > nsswitch.conf
echo '127.0.0.1 localhost' | tee hosts > container-hosts
mount --bind nsswitch.conf /etc/nsswitch.conf
mount --bind hosts /etc/hosts
mkdir root
ip link set lo up
ip link add bridge address 02:00:00:00:00:01 type bridge
ip address add $1.1/24 dev bridge
for last in 1 2 3 4 5 6 7 8 9; do ip address add $2.$last/24 dev bridge; done
ip link set bridge up
echo 1 > /proc/sys/net/ipv4/ip_forward
echo 1 > /proc/sys/net/ipv4/conf/bridge/route_localnet
nft 'table ip nat {
    chain ports { }
    chain incoming { type nat hook prerouting priority -100; jump ports; }
    chain local { type nat hook output priority -100; jump ports; }
    chain source { type nat hook postrouting priority 100; ip saddr 127.0.0.0/8 oifname "bridge" masquerade; }
}'
"#;

/// The hardware address follows from the IP address, so that ARP caches stay valid when an address is reused.
const ATTACH: &str = r#"
ip netns add $1
ip link add $1 type veth peer name eth0 netns $1
ip link set $1 master bridge up
ip -n $1 link set lo up
ip -n $1 link set eth0 address $(printf '02:00:%02x:%02x:%02x:%02x' $(echo $1 | tr . ' ')) up
ip -n $1 address add $1/24 dev eth0
case $1 in $2.*) ip -n $1 route add default via $2.1; esac
"#;

pub(super) struct Host {
    /// The working directory.
    pub(super) scratch: PathBuf,
    /// The binary of the image with the tag `old`, if it is not this build.
    pub(super) old: Option<PathBuf>,
    tools: PathBuf,
}

impl Host {
    /// Sets up the new namespaces that this process is in.
    pub(super) fn new(scratch: &Path, tools: &Path, old: Option<PathBuf>) -> Outcome<Self> {
        if std::process::id() != 1 {
            return Err("--inside would change the network and the mounts of this host".into());
        }
        let host = Self { scratch: scratch.to_owned(), old, tools: tools.to_owned() };
        symlink(std::env::current_exe()?, scratch.join(PROGRAM))?;
        host.shell(SETUP, &[NET, PUBLIC_NET])?;
        host.attach(NEIGHBOR)?;
        host.attach(OUTSIDE)?;
        Ok(host)
    }

    pub(super) fn shell(&self, script: &str, arguments: &[&str]) -> Outcome<String> {
        output(Command::new("sh").args(["-ec", script, "sh"]).args(arguments).current_dir(&self.scratch))
    }

    /// Returns a command for an installed program, with arguments that are separated by spaces.
    pub(super) fn tool(&self, line: &str) -> Command {
        let (name, arguments) = line.split_once(' ').unwrap_or((line, ""));
        let mut command = Command::new(if name == PROGRAM { &self.scratch } else { &self.tools }.join(name));
        command.args(arguments.split_whitespace()).current_dir(&self.scratch);
        command
    }

    /// Opens a log file for appending.
    pub(super) fn log(&self, name: &str) -> Outcome<File> {
        Ok(File::options().create(true).append(true).open(self.scratch.join(format!("logs/{name}.log")))?)
    }

    /// Creates a network namespace, which is named after its address.
    pub(super) fn attach(&self, address: &str) -> Outcome {
        self.shell(ATTACH, &[address, NET]).map(drop)
    }

    pub(super) fn detach(&self, address: &str) -> Outcome {
        self.shell("ip link delete $1; ip netns delete $1", &[address]).map(drop)
    }

    /// Sets the address of each name, in `hosts` for the host or in `container-hosts` for all other namespaces.
    pub(super) fn set_names(&self, file: &str, names: &BTreeMap<String, String>) -> Outcome {
        let lines: String = names.iter().map(|(name, address)| format!("{address} {name}\n")).collect();
        // The file is mounted, so it cannot be replaced, and readers must never find it truncated.
        let content = format!("127.0.0.1 localhost\n{lines:\n<4000}");
        Ok(File::options().write(true).open(self.scratch.join(file))?.write_all_at(content.as_bytes(), 0)?)
    }

    /// Replaces the forwarded ports. Each is an address of the host, a port, and the `ADDRESS:PORT` of a container.
    pub(super) fn forward(&self, ports: &[(String, u64, String)]) -> Outcome {
        let rules = ports.iter().map(|(address, port, to)| {
            format!("add rule ip nat ports ip daddr {address} tcp dport {port} dnat to {to}\n")
        });
        let script = format!("flush chain ip nat ports\n{}", rules.collect::<String>());
        output(Command::new("nft").arg(script)).map(drop)
    }

    /// Returns the directory of a volume, and creates it like a new ext4 filesystem if it does not exist.
    pub(super) fn volume(&self, name: &str, owner: &str) -> Outcome<PathBuf> {
        let path = self.scratch.join(format!("volume-{name}"));
        if !fs::exists(&path)? {
            let script = r#"mkdir -m 2775 "$1"; mkdir -m 700 "$1/lost+found"; chown $2 "$1""#;
            self.shell(script, &[&path.to_string_lossy(), owner])?;
        }
        Ok(path)
    }

    /// Fails if any container has logged a panic.
    pub(super) fn check_for_panics(&self) -> Outcome {
        self.shell("if grep 'panicked at' logs/*; then exit 1; fi", &[]).map(drop)
    }
}
