//! The format and the names of the objects that hold records.
//!
//! ```text
//! topics/TOPIC-ID/INDEX/[CHAIN/]END-BASE-LAST_EPOCH-LEADER_EPOCH-NEWEST-UPLOADED-BYTES-RECORD_BYTES-CHUNKS-TOKEN-RANDOM
//! object: chunk … | index entry … | partition, version, CRC-32C of the footer
//! ```
//!
//! A chunk is a run of whole batches, compressed as one, and is the unit of reads. The name has all that is needed to choose an object
//! and to find its footer. `END` has a fixed width, so a listing that starts after an offset begins with the object that holds it.

use core::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use ringmain_wire::batch::{Batches, Codec};
use ringmain_wire::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};
use rkyv::{Archive, Deserialize, Serialize};

/// The directory of all objects with records.
pub const TOPICS: &str = "topics/";
/// The size at which a chunk is closed, before compression.
pub(crate) const CHUNK_BYTES: usize = 2 << 20;

const VERSION: u8 = 1;
const ENTRY_BYTES: u64 = 29;
const TRAILER_BYTES: u64 = 25;

/// Identifies a series of uploads of a compacted partition: its log at one time, and then the records as they were written. Mixing two
/// chains could bring deleted keys back. Later chains compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Archive, Serialize, Deserialize)]
pub struct Chain {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) started: TimestampMs,
}

/// What the name of an object says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectName {
    /// The partition.
    pub partition: PartitionId,
    /// Set for a compacted partition.
    pub chain: Option<Chain>,
    /// The offsets that its batches cover, without gaps.
    pub offsets: Range<Offset>,
    /// The leader epoch of the last batch.
    pub(crate) last_epoch: LeaderEpoch,
    /// The epoch of the leader that uploaded it.
    pub(crate) leader_epoch: LeaderEpoch,
    /// The largest timestamp of its records; -1 if they have none.
    pub(crate) newest: TimestampMs,
    pub(crate) uploaded: TimestampMs,
    /// The size of the object.
    pub(crate) bytes: u64,
    /// The size of its batches before compression.
    pub(crate) record_bytes: u64,
    pub(crate) chunks: u32,
    /// The cluster's token at the time.
    pub(crate) token: u64,
    /// Makes the name unique, so that an object is never overwritten.
    pub(crate) random: u32,
}

/// Returns the directory of a partition's objects. That without a chain contains those of the chains.
pub(crate) fn directory(partition: PartitionId, chain: Option<Chain>) -> String {
    let chain = chain.map(|Chain { epoch, started }| format!("c{:010}-{started}/", epoch.get()));
    format!("{TOPICS}{}/{}/{}", partition.topic, partition.index, chain.unwrap_or_default())
}

/// Returns a key that sorts after the objects that end at or before `offset`, and before all others in `directory`.
pub(crate) fn key_after(directory: &str, offset: Offset) -> String {
    format!("{directory}{:019}", offset.get() + 1)
}

impl ObjectName {
    /// Returns the object's key.
    pub fn key(&self) -> String {
        let Self {
            last_epoch,
            leader_epoch,
            newest,
            uploaded,
            bytes,
            record_bytes,
            chunks,
            token,
            random,
            ..
        } = self;
        format!(
            "{}{:019}-{}-{last_epoch}-{leader_epoch}-{}-{uploaded}-{bytes}-{record_bytes}-{chunks}-{token}-{random}",
            directory(self.partition, self.chain),
            self.offsets.end.get(),
            self.offsets.start,
            // Avoids a minus sign.
            newest.get().cast_unsigned().wrapping_add(1),
        )
    }

