//! Collects cluster-wide state for a bundle: topics, groups, transactions, users, ACLs and quotas.
//!
//! The bundle only includes documents that have no field for a record, a key or a password.

use std::collections::BTreeMap;
use std::time::Duration;

use ringmain_admin::acls::with_mirrors;
use ringmain_admin::consumers::{explain, look};
use ringmain_admin::documents::{
    AclsDocument, Ends, ExplanationDocument, GroupDocument, QuotasDocument, TopicDocument,
    TransactionDocument, TransactionsDocument, UsersDocument,
};
use ringmain_client::{Client, ClientError, ErrorCode};
use ringmain_commands::clock::{instant, now};
use ringmain_commands::failure::Failure;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::messages::TopicMetadata;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::contents::Contents;

/// The maximum number of concurrent requests about topics or groups.
const CONCURRENT_QUERIES_MAX: usize = 32;
/// A request that others are queued behind gets the timeout divided by this number.
const TIMEOUT_DIVISOR: u32 = 5;
/// The maximum number of missing items that are listed by name for one reason.
const NAMED_MAX: usize = 5;

/// The result for each name, or `None` if no time was left to send the request.
type Responses<T> = BTreeMap<String, Option<Result<T, ClientError>>>;

/// Adds all cluster-wide state. The parts run concurrently, and each takes at most twice `timeout`.
pub(super) async fn gather(contents: &mut Contents, client: &Client, timeout: Duration) {
    let (topics, groups, transactions, users, acls, quotas) = tokio::join!(
        topics(client, timeout),
        groups(client, timeout),
        within(timeout, client.list_transactions(false)),
        within(timeout, client.list_users()),
        within(timeout, async { with_mirrors(client, AclsDocument::new(client.list_acls().await?)).await }),
        within(timeout, client.list_quotas()),
    );
    contents.append(topics);
    contents.append(groups);
    let transactions = transactions.map(|response| TransactionsDocument {
        transactions: response.into_iter().map(TransactionDocument::new).collect(),
    });
    contents.add(
        "transactions.json",
        "transactional ids, and their last transactions",
        transactions.map_err(Failure::from),
    );
    let users = users.map(UsersDocument::new);
    contents.add("users.json", "names of users, and how they log in", users.map_err(Failure::from));
    contents.add("permissions.json", "access control lists", acls.map_err(Failure::from));
    let quotas = quotas.map(|response| QuotasDocument::new(&response.quotas));
    contents.add("quotas.json", "client quotas", quotas.map_err(Failure::from));
}

async fn topics(client: &Client, timeout: Duration) -> Contents {
    const FILE: &str = "topics.json";
    let mut contents = Contents::default();
    let known = match within(timeout, client.known_topics()).await {
        Ok(known) => known,
        Err(error) => {
            contents.lack(FILE, &Failure::from(error).text());
            return contents;
        }
    };
    let names =
        || known.iter().map(|topic| (topic.name.clone(), (client.clone(), topic.name.clone()))).collect();
    let whole = known.iter().map(|topic| (topic.name.clone(), (client.clone(), topic.clone()))).collect();
    // Separate requests, so that a leaderless partition only delays its offsets.
    let (described, replicas, ends, sizes) = tokio::join!(
        query_each(names(), timeout, |(client, name): (Client, String)| async move {
            client.describe_topic(&name).await
        }),
        query_each(names(), timeout, |(client, name): (Client, String)| async move {
            client.describe_replicas(&name).await
        }),
        query_each(whole, timeout, |(client, topic): (Client, TopicMetadata)| async move {
            client.ends(&[topic]).await
        }),
        within(timeout, client.topic_sizes()),
    );
    let described = successful_responses(&mut contents, "topics", described);
    let replicas = successful_responses(&mut contents, "replicas of topics", replicas);
    let ends = successful_responses(&mut contents, "offsets of topics", ends);
    let sizes = sizes.map_err(|error| contents.lack("sizes of topics", &Failure::from(error).text())).ok();
    let documents = described.iter().map(|(name, topic)| {
        let of_partitions = topic.partitions.iter().map(|partition| {
            let found =
                ends.get(name).and_then(|ends| ends.get(&PartitionId::new(topic.id, partition.index)));
            (partition.index, found.map(|ends| (ends.start, ends.stored_end)).ok_or_else(unreported))
        });
        let mut document = TopicDocument::new(topic, &of_partitions.collect::<Ends>());
        if let Some(replicas) = replicas.get(name) {
            document = document.with_replicas(replicas);
        }
        if let Some(sizes) = &sizes {
            document = document.with_size(sizes);
        }
        document
    });
    let document = json!({ "topics": documents.collect::<Vec<_>>() });
    contents.add(FILE, "topics with their settings, leaders, replicas and offsets", Ok(document));
    contents
}

