//! The routes for a group's settings and a queue's dead letters.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing;
use ringmain_admin::documents::{GroupSettingsDocument, RedriveDocument, Schema, requests};
use ringmain_admin::queues::{self, Redrive};
use ringmain_client::{Client, ConfigEntry, Start};
use ringmain_metadata::group_settings::GroupSetting;
use ringmain_metadata::share_settings::DEAD_LETTER_TOPIC;

use crate::body::command;
use crate::callers::RequestCaller;
use crate::problem::Problem;
use crate::response::{PathParameters, json};
use crate::routes::{JSON, Route};

/// The most letters that one request sends back.
const LETTERS_MAX: u64 = 10_000;
/// How long a redrive waits for each read and write.
const REDRIVE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) const ROUTES: &[Route] = &[
    Route {
        method: "get",
        path: "/v1/groups/{group}/settings",
        summary: "The settings of a consumer group or queue, which need not exist.",
        query: &[],
        headers: &[],
        takes: &[],
        success: (&[200], GroupSettingsDocument::schema),
        error_statuses: &[],
        by: || routing::get(settings),
    },
    Route {
        method: "patch",
        path: "/v1/groups/{group}/settings",
        summary: "Changes the settings of a consumer group or queue, all or none.",
        query: &[],
        headers: &[],
        takes: &[(JSON, GroupChange::request_schema)],
        success: (&[200], GroupSettingsDocument::schema),
        error_statuses: &[404, 409],
        by: || routing::patch(configure),
    },
    Route {
        method: "post",
        path: "/v1/groups/{group}/redrive",
        summary: "Sends a queue's dead letters back to their topics, except those that have been sent before.",
        query: &[],
        headers: &[],
        takes: &[(JSON, RedriveRequest::request_schema)],
        success: (&[200], RedriveDocument::schema),
        error_statuses: &[404, 409],
        by: || routing::post(redrive),
    },
];

requests! {
    /// Settings to change.
    struct GroupChange {
        /// Settings to set.
        set: Option<BTreeMap<String, String>>,
        /// Settings to reset to their defaults.
        unset: Option<Vec<String>>,
        /// Keep failed jobs in this topic. It is created if it is missing, and set to accept dead letters.
        dead_letter_topic: Option<String>,
    }

    /// The dead letters to send back.
    struct RedriveRequest {
        /// Only letters from this topic.
        topic: Option<String>,
        /// Send the letters to this topic instead of their own, even if they replace its keys' values.
        to: Option<String>,
        /// Only letters whose key contains this.
        key: Option<String>,
        /// Only letters whose value contains this.
        value: Option<String>,
        /// Only letters whose reason or worker's error contains this.
        reason: Option<String>,
        /// The most letters to send; 10000 by default and at most.
        limit: Option<u64>,
        /// Have the other queues of the jobs' topics skip them; true by default.
        only_this_queue: Option<bool>,
        /// Give up the letters that cannot be sent, so that later runs leave them out.
        discard_skipped: Option<bool>,
        /// Only count the letters.
        dry_run: Option<bool>,
    }
}

async fn describe(client: &Client, group: &str) -> Result<Response, Problem> {
    Ok(json(&GroupSettingsDocument::new(group, &queues::settings(client, group).await?)))
}

async fn settings(
    RequestCaller(caller): RequestCaller,
    PathParameters(group): PathParameters<String>,
) -> Result<Response, Problem> {
    describe(caller.broker.client().await?, &group).await
}

async fn configure(
    RequestCaller(caller): RequestCaller,
    PathParameters(group): PathParameters<String>,
    request: Request,
) -> Result<Response, Problem> {
    let GroupChange { set, unset, dead_letter_topic } = command(request).await?;
    let (mut set, unset) = (set.unwrap_or_default(), unset.unwrap_or_default());
    set.extend(dead_letter_topic.clone().map(|topic| (DEAD_LETTER_TOPIC.to_owned(), topic)));
    // The broker checks them too, but only after the topic has been created.
    for (key, value) in
        set.iter().map(|(key, value)| (key, Some(value))).chain(unset.iter().map(|key| (key, None)))
    {
        let setting = GroupSetting::all().find(|it| it.key == key);
        let setting = setting.ok_or_else(|| Problem::invalid(format!("groups have no setting {key:?}")))?;
        value.map_or(Ok(()), |value| setting.check(value).map(drop)).map_err(Problem::invalid)?;
    }
    let client = caller.broker.client().await?;
    if let Some(topic) = &dead_letter_topic {
        queues::enable_dead_letters(client, &group, topic).await?;
    }
    let set = Vec::from_iter(set.into_iter().map(|(key, value)| ConfigEntry { key, value }));
    if !set.is_empty() || !unset.is_empty() {
        queues::alter_settings(client, &group, &set, &unset).await?;
    }
    describe(client, &group).await
}

async fn redrive(
    RequestCaller(caller): RequestCaller,
    PathParameters(group): PathParameters<String>,
    request: Request,
) -> Result<Response, Problem> {
    let RedriveRequest { topic, to, key, value, reason, limit, only_this_queue, discard_skipped, dry_run } =
        command(request).await?;
    let count = Some(limit.unwrap_or(LETTERS_MAX)).filter(|&count| count <= LETTERS_MAX);
    let count = count.ok_or_else(|| Problem::invalid(format!("limit is at most {LETTERS_MAX}")))?;
    let client = caller.broker.client().await?;
    let pending = queues::PendingLetters::await_written(client, &group).await?;
    let (settings, only) = (queues::settings(client, &group).await?, topic.as_deref());
    let topics =
        queues::dead_letter_topics(client, &group, &settings, only.as_slice()).await?.ok_or_else(|| {
            let detail = format!(
                "found no topic that queue {group:?} has read; check its name, or give the jobs' topic"
            );
            Problem::new(StatusCode::CONFLICT, "no_dead_letter_topic", detail)
        })?;
    let request = Redrive {
        group: &group,
        dead_letter_topics: &topics,
        pending: &pending,
        from: Start::Beginning,
        topic: topic.as_deref(),
        to: to.as_deref(),
        key: key.as_deref(),
        value: value.as_deref(),
        reason: reason.as_deref(),
        count,
        former_name: None,
        unprotected: false,
        only_this_queue: only_this_queue.unwrap_or(true),
        discard_skipped: discard_skipped.unwrap_or(false),
        dry_run: dry_run.unwrap_or(false),
        timeout: REDRIVE_TIMEOUT,
    };
    Ok(json(&queues::redrive(client, &request).await?))
}
