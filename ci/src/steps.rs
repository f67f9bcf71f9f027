//! The table of everything `cargo ci` does; a further step is one row.

use core::fmt;
use core::time::Duration;

use crate::arguments::Arguments;

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    /// What `--only` calls it.
    pub(crate) name: &'static str,
    /// Which runs include it.
    pub(crate) when: When,
    /// What is done.
    pub(crate) work: Work,
    /// After this long it is killed and has failed, compilation included.
    pub(crate) budget: Duration,
    /// A step whose product this one uses: if that failed, this one is not run.
    pub(crate) needs: Option<&'static str>,
    /// Whether other steps may run at the same time.
    pub(crate) company: Company,
}

/// What a step makes of others that run at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Company {
    /// It begins when all above it have ended, and has the machine for itself.
    Alone,
    /// It runs beside its neighbours in the table that say the same: one computes while another waits for a disk, for a
    /// client that stalls, or for a linker.
    Welcome,
    /// The same, but it only computes, and leaves the processor to a neighbour that waits for an answer in time.
    Polite,
}

/// The runs that a step belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    /// Every run.
    Always,
    /// `--quick` only: `--full` has a step that covers it.
    Quick,
    /// Every run but `--quick`.
    Whole,
    /// `--full` only.
    Full,
}

/// What a step does.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Work {
    /// Runs a command line, which counts as one. Leading `NAME=VALUE` words are its environment.
    Check(&'static [&'static str]),
    /// Runs a command line and counts the tests in libtest's summaries.
    Tests(&'static [&'static str]),
    /// Runs a program of `tests/src/bin/` as the step `build` left it, which counts as one. `cargo run` would build it anew:
    /// for one package alone, cargo chooses other features of what all stand on.
    Proof(&'static [&'static str]),
    /// On a server, installs the programs that tests ask of the host; counts as one.
    Host,
    /// Holds the tree against the house rules, each of which counts.
    Rules,
    /// Runs the commands of README and docs, each of which counts, with the `ringmain` that the step `build` left.
    Readme,
    /// Runs them, and those that take long, benchmarks above all, with the `ringmain` that users build.
    Benchmarks,
}

/// All steps in the order in which they begin. Steps that compute stand beside steps that wait for disks and clients.
pub(crate) const STEPS: &[Step] = &[
    check("format", When::Always, 60, &["cargo", "fmt", "--all", "--check"]),
    step("rules", When::Always, 60, Work::Rules),
    step("host", When::Whole, 300, Work::Host),
    // A whole run lints while it builds.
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
            "simulators",
            "--no-fail-fast",
        ],
    ),
    check("build", When::Whole, 2400, BUILD),
    // What the workspace's other members ask of shared dependencies must not be needed by who builds the broker alone.
    check("alone", When::Full, 600, &["cargo", "check", "--package", "ringmain"]),
    // Clippy holds every run to the library of that version; the language and the dependencies only show here.
    check("oldest-rust", When::Full, 900, &["ci/oldest-rust"]),
    // Licenses, advisories and sources of the dependencies. Installs cargo-deny if it is missing.
    check("deny", When::Full, 900, &["ci/deny"]),
    // What others write to the disk could hide a sync that is missing.
    proof("synced", 300, &["synced"]),
    tests("tests", When::Whole, 1800, TESTS).in_company(),
    // It reads every dependency once more, which takes a sixth of a whole run: there, only what users of the client read is built.
    check("docs", When::Quick, 600, ALL_DOCS),
    check("client-docs", When::Whole, 600, CLIENT_DOCS).in_company(),
    check("all-docs", When::Full, 600, ALL_DOCS).in_company(),
    proof("siege", 300, SIEGE).in_company(),
    // It mostly waits, so those that only compute stand behind it. The first time, clients are installed.
    proof("interop", 900, INTEROP).in_company(),
    proof("sim", 900, SIM).politely(),
    proof("sim-cluster", 900, SIM_CLUSTER).politely(),
    proof("failover", 300, FAILOVER).in_company(),
    proof("failover-groups", 120, &["failover", "--groups"]).in_company(),
    proof("workers", 300, &["failover", "--workers"]).in_company(),
    proof("failover-restart", 120, FAILOVER_RESTART).in_company(),
    proof("kill-9", 300, KILL_9).in_company(),
    proof("kill-9-proxy", 300, KILL_9_PROXY).in_company(),
    proof("fuzz", 900, &["fuzz"]).politely(),
    proof("commands", 300, &["commands"]).in_company(),
    proof("fulldisk", 300, FULLDISK).in_company(),
    proof("sim-replays", 300, SIM_REPLAYS).politely(),
    proof("rot", 300, ROT).in_company(),
    proof("fixture", 300, &["fixture"]).in_company(),
    proof("interop-logins", 300, INTEROP_LOGINS).in_company(),
    proof("partitions", 300, PARTITIONS).in_company(),
    proof("bulk", 300, BULK).in_company(),
    Step { when: When::Full, ..proof("failover-killed", 900, FAILOVER_KILLED) },
    Step { when: When::Full, ..proof("failover-stopped", 600, FAILOVER_STOPPED) },
    Step { when: When::Full, ..proof("failover-cut", 600, FAILOVER_CUT) },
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
    // Its broker listens where every other command expects one, or nobody.
    Step { needs: Some("build"), ..step("readme", When::Whole, 120, Work::Readme) },
    // Only where there is a browser.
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
    Step { when: When::Full, ..proof("interop-rest", 1200, INTEROP_REST) },
    Step { when: When::Full, ..proof("interop-moves", 600, &["interop", "moves", "--clients", "java"]) },
    Step { when: When::Full, ..proof("interop-transactions", 900, INTEROP_TRANSACTIONS) },
    Step { when: When::Full, ..proof("http", 600, HTTP) },
    Step { when: When::Full, ..proof("interop-traces", 600, &["interop", "traces"]) },
    check("release", When::Full, 900, &["cargo", "build", "--release", "--package", "ringmain"]),
    Step { needs: Some("release"), ..step("benchmarks", When::Full, 720, Work::Benchmarks) },
    // Last, because it takes longest.
    Step { when: When::Full, ..proof("sim-mutations", 14_400, SIM_MUTATIONS) },
];

