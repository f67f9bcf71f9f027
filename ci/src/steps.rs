//! The table of all `cargo ci` steps. To add a step, add a row.

use core::fmt;
use core::time::Duration;

use crate::arguments::Arguments;
use crate::host::{self, Programs};

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    /// The step's name, as used by `--only`.
    pub(crate) name: &'static str,
    /// Which runs include it.
    pub(crate) when: When,
    /// What the step does.
    pub(crate) work: Work,
    /// Time limit, including compilation. A step that exceeds it is killed and fails.
    pub(crate) budget: Duration,
    /// A step whose output this one uses. If it fails, this one is not run.
    pub(crate) needs: Option<&'static str>,
    /// Whether other steps may run at the same time.
    pub(crate) company: StepConcurrency,
}

/// Whether a step can run concurrently with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepConcurrency {
    /// Starts after all earlier steps have finished, and has the machine to itself.
    Alone,
    /// Runs concurrently with adjacent steps that also allow it: one computes while another waits for a disk, a stalled client or the
    /// linker.
    Welcome,
    /// Like `Welcome`, but CPU-bound, so it has a lane of its own. A test program also runs at low priority.
    Polite,
}

/// The runs that a step belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    /// Every run.
    Always,
    /// `--quick` only: other runs have a step that covers it.
    Quick,
    /// Every run but `--quick`.
    Whole,
    /// `--full` only.
    Full,
}

/// What a step does.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Work {
    /// Runs a command, which counts as one check. Leading `NAME=VALUE` words set its environment.
    Check(&'static [&'static str]),
    /// Runs a command line and counts the tests in libtest's summaries.
    Tests(&'static [&'static str]),
    /// Runs a program from `tests/src/bin/` as built by the `build` step; counts as one check. `cargo run` would rebuild it, because cargo
    /// selects different dependency features for a single package.
    Proof(&'static [&'static str]),
    /// On a CI server, installs the host programs that tests need; counts as one check.
    Host(Programs),
    /// Checks the tree against the house rules; each rule counts as one check.
    Rules,
    /// Runs the commands in the README and docs with the `ringmain` from the `build` step; each counts as one check.
    Readme,
    /// Runs those commands and the slow ones, mainly benchmarks, with the release build of `ringmain`.
    Benchmarks,
}

