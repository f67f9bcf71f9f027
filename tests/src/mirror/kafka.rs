//! Migrates from a Kafka broker that requires SASL_SSL and checks ACLs, to three nodes.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use ringmain_client::PartitionIndex;
use ringmain_client::blocking::Client;
use ringmain_tests::clock::now_ms;
use ringmain_tests::outcome::{Outcome, TIMEOUT, ensure, ensure_eventually};
use serde_json::{Value, json};

use super::{is_copying, wait_for_mirror};
use crate::failover::Nodes;
use crate::interop::{CLIENTS, Kafka, Program, Programs};
use crate::tier::backup::{run_command, with_logs};
use crate::tier::records::{order, read_all};
use crate::tier::server::ringmain;

/// The clients, each with a group of its name. The first also runs Kafka's tools, and the second has transactions.
const GROUPS: [&str; 3] = ["java", "librdkafka", "franz-go"];
/// The topic that the groups read.
const ORDERS: &str = "orders";
/// The password of the mirror's user at the source.
const PASSWORD: &str = "pencil-of-the-mirror";
const ACLS: &str = "org.apache.kafka.tools.AclCommand";
const CONFIGS: &str = "kafka.admin.ConfigCommand";

/// Runs the scenario.
///
/// # Errors
/// Fails if a record, setting, ACL or quota differs after the promotion, or if a group skips or repeats a record.
pub fn run() -> Outcome {
    let mut nodes = Nodes::new(None)?;
    let arguments = ["--auth", "off", "--http", "off"].map(str::to_owned);
    (0..3).for_each(|node| nodes.set_extra_args(node, arguments.to_vec()));
    let logs = tempfile::Builder::new().prefix("mirror-clients-").tempdir()?;
    let clients = CLIENTS.iter().filter(|client| GROUPS.contains(&client.name));
    let programs = Programs::install(clients, logs.path())?;
    if programs.libraries().count() < GROUPS.len() {
        // The installation has reported the skip.
        return Ok(());
    }
    let kafka = start_kafka(&programs.packages, nodes.scratch())?;
    nodes.start_all()?;
    with_logs(nodes, |nodes| migrate(nodes, &kafka, &programs))
        .map_err(|error| format!("{error}\nthe clients' logs: {}", logs.keep().display()).into())
}

/// Starts Kafka. Its third listener is for itself and its tools, and has no authentication.
fn start_kafka<'a>(packages: &'a Path, scratch: &Path) -> Outcome<Kafka<'a>> {
    let mut generate = ringmain()?;
    let made =
        generate.args(["generate", "certificates", "--names", "127.0.0.1", "--out"]).arg(scratch).output()?;
    ensure(made.status.success(), || format!("no certificates: {made:?}"))?;
    let store = scratch.join("keystore.pem");
    fs::write(&store, [fs::read(scratch.join("node.key"))?, fs::read(scratch.join("node.pem"))?].concat())?;
    let settings = |[clients, controller, internal]: [SocketAddr; 3]| {
        format!(
            "listeners=SASL_SSL://{clients},CONTROLLER://{controller},PLAINTEXT://{internal}\n\
             advertised.listeners=SASL_SSL://{clients},PLAINTEXT://{internal}\n\
             listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
             ssl.keystore.type=PEM\nssl.keystore.location={}\n\
             sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256\n\
             listener.name.sasl_ssl.plain.sasl.jaas.config={MODULES}.plain.PlainLoginModule required user_admin=\"secret\";\n\
             listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config={MODULES}.scram.ScramLoginModule required;\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:admin;User:ANONYMOUS\n\
             offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\n\
             group.initial.rebalance.delay.ms=0\nlog.cleaner.backoff.ms=200",
            store.display(),
            MODULES = "org.apache.kafka.common.security",
        )
    };
    Ok(Kafka::start(packages, settings)?)
}

