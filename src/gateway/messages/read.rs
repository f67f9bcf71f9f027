//! `GET /v1/topics/{topic}/messages`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use ringmain_admin::documents::{RecordDocument, responses};
use ringmain_admin::schemas::Decoder;
use ringmain_client::Start;
use schemars::JsonSchema;
use tokio::time::{Instant, timeout_at};

use super::filter::Filter;
use super::reader::Reader;
use super::scan::Scan;
use super::selection::Selection;
use super::watch::watch;
use crate::callers::{Caller, RequestCaller};
use crate::live::{WantsStream, reconnect_later};
use crate::parameters::{Parameter, Parameters, Pattern, Values};
use crate::problem::Problem;
use crate::response::PathParameters;
use crate::response_budget::Reservation;
use crate::server::closed;
use crate::{App, traffic};

/// The default and maximum number of records in a response.
const LIMIT_DEFAULT: usize = 500;
const LIMIT_MAX: usize = 10_000;
/// Maximum encoded size of the records in a response. The first record is returned whatever its size.
const BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum wait for new records.
const WAIT_MS_MAX: u64 = 30_000;
/// Maximum time spent scanning existing records.
const SCAN_TIMEOUT: Duration = Duration::from_secs(5);

static PARTITIONS: Pattern = Pattern::new("^[0-9]{1,9}(,[0-9]{1,9})*$", "a number, or several with commas");
static OFFSET: Pattern = Pattern::new(
    "^(start|end|-?[0-9]{1,18})$",
    "start, end, a number, or with a minus sign so many before the end",
);
static EVENT_ID: Pattern = Pattern::new(
    "^[0-9]{1,9}:[0-9]{1,18}(,[0-9]{1,9}:[0-9]{1,18})*(@[0-9a-f]{8})?$",
    "the id of an event, as in 0:13,1:7",
);
/// Some clients send an empty header before their first event.
static EVENT_ID_OR_EMPTY: Pattern = Pattern::new(
    "^([0-9]{1,9}:[0-9]{1,18}(,[0-9]{1,9}:[0-9]{1,18})*(@[0-9a-f]{8})?)?$",
    "the id of an event, as in 0:13,1:7",
);

pub(crate) const DECODE: Parameter = Parameter {
    name: "decode",
    what: "Also return keys and values as JSON, by their schemas. Filters then apply to that.",
    values: Values::Boolean,
};

/// The query parameters for reading and streaming.
pub(crate) const READ: &[Parameter] = &[
    Parameter {
        name: "partition",
        what: "Which partition, or several with commas between them; all if it is left out.",
        values: Values::Matching(&PARTITIONS),
    },
    Parameter {
        name: "partition_of",
        what: "Read only the partition that the default partitioner (murmur2) chooses for this key.",
        values: Values::Text,
    },
    Parameter {
        name: "offset",
        what: "Where to begin: start, end, an offset, or with a minus sign so many records before the end.",
        values: Values::Matching(&OFFSET),
    },
    Parameter {
        name: "time_ms",
        what: "Begin with the first record of that time.",
        values: Values::Integer { min: 0, max: i64::MAX as u64 },
    },
    Parameter {
        name: "after",
        what: "Resume after the event with this id, as `Last-Event-ID` does, which pages cannot send.",
        values: Values::Matching(&EVENT_ID),
    },
    Parameter {
        name: "limit",
        what: "Maximum number of records in a response, 500 by default.",
        values: Values::Integer { min: 1, max: LIMIT_MAX as u64 },
    },
    Parameter {
        name: "scan_limit",
        what: "Maximum number of records to examine for a response, whether they match or not.",
        values: Values::Integer { min: 1, max: u32::MAX as u64 },
    },
    Parameter {
        name: "wait_ms",
        what: "How long to wait for a record where there is none; up to 30000.",
        values: Values::Integer { min: 0, max: WAIT_MS_MAX },
    },
    DECODE,
    Parameter { name: "key", what: "Only records whose key contains this.", values: Values::Text },
    Parameter { name: "key_equals", what: "Only records with exactly this key.", values: Values::Text },
    Parameter {
        name: "text",
        what: "Only records whose key, value or headers contain this.",
        values: Values::Text,
    },
    Parameter { name: "value", what: "Only records whose value contains this.", values: Values::Text },
    Parameter {
        name: "header",
        what: "Only records with this header; NAME=TEXT: whose value contains the text.",
        values: Values::Text,
    },
];

