//! `ringmain bench …`.

mod compare;
pub(super) mod flash_sale;
mod load;
mod report;
mod run;
mod sweep;

use std::io;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use ringmain_bench::client_loop::{Pulse, Stop};
use ringmain_bench::generator::MeasureError;
use ringmain_bench::limit::{self, LimitError, LimitOptions, Progress as Step};
use ringmain_bench::target::TargetError;
use ringmain_commands::common::Format;
use ringmain_commands::encryption;
use ringmain_commands::failure::{EXIT_FAILED, Failure, note};
use ringmain_commands::output::{Progress, write_document, write_text};
use ringmain_commands::session::{Interrupts, check_descriptors};
use ringmain_server::serve::raise_limit;
use serde::Serialize;
use tokio::runtime::Builder;

use self::compare::{CompareArguments, PairArguments};
use self::flash_sale::FlashSaleArguments;
use self::report::ReportArguments;
use self::run::RunArguments;
use self::sweep::SweepArguments;

/// The exit code after a second Ctrl-C: 128 plus the signal number.
const EXIT_INTERRUPTED: i32 = 130;

#[derive(Debug, Subcommand)]
pub(super) enum BenchVerb {
    /// Measure this host's limit: a bare durable echo, and the disk, loopback and memory behind it. Under 30 s.
    Limit(LimitArguments),
    /// Put a load on a broker.
    Run(RunArguments),
    /// Run one load on several brokers in turn, and show their ratios round by round.
    Compare(CompareArguments),
    /// Run the bare durable echo and one broker in turn: `compare` with one target.
    Pair(PairArguments),
    /// Repeat a comparison while varying one key of the load, to show how cost grows.
    Sweep(SweepArguments),
    /// Send all orders with one key, then apply each remedy, and show the results side by side.
    FlashSale(FlashSaleArguments),
    /// Render results as a page with charts.
    Report(ReportArguments),
}

#[derive(Debug, Args)]
pub(super) struct LimitArguments {
    /// A directory on the disk that the broker uses.
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
}

/// Runs a `bench` subcommand.
pub(super) fn run(verb: BenchVerb, format: Format) -> Result<(), Failure> {
    // Loads often have thousands of connections, and the durable echo holds both ends of each.
    raise_limit();
    match verb {
        BenchVerb::Limit(LimitArguments { dir }) => {
            let options = LimitOptions::new(dir);
            let measured = with_progress(|progress| limit::run(&options, progress));
            let report = measured.map_err(|error| limit_failure(&error))?;
            print(&report, format, || report.render_text())
        }
        BenchVerb::Run(arguments) => run::run(arguments, format),
        BenchVerb::Compare(arguments) => compare::run(arguments, format),
        BenchVerb::Pair(arguments) => compare::run_pair(arguments, format),
        BenchVerb::Sweep(arguments) => sweep::run(arguments, format),
        BenchVerb::FlashSale(arguments) => flash_sale::run(&arguments, format),
        BenchVerb::Report(arguments) => report::run(&arguments, format),
    }
}

/// Makes Ctrl-C, SIGTERM and a closed terminal end the run gracefully: its topics are deleted and its figures printed. A second signal
/// exits immediately and lists the topics left behind.
fn stop_when_interrupted(stop: &Stop, format: Format) -> Result<(), Failure> {
    check_descriptors()?;
    let refused = |error: io::Error| Failure::failed("environment", format!("cannot catch signals: {error}"));
    let runtime = Builder::new_current_thread().enable_all().build().map_err(refused)?;
    let mut interrupts = {
        let _context = runtime.enter();
        Interrupts::listen()?
    };
    let stop = stop.clone();
    #[expect(clippy::disallowed_methods, reason = "a second Ctrl-C means at once; there is no write to tear")]
    let waiting = move || {
        runtime.block_on(interrupts.next());
        stop.request();
        runtime.block_on(interrupts.next());
        stop.abandon();
        let topics = stop.topics();
        if !topics.is_empty() {
            note(format, "topics_left", &format!("not deleted: {}", topics.join(", ")));
        }
        std::process::exit(EXIT_INTERRUPTED);
    };
    // The thread ends with the process.
    std::thread::Builder::new().name("ringmain-signals".to_owned()).spawn(waiting).map_err(refused)?;
    Ok(())
}

fn print(report: &impl Serialize, format: Format, text: impl FnOnce() -> String) -> Result<(), Failure> {
    match format {
        Format::Json => write_document(report),
        Format::Text => write_text(&text()),
    }
}

fn measure_failure(error: &MeasureError) -> Failure {
    let message = error.to_string();
    match error {
        MeasureError::Scenario(_) => Failure::usage(message),
        MeasureError::Target(TargetError::Url { .. } | TargetError::Unsupported { .. }) => {
            Failure::usage(message)
        }
        MeasureError::Target(TargetError::Tls { address, problem }) => encryption::failure(address, problem),
        MeasureError::Target(TargetError::Connect { .. }) => {
            Failure::from_message(EXIT_FAILED, "cannot_connect", &message)
        }
        MeasureError::Limit(error) => limit_failure(error),
        MeasureError::Left { error, left } => {
            measure_failure(error).followed_by(&format!(" ({})", left.join(", ")))
        }
        _ => Failure::from_message(EXIT_FAILED, "bench_failed", &message),
    }
}

fn limit_failure(error: &LimitError) -> Failure {
    match error {
        LimitError::Option { .. } => Failure::usage(error.to_string()),
        _ => Failure::from_message(EXIT_FAILED, "bench_failed", &error.to_string()),
    }
}

/// Runs `measure` with a progress line that shows the current step.
fn with_progress<T>(measure: impl FnOnce(&mut dyn FnMut(Step)) -> T) -> T {
    let progress = Progress::new(true);
    measure(&mut |Step { step, number, steps }| progress.show(&format!("[{number}/{steps}] {step}")))
}

/// Describes a run's progress on one line.
fn describe_progress(pulse: &Pulse) -> String {
    let latency = |figure: Option<f64>| figure.map_or("-".to_owned(), |figure| format!("{figure:.0}"));
    format!(
        "{:.0} of {:.0} s: {:.0} records/s, p50 {} µs, p99 {} µs",
        pulse.elapsed,
        pulse.planned,
        pulse.records_per_second,
        latency(pulse.p50_us),
        latency(pulse.p99_us),
    )
}

/// Returns the command line, quoted for a shell.
fn command_line() -> String {
    let words = std::env::args().skip(1).map(|word| {
        let is_plain = |envelope: char| envelope.is_ascii_alphanumeric() || "-_./:=,@%+".contains(envelope);
        if !word.is_empty() && word.chars().all(is_plain) {
            word
        } else {
            format!("'{}'", word.replace('\'', r"'\''"))
        }
    });
    std::iter::once("ringmain".to_owned()).chain(words).collect::<Vec<_>>().join(" ")
}
