//! Checks that Kafka's Java tools print the same with Ringmain as with Kafka, apart from run-specific ids, times, ports and folders.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use serde_json::{Value, json};

use super::kafka::Kafka;
use super::members::{Assignor, Members, PARTITIONS};
use super::program::{Program, Programs};
use super::{Findings, Subject};

/// The script that is run against both brokers. Each line has a tool and its arguments, and after `<` its input lines. The prefix `~` marks
/// output with measured numbers, and `%` output whose lines may be in any order.
const SCRIPT: &str = include_str!("../../interop/tools.txt");

/// The tools by the names of their scripts.
const TOOLS: &[(&str, &str)] = &[
    ("kafka-topics", "org.apache.kafka.tools.TopicCommand"),
    ("kafka-configs", "kafka.admin.ConfigCommand"),
    ("kafka-consumer-groups", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"),
    ("kafka-share-groups", "org.apache.kafka.tools.consumer.group.ShareGroupCommand"),
    ("kafka-groups", "org.apache.kafka.tools.GroupsCommand"),
    ("kafka-console-share-consumer", "org.apache.kafka.tools.consumer.ConsoleShareConsumer"),
    ("kafka-console-producer", "org.apache.kafka.tools.ConsoleProducer"),
    ("kafka-console-consumer", "org.apache.kafka.tools.consumer.ConsoleConsumer"),
    ("kafka-producer-perf-test", "org.apache.kafka.tools.ProducerPerformance"),
    ("kafka-consumer-perf-test", "org.apache.kafka.tools.ConsumerPerformance"),
    ("kafka-get-offsets", "org.apache.kafka.tools.GetOffsetShell"),
    ("kafka-delete-records", "org.apache.kafka.tools.DeleteRecordsCommand"),
    ("kafka-log-dirs", "org.apache.kafka.tools.LogDirsCommand"),
    ("kafka-reassign-partitions", "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"),
    ("kafka-leader-election", "org.apache.kafka.tools.LeaderElectionCommand"),
];

/// The client whose program runs them.
pub(super) const CLIENT: &str = "java";
/// The offsets file with which the script deletes records.
const DELETED: &str = r#"{"partitions": [{"topic":"orders","partition":0,"offset":1}, {"topic":"table","partition":0,"offset":1}]}"#;
/// The first member of a group waits for others to join.
const JOINED_WITHIN: Duration = Duration::from_secs(30);
/// Number of differing lines that are reported.
const DIFF_LINES_REPORTED: usize = 4;

/// A line of the script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step<'a> {
    is_measured: bool,
    has_order: bool,
    line: &'a str,
}

/// Runs the script against a dedicated Ringmain and a dedicated Kafka, and compares the output.
pub fn run(programs: &Programs) -> Findings {
    let mut findings = Findings::default();
    let actual = compare(programs, &mut findings);
    findings.note(actual);
    findings
}

fn compare(programs: &Programs, findings: &mut Findings) -> Result<String, InteropError> {
    if !programs.libraries().any(|client| client.name == CLIENT) {
        return Ok(format!("tools: not tried without {CLIENT}"));
    }
    let kafka = Kafka::start(&programs.packages, |_| String::new())?;
    let ours = Subject::start()?;
    let (actual, expected) = thread::scope(|scope| {
        let theirs = scope.spawn(|| run_script(programs, kafka.address()));
        (run_script(programs, ours.address()), theirs.join().expect("running tools does not panic"))
    });
    let (actual, expected) = (actual?, expected?);
    ours.stop()?;
    let mut same = 0;
    for ((step, actual), expected) in steps().zip(actual).zip(expected) {
        match difference(&actual, &expected) {
            None => same += 1,
            Some(difference) => findings.complaints.push(format!("tools: {}\n{difference}", step.line)),
        }
    }
    Ok(format!("tools: {same} of {} commands print the same as with Kafka", steps().count()))
}

/// Returns the output of each line of the script, without run-specific details.
fn run_script(programs: &Programs, broker: SocketAddr) -> Result<Vec<Vec<String>>, InteropError> {
    let client = programs.libraries().find(|client| client.name == CLIENT).expect("it was looked for");
    let folder = tempfile::tempdir().map_err(InteropError::io("making a folder for a tool"))?;
    let deleted = folder.path().join("deleted.json");
    fs::write(&deleted, DELETED).map_err(InteropError::io("writing what a tool reads"))?;
    let mut program = programs.start_one(client, broker)?;
    let topic = "crew";
    program
        .send_request(&json!({"do": "create", "topic": topic, "partitions": PARTITIONS, "settings": {}}))?;
    let mut crew = Members::new(programs, broker, topic.to_owned(), Assignor::Range);
    crew.join(0, client, None)?;
    crew.until("at work", JOINED_WITHIN, Members::is_even)?;
    steps().map(|step| step.run(&mut program, broker, &deleted)).collect()
}

fn steps() -> impl Iterator<Item = Step<'static>> {
    SCRIPT.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(Step::of)
}

impl<'a> Step<'a> {
    pub(super) fn of(line: &'a str) -> Self {
        let command = line.trim_start_matches(['~', '%']);
        let marks = &line[..line.len() - command.len()];
        Self { is_measured: marks.contains('~'), has_order: !marks.contains('%'), line: command }
    }

