//! Runs each node's tier service on a simulated `bucket`, with transactions or with replicas that move, and with a `workload` of its own.
//!
//! The tiered topics keep little on their disks, so the usual readers get most records from the bucket. `logs` records what the cluster
//! commits, and `checks` compares the bucket with that. At the end, `restore` checks a backup in a second cluster. Runs with `losses`
//! have a workload and checks of their own.
//!
//! `checks` defines the failures `tier-gap`, `tier-records`, `tier-deletion` and `tier-cut`. With exact clocks, the instant that a cut
//! shows must not precede the cut's time. After a restore into crashing nodes, each transaction must be whole or absent, with its offsets,
//! none may be open, and no deleted key may be back (`tier-restore`).
//!
//! With `losses`, no offset that the bucket has may get another record (`tier-reuse`). Afterwards every partition must take records, and
//! the latest backup may lack only what no disk has, which the controller must report (`liveness`). Every listed backup must restore
//! exactly the records of its cut, or stop where an object was lost (`tier-restore`).

mod bucket;
mod checks;
pub(super) mod logs;
pub(super) mod losses;
mod restore;
pub(super) mod workload;

use core::sync::atomic::{AtomicBool, Ordering};
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Wake;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use ringmain_metadata::catalog::Catalog;
use ringmain_mirror::host::{Connector, Stream};
use ringmain_node::services::Ports;
use ringmain_server::services::Services;
use ringmain_service::Runtime;
use ringmain_shard::computation::{Computation, Outcome};
use ringmain_shard::time::{Mono, Now};
use ringmain_tier::cut::CUTS;
use ringmain_tier::object::TOPICS;
use ringmain_tier::settings::Settings;
use ringmain_wire::ids::{Offset, PartitionId, TimestampMs};
use ringmain_wire::native::mirror::{Secret, SourceLogin, SourceTls, TokenEndpoint};
use tokio::sync::oneshot;

use self::bucket::{Change, SimBucket};
use self::checks::Checks;
use self::logs::Logs;
use self::losses::Losses;
use self::restore::Backup;
use self::workload::Workload;
use super::faults::Ending;
use super::mirror::{self, Mirror};
use super::node::WALL_BEGINS;
use super::plan::Fault;
use super::wires::nanoseconds;
use super::{ClusterOutcome, SimEvent, Step, World, finish, stuck};
use crate::checker::Violation;
use crate::random::Random;
use crate::{MILLISECOND, SECOND};

pub(super) const TIER_READ: &str = "record read below a log start";
pub(super) const ABORTED_PASSED: &str = "aborted records passed over in the tier";
const OBJECT_DELETED: &str = "object deleted";
const TIERED_DELETED: &str = "object of a tiered partition deleted";
const CUT_DELETED: &str = "cut deleted";
/// The situations that runs must cover, each with the number of seeds within which it must occur.
pub(super) const WANTED: [(&str, u64); 18] = [
    (TIER_READ, 10),
    (ABORTED_PASSED, 10),
    (checks::OBJECT_CHECKED, 10),
    (checks::CUT_CHECKED, 10),
    (OBJECT_DELETED, 10),
    (TIERED_DELETED, 10),
    (CUT_DELETED, 10),
    (bucket::LATE, 10),
    (bucket::SHORT, 10),
    (restore::RESTORED, 10),
    (restore::KEY_STAYS_DELETED, 10),
    (checks::COMPACTED_OBJECT, 100),
    (checks::TOMBSTONE_REMOVED, 100),
    (restore::COMPLETED, 100),
    (restore::DROPPED, 100),
    (workload::OUTAGE, 100),
    (workload::DISPUTED, 100),
    ("copy has left its node", 100),
];

