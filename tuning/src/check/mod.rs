//! Host checks: what is inspected, the recommended value, and the cost of deviating from it.
//!
//! To add a check, add a row to [`CHECKS`] and a function of a [`Capture`]. Every claim about latency is documented or measured, and
//! `source` cites where.

mod disk;
mod filesystem;
mod kernel;
mod memory;
mod network;
mod processor;

use crate::capture::Capture;

/// One aspect of a host that is checked.
#[derive(Debug)]
pub struct Check {
    /// A stable name in snake_case.
    pub name: &'static str,
    /// The recommended state.
    pub wanted: &'static str,
    /// The consequence of deviating from the recommendation.
    pub effect: &'static str,
    /// The source of the claim: a manual page, a file in the kernel's `Documentation/`, or a measurement.
    pub source: &'static str,
    look: fn(&Capture) -> Vec<Seen>,
}

/// All checks.
pub const CHECKS: &[Check] = &[
    kernel::VERSION,
    kernel::RING,
    kernel::OPEN_FILES,
    kernel::LOCKED_MEMORY,
    filesystem::KIND,
    filesystem::DISCARD,
    filesystem::DIRECT_IO,
    disk::WRITE_CACHE,
    disk::SCHEDULER,
    disk::MERGES,
    processor::IDLE_STATES,
    processor::GOVERNOR,
    processor::CLOCK_SOURCE,
    processor::THREADS,
    processor::NODES,
    processor::INTERRUPTS,
    memory::SWAP,
    memory::HUGE_PAGES,
    network::QUEUES,
    network::BUSY_POLLING,
    network::RESERVED_PORTS,
];

/// A check's result for one subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Seen {
    subject: String,
    current: String,
    verdict: Verdict,
}

/// A check, its subject and its result.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The check that was run.
    pub check: &'static Check,
    /// The disk, interface or mount point concerned; empty for the whole host.
    pub subject: String,
    /// The current state.
    pub current: String,
    /// Whether the state is as recommended.
    pub verdict: Verdict,
}

/// Whether a state is as recommended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The state is as recommended.
    Fine,
    /// The state cannot be determined.
    Unknown,
    /// The state deviates from the recommendation.
    Costs {
        /// The severity.
        cost: Cost,
        /// How to fix it on this host, if possible.
        fix: Option<Fix>,
    },
}

/// The severity of a finding, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cost {
    /// The broker cannot start, or runs without something that it should have.
    Service,
    /// Some requests take milliseconds longer.
    Milliseconds,
    /// Some requests take ten to hundreds of microseconds longer.
    Microseconds,
    /// Negligible for a single request, but costs CPU time under load or makes startup fail occasionally.
    Little,
}

/// A remedy for a finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fix {
    /// Settings that can be written at run time.
    Settings(Vec<Setting>),
    /// Manual instructions, including where to apply them.
    ByHand(String),
}

/// A file in `/proc` or `/sys` and the value to write to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The file.
    pub path: String,
    /// The value to write.
    pub value: String,
}

/// Runs all checks. Returns the problems first, worst to mildest, then the passed checks, then the unknown ones.
pub fn check(capture: &Capture) -> Vec<Finding> {
    let mut findings: Vec<Finding> = CHECKS
        .iter()
        .flat_map(|check| {
            let seen = (check.look)(capture);
            seen.into_iter().map(move |Seen { subject, current, verdict }| Finding {
                check,
                subject,
                current,
                verdict,
            })
        })
        .collect();
    findings.sort_by_key(|finding| match &finding.verdict {
        Verdict::Costs { cost, fix } => (0, Some(*cost), fix.is_none()),
        Verdict::Fine => (1, None, false),
        Verdict::Unknown => (2, None, false),
    });
    findings
}

impl Finding {
    /// Returns the remedy, if there is one.
    pub fn fix(&self) -> Option<&Fix> {
        match &self.verdict {
            Verdict::Costs { fix, .. } => fix.as_ref(),
            Verdict::Fine | Verdict::Unknown => None,
        }
    }
}

impl Cost {
    /// Returns the stable name in snake_case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Service => "service",
            Self::Milliseconds => "milliseconds",
            Self::Microseconds => "microseconds",
            Self::Little => "little",
        }
    }
}

impl Seen {
    fn fine(subject: &str, current: impl Into<String>) -> Self {
        Self { subject: subject.to_owned(), current: current.into(), verdict: Verdict::Fine }
    }

    /// Creates a result for a state that cannot be determined, with the reason.
    fn unknown(subject: &str, why: &str) -> Self {
        Self { subject: subject.to_owned(), current: why.to_owned(), verdict: Verdict::Unknown }
    }

    fn costs(subject: &str, current: impl Into<String>, cost: Cost, fix: Option<Fix>) -> Self {
        Self { subject: subject.to_owned(), current: current.into(), verdict: Verdict::Costs { cost, fix } }
    }
}

impl Fix {
    fn by_hand(message: impl Into<String>) -> Option<Self> {
        Some(Self::ByHand(message.into()))
    }

    /// Creates a fix that writes `value` to each of the files.
    fn settings(paths: impl IntoIterator<Item = String>, value: &str) -> Option<Self> {
        let settings = paths.into_iter().map(|path| Setting { path, value: value.to_owned() });
        Some(Self::Settings(settings.collect()))
    }
}

#[cfg(test)]
mod tests;