/// All that tests and proofs run, with the debug assertions and overflow checks that a release build leaves out. The compiler
/// lints as well.
const BUILD: &[&str] =
    &[LINTING, DENYING, "cargo", "build", "--workspace", "--bins", "--tests", "--examples"];

/// With the same compiler, or all would be built anew.
const TESTS: &[&str] = &[LINTING, DENYING, "cargo", "test", "--workspace", "--no-fail-fast"];

const ALL_DOCS: &[&str] = &[DOCS_DENYING, "cargo", "doc", "--workspace", "--no-deps"];
const CLIENT_DOCS: &[&str] =
    &[DOCS_DENYING, "cargo", "doc", "--package", "ringmain-client", "--all-features", "--no-deps"];
const DOCS_DENYING: &str = "RUSTDOCFLAGS=-D warnings";

const LINTING: &str = "RUSTC_WORKSPACE_WRAPPER=ci/compile";
/// How `cargo clippy` hands over `-D warnings`.
const DENYING: &str = "CLIPPY_ARGS=-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__";

/// With the 2,000 seeds of `cargo sim --seeds 2000` every counter of what one can run into has to be above zero, too. One job,
/// because others run beside it, some of them where nobody else wants the processor.
const SIM: &[&str] = &["sim", "--seeds", "300", "--jobs", "1"];
const SIM_NODES: &[&str] = &["sim", "--seeds", "2000", "--jobs", "2"];

/// The same seed twice gives the same trace.
const SIM_REPLAYS: &[&str] = &["sim", "--check-determinism", "20"];

/// Whole clusters, each with faults of its own.
const SIM_CLUSTER: &[&str] = &["sim", "cluster", "--seeds", "0..60", "--jobs", "1"];
const SIM_GROWTHS: &[&str] = &["sim", "cluster", "--growth", "--seeds", "0..5000", "--jobs", "2"];
const SIM_IDENTITY: &[&str] = &["sim", "cluster", "--identity", "--seeds", "0..500", "--jobs", "2"];
const SIM_TRANSACTIONS: &[&str] = &["sim", "cluster", "--transactions", "--seeds", "0..5000", "--jobs", "2"];
const SIM_CLUSTERS: &[&str] = &["sim", "cluster", "--seeds", "60..10000", "--jobs", "2"];
const SIM_RECOVERIES: &[&str] =
    &["sim", "cluster", "--scenario", "lost-disks-come-back", "--seeds", "0..300", "--jobs", "2"];

/// Every bug that the simulator has to find; each is a build of its own.
const SIM_MUTATIONS: &[&str] = &["sim", "--mutations", "--jobs", "2"];

/// A thousand bits are `cargo rot`.
const ROT: &[&str] = &["rot", "--flips", "200", "--brokers", "8"];

/// The leader of three nodes is killed a few times; the goals are measured where nothing else runs.
const FAILOVER: &[&str] = &["failover", "--times", "3", "--rate", "1000"];

/// One build only: an upgrade from another one is `cargo failover --upgrade OLD`.
const FAILOVER_RESTART: &[&str] = &["failover", "--upgrade", "--rate", "1000"];
const RESTART_STRICT: &[&str] = &["failover", "--upgrade", "--rate", "1000", "--strict"];

const FAILOVER_KILLED: &[&str] = &["failover", "--times", "50", "--strict"];
const FAILOVER_STOPPED: &[&str] = &["failover", "--times", "20", "--loss", "stopped", "--strict"];
const FAILOVER_CUT: &[&str] = &["failover", "--times", "20", "--loss", "cut", "--strict"];

/// 10,000 are `cargo failover --partitions 10000`.
const CLUSTER_MANY: &[&str] = &["failover", "--partitions", "2000", "--strict"];

