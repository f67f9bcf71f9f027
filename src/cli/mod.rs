//! The command line: parses the arguments, runs one command, and converts its result to an exit code.
//!
//! Results go to stdout, everything else to stderr. Exit codes: 0 success, 1 failure, 2 usage error.

mod arguments;
mod bench;
mod completions;
mod config;
mod debug;
mod demo;
mod generate;
mod local_cluster;
mod prefixes;
mod serve;
mod tracing_setup;
mod tune;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, Parser};
use ringmain_commands::common::Format;
use ringmain_commands::failure::{EXIT_USAGE, Failure};
use ringmain_commands::{acl, apply, backup, dr, group, mirror, plan, quota, tier, topic, txn, user};

use self::arguments::{Arguments, Command, wants_json};

/// Runs the command in `arguments` (the program's name first) and returns the process's exit code.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    match Arguments::try_parse_from(&arguments) {
        Ok(parsed) => {
            let format = parsed.output.format;
            match dispatch(parsed) {
                Ok(()) => ExitCode::SUCCESS,
                Err(failure) => failure.report(format),
            }
        }
        Err(error) => handle_parse_error(&error, &arguments),
    }
}

fn dispatch(arguments: Arguments) -> Result<(), Failure> {
    let Arguments { output, command } = arguments;
    let log_level = tracing_setup::install(&output, matches!(command, Command::Serve(_)));
    match command {
        Command::Serve(serve) => serve::run(&serve, output.format, log_level),
        Command::Demo(demo) => demo::run(&demo, output.format),
        Command::Topic { verb } => topic::run(verb, output.format),
        Command::Group { verb } => group::run(&verb, output.format),
        Command::Txn { verb } => txn::run(&verb, output.format),
        Command::User { verb } => user::run(&verb, output.format),
        Command::Role { verb } => ringmain_commands::role::run(&verb, output.format),
        Command::Acl { verb } => acl::run(&verb, output.format),
        Command::Schema { verb } => ringmain_commands::schema::run(&verb, output.format),
        Command::Quota { verb } => quota::run(&verb, output.format),
        Command::Apply(arguments) => apply::apply(&arguments, output.format),
        Command::Export(arguments) => apply::export(&arguments, output.format),
        Command::Backup { verb } => backup::run(&verb, output.format, &prefixes::ObjectStores),
        Command::Tier { verb } => tier::run(&verb, output.format),
        Command::Mirror { verb } => mirror::run(&verb, output.format),
        Command::Dr { verb } => dr::run(&verb, output.format),
        Command::Bench { verb } => bench::run(verb, output.format),
        Command::Cluster { verb } => local_cluster::run(&verb, output.format),
        Command::Config { verb } => config::run(&verb, output.format),
        Command::Completions(arguments) => completions::run(&arguments),
        Command::Generate { verb } => generate::run(&verb, output.format),
        Command::Plan { verb } => plan::run(&verb, output.format),
        Command::Tune { verb } => tune::run(&verb, output.format),
        Command::Debug { verb } => debug::run(verb, output.format),
    }
}

/// Prints the help, the version, or a one-line usage error.
fn handle_parse_error(error: &clap::Error, arguments: &[OsString]) -> ExitCode {
    let format = if wants_json(arguments) { Format::Json } else { Format::Text };
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            // A closed stdout ends a command quietly.
            let _ = error.print();
            ExitCode::SUCCESS
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand if format == Format::Text => {
            // If stderr is closed, the exit code still reports the error.
            let _ = error.print();
            ExitCode::from(EXIT_USAGE)
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            Failure::usage("a subcommand is missing").hint(help_hint(arguments)).report(format)
        }
        _ => usage_failure(error, arguments).report(format),
    }
}

/// Condenses clap's multi-paragraph error into one line.
fn usage_failure(error: &clap::Error, arguments: &[OsString]) -> Failure {
    let text = error.to_string();
    let message = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
    let message = message.split_whitespace().collect::<Vec<_>>().join(" ");
    let verb = match error.get(ContextKind::InvalidSubcommand) {
        Some(ContextValue::String(verb)) => suggest_command(verb),
        _ => None,
    };
    let tips = text.lines().filter_map(|line| line.trim().strip_prefix("tip: "));
    // A mistyped option is rarely meant as a file or topic name.
    let tip = tips.into_iter().find(|tip| !tip.starts_with("to pass "));
    let hint = verb.or_else(|| tip.map(str::to_owned)).unwrap_or_else(|| help_hint(arguments));
    Failure::usage(message).hint(hint)
}

/// Suggests the full command if the user omitted the noun, as other tools allow.
fn suggest_command(verb: &str) -> Option<String> {
    let nouns = Arguments::command();
    let has_verb = |noun: &&clap::Command| noun.find_subcommand(verb).is_some_and(|verb| !verb.is_hide_set());
    let noun = nouns.get_subcommands().find(has_verb)?;
    Some(format!("did you mean `ringmain {} {verb}`?", noun.get_name()))
}

/// Returns the fallback hint: the help of the intended command, as far as it was parsed.
fn help_hint(arguments: &[OsString]) -> String {
    let mut command = Arguments::command();
    let mut path = "ringmain".to_owned();
    let mut words = arguments.iter().skip(1).filter_map(|word| word.to_str());
    while let Some(word) = words.next() {
        if word.starts_with('-') {
            // Every global option before the command name takes a value.
            let value_follows = !word.contains('=');
            words.by_ref().take(usize::from(value_follows)).for_each(drop);
        } else if let Some(found) = command.find_subcommand(word).cloned() {
            path = format!("{path} {word}");
            command = found;
        } else {
            break;
        }
    }
    format!("see `{path} --help`")
}

#[cfg(test)]
mod tests;
