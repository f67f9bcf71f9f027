//! Tests of a partition that retains all records and has very many aborted transactions.

use ringmain_wire::batch::{BatchBuilder, BatchHeader, Codec, CoordinatorPosition, Marker};
use ringmain_wire::ids::{ProducerEpoch, ProducerId, ProducerSequence};

use super::*;
use crate::partition::Isolation;
use crate::partition::producers::NewProducerPolicy;

#[test]
fn aborted_records_are_removed_before_their_list_gets_long() {
    const TRANSACTIONS: i64 = 3_000;
    let (mut node, id) = (Node::new(flush_config(), 35), partition_id(0, 0));
    node.store.create(id);
    node.store.set_limits(id, PartitionLimits::default());
    node.rest(1);
    let (producer, epoch, coordinator_epoch) = (ProducerId(1), ProducerEpoch(0), LeaderEpoch(0));
    let mut most = 0;
    for number in 0..TRANSACTIONS {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(producer, epoch, ProducerSequence(number as i32));
        builder.set_transactional();
        builder.append(node.now().wall, Some(b"one key"), Some(b"value"), &[]);
        let records = builder.finish().unwrap();
        let (commits, decided_at) = (number % 3 == 0, Some(Offset(2 * number + 1)));
        let first = (!commits).then_some(Offset(2 * number));
        let marker =
            Marker { producer, epoch, commits, coordinator_epoch, decided_at, first }.encode(node.now().wall);
        let enrolled = Some(CoordinatorPosition { epoch: coordinator_epoch, offset: Offset(2 * number) });
        let terms = Terms { until: Until::Committed, newcomers: NewProducerPolicy::AtZero, enrolled };
        for batch in [records, marker] {
            let header = BatchHeader::parse(&batch).unwrap();
            assert_eq!(
                node.store.produce_with_terms(terms, id, (&header, &batch), None, None),
                ProduceOutcome::Waiting
            );
        }
        if number % 20 == 19 {
            node.pass(1);
            node.rest(1);
        }
        most = most.max(node.store.partition(id).unwrap().transactions().aborted_count());
    }
    assert!(most <= 2 * node.store.purge_threshold(), "{most}");
    let mut pieces = node.read(id);
    node.store.partition(id).unwrap().isolate(Isolation::Committed, &mut pieces);
    let bytes = pieces.concat();
    let shown = Batches::new(&bytes).map(|batch| batch.unwrap().0).filter(|header| header.records > 0);
    assert!(shown.map(|header| header.base_offset.get()).eq((0..2 * TRANSACTIONS).step_by(6)));
    assert_eq!(node.faults, []);
}
