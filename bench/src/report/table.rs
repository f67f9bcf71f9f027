//! Renders tables with one row per target, each stating what the target's acknowledgement guarantees.

use std::fmt::{self, Write};

use super::curves::Rounds;
use super::page::escape;
use super::section::Row;
use super::unit::measured;
use crate::latency::LatencySummary;
use crate::result::{Durability, Figure, Ratio, Run, Spread, StatedBy};

/// Extracts a figure from a run, or `None` if the run lacks it.
type FigureFn = fn(&Run) -> Option<f64>;

/// A table column. It is omitted if no row has a value for it.
struct Column {
    head: &'static str,
    unit: &'static str,
    figure: FigureFn,
}

const RESULTS: &[Column] = &[
    Column { head: "Median", unit: "µs", figure: |run| run.send_to_ack.summary.p50_us },
    Column { head: "99 %", unit: "µs", figure: |run| run.send_to_ack.summary.p99_us },
    Column { head: "99.9 %", unit: "µs", figure: |run| run.send_to_ack.summary.p999_us },
    Column { head: "Longest", unit: "µs", figure: |run| run.send_to_ack.summary.max_us },
    Column { head: "Generator late", unit: "µs", figure: |run| run.lateness.summary.p50_us },
    Column { head: "To consumer, median", unit: "µs", figure: |run| end_to_end(run)?.p50_us },
    Column { head: "To consumer, 99 %", unit: "µs", figure: |run| end_to_end(run)?.p99_us },
    Column { head: "Throughput", unit: "records/s", figure: |run| Some(run.produced.records_per_second) },
    Column { head: "Throughput", unit: "MB/s", figure: |run| Some(run.produced.megabytes_per_second) },
];

const COSTS: &[Column] = &[
    Column {
        head: "Processor",
        unit: "cores",
        figure: |run| Some(run.broker.as_ref()?.cpu_seconds / run.measured_seconds),
    },
    Column {
        head: "Memory",
        unit: "MiB",
        figure: |run| Some(run.broker.as_ref()?.resident_bytes as f64 / 1_048_576.0),
    },
    Column {
        head: "Context switches",
        unit: "a record",
        figure: |run| {
            let usage = run.broker.as_ref()?;
            let switches = usage.context_switches_voluntary + usage.context_switches_involuntary;
            Some(switches as f64 / run.produced.records as f64)
        },
    },
    Column {
        head: "Written to disk",
        unit: "bytes a byte",
        figure: |run| Some(run.broker.as_ref()?.disk_write_bytes as f64 / run.produced.bytes as f64),
    },
    Column { head: "Stolen by others", unit: "cores", figure: |run| Some(run.stolen_cores) },
    Column { head: "Lost", unit: "records", figure: |run| Some(run.integrity.as_ref()?.lost_records as f64) },
    Column {
        head: "Duplicated",
        unit: "records",
        figure: |run| Some(run.integrity.as_ref()?.duplicated_records as f64),
    },
    Column {
        head: "Out of order",
        unit: "records",
        figure: |run| Some(run.integrity.as_ref()?.out_of_order_records as f64),
    },
];

fn end_to_end(run: &Run) -> Option<&LatencySummary> {
    run.end_to_end.as_ref().map(|latency| &latency.summary)
}