const LAST_EVENT_ID: &str = "Last-Event-ID";

/// The request headers that set the start position.
pub(crate) const HEADERS: &[Parameter] = &[Parameter {
    name: LAST_EVENT_ID,
    what: "Resume after this event of a stream. Browsers send it automatically when they reconnect.",
    values: Values::Matching(&EVENT_ID_OR_EMPTY),
}];

responses! {
    /// The read position in a partition.
    struct PositionDocument {
        partition: u32,
        /// The next offset to read.
        offset: i64,
        /// The offset of the next record that is produced.
        end_offset: i64,
    }
}

/// Records, and the positions to continue from.
#[derive(JsonSchema)]
pub(crate) struct MessagesDocument {
    #[schemars(with = "Vec<RecordDocument<'static>>")]
    messages: Vec<Box<str>>,
    next: Vec<PositionDocument>,
    /// The number of records examined, if the request has a `scan_limit`.
    #[schemars(with = "u32", skip_serializing_if = "Option::is_none")]
    scanned: Option<u32>,
}

impl MessagesDocument {
    fn to_json(&self) -> String {
        let next = serde_json::to_string(&self.next).expect("positions are numbers");
        let scanned = self.scanned.map(|count| format!(r#","scanned":{count}"#)).unwrap_or_default();
        let messages = self.messages.iter().flat_map(|message| [",", message]).skip(1);
        let parts =
            [r#"{"messages":["#].into_iter().chain(messages).chain([r#"],"next":"#, &next, &scanned, "}"]);
        Vec::from_iter(parts).concat()
    }
}

/// The limits on a response's size and wait time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    records: usize,
    /// How many more records may be examined.
    scan: Option<u32>,
    wait: Duration,
}

impl Limits {
    /// Reads the parameters `limit`, `scan_limit` and `wait_ms`.
    fn of(query: &Parameters) -> Result<Self, Problem> {
        Ok(Self {
            records: query.integer("limit")?.unwrap_or(LIMIT_DEFAULT),
            scan: query.integer("scan_limit")?,
            wait: Duration::from_millis(query.integer("wait_ms")?.unwrap_or(0)),
        })
    }
}

/// Responds with existing records or waits for new ones. A client that requests events gets each record as it arrives.
pub(crate) async fn read(
    State(app): State<Arc<App>>,
    RequestCaller(caller): RequestCaller,
    PathParameters(topic): PathParameters<String>,
    query: Parameters,
    watching: WantsStream,
) -> Result<Response, Problem> {
    respond((app, caller), topic, None, None, &query, watching).await
}

/// Reads for a consumer group, by default from its committed offsets. `GET …/consumers/{group}/messages`.
pub(crate) async fn read_on(
    State(app): State<Arc<App>>,
    RequestCaller(caller): RequestCaller,
    PathParameters((topic, group)): PathParameters<(String, String)>,
    query: Parameters,
    watching: WantsStream,
) -> Result<Response, Problem> {
    // With an explicit start position, do not wait for the group's coordinator, which may have to load its log first.
    let committed = if Selection::has_start_position(&query) {
        None
    } else {
        let offsets = caller.broker.client().await?.committed_offsets(&group).await?.into_iter();
        let offsets = offsets.filter(|offset| offset.topic == topic);
        Some((group.clone(), offsets.map(|offset| (offset.partition.get(), offset.offset.get())).collect()))
    };
    respond((app, caller), topic, Some(Reader::of(group)), committed, &query, watching).await
}

async fn respond(
    (app, caller): (Arc<App>, Arc<Caller>),
    topic: String,
    reader: Option<Reader>,
    committed: Option<(String, BTreeMap<u32, i64>)>,
    query: &Parameters,
    WantsStream(watching): WantsStream,
) -> Result<Response, Problem> {
    let or_committed = |selection: Selection| match committed {
        Some((group, committed)) => selection.of_group(group, committed),
        None => selection,
    };
    let (mut filter, limits) = (Filter::of(query), Limits::of(query)?);
    filter.decoder = decoder(&caller, query).await?;
    if watching {
        let resume_after = query.text(LAST_EVENT_ID).and_then(Selection::resume_after);
        let is_resuming = resume_after.is_some();
        let selection = match resume_after {
            Some(resume_after) => resume_after.with_added_partitions(query),
            None => or_committed(Selection::of(query, Start::End)?),
        };
        let watched = watch(&app, caller, topic, reader, selection, filter).await;
        return watched.or_else(|problem| {
            if is_resuming && problem.is_transient() { Ok(reconnect_later(&problem)) } else { Err(problem) }
        });
    }
    let selection = or_committed(Selection::of(query, Start::Beginning)?);
    let client = caller.broker.client().await?;
    let positions = selection.find(client, &topic).await?;
    if let Some(mut reader) = reader {
        reader.record_reading(client, &topic, positions.keys().copied());
    }
    // This reservation lasts until the response is complete; the response then gets its own.
    let mut reservation = app.response_budget.reserve();
    let (mut messages, mut left) = (Vec::new(), limits);
    let next = if limits.wait.is_zero() && positions.values().all(|reading| reading.next == reading.end) {
        positions
    } else {
        let mut scan = Scan::begin(client, &topic, positions).await?;
        messages = collect_records(&app, &mut scan, &mut filter, &mut left, &mut reservation).await?;
        scan.positions().clone()
    };
    let next = next.iter().map(|(partition, reading)| PositionDocument {
        partition: partition.get(),
        offset: reading.next.get(),
        end_offset: reading.end.get(),
    });
    let scanned = limits.scan.zip(left.scan).map(|(limit, left)| limit - left);
    let body = MessagesDocument { messages, next: next.collect(), scanned }.to_json();
    Ok(([("content-type", "application/json")], body).into_response())
}

/// Returns a decoder if the query asks for one.
pub(super) async fn decoder(caller: &Caller, query: &Parameters) -> Result<Option<Decoder>, Problem> {
    Ok(if query.boolean(DECODE.name) {
        Some(Decoder::new(caller.registry[1].client().await?.clone()))
    } else {
        None
    })
}

/// Collects records until the limit, the end or the deadline is reached. Returns their text, because a record would keep its whole fetch in
/// memory.
async fn collect_records(
    app: &App,
    scan: &mut Scan,
    filter: &mut Filter,
    limits: &mut Limits,
    reservation: &mut Reservation,
) -> Result<Vec<Box<str>>, Problem> {
    let began = traffic::now();
    let mut closing = app.closing.clone();
    let (mut taken, mut bytes) = (Vec::new(), envelope_bytes(scan.positions().len()));
    loop {
        let deadline = deadline(began, scan.is_behind(), taken.is_empty(), limits.wait);
        let fetched = tokio::select! {
            fetched = timeout_at(deadline, scan.next()) => fetched,
            () = closed(&mut closing) => return Ok(taken),
        };
        let Ok(fetched) = fetched else { return Ok(taken) };
        let mut fetched = fetched?.into_iter();
        while let Some(record) = fetched.next() {
            if let Some(document) = filter.select(&record).await? {
                let text = serde_json::to_string(&document).expect("documents have text for keys");
                bytes += text.len() + 1;
                if taken.is_empty() {
                    reservation.extend(bytes)?;
                } else if bytes > BYTES_MAX || reservation.extend(bytes).is_err() {
                    scan.rewind_to(&record);
                    return Ok(taken);
                }
                taken.push(text.into_boxed_str());
            }
            limits.scan = limits.scan.map(|left| left - 1);
            if taken.len() == limits.records || limits.scan == Some(0) {
                // The next matching record may be far ahead.
                if let Some(resume_after) = fetched.next() {
                    scan.rewind_to(&resume_after);
                }
                return Ok(taken);
            }
        }
    }
}

/// Returns an upper bound on a response's size apart from its records and their commas. The whole response must fit its reservation.
const fn envelope_bytes(partitions: usize) -> usize {
    /// The longest [`PositionDocument`], and a comma.
    const POSITION_BYTES: usize = 96;
    64 + partitions * POSITION_BYTES
}

/// Returns the deadline for the next records: existing ones are scanned, and new ones are awaited for the requested time.
fn deadline(began: Instant, is_behind: bool, has_none: bool, wait: Duration) -> Instant {
    match (is_behind, has_none) {
        (true, _) => began + SCAN_TIMEOUT.max(wait),
        (false, true) => began + wait,
        (false, false) => began,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Stand, TOPIC};

    /// The number of matching records, and the size of the records between them.
    const FOUND: usize = 160;
    const OTHER_BYTES: usize = 100_000;

    #[test]
    fn filter_matches_do_not_pin_the_rest_of_their_fetch_in_memory() {
        let stand = Stand::start();
        let other = vec![b'x'; OTHER_BYTES];
        stand.store(&[b"rare".as_slice(), &other].repeat(FOUND));
        let query = Parameters::of_query(&"/x?value=rare&limit=1000".parse().unwrap(), READ).unwrap();
        let mut found = Vec::new();
        let find = async {
            let client = stand.caller.broker.client().await.unwrap();
            let selection = Selection::of(&query, Start::Beginning).unwrap();
            let mut scan =
                Scan::begin(client, TOPIC, selection.find(client, TOPIC).await.unwrap()).await.unwrap();
            let (mut filter, mut limits) = (Filter::of(&query), Limits::of(&query).unwrap());
            let mut reservation = stand.app.response_budget.reserve();
            // On a slow host, one call ends at `SCAN_TIMEOUT` with only some of the records.
            while found.len() < FOUND {
                let more =
                    collect_records(&stand.app, &mut scan, &mut filter, &mut limits, &mut reservation).await;
                let before = found.len();
                found.extend(more.unwrap());
                assert!(found.len() > before);
            }
        };
        let held = allocation_counter::measure(|| stand.runtime.block_on(find));
        assert_eq!(found.len(), FOUND);
        assert!(held.bytes_max < (FOUND * OTHER_BYTES / 2) as u64, "{held:?}");
    }

    #[test]
    fn recreated_topic_can_be_read() {
        let stand = Stand::start();
        stand.store(&[b"former".as_slice()]);
        stand.renew_topic();
        let query = Parameters::of_query(&"/x".parse().unwrap(), READ).unwrap();
        let records = stand.runtime.block_on(async {
            let client = stand.caller.broker.client().await.unwrap();
            let selection = Selection::of(&query, Start::Beginning).unwrap();
            let positions = selection.find(client, TOPIC).await.unwrap();
            Scan::begin(client, TOPIC, positions).await.unwrap().next().await.unwrap()
        });
        assert_eq!(records[0].value.as_deref(), Some(&b"new"[..]));
    }

    #[test]
    fn read_waits_for_new_records_only_if_it_has_none() {
        let (began, wait) = (traffic::now(), Duration::from_secs(1));
        assert_eq!(deadline(began, true, true, wait), began + SCAN_TIMEOUT);
        assert_eq!(deadline(began, false, true, wait), began + wait);
        assert_eq!(deadline(began, false, false, wait), began);
    }

    #[test]
    fn response_uses_no_more_memory_than_its_records_reserved() {
        let position = || PositionDocument { partition: u32::MAX, offset: i64::MAX, end_offset: i64::MAX };
        let record = Box::<str>::from(r#""tea""#);
        let counted = envelope_bytes(2) + 2 * (record.len() + 1);
        let messages = vec![record.clone(), record];
        let response =
            MessagesDocument { messages, next: vec![position(), position()], scanned: Some(u32::MAX) };
        let text = response.to_json();
        assert!(text.capacity() <= counted, "{text}");
        let expected =
            serde_json::json!({ "messages": ["tea", "tea"], "next": response.next, "scanned": u32::MAX });
        assert_eq!(serde_json::from_str::<serde_json::Value>(&text).unwrap(), expected);
    }
}
