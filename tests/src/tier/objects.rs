//! Inspects a topic's objects without the broker.

use std::ops::Range;

use ringmain_client::TopicId;
use ringmain_tests::outcome::{Outcome, ensure};
use ringmain_tests::tier::minio::block_on;
use ringmain_tier::bucket::Bucket;
use ringmain_wire::batch::{Batches, RecordReader, check};

/// Returns the keys of a topic's objects.
pub(super) fn keys(bucket: &dyn Bucket, topic: TopicId) -> Outcome<Vec<String>> {
    let (prefix, mut keys) = (format!("topics/{topic}/"), Vec::<String>::new());
    loop {
        let page = block_on(bucket.list(&prefix, keys.last().map(String::as_str)))?;
        keys.extend(page.keys);
        if !page.is_truncated {
            return Ok(keys);
        }
    }
}

/// Returns the offsets in each object of a topic, according to its name.
pub(super) fn offsets(bucket: &dyn Bucket, topic: TopicId) -> Outcome<Vec<Range<i64>>> {
    let parse = |key: &str| {
        let mut numbers = key.rsplit('/').next()?.split('-').map(|number| number.parse().ok());
        let (end, base) = (numbers.next()??, numbers.next()??);
        Some(base..end)
    };
    keys(bucket, topic)?.iter().map(|key| Ok(parse(key).ok_or(format!("unexpected key {key}"))?)).collect()
}

/// Downloads the objects of a topic, one at a time, and returns their total size.
pub(super) fn download(bucket: &dyn Bucket, topic: TopicId) -> Outcome<u64> {
    keys(bucket, topic)?.iter().map(|key| Ok(block_on(bucket.get(key, None))?.len() as u64)).sum()
}

/// Downloads the uncompressed objects of a topic, one at a time, and checks their records as a consumer would. Returns their total size.
pub(super) fn verify(bucket: &dyn Bucket, topic: TopicId, value: fn(u64) -> Vec<u8>) -> Outcome<u64> {
    let mut total = 0;
    for key in keys(bucket, topic)? {
        let object = block_on(bucket.get(&key, None))?;
        // The footer ends the batches.
        for (_, batch) in Batches::new(&object).map_while(Result::ok) {
            check(batch)?;
            for record in RecordReader::new(batch, 0)?.records() {
                let record = record?;
                let is_right = record.value == Some(&value(record.offset.get() as u64)[..]);
                ensure(is_right, || format!("{key}: the record at offset {} differs", record.offset))?;
            }
            total += batch.len() as u64;
        }
    }
    Ok(total)
}
