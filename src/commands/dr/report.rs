//! The steps of a drill with their targets, and its report as text, JSON and a web page.

use std::time::Duration;

use ringmain_admin::documents::mirror::printable;
use ringmain_wire::ids::TimestampMs;
use ringmain_wire::plural::counted;
use serde::Serialize;
use time::{Date, OffsetDateTime};
use uuid::Uuid;

use crate::output::Table;
use crate::time::format_time;

/// A step and its target.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    /// A stable name for programs.
    id: &'static str,
    pub(super) title: &'static str,
    /// The step fails if it takes longer.
    minutes: Option<u64>,
}

impl Step {
    pub(super) const HEALTH: Self = Self::new("health", "standby and mirror are healthy");
    pub(super) const LAG: Self = Self::new("lag", "records lag by under 1 min");
    pub(super) const GROUP_LAG: Self = Self::new("group_lag", "group offsets lag by under 1 min");
    pub(super) const USERS: Self = Self::new("users", "the standby has the users");
    pub(super) const PEOPLE: Self = Self::new("people", "alerts are set, on-call is notified");
    pub(super) const WAY_BACK: Self = Self::new("way_back", "the mirror can be reversed");
    pub(super) const BASELINE: Self = Self::new("baseline", "take the baseline");
    pub(super) const RATES: Self = Self::new("rates", "rates, latency and errors");
    pub(super) const RATES_AFTER: Self = Self::new("rates_after", "rates, latency and errors afterwards");
    pub(super) const COPY: Self = Self::new("copy", "fill the scratch topics");
    pub(super) const DETECT: Self = Self::new("detect", "detect the outage").within(1);
    pub(super) const PROMOTE: Self = Self::new("promote", "promote the standby").within(2);
    pub(super) const SWITCH: Self = Self::new("switch", "switch DNS and clients").within(1);
    pub(super) const PARTITIONS: Self = Self::new("partitions", "partitions have leaders").within(3);
    pub(super) const OFFSETS: Self = Self::new("offsets", "group offsets are intact").within(1);
    pub(super) const VERIFY: Self = Self::new("verify", "1,000 records in and out").within(1);
    pub(super) const RESUME: Self = Self::new("resume", "resume traffic").within(1);
    const RTO: Self = Self::new("rto", "RTO").within(10);
    pub(super) const RPO_PLANNED: Self = Self::new("rpo", "RPO of 0");
    pub(super) const RPO_FORCED: Self = Self::new("rpo", "RPO under 1 min if forced");
    pub(super) const COUNTS: Self = Self::new("counts", "exact counts");
    pub(super) const SAMPLES: Self = Self::new("samples", "100 random samples");
    pub(super) const CLEAN_UP: Self = Self::new("clean_up", "remove the scratch data");
    pub(super) const REVERSE: Self = Self::new("reverse", "copy back to the primary");
    pub(super) const FAILBACK: Self = Self::new("failback", "fail back").within(5);
    pub(super) const SWITCH_BACK: Self = Self::new("switch_back", "switch clients back").within(1);
    pub(super) const RESTORE: Self = Self::new("restore", "restore the standby's mirror");
    pub(super) const ACCESS: Self = Self::new("access", "users and ACLs are as they were");
    pub(super) const WATCH: Self = Self::new("watch", "watch the primary").within(5);

    const fn new(id: &'static str, title: &'static str) -> Self {
        Self { id, title, minutes: None }
    }

    const fn within(self, minutes: u64) -> Self {
        Self { minutes: Some(minutes), ..self }
    }
}

/// The result of a step, with its details.
#[derive(Debug, Serialize)]
#[serde(tag = "result", content = "detail", rename_all = "snake_case")]
pub(super) enum Finding {
    Passed(String),
    Failed(String),
    NotMeasured(String),
}

impl From<String> for Finding {
    fn from(detail: String) -> Self {
        Self::Passed(detail)
    }
}

