//! Server-Sent Events: streams documents whenever they change, and records as they arrive.

use core::convert::Infallible;
use core::pin::Pin;
use core::task::{Context, Poll};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_core::Stream;
use serde::Serialize;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::App;
use super::callers::{Caller, RequestCaller};
use super::coding::prefers;
use super::problem::Problem;
use super::response::json;
use super::response_budget::{ResponseBudget, SMALL_BYTES_MAX};
use super::server::closed;
use super::streams::StreamPermit;

pub(super) const EVENT_STREAM: &str = "text/event-stream";
/// How often a document is checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// After this long without an event, a comment is sent so that proxies keep the connection open.
pub(super) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// The reconnect delay for a client that cannot be served now.
const RECONNECT_DELAY: Duration = Duration::from_secs(3);
/// Maximum number of events queued for a slow reader. A large event waits until the queue is empty.
const EVENTS_MAX: usize = 16;

/// Whether the client requests an event stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct WantsStream(pub(super) bool);

impl<S: Sync> FromRequestParts<S> for WantsStream {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self(prefers(&parts.headers, EVENT_STREAM, "application/json")))
    }
}

/// Responds with a document. A client that requests a stream also gets each changed version.
pub(super) async fn respond<D, F>(
    app: Arc<App>,
    RequestCaller(caller): RequestCaller,
    WantsStream(watching): WantsStream,
    look: impl Fn(Arc<Caller>) -> F + Send + 'static,
) -> Result<Response, Problem>
where
    D: Serialize + Send,
    F: Future<Output = Result<D, Problem>> + Send + 'static,
{
    let first = look(Arc::clone(&caller)).await?;
    if !watching {
        return Ok(json(&first));
    }
    let look = move |caller| -> DocumentFuture {
        let fetching = look(caller);
        Box::pin(async move { fetching.await.map(|document| text_of(&document)) })
    };
    stream_changes(&app, caller, text_of(&first), Box::new(look))
}

/// A future that fetches a document's text.
type DocumentFuture = Pin<Box<dyn Future<Output = Result<String, Problem>> + Send>>;

/// Streams a document and each changed version. Not generic, so that it is compiled once for all routes.
fn stream_changes(
    app: &App,
    caller: Arc<Caller>,
    text: String,
    look: Box<dyn Fn(Arc<Caller>) -> DocumentFuture + Send>,
) -> Result<Response, Problem> {
    let (mut events, response) = Events::open(app, Arc::clone(&caller))?;
    tokio::spawn(async move {
        let mut shown = Some(digest(&text));
        let mut is_connected = events.send(None, text).await;
        let mut silent = Duration::ZERO;
        while is_connected && !events.ended_within(POLL_INTERVAL).await {
            silent += POLL_INTERVAL;
            let fetched = tokio::select! {
                fetched = look(Arc::clone(&caller)) => fetched,
                () = events.ended() => return,
            };
            match fetched {
                Ok(text) => {
                    let seen = Some(digest(&text));
                    if seen != shown {
                        is_connected = events.send(None, text).await;
                        (shown, silent) = (seen, Duration::ZERO);
                    } else if silent >= KEEP_ALIVE_INTERVAL {
                        is_connected = events.keep_alive().await;
                        silent = Duration::ZERO;
                    }
                }
                Err(problem) => {
                    is_connected = events.fail(&problem).await && problem.is_transient();
                    // Resend the document after the failure, so that the client sees the recovery.
                    shown = None;
                }
            }
        }
    });
    Ok(response)
}

fn text_of(document: &impl Serialize) -> String {
    serde_json::to_string(document).expect("documents have text for keys")
}

