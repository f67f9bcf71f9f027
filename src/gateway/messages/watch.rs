//! Streams records as events. Each event's id holds the positions after its record.

use core::fmt::Write;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use ringmain_client::{Client, PartitionIndex, Record, Topic};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::filter::Filter;
use super::reader::Reader;
use super::scan::{Scan, check_topic};
use super::selection::{ReadPosition, Selection, check_stream_partitions};
use super::tags::{names_topics, topic_tag};
use crate::callers::Caller;
use crate::live::{Events, KEEP_ALIVE_INTERVAL};
use crate::problem::Problem;
use crate::{App, traffic};

/// A partition that lost its leader has a new one by then, unless this node is isolated.
const ELECTION_GRACE: Duration = Duration::from_secs(1);
/// A client that accepts no event for this long is stalled. Only the events already sent to it stay in memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The topic being streamed.
struct StreamedTopic {
    client: Client,
    /// The topic's metadata when the stream began.
    topic: Arc<Topic>,
    /// Whether added partitions are read too.
    follows_new_partitions: bool,
    /// The end of each event id, which identifies the topic.
    id_suffix: String,
}

/// The outcome of sending fetched records.
enum SendOutcome {
    /// All matching records were sent or queued.
    All,
    /// The client has stalled. The remaining records must be read again.
    Stalled,
    /// The client is gone.
    Disconnected,
}

/// Streams records from `selection` until the client disconnects.
pub(super) async fn watch(
    app: &App,
    caller: Arc<Caller>,
    topic: String,
    reader: Option<Reader>,
    selection: Selection,
    filter: Filter,
) -> Result<Response, Problem> {
    let client = caller.broker.client().await?;
    // Refresh before resolving positions, so that no partition added in between is missed.
    let known = client.refreshed_topic(&topic).await?;
    let (positions, gap) = selection.find_with_gap(client, &topic).await?;
    check_stream_partitions(&positions)?;
    let id_suffix =
        if names_topics(app).await? { format!("@{:08x}", topic_tag(known.id)) } else { String::new() };
    let followed = StreamedTopic {
        client: client.clone(),
        id_suffix,
        topic: known,
        follows_new_partitions: selection.selects_all(),
    };
    let scan = followed.read_from(positions).await?;
    let (mut events, response) = Events::open(app, Arc::clone(&caller))?;
    tokio::spawn(async move {
        // The stream goes on after this event.
        if let Some(gap) = gap {
            events.fail(&gap).await;
        }
        send(events, followed, reader, scan, filter).await;
    });
    Ok(response)
}

impl StreamedTopic {
    /// Starts reading, or resumes after a pause during which the topic may have been recreated.
    async fn read_from(&self, positions: BTreeMap<PartitionIndex, ReadPosition>) -> Result<Scan, Problem> {
        let scan = Scan::begin(&self.client, &self.topic.name, positions).await?;
        check_topic(&self.client, &self.topic.name, self.topic.id).await?;
        if self.follows_new_partitions {
            scan.follow(&self.topic);
        }
        Ok(scan)
    }
}

async fn send(
    mut events: Events,
    followed: StreamedTopic,
    mut reader: Option<Reader>,
    mut scan: Scan,
    mut filter: Filter,
) {
    // Send this immediately, so that the client knows it is connected.
    let mut is_connected = events.send_position(&event_id(&scan, None, &followed)).await;
    let mut last_sent = traffic::now();
    while is_connected {
        if let Some(reader) = &mut reader {
            reader.record_reading(&followed.client, &followed.topic.name, scan.positions().keys().copied());
        }
        let fetched = tokio::select! {
            fetched = timeout_at(last_sent + KEEP_ALIVE_INTERVAL, scan.next()) => fetched,
            () = events.ended() => return,
        };
        match fetched {
            Ok(Ok(records)) => {
                match send_matching(&mut events, &followed, &mut scan, records, &mut filter, &mut last_sent)
                    .await
                {
                    SendOutcome::All => {}
                    SendOutcome::Stalled => {
                        let Some(again) = wait(&mut events, &followed, scan).await else { return };
                        (scan, last_sent) = (again, traffic::now());
                    }
                    SendOutcome::Disconnected => return,
                }
            }
            Ok(Err(problem)) => {
                // The stream ends whether or not the client receives this.
                events.fail(&problem).await;
                return;
            }
            // The position may have advanced past records that the filter rejected.
            Err(_) => {
                let id = event_id(&scan, None, &followed);
                if let Err(problem) = check_leaders(&followed.client, &followed.topic.name, &id).await {
                    events.fail(&problem).await;
                    return;
                }
                is_connected = events.send_position(&id).await;
                last_sent = traffic::now();
            }
        }
    }
}

/// Sends the matching records. `last_sent` is the time of the last event.
async fn send_matching(
    events: &mut Events,
    followed: &StreamedTopic,
    scan: &mut Scan,
    records: Vec<Record>,
    filter: &mut Filter,
    last_sent: &mut Instant,
) -> SendOutcome {
    for record in &records {
        let text = match filter.select(record).await {
            Ok(Some(document)) => serde_json::to_string(&document).expect("documents have text for keys"),
            Ok(None) => continue,
            Err(error) => {
                events.fail(&error.into()).await;
                return SendOutcome::Disconnected;
            }
        };
        let id = event_id(scan, Some(record), followed);
        match timeout(STALL_TIMEOUT, events.send(Some(&id), text)).await {
            Ok(true) => *last_sent = traffic::now(),
            Ok(false) => return SendOutcome::Disconnected,
            Err(_) => {
                scan.rewind_to(record);
                return SendOutcome::Stalled;
            }
        }
    }
    SendOutcome::All
}

