//! Renders results as newline-terminated lines for a terminal.

use std::collections::BTreeMap;
use std::fmt::{self, Write};

use crate::figures::{write_latency_header, write_latency_row};
use crate::result::{
    Comparison, Figure, Integrity, Outages, ProcessUsage, Run, Slot, Spread, Stage, Sweep, TargetFigures,
};
use crate::scenario::Scenario;

/// The columns of a table, each with its title and number of decimals.
type Columns = &'static [(Figure, &'static str, usize)];

/// The second table of a comparison with consumers.
const END_TO_END: Columns = &[
    (Figure::EndToEndP50Us, "to consumer: p50 µs", 0),
    (Figure::EndToEndP99Us, "p99 µs", 0),
    (Figure::EndToEndP999Us, "p99.9 µs", 0),
];

const COMPARED: Columns = &[
    (Figure::AckP50Us, "p50 µs", 0),
    (Figure::AckP99Us, "p99 µs", 0),
    (Figure::AckP999Us, "p99.9 µs", 0),
    (Figure::RecordsPerSecond, "records/s", 0),
    (Figure::MegabytesPerSecond, "MB/s", 1),
];

impl Run {
    /// Renders the run as text.
    pub fn render_text(&self) -> String {
        rendered(|out| self.write_text(out))
    }

    fn write_text(&self, out: &mut String) -> fmt::Result {
        let target = &self.target;
        let version = target.version.as_deref().unwrap_or("of unknown version");
        writeln!(out, "{}: {version} at {}", target.name, target.url)?;
        writeln!(out, "  acknowledged  {}: {}", durability(self), target.acknowledgement.words)?;
        writeln!(out, "  load          {}", describe(self))?;
        let interrupted = if self.interrupted { ", interrupted" } else { "" };
        writeln!(
            out,
            "  measured      {:.1} s after {:.1} s of warm-up{interrupted}\n",
            self.measured_seconds, self.warm_up_seconds
        )?;
        write_latency_header(out)?;
        let produced = Some(self.produced.records_per_second);
        write_latency_row("due to acknowledged", produced, &self.send_to_ack.summary, out)?;
        if let Some(end_to_end) = &self.end_to_end {
            let consumed = self.consumed.map(|consumed| consumed.records_per_second);
            write_latency_row("due to consumer", consumed, &end_to_end.summary, out)?;
        }
        if self.offered_records_per_second.is_some() {
            write_latency_row("  of which the generator's lateness", None, &self.lateness.summary, out)?;
        }
        for Stage { stage, latency } in self.stages.iter().flatten() {
            let name = format!("in the broker: {}", stage.replace('_', " "));
            let per_second = latency.summary.samples as f64 / self.measured_seconds.max(1e-9);
            write_latency_row(&name, Some(per_second), &latency.summary, out)?;
        }
        if self.generator_bound {
            writeln!(out, "  (generator-bound: these figures are more the generator's than the target's)")?;
        }
        writeln!(out)?;
        self.write_counts(out)?;
        for note in &self.notes {
            writeln!(out, "  note          {note}")?;
        }
        Ok(())
    }

    fn write_counts(&self, out: &mut String) -> fmt::Result {
        let requests = &self.requests;
        write!(
            out,
            "  requests      {} sent, {} acknowledged, {} refused, {} unanswered; {} records unsent",
            requests.sent, requests.acknowledged, requests.refused, requests.unanswered, requests.unsent
        )?;
        for (error, count) in &requests.errors {
            write!(out, "; {error} {count} times")?;
        }
        if let Some(outages) = self.outages {
            write!(out, "\n  outages       {}", describe_outages(outages))?;
        }
        writeln!(out, "\n  throughput    {:.1} MB/s acknowledged", self.produced.megabytes_per_second)?;
        if let Some(consumed) = &self.consumed {
            writeln!(out, "                {:.1} MB/s consumed", consumed.megabytes_per_second)?;
        }
        if let Some(broker) = &self.broker {
            writeln!(out, "  broker        {}", describe_process(broker, self.measured_seconds))?;
        }
        let busy = self.generator_busy.map_or(String::new(), |busy| {
            format!(", the generator busy for {:.0} % of the time", busy * 100.0)
        });
        writeln!(out, "  machine       {:.2} of a core stolen{busy}", self.stolen_cores)?;
        match &self.integrity {
            Some(integrity) => writeln!(out, "  integrity     {}", describe_integrity(integrity)),
            None => writeln!(out, "  integrity     not looked at; --verify or --consumers does"),
        }
    }
}

impl Comparison {
    /// Renders the comparison as text: the medians over the rounds, with the lowest and highest values in parentheses.
    pub fn render_text(&self) -> String {
        rendered(|out| self.write_text(out))
    }

