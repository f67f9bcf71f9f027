//! `/v1/topics/{topic}/keys/{key}`: a key's latest record, with its offset as the entity tag.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use percent_encoding::percent_decode_str;
use ringmain_admin::documents::RecordDocument;
use ringmain_client::{Expect, Offset, ProduceRecord};
use ringmain_wire::native::keys::KeyFeatures;

use super::produce::{BODY_BYTES_MAX, IDEMPOTENCY_KEY, RecordPositionDocument};
use super::read::{DECODE, decoder};
use crate::App;
use crate::callers::RequestCaller;
use crate::problem::Problem;
use crate::query::Query;
use crate::response::json;

pub(crate) const PATH: &str = "/v1/topics/{topic}/keys/{key}";
/// The media type of a bare value.
pub(crate) const RAW: &str = "application/octet-stream";

pub(crate) async fn read(
    RequestCaller(caller): RequestCaller,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let ((topic, key), query) = (parse_uri(&uri)?, Query::parse(&uri, &[DECODE])?);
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
    request: Request,
) -> Result<Response, Problem> {
    Query::parse(request.uri(), &[])?;
    let ((topic, key), expect) = (parse_uri(request.uri())?, parse_condition(request.headers())?);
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
    Ok((topic.decode_utf8_lossy().into_owned(), key.collect()))
}

fn parse_condition(headers: &HeaderMap) -> Result<Option<Expect>, Problem> {
    // A proxy that compresses responses makes their tags weak, and a shell removes the quotes.
    let offset = |tag: &HeaderValue| {
        tag.to_str().ok()?.trim_start_matches("W/").trim_matches('"').parse().ok().map(Offset)
    };
    let expect =
        match (&*Vec::from_iter(headers.get_all(IF_MATCH)), &*Vec::from_iter(headers.get_all(IF_NONE_MATCH)))
        {
            ([], []) => return Ok(None),
            ([tag], []) => offset(tag).map(Expect::KeyOffset),
            ([], [any]) if *any == "*" => Some(Expect::KeyAbsent),
            _ => None,
        };
    expect.map(Some).ok_or_else(|| {
        Problem::invalid("a condition is If-Match with one ETag, such as \"42\", or If-None-Match: *")
    })
}

fn entity_tag(offset: Offset) -> String {
    format!("\"{offset}\"")
}
