//! The tested clients, with their start commands and limitations.

use std::path::Path;
use std::process::Command;

use ringmain_tests::interop::install::{Package, sources};

/// A third-party Kafka client.
#[derive(Debug)]
pub struct Client {
    /// The client's name on the command line.
    pub name: &'static str,
    /// The packages that it needs.
    pub(super) packages: &'static [&'static Package],
    /// Builds the command for its program, given the folder of installed packages.
    command: fn(&Path) -> Command,
    /// Whether it sends headers whose value is null.
    pub(super) sends_null_headers: bool,
    /// Whether it sends records with neither key nor value.
    pub(super) sends_empty_records: bool,
    /// Whether it is limited to what a command line can express: non-empty text keys and headers, and no timestamps.
    pub(super) sends_texts_only: bool,
    /// Whether it supports groups and administration.
    pub(super) is_library: bool,
    /// Whether it supports broker-side assignment (`group.protocol=consumer`).
    pub(super) supports_consumer_protocol: bool,
    /// Whether it uses an assignor that no other client supports. Such clients have no static membership either.
    pub(super) has_own_assignor: bool,
    /// Whether its producers continue automatically after their topic is deleted and recreated.
    pub(super) survives_topic_recreation: bool,
}

/// All clients. Those with an admin client come first, because they create topics for the others.
pub const CLIENTS: &[Client] = &[
    Client {
        command: |packages| java(packages, &[&Package::JAVA, &Package::KAFKA], "Client"),
        packages: &[&Package::KAFKA, &Package::JAVA],
        supports_consumer_protocol: true,
        ..library("java")
    },
    Client {
        command: |packages| Command::new(packages.join(Package::FRANZ_GO.name).join("client")),
        packages: &[&Package::FRANZ_GO],
        survives_topic_recreation: false,
        ..library("franz-go")
    },
    Client {
        command: |packages| python(packages, "librdkafka.py"),
        packages: &[&Package::PYTHON],
        supports_consumer_protocol: true,
        ..library("librdkafka")
    },
    Client {
        command: |packages| python(packages, "kafka_python.py"),
        packages: &[&Package::PYTHON],
        sends_null_headers: false,
        sends_empty_records: false,
        ..library("kafka-python")
    },
    Client {
        command: |packages| Command::new(packages.join(Package::CONFLUENT_GO.name).join("client")),
        packages: &[&Package::CONFLUENT_GO],
        supports_consumer_protocol: true,
        ..library("confluent-kafka-go")
    },
    Client {
        command: |packages| {
            let mut command = Command::new("node");
            command.arg(sources().join("javascript/client.js"));
            command.env("NODE_PATH", packages.join(Package::JAVASCRIPT.name).join("node_modules"));
            command
        },
        packages: &[&Package::JAVASCRIPT],
        sends_null_headers: false,
        has_own_assignor: true,
        ..library("kafkajs")
    },
    Client {
        command: |packages| python(packages, "kcat.py"),
        packages: &[&Package::PYTHON, &Package::KCAT],
        sends_null_headers: false,
        sends_empty_records: false,
        sends_texts_only: true,
        is_library: false,
        ..library("kcat")
    },
];

const fn library(name: &'static str) -> Client {
    Client {
        name,
        packages: &[],
        command: |_| Command::new("false"),
        sends_null_headers: true,
        sends_empty_records: true,
        sends_texts_only: false,
        is_library: true,
        supports_consumer_protocol: false,
        has_own_assignor: false,
        survives_topic_recreation: true,
    }
}

impl Client {
    /// Returns the command for the client's program, using `packages`. The program's only argument is the broker's address.
    pub(super) fn command(&self, packages: &Path) -> Command {
        (self.command)(packages)
    }
}

/// Returns the command that runs a Java class from the given packages. The optimizing compiler does not pay off for programs that run for
/// seconds.
pub(super) fn java(packages: &Path, from: &[&Package], class: &str) -> Command {
    let folders = from.iter().map(|package| packages.join(package.name));
    let classes: Vec<String> = folders.map(|folder| format!("{0}:{0}/lib/*", folder.display())).collect();
    let mut command = Command::new("java");
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m", "-cp", &classes.join(":")]);
    command.args(["-Dorg.apache.logging.log4j.level=WARN", class]);
    command
}

/// Returns the command that runs a script from `tests/interop/python/`.
pub(super) fn python(packages: &Path, script: &str) -> Command {
    let mut command = Command::new(packages.join(Package::PYTHON.name).join("bin/python"));
    command.arg(sources().join("python").join(script));
    // Keep bytecode files out of the source tree.
    command.env("PYTHONDONTWRITEBYTECODE", "1");
    command
}
