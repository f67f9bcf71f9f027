//! `/v1/topics/{topic}/keys/{key}`: a key's latest record, with an entity tag.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use percent_encoding::percent_decode_str;
use ringmain_admin::documents::RecordDocument;
use ringmain_client::{Client, ErrorCode, Expect, Offset, ProduceRecord};
use ringmain_wire::native::keys::KeyFeatures;

use super::produce::{BODY_BYTES_MAX, IDEMPOTENCY_KEY, RecordPositionDocument};
use super::read::decoder;
use super::tags::{EntityTag, names_topics};
use crate::App;
use crate::callers::RequestCaller;
use crate::parameters::{Parameter, Parameters, Pattern, Values};
use crate::problem::Problem;
use crate::response::json;

pub(crate) const PATH: &str = "/v1/topics/{topic}/keys/{key}";
/// The media type of a bare value.
pub(crate) const RAW: &str = "application/octet-stream";

const IF_MATCH: &str = "If-Match";
const IF_NONE_MATCH: &str = "If-None-Match";

/// The request headers that make a write conditional.
pub(crate) const CONDITIONS: &[Parameter] = &[
    Parameter {
        name: IF_MATCH,
        what: "The ETag that the key must still have, or the offset of its latest record.",
        values: Values::Matching(&TAG),
    },
    Parameter { name: IF_NONE_MATCH, what: "`*` if the key must be absent.", values: Values::Matching(&ANY) },
];

static TAG: Pattern = Pattern::new(
    r#"^(W/)?("-?[0-9]{1,18}(\.[0-9a-f]{24})?"|-?[0-9]{1,18}(\.[0-9a-f]{24})?)$"#,
    "one ETag, or an offset such as \"42\"",
);
static ANY: Pattern = Pattern::new(r"^\*$", "*");

/// No record has this offset. The broker rejects a write that expects it, and tells the current one only to those who may read it.
const NO_OFFSET: Offset = Offset(i64::MAX);

/// What a write expects of its key.
enum Condition {
    Absent,
    Tag(EntityTag),
}

pub(crate) async fn read(
    State(app): State<Arc<App>>,
    RequestCaller(caller): RequestCaller,
    query: Parameters,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let (topic, key) = parse_uri(&uri)?;
    let client = caller.broker.client().await?;
    let record = client.get(&topic, key).await?;
    let record = record.ok_or_else(|| {
        Problem::new(StatusCode::NOT_FOUND, "key_not_found", format!("topic {topic:?} has no such key"))
    })?;
    let id = names_topics(&app).await?.then_some(client.topic(&topic).await?.id);
    let tag =
        EntityTag::new(id, record.offset, record.timestamp, record.value.as_deref().unwrap_or_default());
    let body = match headers.get(ACCEPT).is_some_and(|accepted| accepted == RAW) {
        true => ([(CONTENT_TYPE, RAW)], record.value.unwrap_or_default()).into_response(),
        false if let Some(mut decoder) = decoder(&caller, &query).await? => {
            json(&RecordDocument::new(&record).with_decoded(Some(decoder.decode_if_possible(&record).await)))
        }
        false => json(&RecordDocument::new(&record)),
    };
    Ok(([(ETAG, tag.to_string())], [(CACHE_CONTROL, "no-store")], body).into_response())
}

pub(crate) async fn write(
    State(app): State<Arc<App>>,
    RequestCaller(caller): RequestCaller,
    conditions: Parameters,
    request: Request,
) -> Result<Response, Problem> {
    let ((topic, key), condition) = (parse_uri(request.uri())?, parse_condition(&conditions)?);
    if condition.is_none() && request.headers().contains_key(IDEMPOTENCY_KEY) {
        return Err(Problem::invalid(
            "a key takes no Idempotency-Key; If-Match keeps a request from being carried out twice",
        ));
    }
    let body = if request.method() == Method::PUT {
        Some(app.body_budget.read(request, BODY_BYTES_MAX).await?)
    } else {
        None
    };
    let record =
        ProduceRecord { value: body.as_ref().map(|body| &body.bytes[..]), ..ProduceRecord::tombstone(&key) };
    let client = caller.broker.client().await?;
    client.require_features(&topic, &KeyFeatures { has_index: true, ..KeyFeatures::default() }).await?;
    let names_topic = names_topics(&app).await?;
    let stored = match condition {
        Some(Condition::Absent) => client.append_if(&topic, &[record], Expect::KeyAbsent).await?,
        Some(Condition::Tag(tag)) => {
            let offset = if may_match(client, &topic, &key, tag).await? { tag.offset } else { NO_OFFSET };
            client.append_if(&topic, &[record], Expect::KeyOffset(offset)).await?
        }
        None => client.append_batch(&topic, &[record]).await?,
    };
    // The record is stored, so nothing may fail the request any more.
    let id = client.topic(&topic).await.ok().map(|it| it.id);
    let tag = stored.offset.zip(body.as_ref()).zip(id).map(|((offset, body), id)| {
        [(ETAG, EntityTag::new(names_topic.then_some(id), offset, stored.timestamp, &body.bytes).to_string())]
    });
    Ok((tag, json(&RecordPositionDocument::new(&stored))).into_response())
}

/// Returns whether the key's record at the tag's offset, if that is its latest, is the one that the tag was made for.
async fn may_match(client: &Client, topic: &str, key: &[u8], tag: EntityTag) -> Result<bool, Problem> {
    if tag.is_bare() {
        return Ok(true);
    }
    match client.get(topic, key).await {
        Ok(Some(record)) => Ok(tag.matches(client.topic(topic).await?.id, &record)),
        Ok(None) => Ok(false),
        // A condition needs only the right to write.
        Err(error) if error.is_not_permitted() || error.code() == ErrorCode::MessageTooLarge => {
            Ok(tag.is_of(client.refreshed_topic(topic).await?.id))
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns the topic and the key, which need not be UTF-8.
fn parse_uri(uri: &Uri) -> Result<(String, Vec<u8>), Problem> {
    let mut segments = uri.path().rsplit('/').map(percent_decode_str);
    let (key, topic) = segments.next().zip(segments.nth(1)).ok_or_else(Problem::bug)?;
    let topic =
        topic.decode_utf8().map_err(|_| Problem::invalid("the topic is not percent-encoded UTF-8"))?;
    Ok((topic.into_owned(), key.collect()))
}

fn parse_condition(conditions: &Parameters) -> Result<Option<Condition>, Problem> {
    match (conditions.text(IF_MATCH), conditions.text(IF_NONE_MATCH)) {
        (None, None) => Ok(None),
        (Some(tag), None) => Ok(Some(Condition::Tag(EntityTag::parse(tag).ok_or_else(Problem::bug)?))),
        (None, Some(_)) => Ok(Some(Condition::Absent)),
        (Some(_), Some(_)) => Err(Problem::invalid("give one of If-Match and If-None-Match")),
    }
}
