//! How an idempotent producer numbers its records (KIP-98), and starts again after a refusal (KIP-360).

use std::collections::HashMap;

use ringmain_wire::batch::BatchBuilder;
use ringmain_wire::ids::{ProducerEpoch, ProducerId, ProducerSequence};

use super::Partition;

/// One idempotent producer on one connection.
#[derive(Debug)]
pub(super) struct Numbering {
    producer: ProducerId,
    epoch: ProducerEpoch,
    /// The next one of each partition that was written to in this epoch.
    sequences: HashMap<Partition, ProducerSequence>,
    /// The first request of this epoch, and the one behind the latest.
    requests: (u32, u32),
}

impl Numbering {
    pub(super) fn new((producer, epoch): (ProducerId, ProducerEpoch)) -> Self {
        Self { producer, epoch, sequences: HashMap::new(), requests: (0, 0) }
    }

    /// Numbers the `records` of a batch that leaves in `request`.
    pub(super) fn number(
        &mut self,
        batch: &mut BatchBuilder,
        request: u32,
        partition: Partition,
        records: usize,
    ) {
        let sequence = self.sequences.entry(partition).or_default();
        batch.set_producer(self.producer, self.epoch, *sequence);
        *sequence = sequence.plus(u32::try_from(records).expect("batches are bounded"));
        self.requests.1 = request.wrapping_add(1);
    }

    /// What was refused leaves a gap behind which a broker takes nothing more of this epoch: the next one begins.
    pub(super) fn handle_refused(&mut self, request: u32) {
        let (first, next) = self.requests;
        let is_of_this_epoch = request.wrapping_sub(first) < next.wrapping_sub(first);
        if let (true, Some(epoch)) = (is_of_this_epoch, self.epoch.0.checked_add(1)) {
            self.epoch = ProducerEpoch(epoch);
            self.sequences.clear();
            self.requests.0 = next;
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::batch::{BatchHeader, Codec};
    use ringmain_wire::ids::TimestampMs;

    use super::*;

    #[test]
    fn a_refusal_begins_an_epoch_and_what_it_took_along_does_not() {
        let mut numbering = Numbering::new((ProducerId(7), ProducerEpoch(0)));
        let number = |numbering: &mut Numbering, request| {
            let mut batch = BatchBuilder::with_capacity(Codec::None, 100);
            numbering.number(&mut batch, request, Partition { topic: 0, index: 0 }, 1);
            batch.append(TimestampMs(0), None, Some(b"v"), &[]);
            let header = BatchHeader::parse(&batch.finish().unwrap()).unwrap();
            (header.producer_epoch.0, header.base_sequence.0)
        };
        let first: Vec<_> = (0..3).map(|request| number(&mut numbering, request)).collect();
        assert_eq!(first, [(0, 0), (0, 1), (0, 2)]);
        // The second is refused for itself, the third for the gap.
        numbering.handle_refused(1);
        numbering.handle_refused(2);
        assert_eq!([number(&mut numbering, 3), number(&mut numbering, 4)], [(1, 0), (1, 1)]);
        numbering.handle_refused(3);
        assert_eq!(number(&mut numbering, 5), (2, 0));
    }
}