/// All steps. Those of one kind of [`StepConcurrency`] start in this order.
pub(crate) const STEPS: &[Step] = &[
    check("format", When::Always, 300, &["cargo", "fmt", "--all", "--check"]).run_concurrently(),
    step("rules", When::Always, 300, Work::Rules).run_concurrently(),
    step("host", When::Whole, 300, Work::Host(host::PROGRAMS)).run_concurrently(),
    // Other runs lint as part of the build.
    check(
        "clippy",
        When::Quick,
        1200,
        &["cargo", "clippy", "--workspace", "--all-targets", "--", "-D", "warnings"],
    ),
    tests(
        "unit-tests",
        When::Quick,
        1800,
        &[
            "cargo",
            "test",
            "--workspace",
            "--lib",
            "--bins",
            "--test",
            "node",
            "--test",
            "seeds",
            "--test",
            "failback",
            "--test",
            "snapshots",
            "--no-fail-fast",
        ],
    ),
    check("build", When::Whole, 2400, BUILD).run_concurrently(),
    // The broker must build alone, without the dependency features that other workspace members enable.
    check("alone", When::Full, 600, &["cargo", "check", "--package", "ringmain"]),
    // Clippy checks standard library use against that version in every run; only this step covers the language and dependencies.
    check("oldest-rust", When::Full, 900, &["ci/oldest-rust"]),
    // Licenses, advisories and sources of the dependencies. Installs cargo-deny if it is missing.
    check("deny", When::Full, 900, &["ci/deny"]),
    // Runs alone: disk writes by other steps could hide a missing sync.
    proof("synced", 300, &["synced"]),
    // The longest step comes first. It mostly waits for timers, while the other tests compute.
    tests("node-tests", When::Whole, 1800, NODE_TESTS).run_concurrently(),
    tests("tests", When::Whole, 1800, TESTS).at_low_priority(),
    // Documenting everything rechecks every dependency and takes a sixth of a default run, so its build only documents the client.
    check("docs", When::Quick, 600, ALL_DOCS),
    check("all-docs", When::Full, 600, ALL_DOCS).run_concurrently(),
    proof("siege", 300, SIEGE).run_concurrently(),
    // Its first run installs the clients.
    proof("interop", 900, INTEROP).run_concurrently(),
    proof("commands", 300, &["commands", "--busy"]).run_concurrently(),
    proof("fulldisk", 300, FULLDISK).run_concurrently(),
    proof("sim", 900, SIM).at_low_priority(),
    proof("sim-cluster", 900, SIM_CLUSTER).at_low_priority(),
    proof("sim-tier", 900, SIM_TIER).at_low_priority(),
    proof("sim-loss", 900, SIM_LOSS).at_low_priority(),
    proof("sim-mirror", 900, SIM_MIRROR).at_low_priority(),
    proof("sim-queue", 900, SIM_QUEUE).at_low_priority(),
    proof("failover", 300, FAILOVER).run_concurrently(),
    proof("failover-groups", 120, &["failover", "--groups"]).run_concurrently(),
    proof("workers", 300, &["failover", "--workers"]).run_concurrently(),
    proof("failover-restart", 120, FAILOVER_RESTART).run_concurrently(),
    proof("kill-9", 300, KILL_9).run_concurrently(),
    proof("kill-9-proxy", 300, KILL_9_PROXY).run_concurrently(),
    proof("tier-faults", 300, &["tier", "faults"]).run_concurrently(),
    proof("tier-backup", 300, &["tier", "backup"]).run_concurrently(),
    proof("mirror-regions", 300, &["mirror", "regions"]).run_concurrently(),
    proof("fuzz", 900, &["fuzz", "--mutations", "20000"]).at_low_priority(),
    proof("sim-replays", 300, SIM_REPLAYS).at_low_priority(),
    proof("rot", 300, ROT).run_concurrently(),
    Step { needs: Some("build"), ..check("site", When::Whole, 300, &["ci/site"]) }.run_concurrently(),
    Step { needs: Some("build"), ..check("counts", When::Whole, 600, COUNTS) }.run_concurrently(),
    proof("fixture", 300, &["fixture"]).run_concurrently(),
    proof("interop-logins", 300, INTEROP_LOGINS).run_concurrently(),
    proof("partitions", 300, PARTITIONS).run_concurrently(),
    proof("bulk", 300, BULK).run_concurrently(),
    // These run alone: indexing and compaction have idle priority.
    proof("commands-ordinary", 300, &["commands", "ordinary"]),
    proof("interop-compacted", 300, &["interop", "compacted", "--clients", "java,franz-go,librdkafka"]),
    // Runs alone: a client that has just started must join within seconds.
    proof("interop-groups", 300, &["interop", "groups", "--clients", "java,franz-go,librdkafka"]),
    Step { when: When::Full, ..proof("fuzz-long", 900, &["fuzz"]) },
    Step { when: When::Full, ..proof("failover-killed", 900, FAILOVER_KILLED) },
    Step { when: When::Full, ..proof("failover-stopped", 600, FAILOVER_STOPPED) },
    Step { when: When::Full, ..proof("failover-cut", 600, FAILOVER_CUT) },
    Step { when: When::Full, ..proof("failover-links", 600, &["failover", "--links"]) },
    // Every run has these, but beside other steps, where their goals cannot be enforced.
    Step { when: When::Full, ..proof("workers-strict", 300, &["failover", "--workers", "--strict"]) },
    Step { when: When::Full, ..proof("restart-strict", 120, RESTART_STRICT) },
    Step { when: When::Full, ..proof("frames-strict", 600, &["siege", "frames", "--strict"]) },
    Step { when: When::Full, ..proof("stalled-strict", 600, &["siege", "stalled", "--strict"]) },
    Step { when: When::Full, ..proof("partitions-strict", 300, PARTITIONS_STRICT) },
    Step { when: When::Full, ..proof("follower", 300, &["failover", "--follower", "--strict"]) },
    Step { when: When::Full, ..proof("cluster-idle", 120, &["failover", "--idle", "--strict"]) },
    Step { when: When::Full, ..proof("steady", 900, STEADY) },
    Step { when: When::Full, ..proof("cluster-many", 600, CLUSTER_MANY) },
    Step {
        when: When::Full,
        ..proof("secure", 300, &["failover", "--secure", "--rate", "5000", "--strict"])
    },
    Step {
        when: When::Full,
        ..proof("growth", 600, &["failover", "--growth", "--rate", "5000", "--strict"])
    },
    Step { when: When::Full, ..proof("sim-growths", 1800, SIM_GROWTHS) },
    Step { when: When::Full, ..proof("sim-identity", 900, SIM_IDENTITY) },
    Step { when: When::Full, ..proof("sim-tiers", 1800, SIM_TIERS) },
    Step { when: When::Full, ..proof("sim-losses", 1800, SIM_LOSSES) },
    Step { when: When::Full, ..proof("sim-mirrors", 1800, SIM_MIRRORS) },
    Step { when: When::Full, ..proof("sim-queues", 1800, SIM_QUEUES) },
    Step { when: When::Full, ..proof("sim-transactions", 1800, SIM_TRANSACTIONS) },
    Step { when: When::Full, ..proof("mishaps", 300, &["failover", "--mishaps", "--rate", "1000"]) },
    Step { when: When::Full, ..proof("chaos", 1200, CHAOS) },
    Step { when: When::Full, ..proof("sim-nodes", 900, SIM_NODES) },
    Step { when: When::Full, ..proof("sim-clusters", 1800, SIM_CLUSTERS) },
    Step { when: When::Full, ..proof("sim-recoveries", 900, SIM_RECOVERIES) },
    Step { when: When::Full, ..proof("cold", 300, COLD) },
    Step { when: When::Full, ..proof("replay", 300, REPLAY) },
    Step { when: When::Full, ..proof("settling", 300, SETTLING) },
    Step { when: When::Full, ..proof("idle", 120, &["siege", "idle", "--strict"]) },
    Step { when: When::Full, ..proof("arrivals", 120, &["siege", "arrivals", "--strict"]) },
    Step { when: When::Full, ..proof("rebalances", 120, &["siege", "rebalances", "--strict"]) },
    Step { when: When::Full, ..proof("crowds", 300, &["siege", "crowds", "--strict"]) },
    Step { when: When::Full, ..proof("scrapes", 180, &["siege", "scrapes", "--strict"]) },
    // Runs alone: its broker listens on the default address, where other commands expect their own broker or none.
    Step { needs: Some("build"), ..step("readme", When::Whole, 120, Work::Readme) },
    // Requires a browser.
    tests(
        "console",
        When::Full,
        600,
        &[
            LINTING,
            DENYING,
            "cargo",
            "test",
            "--workspace",
            "--features",
            "ringmain-tests/browser",
            "--test",
            "console",
        ],
    ),
    Step { when: When::Full, ..proof("deploy", 2400, &["deploy"]) },
    Step { when: When::Full, ..proof("mirror-kafka", 300, &["mirror", "kafka"]) },
    Step { when: When::Full, ..proof("interop-tokens", 300, &["interop", "tokens"]) },
    Step { when: When::Full, ..proof("interop-keycloak", 900, &["interop", "keycloak"]) },
    Step { when: When::Full, ..proof("interop-rest", 1200, INTEROP_REST) },
    Step { when: When::Full, ..proof("interop-queues", 900, INTEROP_QUEUES) },
    Step { when: When::Full, ..proof("failover-queues", 600, &["failover", "--queues", "180"]) },
    Step { when: When::Full, ..proof("failover-keys", 900, &["failover", "--keys", "--times", "100"]) },
    Step { when: When::Full, ..proof("interop-moves", 600, &["interop", "moves", "--clients", "java"]) },
    Step { when: When::Full, ..proof("interop-transactions", 900, INTEROP_TRANSACTIONS) },
    Step { when: When::Full, ..proof("http", 600, HTTP) },
    Step { when: When::Full, ..proof("interop-traces", 600, &["interop", "traces"]) },
    check("release", When::Full, 900, &["cargo", "build", "--release", "--package", "ringmain"]),
    Step {
        needs: Some("release"),
        ..check(
            "schema-verdicts",
            When::Full,
            900,
            &["tests/interop/schemas/verdicts.py", "target/release/ringmain"],
        )
    },
    Step {
        needs: Some("release"),
        ..check(
            "schema-serializers",
            When::Full,
            900,
            &["tests/interop/schemas/serializers.py", "target/release/ringmain"],
        )
    },
    Step { needs: Some("release"), ..check("release-counts", When::Full, 1200, RELEASE_COUNTS) },
    Step { needs: Some("release"), ..step("benchmarks", When::Full, 720, Work::Benchmarks) },
    step("packaging-host", When::Full, 600, Work::Host(host::PACKAGING)),
    check("packages", When::Full, 5400, &["cargo", "packages", "--arch", "amd64", "--arch", "arm64"]),
    package_check("package-debian", &["packaging/checks/debian"]),
    package_check("package-image", &["packaging/checks/image"]),
    package_check("package-aarch64", &["packaging/checks/aarch64"]),
    tests("aarch64-tests", When::Full, 5400, AARCH64_TESTS),
    // Last, because it takes longest.
    Step { when: When::Full, ..proof("sim-mutations", 14_400, SIM_MUTATIONS) },
];