/// Hashes a document, so that hundreds of streams do not each keep a large text.
fn digest(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

/// A stream of events to one client.
#[derive(Debug)]
pub(super) struct Events {
    sender: mpsc::Sender<Bytes>,
    budget: ResponseBudget,
    closing: watch::Receiver<bool>,
    /// The stream's caller. The stream ends when the broker rejects it.
    caller: Arc<Caller>,
    _permit: StreamPermit,
}

impl Events {
    /// Opens a stream and returns it with the response that carries it.
    ///
    /// # Errors
    /// Returns an error if there are too many streams, which must leave connections for other requests.
    pub(super) fn open(app: &App, caller: Arc<Caller>) -> Result<(Self, Response), Problem> {
        let permit = app.streams.acquire(&caller.party)?;
        let (sender, receiver) = mpsc::channel(EVENTS_MAX);
        let headers =
            [("content-type", EVENT_STREAM), ("cache-control", "no-store"), ("x-accel-buffering", "no")];
        let response = (headers, Body::from_stream(Chunks(receiver))).into_response();
        let (budget, closing) = (app.response_budget.clone(), app.closing.clone());
        Ok((Self { sender, budget, closing, caller, _permit: permit }, response))
    }

    /// Sends one line of data. The client presents `id` when it reconnects. Returns false if the client is gone.
    pub(super) async fn send(&mut self, id: Option<&str>, data: String) -> bool {
        let id = id.map_or(String::new(), |id| format!("id: {id}\n"));
        let event = format!("{id}data: {data}\n\n");
        // Free the data first, because the client may be slow.
        drop(data);
        self.put(event).await
    }

    /// Sends an error event.
    pub(super) async fn fail(&mut self, problem: &Problem) -> bool {
        self.put(event_of(problem)).await
    }

    /// Sends a comment with the client's position, which it presents when it reconnects, even if it has received no event.
    pub(super) async fn send_position(&mut self, id: &str) -> bool {
        self.put(format!(":\nid: {id}\n\n")).await
    }

    /// Sends a comment.
    pub(super) async fn keep_alive(&mut self) -> bool {
        self.put(":\n\n".to_owned()).await
    }

    /// Waits until the client has read everything sent. Returns false if the client is gone or the node stops.
    pub(super) async fn drained(&mut self) -> bool {
        tokio::select! {
            budget = self.sender.reserve_many(EVENTS_MAX) => budget.is_ok(),
            () = closed(&mut self.closing) => false,
            () = self.caller.rejected() => false,
        }
    }

    /// Waits at most `time`. Returns true if the client is gone or the node stops.
    pub(super) async fn ended_within(&mut self, time: Duration) -> bool {
        timeout(time, self.ended()).await.is_ok()
    }

    /// Waits until the client is gone or rejected, or the node stops.
    pub(super) async fn ended(&mut self) {
        tokio::select! {
            () = self.sender.closed() => {}
            () = closed(&mut self.closing) => {}
            () = self.caller.rejected() => {}
        }
    }

    async fn put(&mut self, event: String) -> bool {
        let slots = if event.len() > SMALL_BYTES_MAX { EVENTS_MAX } else { 1 };
        let (event, continues) = match self.budget.hold(event.into()) {
            Ok(event) => (event, true),
            // End the stream. A client that reconnects resumes at its position.
            Err(problem) => (event_of(&problem).into(), false),
        };
        tokio::select! {
            budget = self.sender.reserve_many(slots) => {
                let Some(permit) = budget.ok().and_then(|mut budget| budget.next()) else { return false };
                permit.send(event);
                continues
            }
            () = closed(&mut self.closing) => false,
            () = self.caller.rejected() => false,
        }
    }
}

/// Responds to a client that reconnects during a transient error. Browsers reconnect automatically only as long as they get a stream, and
/// never after another status.
pub(super) fn reconnect_later(problem: &Problem) -> Response {
    let events = format!("retry: {}\n{}", RECONNECT_DELAY.as_millis(), event_of(problem));
    ([("content-type", EVENT_STREAM), ("cache-control", "no-store")], events).into_response()
}

fn event_of(problem: &Problem) -> String {
    format!("event: problem\ndata: {}\n\n", problem.text())
}

/// A stream of body chunks.
struct Chunks(mpsc::Receiver<Bytes>);

impl Stream for Chunks {
    type Item = Result<Bytes, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_recv(context).map(|chunk| chunk.map(Ok))
    }
}
