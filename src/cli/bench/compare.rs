//! `ringmain bench compare` and `ringmain bench pair`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ringmain_bench::client_loop::{Pulse, Stop};
use ringmain_bench::compare::{
    CompareObserver, CompareOptions, Contender, LEADER_PER_NODE_NAME, SlotStart, compare,
};
use ringmain_bench::limit::LimitOptions;
use ringmain_bench::result::{Content, Document, Slot};
use ringmain_commands::common::Format;
use ringmain_commands::failure::{EXIT_FAILED, Failure};
use ringmain_commands::output::Progress;
use ringmain_wire::plural::counted;

use super::load::LoadArguments;
use super::run::{TargetArguments, check_process_exists, check_run};
use super::{command_line, describe_progress, limit_failure, measure_failure, print, stop_when_interrupted};

#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  ringmain bench compare --rate 500 \\
    --target ringmain=ringmain://127.0.0.1:7092 \\
    --target kafka='kafka://127.0.0.1:9092?flush.messages=1'

Three nodes of a cluster each, with three replicas of every record:
  ringmain bench compare --replicas 3 --partitions 6 \\
    --target ringmain=127.0.0.1:7092,127.0.0.1:7093,127.0.0.1:7094 \\
    --target kafka=kafka://127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094

Targets take turns, round by round. While one is measured, the processes of the others stand still (SIGSTOP); all go on at \
the end. The bare durable echo, an event loop for each replica that receives, syncs and responds, takes part as this host's limit.")]
pub(in crate::cli) struct CompareArguments {
    #[command(flatten)]
    load: LoadArguments,
    /// The targets to compare, each with a unique name; separate the nodes of a cluster with commas.
    #[arg(long, value_name = "NAME=URL", required = true, value_parser = parse_contender)]
    target: Vec<Contender>,
    /// The processes of a target [default: those listening at its address].
    #[arg(long, value_name = "NAME=PID", value_parser = parse_pid)]
    pid: Vec<(String, u32)>,
    /// How often each target is measured.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(3..))]
    rounds: u32,
    #[command(flatten)]
    warming: WarmingArguments,
    #[command(flatten)]
    echo: EchoArguments,
    /// A directory on the disk that the targets use.
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Leave the bare durable echo out.
    #[arg(long)]
    no_limit: bool,
    /// With several replicas, also measure an echo that has a leader on each node, as a cluster with many partitions has.
    #[arg(long, conflicts_with = "no_limit")]
    leader_per_node: bool,
    /// Without consumers: read everything back at the end of each slot and check that all acknowledged records are there.
    #[arg(long)]
    verify: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct PairArguments {
    #[command(flatten)]
    load: LoadArguments,
    #[command(flatten)]
    target: TargetArguments,
    /// How many pairs.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    pairs: u32,
    #[command(flatten)]
    warming: WarmingArguments,
    #[command(flatten)]
    echo: EchoArguments,
    /// Without consumers: read everything back at the end of each slot and check that all acknowledged records are there.
    #[arg(long)]
    verify: bool,
}

#[derive(Debug, Args)]
struct WarmingArguments {
    /// Maximum warm-up runs per target before the first round; warm-up ends when two runs in a row agree. 0 disables it.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(..=1_000))]
    warm_up_runs: u32,
}

#[derive(Debug, Args)]
struct EchoArguments {
    /// How long the echo polls for work before it sleeps, in microseconds, like the broker [default: it sleeps at once].
    #[arg(long, value_name = "MICROS")]
    spin: Option<u64>,
}

impl EchoArguments {
    fn options(&self, directory: PathBuf) -> LimitOptions {
        LimitOptions { spin: self.spin.map(Duration::from_micros), ..LimitOptions::new(directory) }
    }
}

impl CompareArguments {
    /// Returns the options of the comparison.
    pub(super) fn options(self) -> Result<CompareOptions, Failure> {
        let scenario = self.load.scenario()?;
        let mut contenders = self.target;
        for (name, pid) in self.pid {
            let named = contenders.iter_mut().find(|contender| contender.name == name);
            named
                .ok_or_else(|| Failure::usage(format!("--pid {name}={pid}: there is no target {name}")))?
                .pids
                .push(check_process_exists(pid)?);
        }
        let names = || contenders.iter().map(|contender| &contender.name);
        if let Some(twice) =
            names().enumerate().find(|(index, name)| names().take(*index).any(|other| other == *name))
        {
            return Err(Failure::usage(format!("two targets are called {}", twice.1)));
        }
        let limit = (!self.no_limit).then(|| self.echo.options(self.dir.clone()));
        let (rounds, warm_up_runs_max) = (self.rounds, self.warming.warm_up_runs);
        let (directory, verify, command) = (self.dir, self.verify, command_line());
        Ok(CompareOptions {
            scenario,
            contenders,
            rounds,
            warm_up_runs_max,
            limit,
            leader_per_node: self.leader_per_node,
            directory,
            verify,
            command,
        })
    }
}

pub(super) fn run(arguments: CompareArguments, format: Format) -> Result<(), Failure> {
    run_options(&arguments.options()?, format)
}

pub(super) fn run_pair(arguments: PairArguments, format: Format) -> Result<(), Failure> {
    let scenario = arguments.load.scenario()?;
    let (name, url) = arguments.target.name_and_url()?;
    let contenders = vec![Contender { name, url, pids: arguments.target.pids()? }];
    let directory = arguments.target.dir;
    let limit = Some(arguments.echo.options(directory.clone()));
    let (rounds, warm_up_runs_max) = (arguments.pairs, arguments.warming.warm_up_runs);
    let (verify, command) = (arguments.verify, command_line());
    let options = CompareOptions {
        scenario,
        contenders,
        rounds,
        warm_up_runs_max,
        limit,
        leader_per_node: false,
        directory,
        verify,
        command,
    };
    run_options(&options, format)
}

fn run_options(options: &CompareOptions, format: Format) -> Result<(), Failure> {
    options.check_limit().map_err(|error| limit_failure(&error).hint("--no-limit leaves the echo out"))?;
    let stop = Stop::default();
    stop_when_interrupted(&stop, format)?;
    let mut display = Display::new();
    let compared = compare(options, &stop, &mut display);
    drop(display);
    let document = Document::new(Content::Comparison(compared.map_err(|error| measure_failure(&error))?));
    let Content::Comparison(comparison) = &document.content else {
        unreachable!("it was made of a comparison")
    };
    print(&document, format, || comparison.render_text())?;
    let (limit, failure) = (comparison.limit.as_deref(), comparison.failure.as_deref());
    evaluate(comparison.slots.iter(), limit, options.verify, failure, &stop)
}

/// Checks that the measurements are valid and complete. The echoes store nothing that could be read back.
pub(super) fn evaluate<'a>(
    slots: impl Iterator<Item = &'a Slot> + Clone,
    limit: Option<&str>,
    verify: bool,
    failure: Option<&str>,
    stop: &Stop,
) -> Result<(), Failure> {
    for Slot { round, run, .. } in slots.clone() {
        let name = run.target.name.as_str();
        let is_echo = limit.is_some_and(|limit| [limit, LEADER_PER_NODE_NAME].contains(&name));
        let checked = check_run(run, verify && !is_echo);
        checked.map_err(|failure| failure.followed_by(&format!(" ({name}, round {round})")))?;
    }
    if let Some(message) = failure {
        return Err(Failure::from_message(EXIT_FAILED, "bench_failed", message));
    }
    if stop.is_requested() {
        let message = format!("interrupted: the figures are those of {}", counted(slots.count(), "slot"));
        return Err(Failure::failed("interrupted", message));
    }
    Ok(())
}