/// Builds everything that tests and test programs run, with the debug assertions and overflow checks that a release build omits. The build
/// also lints.
const BUILD: &[&str] =
    &[LINTING, DENYING, "cargo", "build", "--workspace", "--bins", "--tests", "--examples"];

/// Uses the same compiler wrapper as the build, or everything would be rebuilt.
const TESTS: &[&str] = &[
    LINTING,
    DENYING,
    "cargo",
    "test",
    "--workspace",
    "--no-fail-fast",
    "--config",
    "target.'cfg(unix)'.runner='ci/other-tests'",
];
const NODE_TESTS: &[&str] = &[LINTING, DENYING, "cargo", "test", "--workspace", "--test", "node"];

/// Runs under qemu-user, without the tests that need what it lacks: io_uring, `pwritev2` and a real `/proc/self/stat`.
const AARCH64_TESTS: &[&str] = &[
    "packaging/cargo-static",
    "aarch64",
    "test",
    "--workspace",
    "--exclude=ringmain-bench",
    "--lib",
    "--no-fail-fast",
    "--",
    "--skip=ring::engine::tests::",
    "--skip=ring::uring::tests::",
    "--skip=ring::uring::setup::tests::a_missing_operation_is_named",
    "--skip=ring::uring::setup::tests::this_machine_has_all_that_is_needed",
    "--skip=ring::epoll::disk::tests::without_durable_writes_each_is_synced",
];

