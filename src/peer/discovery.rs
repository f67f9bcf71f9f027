//! Finds nodes again after their IP addresses have changed, in two ways:
//!
//! - While a node is unreachable, the seeds (the addresses of `--join`) are queried for the members' current addresses.
//! - A node that has a name is recorded under it in the metadata. The name may be meant for clients only, so it counts only once another
//!   node has resolved it and reached the node there.

use core::time::Duration;

use ringmain_shard::time::Mono;
use ringmain_wire::ids::{NodeId, ShardId};
use ringmain_wire::peer::Peer;

use super::addresses::Source;
use super::members::PeerNode;
use super::probes::{Outcome, Purpose};
use super::{Links, PeerAddress};

/// The first pause between two rounds of probes; each further one is twice as long.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
/// The longest pause while a node is missing.
const SEED_BACKOFF_MAX: Duration = Duration::from_secs(4);
/// The longest pause for a name that does not work, and may never work.
const NAME_BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The state of both searches on one shard.
#[derive(Debug, Default)]
pub(super) struct Discovery {
    seeds: Vec<(String, u16)>,
    seeds_in_flight: usize,
    seed_backoff: Backoff,
    /// Present while the names of some peers are not in the metadata.
    name_backoff: Option<Backoff>,
    own_name: NameStatus,
}

/// Whether other nodes can reach this one by its name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum NameStatus {
    #[default]
    Unconfirmed,
    Confirmed,
    /// [`Links::poll_confirmed_name`] has returned it.
    Reported,
}

#[derive(Clone, Copy, Debug, Default)]
struct Backoff {
    next: Mono,
    pause: Duration,
}

impl Backoff {
    /// Whether a round is due. If so, schedules the next one.
    fn poll(&mut self, now: Mono, pause_max: Duration) -> bool {
        let is_due = now >= self.next;
        if is_due {
            self.pause = (2 * self.pause).clamp(BACKOFF_MIN, pause_max);
            self.next = now + self.pause;
        }
        is_due
    }
}

impl Discovery {
    /// When names are tested next.
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.name_backoff.map(|backoff| backoff.next)
    }
}

impl Links {
    /// Sets the hosts and ports that are asked where the members are while one of them cannot be reached.
    #[must_use]
    pub fn with_seeds(mut self, seeds: &[(String, u16)]) -> Self {
        self.discovery.seeds = seeds.to_vec();
        self
    }

    /// Sets the DNS name that this node wants to be known by.
    #[must_use]
    pub fn with_name(mut self, name: Option<String>) -> Self {
        self.instance.name = name.unwrap_or_default();
        self
    }

    /// Returns the name of this node, once, when it is known that other nodes reach it there.
    pub fn poll_confirmed_name(&mut self) -> Option<String> {
        (self.discovery.own_name == NameStatus::Confirmed).then(|| {
            self.discovery.own_name = NameStatus::Reported;
            self.instance.name.clone()
        })
    }

    /// Notes that another node has reached this one at `host`, now or before the metadata recorded that.
    pub(super) fn confirm_name(&mut self, host: &str) {
        if self.discovery.own_name == NameStatus::Unconfirmed
            && !host.is_empty()
            && host == self.instance.name
        {
            self.discovery.own_name = NameStatus::Confirmed;
        }
    }

    /// Restarts both searches at their shortest pause, because a node has started.
    pub(super) fn reset_discovery(&mut self, now: Mono) {
        self.discovery.seed_backoff.pause = Duration::ZERO;
        if self.this.shard == ShardId(0) && self.nodes.values().any(has_unrecorded_name) {
            self.discovery.name_backoff = Some(Backoff { next: now, pause: Duration::ZERO });
            self.expect(Some(now));
        }
    }

    /// Probes the seeds, unless that was done recently. A node on a copied data directory does not, because its seeds lead to the original
    /// cluster.
    pub(super) fn probe_seeds(&mut self, now: Mono) {
        if self.discovery.seeds_in_flight > 0
            || self.this.cluster.is_none()
            || self.nodes.values().any(|known| known.addresses.is_any_blocked())
            || !self.discovery.seed_backoff.poll(now, SEED_BACKOFF_MAX)
        {
            return;
        }
        self.discovery.seeds_in_flight = self.discovery.seeds.len();
        for (host, port) in self.discovery.seeds.clone() {
            let address = format!("{host}:{port}");
            self.probe(now, Purpose::Seed { host, port }, address);
        }
    }

    pub(super) fn handle_seed_probed(&mut self, now: Mono, (host, port): (String, u16), outcome: Outcome) {
        self.discovery.seeds_in_flight -= 1;
        let Outcome::Identified(identity) = outcome else { return };
        // A seed without a cluster may be a member that has lost its disk. A hello informs it of that.
        let lone = identity.from.cluster.is_none().then_some((identity.from.node, host, port));
        for (node, host, port) in identity.addresses.into_iter().chain(lone) {
            let address = PeerAddress { node, host, port };
            let is_new = self.nodes.get(&node).is_some_and(|known| !known.addresses.contains(&address));
            if is_new && !self.is_first_shard_up(node) {
                self.record_address(now, Source::Observed, address);
                self.prefer_address(now, node, Source::Observed);
            }
        }
    }

    /// Tests the names of peers that the metadata does not have yet.
    pub(super) fn poll_names(&mut self, now: Mono) {
        if !self.discovery.name_backoff.as_mut().is_some_and(|backoff| backoff.poll(now, NAME_BACKOFF_MAX)) {
            return;
        }
        // Use the last shard's port: a proxy for clients may forward the first shard's port, but hardly all of them.
        let unrecorded = self.nodes.iter().filter(|(_, known)| has_unrecorded_name(known));
        let tests: Vec<_> = unrecorded
            .filter_map(|(&node, known)| Some((node, known.name.clone(), *known.ports.last()?)))
            .collect();
        if tests.is_empty() {
            self.discovery.name_backoff = None;
        }
        for (node, name, port) in tests {
            let address = format!("{name}:{port}");
            self.probe(now, Purpose::TestName { node, name }, address);
        }
    }

    pub(super) fn handle_name_tested(&mut self, now: Mono, node: NodeId, name: String, outcome: &Outcome) {
        if let (Outcome::Identified(identity), Some(known)) = (outcome, self.nodes.get(&node))
            && identity.instance == known.process.instance
            && let Some(port) = known.ports.first()
        {
            let address = format!("{name}:{port}");
            self.probe(now, Purpose::ConfirmName(name), address);
        }
    }

    /// Dials `node` at the address of `source` immediately, unless it is connected.
    pub(super) fn prefer_address(&mut self, now: Mono, node: NodeId, source: Source) {
        if self.is_first_shard_up(node) {
            return;
        }
        let Some(known) = self.nodes.get_mut(&node) else { return };
        if known.addresses.select(source) {
            // A dial to a previous address would only time out.
            self.dials.retain(|_, to| to.node != node);
            self.links.iter_mut().filter(|(to, _)| to.node == node).for_each(|(_, link)| link.redial(now));
            self.expect(Some(now));
        }
    }

    /// Whether the link to a node's first shard is up.
    fn is_first_shard_up(&self, node: NodeId) -> bool {
        self.links.get(&Peer { node, shard: ShardId(0) }).is_some_and(super::Link::is_up)
    }
}

fn has_unrecorded_name(known: &PeerNode) -> bool {
    !known.name.is_empty()
        && known.addresses.get(Source::Metadata).is_none_or(|address| address.host != known.name)
}