fn parse_contender(text: &str) -> Result<Contender, String> {
    match text.split_once('=') {
        Some((name, url)) if !name.is_empty() && !name.contains("://") => {
            Ok(Contender { name: name.to_owned(), url: url.to_owned(), pids: Vec::new() })
        }
        _ => Err("expected NAME=URL, such as kafka=kafka://127.0.0.1:9092".to_owned()),
    }
}

fn parse_pid(text: &str) -> Result<(String, u32), String> {
    let parts = text.split_once('=').and_then(|(name, pid)| Some((name.to_owned(), pid.parse().ok()?)));
    parts.ok_or_else(|| "expected NAME=PID".to_owned())
}

/// A progress line that shows the current target and its figures.
pub(super) struct Display {
    progress: Progress,
    slot: String,
}

impl Display {
    pub(super) fn new() -> Self {
        Self { progress: Progress::new(true), slot: String::new() }
    }
}

impl CompareObserver for Display {
    fn slot(&mut self, slot: SlotStart) {
        if slot.round == 0 {
            self.slot = format!("warming {}, run {}", slot.target, slot.attempt);
            return self.progress.show(&self.slot);
        }
        let again = if slot.attempt > 1 { ", again: too much processor time was stolen" } else { "" };
        self.slot = format!("[{}/{}] {}{again}", slot.round, slot.rounds, slot.target);
        self.progress.show(&self.slot);
    }

    fn pulse(&mut self, pulse: Pulse) {
        self.progress.show(&format!("{}, {}", self.slot, describe_progress(&pulse)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_contender_has_a_name_and_a_url() {
        let parse = |text: &str| parse_contender(text).ok().map(|contender| (contender.name, contender.url));
        let owned = |name: &str, url: &str| Some((name.to_owned(), url.to_owned()));
        assert_eq!(parse("a=kafka://h:1?acks=1"), owned("a", "kafka://h:1?acks=1"));
        assert_eq!(parse("kafka://h:1?acks=1"), None);
        assert_eq!(parse("=null:"), None);
        assert_eq!((parse_pid("a=7"), parse_pid("a=b").is_err()), (Ok(("a".to_owned(), 7)), true));
    }
}