/// Releases the fetched data until the client catches up, then resumes. Returns `None` if that is impossible.
async fn wait(events: &mut Events, followed: &StreamedTopic, scan: Scan) -> Option<Scan> {
    let positions = scan.positions().clone();
    drop(scan);
    if !events.drained().await {
        return None;
    }
    match followed.read_from(positions).await {
        Ok(scan) => Some(scan),
        Err(problem) => {
            events.fail(&problem).await;
            None
        }
    }
}

/// Checks that a client reconnecting with this event id would be served now. A node isolated from its cluster gets no more records, which a
/// connected client would mistake for an idle topic.
///
/// # Errors
/// Returns an error if such a client would have to retry later.
async fn check_leaders(client: &Client, topic: &str, id: &str) -> Result<(), Problem> {
    let Some(selection) = Selection::resume_after(id) else { return Ok(()) };
    if !selection.find_with_gap(client, topic).await.is_err_and(|problem| problem.is_transient()) {
        return Ok(());
    }
    sleep(ELECTION_GRACE).await;
    match selection.find_with_gap(client, topic).await {
        Err(problem) if problem.is_transient() => Err(problem),
        _ => Ok(()),
    }
}

/// Returns the event id for the current positions, or for those just after `record`. [`Selection::resume_after`] parses it.
fn event_id(scan: &Scan, record: Option<&Record>, followed: &StreamedTopic) -> String {
    let mut id = String::new();
    for (&partition, reading) in scan.positions() {
        let record = record.filter(|record| record.partition == partition);
        let next = record.map_or(reading.next, |record| record.offset.plus(1));
        let comma = if id.is_empty() { "" } else { "," };
        write!(id, "{comma}{partition}:{next}").expect("writing to memory does not fail");
    }
    id + &followed.id_suffix
}

#[cfg(test)]
mod tests {
    use core::future::poll_fn;
    use core::pin::Pin;

    use futures_core::Stream;
    use ringmain_client::{CreateTopicRequest, ErrorCode, Offset, Start};

    use super::*;
    use crate::messages::read::READ;
    use crate::parameters::Parameters;
    use crate::testing::{Stand, TOPIC};

    const FOLLOWERS: usize = 4;
    const RECORDS: usize = 4;
    const RECORD_BYTES: usize = 900_000;

    #[test]
    fn stalled_client_holds_no_records_and_misses_none() {
        let stand = Stand::start();
        stand.store(&[vec![b'x'; RECORD_BYTES].as_slice(); RECORDS]);
        let (app, runtime) = (&stand.app, &stand.runtime);
        let query = Parameters::of_query(&"/x?offset=start".parse().unwrap(), READ).unwrap();
        let mut streams = Vec::new();
        let follow = async {
            for _ in 0..FOLLOWERS {
                let selection = Selection::of(&query, Start::End).unwrap();
                let response = watch(
                    app,
                    Arc::clone(&stand.caller),
                    TOPIC.to_owned(),
                    None,
                    selection,
                    Filter::default(),
                )
                .await;
                streams.push(response.unwrap().into_body().into_data_stream());
            }
            sleep(STALL_TIMEOUT).await;
        };
        let mut held = allocation_counter::measure(|| runtime.block_on(follow)).bytes_current;
        let began = traffic::now();
        while held > (FOLLOWERS * RECORD_BYTES) as i64 {
            assert!(traffic::now() - began < Duration::from_secs(20), "they hold {held} bytes");
            let go_on = async {
                sleep(STALL_TIMEOUT).await;
            };
            held += allocation_counter::measure(|| runtime.block_on(go_on)).bytes_current;
        }

        let expected: Vec<String> = (1..=RECORDS).map(|next| format!("0:{next}")).collect();
        for stream in &mut streams {
            let mut ids = Vec::new();
            while ids.len() < RECORDS {
                let event = poll_fn(|context| Pin::new(&mut *stream).poll_next(context));
                let event = runtime.block_on(event).unwrap().unwrap();
                // Events without an id are comments.
                let named =
                    event.strip_prefix(b"id: ").and_then(|event| event.split(|&byte| byte == b'@').next());
                ids.extend(named.map(|id| String::from_utf8_lossy(id).into_owned()));
            }
            assert_eq!(ids, expected);
        }
    }

    #[test]
    fn stalled_client_is_notified_that_the_topic_was_recreated() {
        let stand = Stand::start();
        stand.runtime.block_on(async {
            let client = stand.caller.broker.client().await.unwrap();
            let topic = client.refreshed_topic(TOPIC).await.unwrap();
            let followed = StreamedTopic {
                client: client.clone(),
                topic,
                follows_new_partitions: true,
                id_suffix: String::new(),
            };
            let positions =
                BTreeMap::from([(PartitionIndex(0), ReadPosition { next: Offset(5), end: Offset(5) })]);
            assert!(followed.read_from(positions.clone()).await.is_ok());
            client.delete_topic(TOPIC).await.unwrap();
            client.create_topic(CreateTopicRequest::new(TOPIC, 1)).await.unwrap();
            client.refreshed_topic(TOPIC).await.unwrap();
            let problem = followed.read_from(positions).await.unwrap_err();
            assert!(problem.is(ErrorCode::UnknownTopicOrPartition), "{problem:?}");
        });
    }
}
