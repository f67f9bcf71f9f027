//! Mutation tests for the simulator. Each known bug is a patch that must be detected. A copy of the workspace is built once, with all of
//! them (`schemata`).
//!
//! A cluster bug that the first seeds miss is tried with unit tests next, mainly the shard's three-replica tests, which deliver messages in
//! any order. Messages between real nodes stay in order, so a whole cluster cannot hit some of these bugs. The remaining seeds and the
//! scenarios must catch whatever the unit tests also miss. A patch that begins with `scenario: NAME` is tried with that scenario first.

mod schemata;

use core::fmt;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use super::cluster::scenarios::SCENARIOS;
use schemata::{SELECTOR, Schema};

/// The parts of the workspace that a mutant is built from.
const SOURCES: &[&str] = &[
    "Cargo.toml",
    "Cargo.lock",
    "build.rs",
    "src",
    "wire",
    "client",
    "wal",
    "shard",
    "bench",
    "tuning",
    "tests",
    "ci",
    "docs",
];

/// The folder of mutations that only a cluster detects, and the matching `sim` argument.
const CLUSTER: &str = "cluster";
/// The folder and `sim` argument for mutations that need a cluster whose nodes and replicas change.
const GROWTH: &str = "growth";
/// The folder and `sim` argument for mutations that need a cluster with transactional clients.
const TRANSACTIONS: &str = "transactions";
/// The folder and `sim` argument for mutations that need a cluster with a tier.
const TIER: &str = "tier";
/// The folder and `sim` argument for mutations that need lost objects or disks.
const LOSSES: &str = "losses";
/// The folder and `sim` argument for mutations that need a cluster that is a mirror.
const MIRROR: &str = "mirror";
/// The folder and `sim` argument for mutations that need a cluster with a queue.
const QUEUES: &str = "queues";
/// All folders of cluster mutations.
const FOLDERS: [&str; 7] = [CLUSTER, GROWTH, TRANSACTIONS, TIER, LOSSES, MIRROR, QUEUES];
/// Default number of seeds within which a mutant must be caught.
const SEEDS_MAX: u64 = 10_000;
/// Default number of seeds for clusters, each of which takes as long as many single-node seeds.
const CLUSTERS_MAX: u64 = 2_000;
/// Default number of seeds for queues. It is small because many of their mutations are left to unit tests.
const QUEUE_SEEDS_MAX: u64 = 100;
/// Number of seeds before unit tests are tried.
const FIRST_SEEDS: u64 = 60;
/// Default number of seeds for each scenario.
const SCENES_MAX: u64 = 300;

/// The seeds that mutants run.
#[derive(Clone, Copy, Debug)]
pub struct MutantSeeds {
    /// The first seed.
    pub from: u64,
    /// Maximum number of seeds. `None` uses the default for each kind of mutation.
    pub count: Option<u64>,
    /// Number of seeds to run in parallel.
    pub jobs: u64,
}

/// Runs seeds on each mutant, or on those in `names`, until one fails. A folder name selects all mutants in it. Prints each
/// failing seed, and finally the mutants that no seed caught. Returns whether all were caught.
#[must_use]
pub fn run_all(names: &[String], seeds: MutantSeeds) -> bool {
    match try_run_all(names, seeds) {
        Ok(fine) => fine,
        Err(error) => {
            println!("the mutants cannot be made: {error}");
            false
        }
    }
}

fn try_run_all(names: &[String], seeds: MutantSeeds) -> io::Result<bool> {
    let workspace = workspace()?;
    let chosen = choose(patches(&workspace)?, names).map_err(io::Error::other)?;
    let copy = workspace.join("target/mutants");
    copy_sources(&workspace, &copy, &mutated_sources(&workspace)?)?;
    let built = cargo(&copy)
        .args(["build", "--quiet", "--release", "--package", "ringmain-sim", "--bin", "sim"])
        .output()?;
    if !built.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&built.stderr)));
    }
    let (mut by_tests, mut missed) = (Vec::new(), Vec::new());
    for patch in &chosen {
        let outcome = test_mutant(&copy, patch, seeds)?;
        println!("{:<48} {outcome}", name_of(patch));
        match outcome {
            Outcome::Seed { .. } => {}
            Outcome::Test { .. } => by_tests.push(name_of(patch)),
            Outcome::Missed { .. } | Outcome::Unusable { .. } => missed.push(name_of(patch)),
        }
    }
    println!("{} of {} mutants were caught", chosen.len() - missed.len(), chosen.len());
    if !by_tests.is_empty() {
        println!("by unit tests, after the first seeds: {}", by_tests.join(", "));
    }
    if !missed.is_empty() {
        println!("NOT CAUGHT: {}", missed.join(", "));
    }
    Ok(missed.is_empty())
}

