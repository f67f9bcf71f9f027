//! `--expect-offset` and `--expect-key-offset`: all input becomes one batch.

use ringmain_client::{Client, Expect, ProduceRecord};

use super::exported::ImportedRecord;
use super::{ProduceRun, StopReason};
use crate::clock;
use crate::failure::Failure;

/// A record's length, attributes, time, offset, key, value and headers take at least a byte each.
const RECORD_BYTES_MIN: usize = 7;

/// The records that have been read.
pub(super) struct ConditionalBatch {
    expect: Expect,
    records: Vec<ImportedRecord>,
    bytes: usize,
}

impl ConditionalBatch {
    pub(super) const fn new(expect: Expect) -> Self {
        Self { expect, records: Vec::new(), bytes: 0 }
    }

    pub(super) fn push(&mut self, record: &ProduceRecord<'_>, bytes: usize) -> Result<(), StopReason> {
        self.bytes += RECORD_BYTES_MIN + bytes;
        if self.bytes > super::RECORD_BYTES_MAX {
            let message = "with a condition, all input must fit into one batch";
            return Err(StopReason::Failed(Failure::failed("message_too_large", message)));
        }
        let (&ProduceRecord { partition, timestamp, key, value, headers }, own) =
            (record, |it: Option<&[u8]>| it.map(<[u8]>::to_vec));
        let headers = headers.iter().map(|&(name, value)| (name.to_vec(), own(value))).collect();
        self.records.push(ImportedRecord { partition, timestamp, key: own(key), value: own(value), headers });
        Ok(())
    }
}

impl ProduceRun<'_> {
    pub(super) async fn append_if(mut self, client: &Client, batch: ConditionalBatch) -> Result<(), Failure> {
        let headers = Vec::from_iter(batch.records.iter().map(ImportedRecord::borrow_headers));
        let records = Vec::from_iter(
            batch.records.iter().zip(&headers).map(|(it, headers)| it.record(None, headers, clock::now())),
        );
        let last = tokio::select! {
            stored = client.append_if(self.topic, &records, batch.expect) => stored?,
            () = self.interrupts.next() => return Err(Failure::failed("interrupted", "interrupted: all records are stored, or none")),
        };
        let Some(report) = &mut self.report else { return Ok(()) };
        last.with_previous(records.len())
            .zip(&records)
            .try_for_each(|(stored, record)| report.write(&stored, record.value))
    }
}
