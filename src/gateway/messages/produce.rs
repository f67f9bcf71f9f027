//! `POST /v1/topics/{topic}/messages`.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH};
use axum::response::{IntoResponse, Response};
use ringmain_admin::documents::{Schema, responses};
use ringmain_client::{Client, ClientError, Delivered, ErrorCode};
use ringmain_wire::native::keys::KeyFeatures;
use serde_json::{Value, json};

use super::idempotency::{Clients, Outcome, name_of};
use super::parsing::{BodyFormat, NewRecord, Records};
use crate::callers::RequestCaller;
use crate::parameters::{Parameter, Parameters, Pattern, Values};
use crate::problem::Problem;
use crate::response::{PathParameters, json_with};
use crate::{App, traffic};

/// Maximum size of a body.
pub(crate) const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The memory that a header takes besides its text, which may be smaller.
const HEADER_BYTES: usize = 64;

/// The query parameters: defaults for records that do not set these fields.
pub(crate) const PRODUCE: &[Parameter] = &[
    Parameter { name: "key", what: "The key of records that have none in the body.", values: Values::Text },
    Parameter {
        name: "partition",
        what: "The partition of records that name none in the body.",
        values: Values::Integer { min: 0, max: u32::MAX as u64 },
    },
];

/// The request headers of this route.
pub(crate) const HEADERS: &[Parameter] = &[Parameter {
    name: IDEMPOTENCY_KEY,
    what: "Names the request, so that it is carried out once however often it is sent within an hour.",
    values: Values::Matching(&VISIBLE),
}];

static VISIBLE: Pattern = Pattern::new("^[!-~]{1,255}$", "1 to 255 visible characters");

responses! {
    /// The position of a stored record.
    struct RecordPositionDocument {
        partition: u32,
        /// Null where the broker no longer knows it.
        offset: Option<i64>,
    }

    /// The positions of the stored records, in the order in which they were sent.
    struct RecordPositionsDocument {
        messages: Vec<RecordPositionDocument>,
    }
}

/// Returns the response schema for one record and for several.
pub(crate) fn positions_schema() -> Value {
    json!({ "oneOf": [RecordPositionDocument::schema(), RecordPositionsDocument::schema()] })
}

impl RecordPositionDocument {
    pub(super) fn new(delivered: &Delivered) -> Self {
        Self { partition: delivered.partition.get(), offset: delivered.offset.map(|offset| offset.get()) }
    }
}

/// Identifies a request, so that it is executed once however often it is sent.
pub(super) const IDEMPOTENCY_KEY: &str = "Idempotency-Key";

/// Produces the records and responds once all are durable, as their topic defines it.
pub(crate) async fn produce(
    State(app): State<Arc<App>>,
    RequestCaller(caller): RequestCaller,
    PathParameters(topic): PathParameters<String>,
    query: Parameters,
    request: Request,
) -> Result<Response, Problem> {
    let content_type = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let form = BodyFormat::of(content_type);
    let (key, partition) = (query.text("key"), query.integer("partition")?);
    let key = key.map(|key| key.as_bytes().to_vec());
    let once = query.text(IDEMPOTENCY_KEY).map(str::to_owned);
    if [IF_MATCH, IF_NONE_MATCH].iter().any(|name| request.headers().contains_key(name)) {
        let conditions = KeyFeatures { has_conditions: true, ..KeyFeatures::default() };
        // Other topics have always ignored these headers.
        if caller.broker.client().await?.require_features(&topic, &conditions).await.is_ok() {
            return Err(Problem::invalid(
                "If-Match and If-None-Match apply to a key's own route; here, give the record an expect_key_offset",
            ));
        }
    }
    // The query is part of the fingerprint, because it affects the records.
    let address = request.uri().query().unwrap_or_default().as_bytes().to_vec();
    // Produce in a separate task, so that a client's disconnect cannot cancel it halfway.
    let task = tokio::spawn(async move {
        let body = app.body_budget.read(request, BODY_BYTES_MAX).await?;
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&address), &body.bytes);
        let fingerprint = u64::from(checksum) << 32 | body.bytes.len() as u64;
        let mut records = match form {
            BodyFormat::Json => Records::from_json(&body.bytes)?,
            BodyFormat::Lines => Records::from_lines(&body.bytes)?,
            BodyFormat::Value => {
                Records::One(NewRecord { value: Some(body.bytes.to_vec()), ..NewRecord::default() })
            }
        };
        // Each keyless record gets a copy of the key, which may exceed the size of the body.
        let keyless = records.as_slice().iter().filter(|record| record.key.is_none()).count();
        let copied = key.as_ref().map_or(0, Vec::len) * keyless;
        if body.bytes.len() + copied > BODY_BYTES_MAX {
            let detail = format!(
                "with their key the records are larger than {BODY_BYTES_MAX} bytes: send less at once"
            );
            return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "message_too_large", detail));
        }
        let headers: usize = records.as_slice().iter().map(|record| record.headers.len()).sum();
        let _further = app.body_budget.reserve_extra(&body, copied + headers * HEADER_BYTES)?;
        for record in records.as_mut_slice() {
            record.key = record.key.take().or_else(|| key.clone());
            record.partition = record.partition.or(partition);
        }
        let common = caller.broker.client().await?;
        let needed =
            KeyFeatures::needed_by(records.as_slice().iter().flat_map(|it| &it.headers).map(|it| &*it.0));
        if needed.has_conditions {
            if once.is_some() {
                return Err(Problem::invalid(
                    "a condition already keeps a request from being carried out twice; leave out the Idempotency-Key",
                ));
            }
            return append_batch(common, &topic, &records).await;
        }
        let mut known = common.require_features(&topic, &needed).await?;
        let count = known.partitions();
        if records.as_slice().iter().filter_map(|record| record.partition).any(|index| index >= count) {
            // Another client may have added the partition.
            known = common.refreshed_topic(&topic).await?;
        }
        let connection = caller.dedicated.choose(traffic::now(), &topic, body.bytes.len(), &caller.broker);
        let (client, producers) = match &connection {
            Some(connection) => (connection.client(common, &topic, &known).await?, &connection.producers),
            None => (common, &caller.producers),
        };
        let Some(name) = once else {
            let mut outcomes = producers.produce(client, &topic, records.as_slice()).await;
            if outcomes.iter().all(is_unknown_topic) && client.refreshed_topic(&topic).await.is_ok() {
                // The topic was recreated, and the records were sent to the previous one.
                outcomes = producers.produce(client, &topic, records.as_slice()).await;
            }
            return respond(&records, &outcomes);
        };
        let clients = Clients { node: app.node.broker.client().await?, caller: client };
        let name = name_of(name, caller.user.as_deref());
        match app.once.produce(clients, &topic, &name, fingerprint, records.as_mut_slice()).await? {
            Outcome::Now(outcomes) => respond(&records, &outcomes),
            Outcome::Replayed(positions) => {
                let positions =
                    positions.iter().map(|&(partition, offset)| RecordPositionDocument { partition, offset });
                Ok(([("idempotency-replayed", "true")], stored(&records, positions)).into_response())
            }
        }
    });
    task.await.unwrap_or_else(|_| Err(Problem::bug()))
}

