//! Reading from one time or offset to another.

use std::ops::Range;

use ringmain_wire::ids::{Offset, PartitionIndex};

use super::{Consumer, Start};
use crate::error::ClientError;

impl Consumer {
    /// Reads all partitions that a topic has now from `range.start` on, up to `range.end` and without the record there. Returns the
    /// offsets by partition.
    ///
    /// When all that this consumer reads has come to its end, [`Consumer::records`] ends, and [`Consumer::next`] gives
    /// [`ClientError::EndOfRange`]. [`Consumer::seek`] keeps the end of a partition, [`Consumer::assign`] takes it away.
    ///
    /// A range never waits for new records: it ends where the partition ends now at the latest, which is before an open transaction.
    /// A time stands for the offset of the first record that is not older. So where timestamps are out of order, records outside the
    /// times may be in the range, and records within them behind it.
    ///
    /// ```no_run
    /// # use ringmain_client::*;
    /// # async fn report(consumer: Consumer, midnight: TimestampMs, noon: TimestampMs) -> Result<(), ClientError> {
    /// consumer.assign_range("orders", Start::Time(midnight)..Start::Time(noon)).await?;
    /// let mut orders = consumer.records();
    /// while let Some(order) = orders.next().await.transpose()? {
    ///     println!("{:?}", order.value);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// When the topic does not exist, or no answer comes in time; nothing has been assigned then.
    pub async fn assign_range(
        &self,
        topic: &str,
        range: Range<Start>,
    ) -> Result<Vec<Range<Offset>>, ClientError> {
        let client = self.client();
        let known = client.refreshed_topic(topic).await?;
        let mut ranges = Vec::with_capacity(known.partitions() as usize);
        for index in (0..known.partitions()).map(PartitionIndex) {
            // The end first: what is stored between the two answers would else be in a range that begins in the future.
            let end = match range.end {
                Start::Offset(end) => end.min(client.offset_of(topic, index, Start::End).await?),
                end => client.offset_of(topic, index, end).await?,
            };
            let start = client.offset_of(topic, index, range.start).await?;
            ranges.push(start..end.max(start));
        }
        client.shared().command(|state, _| {
            for (index, range) in (0..).map(PartitionIndex).zip(&ranges) {
                state.core.assign(self.key(), &known, index, range.start)?;
                state.core.end_at(self.key(), known.partition(index)?, range.end);
            }
            state.core.unfollow(self.key(), known.id);
            Ok(ranges)
        })
    }
}
