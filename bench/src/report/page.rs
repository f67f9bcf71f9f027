//! Renders the HTML page that contains the tables and charts.

use std::fmt::{self, Write};

use super::paint::{LIMIT, TARGETS};
use super::section::Section;
use super::table::{write_costs, write_ratios, write_results, write_targets};
use super::unit::{Unit, number};
use crate::host::Host;
use crate::result::{Run, Scenario};

/// If more than this fraction of a core was stolen, a run is unreliable.
const STOLEN_CORES_MAX: f64 = 0.12;

/// Renders the whole page.
pub(super) fn render(sections: &[Section<'_>]) -> String {
    let mut out = String::new();
    write_page(sections, &mut out).expect("writing to a String does not fail");
    out
}

/// Returns a chart's file name, which is also the ID of its figure in the page.
pub(super) fn chart_name(section: usize, chart: &str) -> String {
    let plain = |letter: char| if letter.is_ascii_alphanumeric() { letter } else { '-' };
    format!("{section}-{}", chart.chars().map(plain).collect::<String>())
}

/// Escapes text for use in HTML content and attributes.
pub(super) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            other => escaped.push(other),
        }
    }
    escaped
}

fn write_page(sections: &[Section<'_>], out: &mut String) -> fmt::Result {
    let runs: Vec<&Run> = sections.iter().flat_map(runs_of).collect();
    let mut names: Vec<&str> = Vec::new();
    for row in sections.iter().flat_map(|section| &section.rows) {
        // The physical limit is the baseline, not one of the compared targets.
        if !names.contains(&row.rounds.name.as_str()) && !row.rounds.paint.is_limit() {
            names.push(&row.rounds.name);
        }
    }
    let title = escape(&listed(&names));
    write!(
        out,
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n<title>{title}: latency and throughput</title>\n\
         <link rel=\"icon\" href=\"data:,\">\n<style>\n{}{}</style>\n</head>\n<body>\n<header>\n<h1>{title}</h1>\n",
        include_str!("page.css"),
        colors()
    )?;
    write_machines(&runs, out)?;
    out.push_str("</header>\n<main>\n");
    for (section, number) in sections.iter().zip(1..) {
        write_section(section, number, out)?;
    }
    write!(out, "</main>\n<script>\n{}</script>\n</body>\n</html>\n", include_str!("page.js"))
}

fn runs_of<'a>(section: &'a Section<'_>) -> impl Iterator<Item = &'a Run> {
    section.rows.iter().flat_map(|row| row.rounds.runs.iter().copied())
}

/// Returns CSS that overrides the charts' light-background colours according to the reader's colour scheme.
fn colors() -> String {
    let mut style = String::new();
    let classes = TARGETS.iter().enumerate().map(|(index, colors)| (format!("target-{index}"), colors));
    let classes: Vec<_> = classes.chain([("limit".to_owned(), &LIMIT)]).collect();
    for (class, (on_white, _)) in &classes {
        writeln!(style, ".{class} {{ color: {on_white} }}").expect("writing to a String does not fail");
    }
    style.push_str("@media screen and (prefers-color-scheme: dark) {\n");
    for (class, (_, on_black)) in &classes {
        writeln!(style, "  .{class} {{ color: {on_black} }}").expect("writing to a String does not fail");
    }
    style.push_str("}\n");
    style
}

/// Writes the date and hardware, once per machine.
fn write_machines(runs: &[&Run], out: &mut String) -> fmt::Result {
    let mut hosts: Vec<&Host> = Vec::new();
    for run in runs.iter().filter(|run| !run.host.kernel.is_empty()) {
        if !hosts.contains(&&run.host) {
            hosts.push(&run.host);
        }
    }
    for host in hosts {
        let began = runs.iter().filter(|run| run.host == *host).map(|run| run.started_unix_ms).min();
        let Host { kernel, cpu_model, cpus, mount } = host;
        writeln!(
            out,
            "<p>Measured on {} on {cpus} × {}, Linux {}, {} on {} (write cache: {}).</p>",
            date(began.unwrap_or_default()),
            escape(cpu_model),
            escape(kernel),
            escape(&mount.filesystem),
            escape(&mount.device),
            escape(&mount.write_cache)
        )?;
    }
    Ok(())
}

fn write_section(section: &Section<'_>, number: usize, out: &mut String) -> fmt::Result {
    write!(
        out,
        "<section>\n<h2>{}</h2>\n<p>{}</p>\n",
        escape(&section.title),
        escape(&load(section.scenario, section.parameter))
    )?;
    let cautions = cautions(section);
    if !cautions.is_empty() {
        out.push_str("<ul class=\"cautions\">\n");
        for caution in cautions {
            writeln!(out, "<li>{}</li>", escape(&caution))?;
        }
        out.push_str("</ul>\n");
    }
    let at = section.parameter.map(|parameter| parameter.replace('_', " "));
    let varies = section.parameter.is_some();
    if !varies {
        write_results(None, &section.rows, out)?;
    }
    write_legend(section, out);
    out.push_str("<div class=\"charts\">\n");
    for chart in &section.charts {
        writeln!(out, "<figure id=\"{}\">{}</figure>", chart_name(number, &chart.name), chart.render())?;
    }
    out.push_str("</div>\n");
    if varies {
        // The exact figures, one row per point and target.
        out.push_str("<details><summary>All figures</summary>\n");
        write_results(at.as_deref(), &section.rows, out)?;
        write_costs(at.as_deref(), &section.rows, out)?;
        out.push_str("</details>\n");
    } else {
        write_ratios(section.ratios, out)?;
        write_costs(None, &section.rows, out)?;
    }
    write_conditions(section, out)?;
    out.push_str("</section>\n");
    Ok(())
}

/// Writes a legend that explains only what this section's charts use.
fn write_legend(section: &Section<'_>, out: &mut String) {
    let mut message = Vec::new();
    if section.rows.iter().any(|row| row.rounds.runs.len() > 1) {
        message.push("Figures and lines are medians over rounds; small figures and bands reach from the lowest to the highest.");
    }
    if section.rows.iter().any(|row| row.rounds.paint.dashed) {
        message.push("Dashed: acknowledged before the record is on stable storage.");
    }
    if !message.is_empty() {
        out.push_str("<p class=\"legend\">");
        out.push_str(&message.join(" "));
        out.push_str("</p>\n");
    }
}

/// Writes everything needed to reproduce the measurement.
fn write_conditions(section: &Section<'_>, out: &mut String) -> fmt::Result {
    out.push_str("<h3>How to repeat it</h3>\n<pre>");
    let mut commands = section.commands.clone();
    commands.dedup();
    for command in commands {
        writeln!(out, "{}", escape(command))?;
    }
    out.push_str("</pre>\n<p class=\"scenario\">Scenario: ");
    let keys = section.scenario.iter().filter(|(key, _)| section.parameter != Some(key.as_str()));
    let keys: Vec<String> = keys
        .map(|(key, value)| format!("<code>{} = {}</code>", escape(key), escape(&value.to_string())))
        .collect();
    out.push_str(&keys.join(", "));
    out.push_str("</p>\n");
    let mut firsts: Vec<&Run> = Vec::new();
    for run in runs_of(section) {
        if !firsts.iter().any(|first| first.target == run.target) {
            firsts.push(run);
        }
    }
    write_targets(&firsts, out)?;
    if let Some(run) = firsts.first() {
        let commit =
            run.generator.commit.as_deref().map_or(String::new(), |commit| format!(", commit {commit}"));
        writeln!(
            out,
            "<p class=\"scenario\">Load generator: ringmain {}{}.</p>",
            escape(&run.generator.version),
            escape(&commit)
        )?;
    }
    Ok(())
}

/// Returns the caveats that affect how far the figures can be trusted.
fn cautions(section: &Section<'_>) -> Vec<String> {
    let mut cautions: Vec<String> = Vec::new();
    cautions.extend(section.failure.map(|failure| format!("Ended early: {failure}")));
    for row in &section.rows {
        let name = match &row.at {
            Some(at) => format!("{} at {at}", row.rounds.name),
            None => row.rounds.name.clone(),
        };
        let all = row.rounds.runs.len();
        let mut report = |message: &str, holds: &dyn Fn(&Run) -> bool| {
            let rounds = row.rounds.runs.iter().filter(|run| holds(run)).count();
            if rounds > 0 {
                let which = if all == 1 { String::new() } else { format!(" ({rounds} of {all} rounds)") };
                cautions.push(format!("{name}: {message}{which}."));
            }
        };
        report(
            "the records found are not those that were acknowledged; see the last columns below",
            &|run| run.integrity.as_ref().is_some_and(|integrity| !integrity.holds()),
        );
        report("a reader waited in vain for records that were acknowledged", &|run| {
            run.integrity.as_ref().is_some_and(|integrity| integrity.withheld_records > 0)
        });
        report("requests were refused or had no answer", &|run| {
            run.requests.refused + run.requests.unanswered > 0
        });
        report("it did not keep up with the schedule", &|run| run.requests.unsent > 0);
        report("the load generator was late or always busy, so the figures are more its own", &|run| {
            run.generator_bound
        });
        report("others took more than 12 % of a core meanwhile", &|run| run.stolen_cores > STOLEN_CORES_MAX);
        report("interrupted before its time", &|run| run.interrupted);
        let notes = row.rounds.runs.iter().flat_map(|run| &run.notes);
        for note in notes {
            let note = format!("{name}: {note}");
            if !cautions.contains(&note) {
                cautions.push(note);
            }
        }
    }
    cautions
}

/// Describes the load in one sentence, from the keys present in the scenario.
fn load(scenario: &Scenario, parameter: Option<&str>) -> String {
    let figure = |key: &str| {
        let varied = parameter == Some(key);
        scenario.get(key).filter(|_| !varied).and_then(serde_json::Value::as_f64)
    };
    let counted = |key: &str, one: &str| {
        figure(key).filter(|count| *count > 0.0).map(|count| match count {
            1.0 => format!("1 {one}"),
            _ => format!("{} {one}s", number(count)),
        })
    };
    let pace = match (figure("rate"), parameter) {
        (Some(rate), _) => format!("{} records a second, on a schedule", number(rate)),
        (None, Some("rate")) => "on schedules of several rates".to_owned(),
        _ if scenario.get("saturate") == Some(&true.into()) => "as much as the target takes".to_owned(),
        (None, _) => "as fast as answers come".to_owned(),
    };
    // A range or a distribution is stored as a string.
    let sizes = scenario.get("record_bytes").and_then(serde_json::Value::as_str);
    let sizes = sizes.map(|sizes| format!("records of {sizes} B"));
    let size =
        figure("record_bytes").map(|bytes| format!("records of {}", Unit::Bytes.show(bytes))).or(sizes);
    let batch = figure("batch_records").filter(|count| *count > 1.0);
    let batch = batch.map(|count| format!("up to {} a request", number(count)));
    let window = figure("duration_seconds").map(|seconds| match figure("warm_up_seconds") {
        Some(warm_up) if warm_up > 0.0 => {
            format!("{} s after {} s of warm-up", number(seconds), number(warm_up))
        }
        _ => format!("{} s", number(seconds)),
    });
    let parts = [
        Some(pace),
        size,
        batch,
        counted("producers", "producer"),
        counted("consumers", "consumer"),
        counted("partitions", "partition"),
        figure("replicas")
            .filter(|replicas| *replicas > 1.0)
            .map(|replicas| format!("{} replicas", number(replicas))),
        window,
    ];
    let sentence = parts.into_iter().flatten().collect::<Vec<_>>().join("; ");
    // A number and its unit stay on one line.
    format!("{}.", super::curves::capitalized(&sentence).replace(" s ", "\u{a0}s "))
}

/// Joins names as `one`, `one and two` or `one, two and three`.
fn listed(names: &[&str]) -> String {
    match names {
        [] => "No runs".to_owned(),
        [only] => (*only).to_owned(),
        [most @ .., last] => format!("{} and {last}", most.join(", ")),
    }
}

/// Formats a timestamp to the minute, in UTC.
fn date(unix_ms: i64) -> String {
    match time::OffsetDateTime::from_unix_timestamp(unix_ms.div_euclid(1_000)) {
        Ok(at) => format!("{} at {:02}:{:02} UTC", at.date(), at.hour(), at.minute()),
        Err(_) => format!("{unix_ms} ms after 1970"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_those_of_the_calendar() {
        assert_eq!(date(0), "1970-01-01 at 00:00 UTC");
        assert_eq!(date(951_827_696_000), "2000-02-29 at 12:34 UTC");
        assert_eq!(date(1_797_465_599_000), "2026-12-16 at 23:59 UTC");
        assert_eq!(date(-60_000), "1969-12-31 at 23:59 UTC");
    }

    #[test]
    fn names_are_listed_as_in_a_sentence() {
        assert_eq!(listed(&["a"]), "a");
        assert_eq!(listed(&["a", "b", "c"]), "a, b and c");
    }
}