    fn write_text(&self, out: &mut String) -> fmt::Result {
        let name = |name: &str| {
            let run = self.slots.iter().map(|slot| &slot.run).find(|run| run.target.name == name);
            format!("{name} ({})", run.map_or("nothing measured", durability))
        };
        let has_consumers =
            self.targets.iter().any(|target| target.figures.contains_key(&Figure::EndToEndP50Us));
        for columns in [COMPARED, END_TO_END].into_iter().take(1 + usize::from(has_consumers)) {
            write_head("median of the rounds", columns, out)?;
            for target in &self.targets {
                write_row(&name(&target.target), columns, &target.figures, |decimals| decimals, out)?;
            }
            if !self.ratios.is_empty() {
                write_head("ratio, round by round", columns, out)?;
            }
            for ratio in &self.ratios {
                write_row(&format!("{} / {}", ratio.target, ratio.to), columns, &ratio.figures, |_| 2, out)?;
            }
        }
        let repeated = self.slots.iter().filter(|slot| slot.attempts > 1).count();
        if repeated > 0 {
            writeln!(
                out,
                "{repeated} of {} slots were repeated: too much processor time was stolen; the least disturbed attempt counts",
                self.slots.len()
            )?;
        }
        write_bound(self.slots.iter(), out)?;
        self.targets.iter().try_for_each(|target| write_missed(&target.target, &self.slots, out))?;
        write_failure(self.failure.as_deref(), out)
    }
}

impl Sweep {
    /// Renders the sweep as text: one line per value and target, with its medians over the rounds.
    pub fn render_text(&self) -> String {
        rendered(|out| {
            write_head(&format!("by {}", self.parameter), COMPARED, out)?;
            for point in &self.points {
                for target in TargetFigures::of(&point.slots) {
                    let name = format!("{:>9}  {}", point.value, target.target);
                    write_row(&name, COMPARED, &target.figures, |decimals| decimals, out)?;
                    write_missed(&target.target, &point.slots, out)?;
                }
            }
            write_bound(self.points.iter().flat_map(|point| &point.slots), out)?;
            write_failure(self.failure.as_deref(), out)
        })
    }
}

fn rendered(write: impl FnOnce(&mut String) -> fmt::Result) -> String {
    let mut text = String::new();
    write(&mut text).expect("writing to a String does not fail");
    text
}

fn write_head(name: &str, columns: Columns, out: &mut String) -> fmt::Result {
    write!(out, "{name:<34}")?;
    columns.iter().try_for_each(|(_, title, _)| write!(out, " {title:>22}"))?;
    writeln!(out)
}

fn write_row(
    name: &str,
    columns: Columns,
    figures: &BTreeMap<Figure, Spread>,
    decimals: impl Fn(usize) -> usize,
    out: &mut String,
) -> fmt::Result {
    write!(out, "{name:<34}")?;
    for &(figure, _, digits) in columns {
        let digits = decimals(digits);
        let cell = figures.get(&figure).map_or("-".to_owned(), |spread| {
            let Spread { median, lowest, highest, .. } = spread;
            format!("{median:.digits$} ({lowest:.digits$}-{highest:.digits$})")
        });
        write!(out, " {cell:>22}")?;
    }
    writeln!(out)
}

/// Writes a target's outages and unacknowledged requests over all its slots, if there were any.
fn write_missed(target: &str, slots: &[Slot], out: &mut String) -> fmt::Result {
    let runs = slots.iter().map(|slot| &slot.run).filter(|run| run.target.name == target);
    let outages = runs.clone().filter_map(|run| run.outages).reduce(|one, other| Outages {
        count: one.count + other.count,
        longest_seconds: one.longest_seconds.max(other.longest_seconds),
    });
    if let Some(outages) = outages {
        writeln!(out, "{target}: {}", describe_outages(outages))?;
    }
    let requests = runs.map(|run| &run.requests);
    let (refused, pending, unsent) = requests.fold((0, 0, 0), |(refused, pending, unsent), requests| {
        (refused + requests.refused, pending + requests.unanswered, unsent + requests.unsent)
    });
    if refused + pending + unsent == 0 {
        return Ok(());
    }
    writeln!(
        out,
        "{target}: {refused} requests were refused, {pending} had no answer, {unsent} records were not sent"
    )
}

fn describe_outages(Outages { count, longest_seconds }: Outages) -> String {
    format!("connections lost: {count}; nothing acknowledged on one for up to {longest_seconds:.2} s")
}

/// Writes how many slots were limited by the generator rather than by the target.
fn write_bound<'a>(slots: impl Iterator<Item = &'a Slot> + Clone, out: &mut String) -> fmt::Result {
    match slots.clone().filter(|slot| slot.run.generator_bound).count() {
        0 => Ok(()),
        bound => writeln!(out, "{bound} of {} slots were generator-bound", slots.count()),
    }
}