/// Ten minutes in which processes, networks and disks go wrong.
const CHAOS: &[&str] = &["failover", "--chaos", "600", "--rate", "2000", "--strict"];

/// Ten minutes in which nothing does, on busy cores.
const STEADY: &[&str] = &["failover", "--steady", "600", "--rate", "2000", "--strict"];

/// Ten times; a hundred times is `cargo crash --kills 100 --torn --churn`.
const KILL_9: &[&str] = &["crash", "--kills=10", "--torn", "--churn"];

const KILL_9_PROXY: &[&str] = &["crash", "--kills=10", "--proxy"];

/// A few of the times; 20 and 10 are `cargo fulldisk`.
const FULLDISK: &[&str] = &["fulldisk", "--rounds", "2", "--failures", "1"];

/// Hostile and stalled clients: promises are asserted, times only printed.
const SIEGE: &[&str] = &["siege", "brief"];

/// 1 GiB through 32 MiB of memory a shard; 8 GiB through 256 MiB is `cargo siege bulk`.
const BULK: &[&str] =
    &["siege", "bulk", "--mebibytes", "1024", "--memory-mebibytes", "32", "--log-mebibytes", "128"];

/// 10,000 are `cargo siege partitions`, and `--strict` holds them to the letter of their goals.
const PARTITIONS: &[&str] = &["siege", "partitions", "--partitions", "2000"];
const PARTITIONS_STRICT: &[&str] = &["siege", "partitions", "--partitions", "2000", "--strict"];

/// A quarter of what `cargo siege` does by itself, or less.
const COLD: &[&str] = &["siege", "cold", "--mebibytes", "512", "--strict"];
const REPLAY: &[&str] = &["siege", "replay", "--mebibytes", "256", "--strict"];
const SETTLING: &[&str] = &["siege", "settling", "--seconds", "5", "--strict"];

/// Three Kafka clients of different origin, each with the others. All of them and all trials are `cargo interop`. From its restart on,
/// the broker runs as in a container.
const INTEROP: &[&str] = &[
    "interop",
    "exchange",
    "compacted",
    "restart",
    "groups",
    "recreation",
    "full-disk",
    "cluster",
    "--clients",
    "java,franz-go,librdkafka",
    "--kills",
    "1",
];

/// With all clients of different origin: each has a login of its own.
const INTEROP_LOGINS: &[&str] =
    &["interop", "logins", "--clients", "java,franz-go,librdkafka,kafka-python,kafkajs"];

/// Groups of one client each, groups that the broker assigns, Java's tools beside a Kafka, what that says of permissions, and frameworks
/// that stand on Kafka's client.
const INTEROP_REST: &[&str] =
    &["interop", "cooperation", "consumer-protocol", "tools", "permissions", "quotas", "connect", "streams"];

/// Copiers of four clients, and Kafka Streams, while they and the nodes are killed.
const INTEROP_TRANSACTIONS: &[&str] =
    &["interop", "transactions", "--clients", "java,franz-go,librdkafka,kafka-python"];

/// Everything in `/openapi.json`.
const HTTP: &[&str] = &["interop", "http"];

/// The step called `name`.
pub(crate) fn find(name: &str) -> Option<&'static Step> {
    STEPS.iter().find(|step| step.name == name)
}

/// The steps that these arguments ask for, in order; `--only` brings along what the step needs.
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

/// The same steps as groups that run one after the other; those of a group suit each other.
pub(crate) fn groups<'plan>(plan: &'plan [&'static Step]) -> impl Iterator<Item = &'plan [&'static Step]> {
    plan.chunk_by(|one, next| {
        one.company != Company::Alone && next.company != Company::Alone && next.needs != Some(one.name)
    })
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:<14} {:>4} s  ", self.name, self.budget.as_secs())?;
        match self.work {
            Work::Check(line) | Work::Tests(line) | Work::Proof(line) => out.write_str(&line.join(" ")),
            Work::Host => out.write_str("on a server, installs what tests ask of the host"),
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
    Step { name, when, work, budget, needs: None, company: Company::Alone }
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

impl Step {
    /// The same step, with others beside it.
    const fn in_company(self) -> Self {
        Self { company: Company::Welcome, ..self }
    }

    /// The same step, which gives way to those beside it.
    const fn politely(self) -> Self {
        Self { company: Company::Polite, ..self }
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
        const FRIENDLY: Step = ALONE.in_company();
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
                // Small versions of both are one step.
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
            // `--mishaps` measures nothing.
            if let Work::Proof(line @ ["siege" | "failover", ..]) = step.work
                && !line.contains(&"--mishaps")
            {
                assert!(line.contains(&"--strict") && step.company == Company::Alone, "{}", step.name);
            }
        }
    }

    #[test]
    fn names_are_unique_and_needs_come_earlier() {
        for (place, step) in STEPS.iter().enumerate() {
            let earlier = &STEPS[..place];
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
