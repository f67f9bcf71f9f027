//! Runs each node's tier service on a simulated bucket. The main topic keeps little on its disks and never expires, so the final reader
//! must get every acknowledged record, the older ones from the bucket. Backups are taken and deleted meanwhile, but not checked.

mod bucket;

use core::sync::atomic::{AtomicBool, Ordering};
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Wake;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use ringmain_shard::computation::{Computation, Outcome};
use ringmain_shard::time::{Mono, Now};
use ringmain_tier::settings::Settings;
use ringmain_tier::shard::ShardPort;
use ringmain_tier::{Runtime, ServicePort};
use ringmain_wire::ids::TimestampMs;
use tokio::sync::oneshot;

use self::bucket::SimBucket;
use super::faults::Ending;
use super::node::WALL_BEGINS;
use super::wires::nanoseconds;
use super::{ClusterOutcome, SimEvent, Step, World, finish, stuck};
use crate::sim::random::Random;
use crate::sim::{MILLISECOND, SECOND};

pub(super) const TIER_READ: &str = "record read below a log start";
/// The situations that a batch of seeds must cover.
pub(super) const WANTED: [&str; 4] = [TIER_READ, "cut stored", "cut deleted", "failed request carried out"];

/// Runs one seed on a cluster with a tier.
pub(super) fn run(seed: u64) -> ClusterOutcome {
    let mut world = World::new(seed, None);
    let mut random = Random::new(seed, 0x71e4_000b);
    world.plan.active += 6 * SECOND;
    world.plan.retention_bytes = Some(*random.pick(&[1, 4 << 10]));
    let failures = *random.pick(&[0, 50, 300]);
    let settings = Settings {
        backup_interval: Some(Duration::from_secs(2)),
        backup_keep: Duration::from_secs(3),
        cleanup_interval: Duration::from_secs(2),
        object_bytes: *random.pick(&[2 << 10, 64 << 10]),
        ..Settings::default()
    };
    let bucket = SimBucket::new(random);
    bucket.state().failures = failures;
    world.tier = Some(Tier { bucket, settings, services: BTreeMap::new(), wake_at: 0 });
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
struct SimRuntime {
    bucket: SimBucket,
    wall_offset: i64,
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
    pub(super) fn start_tier(&mut self, node: usize, shards: u16) -> Vec<ShardPort> {
        let Some(tier) = &mut self.tier else { return Vec::new() };
        let shards_woken: Vec<Arc<Flag>> = (0..shards).map(|_| Arc::default()).collect();
        let wakers = shards_woken.iter().cloned().map(|flag| Box::new(move || flag.wake_by_ref()) as _);
        let settings = Settings { tier: Some(Arc::new(tier.bucket.clone())), ..tier.settings.clone() };
        let (port, ports) = ServicePort::new(settings, wakers.collect(), 8 << 20);
        let runtime = SimRuntime { bucket: tier.bucket.clone(), wall_offset: self.nodes[node].wall_offset };
        let future = ringmain_tier::run(port, Rc::new(runtime), || ()).boxed_local();
        let woken = Arc::new(Flag(AtomicBool::new(true)));
        tier.services.insert(node, Service { start: self.nodes[node].start, future, woken, shards_woken });
        ports
    }

    /// Fires the timers that are due, and polls the services that were woken.
    pub(super) fn drive_tier(&mut self) -> Step {
        let (now, is_active) = (self.now, self.is_active());
        let Some(tier) = &mut self.tier else { return Ok(()) };
        tier.services.retain(|&node, service| self.nodes[node].is_up(service.start));
        let mut state = tier.bucket.state();
        state.now = now;
        if !is_active {
            state.failures = 0;
        }
        while let Some(timer) = state.timers.first_entry().filter(|timer| timer.key().0 <= now) {
            timer.remove()(&mut state);
        }
        let met = core::mem::take(&mut state.met);
        drop(state);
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
            self.tell("start refused for the tier", [node as u64 + 1, 0, 0]);
            self.end(node, Ending::Process, 200 * MILLISECOND);
        }
        for what in met {
            self.note(what, [0; 3]);
            *self.met.entry(what).or_default() += 1;
        }
        Ok(())
    }
}
