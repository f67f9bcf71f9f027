//! Runs the simulator: one seed with the end of its trace, many seeds with their coverage, or mutants until they are caught.

use std::hint::black_box;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use ringmain_sim::mutations::{self, MutantSeeds};
use ringmain_sim::{Coverage, Outcome, cluster, run};

const USAGE: &str = "usage: sim SEED
       sim --seeds N [--from SEED] [--jobs N]
       sim --check-determinism N [--from SEED]
       sim cluster SEED [--scenario NAME | --growth | --transactions | --identity | --tier | --losses | --mirror | --queues]
       sim cluster --seeds FROM..TO [--scenario NAME | --growth | --transactions | --identity | --tier | --losses | --mirror | --queues] [--jobs N] [--all]
       sim --mutations [NAME|cluster|growth|transactions|tier|losses|mirror|queues]... [--seeds N] [--from SEED] [--jobs N]";
/// With at least this many seeds, a coverage counter at zero is a failure.
const SEEDS_FOR_COVERAGE: u64 = 2_000;
/// The largest allocation that raises glibc's dynamic thresholds, slightly under 32 MiB.
const MMAP_THRESHOLD_BYTES: usize = 31 << 20;

#[derive(Debug)]
struct Arguments {
    mode: Mode,
    seeds: Option<u64>,
    from: u64,
    jobs: u64,
}

#[derive(Debug)]
enum Mode {
    One(u64),
    Many,
    Twice(u64),
    Mutations(Vec<String>),
}

fn main() -> ExitCode {
    if std::env::args().any(|word| word == "-h" || word == "--help") {
        println!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    keep_memory();
    // A failed product assertion is an expected outcome here; it is printed with its seed and trace.
    std::panic::set_hook(Box::new(|_| {}));
    let mut words = std::env::args().skip(1).peekable();
    if words.next_if_eq("cluster").is_some() {
        return cluster::command::main(words).unwrap_or_else(usage);
    }
    let Some(arguments) = parse(words) else { return usage() };
    let fine = match &arguments.mode {
        Mode::One(seed) => one(*seed),
        Mode::Many => many(&arguments),
        Mode::Twice(seeds) => twice(arguments.from, *seeds),
        Mode::Mutations(names) => {
            let Arguments { seeds: count, from, jobs, .. } = arguments;
            mutations::run_all(names, MutantSeeds { from, count, jobs })
        }
    };
    if fine { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Makes glibc reuse one seed's memory for the next, instead of returning it to the system, which zeroes it each time. glibc retains twice
/// the size of the largest freed allocation; see "M_MMAP_THRESHOLD" in mallopt(3).
fn keep_memory() {
    drop(black_box(Vec::<u8>::with_capacity(MMAP_THRESHOLD_BYTES)));
}

fn usage() -> ExitCode {
    eprintln!("{USAGE}");
    ExitCode::from(2)
}

fn parse(mut words: impl Iterator<Item = String>) -> Option<Arguments> {
    let mut arguments = Arguments { mode: Mode::Many, seeds: None, from: 0, jobs: 1 };
    let mut has_mode = false;
    let mut words = words.by_ref().peekable();
    while let Some(word) = words.next() {
        let mut number = || words.next()?.parse().ok();
        match word.as_str() {
            "--seeds" => {
                arguments.seeds = Some(number()?);
                has_mode = true;
            }
            "--from" => arguments.from = number()?,
            "--jobs" => arguments.jobs = number()?,
            "--check-determinism" => {
                arguments.mode = Mode::Twice(number()?);
                has_mode = true;
            }
            "--mutations" => {
                let names = core::iter::from_fn(|| words.next_if(|next| !next.starts_with("--")));
                arguments.mode = Mode::Mutations(names.collect());
                has_mode = true;
            }
            seed => {
                arguments.mode = Mode::One(seed.parse().ok()?);
                has_mode = true;
            }
        }
    }
    (has_mode && arguments.jobs > 0).then_some(arguments)
}

fn one(seed: u64) -> bool {
    println!("seed {seed}");
    let outcome = run(seed);
    println!("{} events, trace hash {:016x}", outcome.events, outcome.trace_hash);
    for (name, count) in outcome.coverage.rows().into_iter().filter(|(_, count)| *count > 0) {
        println!("{count:>12}  {name}");
    }
    report(&outcome)
}

fn many(arguments: &Arguments) -> bool {
    let seeds = arguments.seeds.unwrap_or_default();
    println!("seeds {} to {}", arguments.from, arguments.from + seeds.saturating_sub(1));
    let next = AtomicU64::new(0);
    let total = Mutex::new((Coverage::default(), 0_u64, None::<Outcome>));
    std::thread::scope(|scope| {
        for _ in 0..arguments.jobs {
            scope.spawn(|| {
                loop {
                    let position = next.fetch_add(1, Ordering::Relaxed);
                    if position >= seeds {
                        return;
                    }
                    let outcome = run(arguments.from + position);
                    let mut total = total.lock().expect("no thread panics with the totals in hand");
                    total.0.add(&outcome.coverage);
                    total.1 += outcome.events;
                    if outcome.failure.is_some() {
                        // Report the smallest failing seed; smaller seeds still run to completion.
                        next.store(seeds, Ordering::Relaxed);
                        if total.2.as_ref().is_none_or(|failed| outcome.seed < failed.seed) {
                            total.2 = Some(outcome);
                        }
                    }
                }
            });
        }
    });
    let (coverage, events, failed) = total.into_inner().expect("no thread panics with the totals in hand");
    for (name, count) in coverage.rows() {
        println!("{count:>12}  {name}");
    }
    println!("{events:>12}  events");
    if let Some(failed) = failed {
        return report(&failed);
    }
    let missed: Vec<&str> =
        coverage.rows().into_iter().filter(|(_, count)| *count == 0).map(|(name, _)| name).collect();
    if seeds >= SEEDS_FOR_COVERAGE && !missed.is_empty() {
        println!("never met: {}", missed.join(", "));
        return false;
    }
    println!("{seeds} seeds, no promise broken");
    true
}

fn twice(from: u64, seeds: u64) -> bool {
    for seed in from..from + seeds {
        let (first, second) = (run(seed), run(seed));
        if (first.trace_hash, first.events) != (second.trace_hash, second.events) {
            println!("seed {seed} gives {:016x} and then {:016x}", first.trace_hash, second.trace_hash);
            return false;
        }
    }
    println!("{seeds} seeds, each twice with the same trace");
    true
}

fn report(outcome: &Outcome) -> bool {
    let Some((violation, trace)) = &outcome.failure else { return true };
    println!("the last that happened:\n{trace}seed {} broke a promise", outcome.seed);
    println!("{}: {}", violation.invariant, violation.what);
    false
}
