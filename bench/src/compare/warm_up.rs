//! Warms up each target before the first round, until its speed is stable. A JVM broker compiles its hot code at run time: one achieved a
//! quarter of its fifth run's throughput in its first run.

use super::{CompareObserver, CompareOptions, Halted, SlotStart, Turn, measure_once};
use crate::client_loop::Stop;
use crate::result::{Figure, Run};
use crate::scenario::Scenario;

/// Maximum duration of a warm-up run.
const SECONDS_MAX: f64 = 5.0;
/// Two runs agree if their figures differ by at most this fraction.
const RELATIVE_DIFFERENCE_MAX: f64 = 0.1;

/// Runs the scenario on each contender until two consecutive runs agree, and returns a note for the report per contender. A contender that
/// fails here reports the failure in its own slot.
pub(super) fn warm_up(
    options: &CompareOptions,
    halted: &Halted,
    stop: &Stop,
    observer: &mut dyn CompareObserver,
) -> Vec<Option<String>> {
    let duration_seconds = options.scenario.duration_seconds.min(SECONDS_MAX);
    let scenario = Scenario { duration_seconds, warm_up_seconds: 0.0, ..options.scenario.clone() };
    let short = CompareOptions { scenario, verify: false, ..options.clone() };
    let warm = |(index, contender)| {
        let turn = Turn::Contender(index, contender);
        let mut before: Option<Run> = None;
        for runs in 1..=options.warm_up_runs_max {
            observer.slot(SlotStart {
                target: turn.name().to_owned(),
                round: 0,
                rounds: options.rounds,
                attempt: runs,
            });
            let run = measure_once(&short, &turn, halted, stop, observer).ok()?;
            if stop.is_requested() {
                return None;
            }
            let is_warm = before.replace(run.clone()).is_some_and(|before| agree(&before, &run));
            if is_warm || runs == options.warm_up_runs_max {
                let outcome = if is_warm { "agreed" } else { "still differed" };
                return Some(format!(
                    "warmed by {runs} runs of {duration_seconds} s, the last two of which {outcome}"
                ));
            }
        }
        None
    };
    options.contenders.iter().enumerate().map(warm).collect()
}

/// Returns whether two runs have about the same throughput and latency.
fn agree(first: &Run, second: &Run) -> bool {
    [Figure::RecordsPerSecond, Figure::AckP50Us].into_iter().all(|figure| {
        let both = figure.of(first).zip(figure.of(second));
        both.is_none_or(|(first, second)| {
            (first - second).abs() <= RELATIVE_DIFFERENCE_MAX * first.max(second)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_agree_in_throughput_and_latency() {
        let kept = include_bytes!("../../tests/fixtures/result-run.json");
        let kept = crate::result::Document::parse(kept).unwrap().runs()[0].clone();
        let with = |records_per_second: f64, p50_us: f64| {
            let mut run = kept.clone();
            run.produced.records_per_second = records_per_second;
            run.send_to_ack.summary.p50_us = Some(p50_us);
            run
        };
        assert!(agree(&with(100.0, 50.0), &with(109.0, 46.0)));
        assert!(!agree(&with(100.0, 50.0), &with(130.0, 50.0)), "still gaining");
        assert!(!agree(&with(100.0, 50.0), &with(100.0, 40.0)), "at a fixed rate only latencies tell");
    }
}