/// Checks the cost of a replicated record. A release build would double the time of a default run, so that counts the build it has.
const COUNTS: &[&str] = &[
    "sh",
    "-c",
    r#"built=${CARGO_TARGET_DIR:-target}/debug; bench/scripts/counts.py "$built/ringmain" --dir "$built" --profile dev --seconds 30"#,
];
const RELEASE_COUNTS: &[&str] = &["bench/scripts/counts.py", "target/release/ringmain", "--dir", "target"];

const ALL_DOCS: &[&str] = &[DOCS_DENYING, "cargo", "doc", "--workspace", "--no-deps"];
const DOCS_DENYING: &str = "RUSTDOCFLAGS=-D warnings";

const LINTING: &str = "RUSTC_WORKSPACE_WRAPPER=ci/compile";
/// How `cargo clippy` passes `-D warnings`.
const DENYING: &str = "CLIPPY_ARGS=-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__";

/// With `cargo sim --seeds 2000`, every coverage counter must also be nonzero. This uses one job because other steps run concurrently, some
/// of which need an otherwise idle CPU.
const SIM: &[&str] = &["sim", "--seeds", "300", "--jobs", "1"];
const SIM_NODES: &[&str] = &["sim", "--seeds", "2000", "--jobs", "2"];

/// Checks that running a seed twice gives the same trace.
const SIM_REPLAYS: &[&str] = &["sim", "--check-determinism", "20"];

/// Simulates whole clusters, each with its own faults.
const SIM_CLUSTER: &[&str] = &["sim", "cluster", "--seeds", "0..60", "--jobs", "1"];
const SIM_GROWTHS: &[&str] = &["sim", "cluster", "--growth", "--seeds", "0..5000", "--jobs", "2"];
const SIM_IDENTITY: &[&str] = &["sim", "cluster", "--identity", "--seeds", "0..500", "--jobs", "2"];
const SIM_TIER: &[&str] = &["sim", "cluster", "--tier", "--seeds", "0..12", "--jobs", "1"];
const SIM_TIERS: &[&str] = &["sim", "cluster", "--tier", "--seeds", "12..500", "--jobs", "2"];

