//! Reassignment plans, in the JSON format of `kafka-reassign-partitions`.

use std::collections::BTreeSet;
use std::path::Path;

use ringmain_wire::ids::{NodeId, PartitionIndex};
use ringmain_wire::native::layout::PartitionMove;
use serde::{Deserialize, Serialize};

use crate::failure::Failure;
use crate::text_file;

/// Maximum file size. A plan for 100,000 partitions is far smaller.
const BYTES_MAX: u64 = 64 << 20;
const FORM: &str = r#"a plan looks like {"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [1, 2, 4]}]}"#;

/// The target placement of partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Plan {
    #[serde(default = "version")]
    version: u32,
    pub(super) partitions: Vec<Entry>,
}

/// One partition's target. Kafka's tool also names log directories, but a node has only one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) topic: String,
    pub(super) partition: u32,
    /// The preferred leader comes first.
    pub(super) replicas: Vec<u32>,
}

const fn version() -> u32 {
    1
}

impl Entry {
    pub(super) fn new(topic: &str, partition: u32, nodes: &[NodeId]) -> Self {
        Self { topic: topic.to_owned(), partition, replicas: nodes.iter().map(|node| node.get()).collect() }
    }

    /// Converts the entry to the move to request from a broker.
    pub(super) fn to_move(&self) -> PartitionMove {
        let nodes = Some(self.replicas.iter().copied().map(NodeId).collect());
        PartitionMove { topic: self.topic.clone(), index: PartitionIndex(self.partition), nodes }
    }
}

impl Plan {
    pub(super) const fn of(partitions: Vec<Entry>) -> Self {
        Self { version: version(), partitions }
    }

    /// Reads a plan from a file; `-` is stdin.
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let text = text_file::read_file_or_stdin(path, BYTES_MAX).map_err(|error| {
            Failure::failed("unreadable_plan", format!("cannot read the plan {}: {error}", path.display()))
        })?;
        Self::parse(&text)
            .map_err(|problem| Failure::usage(format!("the plan {} {problem}", path.display())).hint(FORM))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let plan: Self =
            serde_json::from_str(text).map_err(|error| format!("cannot be understood: {error}"))?;
        if plan.version != version() {
            return Err(format!("has version {}, and only {} is known", plan.version, version()));
        }
        let mut named = BTreeSet::new();
        if let Some(twice) =
            plan.partitions.iter().find(|entry| !named.insert((&entry.topic, entry.partition)))
        {
            return Err(format!("names partition {} of {:?} twice", twice.partition, twice.topic));
        }
        Ok(plan)
    }

    /// Returns the plan as one line of JSON.
    pub(super) fn json(&self) -> String {
        serde_json::to_string(self).expect("a plan has text for keys")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_is_read_as_kafkas_tool_writes_it_and_as_editors_save_it() {
        let text = r#"{"version":1,"partitions":[{"topic":"a","partition":2,"replicas":[3,1],"log_dirs":["any","any"]}]}"#;
        let plan = Plan::of(vec![Entry::new("a", 2, &[NodeId(3), NodeId(1)])]);
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("\u{feff}{text}\r\n")).unwrap();
        assert_eq!(Plan::read(file.path()).as_ref(), Ok(&plan));
        assert_eq!(Plan::parse(&plan.json()).as_ref(), Ok(&plan));
        let twice = Plan::of([plan.partitions.clone(), plan.partitions].concat());
        assert_eq!(Plan::parse(&twice.json()), Err("names partition 2 of \"a\" twice".to_owned()));
        let without = Plan::parse(r#"{"partitions":[{"topic":"a","partition":0}]}"#).unwrap_err();
        assert!(without.contains("missing field `replicas`"), "{without}");
    }
}