/// Runs one seed on a cluster with a tier. Every third moves replicas, and the others have transactions.
pub(super) fn run(seed: u64) -> ClusterOutcome {
    let mut random = Random::new(seed, 0x71e4_000b);
    let mut world = World::of_kind(seed, None, seed.is_multiple_of(3));
    if world.plan.growth.is_none() {
        world.plan.enable_transactional_workload(&mut random, false);
    }
    // Backups and their cleanup need seconds with a stable controller, and a cut needs a round trip below 80 ms.
    world.plan.active += 7 * SECOND;
    world.plan.fault_gap_max = *random.pick(&[SECOND, 3 * SECOND, 6 * SECOND]);
    world.plan.delay_max = world.plan.delay_max.min(*random.pick(&[2, 5, 20]) * MILLISECOND);
    world.plan.action_gap_max = world.plan.action_gap_max.max(60 * MILLISECOND);
    world.plan.retention_bytes = Some(*random.pick(&[1, 1 << 10]));
    (world.plan.compacts, world.plan.encrypts) = (true, false);
    world.plan.value_bytes_max = world.plan.value_bytes_max.min(1_000);
    let has_exact_clocks = !world.plan.faults.contains(&Fault::WallClockJump) && random.chance(800);
    if has_exact_clocks {
        world.nodes.iter_mut().for_each(|node| node.wall_offset = 0);
    }
    let settings = Settings {
        // Without backups, no cut keeps the objects that the tier needs.
        backup_interval: random
            .pick(&[None, Some(1), Some(1), Some(1), Some(1), Some(2)])
            .map(Duration::from_secs),
        backup_keep: Duration::from_secs(*random.pick(&[1, 3])),
        cleanup_interval: Duration::from_secs(1),
        object_bytes: *random.pick(&[2 << 10, 64 << 10]),
        ..Settings::default()
    };
    let (workload, failures) = (Workload::draw(&mut random), *random.pick(&[0, 20, 50, 200]));
    let mut tier =
        Tier { workload, ..Tier::new(SimBucket::new(random, workload.faults_from, failures), settings) };
    tier.checks.has_exact_clocks = has_exact_clocks;
    world.tier = Some(tier);
    world.after(2 * SECOND, SimEvent::TierAction);
    finish(world)
}

/// The bucket and the nodes' services.
#[derive(Debug)]
pub(super) struct Tier {
    bucket: SimBucket,
    settings: Settings,
    services: BTreeMap<usize, Service>,
    /// When the event for the next timer is due.
    wake_at: u64,
    workload: Workload,
    checks: Checks,
    backup: Option<Backup>,
    /// A cluster that is a mirror does not use the bucket.
    mirror: Option<Mirror>,
    /// Replaces the `checks`, apart from their record of the metadata.
    losses: Option<Losses>,
}

impl Tier {
    fn new(bucket: SimBucket, settings: Settings) -> Self {
        let (services, workload, checks) = Default::default();
        Self {
            bucket,
            settings,
            services,
            wake_at: 0,
            workload,
            checks,
            backup: None,
            mirror: None,
            losses: None,
        }
    }

    pub(super) fn for_mirror(random: Random, mirror: Mirror) -> Self {
        Self { mirror: Some(mirror), ..Self::new(SimBucket::new(random, 0, 0), Settings::default()) }
    }

    /// Returns the run's mirror, and what the cluster has committed.
    pub(super) fn mirror_mut(&mut self) -> Option<(&mut Mirror, &Logs)> {
        Some((self.mirror.as_mut()?, &self.checks.logs))
    }

    /// Checks a change of the bucket. Returns the situation to count.
    fn check_change(&mut self, change: Change, draw: u64) -> Result<Option<&'static str>, Violation> {
        match change {
            Change::Stored(key, bytes) => {
                let checked = self.checks.handle_stored(&key, &bytes)?;
                self.consider_backup(&key, draw);
                Ok(checked)
            }
            Change::Deleted(key, bytes) => {
                self.checks.handle_deleted(&key)?;
                if let Some(backup) = self.backup.as_mut().filter(|backup| backup.key == key) {
                    let mut objects = self.bucket.state().objects.clone();
                    objects.insert(key.clone(), bytes);
                    backup.objects.get_or_insert(objects);
                }
                let is_tiered = |id: &PartitionId| key.starts_with(&format!("{TOPICS}{}/", id.topic));
                Ok(if self.checks.starts.keys().any(is_tiered) {
                    Some(TIERED_DELETED)
                } else if key.starts_with(TOPICS) {
                    Some(OBJECT_DELETED)
                } else {
                    key.starts_with(CUTS).then_some(CUT_DELETED)
                })
            }
        }
    }
}