/// Lost objects and disks. Each seed restores all its backups.
const SIM_LOSS: &[&str] = &["sim", "cluster", "--losses", "--seeds", "14..26", "--jobs", "1"];
const SIM_LOSSES: &[&str] = &["sim", "cluster", "--losses", "--seeds", "4..200", "--jobs", "2"];
const SIM_MIRROR: &[&str] = &["sim", "cluster", "--mirror", "--seeds", "0..16", "--jobs", "1"];
const SIM_MIRRORS: &[&str] = &["sim", "cluster", "--mirror", "--seeds", "16..200", "--jobs", "2"];
const SIM_QUEUE: &[&str] = &["sim", "cluster", "--queues", "--seeds", "0..12", "--jobs", "1"];
const SIM_QUEUES: &[&str] = &["sim", "cluster", "--queues", "--seeds", "12..1000", "--jobs", "2"];
const SIM_TRANSACTIONS: &[&str] = &["sim", "cluster", "--transactions", "--seeds", "0..5000", "--jobs", "2"];
const SIM_CLUSTERS: &[&str] = &["sim", "cluster", "--seeds", "60..10000", "--jobs", "2"];
const SIM_RECOVERIES: &[&str] =
    &["sim", "cluster", "--scenario", "lost-disks-come-back", "--seeds", "0..300", "--jobs", "2"];

/// Every bug that the simulator has to find.
const SIM_MUTATIONS: &[&str] = &["sim", "--mutations", "--jobs", "2"];

/// `cargo rot` flips 1,000 bits.
const ROT: &[&str] = &["rot", "--flips", "200", "--brokers", "8"];

/// Kills the leader of three nodes a few times. The performance goals are measured on an otherwise idle machine.
const FAILOVER: &[&str] = &["failover", "--times", "3", "--rate", "1000"];

/// Uses a single build; `cargo failover --upgrade OLD` upgrades from another one.
const FAILOVER_RESTART: &[&str] = &["failover", "--upgrade", "--rate", "1000"];
const RESTART_STRICT: &[&str] = &["failover", "--upgrade", "--rate", "1000", "--strict"];

const FAILOVER_KILLED: &[&str] = &["failover", "--times", "50", "--strict"];
const FAILOVER_STOPPED: &[&str] = &["failover", "--times", "20", "--loss", "stopped", "--strict"];
const FAILOVER_CUT: &[&str] = &["failover", "--times", "20", "--loss", "cut", "--strict"];

/// `cargo failover --partitions 10000` runs the full size.
const CLUSTER_MANY: &[&str] = &["failover", "--partitions", "2000", "--strict"];

/// Ten minutes of process, network and disk faults.
const CHAOS: &[&str] = &["failover", "--chaos", "600", "--rate", "2000", "--strict"];

/// Ten minutes without faults, on busy cores.
const STEADY: &[&str] = &["failover", "--steady", "600", "--rate", "2000", "--strict"];

/// Ten kills; `cargo crash --kills 100 --torn --churn` runs a hundred.
const KILL_9: &[&str] = &["crash", "--kills=10", "--torn", "--churn"];

const KILL_9_PROXY: &[&str] = &["crash", "--kills=10", "--proxy"];

/// A shortened run; `cargo fulldisk` runs 20 rounds and 10 failures.
const FULLDISK: &[&str] = &["fulldisk", "--rounds", "2", "--failures", "1"];

/// Hostile and stalled clients. Guarantees are asserted; timings are only printed.
const SIEGE: &[&str] = &["siege", "brief"];

/// 1 GiB through 32 MiB of memory per shard; `cargo siege bulk` runs 8 GiB through 256 MiB.
const BULK: &[&str] =
    &["siege", "bulk", "--mebibytes", "1024", "--memory-mebibytes", "32", "--log-mebibytes", "128"];

/// `cargo siege partitions` runs 10,000, and `--strict` enforces the goals exactly.
const PARTITIONS: &[&str] = &["siege", "partitions", "--partitions", "2000"];
const PARTITIONS_STRICT: &[&str] = &["siege", "partitions", "--partitions", "2000", "--strict"];

