//! Tests the check of master keys at startup.

use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec};

use super::*;
use crate::encryption::{Keyring, MasterKeys};

#[test]
fn a_replayed_batch_with_an_unknown_key_is_reported_before_it_is_read() {
    let with_key = |byte: u8| Keyring::new(MasterKeys::new(&[[byte; 32]]), [0; 32]);
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(TimestampMs(1), None, Some(&[7; 20]), &[]);
    let plain = builder.finish().unwrap();
    let (header, batch) = with_key(1).encrypt(&BatchHeader::parse(&plain).unwrap(), &plain).unwrap();
    let mut partition = Partition::new(partition_id(0, 0), LeaderEpoch(0));
    partition.replayed(&header, LeaderEpoch(0), batch.into_owned().into(), 4096, LogPosition::default());
    let mut store = Store::new(store_config(Generation(1), &flush_config()), vec![partition]);
    for (key, is_missing) in [(1, false), (2, true)] {
        set_keyring(&mut store, with_key(key));
        assert_eq!(keyring(&store).has_missed_key(), is_missing);
    }
}