/// Selects the patches in `names`, or all if there are no names. Returns an error for an unknown name.
fn choose(mut patches: Vec<PathBuf>, names: &[String]) -> Result<Vec<PathBuf>, String> {
    let is_called =
        |patch: &Path, name: &str| name_of(patch) == name || FOLDERS.contains(&name) && is_in(patch, name);
    if let Some(name) = names.iter().find(|name| !patches.iter().any(|patch| is_called(patch, name))) {
        return Err(format!("there is no {name}.patch in tests/sim/mutations"));
    }
    patches.retain(|patch| names.is_empty() || names.iter().any(|name| is_called(patch, name)));
    Ok(patches)
}

/// Returns whether only a cluster can detect a mutation.
fn is_of_cluster(patch: &Path) -> bool {
    FOLDERS.iter().any(|folder| is_in(patch, folder))
}

fn is_in(patch: &Path, folder: &str) -> bool {
    patch.parent().is_some_and(|parent| parent.ends_with(folder))
}

fn workspace() -> io::Result<PathBuf> {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize()
}

/// Returns all mutations sorted by name, single-node mutations before cluster mutations.
fn patches(workspace: &Path) -> io::Result<Vec<PathBuf>> {
    let folder = workspace.join("tests/sim/mutations");
    let mut patches = patches_in(&folder)?;
    for name in FOLDERS {
        patches.extend(patches_in(&folder.join(name))?);
    }
    Ok(patches)
}

fn patches_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder)?;
    let mut patches: Vec<PathBuf> = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?;
    patches.retain(|path| path.extension().is_some_and(|extension| extension == "patch"));
    patches.sort();
    Ok(patches)
}

/// Returns the package and name prefix of the unit tests that may detect a cluster mutation.
fn tests_about(patch: &str) -> [&'static str; 2] {
    if patch.contains("+++ b/shard/") {
        ["ringmain-shard", "store::tests::cluster"]
    } else if patch.contains("+++ b/src/queues/") {
        ["ringmain-queues", "tests::"]
    } else if patch.contains("+++ b/src/coordinators/") {
        ["ringmain-coordinators", "share"]
    } else if patch.contains("+++ b/src/node/host/") {
        ["ringmain-node", "host::"]
    } else if ["lease", "grants"]
        .iter()
        .any(|file| patch.contains(&format!("+++ b/src/node/cluster/{file}.rs")))
    {
        ["ringmain-node", "cluster::"]
    } else {
        ["ringmain-server", "boot::"]
    }
}

/// Returns the scenario named in a patch's first line.
fn scenario_of(patch: &str) -> Option<&str> {
    patch.lines().next()?.strip_prefix("scenario: ")
}

/// Returns the simulator arguments that run seeds for a mutation's kind, or for a scenario.
fn words(
    patch: &Path,
    MutantSeeds { from, count, jobs }: MutantSeeds,
    scenario: Option<&str>,
) -> Vec<String> {
    let mut words: Vec<String> = if let Some(name) = scenario {
        let until = from + count.unwrap_or(SCENES_MAX);
        [CLUSTER, "--scenario", name, "--seeds", &format!("{from}..{until}")].map(str::to_owned).to_vec()
    } else if is_of_cluster(patch) {
        let until = from + count.unwrap_or(if is_in(patch, QUEUES) { QUEUE_SEEDS_MAX } else { CLUSTERS_MAX });
        vec![CLUSTER.to_owned(), "--seeds".to_owned(), format!("{from}..{until}")]
    } else {
        let count = count.unwrap_or(SEEDS_MAX);
        vec!["--seeds".to_owned(), count.to_string(), "--from".to_owned(), from.to_string()]
    };
    words.extend((scenario.is_none() && is_in(patch, GROWTH)).then(|| "--growth".to_owned()));
    words.extend(is_in(patch, TRANSACTIONS).then(|| "--transactions".to_owned()));
    words.extend(is_in(patch, TIER).then(|| "--tier".to_owned()));
    words.extend(is_in(patch, LOSSES).then(|| "--losses".to_owned()));
    words.extend(is_in(patch, MIRROR).then(|| "--mirror".to_owned()));
    words.extend(is_in(patch, QUEUES).then(|| "--queues".to_owned()));
    words.extend(["--jobs".to_owned(), jobs.to_string()]);
    words
}