/// Writes the latency and throughput table.
pub(super) fn write_results(at: Option<&str>, rows: &[Row<'_>], out: &mut String) -> fmt::Result {
    write_table("Latency from send to acknowledgement, and throughput", at, rows, RESULTS, out)
}

/// Writes the table of resource usage and data integrity.
pub(super) fn write_costs(at: Option<&str>, rows: &[Row<'_>], out: &mut String) -> fmt::Result {
    write_table("What the broker used, and whether its acknowledgements were true", at, rows, COSTS, out)
}

fn write_table(
    caption: &str,
    at: Option<&str>,
    rows: &[Row<'_>],
    columns: &[Column],
    out: &mut String,
) -> fmt::Result {
    let spread = |row: &Row<'_>, column: &Column| {
        Spread::of(row.rounds.runs.iter().filter_map(|run| (column.figure)(run)))
    };
    let has_values = |column: &&Column| rows.iter().any(|row| spread(row, column).is_some());
    let columns: Vec<&Column> = columns.iter().filter(has_values).collect();
    write!(out, "<div class=\"wide\"><table><caption>{caption}</caption>\n<thead><tr>")?;
    if let Some(at) = at {
        write!(out, "<th scope=\"col\" class=\"figure\">{}</th>", escape(at))?;
    }
    out.push_str("<th scope=\"col\">Target <small>acknowledged once the record is</small></th>");
    for Column { head, unit, .. } in &columns {
        write!(out, "<th scope=\"col\" class=\"figure\">{head} <small>{unit}</small></th>")?;
    }
    out.push_str("</tr></thead>\n<tbody>\n");
    for row in rows {
        out.push_str("<tr>");
        if let Some(at) = &row.at {
            write!(out, "<td class=\"figure\">{at}</td>")?;
        }
        let Rounds { name, paint, runs } = &row.rounds;
        write!(
            out,
            "<th scope=\"row\" class=\"{}{}\"><span>{} <small>{}</small></span></th>",
            paint.class(),
            if paint.dashed { " dashed" } else { "" },
            escape(name),
            durability(runs[0].target.acknowledgement.durability)
        )?;
        for column in &columns {
            write_cell(spread(row, column), out)?;
        }
        out.push_str("</tr>\n");
    }
    out.push_str("</tbody></table></div>\n");
    Ok(())
}

/// Writes the ratios between targets, one table for each figure in which they differ.
pub(super) fn write_ratios(ratios: &[Ratio], out: &mut String) -> fmt::Result {
    let mut targets: Vec<&str> = Vec::new();
    let mut others: Vec<&str> = Vec::new();
    for Ratio { target, to, .. } in ratios {
        for (names, name) in [(&mut targets, target), (&mut others, to)] {
            if !names.contains(&name.as_str()) {
                names.push(name);
            }
        }
    }
    let figures = [
        (Figure::AckP50Us, "Median latency"),
        (Figure::AckP99Us, "99th percentile"),
        (Figure::RecordsPerSecond, "Throughput"),
    ];
    out.push_str("<div class=\"charts\">\n");
    for (figure, name) in figures {
        let spreads = || ratios.iter().filter_map(|ratio| ratio.figures.get(&figure));
        // If all targets keep up with the schedule, their throughput is equal and not worth showing.
        if spreads().all(|spread| (spread.median - 1.0).abs() < 0.01) {
            continue;
        }
        write!(
            out,
            "<div class=\"wide\"><table><caption>{name}, times that of the target above, paired by round</caption>\n\
             <thead><tr><td></td>"
        )?;
        for other in &others {
            write!(out, "<th scope=\"col\" class=\"figure\">{}</th>", escape(other))?;
        }
        out.push_str("</tr></thead>\n<tbody>\n");
        for target in &targets {
            write!(out, "<tr><th scope=\"row\">{}</th>", escape(target))?;
            for other in &others {
                let ratio = ratios.iter().find(|ratio| ratio.target == *target && ratio.to == *other);
                match ratio {
                    Some(ratio) => write_cell(ratio.figures.get(&figure).copied(), out)?,
                    None => out.push_str("<td></td>"),
                }
            }
            out.push_str("</tr>\n");
        }
        out.push_str("</tbody></table></div>\n");
    }
    out.push_str("</div>\n");
    Ok(())
}

/// Writes the median, with the range over the rounds below it.
fn write_cell(spread: Option<Spread>, out: &mut String) -> fmt::Result {
    let Some(Spread { median, lowest, highest, .. }) = spread else {
        out.push_str("<td class=\"figure\">–</td>");
        return Ok(());
    };
    write!(out, "<td class=\"figure\">{}", measured(median))?;
    if measured(lowest) != measured(highest) {
        write!(out, " <small>{}–{}</small>", measured(lowest), measured(highest))?;
    }
    out.push_str("</td>");
    Ok(())
}

fn durability(durability: Durability) -> &'static str {
    match durability {
        Durability::Synced => "on stable storage",
        Durability::Written => "given to the operating system",
        Durability::Replicated => "in the memory of several nodes",
        Durability::Memory => "in memory",
        Durability::Discarded => "received, and discarded",
        Durability::Unknown => "nobody can tell",
    }
}

/// Writes each target's name, version and URL, and its own description of what an acknowledgement means.
pub(super) fn write_targets(runs: &[&Run], out: &mut String) -> fmt::Result {
    out.push_str("<dl>\n");
    for run in runs {
        let target = &run.target;
        let acknowledgement = &target.acknowledgement;
        let version = target.version.as_deref().unwrap_or("unknown version");
        let stated_by = match acknowledgement.stated_by {
            StatedBy::Broker => "",
            StatedBy::Url => ", as the target's URL says: the broker cannot be asked",
        };
        writeln!(
            out,
            "<dt>{}</dt><dd>{}, <code>{}</code>. Acknowledged once {} ({}{stated_by}).</dd>",
            escape(&target.name),
            escape(version),
            escape(&target.url),
            durability(acknowledgement.durability),
            escape(&acknowledgement.words)
        )?;
    }
    out.push_str("</dl>\n");
    Ok(())
}
