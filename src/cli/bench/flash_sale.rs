//! `ringmain bench flash-sale`, which `demo hot-key` runs too.

use std::time::Duration;

use clap::Args;
use ringmain_bench::client_loop::{Pulse, Stop};
use ringmain_bench::flash_sale::{FlashSale, Outcome, Step};
use ringmain_bench::result::{LatencyResult, Run};
use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;
use ringmain_commands::number::within;
use ringmain_commands::output::{Progress, Table, write_document, write_text};
use ringmain_commands::time::parse_duration;
use ringmain_wire::plural::grouped;
use serde::Serialize;

use super::run::{TargetArguments, check_run};
use super::{describe_progress, measure_failure, stop_when_interrupted};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain bench flash-sale
  ringmain bench flash-sale --target kafka://127.0.0.1:9092 --rate 50000

100 producers send orders of 200 bytes with one key to a topic of 100 partitions: first as many as the broker takes, then --rate, of \
which a consumer works off a tenth. Then come the remedies. Beside each step, everybody else writes 1,000 records a second to another topic. It takes about a minute.")]
pub(in crate::cli) struct FlashSaleArguments {
    #[command(flatten)]
    sale: SaleArguments,
    #[command(flatten)]
    target: TargetArguments,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct SaleArguments {
    /// Orders per second.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = within(100..=10_000_000_u32))]
    pub(in crate::cli) rate: u32,
    /// How long each step is measured, in seconds or with a unit.
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = parse_step)]
    pub(in crate::cli) duration: Duration,
}

fn parse_step(text: &str) -> Result<Duration, String> {
    let is_sensible = |time: &Duration| (0.1..=3_600.0).contains(&time.as_secs_f64());
    Some(parse_duration(text)?).filter(is_sensible).ok_or_else(|| "expected 100ms to 1h".to_owned())
}

/// One row of the result. Latencies are measured from when a record was due.
#[derive(Debug, Serialize)]
struct Row {
    step: Step,
    acknowledged_per_second: Option<f64>,
    acknowledged_p99_us: Option<f64>,
    consumed_per_second: Option<f64>,
    consumed_p99_us: Option<f64>,
    /// Records that were acknowledged but not found.
    lost_records: Option<u64>,
    others_p50_us: Option<f64>,
    others_p99_us: Option<f64>,
    /// The generator was too slow for the load.
    generator_bound: bool,
}

#[derive(Debug, Serialize)]
struct Document {
    offered_per_second: f64,
    seconds: f64,
    /// What an acknowledgement guarantees.
    acknowledged: String,
    steps: Vec<Row>,
}

pub(super) fn run(arguments: &FlashSaleArguments, format: Format) -> Result<(), Failure> {
    let (_, url) = arguments.target.name_and_url()?;
    let SaleArguments { rate, duration } = arguments.sale;
    let directory = arguments.target.dir.clone();
    let sale = FlashSale { url, directory, rate: rate.into(), seconds: duration.as_secs_f64() };
    run_steps(&sale, &stopped_by_signals(format)?, format, &mut |_, _| {}, &mut |_| Ok(()))
}

/// Returns a stop flag that Ctrl-C sets from now on.
pub(in crate::cli) fn stopped_by_signals(format: Format) -> Result<Stop, Failure> {
    let stop = Stop::default();
    stop_when_interrupted(&stop, format)?;
    Ok(stop)
}

/// Measures all steps and prints them side by side. `during` is called once a second in each step, `after` at its end.
pub(in crate::cli) fn run_steps(
    sale: &FlashSale,
    stop: &Stop,
    format: Format,
    during: &mut dyn FnMut(Step, &Pulse),
    after: &mut dyn FnMut(Step) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (mut steps, mut runs) = (Vec::new(), Vec::new());
    for step in Step::ALL {
        let progress = Progress::new(true);
        let mut show = |pulse: Pulse| {
            progress.show(&format!("{}: {}", step.name(), describe_progress(&pulse)));
            during(step, &pulse);
        };
        let outcome = sale.measure(step, stop, &mut show).map_err(|error| measure_failure(&error))?;
        drop(progress);
        if stop.is_requested() {
            break;
        }
        steps.push(Row::new(step, &outcome));
        runs.extend(outcome.sale.into_iter().chain(outcome.others));
        after(step)?;
    }
    let acknowledged = runs.first().map(|run| run.target.acknowledgement.words.clone()).unwrap_or_default();
    let document = Document { offered_per_second: sale.rate, seconds: sale.seconds, acknowledged, steps };
    match format {
        Format::Json => write_document(&document)?,
        Format::Text => write_text(&document.text())?,
    }
    if stop.is_requested() {
        return Err(Failure::failed("interrupted", "interrupted: not all steps were measured"));
    }
    runs.iter().try_for_each(|run| check_run(run, false))
}

impl Row {
    fn new(step: Step, Outcome { sale, others }: &Outcome) -> Self {
        let (sale, others) = (sale.as_ref(), others.as_ref().map(|run| &run.send_to_ack.summary));
        let p99 = |latency: &LatencyResult| latency.summary.p99_us;
        Self {
            step,
            acknowledged_per_second: sale.map(|run| run.produced.records_per_second.round()),
            acknowledged_p99_us: sale.and_then(|run| p99(&run.send_to_ack)),
            consumed_per_second: sale.and_then(|run| Some(run.consumed?.records_per_second.round())),
            consumed_p99_us: sale.and_then(|run| p99(run.end_to_end.as_ref()?)),
            lost_records: sale.and_then(|run| Some(run.integrity.as_ref()?.lost_records)),
            others_p50_us: others.and_then(|latency| latency.p50_us),
            others_p99_us: others.and_then(|latency| latency.p99_us),
            generator_bound: sale.is_some_and(|run: &Run| run.generator_bound),
        }
    }
}

impl Document {
    fn text(&self) -> String {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "whole and positive")]
        let count = |count: Option<f64>| count.map_or("-".to_owned(), |count| grouped(count as u64));
        let time =
            |micros: Option<f64>| micros.map_or("-".to_owned(), |micros| format!("{:.1} ms", micros / 1e3));
        let head =
            ["STEP", ">ACKED/S", ">ACKED P99", ">READ/S", ">READ P99", ">LOST", ">OTHERS P50", ">OTHERS P99"];
        let mut table = Table::new(&head);
        for row in &self.steps {
            table.row(vec![
                format!("{}{}", row.step.name(), if row.generator_bound { " *" } else { "" }),
                count(row.acknowledged_per_second),
                time(row.acknowledged_p99_us),
                count(row.consumed_per_second),
                time(row.consumed_p99_us),
                row.lost_records.map_or("-".to_owned(), grouped),
                time(row.others_p50_us),
                time(row.others_p99_us),
            ]);
        }
        let is_bound = self.steps.iter().any(|row| row.generator_bound);
        let bound = if is_bound {
            "* The generator did not keep its schedule: it shares in these latencies.\n"
        } else {
            ""
        };
        let has = |step| self.steps.iter().any(|row| row.step == step);
        let unlimited = if has(Step::OneKeyUnlimited) {
            "With no limit, a broker that pushes back takes fewer orders than it could, for the sake of the others.\n"
        } else {
            ""
        };
        let slow = if has(Step::OneKey) {
            "One consumer works off a tenth of the orders: READ P99 is when it would come to them.\n"
        } else {
            ""
        };
        format!(
            "{} orders a second, {} s a step; {}. Latencies count from when an order was due.\n\n{}{bound}{unlimited}{slow}",
            count(Some(self.offered_per_second)),
            self.seconds,
            self.acknowledged,
            table.render()
        )
    }
}
