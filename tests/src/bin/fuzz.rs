//! `fuzz`: runs the registered parsers on their corpus and mutations of it, or replays one case.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use ringmain_test_programs::fuzz::cases::Cases;
use ringmain_test_programs::fuzz::inside;
use ringmain_test_programs::fuzz::registry::{TARGETS, find};
use ringmain_test_programs::fuzz::supervise::{self, Outcome};
use ringmain_test_programs::fuzz::{Target, corpus};

/// Mutations of each target's corpus.
const MUTATIONS: u64 = 100_000;

/// Runs the registered parsers on their corpus and mutations of it, or replays one case.
#[derive(Debug, Parser)]
pub(super) struct Arguments {
    /// Only this target.
    #[arg(value_parser = |name: &str| find(name).ok_or("--list names the targets"))]
    target: Option<&'static Target>,
    /// Mutations of each target's corpus.
    #[arg(long, default_value_t = MUTATIONS)]
    mutations: u64,
    /// Seed for the mutations.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Instead, replay this case of the target.
    #[arg(long, group = "instead", requires = "target")]
    case: Option<u64>,
    /// Instead, run the target on this file.
    #[arg(long, value_name = "FILE", group = "instead", requires = "target")]
    input: Option<PathBuf>,
    /// Instead, list the targets.
    #[arg(long, group = "instead")]
    list: bool,
    /// Instead, write the corpus anew.
    #[arg(long, group = "instead")]
    renew_corpus: bool,
    /// Run the target's cases in this process, which a supervisor has started.
    #[arg(long, hide = true, group = "instead", requires = "target")]
    inside: bool,
}

pub(super) fn main(arguments: Arguments) -> ExitCode {
    let Arguments { target, seed, mutations, .. } = arguments;
    let done = match (target, arguments.case, arguments.input) {
        _ if arguments.list => Ok(list()),
        _ if arguments.renew_corpus => renew_corpus(target),
        (Some(target), Some(case), _) => run_case(target, seed, case),
        (Some(target), _, Some(path)) => run_file(target, &path),
        (Some(target), ..) if arguments.inside => run_inside(target, seed, mutations),
        _ => run(target, seed, mutations),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the selected targets. The canaries run along with all other targets, or when named.
fn chosen(only: Option<&'static Target>) -> impl Iterator<Item = &'static Target> {
    TARGETS.iter().filter(move |target| only.is_none_or(|only| only.name == target.name))
}

fn list() -> bool {
    for target in TARGETS {
        println!("{}{}", target.name, if target.planted.is_some() { " (a bug is planted)" } else { "" });
    }
    true
}

fn renew_corpus(only: Option<&'static Target>) -> Result<bool, Box<dyn Error>> {
    for target in chosen(only) {
        corpus::renew(target)?;
    }
    Ok(true)
}

fn run(only: Option<&'static Target>, seed: u64, mutations: u64) -> Result<bool, Box<dyn Error>> {
    println!("seed {seed}, {mutations} mutations a target");
    println!("{:>12} {:>12}", "accepted", "refused");
    let (mut parsers, mut canaries, mut is_fine) = (0_u64, 0_u64, true);
    for target in chosen(only) {
        match supervise::run(target, seed, mutations)? {
            Outcome::Passed(progress) => {
                println!("{:>12} {:>12}  {}", progress.accepted, progress.refused, target.name);
                if target.planted.is_some() {
                    println!("{}: the planted bug was not found", target.name);
                    is_fine = false;
                }
                parsers += u64::from(target.planted.is_none());
            }
            Outcome::Found(finding) if target.planted == Some(finding.ending) => {
                println!("{:>25}  {} found at case {}", "", target.name, finding.case);
                canaries += 1;
            }
            Outcome::Found(finding) => {
                println!("{finding}");
                is_fine = false;
            }
        }
    }
    if is_fine {
        let inputs = parsers * mutations;
        println!("{parsers} parsers, {inputs} mutations, no defect; {canaries} planted bugs found");
    }
    Ok(is_fine)
}

fn run_case(target: &'static Target, seed: u64, case: u64) -> Result<bool, Box<dyn Error>> {
    println!("seed {seed}, case {case}");
    run_input(target, &Cases::new(target, seed, MUTATIONS)?.input(case));
    Ok(true)
}

fn run_file(target: &Target, path: &Path) -> Result<bool, Box<dyn Error>> {
    run_input(target, &std::fs::read(path)?);
    Ok(true)
}

/// Runs an input in this process, so that a debugger and backtraces work.
fn run_input(target: &Target, input: &[u8]) {
    println!("{} bytes: {:?}", input.len(), (target.run)(input));
}

fn run_inside(target: &'static Target, seed: u64, mutations: u64) -> Result<bool, Box<dyn Error>> {
    let cases = Cases::new(target, seed, mutations)?;
    inside::run(target, &cases, &inside::standard_output()?)?;
    Ok(true)
}
