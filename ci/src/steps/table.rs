//! The table of all `cargo ci` steps. To add a step, add a row.

use super::{
    Step, When, Work, benchmark, check, full, package_check, proof, rotating, simulation, step, tests,
};
use crate::host;

/// All steps. Those of one kind of [`super::StepConcurrency`] start in this order.
pub(crate) const STEPS: &[Step] = &[
    check("format", When::Always, 300, &["cargo", "fmt", "--all", "--check"]).run_concurrently(),
    step("rules", When::Always, 300, Work::Rules).run_concurrently(),
    // Ruff, mypy and oxlint. Installs them if they are missing.
    check("lint", When::Always, 600, &["ci/lint"]).run_concurrently(),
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
            "elections",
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
    rotating("mirror-kafka", &["mirror", "kafka"]),
    rotating("interop-tools", &["interop", "tools", "permissions"]),
    rotating("interop-tokens", &["interop", "tokens"]),
    rotating("interop-moves", &["interop", "moves", "--clients", "java"]),
    rotating("interop-traces", &["interop", "traces"]),
    rotating("http", &["interop", "http"]),
    rotating("mishaps", &["failover", "--mishaps", "--rate", "1000"]),
    // Short runs of the steps that take too long, or need an idle machine.
    rotating("short-stopped", &["failover", "--times", "3", "--loss", "stopped", "--rate", "1000"]),
    rotating("short-chaos", &["failover", "--chaos", "20", "--rate", "500"]),
    rotating("short-keys", &["failover", "--keys", "--times", "6"]),
    rotating("short-key-order", &["interop", "key-order", "--clients", "java"]),
    rotating("short-idle", &["siege", "idle"]),
    rotating("short-settling", &["siege", "settling", "--seconds", "5"]),
    rotating("short-growth", &["sim", "cluster", "--growth", "--seeds", "0..20"]),
    rotating("short-identity", &["sim", "cluster", "--identity", "--seeds", "0..20"]),
    rotating("short-transactions", &["sim", "cluster", "--transactions", "--seeds", "0..20"]),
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
    Step { needs: Some("build"), ..check("site", When::Whole, 300, SITE) }.run_concurrently(),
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
    full("failover-killed", 900, FAILOVER_KILLED),
    full("failover-stopped", 600, FAILOVER_STOPPED),
    full("failover-cut", 600, FAILOVER_CUT),
    full("failover-links", 600, &["failover", "--links"]),
    // Every run has these two, but beside other steps, where their goals cannot be enforced.
    full("workers-strict", 300, &["failover", "--workers", "--strict"]),
    full("restart-strict", 120, RESTART_STRICT),
    // Builds the previous release first.
    check("upgrade", When::Full, 3600, &["ci/upgrade"]),
    full("follower", 300, &["failover", "--follower", "--strict"]),
    full("cluster-idle", 120, &["failover", "--idle", "--strict"]),
    full("steady", 900, STEADY),
    full("secure", 300, &["failover", "--secure", "--rate", "5000", "--strict"]),
    full("chaos", 1200, CHAOS),
    // The goals of these limit the time that a shard computes, so they are those of optimized code.
    check("release-siege", When::Full, 2400, RELEASE_SIEGE),
    benchmark("growth", 600, &["failover", "--growth", "--rate", "5000", "--strict"]),
    benchmark("cluster-many", 600, CLUSTER_MANY),
    benchmark("frames-strict", 600, &["siege", "frames", "--strict"]),
    benchmark("stalled-strict", 600, &["siege", "stalled", "--strict"]),
    benchmark("partitions-strict", 300, PARTITIONS_STRICT),
    benchmark("cold", 300, COLD),
    benchmark("replay", 300, REPLAY),
    benchmark("settling", 300, SETTLING),
    benchmark("idle", 120, &["siege", "idle", "--strict"]),
    benchmark("arrivals", 120, &["siege", "arrivals", "--strict"]),
    benchmark("rebalances", 120, &["siege", "rebalances", "--strict"]),
    benchmark("crowds", 300, &["siege", "crowds", "--strict"]),
    benchmark("scrapes", 180, &["siege", "scrapes", "--strict"]),
    check("checked-sim", When::Full, 2400, CHECKED_SIM),
    // The simulations use the cores while the other steps wait. Three of them may end up sharing those.
    full("deploy", 2400, &["deploy"]).run_concurrently(),
    full("interop-keycloak", 900, &["interop", "keycloak"]).run_concurrently(),
    full("interop-rest", 1200, INTEROP_REST).run_concurrently(),
    full("interop-queues", 900, INTEROP_QUEUES).run_concurrently(),
    full("interop-transactions", 900, INTEROP_TRANSACTIONS).run_concurrently(),
    full("failover-queues", 600, &["failover", "--queues", "180"]).run_concurrently(),
    full("failover-keys", 900, &["failover", "--keys", "--times", "100"]).run_concurrently(),
    simulation("sim-clusters", 10_800, SIM_CLUSTERS),
    simulation("sim-growths", 7200, SIM_GROWTHS),
    simulation("sim-transactions", 7200, SIM_TRANSACTIONS),
    simulation("sim-tiers", 3600, SIM_TIERS),
    simulation("sim-queues", 3600, SIM_QUEUES),
    simulation("sim-identity", 1800, SIM_IDENTITY),
    simulation("sim-losses", 1800, SIM_LOSSES),
    simulation("sim-mirrors", 1800, SIM_MIRRORS),
    simulation("sim-nodes", 1800, SIM_NODES),
    simulation("sim-recoveries", 1800, SIM_RECOVERIES),
    full("fuzz-long", 1800, &["fuzz"]).at_low_priority(),
    // Runs alone: its broker listens on the default address, where other commands expect their own broker or none.
    Step { needs: Some("build"), ..step("readme", When::Whole, 120, Work::Readme) },
    step("console-host", When::Full, 600, Work::Host(host::BROWSER)),
    tests(
        "console",
        When::Full,
        600,
        &[
            LINTING,
            DENYING,
            "cargo",
            "test",
            SUITE,
            "--workspace",
            "--features",
            "ringmain-tests/browser",
            "--test",
            "console",
        ],
    ),
    check("release", When::Full, 2400, &["cargo", "build", "--release", "--package", "ringmain"]),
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
    full("sim-mutations", 14_400, SIM_MUTATIONS),
];

