//! Runs the planned steps in order, several at a time if they are compatible. A failed step blocks only the steps that depend on it.

use std::io;
use std::sync::{Mutex, MutexGuard};
use std::thread;

use crate::command::{self, Invocation};
use crate::host;
use crate::libtest;
use crate::readme;
use crate::report::{Ended, Report, TAIL_LINES_MAX, Tally};
use crate::results::Results;
use crate::rules;
use crate::skips::{self, Skips};
use crate::steps::{self, Step, StepConcurrency, Work};
use crate::workspace::Workspace;

/// The threads that run steps, by the kind that each takes first. CPU-bound steps keep a small machine busy while the others wait.
const LANES: [StepConcurrency; 3] =
    [StepConcurrency::Welcome, StepConcurrency::Welcome, StepConcurrency::Polite];

/// How many of a failed program's findings are repeated beside its last line.
const FINDINGS_MAX: usize = 5;

const TEST_THREADS: &str = "RUST_TEST_THREADS";

/// Runs `plan`.
pub(crate) fn run(
    plan: &[&'static Step],
    workspace: &Workspace,
    results: Option<&Results>,
    report: &mut Report,
) {
    let report = Mutex::new(report);
    for group in steps::groups(plan) {
        let (waiting, report) = (&Mutex::new(group.to_vec()), &report);
        thread::scope(|scope| {
            for preferred in LANES {
                scope.spawn(move || {
                    while let Some(step) = begin_next(waiting, preferred, report) {
                        finish(step, workspace, results, report);
                    }
                });
            }
        });
    }
}

/// Takes the next step, if any, and reports its start before another can be taken.
fn begin_next(
    waiting: &Mutex<Vec<&'static Step>>,
    preferred: StepConcurrency,
    report: &Mutex<&mut Report>,
) -> Option<&'static Step> {
    let mut waiting = locked(waiting);
    let step = take_next(&mut waiting, preferred)?;
    locked(report).handle_start(step.name, step.to_string()[step.name.len()..].trim_start());
    Some(step)
}

/// Removes the first step of the preferred kind, or else the first step.
fn take_next(waiting: &mut Vec<&'static Step>, preferred: StepConcurrency) -> Option<&'static Step> {
    let index = waiting.iter().position(|step| step.company == preferred).unwrap_or(0);
    (index < waiting.len()).then(|| waiting.remove(index))
}

fn finish(
    step: &'static Step,
    workspace: &Workspace,
    results: Option<&Results>,
    report: &Mutex<&mut Report>,
) {
    let started = command::now();
    let failed = step.needs.filter(|needed| locked(report).has_failed(needed));
    let mut ended = match failed {
        Some(needed) => not_run(needed),
        None => take(step, workspace, report).unwrap_or_else(|error| broken(&error)),
    };
    // The tree may have been edited since the run began.
    if let Some(results) = Results::of_commit(workspace).filter(|current| Some(current) == results)
        && let Err(error) = results.record(step.name, ended.tally.failed + ended.tally.skipped == 0)
    {
        ended.remarks.push(format!("the result cannot be recorded for --resume: {error}"));
    }
    locked(report).handle_end(step.name, started.elapsed(), ended);
}

fn take(step: &Step, workspace: &Workspace, report: &Mutex<&mut Report>) -> io::Result<Ended> {
    let mut on_line = |line: &str| locked(report).handle_progress(line);
    match step.work {
        Work::Check(line) => run_command(step, words(line), Counting::One, workspace, &mut on_line),
        Work::Tests(line) => run_command(step, words(line), Counting::Tests, workspace, &mut on_line),
        Work::Proof(line) | Work::Optimized(_, line) => {
            let folder = match step.work {
                Work::Optimized(profile, _) => workspace.target.join(profile),
                _ => workspace.built(),
            };
            let mut line = words(line);
            if line[0] != "sim" {
                line.insert(0, "test-program".to_owned());
            }
            line[0] = folder.join(&line[0]).display().to_string();
            if step.company == StepConcurrency::Polite {
                line.splice(0..0, words(&["nice", "-n", "10"]));
            }
            run_command(step, line, Counting::One, workspace, &mut on_line)
        }
        Work::Host(programs) => {
            let line = if command::is_ci_server() { host::installation(programs) } else { words(&["true"]) };
            run_command(step, line, Counting::One, workspace, &mut on_line)
        }
        Work::Rules => rules::check_tree(&workspace.root),
        Work::Readme => readme::run(workspace, false, step.budget, &mut on_line),
        Work::Benchmarks => readme::run(workspace, true, step.budget, &mut on_line),
    }
}

fn words(line: &[&str]) -> Vec<String> {
    line.iter().map(|&word| word.to_owned()).collect()
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("a lane that panicked ends the run")
}

/// How a command contributes to the counts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Counting {
    One,
    Tests,
}

