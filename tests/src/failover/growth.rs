//! Changes a cluster under load with the operators' commands: one node becomes three, more join, the first one leaves, a disk is wiped, a
//! partition has five replicas for a while, and moves lose their target and their controller.

use std::process::{Command, Stdio};
use std::time::Duration;

use ringmain_client::blocking::Client;
use ringmain_client::{CreateTopicRequest, ProduceRecord, ProducerConfig};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::process::PROGRAM;
use ringmain_tests::wait::wait_until;
use ringmain_wire::ids::PartitionIndex;

use super::follower::{times, wait_until_replicas_in_sync};
use super::load::Load;
use super::nodes::Nodes;
use super::report::{evaluate, is_sound};
use super::{FailoverError, TOPIC, WHOLE_WITHIN};
use crate::siege::goals::{Figures, Goal, Reporting};
use crate::siege::latencies::{Latencies, milliseconds};

const PARTITIONS: u32 = 6;
const PRODUCERS: u16 = 3;
const MEMBERS: usize = 2;
/// The topic that has to be moved, besides the records that arrive meanwhile.
const ARCHIVE: &str = "archive";
const ARCHIVE_BYTES: usize = 48 << 20;
const VALUE_BYTES: usize = 16 << 10;
/// The throttle of the moves whose rate is measured, in bytes per second.
const THROTTLE: u64 = 4 << 20;
/// How long latencies are measured on a cluster at rest, and the minimum for each change.
const MEASURED: Duration = Duration::from_secs(5);
/// How long one change may take, in seconds.
const DONE_WITHIN: &str = "120";

type Done = Result<(), FailoverError>;
/// The ids of the nodes that hold each partition, by topic.
type Placements = Vec<(String, Vec<Vec<u32>>)>;

/// Changes the cluster under a load of `rate` records per second.
///
/// # Errors
/// Returns an error if a record is lost, a change does not finish or has the wrong result, or an enforced goal is missed.
pub fn run(rate: u32, reporting: Reporting) -> Done {
    let mut nodes = Nodes::new(None)?;
    (nodes.members, nodes.are_joining, nodes.are_mixed, nodes.have_usual_logs) = (vec![0], true, false, true);
    nodes.shards = [2, 1, 1];
    nodes.start(0)?;
    let client = nodes.wait_until_healthy(WHOLE_WITHIN)?;
    client.create_topic(CreateTopicRequest::new(TOPIC, PARTITIONS))?;
    write_archive(&client)?;
    // The clients know only the first node, which is going to leave.
    let mut load =
        Load::of_several(&nodes, &nodes.broker(0), PRODUCERS, rate / u32::from(PRODUCERS), PARTITIONS)?;
    load.add_group(&nodes.broker(0), MEMBERS)?;
    let mut figures = Figures::of(format!("a cluster changes under {rate} records/s"));
    let changed = Run { nodes: &mut nodes, load: &load, figures: &mut figures }.change();
    let finished = changed.and_then(|()| load.finish(&nodes));
    let history = nodes.explain(finished, is_sound)?;
    let evaluated = evaluate(&history);
    figures.finish(reporting)?;
    evaluated
}

fn write_archive(client: &Client) -> Done {
    client.create_topic(CreateTopicRequest::new(ARCHIVE, 3))?;
    let producer = client.producer(ProducerConfig::default());
    let value = vec![b'.'; VALUE_BYTES];
    for number in 0..(ARCHIVE_BYTES / VALUE_BYTES) as u32 {
        let partition = Some(PartitionIndex(number % 3));
        producer.post(ARCHIVE, &ProduceRecord { partition, ..ProduceRecord::new(&value) })?;
    }
    Ok(producer.close()?)
}

fn expect(holds: bool, otherwise: impl FnOnce() -> String) -> Done {
    if holds { Ok(()) } else { Err(FailoverError::NotHealthy(otherwise())) }
}

struct Run<'a> {
    nodes: &'a mut Nodes,
    load: &'a Load,
    figures: &'a mut Figures,
}

