//! The response to a Fetch: sends batches without copying them, interleaved with the encoded parts of the response.

use ringmain_node::data::FetchedPart;
use ringmain_node::data::fetch_session::FetchSession;
use ringmain_node::host::connection::Segment;
use ringmain_shard::reason::Reason;
use ringmain_wal::state::AbortedTransaction as Aborted;
use ringmain_wire::kafka::fetch::{AbortedTransaction, LeaderIdAndEpoch, NodeEndpoint, PartitionData};
use ringmain_wire::kafka::fetch_writer::{EmptyPartition, FetchResponseWriter};
use ringmain_wire::kafka::{ErrorCode, Records};

use super::brokers::Broker;
use super::errors::code_of;
use super::fetch_session::SessionUse;
use super::follower_fetch::ServingReplica;
use super::response_context::{ResponseContext, SavedRequest};
use super::topics::PartitionRejection;

impl ResponseContext {
    /// Encodes the response. `parts` are those of the request's accepted partitions, or those that the `current` session reports.
    pub(super) fn fetched(
        &self,
        parts: Vec<(FetchedPart, Vec<Segment>)>,
        current: Option<&FetchSession>,
    ) -> Vec<Segment> {
        let &SavedRequest::Fetch { ref topics, committed_only, session } = &self.saved else {
            unreachable!("partitions are read for a fetch")
        };
        let begin =
            |topics| FetchResponseWriter::new(self.correlation_id, self.version, session.id(), topics);
        let (mut results, mut servers) = (parts.iter(), topics.servers.iter());
        let mut add_result = |writer: &mut FetchResponseWriter, index, is_unknown_id| {
            let (part, _) = results.next().expect("each accepted partition has a result");
            let server = servers.next().copied().unwrap_or(ServingReplica::Leader);
            writer.partition(&result(index, part, server, is_unknown_id, committed_only));
        };
        let mut writer;
        match (session, current) {
            (SessionUse::Incremental(_), Some(current)) => {
                let by_topic = || current.reported().chunk_by(|one, next| one.topic == next.topic);
                writer = begin(by_topic().count());
                for partitions in by_topic() {
                    let id = partitions[0].topic;
                    let name = current.names.get(&id).map_or("", String::as_str);
                    writer.topic(name, id, partitions.len(), |writer| {
                        for partition in partitions {
                            // A topic that is named by its id has another error code if it turns out not to exist.
                            add_result(writer, partition.index.get().cast_signed(), name.is_empty());
                        }
                    });
                }
            }
            (SessionUse::Implicit, Some(current)) => {
                let (empty, mut listed) =
                    (EmptyPartition::new(self.version, committed_only), current.listed());
                writer = begin(topics.iter().count());
                for topic in topics.iter() {
                    writer.topic(&topic.name, topic.id, topic.partitions.len(), |writer| {
                        for (&index, unchanged) in topic.partitions.iter().zip(&mut listed) {
                            match unchanged {
                                Some(it) => writer.empty_partition(
                                    &empty,
                                    index,
                                    [it.high_watermark.get(), it.stable_end.get(), it.log_start.get()],
                                ),
                                None => add_result(writer, index, topic.is_unknown_id),
                            }
                        }
                    });
                }
            }
            (SessionUse::Full(_), _) => {
                let mut positions = 0..;
                writer = begin(topics.iter().count());
                for topic in topics.iter() {
                    writer.topic(&topic.name, topic.id, topic.partitions.len(), |writer| {
                        for (&index, position) in topic.partitions.iter().zip(&mut positions) {
                            match topics.rejection(position) {
                                Some(rejection) => writer.partition(&rejected(index, rejection)),
                                None => add_result(writer, index, topic.is_unknown_id),
                            }
                        }
                    });
                }
            }
            // The client is gone, so the records are only released.
            (_, None) => return parts.into_iter().flat_map(|(_, records)| records).collect(),
        }
        let endpoint = |broker: &Broker| NodeEndpoint {
            node_id: broker.id,
            host: broker.host.clone(),
            port: broker.port,
            rack: broker.rack.clone(),
        };
        let records = parts.into_iter().map(|(_, records)| records);
        writer.finish(topics.leaders().map(endpoint).collect()).weave(records, Segment::made)
    }
}

fn result(
    partition_index: i32,
    part: &FetchedPart,
    server: ServingReplica,
    is_unknown_id: bool,
    committed_only: bool,
) -> PartitionData<'static> {
    let aborted =
        |it: &Aborted| AbortedTransaction { producer_id: it.producer.get(), first_offset: it.first.get() };
    PartitionData {
        partition_index,
        error_code: match (part.error, server) {
            (Some(reason), _) => fetch_error(is_unknown_id, reason),
            (None, ServingReplica::Follower(offset)) if offset > part.high_watermark => {
                ErrorCode::OffsetNotAvailable
            }
            (None, _) => ErrorCode::None,
        },
        preferred_read_replica: match (part.error, server) {
            (None, ServingReplica::Other(broker)) => broker,
            _ => -1,
        },
        high_watermark: part.high_watermark.get(),
        last_stable_offset: part.stable_end.get(),
        log_start_offset: part.log_start.get(),
        aborted_transactions: committed_only.then(|| part.aborted.iter().map(aborted).collect()),
        records: Records::Apart(u32::try_from(part.bytes).expect("answers are bounded far below 4 GiB")),
        ..Default::default()
    }
}

fn rejected(partition_index: i32, rejection: PartitionRejection) -> PartitionData<'static> {
    let PartitionRejection { code: error_code, leader: (leader_id, leader_epoch) } = rejection;
    let current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
    PartitionData { partition_index, error_code, high_watermark: -1, current_leader, ..Default::default() }
}

fn fetch_error(is_unknown_id: bool, reason: Reason) -> ErrorCode {
    match reason {
        Reason::UnknownTopicOrPartition if is_unknown_id => ErrorCode::UnknownTopicId,
        // After this code consumers stop and report the offset instead of retrying forever.
        Reason::PartitionDamaged => ErrorCode::CorruptMessage,
        // Consumers retry after this code, whereas a request timeout is thrown to the application.
        Reason::TimedOut | Reason::OverBudget => ErrorCode::KafkaStorageError,
        reason => code_of(reason),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consumer_retries_when_a_segment_could_not_be_opened() {
        assert_eq!(fetch_error(false, Reason::OverBudget), ErrorCode::KafkaStorageError);
        assert_eq!(fetch_error(false, Reason::NotLeader), ErrorCode::NotLeaderOrFollower);
    }
}
