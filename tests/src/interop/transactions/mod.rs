//! Tests exactly-once processing. Each transactional client copies a topic, and Kafka Streams counts one and runs its smoke test, while
//! nodes are killed, stopped and partitioned and the clients themselves are killed. The committed output must match the input, with nothing
//! lost, duplicated or reordered.

mod lane;
mod smoke;
mod tally;
mod workers;

use std::time::Duration;

use ringmain_tests::clock::{Stopwatch, now_ms};
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::interop::install::Package;
use ringmain_tests::skip::skip;
use ringmain_tests::wait::wait_until;

use self::lane::Lane;
use self::smoke::Smoke;
use self::workers::{KINDS, Kind};
use super::Findings;
use super::program::Programs;
use crate::crash::dice::Dice;
use crate::failover::{Loss, Network, Nodes, OwnNetwork, WHOLE_WITHIN, obstacle};

/// Allows for the clients' 30 s timeout on an unresponsive node, a group waiting for a killed member, and JVM startup.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(120);
/// The smoke test reads all of its outputs, and waits for stragglers.
const EVALUATED_WITHIN: Duration = Duration::from_secs(300);
/// Range for the duration of a node outage, in milliseconds: from shorter than an election to longer than a group's session timeout.
const LOST_MS: [u64; 2] = [300, 8_000];

/// Three nodes and all clients that use them.
struct Trial<'a> {
    nodes: &'a mut Nodes,
    network: Option<Network>,
    lanes: Vec<Lane<'a>>,
    smoke: Option<Smoke<'a>>,
    dice: Dice,
}

/// Injects faults for `lasts`. Without a `network`, this program re-executes itself in one, if the machine can create one.
pub fn run(programs: &Programs, lasts: Duration, network: Option<Network>) -> Findings {
    let mut findings = Findings::default();
    let tried = install(programs).and_then(|kinds| {
        let has_smoke =
            kinds.iter().any(|kind| kind.counts) && programs.install_more("transactions", &Package::SMOKE)?;
        if network.is_none() {
            match obstacle() {
                None => return run_within_network(programs, lasts),
                Some(why) => skip("interop transactions, cut networks", &why),
            }
        }
        run_on_nodes(programs, (&kinds, has_smoke), lasts, network, &mut findings)
    });
    findings.take(tried);
    findings
}

/// Installs the selected workers that are available. This has to happen first, because no registry is reachable from the run's own network.
fn install(programs: &Programs) -> Result<Vec<&'static Kind>, InteropError> {
    let mut kinds = Vec::new();
    for kind in KINDS.iter().filter(|kind| programs.libraries().any(|client| client.name == kind.client)) {
        if programs.install_more("transactions", kind.package)? {
            kinds.push(kind);
        }
    }
    Ok(kinds)
}

/// Runs this program again in its own network. The child process prints its own findings.
fn run_within_network(programs: &Programs, lasts: Duration) -> Result<(), InteropError> {
    let clients = programs.libraries().map(|client| client.name).collect::<Vec<_>>().join(",");
    if clients.is_empty() {
        return Ok(());
    }
    let arguments =
        ["interop", "transactions", "--seconds", &lasts.as_secs().to_string(), "--clients", &clients];
    let ended = OwnNetwork::make().and_then(|network| network.run_within(arguments.iter()));
    let status = ended.map_err(InteropError::io("running in a network of its own"))?;
    if status.success() { Ok(()) } else { Err(InteropError::Wrong(format!("transactions: {status}"))) }
}