async fn groups(client: &Client, timeout: Duration) -> Contents {
    const FILE: &str = "groups.json";
    let mut contents = Contents::default();
    let listed = match within(timeout, client.list_groups("")).await {
        Ok(listed) => listed,
        Err(error) => {
            contents.lack(FILE, &Failure::from(error).text());
            return contents;
        }
    };
    let names =
        listed.into_iter().map(|listing| (listing.group.clone(), (client.clone(), listing.group))).collect();
    let statuses =
        query_each(
            names,
            timeout,
            |(client, name): (Client, String)| async move { look(&client, &name).await },
        );
    let statuses = successful_responses(&mut contents, "groups", statuses.await);
    let documents = statuses.values().map(|status| {
        let explanation = ExplanationDocument::new(status, explain(status, now()));
        json!({ "description": GroupDocument::new(status), "explanation": explanation })
    });
    let document = json!({ "groups": documents.collect::<Vec<Value>>() });
    contents.add(FILE, "consumer groups with their members and lag, explained", Ok(document));
    contents
}

/// Runs `request` for each item with bounded concurrency, within `timeout` in total.
async fn query_each<Q, T, F>(
    queries: Vec<(String, Q)>,
    timeout: Duration,
    request: impl Fn(Q) -> F,
) -> Responses<T>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ClientError>> + Send + 'static,
{
    let began = instant();
    let (mut results, mut in_flight) = (Responses::new(), JoinSet::new());
    let count = queries.len();
    for (position, (name, query)) in queries.into_iter().enumerate() {
        if in_flight.len() >= CONCURRENT_QUERIES_MAX {
            results.extend(in_flight.join_next().await.and_then(Result::ok));
        }
        let left = timeout.saturating_sub(instant().saturating_duration_since(began));
        results.insert(name.clone(), (!left.is_zero()).then(|| Err(no_response())));
        if !left.is_zero() {
            let result = within(request_timeout(count - position, left, timeout), request(query));
            in_flight.spawn(async move { (name, Some(result.await)) });
        }
    }
    results.extend(in_flight.join_all().await);
    results
}

/// Returns the timeout of the next request, given the number remaining. The last requests block no others, so they get all the time left.
fn request_timeout(queries: usize, left: Duration, timeout: Duration) -> Duration {
    if queries > CONCURRENT_QUERIES_MAX { left.min(timeout / TIMEOUT_DIVISOR) } else { left }
}

async fn within<T>(
    timeout: Duration,
    result: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    tokio::time::timeout(timeout, result).await.unwrap_or_else(|_| Err(no_response()))
}

fn no_response() -> ClientError {
    ClientError::timed_out("an answer")
}

/// Returns the error for a partition whose offsets are unknown.
fn unreported() -> ClientError {
    ClientError::refused(ErrorCode::TimedOut, "no leader has reported them")
}

/// Returns the successful responses. Records the failures as missing, one line per error code.
fn successful_responses<T>(
    contents: &mut Contents,
    what: &str,
    results: Responses<T>,
) -> BTreeMap<String, T> {
    let mut found = BTreeMap::new();
    let mut failed: BTreeMap<Option<&str>, (Vec<String>, Option<ClientError>)> = BTreeMap::new();
    for (name, result) in results {
        let error = match result {
            Some(Ok(result)) => {
                found.insert(name, result);
                continue;
            }
            Some(Err(error)) => Some(error),
            None => None,
        };
        let kind = error.as_ref().map(|error| error.code().name());
        failed.entry(kind).or_insert((Vec::new(), error)).0.push(format!("{name:?}"));
    }
    for (names, error) in failed.into_values() {
        let (named, others) = names.split_at(names.len().min(NAMED_MAX));
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        let why = error.map_or_else(
            || "not asked, because others used up the time; raise --timeout".to_owned(),
            |error| Failure::from(error).text(),
        );
        contents.lack(&format!("{what} {}{more}", named.join(", ")), &why);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_fails_is_missing_in_one_line_and_costs_no_other_answer() {
        let queries = (0..100).map(|number| (format!("t{number:02}"), number)).collect();
        let request = |number: u32| async move {
            let refused = ClientError::refused(ErrorCode::InvalidRequest, "no");
            if number < 7 { Err(refused) } else { Ok(number) }
        };
        let mut contents = Contents::default();
        let found = successful_responses(
            &mut contents,
            "topics",
            query_each(queries, Duration::from_secs(3_600), request).await,
        );
        assert_eq!((found.len(), found["t99"], contents.missing.len()), (93, 99, 1));
        assert_eq!(contents.missing[0].what, r#"topics "t00", "t01", "t02", "t03", "t04" and 2 more"#);
    }

    #[tokio::test]
    async fn who_never_answers_is_given_up() {
        let queries = (0..100).map(|number| (format!("t{number}"), ())).collect();
        let results: Responses<()> =
            query_each(queries, Duration::from_millis(1), |()| std::future::pending()).await;
        assert_eq!(results.values().filter(|result| !matches!(result, Some(Ok(())))).count(), 100);
    }

    #[test]
    fn a_question_that_others_wait_for_has_little_time() {
        let time = |queries, left| {
            request_timeout(queries, Duration::from_millis(left), Duration::from_secs(5)).as_millis()
        };
        assert_eq!([time(33, 4000), time(33, 300), time(32, 4000)], [1000, 300, 4000]);
    }

    #[tokio::test]
    async fn what_was_not_asked_is_not_said_to_have_timed_out() {
        let results =
            query_each(vec![("t".to_owned(), ())], Duration::ZERO, |()| std::future::ready(Ok(()))).await;
        let mut contents = Contents::default();
        assert!(successful_responses(&mut contents, "topics", results).is_empty());
        assert!(contents.missing[0].why.starts_with("not asked"));
    }
}