/// At most a quarter of the `cargo siege` defaults.
const COLD: &[&str] = &["siege", "cold", "--mebibytes", "512", "--strict"];
const REPLAY: &[&str] = &["siege", "replay", "--mebibytes", "256", "--strict"];
const SETTLING: &[&str] = &["siege", "settling", "--seconds", "5", "--strict"];

/// Three independent Kafka clients, each paired with the others. `cargo interop` runs all clients and trials. From the restart onwards, the
/// broker runs as in a container.
const INTEROP: &[&str] = &[
    "interop",
    "exchange",
    "restart",
    "recreation",
    "full-disk",
    "cluster",
    "--clients",
    "java,franz-go,librdkafka",
    "--kills",
    "1",
];

/// Uses all independent clients, because each has its own authentication code.
const INTEROP_LOGINS: &[&str] =
    &["interop", "logins", "--clients", "java,franz-go,librdkafka,kafka-python,kafkajs"];

/// Single-client groups, broker-assigned groups, Java's tools and ACL behaviour compared with Kafka, and frameworks built on Kafka's
/// client.
const INTEROP_REST: &[&str] =
    &["interop", "cooperation", "consumer-protocol", "tools", "permissions", "quotas", "connect", "streams"];

/// Copy jobs in four clients, and Kafka Streams, while they and the nodes are killed.
const INTEROP_TRANSACTIONS: &[&str] =
    &["interop", "transactions", "--clients", "java,franz-go,librdkafka,kafka-python"];

/// The clients that have a share consumer.
const INTEROP_QUEUES: &[&str] = &["interop", "queues", "key-order", "--clients", "java,franz-go,librdkafka"];

/// Everything in `/openapi.json`.
const HTTP: &[&str] = &["interop", "http"];

/// The step called `name`.
pub(crate) fn find(name: &str) -> Option<&'static Step> {
    STEPS.iter().find(|step| step.name == name)
}

/// Returns the steps selected by `arguments`, in order. `--only` also includes the step's prerequisite.
pub(crate) fn plan(arguments: &Arguments) -> Vec<&'static Step> {
    let included = |step: &&Step| match arguments.only {
        Some(only) => step.name == only || find(only).is_some_and(|chosen| chosen.needs == Some(step.name)),
        None => match step.when {
            When::Always => true,
            When::Quick => arguments.quick,
            When::Whole => !arguments.quick,
            When::Full => arguments.full,
        },
    };
    STEPS.iter().filter(included).collect()
}

/// Splits the plan into groups that run sequentially. The steps within a group may run concurrently.
pub(crate) fn groups<'plan>(plan: &'plan [&'static Step]) -> impl Iterator<Item = &'plan [&'static Step]> {
    plan.chunk_by(|one, next| {
        one.company != StepConcurrency::Alone
            && next.company != StepConcurrency::Alone
            && next.needs != Some(one.name)
    })
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:<14} {:>4} s  ", self.name, self.budget.as_secs())?;
        match self.work {
            Work::Check(line) | Work::Tests(line) | Work::Proof(line) => out.write_str(&line.join(" ")),
            Work::Host(_) => out.write_str("on a server, installs what tests ask of the host"),
            Work::Rules => out.write_str("the house rules of ci/src/rules/"),
            Work::Readme => out.write_str("the commands of README.md and docs/"),
            Work::Benchmarks => out.write_str(
                "the commands of README.md and docs/, those marked `full` too, of a release build",
            ),
        }
    }
}

const fn step(name: &'static str, when: When, budget_seconds: u64, work: Work) -> Step {
    let budget = Duration::from_secs(budget_seconds);
    Step { name, when, work, budget, needs: None, company: StepConcurrency::Alone }
}

