//! The programs that read one topic and write another in transactions, and how each is started.

use std::path::Path;
use std::process::Command;

use ringmain_tests::interop::install::Package;

use crate::interop::clients::{java, python};

/// A kind of worker program.
#[derive(Debug)]
pub(super) struct Kind {
    pub(super) name: &'static str,
    /// The client that it is built on, which also reads its output at the end.
    pub(super) client: &'static str,
    pub(super) package: &'static Package,
    pub(super) input: &'static str,
    pub(super) output: &'static str,
    /// Number of instances that share the input.
    pub(super) workers: usize,
    /// Number of records by which its input is kept ahead of its output.
    pub(super) backlog: usize,
    /// Whether it counts the input values instead of copying them.
    pub(super) counts: bool,
    command: fn(&Self, &Start<'_>) -> Command,
}

/// The parameters for starting a worker.
#[derive(Debug)]
pub(super) struct Start<'a> {
    pub(super) packages: &'a Path,
    pub(super) brokers: &'a str,
    /// Stays the same across the worker's restarts.
    pub(super) transactional_id: &'a str,
    /// The directory for its local state.
    pub(super) state: &'a Path,
}

pub(super) const KINDS: &[Kind] = &[
    Kind {
        package: &Package::KAFKA,
        // Each worker needs its own JVM.
        workers: 1,
        // It exits after copying the records that existed when it started.
        backlog: 800,
        command: message_copier,
        ..copier("java", "to-java", "from-java")
    },
    Kind {
        package: &Package::FRANZ_GO_COPIER,
        command: |kind, start| {
            kind.report(Command::new(start.packages.join(kind.package.name).join("copier")), start)
        },
        ..copier("franz-go", "to-franz-go", "from-franz-go")
    },
    copier("librdkafka", "to-librdkafka", "from-librdkafka"),
    Kind {
        command: |kind, start| kind.report(python(start.packages, "kafka_python_copier.py"), start),
        ..copier("kafka-python", "to-kafka-python", "from-kafka-python")
    },
    Kind {
        name: "streams",
        package: &Package::FRAMEWORKS,
        workers: 1,
        counts: true,
        command: |kind, start| {
            let mut command = java(start.packages, &[kind.package], "WordCount");
            command.arg(start.brokers).arg(start.state).arg("exactly_once_v2");
            command
        },
        ..copier("java", "lines", "words")
    },
];

const fn copier(client: &'static str, input: &'static str, output: &'static str) -> Kind {
    Kind {
        name: client,
        client,
        package: &Package::PYTHON,
        input,
        output,
        workers: 2,
        backlog: 120,
        counts: false,
        command: |kind, start| kind.report(python(start.packages, "librdkafka_copier.py"), start),
    }
}

impl Kind {
    pub(super) fn command(&self, start: &Start<'_>) -> Command {
        (self.command)(self, start)
    }

    /// Adds the arguments that all our copiers take.
    fn report(&self, mut command: Command, start: &Start<'_>) -> Command {
        command.args([start.brokers, self.input, self.output, self.name, start.transactional_id]);
        command
    }
}

/// The copier of Kafka's own system tests.
fn message_copier(kind: &Kind, start: &Start<'_>) -> Command {
    let class = "org.apache.kafka.tools.TransactionalMessageCopier";
    let mut command = java(start.packages, &[kind.package], class);
    command.args(["--broker-list", start.brokers, "--transactional-id", start.transactional_id]);
    // It requires a partition argument even when its group assigns the partitions.
    command.args(["--input-topic", kind.input, "--input-partition", "0", "--output-topic", kind.output]);
    command.args(["--consumer-group", kind.name, "--group-mode", "--use-group-metadata"]);
    command.args(["--transaction-size", "10", "--enable-random-aborts"]);
    command
}