    /// Runs the step and returns its output and exit code. The word `FILE` is replaced by `file`.
    pub(super) fn run(
        self,
        program: &mut Program,
        broker: SocketAddr,
        file: &Path,
    ) -> Result<Vec<String>, InteropError> {
        let (command, input) = self.line.split_once(" < ").unwrap_or((self.line, ""));
        let mut words = command.split(' ');
        let tool = words.next().unwrap_or_default();
        let class = TOOLS.iter().find(|(name, _)| *name == tool).map(|(_, class)| class);
        let class = class.ok_or_else(|| InteropError::Wrong(format!("there is no tool {tool}")))?;
        let (broker, file) = (broker.to_string(), file.to_string_lossy());
        let mut arguments = vec!["--bootstrap-server", &broker];
        arguments.extend(words.map(|word| if word == "FILE" { &*file } else { word }));
        let input: String = input.split_whitespace().map(|line| format!("{line}\n")).collect();
        let response = program
            .send_request(&json!({"do": "tool", "class": class, "arguments": arguments, "input": input}))?;
        Ok(self.lines(&response, &broker))
    }

    fn lines(self, response: &Value, broker: &str) -> Vec<String> {
        let text = |field: &str| response[field].as_str().unwrap_or_default().replace(broker, "BROKER");
        let output = text("output");
        let errors = text("errors");
        // Ignore stack traces.
        let errors = errors.lines().filter(|line| !line.starts_with("\tat "));
        let actual = output.lines().chain(errors).map(|line| self.without_names(line));
        let mut lines: Vec<String> = actual.collect();
        if !self.has_order {
            lines.sort_unstable();
        }
        lines.push(format!("exit {}", response["exit"]));
        lines
    }

    /// Returns the line without run-specific details.
    fn without_names(self, line: &str) -> String {
        let line = blank(line, "TopicId: ", '\t');
        let line = blank(&line, "\"logDir\":\"", '"');
        // The reference Kafka is configured to delete files immediately.
        let line = line.replace(",file.delete.delay.ms=0", "");
        let line = without_uuids(&line);
        if !self.is_measured {
            return line;
        }
        let is_number = |char: char| char.is_ascii_digit() || char == '.' || char == '-' || char == ':';
        line.split_whitespace()
            .map(|word| if word.trim_start_matches('(').starts_with(is_number) { "0" } else { word })
            .collect::<Vec<_>>()
            .join(" ")
    }
}

/// Returns the line without the text between `before` and `end`.
pub(super) fn blank(line: &str, before: &str, end: char) -> String {
    let Some((head, tail)) = line.split_once(before) else { return line.to_owned() };
    format!("{head}{before}{}", tail.find(end).map_or("", |end| &tail[end..]))
}

/// Replaces each UUID, such as those in member ids, with a placeholder.
fn without_uuids(line: &str) -> String {
    const GROUPS: [usize; 5] = [8, 4, 4, 4, 12];
    let is_uuid = |text: &str| {
        let mut groups = text.split('-');
        GROUPS.iter().all(|&length| {
            groups.next().is_some_and(|group| {
                group.len() == length && group.bytes().all(|byte| byte.is_ascii_hexdigit())
            })
        })
    };
    let length = GROUPS.iter().sum::<usize>() + GROUPS.len() - 1;
    let found =
        (0..line.len()).find_map(|start| line.get(start..start + length).filter(|text| is_uuid(text)));
    found.map_or_else(|| line.to_owned(), |uuid| without_uuids(&line.replace(uuid, "UUID")))
}

/// Returns the first lines that appear in only one of the two outputs.
pub(super) fn difference(actual: &[String], expected: &[String]) -> Option<String> {
    if actual == expected {
        return None;
    }
    let only = |these: &[String], those: &[String], whose: &str| -> Vec<String> {
        let missing = these.iter().filter(|line| !those.contains(line));
        missing.take(DIFF_LINES_REPORTED).map(|line| format!("  {whose}: {line}")).collect()
    };
    let lines = [only(expected, actual, "Kafka"), only(actual, expected, "Ringmain")].concat();
    Some(if lines.is_empty() { "  in another order".to_owned() } else { lines.join("\n") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_names_a_run_is_blanked_and_nothing_else() {
        let step = Step::of("kafka-topics --list");
        assert_eq!(
            step.without_names("Topic: a\tTopicId: 9XcL\tPartitionCount: 3"),
            "Topic: a\tTopicId: \tPartitionCount: 3"
        );
        let member = "crew java-0b7c1b1e-55a2-4d6e-9a39-2f1d3c4b5a69 /127.0.0.1 10";
        assert_eq!(step.without_names(member), "crew java-UUID /127.0.0.1 10");
        let measured = Step::of("~kafka-producer-perf-test");
        assert!(measured.is_measured && measured.has_order && measured.line == "kafka-producer-perf-test");
        assert_eq!(
            measured.without_names("10 records sent, 4464.28 records/sec (0.43 MB/sec)"),
            "0 records sent, 0 records/sec 0 MB/sec)"
        );
    }

    #[test]
    fn a_line_more_or_in_another_place_is_a_difference() {
        let lines = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(difference(&lines("a b"), &lines("a b")), None);
        assert_eq!(difference(&lines("b a"), &lines("a b")).as_deref(), Some("  in another order"));
        assert_eq!(difference(&lines("a c"), &lines("a b")).as_deref(), Some("  Kafka: b\n  Ringmain: c"));
    }

    #[test]
    fn every_line_of_the_script_names_a_tool() {
        for step in steps() {
            let tool = step.line.split(' ').next().unwrap_or_default();
            assert!(TOOLS.iter().any(|(name, _)| *name == tool), "{tool}");
        }
    }
}