    /// The inverse of [`key`](Self::key). Returns `None` for a key that this release would not have written.
    pub fn parse(key: &str) -> Option<Self> {
        let mut path = key.strip_prefix(TOPICS)?.split('/');
        let topic = TopicId(u128::from_str_radix(&path.next()?.replace('-', ""), 16).ok()?.to_be_bytes());
        let partition = PartitionId::new(topic, PartitionIndex(path.next()?.parse().ok()?));
        let numbers = path.next_back()?.split('-').map(|number| number.parse().ok());
        let [
            end,
            base,
            last_epoch,
            leader_epoch,
            newest,
            uploaded,
            bytes,
            record_bytes,
            chunks,
            token,
            random,
        ]: [u64; 11] = numbers.collect::<Option<Vec<_>>>()?.try_into().ok()?;
        let chain = match path.next() {
            Some(chain) => {
                let (epoch, started) = chain.strip_prefix('c')?.split_once('-')?;
                Some(Chain {
                    epoch: LeaderEpoch(epoch.parse().ok()?),
                    started: TimestampMs(started.parse().ok()?),
                })
            }
            None => None,
        };
        let name = Self {
            partition,
            chain,
            offsets: Offset(base.try_into().ok()?)..Offset(end.try_into().ok()?),
            last_epoch: LeaderEpoch(last_epoch.try_into().ok()?),
            leader_epoch: LeaderEpoch(leader_epoch.try_into().ok()?),
            newest: TimestampMs(newest.wrapping_sub(1).cast_signed()),
            uploaded: TimestampMs(uploaded.try_into().ok()?),
            bytes,
            record_bytes,
            chunks: chunks.try_into().ok()?,
            token,
            random: random.try_into().ok()?,
        };
        (base < end && footer_bytes(name.chunks) <= bytes && name.key() == key).then_some(name)
    }

    /// Returns the time from which the object's age counts. A missing timestamp, or one in the future, says nothing about age.
    pub(crate) fn aged_from(&self) -> TimestampMs {
        if self.newest.get() < 0 { self.uploaded } else { self.newest.min(self.uploaded) }
    }

    /// Of objects that overlap, the greater counts.
    pub(crate) fn precedence(&self) -> (LeaderEpoch, TimestampMs, Offset) {
        (self.leader_epoch, self.uploaded, self.offsets.end)
    }

    /// Returns whether the object is read whole, rather than chunk by chunk.
    pub(crate) fn is_small(&self) -> bool {
        self.record_bytes <= CHUNK_BYTES as u64
    }

    /// Returns the position of the footer.
    pub(crate) fn footer(&self) -> Range<u64> {
        self.bytes - footer_bytes(self.chunks)..self.bytes
    }
}

fn footer_bytes(chunks: u32) -> u64 {
    u64::from(chunks) * ENTRY_BYTES + TRAILER_BYTES
}

/// An entry of an object's index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Chunk {
    pub(crate) offsets: Range<Offset>,
    /// Its position in the object.
    pub(crate) bytes: Range<u64>,
    pub(crate) newest: TimestampMs,
    record_bytes: u32,
    codec: Codec,
    /// Of the stored bytes. Unlike the checksums of batches, it covers offsets and leader epochs.
    crc: u32,
}

/// A chunk that is ready to be uploaded.
#[derive(Debug)]
pub(crate) struct Encoded {
    chunk: Chunk,
    last_epoch: LeaderEpoch,
    stored: Bytes,
}

/// Compresses consecutive batches, of which there is at least one. Takes milliseconds.
pub(crate) fn encode_chunk(batches: Vec<u8>, codec: Codec) -> Encoded {
    let headers = || Batches::new(&batches).map_while(Result::ok).map(|(header, _)| header);
    let (first, last) = headers().next().zip(headers().last()).expect("a chunk has a batch");
    let newest = headers().fold(TimestampMs(-1), |newest, header| newest.max(header.max_timestamp));
    let record_bytes = batches.len() as u32;
    let mut compressed = Vec::new();
    if codec != Codec::None {
        codec.compress(&batches, &mut compressed);
    }
    let is_smaller = (1..batches.len()).contains(&compressed.len());
    let (codec, mut stored) = if is_smaller { (codec, compressed) } else { (Codec::None, batches) };
    stored.shrink_to_fit();
    let (offsets, crc) = (first.base_offset..last.next_offset(), crc32c::crc32c(&stored));
    let chunk = Chunk { offsets, bytes: 0..stored.len() as u64, newest, record_bytes, codec, crc };
    Encoded { chunk, last_epoch: last.leader_epoch, stored: stored.into() }
}