const fn check(name: &'static str, when: When, budget_seconds: u64, line: &'static [&'static str]) -> Step {
    step(name, when, budget_seconds, Work::Check(line))
}

const fn tests(name: &'static str, when: When, budget_seconds: u64, line: &'static [&'static str]) -> Step {
    step(name, when, budget_seconds, Work::Tests(line))
}

const fn proof(name: &'static str, budget_seconds: u64, line: &'static [&'static str]) -> Step {
    Step { needs: Some("build"), ..step(name, When::Whole, budget_seconds, Work::Proof(line)) }
}

const fn package_check(name: &'static str, line: &'static [&'static str]) -> Step {
    Step { needs: Some("packages"), ..check(name, When::Full, 900, line) }
}

impl Step {
    /// Allows this step to run concurrently with others.
    const fn run_concurrently(self) -> Self {
        Self { company: StepConcurrency::Welcome, ..self }
    }

    /// Allows this step to run concurrently with others, at low priority.
    const fn at_low_priority(self) -> Self {
        Self { company: StepConcurrency::Polite, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(arguments: &Arguments) -> Vec<&'static str> {
        plan(arguments).iter().map(|step| step.name).collect()
    }

    #[test]
    fn quick_is_format_rules_clippy_unit_tests_and_docs() {
        let quick = Arguments { quick: true, ..Arguments::default() };
        assert_eq!(names(&quick), ["format", "rules", "clippy", "unit-tests", "docs"]);
    }

    #[test]
    fn a_whole_run_counts_no_test_twice() {
        let whole = names(&Arguments::default());
        assert!(whole.contains(&"tests"));
        assert!(!whole.contains(&"unit-tests"));
    }

    #[test]
    fn one_step_alone_brings_what_it_needs() {
        let only = |name| Arguments { only: Some(name), ..Arguments::default() };
        assert_eq!(names(&only("readme")), ["build", "readme"]);
        assert_eq!(names(&only("benchmarks")), ["release", "benchmarks"]);
        assert_eq!(names(&only("unit-tests")), ["unit-tests"]);
    }

    #[test]
    fn what_a_step_needs_is_over_before_it_begins() {
        let whole = plan(&Arguments::default());
        for group in groups(&whole) {
            for step in group {
                assert!(
                    group.iter().all(|other| step.needs != Some(other.name)),
                    "{} is too early",
                    step.name
                );
            }
        }
    }

    #[test]
    fn a_step_alone_parts_those_before_it_from_those_behind() {
        const ALONE: Step = step("alone", When::Always, 1, Work::Rules);
        const FRIENDLY: Step = ALONE.run_concurrently();
        let plan = [&FRIENDLY, &FRIENDLY, &ALONE, &FRIENDLY, &ALONE, &ALONE];
        let lengths: Vec<usize> = groups(&plan).map(<[_]>::len).collect();
        assert_eq!(lengths, [2, 1, 1, 1, 1]);
    }

    #[test]
    fn every_proof_that_the_docs_name_is_run() {
        let page = include_str!("../../docs/testing.md");
        let named = page.lines().filter_map(|line| line.strip_prefix("| `cargo ")?.split('`').next());
        for command in named.filter(|command| !command.starts_with("ci")) {
            let (program, rest) = command.split_once(' ').unwrap_or((command, ""));
            let program = if program == "fuzzing" { "fuzz" } else { program };
            let what = match rest.split(' ').next() {
                // One step runs small versions of both.
                Some("frames" | "stalled") => "brief",
                what => what.unwrap_or_default(),
            };
            let runs_it = |step: &Step| match step.work {
                Work::Proof(line) => line[0] == program && line.iter().any(|word| word.starts_with(what)),
                _ => false,
            };
            assert!(STEPS.iter().any(runs_it), "no step runs `cargo {command}`");
        }
    }

    #[test]
    fn a_full_run_enforces_goals_with_nothing_else_running() {
        for step in STEPS.iter().filter(|step| step.when == When::Full) {
            // These measure nothing.
            if let Work::Proof(line @ ["siege" | "failover", ..]) = step.work
                && !line.iter().any(|flag| ["--mishaps", "--queues", "--keys", "--links"].contains(flag))
            {
                assert!(
                    line.contains(&"--strict") && step.company == StepConcurrency::Alone,
                    "{}",
                    step.name
                );
            }
        }
    }

    #[test]
    fn names_are_unique_and_needs_come_earlier() {
        for (index, step) in STEPS.iter().enumerate() {
            let earlier = &STEPS[..index];
            assert!(earlier.iter().all(|other| other.name != step.name), "{} stands there twice", step.name);
            if let Some(needed) = step.needs {
                assert!(
                    earlier.iter().any(|other| other.name == needed),
                    "{needed} must precede {}",
                    step.name
                );
            }
        }
    }
}
