//! Defines what a step is, and selects the steps of a run.

mod table;

use core::fmt;
use core::time::Duration;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

pub(crate) use self::table::STEPS;
use crate::arguments::Arguments;
use crate::host::Programs;

/// The number of [rotating](When::Rotating) steps in a default run.
const ROTATING_STEPS: usize = 3;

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
    /// `--full`, and the default runs whose commit selects it. It takes about a minute at most, and tolerates a busy machine.
    Rotating,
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
    /// Runs `sim`, or a subcommand of the test program, as built by the `build` step; counts as one check. `cargo run` would rebuild it,
    /// because cargo selects different dependency features for a single package.
    Proof(&'static [&'static str]),
    /// Like `Proof`, with a program that was built in the given profile.
    Optimized(&'static str, &'static [&'static str]),
    /// On a CI server, installs the host programs that tests need; counts as one check.
    Host(Programs),
    /// Checks the tree against the house rules; each rule counts as one check.
    Rules,
    /// Runs the commands in the README and docs with the `ringmain` from the `build` step; each counts as one check.
    Readme,
    /// Runs those commands and the slow ones, mainly benchmarks, with the release build of `ringmain`.
    Benchmarks,
}

/// The step called `name`.
pub(crate) fn find(name: &str) -> Option<&'static Step> {
    STEPS.iter().find(|step| step.name == name)
}

/// Returns the steps selected by `arguments`, in order. `--only` also includes the step's prerequisite.
pub(crate) fn plan(arguments: &Arguments, commit: &str) -> Vec<&'static Step> {
    let rotation = rotation(commit);
    let included = |step: &&Step| match arguments.only {
        Some(only) => step.name == only || find(only).is_some_and(|chosen| chosen.needs == Some(step.name)),
        None => match step.when {
            When::Always => true,
            When::Quick => arguments.quick,
            When::Whole => !arguments.quick,
            When::Rotating => arguments.full || !arguments.quick && rotation.contains(&step.name),
            When::Full => arguments.full,
        },
    };
    STEPS.iter().filter(included).collect()
}

/// Returns the names of the rotating steps that `commit` selects.
fn rotation(commit: &str) -> Vec<&'static str> {
    let mut names =
        Vec::from_iter(STEPS.iter().filter(|step| step.when == When::Rotating).map(|step| step.name));
    names.sort_by_key(|name| BuildHasherDefault::<DefaultHasher>::new().hash_one((commit, name)));
    names.truncate(ROTATING_STEPS);
    names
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
            Work::Check(line) | Work::Tests(line) | Work::Proof(line) | Work::Optimized(_, line) => {
                out.write_str(&line.join(" "))
            }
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

const fn full(name: &'static str, budget_seconds: u64, line: &'static [&'static str]) -> Step {
    Step { when: When::Full, ..proof(name, budget_seconds, line) }
}

/// The budget allows for installing what the step needs.
const fn rotating(name: &'static str, line: &'static [&'static str]) -> Step {
    Step { when: When::Rotating, ..proof(name, 900, line) }.run_concurrently()
}

const fn benchmark(name: &'static str, budget_seconds: u64, line: &'static [&'static str]) -> Step {
    Step {
        needs: Some("release-siege"),
        ..step(name, When::Full, budget_seconds, Work::Optimized("release", line))
    }
}

const fn simulation(name: &'static str, budget_seconds: u64, line: &'static [&'static str]) -> Step {
    let work = Work::Optimized("checked", line);
    Step { needs: Some("checked-sim"), ..step(name, When::Full, budget_seconds, work) }.at_low_priority()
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
    use std::collections::BTreeSet;

    use super::*;

    fn names(arguments: &Arguments) -> Vec<&'static str> {
        plan(arguments, "").iter().map(|step| step.name).collect()
    }

    #[test]
    fn quick_is_format_rules_clippy_unit_tests_and_docs() {
        let quick = Arguments { quick: true, ..Arguments::default() };
        assert_eq!(names(&quick), ["format", "rules", "lint", "clippy", "unit-tests", "docs"]);
    }

    #[test]
    fn a_whole_run_counts_no_test_twice() {
        let whole = names(&Arguments::default());
        assert!(whole.contains(&"tests"));
        assert!(!whole.contains(&"unit-tests"));
    }

    #[test]
    fn each_commit_runs_a_few_rotating_steps_and_a_hundred_run_all() {
        let rotating = |arguments: &Arguments, commit: u32| {
            let steps = plan(arguments, &commit.to_string()).into_iter();
            BTreeSet::from_iter(steps.filter(|step| step.when == When::Rotating).map(|step| step.name))
        };
        let (default, mut seen) = (Arguments::default(), BTreeSet::new());
        for commit in 0..100 {
            let selected = rotating(&default, commit);
            assert_eq!((selected.len(), &selected), (ROTATING_STEPS, &rotating(&default, commit)));
            seen.extend(selected);
        }
        assert_eq!(seen, rotating(&Arguments { full: true, ..default }, 0));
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
        let whole = plan(&Arguments { full: true, ..Arguments::default() }, "");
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
        let page = include_str!("../../../docs/testing.md");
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
                Work::Proof(line) | Work::Optimized(_, line) => {
                    line[0] == program && line.iter().any(|word| word.starts_with(what))
                }
                _ => false,
            };
            assert!(STEPS.iter().any(runs_it), "no step runs `cargo {command}`");
        }
    }

    #[test]
    fn a_full_run_enforces_goals_with_nothing_else_running() {
        for step in STEPS.iter().filter(|step| step.when == When::Full) {
            // These measure nothing.
            if let Work::Proof(line @ ["siege" | "failover", ..]) | Work::Optimized("release", line) =
                step.work
                && !line.iter().any(|flag| ["--queues", "--keys", "--links"].contains(flag))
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