/// The result of testing a mutant.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    /// A seed violated an invariant. `seed` is followed by the scenario, if one is needed.
    Seed { seed: String, promise: String },
    /// None of the first seeds failed, but a unit test did.
    Test { name: String },
    /// Nothing detected the mutant.
    Missed { words: String },
    /// The mutant's run ended unexpectedly.
    Unusable { problem: String },
}

impl Outcome {
    /// Appends the scenario, if any, to a failing seed.
    fn in_scenario(self, name: Option<&str>) -> Self {
        match (self, name) {
            (Self::Seed { seed, promise }, Some(name)) => {
                Self::Seed { seed: format!("{seed} --scenario {name}"), promise }
            }
            (other, _) => other,
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Seed { seed, promise } => write!(out, "caught by seed {seed}: {promise}"),
            Self::Test { name } => write!(out, "caught by {name}"),
            Self::Missed { words } => write!(out, "NOT CAUGHT by `sim {words}`"),
            Self::Unusable { problem } => write!(out, "NOT CAUGHT: {problem}"),
        }
    }
}

fn unusable(what: &str, output: &Output) -> Outcome {
    Outcome::Unusable { problem: format!("{what}: {}", String::from_utf8_lossy(&output.stderr).trim()) }
}

/// Returns the files that patches change, each with all its mutants.
fn mutated_sources(workspace: &Path) -> io::Result<BTreeMap<PathBuf, String>> {
    let (scratch, mut schemata) = (tempfile::tempdir()?, BTreeMap::new());
    for patch in patches(workspace)? {
        let (name, text) = (name_of(&patch), fs::read_to_string(&patch)?);
        let failure = |problem: &str| io::Error::other(format!("{name}: {problem}"));
        let files = || text.lines().filter_map(|line| line.strip_prefix("+++ b/"));
        for file in files() {
            let to = scratch.path().join(file);
            to.parent().map(fs::create_dir_all).transpose()?;
            fs::copy(workspace.join(file), to)?;
        }
        // Inside a repository, paths would be relative to its root.
        let applied = Command::new("git")
            .args(["--git-dir=none", "apply"])
            .arg(&patch)
            .current_dir(&scratch)
            .output()?;
        if !applied.status.success() {
            return Err(failure(&String::from_utf8_lossy(&applied.stderr)));
        }
        for file in files() {
            let original = Schema::new(fs::read_to_string(workspace.join(file))?);
            let schema = schemata.entry(workspace.join(file)).or_insert(original);
            schema.add(&name, &fs::read_to_string(scratch.path().join(file))?).map_err(failure)?;
        }
    }
    Ok(schemata.into_iter().map(|(path, schema)| (path, schema.into_source())).collect())
}

