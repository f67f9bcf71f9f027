//! The command line of `cargo ci`.

use core::fmt;

use crate::steps::{self, Step};

/// The text printed by `--help` and after an invalid argument.
pub(crate) const USAGE: &str = "\
Usage: cargo ci [--quick | --full] [--only STEP] [--resume] [--list]

Checks everything that a change must pass. The last line is `N passed, N failed, N skipped`;
the exit code is 0 only if nothing failed, and under CI=true a skip is a failure.

  --quick      format, clippy, house rules, unit tests and documentation
  --full       everything, and the README's benchmarks
  --only STEP  one step, and what it needs
  --resume     leave out the steps that have passed on this commit
  --list       print the steps that would run, and run none
  --help       this text";

/// The action requested on the command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// Print the usage and exit.
    Help,
    /// Run or list steps.
    Run(Arguments),
}

/// Selects the steps to run.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Arguments {
    /// Run only the steps that finish within minutes.
    pub(crate) quick: bool,
    /// Also the README's blocks marked `full`.
    pub(crate) full: bool,
    /// Print the plan instead of running it.
    pub(crate) list: bool,
    /// Leave out the steps that have passed on this commit.
    pub(crate) resume: bool,
    /// Run this step alone.
    pub(crate) only: Option<&'static str>,
}

/// An invalid command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum UsageError {
    /// An unknown flag.
    Unknown(String),
    /// `--only` without a step name.
    StepMissing,
    /// `--only` with an unknown step name.
    StepUnknown(String),
    /// Both `--quick` and `--full`.
    QuickAndFull,
}

impl Arguments {
    /// Parses the arguments of `cargo ci`.
    pub(crate) fn parse(words: impl IntoIterator<Item = String>) -> Result<Request, UsageError> {
        let mut arguments = Self::default();
        let mut words = words.into_iter();
        while let Some(word) = words.next() {
            match word.as_str() {
                "--help" | "-h" => return Ok(Request::Help),
                "--quick" => arguments.quick = true,
                "--full" => arguments.full = true,
                "--resume" => arguments.resume = true,
                "--list" => arguments.list = true,
                "--only" => {
                    let name = words.next().ok_or(UsageError::StepMissing)?;
                    let step = steps::find(&name).ok_or(UsageError::StepUnknown(name))?;
                    arguments.only = Some(step.name);
                }
                _ => return Err(UsageError::Unknown(word)),
            }
        }
        if arguments.quick && arguments.full {
            return Err(UsageError::QuickAndFull);
        }
        Ok(Request::Run(arguments))
    }
}

impl fmt::Display for UsageError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(word) => write!(out, "unknown argument {word:?}"),
            Self::StepMissing => out.write_str("--only needs the name of a step; --list prints them"),
            Self::StepUnknown(name) => {
                let names: Vec<&str> = steps::STEPS.iter().map(|step: &Step| step.name).collect();
                write!(out, "no step is called {name:?}; there are: {}", names.join(", "))
            }
            Self::QuickAndFull => out.write_str("--quick and --full exclude each other"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Request, UsageError> {
        Arguments::parse(line.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn flags_are_read() {
        assert_eq!(parse(""), Ok(Request::Run(Arguments::default())));
        assert_eq!(parse("--quick"), Ok(Request::Run(Arguments { quick: true, ..Arguments::default() })));
        assert_eq!(
            parse("--full --list --resume --only rules"),
            Ok(Request::Run(Arguments {
                full: true,
                list: true,
                resume: true,
                only: Some("rules"),
                quick: false
            }))
        );
        assert_eq!(parse("--quick --help"), Ok(Request::Help));
    }

    #[test]
    fn what_is_not_understood_is_named() {
        assert_eq!(parse("--fast"), Err(UsageError::Unknown("--fast".to_owned())));
        assert_eq!(parse("--only"), Err(UsageError::StepMissing));
        assert_eq!(parse("--only lunch"), Err(UsageError::StepUnknown("lunch".to_owned())));
        assert_eq!(parse("--quick --full"), Err(UsageError::QuickAndFull));
    }
}