struct Service {
    /// The start of the node that it belongs to.
    start: u64,
    future: LocalBoxFuture<'static, String>,
    woken: Arc<Flag>,
    shards_woken: Vec<Arc<Flag>>,
}

impl core::fmt::Debug for Service {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        out.debug_struct("Service").finish_non_exhaustive()
    }
}

#[derive(Default)]
struct Flag(AtomicBool);

impl Flag {
    fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Its wall clock has the node's offset at boot, and does not jump.
#[derive(Clone)]
struct SimRuntime {
    bucket: SimBucket,
    wall_offset: i64,
    source: Option<mirror::Handle>,
}

impl Connector for SimRuntime {
    fn connect<'a>(
        &self,
        address: &'a str,
        _: Option<&'a SourceTls>,
    ) -> LocalBoxFuture<'a, Result<Box<dyn Stream>, String>> {
        let source = self.source.as_ref().expect("only a mirror connects");
        core::future::ready(Ok(source.connect(Box::new(self.clone()), address))).boxed_local()
    }

    fn request_token<'a>(
        &self,
        _: &'a TokenEndpoint,
        _: &'a SourceLogin,
    ) -> LocalBoxFuture<'a, Result<(Secret, Option<Duration>), String>> {
        unreachable!("the simulated source needs no login")
    }
}

impl Runtime for SimRuntime {
    fn now(&self) -> Now {
        let now = self.bucket.state().now;
        Now {
            mono: Mono(now),
            wall: TimestampMs(WALL_BEGINS + (now / MILLISECOND) as i64 + self.wall_offset),
        }
    }

    fn sleep(&self, span: Duration) -> LocalBoxFuture<'static, ()> {
        let (wake, woken) = oneshot::channel();
        self.bucket.state().after(nanoseconds(span), move |_| wake.send(()).unwrap_or_default());
        woken.map(drop).boxed_local()
    }

    fn compute(&self, computation: Computation) -> LocalBoxFuture<'static, Outcome> {
        let delay = Duration::from_micros(self.random() % 5_000);
        self.sleep(delay)
            .map(|()| computation.carry_out().expect("a computation does not panic"))
            .boxed_local()
    }

    fn random(&self) -> u64 {
        self.bucket.state().random.number()
    }
}

impl World {
    /// Starts a node's service, if the run has a tier. Returns the ports for its shards.
    pub(super) fn start_tier(&mut self, node: usize, shards: u16) -> Vec<Ports> {
        let Some(tier) = &mut self.tier else { return Vec::new() };
        let shards_woken: Vec<Arc<Flag>> = (0..shards).map(|_| Arc::default()).collect();
        let wakers = shards_woken.iter().cloned().map(|flag| Box::new(move || flag.wake_by_ref()) as _);
        // A cluster that restores only reads the bucket.
        let has_bucket = tier.settings.restore.is_none() && tier.mirror.is_none();
        let own = has_bucket.then(|| Arc::new(tier.bucket.for_node(node)) as _);
        let settings = Settings { tier: own, ..tier.settings.clone() };
        let (services, ports) = Services::new(settings, wakers.collect(), 8 << 20);
        let source = tier.mirror.as_ref().map(|mirror| mirror.source.clone());
        let runtime =
            SimRuntime { bucket: tier.bucket.clone(), source, wall_offset: self.nodes[node].wall_offset };
        let future = services.run(Rc::new(runtime.clone()), Rc::new(runtime), Box::new(|| ()));
        let woken = Arc::new(Flag(AtomicBool::new(true)));
        tier.services.insert(node, Service { start: self.nodes[node].start, future, woken, shards_woken });
        ports
    }

    /// Returns the committed metadata, if the run has a tier.
    pub(super) fn tier_catalog(&self) -> Option<&Catalog> {
        self.tier.as_ref().map(|tier| &tier.checks.logs.catalog)
    }