fn test_mutant(copy: &Path, patch: &Path, seeds: MutantSeeds) -> io::Result<Outcome> {
    let (mutant, text) = (name_of(patch), fs::read_to_string(patch)?);
    let run = |seeds, scenario| -> io::Result<Outcome> {
        let outcome = simulate(copy, &mutant, &words(patch, seeds, scenario))?;
        if let Outcome::Seed { seed, .. } = &outcome {
            let alone =
                MutantSeeds { from: seed.parse().map_err(io::Error::other)?, count: Some(1), jobs: 1 };
            if !matches!(simulate(copy, "", &words(patch, alone, scenario))?, Outcome::Missed { .. }) {
                return Ok(Outcome::Unusable {
                    problem: format!("seed {seed} fails without the mutant too"),
                });
            }
        }
        Ok(outcome.in_scenario(scenario))
    };
    // Neither the unit tests nor the scenarios use transactions, a tier or a mirror.
    if ![CLUSTER, GROWTH, QUEUES].iter().any(|folder| is_in(patch, folder)) {
        return run(seeds, scenario_of(&text));
    }
    let count = Some(seeds.count.map_or(FIRST_SEEDS, |count| count.min(FIRST_SEEDS)));
    match run(MutantSeeds { count, ..seeds }, scenario_of(&text))? {
        Outcome::Missed { .. } => {}
        other => return Ok(other),
    }
    let [package, names] = tests_about(&text);
    let tested =
        cargo(copy).env(SELECTOR, &mutant).args(["test", "--package", package, "--lib", names]).output()?;
    if let Some(name) = failed_test(&String::from_utf8_lossy(&tested.stdout)) {
        return Ok(Outcome::Test { name });
    }
    if !tested.status.success() {
        return Ok(unusable("the unit tests cannot be run", &tested));
    }
    let outcome = run(seeds, scenario_of(&text))?;
    if matches!(outcome, Outcome::Missed { .. }) && !is_in(patch, QUEUES) {
        for scenario in SCENARIOS {
            match run(seeds, Some(scenario.name))? {
                Outcome::Missed { .. } => {}
                other => return Ok(other),
            }
        }
    }
    Ok(outcome)
}

/// Runs a mutant's simulator with the arguments `words`.
fn simulate(copy: &Path, mutant: &str, words: &[String]) -> io::Result<Outcome> {
    let run = Command::new(copy.join("target/release/sim")).env(SELECTOR, mutant).args(words).output()?;
    if let Some((seed, promise)) = first_reported_violation(&String::from_utf8_lossy(&run.stdout)) {
        return Ok(Outcome::Seed { seed, promise });
    }
    if !matches!(run.status.code(), Some(0 | 1)) {
        return Ok(unusable(&format!("its run ended with {}", run.status), &run));
    }
    Ok(Outcome::Missed { words: words.join(" ") })
}

/// Returns a command that runs cargo in the copy.
fn cargo(copy: &Path) -> Command {
    let mut command = Command::new("cargo");
    command.current_dir(copy).env("CARGO_TARGET_DIR", copy.join("target"));
    command
}

/// Returns the first failing seed in a run's output, and the invariant that it violated.
fn first_reported_violation(printed: &str) -> Option<(String, String)> {
    let mut lines = printed.lines();
    let seed = lines.find_map(|line| line.strip_prefix("seed ")?.strip_suffix(" broke a promise"))?;
    Some((seed.to_owned(), lines.next().unwrap_or_default().to_owned()))
}

/// Returns the first failed test in libtest's output.
fn failed_test(printed: &str) -> Option<String> {
    let mut lines = printed.lines();
    lines.find_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED")).map(str::to_owned)
}

/// Syncs the copy's sources with the workspace's, or their `mutated` text. Unchanged files keep their timestamps, to minimise rebuilding.
fn copy_sources(workspace: &Path, copy: &Path, mutated: &BTreeMap<PathBuf, String>) -> io::Result<()> {
    fs::create_dir_all(copy)?;
    for source in SOURCES {
        let from = workspace.join(source);
        if from.exists() {
            copy_changed(&from, &copy.join(source), mutated)?;
        }
    }
    Ok(())
}

fn copy_changed(from: &Path, to: &Path, mutated: &BTreeMap<PathBuf, String>) -> io::Result<()> {
    if !from.is_dir() {
        let wanted =
            mutated.get(from).map_or_else(|| fs::read(from), |text| Ok(text.clone().into_bytes()))?;
        if fs::read(to).ok().as_ref() != Some(&wanted) {
            fs::write(to, wanted)?;
        }
        return Ok(());
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(to)? {
        let entry = entry?;
        if !from.join(entry.file_name()).exists() {
            remove(&entry.path())?;
        }
    }
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        copy_changed(&entry.path(), &to.join(entry.file_name()), mutated)?;
    }
    Ok(())
}

fn remove(path: &Path) -> io::Result<()> {
    if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
}