/// Builds everything that tests and test programs run: optimized, but with the debug assertions and overflow checks that a release build
/// omits. The build also lints.
const BUILD: &[&str] =
    &[LINTING, DENYING, "cargo", "build", SUITE, "--workspace", "--bins", "--tests", "--examples"];

/// Uses the same compiler wrapper as the build, or everything would be rebuilt.
const TESTS: &[&str] = &[
    LINTING,
    DENYING,
    "cargo",
    "test",
    SUITE,
    "--workspace",
    "--no-fail-fast",
    "--config",
    "target.'cfg(unix)'.runner='ci/other-tests'",
];
const NODE_TESTS: &[&str] = &[LINTING, DENYING, "cargo", "test", SUITE, "--workspace", "--test", "node"];

/// Runs under qemu-user, without the tests that need what it lacks: io_uring, `pwritev2` and a real `/proc/self/stat`.
const AARCH64_TESTS: &[&str] = &[
    "packaging/cargo-static",
    "aarch64",
    "test",
    SUITE,
    "--workspace",
    "--exclude=ringmain-bench",
    "--lib",
    "--no-fail-fast",
    "--",
    "--skip=background::on_ring::tests::",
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
    r#"built=${CARGO_TARGET_DIR:-target}/suite; bench/scripts/counts.py "$built/ringmain" --dir "$built" --profile suite --seconds 30"#,
];
const RELEASE_COUNTS: &[&str] = &["bench/scripts/counts.py", "target/release/ringmain", "--dir", "target"];

const SITE: &[&str] = &["sh", "-c", r#"ci/site "${CARGO_TARGET_DIR:-target}/suite/ringmain""#];

const RELEASE_SIEGE: &[&str] = &["cargo", "build", "--release", "--package", "ringmain-test-programs"];
const CHECKED_SIM: &[&str] =
    &["cargo", "build", "--profile", "checked", "--package", "ringmain-sim", "--bin", "sim"];

const ALL_DOCS: &[&str] = &[DOCS_DENYING, "cargo", "doc", "--workspace", "--no-deps"];
const DOCS_DENYING: &str = "RUSTDOCFLAGS=-D warnings";

const SUITE: &str = "--profile=suite";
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

/// Uses a single build; the step `upgrade` starts from the previous release.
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

/// Single-client groups, broker-assigned groups, quotas, and frameworks built on Kafka's client.
const INTEROP_REST: &[&str] =
    &["interop", "cooperation", "consumer-protocol", "quotas", "connect", "streams"];

/// Copy jobs in four clients, and Kafka Streams, while they and the nodes are killed.
const INTEROP_TRANSACTIONS: &[&str] =
    &["interop", "transactions", "--clients", "java,franz-go,librdkafka,kafka-python"];

/// The clients that have a share consumer.
const INTEROP_QUEUES: &[&str] = &["interop", "queues", "key-order", "--clients", "java,franz-go,librdkafka"];