impl Run<'_> {
    fn change(&mut self) -> Done {
        self.load.wait(MEASURED);
        let grown = self.measure(Self::become_three)?;
        self.load.wait(MEASURED);
        let three = self.load.measure(2 * MEASURED);
        self.figures.add(
            "p99 of acknowledgements, three nodes at rest",
            milliseconds(three.percentile(99)),
            "ms",
            Goal::Reported,
        );
        let changes = [
            ("while one node becomes three, times that", grown),
            ("while a fourth joins, times that", self.measure(|run| run.join(3))?),
            ("while the first is decommissioned, times that", self.measure(Self::decommission_first)?),
            ("while a disk is wiped and filled, times that", self.measure(Self::wipe)?),
            ("while three copies become five and three, times that", self.measure(Self::five_and_back)?),
        ];
        for (what, (latencies, gap)) in changes {
            self.figures.add(what, times(&three, &latencies), "x", Goal::BelowWhenQuiet(2.0));
            self.figures.add(
                "  its longest time without an acknowledgement",
                milliseconds(gap),
                "ms",
                Goal::Reported,
            );
        }
        self.lose_target_and_controller()?;
        self.lose_for_good()
    }

    /// Returns the latencies during a change, and the longest time in which a partition acknowledged nothing.
    fn measure(&mut self, change: fn(&mut Self) -> Done) -> Result<(Latencies, Duration), FailoverError> {
        self.load.begin_latencies();
        self.load.begin_gap();
        let began = Stopwatch::start();
        change(self)?;
        self.load.wait(began.left_of(MEASURED).unwrap_or_default());
        Ok((self.load.take_latencies(), self.load.longest_gap()))
    }

    /// Runs `ringmain cluster …`, which must succeed, and returns its output.
    fn command(&self, words: &[&str]) -> Result<String, FailoverError> {
        let (ended_well, said) = self.try_command(words)?;
        expect(ended_well, || format!("cluster {}: {said}", words.join(" "))).map(|()| said)
    }

    fn try_command(&self, words: &[&str]) -> std::io::Result<(bool, String)> {
        let mut command = Command::new(self.nodes.scratch().join(PROGRAM));
        command.arg("cluster").args(words).args(["--broker", &self.nodes.brokers()]).stdin(Stdio::null());
        let output = command.output()?;
        Ok((
            output.status.success(),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        ))
    }

    fn wait_for_rest(&self) -> Done {
        self.command(&["reassign", "--status", "--wait", DONE_WITHIN])?;
        self.nodes.wait_until_replicas_in_sync(WHOLE_WITHIN)
    }

    fn placements(&self) -> Result<Placements, FailoverError> {
        let topics = self.nodes.connect(&self.nodes.brokers())?.layout(true)?.topics;
        let numbers = |nodes: Vec<ringmain_wire::ids::NodeId>| nodes.iter().map(|node| node.get()).collect();
        Ok(topics
            .into_iter()
            .map(|topic| (topic.name, topic.partitions.into_iter().map(numbers).collect()))
            .collect())
    }

    /// Checks that the placement of every partition of every topic satisfies `is_so`.
    fn expect_placements(&self, should: &str, is_so: impl Fn(&[u32]) -> bool) -> Done {
        let placements = self.placements()?;
        let is_right = placements.iter().all(|(_, partitions)| partitions.iter().all(|nodes| is_so(nodes)));
        expect(is_right && placements.len() > 2, || format!("all partitions should {should}: {placements:?}"))
    }

    fn placement_of(&self, topic: &str) -> Result<Vec<u32>, FailoverError> {
        let found = self.placements()?.into_iter().find(|(name, _)| name == topic);
        Ok(found.map(|(_, mut partitions)| partitions.swap_remove(0)).unwrap_or_default())
    }

    /// Requests a move of the first partition of a topic.
    fn reassign(&self, topic: &str, nodes: &[u32], further: &[&str]) -> Done {
        let plan = self.nodes.scratch().join("plan.json");
        let partitions = [serde_json::json!({ "topic": topic, "partition": 0, "replicas": nodes })];
        std::fs::write(&plan, serde_json::json!({ "version": 1, "partitions": partitions }).to_string())?;
        self.command(&[&["reassign", "--plan", &plan.to_string_lossy()], further].concat()).map(drop)
    }

    fn expect_position(&self, topic: &str, wanted: &[u32]) -> Done {
        self.wait_for_rest()?;
        let found = self.placement_of(topic)?;
        expect(found == wanted, || format!("{topic} should be on {wanted:?}, and is on {found:?}"))
    }

    fn start_joining(&mut self, node: usize) -> Done {
        let others = self.nodes.members.iter().filter(|&&other| other != node);
        let others: Vec<String> = others.map(|&other| self.nodes.peer_address(other)).collect();
        self.nodes.set_extra_args(node, vec!["--join".to_owned(), others.join(",")]);
        Ok(self.nodes.start(node)?)
    }

    fn join(&mut self, node: usize) -> Done {
        self.start_joining(node)?;
        self.nodes.members.push(node);
        self.nodes.wait_until_healthy(WHOLE_WITHIN).map(drop)
    }

    fn become_three(&mut self) -> Done {
        self.join(1)?;
        self.join(2)?;
        self.wait_for_rest()?;
        self.expect_placements("have three replicas", |nodes| nodes.len() == 3)
    }

    fn moved_bytes(&self) -> Result<u64, FailoverError> {
        let mut bytes = 0;
        for &node in &self.nodes.members {
            let stats = self.nodes.connect(&self.nodes.broker(node))?.stats()?;
            let counters = stats.shards.iter().flat_map(|shard| &shard.counters);
            bytes += counters
                .filter(|counter| counter.name == "moved_bytes_total")
                .map(|counter| counter.value)
                .sum::<u64>();
        }
        Ok(bytes)
    }

    /// Decommissions the first node. All its replicas go to the fourth node, so a single node receives all moved data.
    fn decommission_first(&mut self) -> Done {
        let (before, began) = (self.moved_bytes()?, Stopwatch::start());
        self.command(&["decommission", "1", "--throttle", &THROTTLE.to_string(), "--wait", DONE_WITHIN])?;
        let moved = self.moved_bytes()? - before;
        let share = moved as f64 / began.elapsed().as_secs_f64() / THROTTLE as f64;
        self.figures.add("moved for the decommission, times the throttle", share, "x", Goal::Below(1.0));
        expect(moved >= ARCHIVE_BYTES as u64, || format!("only {moved} bytes are counted as moved"))?;
        self.nodes.members.remove(0);
        expect(self.nodes.end(0, WHOLE_WITHIN)?, || "the node that has left does not stop".to_owned())?;
        self.expect_placements("have three replicas, and none on node 1", |nodes| {
            nodes.len() == 3 && !nodes.contains(&1)
        })
    }

    fn wipe(&mut self) -> Done {
        self.nodes.end(2, WHOLE_WITHIN)?;
        self.nodes.set_data(2, self.nodes.scratch().join("replaced"));
        self.start_joining(2)?;
        wait_until_replicas_in_sync(self.nodes, self.load).map(drop)
    }

    fn five_and_back(&mut self) -> Done {
        self.join(4)?;
        self.join(5)?;
        for nodes in [&[2, 3, 4, 5, 6][..], &[6, 5, 2]] {
            self.reassign(TOPIC, nodes, &[])?;
            self.expect_position(TOPIC, nodes)?;
        }
        Ok(())
    }

    /// Checks that a move whose target is killed reports what it waits for and can be cancelled, and that one whose controller is killed
    /// continues.
    fn lose_target_and_controller(&mut self) -> Done {
        let before = self.placement_of(ARCHIVE)?;
        self.reassign(ARCHIVE, &[5, 6, 2], &["--throttle", "1MiB"])?;
        self.nodes.kill(4)?;
        let mut said = String::new();
        let is_reported = wait_until(WHOLE_WITHIN, || {
            said = self.try_command(&["health"]).map(|(_, said)| said).unwrap_or_default();
            said.lines().any(|line| line.contains("wait") && line.contains("node 5"))
        });
        if !is_reported {
            return Err(FailoverError::Unsaid(said));
        }
        self.command(&["reassign", "--cancel"])?;
        self.nodes.start(4)?;
        self.expect_position(ARCHIVE, &before)?;

        self.reassign(ARCHIVE, &[5, 6, 2], &["--throttle", "8MiB"])?;
        let controller = self.nodes.connect(&self.nodes.brokers())?.describe_cluster()?.controller;
        let controller = self
            .nodes
            .members
            .iter()
            .copied()
            .find(|node| node + 1 == controller.get() as usize)
            .unwrap_or(1);
        for node in [controller, 5] {
            self.load.wait(Duration::from_secs(1));
            self.nodes.kill(node)?;
            self.nodes.start(node)?;
        }
        self.expect_position(ARCHIVE, &[5, 6, 2])
    }

    /// Removes a dead node without its cooperation, and redistributes its replicas.
    fn lose_for_good(&mut self) -> Done {
        self.nodes.kill(1)?;
        self.nodes.members.retain(|&node| node != 1);
        self.command(&["decommission", "2", "--wait", DONE_WITHIN])?;
        self.wait_for_rest()?;
        self.command(&["balance", "--measure", "1", "--wait", DONE_WITHIN])?;
        self.expect_placements("have three replicas, and none on node 2", |nodes| {
            nodes.len() == 3 && !nodes.contains(&2)
        })
    }
}