fn name_of(patch: &Path) -> String {
    patch.file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutations_are_chosen_by_name_or_all_of_clusters() {
        let all = || ["a", "b", "cluster/c", "cluster/d"].map(|name| PathBuf::from(format!("{name}.patch")));
        let chosen = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let chosen = choose(all().to_vec(), &names)?;
            Ok::<_, String>(chosen.iter().map(|patch| name_of(patch)).collect::<String>())
        };
        assert_eq!(chosen(&[]).as_deref(), Ok("abcd"));
        assert_eq!(chosen(&["d", "a"]).as_deref(), Ok("ad"));
        assert_eq!(chosen(&["cluster", "b"]).as_deref(), Ok("bcd"));
        assert!(chosen(&["a", "e"]).is_err_and(|error| error.contains("no e.patch")));
    }

    #[test]
    fn a_mutant_runs_as_many_seeds_as_it_is_reported_or_as_its_kind_needs() {
        let words = |patch: &str, count, scenario| {
            words(Path::new(patch), MutantSeeds { from: 5, count, jobs: 2 }, scenario).join(" ")
        };
        assert_eq!(words("a.patch", None, None), "--seeds 10000 --from 5 --jobs 2");
        assert_eq!(words("cluster/c.patch", None, None), "cluster --seeds 5..2005 --jobs 2");
        assert_eq!(words("cluster/c.patch", Some(20_000), None), "cluster --seeds 5..20005 --jobs 2");
        let scene = words("cluster/c.patch", None, Some("s"));
        assert_eq!(scene, "cluster --scenario s --seeds 5..305 --jobs 2");
    }

    #[test]
    fn unit_tests_of_the_package_that_a_mutation_is_made_in_try_it() {
        let [shard, broker] = ["shard/src/replica/refill.rs", "src/server/boot/mod.rs"]
            .map(|path| tests_about(&format!("--- a/{path}\n+++ b/{path}\n")));
        assert_eq!(shard, ["ringmain-shard", "store::tests::cluster"]);
        assert_eq!(broker, ["ringmain-server", "boot::"]);
    }

    #[test]
    fn it_is_reported_what_has_caught_a_mutant() {
        let printed = "the last that happened:\n1 node starts\nseed 7 broke a promise\nI4: node 1 commits\nanother batch\n\
                       seed 9 broke a promise\nI1: none";
        let caught = Some(("7".to_owned(), "I4: node 1 commits".to_owned()));
        assert_eq!(first_reported_violation(printed), caught);
        assert_eq!(first_reported_violation("2000 clusters, no promise broken"), None);
        let tested = "running 2 tests\ntest one ... ok\ntest two ... FAILED\n\nfailures:\n";
        assert_eq!(failed_test(tested).as_deref(), Some("two"));
        assert_eq!(failed_test("test one ... ok\n"), None);
    }

    #[test]
    fn every_mutation_can_be_made_of_the_sources_as_they_are() {
        let workspace = workspace().unwrap();
        let patches = patches(&workspace).unwrap();
        assert!(patches.len() > 30, "only {} mutations", patches.len());
        let sources: String = mutated_sources(&workspace).unwrap().into_values().collect();
        let mut names = std::collections::BTreeSet::new();
        for name in patches.iter().map(|patch| name_of(patch)) {
            assert!(sources.contains(&format!("{name:?}")), "{name} changes nothing");
            assert_eq!(names.replace(name), None, "two patches have one name");
        }
        let crash_patches = patches_in(&workspace.join("tests/crash/mutations")).unwrap();
        assert!(!crash_patches.is_empty(), "no mutations in tests/crash/mutations");
        for patch in patches.into_iter().chain(crash_patches) {
            let text = fs::read_to_string(&patch).unwrap();
            assert!(scenario_of(&text).is_none_or(|name| SCENARIOS.iter().any(|known| known.name == name)));
            let check =
                Command::new("git").args(["apply", "--check"]).arg(&patch).current_dir(&workspace).output();
            let check = check.unwrap();
            assert!(
                check.status.success(),
                "{}: {}",
                name_of(&patch),
                String::from_utf8_lossy(&check.stderr)
            );
        }
    }
}