fn migrate(nodes: &Nodes, kafka: &Kafka<'_>, programs: &Programs) -> Outcome {
    let ca = nodes.scratch().join("ca.pem");
    let login =
        json!({"do": "log-in", "mechanism": "PLAIN", "user": "admin", "password": "secret", "ca": ca});
    let mut source = Clients::start(&programs.with_login(login), &kafka.address().to_string())?;
    let tools = kafka.addresses()[2];
    grant_access(&mut source, tools)?;
    fill(&mut source, tools, nodes.scratch())?;
    source.join()?;
    source.consume([50; 3])?;

    let client = nodes.wait_until_healthy(TIMEOUT)?;
    fs::write(nodes.scratch().join("password"), PASSWORD)?;
    let options = "--source-tls --source-ca ca.pem --source-user mirror --source-password-file password";
    run_command(nodes, &format!("mirror create move --from kafka://{} {options}", kafka.address()))?;
    wait_for_mirror(&client, "the first copy", |mirror| is_copying(mirror, 7) && mirror.groups.len() == 3)?;

    source.create("later", 1, &json!({"retention.ms": "7200000"}))?;
    source.produce("later", "none", &records(0..20, 1))?;
    source.send_request(&json!({"do": "enlarge", "topic": "codecs", "partitions": 2}))?;
    // This producer has not written to the topic yet, so it has not cached the old partition count.
    source.transact("codecs", true, &records(500..540, 2))?;
    source.tool(tools, CONFIGS, "--alter --topic orders --add-config retention.ms=172800000")?;
    source.produce(ORDERS, "lz4", &records(300..600, 3))?;
    wait_for_mirror(&client, "the later topic and partition", |mirror| is_copying(mirror, 9))?;

    // The first group reads to the end and stays. The others stop with a backlog.
    source.consume([550, 170, 333])?;
    for program in &mut source.programs[1..] {
        program.send_request(&json!({"do": "leave", "member": "member"}))?;
    }
    run_command(nodes, "mirror promote move --timeout 90s")?;

    let Clients { written, seen, .. } = source;
    let mut target = Clients { written, seen, ..Clients::start(programs, &nodes.kafka_brokers())? };
    target.produce(ORDERS, "zstd", &records(600..690, 3))?;
    check_records(&mut target, &client)?;
    check_settings(nodes, &mut target)?;
    target.join()?;
    target.consume([0, 1, 2].map(|group| target.written[ORDERS].len() - target.seen[group].len()))?;
    for (group, seen) in GROUPS.iter().zip(&target.seen) {
        compare(&format!("the group {group}"), seen.clone(), &target.written[ORDERS])?;
    }
    for node in 0..3 {
        ensure(!fs::read_to_string(nodes.log(node))?.contains(PASSWORD), || {
            "a log has the password".to_owned()
        })?;
    }
    let count: usize = target.written.values().map(Vec::len).sum();
    println!("kafka: {count} records are at their offsets, and three groups have seen each order once");
    Ok(())
}

/// Creates the mirror's user with no more than the permissions it needs, and an ACL and a quota to be copied.
fn grant_access(source: &mut Clients, tools: SocketAddr) -> Outcome {
    let user = format!("--alter --user mirror --add-config SCRAM-SHA-256=[password={PASSWORD}]");
    source.tool(tools, CONFIGS, &user)?;
    source.tool(tools, CONFIGS, "--alter --user billing --add-config consumer_byte_rate=1234567")?;
    for rule in [
        "User:mirror --topic * --operation Read --operation DescribeConfigs",
        "User:mirror --group * --operation Describe",
        "User:mirror --cluster --operation Describe --operation DescribeConfigs",
        "User:billing --topic invoices- --resource-pattern-type prefixed --operation Read",
    ] {
        source.tool(tools, ACLS, &format!("--add --allow-principal {rule}"))?;
    }
    Ok(())
}

