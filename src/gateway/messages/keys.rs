//! `/v1/topics/{topic}/keys/{key}`: a key's latest record, with its offset as the entity tag.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use percent_encoding::percent_decode_str;
use ringmain_admin::documents::RecordDocument;
use ringmain_client::{Expect, Offset, ProduceRecord};
use ringmain_wire::native::keys::KeyFeatures;

use super::produce::{BODY_BYTES_MAX, IDEMPOTENCY_KEY, RecordPositionDocument};
use super::read::decoder;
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
        what: "The ETag that the key must still have.",
        values: Values::Matching(&TAG),
    },
    Parameter { name: IF_NONE_MATCH, what: "`*` if the key must be absent.", values: Values::Matching(&ANY) },
];

/// A proxy that compresses responses makes their tags weak, and a shell removes the quotes.
static TAG: Pattern = Pattern::new(r#"^(W/)?("-?[0-9]{1,18}"|-?[0-9]{1,18})$"#, "one ETag, such as \"42\"");
static ANY: Pattern = Pattern::new(r"^\*$", "*");

pub(crate) async fn read(
    RequestCaller(caller): RequestCaller,
    query: Parameters,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let (topic, key) = parse_uri(&uri)?;
    let record = caller.broker.client().await?.get(&topic, key).await?;
    let record = record.ok_or_else(|| {
        Problem::new(StatusCode::NOT_FOUND, "key_not_found", format!("topic {topic:?} has no such key"))
    })?;
    let body = match headers.get(ACCEPT).is_some_and(|accepted| accepted == RAW) {
        true => ([(CONTENT_TYPE, RAW)], record.value.unwrap_or_default()).into_response(),
        false if let Some(mut decoder) = decoder(&caller, &query).await? => {
            json(&RecordDocument::new(&record).with_decoded(Some(decoder.decode_if_possible(&record).await)))
        }
        false => json(&RecordDocument::new(&record)),
    };
    Ok(([(ETAG, entity_tag(record.offset))], [(CACHE_CONTROL, "no-store")], body).into_response())
}

pub(crate) async fn write(
    State(app): State<Arc<App>>,
    RequestCaller(caller): RequestCaller,
    conditions: Parameters,
    request: Request,
) -> Result<Response, Problem> {
    let ((topic, key), expect) = (parse_uri(request.uri())?, parse_condition(&conditions)?);
    if expect.is_none() && request.headers().contains_key(IDEMPOTENCY_KEY) {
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
    let stored = match expect {
        Some(expect) => client.append_if(&topic, &[record], expect).await?,
        None => client.append_batch(&topic, &[record]).await?,
    };
    let tag = stored.offset.filter(|_| body.is_some()).map(|offset| [(ETAG, entity_tag(offset))]);
    Ok((tag, json(&RecordPositionDocument::new(&stored))).into_response())
}

/// Returns the topic and the key, which need not be UTF-8.
fn parse_uri(uri: &Uri) -> Result<(String, Vec<u8>), Problem> {
    let mut segments = uri.path().rsplit('/').map(percent_decode_str);
    let (key, topic) = segments.next().zip(segments.nth(1)).ok_or_else(Problem::bug)?;
    let topic =
        topic.decode_utf8().map_err(|_| Problem::invalid("the topic is not percent-encoded UTF-8"))?;
    Ok((topic.into_owned(), key.collect()))
}

fn parse_condition(conditions: &Parameters) -> Result<Option<Expect>, Problem> {
    match (conditions.text(IF_MATCH), conditions.text(IF_NONE_MATCH)) {
        (None, None) => Ok(None),
        (Some(tag), None) => {
            let offset =
                tag.trim_start_matches("W/").trim_matches('"').parse().map_err(|_| Problem::bug())?;
            Ok(Some(Expect::KeyOffset(Offset(offset))))
        }
        (None, Some(_)) => Ok(Some(Expect::KeyAbsent)),
        (Some(_), Some(_)) => Err(Problem::invalid("give one of If-Match and If-None-Match")),
    }
}

fn entity_tag(offset: Offset) -> String {
    format!("\"{offset}\"")
}