/// Fields may only be added: programs read them.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    mirror: String,
    cluster: String,
    for_real: bool,
    started: String,
    /// No step has failed.
    pub(super) passed: bool,
    pub(super) rpo: Option<Rpo>,
    /// From the simulated outage until traffic has resumed.
    rto_ms: Option<u64>,
    next_drill: Option<String>,
    steps: Vec<Row>,
    /// What the operator must do after a failure.
    to_do: Vec<String>,
}

/// What a failover loses.
#[derive(Debug, Serialize)]
pub(super) struct Rpo {
    pub(super) records: u64,
    pub(super) ms: u64,
}

#[derive(Debug, Serialize)]
struct Row {
    id: &'static str,
    title: &'static str,
    took_ms: Option<u64>,
    target_ms: Option<u64>,
    #[serde(flatten)]
    finding: Finding,
}

const HEADINGS: [&str; 5] = ["STEP", ">TOOK", ">TARGET", "RESULT", "DETAIL"];
const STYLE: &str = "body{font:15px system-ui,sans-serif;margin:2em}table{border-collapse:collapse}\
    th,td{text-align:left;padding:.3em .8em;border-bottom:1px solid #ccc}\
    .pass td:nth-child(4){color:#060}.FAIL{color:#b00;font-weight:bold}.not{color:#666}";

impl Report {
    pub(super) fn new(mirror: &str, cluster: Uuid, for_real: bool, started: TimestampMs) -> Self {
        Self {
            mirror: mirror.to_owned(),
            cluster: cluster.to_string(),
            for_real,
            started: format_time(started),
            passed: true,
            rpo: None,
            rto_ms: None,
            next_drill: in_three_months(started).map(|date| date.to_string()),
            steps: Vec::new(),
            to_do: Vec::new(),
        }
    }

    /// Records a step, as failed if it has missed its target.
    pub(super) fn add(&mut self, step: Step, took: Duration, finding: Finding) {
        let is_late = step.minutes.is_some_and(|minutes| took > Duration::from_mins(minutes));
        let took_ms = Some(took.as_millis() as u64);
        match finding {
            Finding::Passed(detail) if is_late => {
                self.push(step, took_ms, Finding::Failed(format!("too slow; {detail}")));
            }
            Finding::NotMeasured(_) => self.push(step, None, finding),
            _ => self.push(step, took_ms, finding),
        }
    }

    pub(super) fn add_untimed(&mut self, step: Step, finding: Finding) {
        self.push(step, None, finding);
    }

    fn push(&mut self, Step { id, title, minutes }: Step, took_ms: Option<u64>, finding: Finding) {
        self.passed &= !matches!(finding, Finding::Failed(_));
        self.steps.push(Row { id, title, took_ms, target_ms: minutes.map(|it| it * 60_000), finding });
    }

    pub(super) fn remove(&mut self, step: Step) {
        self.steps.retain(|row| row.id != step.id);
    }

    pub(super) fn set_rto(&mut self, took: Duration) {
        self.rto_ms = Some(took.as_millis() as u64);
        self.add(Step::RTO, took, "without the steps that were not measured".to_owned().into());
    }

    pub(super) fn advise(&mut self, remedy: &str) {
        self.to_do.push(remedy.to_owned());
    }

    /// Returns the titles of the steps that failed.
    pub(super) fn failures(&self) -> Vec<String> {
        self.steps
            .iter()
            .filter(|row| matches!(row.finding, Finding::Failed(_)))
            .map(|row| format!("{:?}", row.title))
            .collect()
    }

    fn title(&self) -> String {
        let kind = if self.for_real { "for real" } else { "on scratch topics" };
        printable(&format!(
            "Drill of mirror {} {kind}, cluster {}, {}",
            self.mirror, self.cluster, self.started
        ))
    }