/// Creates and writes the topics that exist before the mirror.
fn fill(source: &mut Clients, tools: SocketAddr, scratch: &Path) -> Outcome {
    let compacted =
        json!({"cleanup.policy": "compact", "segment.ms": "60000", "min.cleanable.dirty.ratio": "0.01"});
    source.create("table", 1, &compacted)?;
    // Compaction removes the first and last records of batches, some in between, and the whole second batch.
    for (numbers, codec) in [(0..40, "gzip"), (41..42, "none"), (80..120, "zstd")] {
        let mut batch = records(numbers, 1);
        for (index, record) in batch.iter_mut().enumerate() {
            record["key"] = text(if index % 3 == 0 { "same".to_owned() } else { format!("{codec}-{index}") });
            record["timestamp"] = json!(now_ms() - 600_000);
        }
        source.produce("table", codec, &batch)?;
    }
    let table = source.written.get_mut("table").ok_or("no table")?;
    let last = table.last().cloned();
    table.retain(|record| record["key"] != text("same") || Some(record) == last.as_ref());
    // This record's later timestamp closes the segment.
    source.produce("table", "none", &records(1..2, 1))?;

    source.create(ORDERS, 3, &json!({"retention.ms": "86400000", "max.message.bytes": "2000000"}))?;
    source.produce(ORDERS, "snappy", &records(0..300, 3))?;
    source.create("codecs", 1, &json!({}))?;
    for (codec, first) in ["none", "gzip", "snappy", "lz4", "zstd"].into_iter().zip((0..).step_by(100)) {
        source.produce("codecs", codec, &records(first..first + 100, 1))?;
    }
    source.create("payments", 1, &json!({}))?;
    for (commits, first) in [false, true, false, false, true, false].into_iter().zip((0..).step_by(20)) {
        source.transact("payments", commits, &records(first..first + 20, 1))?;
    }

    // The new start is inside a batch.
    source.create("trimmed", 1, &json!({}))?;
    source.produce("trimmed", "lz4", &records(0..100, 1))?;
    let file = scratch.join("starts.json");
    fs::write(
        &file,
        json!({"version": 1, "partitions": [{"topic": "trimmed", "partition": 0, "offset": 37}]}).to_string(),
    )?;
    let delete = "org.apache.kafka.tools.DeleteRecordsCommand";
    source.tool(tools, delete, &format!("--offset-json-file {}", file.display()))?;
    source.written.get_mut("trimmed").ok_or("no trimmed topic")?.drain(..37);

    ensure_eventually("Kafka to compact", || Ok(source.read("table")? == source.written["table"]))
}

/// Checks all topics with Kafka's client, which would show aborted records, and checks that they have no further records.
fn check_records(target: &mut Clients, client: &Client) -> Outcome {
    for (topic, written) in target.written.clone() {
        compare(topic, target.read(topic)?, &written)?;
        let partitions = 0..client.describe_topic(topic)?.partitions.len();
        let counts = partitions.map(|index| Ok(read_all(client, topic, PartitionIndex(index as _))?.len()));
        let count = counts.sum::<Outcome<usize>>()?;
        ensure(count == written.len(), || format!("{topic} has {count} records, not {}", written.len()))?;
    }
    Ok(())
}

fn check_settings(nodes: &Nodes, target: &mut Clients) -> Outcome {
    for (topic, key, value) in [
        (ORDERS, "retention.ms", "172800000"),
        (ORDERS, "max.message.bytes", "2000000"),
        ("table", "cleanup.policy", "compact"),
        ("later", "retention.ms", "7200000"),
    ] {
        let described = target.send_request(&json!({"do": "describe", "topic": topic}))?;
        ensure(described["settings"][key] == value, || format!("{topic} lacks {key}={value}: {described}"))?;
    }
    let acls = run_command(nodes, "acl list")?;
    let is_rule = |line: &str| ["billing", "invoices-", "yes", "read"].iter().all(|word| line.contains(word));
    ensure(acls.lines().any(is_rule), || format!("the ACL is missing:\n{acls}"))?;
    let quotas = run_command(nodes, "quota list --format json")?;
    ensure(quotas.contains("billing") && quotas.contains("1234567"), || {
        format!("the quota is missing:\n{quotas}")
    })
}

/// Checks that two lists have the same records, each as often, in any order.
fn compare(what: &str, mut found: Vec<Value>, written: &[Value]) -> Outcome {
    let mut written = written.to_vec();
    for list in [&mut found, &mut written] {
        list.sort_by_key(|record| (record["partition"].as_i64(), record["offset"].as_i64()));
    }
    let differing = (0..found.len().max(written.len())).find(|&index| found.get(index) != written.get(index));
    differing.map_or(Ok(()), |index| {
        Err(format!("{what} has {:?} in place of {:?}", found.get(index), written.get(index)).into())
    })
}

