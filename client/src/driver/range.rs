//! Reads a range between two times or offsets.

use std::ops::Range;

use ringmain_wire::ids::{Offset, PartitionIndex};

use super::{Consumer, Start};
use crate::error::ClientError;

impl Consumer {
    /// Reads all current partitions of a topic from `range.start` up to, but not including, `range.end`. Returns the offsets by partition.
    ///
    /// Once all partitions of this consumer have reached their end, [`Consumer::records`] ends and [`Consumer::next`] returns
    /// [`ClientError::EndOfRange`]. [`Consumer::seek`] keeps a partition's end; [`Consumer::assign`] clears it.
    ///
    /// A range never waits for new records: it ends no later than the partition's current end, which is before any open transaction. A time
    /// resolves to the offset of the first record that is not older. If timestamps are out of order, the range may therefore include
    /// records outside the times, and records within them may lie after it.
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
    /// Returns an error if the topic does not exist or a request times out. Nothing is assigned in that case.
    pub async fn assign_range(
        &self,
        topic: &str,
        range: Range<Start>,
    ) -> Result<Vec<Range<Offset>>, ClientError> {
        let client = self.client();
        let known = client.refreshed_topic(topic).await?;
        let mut ranges = Vec::with_capacity(known.partitions() as usize);
        for index in (0..known.partitions()).map(PartitionIndex) {
            // Resolve the end first. Otherwise a range that starts in the future would include records stored between the two lookups.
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