impl Chunk {
    /// Verifies and decompresses the chunk. Returns `None` if it is corrupt.
    pub(crate) fn decode(&self, stored: Bytes) -> Option<Bytes> {
        if crc32c::crc32c(&stored) != self.crc {
            return None;
        }
        if self.codec == Codec::None {
            return Some(stored);
        }
        let mut batches = Vec::with_capacity(self.record_bytes as usize);
        self.codec.decompress(&stored, self.record_bytes as usize, &mut batches).ok()?;
        Some(batches.into())
    }
}

/// The fields of a name that do not follow from the records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Uploader {
    pub(crate) partition: PartitionId,
    pub(crate) chain: Option<Chain>,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) now: TimestampMs,
    pub(crate) token: u64,
    pub(crate) random: u32,
}

/// Builds an object from consecutive chunks. Returns its name and its parts, of which the footer is the last.
pub(crate) fn assemble(uploader: Uploader, chunks: Vec<Encoded>) -> Option<(ObjectName, Vec<Bytes>)> {
    let mut footer = Vec::new();
    for Encoded { chunk, stored, .. } in &chunks {
        footer.put_i64(chunk.offsets.end.get());
        footer.put_i64(chunk.newest.get());
        footer.put_u32(stored.len() as u32);
        footer.put_u32(chunk.record_bytes);
        footer.put_u32(chunk.crc);
        footer.put_u8(chunk.codec.bits());
    }
    footer.put_slice(&trailer(uploader.partition));
    footer.put_u32(crc32c::crc32c(&footer));
    let (first, last) = chunks.first().zip(chunks.last())?;
    let name = ObjectName {
        partition: uploader.partition,
        chain: uploader.chain,
        offsets: first.chunk.offsets.start..last.chunk.offsets.end,
        last_epoch: last.last_epoch.max(LeaderEpoch(0)),
        leader_epoch: uploader.epoch,
        newest: chunks.iter().map(|encoded| encoded.chunk.newest).max()?,
        uploaded: uploader.now.max(TimestampMs(0)),
        bytes: chunks.iter().map(|encoded| encoded.stored.len() as u64).sum::<u64>() + footer.len() as u64,
        record_bytes: chunks.iter().map(|encoded| u64::from(encoded.chunk.record_bytes)).sum(),
        chunks: chunks.len() as u32,
        token: uploader.token,
        random: uploader.random,
    };
    Some((name, chunks.into_iter().map(|encoded| encoded.stored).chain([footer.into()]).collect()))
}

fn trailer(partition: PartitionId) -> Vec<u8> {
    [&partition.topic.0[..], &partition.index.get().to_be_bytes(), &[VERSION]].concat()
}

/// Decodes the footer of the object `name`. Returns `None` if it is corrupt or belongs to another object.
pub(crate) fn decode_footer(name: &ObjectName, footer: &[u8]) -> Option<Vec<Chunk>> {
    let (checked, crc) = footer.split_last_chunk()?;
    let mut entries = checked.strip_suffix(&trailer(name.partition)[..])?;
    if crc32c::crc32c(checked) != u32::from_be_bytes(*crc) {
        return None;
    }
    let (mut index, mut base, mut position) = (Vec::new(), name.offsets.start, 0);
    while !entries.is_empty() {
        let (end, newest) = (Offset(entries.try_get_i64().ok()?), TimestampMs(entries.try_get_i64().ok()?));
        let next = position + u64::from(entries.try_get_u32().ok()?);
        let (record_bytes, crc) = (entries.try_get_u32().ok()?, entries.try_get_u32().ok()?);
        let codec = Codec::from_bits(entries.try_get_u8().ok()?)?;
        index.push(Chunk { offsets: base..end, bytes: position..next, newest, record_bytes, codec, crc });
        (base, position) = (end, next);
    }
    (base == name.offsets.end && position == name.footer().start).then_some(index)
}

