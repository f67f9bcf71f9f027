//! Latencies as `.hlog` files, the format that HdrHistogram's own tools plot, merge and compare.

use std::time::{Duration, UNIX_EPOCH};

use hdrhistogram::Histogram;
use hdrhistogram::serialization::V2DeflateSerializer;
use hdrhistogram::serialization::interval_log::{
    IntervalLogIterator, IntervalLogWriterBuilder, LogEntry, Tag,
};

use super::{DamagedHistogram, Run};

/// The log states each interval's maximum latency in milliseconds.
const NANOSECONDS_PER_MILLISECOND: f64 = 1e6;

/// Writes the latencies of `run` in nanoseconds, as one interval per kind, tagged `send_to_ack`, `end_to_end` and `lateness`.
///
/// # Errors
/// Fails if one of the run's histograms is corrupt.
pub fn write_interval_log(run: &Run) -> Result<Vec<u8>, DamagedHistogram> {
    let kinds = [
        ("send_to_ack", Some(&run.send_to_ack)),
        ("end_to_end", run.end_to_end.as_ref()),
        ("lateness", Some(&run.lateness)),
    ];
    let began = Duration::from_millis(u64::try_from(run.started_unix_ms).unwrap_or(0));
    let measured_from = Duration::from_secs_f64(run.warm_up_seconds);
    let comment = format!("{}, {}: nanoseconds", run.target.name, run.target.acknowledgement.words);
    let (mut log, mut serializer) = (Vec::new(), V2DeflateSerializer::new());
    let mut writer = IntervalLogWriterBuilder::new()
        .add_comment(&comment.replace(['\n', '\r'], " "))
        .with_start_time(UNIX_EPOCH + began)
        .with_base_time(UNIX_EPOCH + began)
        .with_max_value_divisor(NANOSECONDS_PER_MILLISECOND)
        .begin_log_with(&mut log, &mut serializer)
        .expect("memory takes what is written to it");
    for (tag, latency) in kinds {
        let Some(latency) = latency else { continue };
        let histogram = latency.histogram.decode()?;
        if histogram.is_empty() {
            continue;
        }
        let measured = Duration::from_secs_f64(run.measured_seconds);
        let written = writer.write_histogram(&histogram, measured_from, measured, Tag::new(tag));
        written.expect("a histogram can be written to memory");
    }
    drop(writer);
    Ok(log)
}

/// Reads the histograms of an `.hlog` file with their tags; untagged ones get an empty tag. Intervals with the same tag are summed.
///
/// # Errors
/// Fails if a line is not a valid interval or its histogram is corrupt.
pub fn read_interval_log(log: &[u8]) -> Result<Vec<(String, Histogram<u64>)>, DamagedHistogram> {
    let mut all: Vec<(String, Histogram<u64>)> = Vec::new();
    for entry in IntervalLogIterator::new(log) {
        let entry = entry.map_err(|error| DamagedHistogram::new(format_args!("{error:?}")))?;
        let LogEntry::Interval(interval) = entry else { continue };
        let tag = interval.tag().map_or("", |tag| tag.as_str());
        let histogram = super::EncodedHistogram::from_text(interval.encoded_histogram()).decode()?;
        match all.iter_mut().find(|(known, _)| known == tag) {
            Some((_, sum)) => sum.add(&histogram).map_err(DamagedHistogram::new)?,
            None => all.push((tag.to_owned(), histogram)),
        }
    }
    Ok(all)
}