/// Returns numbered records, spread over `partitions`. Some lack a key, a value or a header's value.
fn records(numbers: Range<u64>, partitions: u64) -> Vec<Value> {
    let now = now_ms();
    let record = |number: u64| {
        json!({
            "partition": number % partitions,
            "key": (!number.is_multiple_of(7)).then(|| text(format!("key-{number}"))),
            "value": (number % 11 != 5).then(|| text(order(number))),
            "headers": [["number", text(number.to_be_bytes())], ["empty", null]],
            "timestamp": now - (number % 13) as i64,
        })
    };
    numbers.map(record).collect()
}

fn text(bytes: impl AsRef<[u8]>) -> Value {
    BASE64_STANDARD.encode(bytes).into()
}

/// The clients of one cluster, and what they have written and consumed.
struct Clients {
    /// In the order of [`GROUPS`].
    programs: Vec<Program>,
    /// The records that each topic must have.
    written: BTreeMap<&'static str, Vec<Value>>,
    /// The records that each group has consumed.
    seen: [Vec<Value>; 3],
}

impl Clients {
    fn start(programs: &Programs, brokers: &str) -> Outcome<Self> {
        let clients = GROUPS.iter().filter_map(|name| CLIENTS.iter().find(|client| client.name == *name));
        let programs = clients.map(|client| programs.start_one(client, brokers)).collect::<Result<_, _>>()?;
        Ok(Self { programs, written: BTreeMap::new(), seen: Default::default() })
    }

    fn send_request(&mut self, command: &Value) -> Outcome<Value> {
        Ok(self.programs[0].send_request(command)?)
    }

    fn tool(&mut self, broker: SocketAddr, class: &str, line: &str) -> Outcome {
        let line = format!("--bootstrap-server {broker} {line}");
        let arguments: Vec<_> = line.split(' ').collect();
        let response = self.send_request(&json!({"do": "tool", "class": class, "arguments": arguments}))?;
        ensure(response["exit"] == 0, || format!("{class} {line}: {response}"))
    }

    fn create(&mut self, topic: &str, partitions: u32, settings: &Value) -> Outcome {
        self.send_request(
            &json!({"do": "create", "topic": topic, "partitions": partitions, "settings": settings}),
        )
        .map(drop)
    }

    fn produce(&mut self, topic: &'static str, codec: &str, records: &[Value]) -> Outcome {
        let command =
            json!({"do": "produce", "topic": topic, "codec": codec, "idempotent": true, "records": records});
        let response = self.send_request(&command)?;
        self.note(topic, records, &response);
        Ok(())
    }

    fn transact(&mut self, topic: &'static str, commits: bool, records: &[Value]) -> Outcome {
        let command = json!({"do": "transact", "topic": topic, "commits": commits, "records": records});
        let response = self.programs[1].send_request(&command)?;
        if commits {
            self.note(topic, records, &response);
        }
        Ok(())
    }

    /// Adds acknowledged records to those that the topic must have.
    fn note(&mut self, topic: &'static str, records: &[Value], response: &Value) {
        for (index, mut record) in records.iter().cloned().enumerate() {
            record["topic"] = topic.into();
            record["offset"] = response["offsets"][index].clone();
            self.written.entry(topic).or_default().push(record);
        }
    }

    /// Reads at least as many records as the topic must have, with `read_uncommitted`.
    fn read(&mut self, topic: &str) -> Outcome<Vec<Value>> {
        let mut response =
            self.send_request(&json!({"do": "read", "topics": [topic], "count": self.written[topic].len()}))?;
        Ok(serde_json::from_value(response["records"].take())?)
    }

    fn join(&mut self) -> Outcome {
        for (program, group) in self.programs.iter_mut().zip(GROUPS) {
            program.send_request(&json!({
                "do": "join", "member": "member", "group": group, "topic": ORDERS, "assignor": "range", "instance": null,
            }))?;
        }
        Ok(())
    }

    /// Has each group consume a number of records and commit.
    fn consume(&mut self, counts: [usize; 3]) -> Outcome {
        for ((program, seen), count) in self.programs.iter_mut().zip(&mut self.seen).zip(counts) {
            let mut response =
                program.send_request(&json!({"do": "poll", "member": "member", "count": count}))?;
            seen.extend(serde_json::from_value::<Vec<Value>>(response["records"].take())?);
            program.send_request(&json!({"do": "commit", "member": "member"}))?;
        }
        Ok(())
    }
}
