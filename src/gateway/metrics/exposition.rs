//! The text format of Prometheus, version 0.0.4.

use core::fmt::{Display, Write};

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Only increases, except on restart.
    Counter,
    /// Can increase and decrease.
    Gauge,
    /// A distribution of durations.
    Histogram,
}

/// A builder of the metrics text.
#[derive(Debug, Default)]
pub(super) struct Exposition {
    text: String,
}

impl Exposition {
    /// Begins a metric family. The samples that follow belong to it.
    pub(super) fn family(&mut self, name: &str, kind: Kind, help: &str) {
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        self.write(format_args!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
    }

    /// Writes one sample. `labels` are comma-separated results of [`label`].
    pub(super) fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        if labels.is_empty() {
            self.write(format_args!("{name} {value}\n"));
        } else {
            // Push the parts directly: formatting takes twice as long, and there may be a hundred thousand samples.
            self.text.push_str(name);
            self.text.push('{');
            self.text.push_str(labels);
            self.write(format_args!("}} {value}\n"));
        }
    }

    /// Writes integer samples with their labels, faster than [`sample`](Self::sample).
    pub(super) fn samples<'a>(&mut self, name: &str, samples: impl Iterator<Item = (&'a str, i64)>) {
        let (start, mut digits) = (format!("{name}{{"), itoa::Buffer::new());
        for (labels, value) in samples {
            for part in [&start, labels, "} ", digits.format(value), "\n"] {
                self.text.push_str(part);
            }
        }
    }

    /// Writes a metric with a single sample.
    pub(super) fn single(&mut self, name: &str, kind: Kind, help: &str, value: impl Display) {
        self.family(name, kind, help);
        self.sample(name, "", value);
    }

    /// Writes a histogram: its cumulative `buckets` by upper bound in nanoseconds, the sum in seconds, and the count.
    pub(super) fn histogram(
        &mut self,
        name: &str,
        labels: &str,
        buckets: impl Iterator<Item = (u64, u64)>,
        sum: f64,
        count: u64,
    ) {
        let comma = if labels.is_empty() { "" } else { "," };
        for (upto, count) in buckets {
            let upto = upto as f64 / 1e9;
            self.write(format_args!("{name}_bucket{{{labels}{comma}le=\"{upto}\"}} {count}\n"));
        }
        self.write(format_args!("{name}_bucket{{{labels}{comma}le=\"+Inf\"}} {count}\n"));
        self.sample(&format!("{name}_sum"), labels, sum);
        self.sample(&format!("{name}_count"), labels, count);
    }

    /// Returns the finished text.
    pub(super) fn finish(self) -> String {
        self.text
    }

    fn write(&mut self, text: core::fmt::Arguments<'_>) {
        self.text.write_fmt(text).expect("writing to memory does not fail");
    }
}

/// Returns `name="value"`, with the value escaped.
pub(super) fn label(name: &str, value: impl Display) -> String {
    let value = value.to_string();
    if !value.contains(['\\', '"', '\n']) {
        return format!("{name}=\"{value}\"");
    }
    format!("{name}=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_stand_below_what_they_are() {
        let mut exposition = Exposition::default();
        exposition.single("a_total", Kind::Counter, "As.", 3);
        exposition.family("b", Kind::Gauge, "Bs.");
        exposition.sample("b", &label("c", "\"\\\n"), 0.5);
        exposition.samples("b", [("c=\"1\"", -1), ("c=\"2\"", 20)].into_iter());
        exposition.family("d_seconds", Kind::Histogram, "Ds.");
        exposition.histogram("d_seconds", &label("e", 1), [(1 << 20, 2)].into_iter(), 0.25, 3);
        assert_eq!(
            exposition.finish(),
            "# HELP a_total As.\n# TYPE a_total counter\na_total 3\n\
             # HELP b Bs.\n# TYPE b gauge\nb{c=\"\\\"\\\\\\n\"} 0.5\nb{c=\"1\"} -1\nb{c=\"2\"} 20\n\
             # HELP d_seconds Ds.\n# TYPE d_seconds histogram\n\
             d_seconds_bucket{e=\"1\",le=\"0.001048576\"} 2\nd_seconds_bucket{e=\"1\",le=\"+Inf\"} 3\n\
             d_seconds_sum{e=\"1\"} 0.25\nd_seconds_count{e=\"1\"} 3\n"
        );
    }
}