    fn rows(&self) -> impl Iterator<Item = [String; 5]> {
        self.steps.iter().map(|row| {
            let (mark, detail) = match &row.finding {
                Finding::Passed(detail) => ("pass", detail),
                Finding::Failed(detail) => ("FAIL", detail),
                Finding::NotMeasured(detail) => ("not measured", detail),
            };
            let took = row.took_ms.map(seconds).unwrap_or_default();
            let target = row.target_ms.map(|ms| format!("{} min", ms / 60_000)).unwrap_or_default();
            [row.title.to_owned(), took, target, mark.to_owned(), printable(detail)]
        })
    }

    fn summary(&self) -> Vec<String> {
        let known = |text: Option<String>| text.unwrap_or_else(|| "not measured".to_owned());
        let rpo =
            self.rpo.as_ref().map(|rpo| format!("{}, {}", counted(rpo.records, "record"), seconds(rpo.ms)));
        let lines = [
            format!("result: {}", if self.passed { "passed" } else { "FAILED" }),
            format!("RPO: {}", known(rpo)),
            format!("RTO: {}", known(self.rto_ms.map(seconds))),
        ];
        let next = self.next_drill.iter().map(|date| format!("next drill: {date}"));
        lines.into_iter().chain(next).chain(self.to_do.iter().map(|it| format!("to do: {it}"))).collect()
    }

    pub(super) fn text(&self) -> String {
        let mut table = Table::new(&HEADINGS);
        self.rows().for_each(|row| table.row(row.into()));
        format!("{}\n\n{}\n{}\n", self.title(), table.render(), self.summary().join("\n"))
    }

    pub(super) fn html(&self) -> String {
        let title = element("title", &self.title()) + &element("h1", &self.title());
        let summary: String = self.summary().iter().map(|line| element("p", line)).collect();
        let head: String = HEADINGS.iter().map(|it| element("th", it.trim_start_matches('>'))).collect();
        let row = |row: [String; 5]| {
            let cells: String = row.iter().map(|cell| element("td", cell)).collect();
            format!("<tr class=\"{}\">{cells}</tr>\n", row[3])
        };
        let rows: String = self.rows().map(row).collect();
        format!(
            "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\"><style>{STYLE}</style>\n{title}\n{summary}\n\
             <table>\n<tr>{head}</tr>\n{rows}</table></html>\n"
        )
    }
}

fn element(tag: &str, text: &str) -> String {
    format!("<{tag}>{}</{tag}>", text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"))
}

fn seconds(ms: u64) -> String {
    format!("{}.{:03} s", ms / 1_000, ms % 1_000)
}

/// Returns the same day three months later, or the last day of that month.
fn in_three_months(at: TimestampMs) -> Option<Date> {
    let date = OffsetDateTime::from_unix_timestamp(at.get() / 1_000).ok()?.date();
    let month = date.month().nth_next(3);
    let year = date.year() + i32::from(u8::from(month) < u8::from(date.month()));
    Date::from_calendar_date(year, month, date.day().min(month.length(year))).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-11-30.
    const STARTED: TimestampMs = TimestampMs(1_796_000_000_000);

    #[test]
    fn the_next_date_exists() {
        assert_eq!(in_three_months(STARTED).unwrap().to_string(), "2027-02-28");
        assert_eq!(in_three_months(TimestampMs(0)).unwrap().to_string(), "1970-04-01");
    }

    #[test]
    fn a_late_step_fails_and_an_unmeasured_one_does_not_pass() {
        let mut report = Report::new("m", Uuid::nil(), false, STARTED);
        report.add(Step::DETECT, Duration::ZERO, Finding::NotMeasured(String::new()));
        assert!(report.passed && !report.text().contains("pass "));
        report.add(Step::PROMOTE, Duration::from_secs(121), String::new().into());
        assert_eq!((report.passed, report.failures()), (false, vec![format!("{:?}", Step::PROMOTE.title)]));
    }

    #[test]
    fn the_page_escapes_all_text() {
        let mut report = Report::new("<x>", Uuid::nil(), false, STARTED);
        report.add_untimed(Step::HEALTH, Finding::Failed("<x>&".to_owned()));
        report.advise("<x>");
        assert!(!report.html().contains("<x") && report.html().contains("&lt;x&gt;&amp;"));
    }
}
