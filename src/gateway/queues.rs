//! The routes that receive and acknowledge a queue's jobs.
//!
//! The gateway keeps no state for them. Each receive request holds its locks under a random member id, which the receipts carry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hyper::body::Body;
use ringmain_admin::documents::{JobDocument, requests, responses};
use ringmain_client::{AcknowledgeType, JobFailure, Offset, PartitionId, PartitionIndex, TopicId};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::task::JoinSet;
use uuid::Uuid;

use crate::App;
use crate::body::command;
use crate::callers::RequestCaller;
use crate::exchange::waits_in_vain;
use crate::link::Link;
use crate::parameters::{Parameter, Parameters, Values};
use crate::problem::Problem;
use crate::response::{PathParameters, json};
use crate::server::closed;

/// The most jobs in a response, and the most receipts in a request.
const JOBS_MAX: u32 = 1_000;
const WAIT_MS_MAX: u64 = 30_000;
/// The most queue requests that one HTTP request has in flight. Each takes a connection to the broker.
pub(super) const CONCURRENT_REQUESTS_MAX: usize = 8;

/// The query parameters for receiving.
pub(super) const RECEIVE: &[Parameter] = &[
    Parameter {
        name: "limit",
        what: "Maximum number of jobs in the response, 1 by default.",
        values: Values::Integer { min: 1, max: JOBS_MAX as u64 },
    },
    Parameter {
        name: "wait_ms",
        what: "How long to wait if no job is available; up to 30000.",
        values: Values::Integer { min: 0, max: WAIT_MS_MAX },
    },
];

requests! {
    /// Receipts, listed by what is to happen to their jobs; 1 to 1000 in all.
    struct Acknowledgements {
        /// The jobs are done.
        accept: Option<Vec<String>>,
        /// The jobs have failed, and are delivered again up to the delivery limit.
        retry: Option<Vec<String>>,
        /// The jobs can never succeed, and go to the dead-letter topic if there is one.
        reject: Option<Vec<String>>,
        /// The jobs need more time: their locks start again, and the receipts stay valid.
        renew: Option<Vec<String>>,
        /// How long the jobs in retry wait, in place of the queue's backoff; up to 3600000.
        delay_ms: Option<u32>,
        /// Why the jobs in retry and reject have failed. Its first 1024 bytes reach their dead letters.
        error: Option<String>,
    }
}

responses! {
    /// The confirmation of all acknowledgements in a request.
    struct AcknowledgedDocument {
        acknowledged: usize,
    }
}

/// Jobs, which are delivered again unless they are acknowledged within `lock_ms`.
#[derive(Serialize, JsonSchema)]
pub(super) struct JobsDocument<'a> {
    jobs: Vec<JobDocument<'a>>,
    lock_ms: u128,
}

/// Identifies one delivery of a record.
#[derive(Debug, PartialEq, Eq)]
struct Receipt {
    member: Uuid,
    partition: PartitionId,
    offset: Offset,
}

impl Receipt {
    /// The checksum detects a receipt that is damaged or from another path. It grants nothing: the broker checks the lock and the ACLs.
    fn encode(&self, topic: &str, group: &str) -> String {
        let Self { member, partition, offset } = self;
        let mut bytes = [
            &member.as_bytes()[..],
            &partition.topic.0,
            &partition.index.get().to_be_bytes(),
            &offset.get().to_be_bytes(),
        ]
        .concat();
        let checksum =
            [topic.as_bytes(), b"/", group.as_bytes(), &bytes].into_iter().fold(0, crc32c::crc32c_append);
        bytes.extend(checksum.to_be_bytes());
        URL_SAFE_NO_PAD.encode(bytes)
    }

    fn decode(text: &str, topic: &str, group: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (member, rest) = bytes.split_first_chunk()?;
        let (id, rest) = rest.split_first_chunk()?;
        let (index, rest) = rest.split_first_chunk()?;
        let receipt = Self {
            member: Uuid::from_bytes(*member),
            partition: PartitionId::new(TopicId(*id), PartitionIndex(u32::from_be_bytes(*index))),
            offset: Offset(i64::from_be_bytes(*rest.first_chunk()?)),
        };
        (receipt.encode(topic, group) == text).then_some(receipt)
    }
}

