//! Checks a cluster with kcat, a Kafka client that is built on librdkafka.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use ringmain_tests::outcome::{Outcome, ensure};
use serde_json::Value;

use super::host::Host;
use super::{items, output, text};

/// The arguments of `ringmain` that create the topic for [`Kcat::round_trip`].
pub(super) const CREATE_TOPIC: &str = "topic create kafka --partitions 6";

pub(super) struct Kcat<'a> {
    pub(super) host: &'a Host,
    /// The client's network namespace, or `None` for the host's.
    pub(super) from: Option<&'a str>,
    /// The bootstrap address, followed by any further arguments.
    pub(super) broker: &'a str,
}

impl Kcat<'_> {
    fn run(&self, arguments: &str) -> Outcome<String> {
        let mut command = Command::new("timeout");
        command.arg("120").current_dir(&self.host.scratch);
        if let Some(from) = self.from {
            let script = r#"mount --bind container-hosts /etc/hosts; exec "$@""#;
            command.args(["ip", "netns", "exec", from, "sh", "-ec", script, "sh"]);
        }
        output(command.args(format!("kcat -b {} {arguments}", self.broker).split_whitespace()))
    }

    /// Checks the advertised addresses, writes to all partitions, and reads the records back in a consumer group. Returns the number of
    /// records in the topic.
    pub(super) fn round_trip(&self, advertised: &[impl AsRef<str>]) -> Outcome<usize> {
        static ROUND: AtomicU32 = AtomicU32::new(0);
        let metadata: Value = serde_json::from_str(&self.run("-L -J -t kafka")?)?;
        let found: BTreeSet<&str> = items(&metadata["brokers"]).iter().map(|it| text(&it["name"])).collect();
        let expected: BTreeSet<&str> = advertised.iter().map(AsRef::as_ref).collect();
        ensure(found == expected, || format!("{} advertises {found:?}, not {expected:?}", self.broker))?;
        let round = ROUND.fetch_add(1, Ordering::Relaxed);
        let records: Vec<String> = (0..60).map(|key| format!("{key}:{round}")).collect();
        std::fs::write(self.host.scratch.join("records"), records.join("\n") + "\n")?;
        self.run("-P -t kafka -K : -X enable.idempotence=true -l records")?;
        let read = self.run(&format!("-G group-{round} -X auto.offset.reset=earliest -e -K : kafka"))?;
        let is_whole = records.iter().all(|record| read.lines().filter(|line| line == record).count() == 1);
        ensure(is_whole, || format!("round {round} through {} read only:\n{read}", self.broker))?;
        Ok(read.lines().count())
    }
}