    /// Returns the offset from which every replica of a partition must serve records.
    pub(super) fn readable_from(&self, id: PartitionId) -> Offset {
        match &self.tier {
            Some(tier) => tier.checks.starts.get(&id).copied().unwrap_or_default(),
            None => self.agreement.start_of_id(id),
        }
    }

    /// Returns whether all replicas have deleted an offset, so that readers get it from the tier.
    pub(super) fn is_in_tier(&self, id: PartitionId, offset: Offset) -> bool {
        self.tier.is_some()
            && super::evaluation::replica_statuses(&self.nodes, id)
                .all(|(_, replica)| offset < replica.log_start())
    }

    /// Checks a shard's replicas after its iteration.
    pub(super) fn watch_tier(&mut self, node: usize, shard_index: usize) -> Step {
        let Some(Tier { checks, settings, losses, .. }) = &mut self.tier else { return Ok(()) };
        let mut has_changed = false;
        for replica in self.nodes[node].shards[shard_index].host.inner().store().partitions() {
            match losses {
                Some(losses) if replica.id() != PartitionId::METADATA => losses.watch(self.now, replica)?,
                _ => has_changed |= !replica.is_damaged() && checks.logs.watch(self.now, replica),
            }
        }
        if has_changed && losses.is_none() && settings.restore.is_none() {
            checks.check_replicas()?;
            let compacted =
                checks.logs.catalog.topics().filter(|topic| topic.settings_in_force().is_compacted());
            self.agreement.compacted.extend(compacted.map(|topic| topic.id));
        }
        self.check_mirror()
    }

    /// Fires the timers that are due, and polls the services that were woken.
    pub(super) fn drive_tier(&mut self) -> Step {
        let (now, is_active) = (self.now, self.is_active());
        let Some(tier) = &mut self.tier else { return Ok(()) };
        tier.services.retain(|&node, service| self.nodes[node].is_up(service.start));
        let mut state = tier.bucket.state();
        state.now = now;
        if !is_active {
            state.heal();
        }
        while let Some(timer) = state.timers.first_entry().filter(|timer| timer.key().0 <= now) {
            timer.remove()(&mut state);
        }
        let (mut met, changes) = (core::mem::take(&mut state.met), core::mem::take(&mut state.changes));
        if let Some(key) = &state.wrongly_deleted {
            let what = format!("{key} is deleted although a copy of the cluster has claimed the prefix");
            return Err(Violation { invariant: checks::DELETION, what });
        }
        drop(state);
        for change in changes {
            match &mut tier.losses {
                Some(losses) => losses.handle_change(now, change),
                None => met.extend(tier.check_change(change, self.random.number())?),
            }
        }
        let (mut woken, mut refused) = (Vec::new(), Vec::new());
        for (&node, service) in &mut tier.services {
            while self.nodes[node].paused_until <= now && service.woken.take() {
                let waker = Waker::from(Arc::clone(&service.woken));
                if let Poll::Ready(problem) = service.future.poll_unpin(&mut Context::from_waker(&waker)) {
                    // A node that knows of no earlier use of the store refuses to start while that is unavailable.
                    let is_first_use =
                        self.nodes[node].shards[0].host.inner().catalog().storage().claim.is_none();
                    if is_first_use && problem.ends_with("Unavailable") {
                        refused.push(node);
                        break;
                    }
                    return Err(stuck(format!("the tier stops node {}: {problem}", node + 1)));
                }
            }
            let shards = (0..).zip(&service.shards_woken).filter(|(_, flag)| flag.take());
            woken.extend(shards.map(|(shard, _)| (node, shard)));
        }
        let due = tier.bucket.state().timers.keys().next().map(|&(at, _)| at);
        if let Some(at) = due.filter(|&at| tier.wake_at <= now || at < tier.wake_at) {
            tier.wake_at = at;
            self.after(at - now, SimEvent::Tier);
        }
        woken.into_iter().for_each(|(node, shard)| self.wake_shard(node, shard));
        for node in refused {
            self.report("start refused for the tier", [node as u64 + 1, 0, 0]);
            self.end(node, Ending::Process, 200 * MILLISECOND);
        }
        for what in met {
            self.note(what, [0; 3]);
            self.count(what);
        }
        Ok(())
    }
}
