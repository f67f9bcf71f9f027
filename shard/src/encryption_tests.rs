//! Tests the encryption of batches, and how partitions treat encrypted ones.

use bytes::Bytes;
use ringmain_wire::batch::{
    BatchBuilder, Codec, HEADER_BYTES, ProduceLimits, RecordReader, check, check_produced, retain, stamp,
    stamp_append_time,
};
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{LeaderEpoch, Offset, TimestampMs};

use crate::encryption::*;
use crate::partition::with_records;

const SECRET: &[u8] = b"4111 1111 1111 1111";

fn keyring(masters: &[u8], start: u8) -> Keyring {
    Keyring::new(MasterKeys::new(&masters.iter().map(|&byte| [byte; 32]).collect::<Vec<_>>()), [start; 32])
}

fn plain(codec: Codec) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec);
    (0..3).for_each(|time| builder.append(TimestampMs(time), Some(SECRET), Some(SECRET), &[]));
    builder.finish().unwrap().to_vec()
}

fn encrypted(keyring: &Keyring, batch: &[u8]) -> Vec<u8> {
    let (header, batch) = keyring.encrypt(&check(batch).unwrap(), batch).unwrap();
    assert_eq!(check(&batch), Ok(header));
    batch.into_owned()
}

#[test]
fn another_node_gets_the_producers_bytes_back_after_the_batch_is_stamped() {
    for codec in Codec::ALL {
        let (mut plain, writer) = (plain(codec), keyring(&[1], 1));
        let mut stored = encrypted(&writer, &plain);
        assert!(!stored.windows(SECRET.len()).any(|window| window == SECRET));
        assert!(
            check_produced(&stored, ProduceLimits { batch_bytes_max: u32::MAX }).is_err(),
            "no producer can send one"
        );
        for batch in [&mut plain, &mut stored] {
            stamp(batch, Offset(70), LeaderEpoch(3));
            stamp_append_time(batch, TimestampMs(9));
        }
        let mixed = [&stored[..], &plain, &stored].concat();
        assert_eq!(keyring(&[2, 1], 2).decrypt(&mixed).unwrap(), plain.repeat(3));
    }
}

#[test]
fn a_missing_key_is_not_mistaken_for_damage() {
    let plain = plain(Codec::None);
    let stored = encrypted(&keyring(&[2, 1], 1), &plain);
    for other in [keyring(&[1], 1), Keyring::default()] {
        assert!(!other.has_missed_key());
        assert_eq!(encrypted(&other, &stored), stored, "a restore keeps the ciphertext");
        assert!(other.has_missed_key());
        assert_eq!(other.decrypt(&stored), Err(KeyError::Missing));
    }
    assert_eq!(Keyring::default().encrypt(&check(&plain).unwrap(), &plain).err(), Some(KeyError::Missing));
}

#[test]
fn no_altered_byte_after_the_header_is_accepted() {
    let keyring = keyring(&[1], 1);
    let stored = encrypted(&keyring, &plain(Codec::None));
    for position in HEADER_BYTES..stored.len() {
        let mut altered = stored.clone();
        altered[position] ^= 1;
        assert!(keyring.decrypt(&altered).is_err(), "byte {position}");
    }
}

#[test]
fn no_nonce_is_used_twice_with_a_key() {
    let (plain, first) = (plain(Codec::None), keyring(&[1], 1));
    let writers = [first.clone(), first.clone(), first, keyring(&[1], 2), keyring(&[2], 1)];
    let keystreams: SortedSet<_> =
        writers.iter().map(|writer| encrypted(writer, &plain)[HEADER_BYTES..][..16].to_vec()).collect();
    assert_eq!(keystreams.len(), writers.len());
}

#[test]
fn a_compacted_batch_is_hidden_from_readers_past_its_last_record() {
    let (plain, mut compacted) = (plain(Codec::Zstd), Vec::new());
    retain(&RecordReader::new(&plain, 1 << 20).unwrap(), &[false, true, false], None, &mut compacted)
        .unwrap();
    let stored = Bytes::from(encrypted(&keyring(&[1], 1), &compacted));
    assert_eq!([1, 2].map(|offset| with_records(stored.clone(), Offset(offset)).0.len()), [stored.len(), 0]);
}
