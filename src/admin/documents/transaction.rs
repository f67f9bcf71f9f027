//! JSON documents for transactional ids and their transactions.

use ringmain_base::units::format_duration;
use ringmain_client::TransactionDescription;

use super::responses;

/// A transaction that blocks readers for longer is reported as a problem.
const OPEN_MS_MAX: u64 = 60_000;
/// Maximum number of partitions named in a problem's description.
const PARTITIONS_NAMED_MAX: usize = 8;

responses! {
    /// Transactional ids in order.
    struct TransactionsDocument {
        transactions: Vec<TransactionDocument>,
    }

    /// A transactional id, and its last transaction.
    struct TransactionDocument {
        transactional_id: String,
        /// The state, by Kafka's name.
        state: String,
        producer_id: i64,
        producer_epoch: i32,
        /// A transaction that is open for longer is aborted.
        timeout_ms: u32,
        /// When the last transaction began, if any.
        started_ms: Option<i64>,
        /// How long the transaction has blocked readers, if it still does.
        open_ms: Option<u64>,
        /// The partitions in which the transaction has not ended yet.
        partitions: Vec<TransactionPartitionDocument>,
    }

    /// A partition that belongs to a transaction.
    struct TransactionPartitionDocument {
        topic: String,
        partition: u32,
    }

    /// The transactional id whose transaction was aborted.
    struct AbortedDocument {
        transactional_id: String,
    }
}

impl TransactionDocument {
    /// Builds the document from the coordinator's description of a transaction.
    pub fn new(description: TransactionDescription) -> Self {
        let partitions = description.topics.iter().flat_map(|topic| {
            let indexes = topic.partitions.iter();
            indexes.map(|index| TransactionPartitionDocument {
                topic: topic.name.clone(),
                partition: index.get(),
            })
        });
        Self {
            partitions: partitions.collect(),
            transactional_id: description.id,
            state: description.state,
            producer_id: description.holder.producer.get(),
            producer_epoch: description.holder.epoch.get().into(),
            timeout_ms: description.timeout_ms,
            started_ms: Some(description.started.get()).filter(|&started| started >= 0),
            open_ms: description.open_ms,
        }
    }

    /// Returns how long the transaction has blocked readers, as text.
    pub fn open_for(&self) -> Option<String> {
        self.open_ms.map(|ms| format_duration(i64::try_from(ms).unwrap_or(i64::MAX)))
    }

    /// Lists the transaction's first partitions, and how many more there are.
    pub fn describe_partitions(&self, named_max: usize) -> String {
        let named = self.partitions.iter().take(named_max);
        let named: Vec<_> = named.map(|it| format!("{}/{}", it.topic, it.partition)).collect();
        match self.partitions.len() - named.len() {
            0 => named.join(", "),
            more => format!("{} and {more} more", named.join(", ")),
        }
    }

    /// Returns the problem with the transaction and its remedy, if any.
    pub(crate) fn problem(&self) -> Option<String> {
        let open_for = self.open_for().filter(|_| self.open_ms > Some(OPEN_MS_MAX))?;
        let Self { transactional_id: id, producer_id, .. } = self;
        let remedy = if self.state == "Ongoing" {
            format!(
                "the broker aborts it when it is {} old; if its producer hangs or is gone: ringmain txn abort {}",
                format_duration(self.timeout_ms.into()),
                shell_quote(id)
            )
        } else {
            "it is decided, and ends as soon as these partitions take records: see `ringmain topic describe`"
                .to_owned()
        };
        Some(format!(
            "the transaction of {id:?} (producer {producer_id}) has held readers of {} back for {open_for}: {remedy}",
            self.describe_partitions(PARTITIONS_NAMED_MAX)
        ))
    }
}

/// Makes a client-chosen id safe to paste into a shell.
fn shell_quote(id: &str) -> String {
    if id.starts_with('-') || id.contains(char::is_control) {
        "ID".to_owned()
    } else if id.chars().all(|envelope| envelope.is_ascii_alphanumeric() || "-_.:".contains(envelope)) {
        id.to_owned()
    } else {
        format!("'{}'", id.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use ringmain_client::{PartitionIndex, TransactionTopic};

    use super::*;

    #[test]
    fn a_transaction_is_a_problem_after_a_minute() {
        let problem = |id: &str, state: &str, open_ms| {
            let partitions = (0..10).map(PartitionIndex).collect();
            let description = TransactionDescription {
                id: id.to_owned(),
                state: state.to_owned(),
                timeout_ms: 900_000,
                open_ms,
                topics: vec![TransactionTopic { name: "t".to_owned(), partitions, ..Default::default() }],
                ..Default::default()
            };
            TransactionDocument::new(description).problem()
        };
        assert_eq!(
            (problem("a", "Ongoing", Some(60_000)), problem("a", "CompleteCommit", None)),
            (None, None)
        );
        assert_eq!(
            problem("a b", "Ongoing", Some(61_000)).unwrap(),
            "the transaction of \"a b\" (producer 0) has held readers of t/0, t/1, t/2, t/3, t/4, t/5, t/6, t/7 and 2 more back \
             for 61 s: the broker aborts it when it is 15 min old; if its producer hangs or is gone: ringmain txn abort 'a b'"
        );
        assert!(problem("a", "PrepareCommit", Some(61_000)).unwrap().contains("it is decided"));
    }
}
