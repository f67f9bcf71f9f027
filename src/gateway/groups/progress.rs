//! A group's committed offsets in one topic, for programs that poll: `…/consumers/{group}/offsets`.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use ringmain_admin::consumers::unknown_ends;
use ringmain_admin::documents::{requests, responses};
use ringmain_client::{GroupOffset, Offset, PartitionIndex};
use ringmain_wire::ids::{LeaderEpoch, PartitionId, TimestampMs};

use crate::App;
use crate::body::command;
use crate::callers::RequestCaller;
use crate::live::{self, WantsStream};
use crate::messages::Reader;
use crate::problem::Problem;
use crate::response::{PathParameters, json};

requests! {
    /// A group's position in a partition: either the last processed record or the next one.
    struct Progress {
        partition: u32,
        /// The offset of the last processed record.
        offset: Option<i64>,
        /// The offset of the next record to be read, as Kafka's clients commit it.
        next: Option<i64>,
    }
}

responses! {
    /// A group's position in a partition.
    struct ProgressDocument {
        partition: u32,
        /// The last processed record; -1 if the group starts with the first.
        offset: i64,
        /// The record that is read next.
        next: i64,
    }

    /// A group's positions in a topic.
    struct CommittedDocument {
        offsets: Vec<ProgressDocument>,
    }
}

impl ProgressDocument {
    fn new(partition: PartitionIndex, next: Offset) -> Self {
        Self { partition: partition.get(), offset: next.get() - 1, next: next.get() }
    }
}

/// `PUT /v1/topics/{topic}/consumers/{group}/offsets`.
pub(crate) async fn commit(
    RequestCaller(caller): RequestCaller,
    PathParameters((topic, group)): PathParameters<(String, String)>,
    request: Request,
) -> Result<Response, Problem> {
    let Progress { partition, offset, next } = command(request).await?;
    let next = match (offset, next) {
        (Some(offset @ 0..), None) => Offset(offset.saturating_add(1)),
        (None, Some(next @ 0..)) => Offset(next),
        _ => {
            let detail = "say either offset, the last record that was worked through, or next, the one to be read; from 0 on";
            return Err(Problem::invalid(detail));
        }
    };
    let client = caller.broker.client().await?;
    let known = client.refreshed_topic(&topic).await?;
    let partition = PartitionIndex(partition);
    let id: PartitionId = known.partition(partition)?;
    let metadata = client.metadata(Some(vec![topic.clone()])).await?;
    let ends = client.ends(&metadata).await?;
    let Some(ends) = ends.get(&id) else {
        return Err(Problem::unavailable(unknown_ends(&topic, partition)));
    };
    if next > ends.stored_end {
        let detail = format!(
            "{topic}/{partition} ends before offset {}: the group would skip what comes",
            ends.stored_end
        );
        return Err(Problem::new(StatusCode::RANGE_NOT_SATISFIABLE, "offset_out_of_range", detail));
    }
    let offset = GroupOffset {
        topic,
        partition,
        offset: next,
        leader_epoch: LeaderEpoch(-1),
        metadata: String::new(),
        committed_at: TimestampMs(-1),
    };
    client.commit_offsets(&group, vec![offset]).await?;
    Ok(json(&ProgressDocument::new(partition, next)))
}

/// `GET /v1/topics/{topic}/consumers/{group}/offsets`.
pub(crate) async fn committed(
    State(app): State<Arc<App>>,
    by: RequestCaller,
    PathParameters((topic, group)): PathParameters<(String, String)>,
    watching: WantsStream,
) -> Result<Response, Problem> {
    // A client that watches only displays the offsets, so it does not count as a reader.
    let is_reader = !watching.0;
    live::respond(app, by, watching, move |caller| {
        let (topic, group) = (topic.clone(), group.clone());
        async move {
            let client = caller.broker.client().await?;
            client.topic(&topic).await?;
            let offsets = client.committed_offsets(&group).await?.into_iter();
            let offsets: Vec<GroupOffset> = offsets.filter(|offset| offset.topic == topic).collect();
            if is_reader {
                let partitions = offsets.iter().map(|offset| offset.partition);
                Reader::of(group).record_reading(client, &topic, partitions);
            }
            let offsets =
                offsets.into_iter().map(|offset| ProgressDocument::new(offset.partition, offset.offset));
            Ok(CommittedDocument { offsets: offsets.collect() })
        }
    })
    .await
}
