//! The clients: what each is, how it is started, and what it cannot do.

use std::path::Path;
use std::process::Command;

use super::install::{Package, sources};

/// A Kafka client that people use.
#[derive(Debug)]
pub struct Client {
    /// What the command line calls it.
    pub name: &'static str,
    /// What has to be installed.
    pub(super) packages: &'static [&'static Package],
    /// Its program, given the folder of installed packages.
    command: fn(&Path) -> Command,
    /// Whether it sends headers whose value is null.
    pub(super) sends_null_headers: bool,
    /// Whether it sends records with neither key nor value.
    pub(super) sends_empty_records: bool,
    /// Whether it sends only what a command line can carry: keys and headers of text, no empty ones, no times.
    pub(super) sends_texts_only: bool,
    /// Whether it knows groups and administration.
    pub(super) is_library: bool,
    /// Whether the broker can tell it what to read (`group.protocol=consumer`).
    pub(super) supports_consumer_protocol: bool,
    /// Whether it spreads partitions in a way that no other client knows. Such clients have no static members either.
    pub(super) has_own_assignor: bool,
    /// Whether its producers go on by themselves when their topic was deleted and made anew.
    pub(super) survives_topic_recreation: bool,
}

/// All of them. Those that can administer come first: they make topics for the others.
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
    /// Its program with what is installed in `packages`; the broker's address is its only argument.
    pub(super) fn command(&self, packages: &Path) -> Command {
        (self.command)(packages)
    }
}

/// A class with what is installed in those packages. What lives for seconds only is not worth the better compiler.
pub(super) fn java(packages: &Path, from: &[&Package], class: &str) -> Command {
    let folders = from.iter().map(|package| packages.join(package.name));
    let classes: Vec<String> = folders.map(|folder| format!("{0}:{0}/lib/*", folder.display())).collect();
    let mut command = Command::new("java");
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m", "-cp", &classes.join(":")]);
    command.args(["-Dorg.apache.logging.log4j.level=WARN", class]);
    command
}

/// A script of `tests/interop/python/`.
pub(super) fn python(packages: &Path, script: &str) -> Command {
    let mut command = Command::new(packages.join(Package::PYTHON.name).join("bin/python"));
    command.arg(sources().join("python").join(script));
    // Not beside the sources.
    command.env("PYTHONDONTWRITEBYTECODE", "1");
    command
}