/// Verifies and decompresses a whole object. Returns `None` if it is corrupt.
pub(crate) fn decode(name: &ObjectName, stored: &Bytes) -> Option<Bytes> {
    let footer = stored.get(name.footer().start as usize..name.footer().end as usize)?;
    let chunk =
        |chunk: &Chunk| chunk.decode(stored.slice(chunk.bytes.start as usize..chunk.bytes.end as usize));
    Some(decode_footer(name, footer)?.iter().map(chunk).collect::<Option<Vec<_>>>()?.concat().into())
}

/// Returns the batches of `batches` that have offsets within `offsets`.
pub(crate) fn slice(batches: &Bytes, offsets: Range<Offset>) -> Bytes {
    let (mut from, mut upto) = (0, 0);
    let all = Batches::new(batches).map_while(Result::ok);
    for (header, batch) in all.take_while(|(header, _)| header.base_offset < offsets.end) {
        upto += batch.len();
        if header.next_offset() <= offsets.start {
            from = upto;
        }
    }
    batches.slice(from..upto)
}

#[cfg(test)]
pub(crate) mod tests {
    use ringmain_wire::batch::{BatchBuilder, stamp};

    use super::*;

    pub(crate) const PARTITION: PartitionId = PartitionId::new(TopicId([7; 16]), PartitionIndex(3));

    /// Returns one batch for each offset.
    pub(crate) fn batches(offsets: Range<i64>) -> Vec<u8> {
        let batch = |offset| {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.append(
                TimestampMs(1_000 + offset),
                None,
                Some(b"order for customer 4711, paid by card"),
                &[],
            );
            let mut batch = builder.finish().unwrap().to_vec();
            stamp(&mut batch, Offset(offset), LeaderEpoch(2));
            batch
        };
        offsets.flat_map(batch).collect()
    }

    pub(crate) fn object(offsets: &[Range<i64>], epoch: i32, codec: Codec) -> (ObjectName, Bytes) {
        let (epoch, now) = (LeaderEpoch(epoch), TimestampMs(5_000));
        let uploader = Uploader { partition: PARTITION, chain: None, epoch, now, token: u64::MAX, random: 9 };
        let chunks = offsets.iter().map(|offsets| encode_chunk(batches(offsets.clone()), codec));
        let (name, parts) = assemble(uploader, chunks.collect()).unwrap();
        (name, parts.concat().into())
    }

    fn read(name: &ObjectName, stored: &Bytes) -> Option<Vec<u8>> {
        decode(name, stored).map(Vec::from)
    }

    #[test]
    fn every_codec_returns_the_batches_byte_for_byte() {
        for codec in Codec::ALL {
            let (name, stored) = object(&[10..300, 300..500], 4, codec);
            assert_eq!(read(&name, &stored), Some(batches(10..500)), "{codec:?}");
            assert_eq!(
                (name.offsets.end, name.newest, name.bytes),
                (Offset(500), TimestampMs(1_499), stored.len() as u64)
            );
            assert_eq!(name.bytes * 3 < name.record_bytes, codec != Codec::None, "{codec:?}");
        }
    }

    #[test]
    fn a_flipped_bit_anywhere_is_detected() {
        let (name, stored) = object(&[0..2, 2..3], 4, Codec::None);
        for position in 0..stored.len() {
            let mut damaged = stored.to_vec();
            damaged[position] ^= 1;
            assert_eq!(read(&name, &damaged.into()), None, "byte {position}");
        }
    }

    #[test]
    fn names_round_trip_and_sort_by_their_end() {
        let (plain, _) = object(&[0..1, 1..10], 4, Codec::None);
        let chain = Some(Chain { epoch: LeaderEpoch(4), started: TimestampMs(77) });
        for name in [plain.clone(), ObjectName { chain, newest: TimestampMs(-1), ..plain.clone() }] {
            assert_eq!(ObjectName::parse(&name.key()), Some(name));
        }
        let after = |offset| key_after(&directory(PARTITION, None), Offset(offset));
        assert!(after(9) < plain.key() && plain.key() < after(10));
        assert_eq!(ObjectName::parse(&format!("{}.tmp", plain.key())), None);
    }
}