fn write_failure(failure: Option<&str>, out: &mut String) -> fmt::Result {
    failure.map_or(Ok(()), |failure| writeln!(out, "ended early: {failure}"))
}

fn durability(run: &Run) -> &'static str {
    use crate::result::Durability;
    match run.target.acknowledgement.durability {
        Durability::Synced => "synced",
        Durability::Replicated => "in memory of several nodes",
        Durability::Written => "written, not synced",
        Durability::Memory => "in memory",
        Durability::Discarded => "discarded",
        Durability::Unknown => "durability unknown",
    }
}

/// Describes a run's load. A scenario from another version may have unknown keys; then only the rate is shown.
fn describe(run: &Run) -> String {
    let value = serde_json::Value::Object(run.scenario.clone());
    let Ok(scenario) = serde_json::from_value::<Scenario>(value) else {
        return run
            .offered_records_per_second
            .map_or("closed loop".to_owned(), |rate| format!("{rate} records/s"));
    };
    let plural = |count: u32, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let rate = scenario.rate.map_or(String::new(), |rate| format!(", {rate} records/s"));
    format!(
        "{}{rate}, {} B each, {}, {}",
        scenario.mode(),
        scenario.record_bytes,
        plural(scenario.producers, "producer"),
        plural(scenario.topics * scenario.partitions, "partition"),
    )
}

fn describe_process(usage: &ProcessUsage, seconds: f64) -> String {
    let per_second = |count: u64| if seconds > 0.0 { count as f64 / seconds } else { 0.0 };
    format!(
        "{:.2} cores, {:.0} MiB resident, {:.0} context switches/s, {:.1} MB/s to disk",
        usage.cpu_seconds / seconds.max(1e-9),
        usage.resident_bytes as f64 / f64::from(1 << 20),
        per_second(usage.context_switches_voluntary + usage.context_switches_involuntary),
        per_second(usage.disk_write_bytes) / 1e6,
    )
}

fn describe_integrity(integrity: &Integrity) -> String {
    let readers = match integrity.readers {
        0 | 1 => String::new(),
        readers => format!(" by {readers} readers"),
    };
    let unread = match integrity.unread_records {
        0 => String::new(),
        unread => format!(", {unread} not reached in time"),
    };
    let withheld = match integrity.withheld_records {
        0 => String::new(),
        withheld => format!(", {withheld} waited for in vain"),
    };
    format!(
        "{} records acknowledged, {} found{readers}: {} lost, {} duplicated, {} out of order{unread}{withheld}",
        integrity.acknowledged_records,
        integrity.found_records,
        integrity.lost_records,
        integrity.duplicated_records,
        integrity.out_of_order_records,
    )
}

#[cfg(test)]
mod tests {
    use crate::result::{Content, Document, Outages};

    #[test]
    fn run_reports_the_outage_of_a_lost_node() {
        let kept = include_bytes!("../tests/fixtures/result-run.json");
        let Content::Run(mut run) = Document::parse(kept).unwrap().content else { panic!("another kind") };
        assert!(!run.render_text().contains("connections lost"));
        run.outages = Some(Outages { count: 2, longest_seconds: 0.816 });
        let text = run.render_text();
        assert!(
            text.contains("connections lost: 2; nothing acknowledged on one for up to 0.82 s\n"),
            "{text}"
        );
    }

    #[test]
    fn comparison_reports_unacknowledged_requests() {
        let kept = include_bytes!("../tests/fixtures/result-comparison.json");
        let Content::Comparison(mut comparison) = Document::parse(kept).unwrap().content else {
            panic!("another kind")
        };
        comparison.slots.iter_mut().for_each(|slot| slot.run.requests = Default::default());
        let text = comparison.render_text();
        assert!(!text.contains("refused") && !text.contains("connections lost"), "{text}");
        let name = comparison.slots[1].run.target.name.clone();
        comparison.slots[1].run.requests.refused = 3;
        comparison.slots[1].run.outages = Some(Outages { count: 2, longest_seconds: 0.816 });
        let text = comparison.render_text();
        assert!(text.contains(&format!("{name}: 3 requests were refused, 0 had no answer")), "{text}");
        assert!(
            text.contains(&format!("{name}: connections lost: 2; nothing acknowledged on one")),
            "{text}"
        );
    }

    #[test]
    fn sweep_reports_how_many_slots_are_generator_bound() {
        let kept = include_bytes!("../tests/fixtures/result-sweep.json");
        let Content::Sweep(mut sweep) = Document::parse(kept).unwrap().content else {
            panic!("another kind")
        };
        assert!(!sweep.render_text().contains("generator-bound"));
        sweep.points[0].slots[0].run.generator_bound = true;
        let text = sweep.render_text();
        assert!(text.contains("1 of 6 slots were generator-bound"), "{text}");
    }
}