/// `POST /v1/topics/{topic}/queues/{group}/receive`.
pub(super) async fn receive(
    State(app): State<Arc<App>>,
    RequestCaller(caller): RequestCaller,
    PathParameters((topic, group)): PathParameters<(String, String)>,
    query: Parameters,
    request: Request,
) -> Result<Response, Problem> {
    let limit = query.integer("limit")?.unwrap_or(1);
    let wait = Duration::from_millis(query.integer("wait_ms")?.unwrap_or(0));
    if request.body().size_hint().lower() > 0 {
        return Err(Problem::invalid("this path takes no body; limit and wait_ms are query parameters"));
    }
    // A POST is never evicted, so waiting ones must leave connections for the acknowledgements.
    let _permit = (!wait.is_zero()).then(|| app.streams.acquire(&caller.party)).transpose()?;
    let link = request.extensions().get::<Link>().cloned().ok_or_else(Problem::bug)?;
    let client = caller.broker.client().await?;
    let (member, topics) = (Uuid::new_v4(), [topic.as_str()]);
    let (member_id, mut closing) = (member.to_string(), app.closing.clone());
    let received = tokio::select! {
        biased;
        received = client.receive_jobs(&group, &member_id, &topics, limit, wait) => received?,
        // Otherwise the next job would be locked for a client that has gone.
        () = link.wait_for_eof(), if !wait.is_zero() => return Err(waits_in_vain()),
        () = closed(&mut closing) => return Err(Problem::unavailable("this node is stopping")),
    };
    let jobs = received.jobs.iter().map(|job| {
        let receipt = Receipt { member, partition: job.partition, offset: job.record.offset };
        JobDocument::new(&job.record, job.delivery_count, Some(receipt.encode(&topic, &group)))
    });
    Ok(json(&JobsDocument { jobs: jobs.collect(), lock_ms: received.lock.as_millis() }))
}

/// `POST /v1/topics/{topic}/queues/{group}/acknowledge`.
pub(super) async fn acknowledge(
    RequestCaller(caller): RequestCaller,
    PathParameters((topic, group)): PathParameters<(String, String)>,
    request: Request,
) -> Result<Response, Problem> {
    let Acknowledgements { accept, retry, reject, renew, delay_ms, error } = command(request).await?;
    if delay_ms > Some(JobFailure::DELAY_MS_MAX) {
        return Err(Problem::invalid(format!("delay_ms is at most {}", JobFailure::DELAY_MS_MAX)));
    }
    let mut failure = error.map(|error| JobFailure::default().because(&error)).unwrap_or_default();
    failure.delay_ms = delay_ms;
    let mut seen = BTreeSet::new();
    let mut members: BTreeMap<Uuid, Vec<_>> = BTreeMap::new();
    for (field, receipts, kind) in [
        ("accept", accept, AcknowledgeType::Accept),
        ("retry", retry, AcknowledgeType::Release),
        ("reject", reject, AcknowledgeType::Reject),
        ("renew", renew, AcknowledgeType::Renew),
    ] {
        for (index, text) in receipts.into_iter().flatten().enumerate() {
            let invalid = |what| Problem::invalid(format!("{field}[{index}] {what}"));
            let receipt = Receipt::decode(&text, &topic, &group)
                .ok_or_else(|| invalid("is not a receipt of this topic and queue"))?;
            if !seen.insert(text) {
                return Err(invalid("is given twice"));
            }
            members.entry(receipt.member).or_default().push((receipt.partition, receipt.offset, kind));
        }
    }
    if !(1..=JOBS_MAX as usize).contains(&seen.len()) {
        return Err(Problem::invalid(format!(
            "give 1 to {JOBS_MAX} receipts in accept, retry, reject or renew"
        )));
    }
    let client = caller.broker.client().await?;
    let mut requests = JoinSet::new();
    let mut failures: Vec<(Receipt, Problem)> = Vec::new();
    for (member, jobs) in members {
        if requests.len() >= CONCURRENT_REQUESTS_MAX
            && let Some(finished) = requests.join_next().await
        {
            failures.extend(finished.map_err(|_| Problem::bug())?);
        }
        let (client, group, failure) = (client.clone(), group.clone(), failure.clone());
        requests.spawn(async move {
            let results = client.fail_jobs(&group, &member.to_string(), &jobs, &failure).await;
            jobs.into_iter().zip(results).filter_map(move |((partition, offset, _), result)| {
                Some((Receipt { member, partition, offset }, Problem::from(result.err()?)))
            })
        });
    }
    failures.extend(requests.join_all().await.into_iter().flatten());
    let listed = failures.iter().map(|(receipt, problem)| {
        let mut entry = problem.brief();
        entry["receipt"] = receipt.encode(&topic, &group).into();
        entry
    });
    let listed = listed.collect();
    // A failure that is worth a retry determines the status.
    match failures.into_iter().map(|(_, problem)| problem).max_by_key(Problem::is_transient) {
        Some(problem) => Err(problem.with("failed", listed)),
        None => Ok(json(&AcknowledgedDocument { acknowledged: seen.len() })),
    }
}