fn run_command(
    step: &Step,
    line: Vec<String>,
    counting: Counting,
    workspace: &Workspace,
    on_line: &mut dyn FnMut(&str),
) -> io::Result<Ended> {
    let mut skips = Skips::collect_in(workspace.scratch.join(format!("{}.skips", step.name)))?;
    let command = line.join(" ");
    let mut environment = vec![(skips::FILE_VARIABLE.to_owned(), skips.file().display().to_string())];
    if std::env::var_os(TEST_THREADS).is_none() {
        // Tests of whole nodes wait for timers most of the time.
        environment.push((TEST_THREADS.to_owned(), (3 * thread::available_parallelism()?.get()).to_string()));
    }
    let invocation = Invocation {
        words: line,
        environment,
        directory: workspace.root.clone(),
        log: workspace.scratch.join(format!("{}.log", step.name)),
        budget: step.budget,
    };
    let mut summaries = Vec::new();
    let outcome = invocation.run(&mut |line| {
        summaries.extend(libtest::summary(line));
        skips.handle_line(line);
        on_line(line);
    })?;
    let skips = skips.finish()?;
    let mut ended = match counting {
        Counting::One if outcome.ending.succeeded() => Ended { tally: Tally::PASSED, ..Ended::default() },
        Counting::One => Ended { tally: Tally::FAILED, ..Ended::default() },
        Counting::Tests => count_tests(&summaries, outcome.ending.succeeded()),
    };
    ended.tally = ended.tally.with_skips(skips.len());
    ended.remarks = skips;
    if !outcome.ending.succeeded() {
        ended.complaints.push(format!("{command}: {}", outcome.ending));
    }
    ended.complaints.extend(libtest::failures(&outcome.output));
    // Complaints are repeated at the end of the run, which may be all that is left of a long log.
    if counting == Counting::One && !outcome.ending.succeeded() {
        let findings = outcome.output.iter().rev().skip(1).filter(|line| line.starts_with("WRONG"));
        ended.complaints.extend(findings.take(FINDINGS_MAX).chain(outcome.output.last()).cloned());
    }
    let whole = outcome.output.len();
    ended.output = outcome.output.into_iter().filter(|line| !libtest::is_passed_test(line)).collect();
    if ended.output.len() > TAIL_LINES_MAX {
        ended.complaints.push(format!("all {whole} lines: {}", invocation.log.display()));
    }
    Ok(ended)
}

/// Sums the test summaries. A failed run without a failed test did not compile or crashed, and counts as one failure.
fn count_tests(summaries: &[Tally], succeeded: bool) -> Ended {
    let mut ended = Ended::default();
    for &summary in summaries {
        ended.tally += summary;
    }
    if !succeeded && ended.tally.failed == 0 {
        ended.tally += Tally::FAILED;
    }
    if succeeded && summaries.is_empty() {
        ended.tally += Tally::FAILED;
        ended.complaints.push("no test summary was printed: were there tests at all?".to_owned());
    }
    ended
}