fn run_on_nodes(
    programs: &Programs,
    (kinds, has_smoke): (&[&'static Kind], bool),
    lasts: Duration,
    network: Option<Network>,
    findings: &mut Findings,
) -> Result<(), InteropError> {
    let mut nodes =
        Nodes::new(network.clone()).map_err(InteropError::io("making a place for three nodes"))?;
    nodes.start_all().map_err(InteropError::io("starting three nodes"))?;
    nodes.wait_until_healthy(WHOLE_WITHIN)?;
    let lanes = kinds.iter().map(|kind| Lane::start(programs, kind, &nodes)).collect::<Result<_, _>>();
    let tried = lanes.and_then(|lanes| {
        let dice = Dice::new(now_ms().cast_unsigned(), 0);
        let smoke = has_smoke.then(|| Smoke::start(programs, nodes.kafka_brokers(), lasts)).transpose()?;
        Trial { nodes: &mut nodes, network, lanes, smoke, dice }.run(lasts, findings)
    });
    findings.take(tried);
    findings.take(nodes.check_for_panics().map_err(Into::into));
    if !findings.complaints.is_empty() {
        let logs = nodes.keep_logs().map_err(InteropError::io("keeping what the nodes said"))?;
        eprintln!("what the nodes said: {}", logs.display());
    }
    Ok(())
}

impl Trial<'_> {
    fn run(mut self, lasts: Duration, findings: &mut Findings) -> Result<(), InteropError> {
        self.wait_for_client_progress("the start")?;
        let mut losses = vec![(Loss::Killed, 0), (Loss::Stopped, 0)];
        losses.extend(self.network.iter().map(|_| (Loss::Cut, 0)));
        let since = Stopwatch::start();
        for round in (0..).take_while(|_| since.left_of(lasts).is_some()) {
            let index = round % losses.len();
            let (loss, times) = &mut losses[index];
            *times += 1;
            self.lose(*loss, round)?;
        }
        let losses: Vec<String> =
            losses.iter().map(|(loss, times)| format!("{times} {}", name(*loss))).collect();
        findings.facts.push(format!("transactions: nodes in {:.0?}: {}", since.elapsed(), losses.join(", ")));

        self.lanes.iter_mut().for_each(Lane::end_input);
        while !self.lanes.iter().all(Lane::is_through) {
            self.wait_for_client_progress("the end of its input")?;
        }
        self.work_until(EVALUATED_WITHIN, |trial| trial.smoke.as_ref().is_none_or(Smoke::is_evaluated))?;
        for lane in self.lanes {
            findings.note(lane.finish());
        }
        if let Some(smoke) = self.smoke {
            findings.note(smoke.finish());
        }
        Ok(())
    }

    /// Takes a node down for a while, and meanwhile kills a worker, cycling through the kinds of workers.
    fn lose(&mut self, loss: Loss, round: usize) -> Result<(), InteropError> {
        let node = self.dice.between(0, 2) as usize;
        let lost = match loss {
            Loss::Killed => self.nodes.kill(node),
            Loss::Stopped => self.nodes.stop(node),
            Loss::Cut => self.network.iter().try_for_each(|network| network.isolate(node)),
        };
        lost.map_err(InteropError::io("losing a node"))?;
        let half = self.dice.milliseconds(LOST_MS[0], LOST_MS[1]) / 2;
        self.work_until(half, |_| false)?;
        let index = round % (self.lanes.len() + 1);
        match self.lanes.get_mut(index) {
            Some(lane) => lane.kill_worker()?,
            None => self.smoke.iter_mut().try_for_each(Smoke::kill_worker)?,
        }
        self.work_until(half, |_| false)?;
        let back = match loss {
            Loss::Killed => self.nodes.start(node),
            Loss::Stopped => self.nodes.go_on(node),
            Loss::Cut => self.network.iter().try_for_each(Network::heal),
        };
        back.map_err(InteropError::io("bringing a node back"))?;
        self.nodes.wait_until_healthy(WHOLE_WITHIN)?;
        self.wait_for_client_progress(&format!("node {} was {} for {:.1?}", node + 1, name(loss), 2 * half))
    }

    /// Waits until each lane has committed more than before, or has committed everything.
    fn wait_for_client_progress(&mut self, since: &str) -> Result<(), InteropError> {
        self.lanes.iter_mut().try_for_each(Lane::tend)?;
        let before: Vec<usize> = self.lanes.iter().map(Lane::seen).collect();
        let stuck = |lanes: &[Lane<'_>]| {
            lanes.iter().zip(&before).position(|(lane, &before)| lane.seen() == before && !lane.is_through())
        };
        self.work_until(PROGRESS_TIMEOUT, |trial| stuck(&trial.lanes).is_none())?;
        stuck(&self.lanes).map_or(Ok(()), |index| {
            Err(self.lanes[index].wrong(&format!("stands still {PROGRESS_TIMEOUT:?} after {since}")))
        })
    }

    /// Keeps all workers running until `is_done` returns true or `limit` has passed.
    fn work_until(&mut self, limit: Duration, is_done: impl Fn(&Self) -> bool) -> Result<(), InteropError> {
        let mut tended = Ok(());
        wait_until(limit, || {
            tended = self
                .lanes
                .iter_mut()
                .try_for_each(Lane::tend)
                .and_then(|()| self.smoke.iter_mut().try_for_each(Smoke::tend));
            tended.is_err() || is_done(self)
        });
        tended
    }
}

const fn name(loss: Loss) -> &'static str {
    match loss {
        Loss::Killed => "killed",
        Loss::Stopped => "stopped",
        Loss::Cut => "cut off",
    }
}