/// Stores all records of a request with conditions, or none.
async fn append_batch(client: &Client, topic: &str, records: &Records) -> Result<Response, Problem> {
    let headers = Vec::from_iter(records.as_slice().iter().map(NewRecord::borrow_headers));
    let batch = Vec::from_iter(
        records.as_slice().iter().zip(&headers).map(|(it, headers)| it.borrow().headers(headers)),
    );
    let last = client.append_batch(topic, &batch).await?;
    Ok(stored(records, last.with_previous(batch.len()).map(|it| RecordPositionDocument::new(&it))))
}

fn is_unknown_topic(outcome: &Result<Delivered, ClientError>) -> bool {
    outcome.as_ref().is_err_and(|error| error.code() == ErrorCode::UnknownTopicOrPartition)
}

/// Builds the success response: one position for one record, a list for a list.
fn stored(records: &Records, mut positions: impl Iterator<Item = RecordPositionDocument>) -> Response {
    match (records, positions.next()) {
        (Records::One(_), Some(position)) => json_with(StatusCode::CREATED, &position),
        (_, first) => {
            let messages = first.into_iter().chain(positions).collect();
            json_with(StatusCode::CREATED, &RecordPositionsDocument { messages })
        }
    }
}

/// Returns the positions of all records, or the first error together with each record's outcome.
fn respond(records: &Records, outcomes: &[Result<Delivered, ClientError>]) -> Result<Response, Problem> {
    let Some(error) = outcomes.iter().find_map(|outcome| outcome.as_ref().err()) else {
        return Ok(stored(records, outcomes.iter().flatten().map(RecordPositionDocument::new)));
    };
    let problem = Problem::from(error.clone());
    if matches!(records, Records::One(_)) {
        return Err(problem);
    }
    let each = outcomes.iter().map(|outcome| match outcome {
        Ok(delivered) => json!(RecordPositionDocument::new(delivered)),
        Err(error) => Problem::from(error.clone()).brief(),
    });
    Err(problem.with("messages", Value::Array(each.collect())))
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::http::HeaderMap;

    use super::*;
    use crate::testing::{Stand, TOPIC};

    fn with_keys(keys: &[&str]) -> Result<Parameters, Problem> {
        let mut headers = HeaderMap::new();
        for key in keys {
            headers.append(IDEMPOTENCY_KEY, key.parse().unwrap());
        }
        Parameters::default().with_headers(&headers, HEADERS)
    }

    #[test]
    fn a_request_has_one_idempotency_key() {
        let key_of = |keys: &[&str]| {
            with_keys(keys).map(|parameters| parameters.text(IDEMPOTENCY_KEY).map(str::to_owned))
        };
        assert_eq!(key_of(&[]), Ok(None));
        assert_eq!(key_of(&["a", "a"]), Ok(Some("a".to_owned())), "a proxy may have sent it twice");
        assert!(key_of(&["a", "b"]).is_err_and(|problem| problem.is(ErrorCode::InvalidRequest)));
        assert!(
            key_of(&["8e03978e-40d5-43e8-bc93-6894a57f9324"]).is_ok() && key_of(&[&"a".repeat(255)]).is_ok()
        );
        assert!(key_of(&[""]).is_err() && key_of(&["a b"]).is_err() && key_of(&[&"a".repeat(256)]).is_err());
    }

    #[test]
    fn records_go_to_the_topic_that_somebody_has_made_again() {
        let stand = Stand::start();
        let send = |key: Option<&str>| {
            let request = Request::new(Body::from(r#"{"value":"tea"}"#));
            let query = with_keys(key.as_slice()).unwrap();
            let by = RequestCaller(Arc::clone(&stand.caller));
            let produced =
                produce(State(Arc::clone(&stand.app)), by, PathParameters(TOPIC.to_owned()), query, request);
            stand.runtime.block_on(produced).unwrap().status()
        };
        assert_eq!(send(None), StatusCode::CREATED);
        for key in [None, Some("key")] {
            stand.renew_topic();
            assert_eq!(send(key), StatusCode::CREATED);
        }
    }
}
