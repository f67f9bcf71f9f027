//! Consumer groups on a node whose disk is full. The tests are skipped without the right to mount one.

use std::fs::{self, File};
use std::io::{self, Read};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use ringmain_tests::process::Node;
use ringmain_tests::skip::skip;
use ringmain_wire::kafka::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};

use super::cluster::wait;
use super::{PROGRAM, exchange, ringmain};

const FLAGS: &str =
    "--native 127.0.0.1:0 --kafka 127.0.0.1:0 --shards 1 --no-pin --memory 128MiB --log-size 64MiB";
const RECORDS: &str = "0\n1\n2\n3\n4\n";

/// A node on a small filesystem in memory, with [`RECORDS`] in the topic `orders`.
struct SmallNode(Node);

impl SmallNode {
    fn start(test: &str) -> Option<Self> {
        let parent = Path::new(env!("CARGO_TARGET_TMPDIR"));
        let node = Node::new(Path::new(PROGRAM), parent, FLAGS.split_whitespace()).unwrap();
        let data = node.files.path().join("data");
        fs::create_dir(&data).unwrap();
        let mounted =
            Command::new("mount").args(["-t", "tmpfs", "-o", "size=128m", "tmpfs"]).arg(data).output();
        if !mounted.is_ok_and(|it| it.status.success()) {
            skip(test, "a tmpfs cannot be mounted");
            return None;
        }
        let mut node = Self(node);
        node.0.restart().unwrap();
        fs::write(node.0.files.path().join("records"), RECORDS).unwrap();
        for line in ["topic create orders", "topic create filler", "topic produce orders records"] {
            node.run(line).unwrap();
        }
        Some(node)
    }

    /// Returns a command's output, which is followed by its errors if it fails.
    fn run(&self, line: &str) -> Result<String, String> {
        let mut command = ringmain(line);
        command.current_dir(&self.0.files).env("RINGMAIN_BROKER", self.0.address("native").to_string());
        let output = command.output().unwrap();
        let [printed, errors] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        if output.status.success() { Ok(printed) } else { Err(printed + &errors) }
    }

    fn wait_for_health(&self, is_right: impl Fn(&str) -> bool) {
        wait(|| self.run("cluster health").unwrap_or_else(|it| it), |health| is_right(health));
    }

    /// Takes the free space, and produces until the node needs some.
    fn fill(&self) {
        let files = self.0.files.path();
        let mut ballast = File::create(files.join("data/ballast")).unwrap();
        io::copy(&mut io::repeat(0).take(1 << 30), &mut ballast).unwrap_err();
        fs::write(files.join("filler"), ("x".repeat(999) + "\n").repeat(500)).unwrap();
        let produce = || self.run("topic produce filler filler --timeout 2s");
        wait(produce, |result| result.as_ref().is_err_and(|error| error.contains("full"))).unwrap_err();
        self.wait_for_health(|health| health.contains("disk is full"));
    }

    fn free(&self) {
        fs::remove_file(self.0.files.path().join("data/ballast")).unwrap();
        self.wait_for_health(|health| !health.contains("disk is full"));
    }
}

impl Drop for SmallNode {
    fn drop(&mut self) {
        self.0.kill();
        let _ = Command::new("umount").arg("--lazy").arg(self.0.files.path().join("data")).status();
    }
}

#[test]
fn the_first_group_reads_a_full_disk_and_gets_again_what_it_could_not_commit() {
    let Some(node) = SmallNode::start("a group on a full disk") else { return };
    node.fill();
    let consume = "topic consume orders --group billing -e";
    let printed = node.run(consume).unwrap_err();
    assert!(printed.starts_with(RECORDS) && printed.contains("gets the records again"), "{printed}");
    let described = node.run("group describe billing").unwrap_or_else(|it| it);
    assert!(!described.contains("ringmain-cli"), "the consumer has not left: {described}");
    node.free();
    assert_eq!(node.run(consume).unwrap(), RECORDS);
    assert_eq!(node.run(consume).unwrap(), "");
}

#[test]
fn a_loss_is_counted_while_the_disk_is_full() {
    let Some(node) = SmallNode::start("a loss on a full disk") else { return };
    node.run("group seek billing --topic orders --to 1").unwrap();
    node.fill();
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 4 }];
    let topics = vec![DeleteRecordsTopic { name: "orders", partitions }];
    let mut kafka = TcpStream::connect(node.0.address("kafka")).unwrap();
    exchange(&mut kafka, 2, &DeleteRecordsRequest { topics, timeout_ms: 30_000 });
    assert_eq!(node.run("topic consume orders -e").unwrap(), "4\n");
    node.wait_for_health(|health| health.contains("disk is full") && health.contains("has lost 3 records"));
}
