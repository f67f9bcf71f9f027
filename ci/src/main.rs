//! `cargo ci`: the single command that runs all checks, both locally and on the CI server. Also `cargo packages`, which builds a
//! release.
//!
//! Must never import another workspace member: it has to run and report the failure even if none of them compiles.

mod arguments;
mod command;
mod host;
mod libtest;
mod package;
mod readme;
mod report;
mod results;
mod rules;
mod run;
mod skips;
mod steps;
mod workspace;

use std::process::ExitCode;

use crate::arguments::{Arguments, Request, USAGE};
use crate::report::Report;
use crate::results::Results;
use crate::workspace::Workspace;

fn main() -> ExitCode {
    if std::env::args().nth(1).is_some_and(|word| word == "packages") {
        return package::main(std::env::args().skip(2));
    }
    let arguments = match Arguments::parse(std::env::args().skip(1)) {
        Ok(Request::Run(arguments)) => arguments,
        Ok(Request::Help) => {
            println!("{USAGE}");
            return ExitCode::SUCCESS;
        }
        Err(error) => {
            eprintln!("cargo ci: {error}\n\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    let workspace = match Workspace::locate() {
        Ok(workspace) => workspace,
        Err(error) => {
            eprintln!("cargo ci: {error}");
            return ExitCode::FAILURE;
        }
    };
    let plan = steps::plan(&arguments, &workspace.commit().unwrap_or_default());
    let results = Results::of_commit(&workspace);
    let (plan, passed) = match &results {
        _ if !arguments.resume => (plan, Vec::new()),
        Some(results) => results.split(&plan),
        None => {
            eprintln!("cargo ci: --resume needs a git checkout without changes; commit them first");
            return ExitCode::FAILURE;
        }
    };
    for step in passed {
        println!("ok      {:<14} in an earlier run on this commit", step.name);
    }
    if arguments.list {
        for step in plan {
            println!("{step}");
        }
        return ExitCode::SUCCESS;
    }
    let mut report = Report::to_stdout();
    let started = command::now();
    run::run(&plan, &workspace, results.as_ref(), &mut report);
    let total = report.finish(started.elapsed());
    if total.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
