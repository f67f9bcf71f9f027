//! Tests of a whole shard, as its clients see it.

mod congestion;
mod connection_limits;
mod controller_waits;
mod follower_reads;
mod hot_partitions;
mod paused_node;
mod segment_reads;
mod wide_topics;
