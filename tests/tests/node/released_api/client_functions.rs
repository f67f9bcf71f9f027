//! The released functions and constants of `ringmain-client` and `ringmain-testing`.

use super::*;

items! {
    fn blocking::Client::subscribe(&blocking::Client, &str, &[&str], client::GroupConfig) -> Result<blocking::GroupConsumer,
        client::ClientError>;
    fn blocking::Client::layout(&blocking::Client, bool) -> Result<protocol::LayoutResponse, client::ClientError>;
    fn blocking::Client::hot_partitions(&blocking::Client, protocol::HotRequest) -> Result<protocol::HotResponse, client::ClientError>;
    fn blocking::Client::reassign(&blocking::Client, protocol::ReassignRequest) -> Result<(), client::ClientError>;
    fn blocking::Client::decommission(&blocking::Client, protocol::DecommissionRequest) -> Result<(), client::ClientError>;
    fn blocking::Client::recover(&blocking::Client, Option<[u8; 16]>) -> Result<protocol::RecoverResponse, client::ClientError>;
    fn blocking::Client::queue_worker(&blocking::Client, &str, &[&str], client::QueueConfig) -> Result<blocking::QueueWorker,
        client::ClientError>;
    fn blocking::Client::receive_jobs(&blocking::Client, &str, &str, &[&str], u32, Duration) -> Result<client::ReceivedJobs,
        client::ClientError>;
    fn blocking::Client::acknowledge_jobs(&blocking::Client, &str, &str, &[(client::PartitionId, client::Offset,
        client::AcknowledgeType)]) -> Vec<Result<(), client::ClientError>>;
    fn blocking::Client::describe_queue(&blocking::Client, &str) -> Result<client::QueueDescription, client::ClientError>;
    fn blocking::Client::alter_queue_offsets(&blocking::Client, &str, Vec<(client::PartitionId, client::Offset)>) -> Result<(),
        client::ClientError>;
    fn blocking::Client::delete_queue_offsets(&blocking::Client, &str, Vec<client::TopicId>) -> Result<(), client::ClientError>;
    fn blocking::Client::group_lag(&blocking::Client, &str) -> Result<Vec<client::PartitionLag>, client::ClientError>;
    fn blocking::Client::tier_status(&blocking::Client) -> Result<Vec<client::NodeTier>, client::ClientError>;
    fn blocking::Client::claim_tier(&blocking::Client) -> Result<Vec<client::NodeTier>, client::ClientError>;
    fn blocking::Client::describe_topic_tier(&blocking::Client, &str) -> Result<Vec<client::PartitionTier>, client::ClientError>;
    fn blocking::Client::list_backups(&blocking::Client) -> Result<Vec<client::TimestampMs>, client::ClientError>;
    fn blocking::Client::back_up(&blocking::Client) -> Result<client::BackupReport, client::ClientError>;
    fn blocking::Client::verify_backup(&blocking::Client, Option<client::TimestampMs>, bool) -> Result<client::BackupReport,
        client::ClientError>;
    fn blocking::Client::restore_topic(&blocking::Client, &str, &str, Option<client::TimestampMs>) -> Result<client::BackupReport,
        client::ClientError>;
    fn blocking::Client::transactional_producer(&blocking::Client, &str, Duration, client::ProducerConfig) ->
        Result<blocking::TransactionalProducer, client::ClientError>;
    fn blocking::Client::list_transactions(&blocking::Client, bool) -> Result<Vec<client::TransactionDescription>, client::ClientError>;
    fn blocking::Client::describe_transaction(&blocking::Client, &str) -> Result<client::TransactionDescription, client::ClientError>;
    fn blocking::Client::abort_transaction(&blocking::Client, &str) -> Result<(), client::ClientError>;
    fn blocking::Client::list_deleted_topics(&blocking::Client) -> Result<Vec<protocol::DeletedTopic>, client::ClientError>;
    fn blocking::Client::undelete_topic(&blocking::Client, client::TopicId, &str) -> Result<client::TopicDescription,
        client::ClientError>;
    fn blocking::Client::purge_topic(&blocking::Client, client::TopicId) -> Result<(), client::ClientError>;
    fn blocking::Client::connect(&str, client::ClientConfig) -> Result<blocking::Client, client::ClientError>;
    fn blocking::Client::connect_with(&str, client::ClientConfig, client::Security) -> Result<blocking::Client, client::ClientError>;
    fn blocking::Client::through_one_node(blocking::Client) -> blocking::Client;
    fn blocking::Client::with_circuit_breaker(blocking::Client, client::CircuitBreaker) -> blocking::Client;
    fn blocking::Client::producer(&blocking::Client, client::ProducerConfig) -> blocking::Producer;
    fn blocking::Client::consumer(&blocking::Client, client::ConsumerConfig) -> blocking::Consumer;
    fn blocking::Client::topic(&blocking::Client, &str) -> Result<Arc<client::Topic>, client::ClientError>;
    fn blocking::Client::offset_of(&blocking::Client, &str, client::PartitionIndex, client::Start) -> Result<client::Offset,
        client::ClientError>;
    fn blocking::Client::known_offset_of(&blocking::Client, &str, client::PartitionIndex, client::Start) -> Result<client::Offset,
        client::ClientError>;
    fn blocking::Client::create_topic(&blocking::Client, client::CreateTopicRequest) -> Result<client::TopicDescription,
        client::ClientError>;
    fn blocking::Client::create_topic_with_replicas(&blocking::Client, client::CreateTopicRequest) -> Result<client::TopicDescription,
        client::ClientError>;
    fn blocking::Client::list_topics(&blocking::Client, bool) -> Result<Vec<client::TopicSummary>, client::ClientError>;
    fn blocking::Client::stats(&blocking::Client) -> Result<protocol::StatsResponse, client::ClientError>;
    fn blocking::Client::describe_cluster(&blocking::Client) -> Result<client::ClusterDescription, client::ClientError>;
    fn blocking::Client::drivers(&blocking::Client) -> Result<Vec<client::NodeDriver>, client::ClientError>;
    fn blocking::Client::describe_replicas(&blocking::Client, &str) -> Result<client::TopicReplicas, client::ClientError>;
    fn blocking::Client::stages(&blocking::Client) -> Result<protocol::StagesResponse, client::ClientError>;
    fn blocking::Client::describe_topic(&blocking::Client, &str) -> Result<client::TopicDescription, client::ClientError>;
    fn blocking::Client::alter_topic(&blocking::Client, client::AlterTopicRequest) -> Result<client::TopicDescription,
        client::ClientError>;
    fn blocking::Client::add_partitions(&blocking::Client, &str, u32) -> Result<client::TopicDescription, client::ClientError>;
    fn blocking::Client::delete_topic(&blocking::Client, &str) -> Result<client::TopicId, client::ClientError>;
    fn blocking::Client::metadata(&blocking::Client, Option<Vec<String>>) -> Result<Vec<client::TopicMetadata>, client::ClientError>;
    fn blocking::Client::metrics(&blocking::Client) -> client::ClientMetrics;
    fn blocking::Client::report_metrics(&blocking::Client, Duration, fn(&client::ClientMetrics));
    fn blocking::Client::list_offset(&blocking::Client, &str, client::PartitionIndex, client::TimestampMs) ->
        Result<client::ListedOffset, client::ClientError>;
    fn blocking::Committer::commit(&blocking::Committer) -> Result<(), client::ClientError>;
    fn blocking::Committer::commit_upto(&blocking::Committer, &[(&str, client::PartitionIndex, client::Offset)]) -> Result<(),
        client::ClientError>;
    fn blocking::Consumer::assign_range(&blocking::Consumer, &str, Range<client::Start>) -> Result<Vec<Range<client::Offset>>,
        client::ClientError>;
    fn blocking::Consumer::lag(&blocking::Consumer) -> Result<Vec<client::PartitionLag>, client::ClientError>;
    fn blocking::Consumer::assign(&blocking::Consumer, &str, client::PartitionIndex, client::Start) -> Result<client::Offset,
        client::ClientError>;
    fn blocking::Consumer::assign_all(&blocking::Consumer, &str, &[(client::PartitionIndex, client::Start)]) ->
        Result<Vec<client::Offset>, client::ClientError>;
    fn blocking::Consumer::assign_topic(&blocking::Consumer, &str, client::Start) -> Result<Vec<client::Offset>, client::ClientError>;
    fn blocking::Consumer::follow(&blocking::Consumer, &client::Topic);
    fn blocking::Consumer::seek(&blocking::Consumer, &str, client::PartitionIndex, client::Start) -> Result<client::Offset,
        client::ClientError>;
    fn blocking::Consumer::unassign(&blocking::Consumer, &str, client::PartitionIndex);
    fn blocking::Consumer::pause(&blocking::Consumer, &str, client::PartitionIndex);
    fn blocking::Consumer::resume(&blocking::Consumer, &str, client::PartitionIndex);
    fn blocking::Consumer::position(&blocking::Consumer, &str, client::PartitionIndex) -> Option<client::Position>;
    fn blocking::Consumer::next(&blocking::Consumer) -> Result<client::Fetched, client::ClientError>;
    fn blocking::Consumer::try_next(&blocking::Consumer) -> Option<Result<client::Fetched, client::ClientError>>;
    fn blocking::Consumer::records(&blocking::Consumer) -> blocking::Records;
    fn blocking::DeadLetters::new(blocking::Producer, &str, &str) -> blocking::DeadLetters;
    fn blocking::DeadLetters::send(&blocking::DeadLetters, &client::Record, String) -> Result<client::Delivered, client::ClientError>;
    fn blocking::GroupConsumer::next(&mut blocking::GroupConsumer) -> Result<client::Fetched, client::ClientError>;
    fn blocking::GroupConsumer::next_record(&mut blocking::GroupConsumer) -> Result<client::Record, client::ClientError>;
    fn blocking::GroupConsumer::next_chunk(&mut blocking::GroupConsumer, usize, Duration) -> Result<client::Chunk, client::ClientError>;
    fn blocking::GroupConsumer::committer(&blocking::GroupConsumer) -> blocking::Committer;
    fn blocking::GroupConsumer::pause(&mut blocking::GroupConsumer, &str, client::PartitionIndex);
    fn blocking::GroupConsumer::resume(&mut blocking::GroupConsumer, &str, client::PartitionIndex);
    fn blocking::GroupConsumer::paused(&blocking::GroupConsumer) -> Vec<(Arc<str>, client::PartitionIndex)>;
    fn blocking::GroupConsumer::commit(&blocking::GroupConsumer) -> Result<(), client::ClientError>;
    fn blocking::GroupConsumer::commit_upto(&blocking::GroupConsumer, &str, client::PartitionIndex, client::Offset) -> Result<(),
        client::ClientError>;
    fn blocking::GroupConsumer::seek(&mut blocking::GroupConsumer, &str, client::PartitionIndex, client::Start) ->
        Result<client::Offset, client::ClientError>;
    fn blocking::GroupConsumer::assignment(&blocking::GroupConsumer) -> Vec<(Arc<str>, client::PartitionIndex)>;
    fn blocking::GroupConsumer::pending_assignment(&blocking::GroupConsumer) -> Vec<(Arc<str>, client::PartitionIndex)>;
    fn blocking::GroupConsumer::position(&blocking::GroupConsumer, &str, client::PartitionIndex) -> Option<client::Position>;
    fn blocking::GroupConsumer::leave(blocking::GroupConsumer) -> Result<(), client::ClientError>;
    fn blocking::GroupConsumer::leave_within(blocking::GroupConsumer, Duration) -> Result<(), client::LeaveError>;
    fn blocking::GroupConsumer::abandon(blocking::GroupConsumer) -> Result<(), client::ClientError>;
    fn blocking::GroupConsumer::lag(&blocking::GroupConsumer) -> Result<Vec<client::PartitionLag>, client::ClientError>;
    fn blocking::PendingDelivery::wait(blocking::PendingDelivery) -> Result<client::Delivered, client::ClientError>;
    fn blocking::PendingDelivery::try_take(&mut blocking::PendingDelivery) -> Option<Result<client::Delivered, client::ClientError>>;
    fn blocking::Producer::post(&blocking::Producer, &str, &client::ProduceRecord<'_>) -> Result<(), client::ClientError>;
    fn blocking::Producer::send(&blocking::Producer, &str, &client::ProduceRecord<'_>) -> Result<blocking::PendingDelivery,
        client::ClientError>;
    fn blocking::Producer::flush(&blocking::Producer) -> Result<(), client::ClientError>;
    fn blocking::Producer::close(&blocking::Producer) -> Result<(), client::ClientError>;
    fn blocking::QueueJob::delivery_count(&blocking::QueueJob) -> u16;
    fn blocking::QueueJob::ack(blocking::QueueJob) -> Result<(), client::ClientError>;
    fn blocking::QueueJob::retry(blocking::QueueJob) -> Result<(), client::ClientError>;
    fn blocking::QueueJob::reject(blocking::QueueJob) -> Result<(), client::ClientError>;
    fn blocking::QueueWorker::next(&blocking::QueueWorker) -> Result<blocking::QueueJob, client::ClientError>;
    fn blocking::QueueWorker::next_within(&blocking::QueueWorker, Duration) -> Result<Option<blocking::QueueJob>, client::ClientError>;
    fn blocking::QueueWorker::try_next(&blocking::QueueWorker) -> Option<blocking::QueueJob>;
    fn blocking::QueueWorker::close(blocking::QueueWorker) -> Result<(), client::ClientError>;
    fn blocking::Transaction::send(&mut blocking::Transaction<'_>, &str, &client::ProduceRecord<'_>) -> Result<(), client::ClientError>;
    fn blocking::Transaction::commit_consumed(&mut blocking::Transaction<'_>, &blocking::GroupConsumer) -> Result<(),
        client::ClientError>;
    fn blocking::Transaction::commit_offsets(&mut blocking::Transaction<'_>, &str, Vec<client::GroupOffset>) -> Result<(),
        client::ClientError>;
    fn blocking::Transaction::flush(&mut blocking::Transaction<'_>) -> Result<(), client::ClientError>;
    fn blocking::Transaction::commit(blocking::Transaction<'_>) -> Result<(), client::ClientError>;
    fn blocking::Transaction::abort(blocking::Transaction<'_>) -> Result<(), client::ClientError>;
    fn blocking::TransactionalProducer::id(&blocking::TransactionalProducer) -> &str;
    fn blocking::TransactionalProducer::begin(&mut blocking::TransactionalProducer) -> Result<blocking::Transaction<'_>,
        client::ClientError>;
    fn blocking::TransactionalProducer::resolve(&mut blocking::TransactionalProducer) -> Result<(), client::ClientError>;
    fn client::Chunk::done(client::Chunk);
    fn client::CircuitBreaker::after_failures(client::CircuitBreaker, _) -> client::CircuitBreaker;
    fn client::CircuitBreaker::open_for(client::CircuitBreaker, Duration) -> client::CircuitBreaker;
    async fn client::Client::create_topic(&client::Client, client::CreateTopicRequest) -> Result<client::TopicDescription,
        client::ClientError>;
    async fn client::Client::create_topic_with_replicas(&client::Client, client::CreateTopicRequest) -> Result<client::TopicDescription,
        client::ClientError>;
    async fn client::Client::list_topics(&client::Client, bool) -> Result<Vec<client::TopicSummary>, client::ClientError>;
    async fn client::Client::stats(&client::Client) -> Result<protocol::StatsResponse, client::ClientError>;
    async fn client::Client::stages(&client::Client) -> Result<protocol::StagesResponse, client::ClientError>;
    async fn client::Client::describe_topic(&client::Client, &str) -> Result<client::TopicDescription, client::ClientError>;
    async fn client::Client::alter_topic(&client::Client, client::AlterTopicRequest) -> Result<client::TopicDescription,
        client::ClientError>;
    async fn client::Client::add_partitions(&client::Client, &str, u32) -> Result<client::TopicDescription, client::ClientError>;
    async fn client::Client::delete_topic(&client::Client, &str) -> Result<client::TopicId, client::ClientError>;
    async fn client::Client::metadata(&client::Client, Option<Vec<String>>) -> Result<Vec<client::TopicMetadata>, client::ClientError>;
    async fn client::Client::list_offset(&client::Client, &str, client::PartitionIndex, client::TimestampMs) ->
        Result<client::ListedOffset, client::ClientError>;
    async fn client::Client::ends(&client::Client, &[client::TopicMetadata]) -> Result<BTreeMap<client::PartitionId,
        client::PartitionEnds>, client::ClientError>;
    async fn client::Client::describe_cluster(&client::Client) -> Result<client::ClusterDescription, client::ClientError>;
    async fn client::Client::drivers(&client::Client) -> Result<Vec<client::NodeDriver>, client::ClientError>;
    async fn client::Client::describe_replicas(&client::Client, &str) -> Result<client::TopicReplicas, client::ClientError>;
    async fn client::Client::known_topics(&client::Client) -> Result<Vec<client::TopicMetadata>, client::ClientError>;
    async fn client::Client::other_nodes(&client::Client) -> Result<Vec<(client::NodeId, client::Endpoint)>, client::ClientError>;
    async fn client::Client::topic_sizes(&client::Client) -> Result<Vec<protocol::TopicSize>, client::ClientError>;
    async fn client::Client::hot_partitions(&client::Client, protocol::HotRequest) -> Result<protocol::HotResponse,
        client::ClientError>;
    fn client::Client::consumer(&client::Client, client::ConsumerConfig) -> client::Consumer;
    async fn client::Client::topic(&client::Client, &str) -> Result<Arc<client::Topic>, client::ClientError>;
    async fn client::Client::refreshed_topic(&client::Client, &str) -> Result<Arc<client::Topic>, client::ClientError>;
    async fn client::Client::offset_of(&client::Client, &str, client::PartitionIndex, client::Start) -> Result<client::Offset,
        client::ClientError>;
    async fn client::Client::known_offset_of(&client::Client, &str, client::PartitionIndex, client::Start) -> Result<client::Offset,
        client::ClientError>;
    async fn client::Client::list_groups(&client::Client, &str) -> Result<Vec<client::GroupListing>, client::ClientError>;
    async fn client::Client::describe_group(&client::Client, &str) -> Result<client::DescribeGroupResponse, client::ClientError>;
    async fn client::Client::delete_group(&client::Client, &str) -> Result<(), client::ClientError>;
    async fn client::Client::committed_offsets(&client::Client, &str) -> Result<Vec<client::GroupOffset>, client::ClientError>;
    async fn client::Client::committed_offsets_of(&client::Client, &str, Vec<client::GroupPartition>) ->
        Result<Vec<client::GroupOffset>, client::ClientError>;
    async fn client::Client::commit_offsets(&client::Client, &str, Vec<client::GroupOffset>) -> Result<(), client::ClientError>;
    async fn client::Client::delete_offsets(&client::Client, &str, Vec<client::GroupPartition>) -> Result<(), client::ClientError>;
    async fn client::Client::subscribe(&client::Client, &str, &[&str], client::GroupConfig) -> Result<client::GroupConsumer,
        client::ClientError>;
    async fn client::Client::group_lag(&client::Client, &str) -> Result<Vec<client::PartitionLag>, client::ClientError>;
    async fn client::Client::layout(&client::Client, bool) -> Result<protocol::LayoutResponse, client::ClientError>;
    async fn client::Client::reassign(&client::Client, protocol::ReassignRequest) -> Result<(), client::ClientError>;
    async fn client::Client::decommission(&client::Client, protocol::DecommissionRequest) -> Result<(), client::ClientError>;
    async fn client::Client::recover(&client::Client, Option<[u8; 16]>) -> Result<protocol::RecoverResponse, client::ClientError>;
    fn client::Client::metrics(&client::Client) -> client::ClientMetrics;
    fn client::Client::report_metrics(&client::Client, Duration, fn(&client::ClientMetrics));
    async fn client::Client::alter_acls(&client::Client, protocol::AlterAclsRequest) -> Result<(), client::ClientError>;
    async fn client::Client::list_acls(&client::Client) -> Result<protocol::AclsResponse, client::ClientError>;
    fn client::Client::producer(&client::Client, client::ProducerConfig) -> client::Producer;
    fn client::Client::resume_producer(&client::Client, client::ProducerConfig, client::ProducerIdentity) -> client::Producer;
    async fn client::Client::queue_worker(&client::Client, &str, &[&str], client::QueueConfig) -> Result<client::QueueWorker,
        client::ClientError>;
    async fn client::Client::receive_jobs(&client::Client, &str, &str, &[&str], u32, Duration) -> Result<client::ReceivedJobs,
        client::ClientError>;
    async fn client::Client::acknowledge_jobs(&client::Client, &str, &str, &[(client::PartitionId, client::Offset,
        client::AcknowledgeType)]) -> Vec<Result<(), client::ClientError>>;
    async fn client::Client::describe_queue(&client::Client, &str) -> Result<client::QueueDescription, client::ClientError>;
    async fn client::Client::alter_queue_offsets(&client::Client, &str, Vec<(client::PartitionId, client::Offset)>) -> Result<(),
        client::ClientError>;
    async fn client::Client::delete_queue_offsets(&client::Client, &str, Vec<client::TopicId>) -> Result<(), client::ClientError>;
    async fn client::Client::alter_quota(&client::Client, protocol::QuotaEntry) -> Result<(), client::ClientError>;
    async fn client::Client::list_quotas(&client::Client) -> Result<protocol::QuotasResponse, client::ClientError>;
    async fn client::Client::tier_status(&client::Client) -> Result<Vec<client::NodeTier>, client::ClientError>;
    async fn client::Client::claim_tier(&client::Client) -> Result<Vec<client::NodeTier>, client::ClientError>;
    async fn client::Client::describe_topic_tier(&client::Client, &str) -> Result<Vec<client::PartitionTier>, client::ClientError>;
    async fn client::Client::list_backups(&client::Client) -> Result<Vec<client::TimestampMs>, client::ClientError>;
    async fn client::Client::back_up(&client::Client) -> Result<client::BackupReport, client::ClientError>;
    async fn client::Client::verify_backup(&client::Client, Option<client::TimestampMs>, bool) -> Result<client::BackupReport,
        client::ClientError>;
    async fn client::Client::restore_topic(&client::Client, &str, &str, Option<client::TimestampMs>) -> Result<client::BackupReport,
        client::ClientError>;
    async fn client::Client::list_transactions(&client::Client, bool) -> Result<Vec<client::TransactionDescription>,
        client::ClientError>;
    async fn client::Client::describe_transaction(&client::Client, &str) -> Result<client::TransactionDescription, client::ClientError>;
    async fn client::Client::abort_transaction(&client::Client, &str) -> Result<(), client::ClientError>;
    async fn client::Client::transactional_producer(&client::Client, &str, Duration, client::ProducerConfig) ->
        Result<client::TransactionalProducer, client::ClientError>;
    async fn client::Client::list_deleted_topics(&client::Client) -> Result<Vec<protocol::DeletedTopic>, client::ClientError>;
    async fn client::Client::undelete_topic(&client::Client, client::TopicId, &str) -> Result<client::TopicDescription,
        client::ClientError>;
    async fn client::Client::purge_topic(&client::Client, client::TopicId) -> Result<(), client::ClientError>;
    async fn client::Client::alter_user(&client::Client, protocol::AlterUserRequest) -> Result<(), client::ClientError>;
    async fn client::Client::list_users(&client::Client) -> Result<Vec<protocol::UserDescription>, client::ClientError>;
    async fn client::Client::connect(&str, client::ClientConfig) -> Result<client::Client, client::ClientError>;
    async fn client::Client::connect_with(&str, client::ClientConfig, client::Security) -> Result<client::Client, client::ClientError>;
    fn client::Client::through_one_node(client::Client) -> client::Client;
    fn client::Client::with_circuit_breaker(client::Client, client::CircuitBreaker) -> client::Client;
    fn client::Client::with_group_patience(client::Client, Duration) -> client::Client;
    async fn client::Client::ask(&client::Client, client_core::Request, Duration) -> Result<client_core::Answer, client::ClientError>;
    fn client::ClientError::fault(&client::ClientError) -> client::Fault;
    fn client::ClientError::code(&client::ClientError) -> client::ErrorCode;
    fn client::ClientError::is_partition_lost(&client::ClientError) -> bool;
    fn client::ClientError::is_not_permitted(&client::ClientError) -> bool;
    fn client::ClientError::may_have_happened(&client::ClientError) -> bool;
    fn client::ClientError::progress(&client::ClientError) -> client::Progress;
    fn client::ClientMetrics::list(&client::ClientMetrics) -> Vec<client::Metric>;
    fn client::ClientMetrics::named_since(&client::ClientMetrics, &client::ClientMetrics, Duration) -> Vec<(&str, f64)>;
    const client::Codec::ALL: [client::Codec; 5];
    fn client::Codec::from_bits(u8) -> Option<client::Codec>;
    fn client::Codec::bits(client::Codec) -> u8;
    fn client::Codec::name(client::Codec) -> &str;
    fn client::Codec::compress(client::Codec, &[u8], &mut Vec<u8>);
    fn client::Codec::decompress(client::Codec, &[u8], usize, &mut Vec<u8>) -> Result<(), client::BatchError>;
    async fn client::Committer::commit(&client::Committer) -> Result<(), client::ClientError>;
    async fn client::Committer::commit_upto(&client::Committer, &[(&str, client::PartitionIndex, client::Offset)]) -> Result<(),
        client::ClientError>;
    async fn client::Consumer::assign(&client::Consumer, &str, client::PartitionIndex, client::Start) -> Result<client::Offset,
        client::ClientError>;
    async fn client::Consumer::assign_all(&client::Consumer, &str, &[(client::PartitionIndex, client::Start)]) ->
        Result<Vec<client::Offset>, client::ClientError>;
    async fn client::Consumer::assign_topic(&client::Consumer, &str, client::Start) -> Result<Vec<client::Offset>, client::ClientError>;
    fn client::Consumer::follow(&client::Consumer, &client::Topic);
    async fn client::Consumer::seek(&client::Consumer, &str, client::PartitionIndex, client::Start) -> Result<client::Offset,
        client::ClientError>;
    fn client::Consumer::unassign(&client::Consumer, &str, client::PartitionIndex);
    fn client::Consumer::pause(&client::Consumer, &str, client::PartitionIndex);
    fn client::Consumer::resume(&client::Consumer, &str, client::PartitionIndex);
    fn client::Consumer::position(&client::Consumer, &str, client::PartitionIndex) -> Option<client::Position>;
    async fn client::Consumer::next(&client::Consumer) -> Result<client::Fetched, client::ClientError>;
    fn client::Consumer::try_next(&client::Consumer) -> Option<Result<client::Fetched, client::ClientError>>;
    async fn client::Consumer::lag(&client::Consumer) -> Result<Vec<client::PartitionLag>, client::ClientError>;
    async fn client::Consumer::assign_range(&client::Consumer, &str, Range<client::Start>) -> Result<Vec<Range<client::Offset>>,
        client::ClientError>;
    fn client::Consumer::records(&client::Consumer) -> client::Records;
    fn client::CreateTopicRequest::new(String, u32) -> client::CreateTopicRequest;
    fn client::DeadLetters::new(client::Producer, &str, &str) -> client::DeadLetters;
    fn client::DeadLetters::send(&client::DeadLetters, &client::Record, String) -> _;
    fn client::Endpoint::parse(&str, u16) -> Result<client::Endpoint, client::ClientError>;
    const client::ErrorCode::ALL: &[client::ErrorCode];
    fn client::ErrorCode::number(client::ErrorCode) -> u16;
    fn client::ErrorCode::from_number(u16) -> Option<client::ErrorCode>;
    fn client::ErrorCode::blame(client::ErrorCode) -> protocol::Blame;
    fn client::ErrorCode::name(client::ErrorCode) -> &str;
    fn client::FrameError::code(&client::FrameError) -> client::ErrorCode;
    fn client::GroupConfig::start(client::GroupConfig, client::Start) -> client::GroupConfig;
    fn client::GroupConfig::commit_every(client::GroupConfig, Duration) -> client::GroupConfig;
    fn client::GroupConfig::commit_by_hand(client::GroupConfig) -> client::GroupConfig;
    fn client::GroupConfig::instance(client::GroupConfig, String) -> client::GroupConfig;
    fn client::GroupConfig::session_timeout(client::GroupConfig, Duration) -> client::GroupConfig;
    fn client::GroupConfig::rebalance_timeout(client::GroupConfig, Duration) -> client::GroupConfig;
    fn client::GroupConfig::rebalance_eagerly(client::GroupConfig) -> client::GroupConfig;
    fn client::GroupConfig::client_name(client::GroupConfig, String) -> client::GroupConfig;
    fn client::GroupConfig::consumer(client::GroupConfig, client::ConsumerConfig) -> client::GroupConfig;
    fn client::GroupConfig::on_rebalance(client::GroupConfig, fn(&mut client::Rebalance)) -> client::GroupConfig;
    fn client::GroupConsumer::committer(&client::GroupConsumer) -> client::Committer;
    async fn client::GroupConsumer::next_chunk(&mut client::GroupConsumer, usize, Duration) -> Result<client::Chunk,
        client::ClientError>;
    fn client::GroupConsumer::jobs(&mut client::GroupConsumer) -> client::Jobs<'_>;
    async fn client::GroupConsumer::leave_within(client::GroupConsumer, Duration) -> Result<(), client::LeaveError>;
    async fn client::GroupConsumer::leave(client::GroupConsumer) -> Result<(), client::ClientError>;
    async fn client::GroupConsumer::abandon(client::GroupConsumer) -> Result<(), client::ClientError>;
    async fn client::GroupConsumer::next(&mut client::GroupConsumer) -> Result<client::Fetched, client::ClientError>;
    async fn client::GroupConsumer::next_record(&mut client::GroupConsumer) -> Result<client::Record, client::ClientError>;
    async fn client::GroupConsumer::commit(&client::GroupConsumer) -> Result<(), client::ClientError>;
    async fn client::GroupConsumer::commit_upto(&client::GroupConsumer, &str, client::PartitionIndex, client::Offset) -> Result<(),
        client::ClientError>;
    async fn client::GroupConsumer::seek(&mut client::GroupConsumer, &str, client::PartitionIndex, client::Start) ->
        Result<client::Offset, client::ClientError>;
    fn client::GroupConsumer::pause(&mut client::GroupConsumer, &str, client::PartitionIndex);
    fn client::GroupConsumer::resume(&mut client::GroupConsumer, &str, client::PartitionIndex);
    fn client::GroupConsumer::paused(&client::GroupConsumer) -> Vec<(Arc<str>, client::PartitionIndex)>;
    fn client::GroupConsumer::assignment(&client::GroupConsumer) -> Vec<(Arc<str>, client::PartitionIndex)>;
    fn client::GroupConsumer::pending_assignment(&client::GroupConsumer) -> Vec<(Arc<str>, client::PartitionIndex)>;
    fn client::GroupConsumer::position(&client::GroupConsumer, &str, client::PartitionIndex) -> Option<client::Position>;
    async fn client::GroupConsumer::lag(&client::GroupConsumer) -> Result<Vec<client::PartitionLag>, client::ClientError>;
    const client::GroupErrorCode::ALL: &[client::GroupErrorCode];
    fn client::GroupErrorCode::name(client::GroupErrorCode) -> &str;
    fn client::GroupErrorCode::meaning(client::GroupErrorCode) -> &str;
    fn client::GroupErrorCode::number(client::GroupErrorCode) -> u16;
    fn client::GroupErrorCode::from_number(u16) -> Option<client::GroupErrorCode>;
    fn client::Job::done(client::Job);
    fn client::Job::is_lost(&client::Job) -> bool;
    async fn client::Jobs::next(&mut client::Jobs<'_>) -> Option<Result<client::Job, client::ClientError>>;
    fn client::Latencies::count(&client::Latencies) -> u64;
    fn client::Latencies::sum(&client::Latencies) -> Duration;
    fn client::Latencies::buckets(&client::Latencies) -> _;
    fn client::Latencies::quantile(&client::Latencies, f64) -> Option<Duration>;
    fn client::Latencies::since(&client::Latencies, &client::Latencies) -> client::Latencies;
    fn client::LeaderEpoch::get(client::LeaderEpoch) -> i32;
    fn client::ListedOffset::stored_end(&client::ListedOffset) -> client::Offset;
    fn client::Login::new(Arc<str>, Arc<str>) -> client::Login;
    fn client::Login::with_tokens(fn() -> String) -> client::Login;
    fn client::MetricValue::kind(&client::MetricValue) -> &str;
    fn client::NodeId::get(client::NodeId) -> u32;
    fn client::Offset::get(client::Offset) -> i64;
    const client::Offset::ZERO: client::Offset;
    fn client::Offset::plus(client::Offset, u32) -> client::Offset;
    fn client::PartitionEnds::new(client::Offset, client::Offset) -> client::PartitionEnds;
    const client::PartitionId::METADATA: client::PartitionId;
    fn client::PartitionId::new(client::TopicId, client::PartitionIndex) -> client::PartitionId;
    fn client::PartitionIndex::get(client::PartitionIndex) -> u32;
    fn client::PartitionLag::records(&client::PartitionLag) -> Option<u64>;
    fn client::PendingDelivery::try_take(&mut client::PendingDelivery) -> Option<Result<client::Delivered, client::ClientError>>;
    fn client::Position::lag(&client::Position) -> Option<u64>;
    fn client::ProduceRecord::new(&&[u8]) -> client::ProduceRecord<'_>;
    fn client::ProduceRecord::tombstone(&&[u8]) -> client::ProduceRecord<'_>;
    fn client::ProduceRecord::key(client::ProduceRecord<'_>, &&[u8]) -> client::ProduceRecord<'_>;
    fn client::ProduceRecord::partition(client::ProduceRecord<'_>, client::PartitionIndex) -> client::ProduceRecord<'_>;
    fn client::ProduceRecord::timestamp(client::ProduceRecord<'_>, client::TimestampMs) -> client::ProduceRecord<'_>;
    fn client::ProduceRecord::headers(client::ProduceRecord<'_>, &[(&[u8], Option<&[u8]>)]) -> client::ProduceRecord<'_>;
    async fn client::Producer::identity(&client::Producer) -> Result<client::ProducerIdentity, client::ClientError>;
    async fn client::Producer::post(&client::Producer, &str, &client::ProduceRecord<'_>) -> Result<(), client::ClientError>;
    async fn client::Producer::send(&client::Producer, &str, &client::ProduceRecord<'_>) -> Result<client::PendingDelivery,
        client::ClientError>;
    fn client::Producer::try_send(&client::Producer, &str, &client::ProduceRecord<'_>) -> Result<client::PendingDelivery,
        client::AppendError>;
    async fn client::Producer::flush(&client::Producer) -> Result<(), client::ClientError>;
    async fn client::Producer::close(&client::Producer) -> Result<(), client::ClientError>;
    fn client::ProducerEpoch::get(client::ProducerEpoch) -> i16;
    fn client::ProducerId::get(client::ProducerId) -> i64;
    fn client::ProducerIdentity::next(client::ProducerIdentity) -> Option<client::ProducerIdentity>;
    fn client::Provenance::of(&client::Record) -> Option<client::Provenance>;
    fn client::QueueConfig::prefetch(client::QueueConfig, u32) -> client::QueueConfig;
    fn client::QueueConfig::fetch_wait(client::QueueConfig, Duration) -> client::QueueConfig;
    fn client::QueueConfig::client_name(client::QueueConfig, String) -> client::QueueConfig;
    fn client::QueueError::is_retriable(client::QueueError) -> bool;
    fn client::QueueJob::delivery_count(&client::QueueJob) -> u16;
    fn client::QueueJob::ack(client::QueueJob) -> _;
    fn client::QueueJob::retry(client::QueueJob) -> _;
    fn client::QueueJob::reject(client::QueueJob) -> _;
    async fn client::QueueWorker::next(&client::QueueWorker) -> Result<client::QueueJob, client::ClientError>;
    fn client::QueueWorker::try_next(&client::QueueWorker) -> Option<client::QueueJob>;
    async fn client::QueueWorker::close(client::QueueWorker) -> Result<(), client::ClientError>;
    fn client::Rebalance::kind(&client::Rebalance) -> client::RebalanceKind;
    fn client::Rebalance::partitions(&client::Rebalance) -> &[(Arc<str>, client::PartitionIndex)];
    fn client::Rebalance::commit(&mut client::Rebalance, &str, client::PartitionIndex, client::Offset);
    fn client::Record::detach(client::Record) -> client::Record;
    fn client::Record::trace_context(&client::Record) -> _;
    async fn client::Records::next(&mut client::Records) -> Option<Result<client::Record, client::ClientError>>;
    fn client::Security::with_login(client::Security, client::Login) -> client::Security;
    fn client::ShardId::get(client::ShardId) -> u16;
    fn client::TimestampMs::get(client::TimestampMs) -> i64;
    fn client::Tls::trusting_file(&Path) -> Result<client::Tls, client::ClientError>;
    fn client::Tls::trusting_pem(&[u8]) -> Result<client::Tls, client::ClientError>;
    fn client::Tls::trusting_host() -> Result<client::Tls, client::ClientError>;
    fn client::Tls::with_certificate_files(client::Tls, &Path, &Path) -> Result<client::Tls, client::ClientError>;
    fn client::Tls::with_certificate_pem(client::Tls, &[u8], &[u8]) -> Result<client::Tls, client::ClientError>;
    fn client::TlsProblem::remedy(&client::TlsProblem) -> &str;
    fn client::Topic::partitions(&client::Topic) -> u32;
    fn client::Topic::partition(&client::Topic, client::PartitionIndex) -> Result<client::PartitionId, client::ClientError>;
    const client::TopicId::METADATA: client::TopicId;
    async fn client::Transaction::send(&mut client::Transaction<'_>, &str, &client::ProduceRecord<'_>) -> Result<(),
        client::ClientError>;
    async fn client::Transaction::commit_consumed(&mut client::Transaction<'_>, &client::GroupConsumer) -> Result<(),
        client::ClientError>;
    async fn client::Transaction::commit_offsets(&mut client::Transaction<'_>, &str, Vec<client::GroupOffset>) -> Result<(),
        client::ClientError>;
    async fn client::Transaction::flush(&mut client::Transaction<'_>) -> Result<(), client::ClientError>;
    async fn client::Transaction::failed(&client::Transaction<'_>) -> client::ClientError;
    fn client::Transaction::commit(client::Transaction<'_>) -> _;
    async fn client::Transaction::abort(client::Transaction<'_>) -> Result<(), client::ClientError>;
    fn client::TransactionErrorCode::number(client::TransactionErrorCode) -> u16;
    fn client::TransactionErrorCode::from_number(u16) -> Option<client::TransactionErrorCode>;
    fn client::TransactionErrorCode::may_pass(client::TransactionErrorCode) -> bool;
    fn client::TransactionalProducer::id(&client::TransactionalProducer) -> &str;
    async fn client::TransactionalProducer::begin(&mut client::TransactionalProducer) -> Result<client::Transaction<'_>,
        client::ClientError>;
    async fn client::TransactionalProducer::resolve(&mut client::TransactionalProducer) -> Result<(), client::ClientError>;
    fn client::WorkerPool::new(usize) -> client::WorkerPool;
    fn client::WorkerPool::ahead(client::WorkerPool, usize) -> client::WorkerPool;
    fn client::WorkerPool::stop_within(client::WorkerPool, Duration) -> client::WorkerPool;
    async fn client::WorkerPool::run(client::WorkerPool, client::GroupConsumer, std::future::Pending<()>, fn(client::Record) ->
        std::future::Pending<Result<(), ()>>) -> Result<(), client::PoolError<()>>;
    fn client::assigned_partitions(&client::GroupMemberDescription) -> Option<Vec<(String, client::PartitionIndex)>>;
    fn client::subscribed_topics(&client::GroupMemberDescription) -> Option<Vec<String>>;
    fn client_core::ClientCore::set_circuit_breaker(&mut client_core::ClientCore, client::CircuitBreaker);
    fn client_core::ClientCore::begin_waiting(&mut client_core::ClientCore, Duration, Duration) -> Result<(), client::ClientError>;
    fn client_core::ClientCore::handle_not_taken(&mut client_core::ClientCore, Duration, &client::ClientError);
    fn client_core::ClientCore::append(&mut client_core::ClientCore, Duration, client_core::ProducerKey, &str,
        &client::ProduceRecord<'_>, client_core::RecordTag) -> Result<client_core::Appended, client::AppendError>;
    fn client_core::ClientCore::follow(&mut client_core::ClientCore, Duration, client_core::ConsumerKey, &client::Topic);
    fn client_core::ClientCore::reassign(&mut client_core::ClientCore, Duration, protocol::ReassignRequest, Duration) ->
        client_core::RequestId;
    fn client_core::ClientCore::decommission(&mut client_core::ClientCore, Duration, protocol::DecommissionRequest, Duration) ->
        client_core::RequestId;
    fn client_core::ClientCore::recover(&mut client_core::ClientCore, Duration, protocol::RecoverRequest, Duration) ->
        client_core::RequestId;
    fn client_core::ClientCore::metrics(&client_core::ClientCore) -> client::ClientMetrics;
    fn client_core::ClientCore::poll_effect(&mut client_core::ClientCore, Duration) -> Option<client_core::Effect>;
    fn client_core::ClientCore::poll_event(&mut client_core::ClientCore) -> Option<client_core::Event>;
    fn client_core::ClientCore::poll_delivery(&mut client_core::ClientCore, client_core::ProducerKey) -> Option<client_core::Delivery>;
    fn client_core::ClientCore::poll_fetched(&mut client_core::ClientCore, client_core::ConsumerKey) -> Option<client::Fetched>;
    fn client_core::ClientCore::poll_record(&mut client_core::ClientCore, client_core::ConsumerKey) -> Option<Result<client::Record,
        client::ClientError>>;
    fn client_core::ClientCore::create_topic(&mut client_core::ClientCore, Duration, client::CreateTopicRequest, Duration) ->
        client_core::RequestId;
    fn client_core::ClientCore::keep_to_one_node(&mut client_core::ClientCore);
    fn client_core::ClientCore::buffered_bytes(&client_core::ClientCore, client_core::ProducerKey) -> usize;
    fn client_core::ClientCore::flush_mark(&client_core::ClientCore, client_core::ProducerKey) -> u64;
    fn client_core::ClientCore::is_flushed(&client_core::ClientCore, client_core::ProducerKey, u64) -> bool;
    fn client_core::ClientCore::partition(&client_core::ClientCore, &str, client::PartitionIndex) -> Option<client::PartitionId>;
    fn client_core::ClientCore::is_refreshing(&client_core::ClientCore, &str) -> bool;
    fn client_core::ClientCore::position(&client_core::ClientCore, client_core::ConsumerKey, client::PartitionId) ->
        Option<client::Position>;
    fn client_core::ClientCore::deadline(&client_core::ClientCore, Duration) -> Option<Duration>;
    fn client_core::ClientCore::handle_connected(&mut client_core::ClientCore, Duration, client_core::ConnectionId);
    fn client_core::ClientCore::handle_connect_failed(&mut client_core::ClientCore, Duration, client_core::ConnectionId, String);
    fn client_core::ClientCore::handle_tls_failed(&mut client_core::ClientCore, Duration, client_core::ConnectionId,
        client::TlsProblem);
    fn client_core::ClientCore::handle_received(&mut client_core::ClientCore, Duration, client_core::ConnectionId, &[u8]) -> bool;
    fn client_core::ClientCore::handle_sent(&mut client_core::ClientCore, client_core::ConnectionId);
    fn client_core::ClientCore::handle_closed(&mut client_core::ClientCore, Duration, client_core::ConnectionId, String);
    fn client_core::ClientCore::new(client::ClientConfig, Vec<client::Endpoint>, u64) -> client_core::ClientCore;
    fn client_core::ClientCore::ask(&mut client_core::ClientCore, Duration, client_core::Request, Duration) -> client_core::RequestId;
    fn client_core::ClientCore::forget(&mut client_core::ClientCore, client_core::RequestId);
    fn client_core::ClientCore::topic(&mut client_core::ClientCore, &str) -> Result<Option<Arc<client::Topic>>, client::ClientError>;
    fn client_core::ClientCore::refresh_topic(&mut client_core::ClientCore, &str);
    fn client_core::ClientCore::take_newly_wanted(&mut client_core::ClientCore) -> bool;
    fn client_core::ClientCore::open_producer(&mut client_core::ClientCore, client::ProducerConfig) -> client_core::ProducerKey;
    fn client_core::ClientCore::resume_producer(&mut client_core::ClientCore, client::ProducerConfig, client::ProducerIdentity) ->
        client_core::ProducerKey;
    fn client_core::ClientCore::producer_identity(&client_core::ClientCore, client_core::ProducerKey) ->
        Option<client::ProducerIdentity>;
    fn client_core::ClientCore::flush(&mut client_core::ClientCore, client_core::ProducerKey);
    fn client_core::ClientCore::end_producer(&mut client_core::ClientCore, client_core::ProducerKey);
    fn client_core::ClientCore::close_producer(&mut client_core::ClientCore, client_core::ProducerKey) -> Vec<client_core::Delivery>;
    fn client_core::ClientCore::take_producer_room(&mut client_core::ClientCore) -> bool;
    fn client_core::ClientCore::take_room(&mut client_core::ClientCore, client_core::ConsumerKey) -> bool;
    fn client_core::ClientCore::open_consumer(&mut client_core::ClientCore, client::ConsumerConfig) -> client_core::ConsumerKey;
    fn client_core::ClientCore::assign(&mut client_core::ClientCore, client_core::ConsumerKey, &client::Topic, client::PartitionIndex,
        client::Offset) -> Result<(), client::ClientError>;
    fn client_core::ClientCore::unassign(&mut client_core::ClientCore, client_core::ConsumerKey, client::PartitionId);
    fn client_core::ClientCore::set_paused(&mut client_core::ClientCore, client_core::ConsumerKey, client::PartitionId, bool);
    fn client_core::ClientCore::close_consumer(&mut client_core::ClientCore, client_core::ConsumerKey);
    fn client_core::Request::api(&client_core::Request) -> protocol::Api;
    fn client_core::Stored::offset(&client_core::Stored, u32) -> Option<client::Offset>;
    const driver::PORT_DEFAULT: u16;
    const protocol::Api::ALL: &[protocol::Api];
    fn protocol::Api::number(protocol::Api) -> u16;
    fn protocol::Api::from_number(u16) -> Option<protocol::Api>;
    fn protocol::Api::name(protocol::Api) -> &str;
    const protocol::NO_NODE: client::NodeId;
    fn protocol::StageLatency::count(&protocol::StageLatency) -> u64;
    fn protocol::StageLatency::percentile_ns(&protocol::StageLatency, u32, u32) -> Option<u64>;
    fn protocol::StageLatency::add(&mut protocol::StageLatency, &protocol::StageLatency);
    fn protocol::StageLatency::since(&protocol::StageLatency, &protocol::StageLatency) -> protocol::StageLatency;
    fn protocol::StagesResponse::of_all_shards(&protocol::StagesResponse) -> Vec<protocol::StageLatency>;
    const protocol::TIMESTAMP_END: client::TimestampMs;
    const protocol::TIMESTAMP_KNOWN_END: client::TimestampMs;
    const protocol::TIMESTAMP_START: client::TimestampMs;
    fn testing::ServeError::exit_code(&testing::ServeError) -> u8;
    fn testing::ServeError::hint(&testing::ServeError) -> Option<&str>;
    fn testing::TestBroker::start() -> Result<testing::TestBroker, testing::TestBrokerError>;
    fn testing::TestBroker::builder() -> testing::TestBrokerBuilder;
    fn testing::TestBroker::address(&testing::TestBroker) -> &str;
    fn testing::TestBroker::kafka_address(&testing::TestBroker) -> &str;
    fn testing::TestBroker::http_address(&testing::TestBroker) -> &str;
    fn testing::TestBroker::data_dir(&testing::TestBroker) -> &Path;
    async fn testing::TestBroker::client(&testing::TestBroker) -> Result<client::Client, client::ClientError>;
    fn testing::TestBroker::blocking_client(&testing::TestBroker) -> Result<blocking::Client, client::ClientError>;
    fn testing::TestBroker::stop(&mut testing::TestBroker) -> Result<(), testing::TestBrokerError>;
    fn testing::TestBroker::restart(&mut testing::TestBroker) -> Result<(), testing::TestBrokerError>;
    fn testing::TestBrokerBuilder::topic(testing::TestBrokerBuilder, &str, u32) -> testing::TestBrokerBuilder;
    fn testing::TestBrokerBuilder::topic_with(testing::TestBrokerBuilder, client::CreateTopicRequest) -> testing::TestBrokerBuilder;
    fn testing::TestBrokerBuilder::shards(testing::TestBrokerBuilder, _) -> testing::TestBrokerBuilder;
    fn testing::TestBrokerBuilder::directory_in(testing::TestBrokerBuilder, PathBuf) -> testing::TestBrokerBuilder;
    fn testing::TestBrokerBuilder::start(testing::TestBrokerBuilder) -> Result<testing::TestBroker, testing::TestBrokerError>;
}