fn not_run(needed: &str) -> Ended {
    let remark = format!("not run: {needed} failed");
    Ended { tally: Tally::SKIPPED, remarks: vec![remark], ..Ended::default() }
}

fn broken(error: &io::Error) -> Ended {
    let complaint = format!("the step itself could not run: {error}");
    Ended { tally: Tally::FAILED, complaints: vec![complaint], ..Ended::default() }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::steps::When;

    const GREEN: Tally = Tally { passed: 4, failed: 0, skipped: 1 };
    const RED: Tally = Tally { passed: 2, failed: 3, skipped: 0 };

    /// Runs a shell script as a step of this name.
    fn run_script(name: &'static str, script: &'static [&'static str], counting: Counting) -> Ended {
        let folder = std::env::temp_dir().join(format!("ringmain-ci-{}-{name}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let workspace = Workspace { root: folder.clone(), target: folder.clone(), scratch: folder.clone() };
        let (when, work, budget) = (When::Always, Work::Check(script), Duration::from_secs(20));
        let step = Step { name, when, work, budget, needs: None, company: StepConcurrency::Alone };
        let ended = run_command(&step, words(script), counting, &workspace, &mut |_| ()).unwrap();
        std::fs::remove_dir_all(folder).unwrap();
        ended
    }

    #[test]
    fn a_lane_takes_its_own_kind_first_and_then_any() {
        let mut waiting = ["siege", "sim", "rot", "fuzz"].map(|name| steps::find(name).unwrap()).to_vec();
        let taken = std::iter::from_fn(|| take_next(&mut waiting, StepConcurrency::Polite));
        assert_eq!(taken.map(|step| step.name).collect::<Vec<_>>(), ["sim", "fuzz", "siege", "rot"]);
    }

    #[test]
    fn skips_come_from_output_and_file() {
        const SCRIPT: &[&str] = &[
            "bash",
            "-c",
            "echo 'SKIPPED a: no disk'; printf 'SKIPPED a: no disk\nSKIPPED b: no root\n' >>$RINGMAIN_CI_SKIPS
             echo 'test result: ok. 5 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out'",
        ];
        let ended = run_script("skips", SCRIPT, Counting::Tests);
        assert_eq!(ended.tally, Tally { passed: 3, failed: 0, skipped: 2 });
        assert_eq!(ended.remarks, ["SKIPPED a: no disk", "SKIPPED b: no root"]);
    }

    #[test]
    fn a_failed_command_shows_why_without_what_passed() {
        const SCRIPT: &[&str] = &["bash", "-c", "echo 'test a ... ok'; echo 'test b ... FAILED'; exit 101"];
        let ended = run_script("failed", SCRIPT, Counting::One);
        assert_eq!(ended.tally, Tally::FAILED);
        assert_eq!(ended.output, ["test b ... FAILED"]);
        assert!(ended.complaints[0].ends_with(": exit code 101"), "{:?}", ended.complaints);
    }

    #[test]
    fn the_complaints_of_a_failed_program_include_its_findings_and_its_last_line() {
        const SCRIPT: &[&str] = &["bash", "-c", "echo WRONG a; echo b; echo c; exit 1"];
        assert_eq!(run_script("findings", SCRIPT, Counting::One).complaints[1..], ["WRONG a", "c"]);
    }

    #[test]
    fn tests_of_all_binaries_are_summed() {
        assert_eq!(count_tests(&[GREEN, RED], false).tally, Tally { passed: 6, failed: 3, skipped: 1 });
    }

    #[test]
    fn a_crash_or_compile_error_is_a_failure_of_its_own() {
        assert_eq!(count_tests(&[GREEN], false).tally, Tally { passed: 4, failed: 1, skipped: 1 });
    }

    #[test]
    fn a_run_without_any_test_has_not_passed() {
        assert_eq!(count_tests(&[], true).tally, Tally::FAILED);
    }
}
