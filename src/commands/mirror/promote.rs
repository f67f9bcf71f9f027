//! `mirror promote`.

use std::cell::RefCell;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use ringmain_access::permissions::{Acl, Operation, USER};
use ringmain_admin::documents::mirror::{MirrorDocument, PromotedDocument, printable};
use ringmain_client::Client;
use ringmain_metadata::mirror_pattern;
use ringmain_metadata::topic_parts::TopicNames;
use ringmain_wire::native::mirror::{DENIED_WRITES, FENCED, MirrorRequest, MirrorStatus, TopicState};
use ringmain_wire::native::permissions::AlterAclsRequest;
use ringmain_wire::plural::counted;

use super::members::{await_stopped_workers, remove_stopped_readers};
use super::{labelled, or_dash, request};
use crate::clock::instant;
use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{Table, write_document, write_text};
use crate::session::{reporting_silence, with_client};

/// The pause between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The minimum interval between reports of what a promotion waits for.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10 * 60);
/// How long an attempt is waited for after the timeout. The broker cannot take it back, and it may wait for several hanging requests.
const LAST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2 * 60);
/// How long the broker may take to notice that a promotion is abandoned, and to make the source writable.
const UNFENCE_TIMEOUT: Duration = Duration::from_secs(20);

/// The arguments of `ringmain mirror promote`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain mirror promote old
  ringmain mirror promote old --topics 'orders.*'
  ringmain mirror promote old --force   # the source is lost

Without --force, it waits until producers have stopped and all records and group offsets are copied. It makes the topics of a Ringmain \
source read-only, and writable again if it fails; stop the producers of a Kafka source yourself. --timeout is 10m by default, \
and an attempt that is under way then gets up to 2m more.")]
pub struct PromoteArguments {
    /// The mirror.
    name: String,
    /// Promote only these topics: regular expressions, separated by commas [default: all].
    #[arg(long, value_name = "PATTERN")]
    topics: Option<String>,
    /// Do not wait for the source, and list what may be missing. Its topics become read-only once it responds.
    #[arg(long)]
    force: bool,
    /// Afterwards, remove the ACLs that deny this user, or Role:NAME, writes to the promoted topics. Can be repeated.
    #[arg(long, value_name = "USER")]
    remove_write_deny: Vec<String>,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// How far the attempts of a promotion have got.
#[derive(Default)]
struct Progress {
    waiting_for: Vec<String>,
    /// Whether the broker has yet to answer an attempt.
    is_attempting: bool,
    /// Whether no attempt may follow that one.
    is_last: bool,
    /// Whether some topics have stopped following their source.
    has_begun: bool,
}

/// Repeats a promotion until the topics accept producers, and reports on stderr what it waits for.
///
/// # Errors
/// Returns an error if a request fails or `timeout` passes.
pub async fn promote(
    client: &Client,
    name: &str,
    topics: Option<&str>,
    is_forced: bool,
    timeout: Option<Duration>,
    format: Format,
) -> Result<MirrorStatus, Failure> {
    let attempt =
        MirrorRequest::Promote { name: name.to_owned(), topics: topics.map(str::to_owned), is_forced };
    let waiting_for = vec!["the broker's response".to_owned()];
    let progress = RefCell::new(Progress { waiting_for, ..Progress::default() });
    let attempts = reporting_silence(client, format, async {
        if !is_forced {
            let status = request(client, MirrorRequest::Status(Some(name.to_owned()))).await?;
            // The first attempt reports an invalid pattern.
            let pattern = mirror_pattern::compile(topics.unwrap_or("*")).ok();
            let prefix = client.mirror_details(name).await?.options.prefix;
            let names: TopicNames = status.topics.iter().map(|it| &it.name).collect();
            let is_selected = |name: &str| {
                let name = names.whole_of(name);
                pattern.as_ref().is_some_and(|it| it.is_match(name.strip_prefix(&prefix).unwrap_or(name)))
            };
            let mirrored =
                status.topics.iter().filter(|it| it.state == TopicState::Mirroring && is_selected(&it.name));
            let (mirrored, started) = (Vec::from_iter(mirrored.map(|topic| &*topic.name)), instant());
            remove_stopped_readers(client, &mirrored).await?;
            await_stopped_workers(client, &mirrored, started).await?;
        }
        let (mut reported, mut next_report) = (Vec::new(), instant());
        loop {
            progress.borrow_mut().is_attempting = true;
            let status = request(client, attempt.clone()).await?;
            let reasons: Vec<String> = status.waiting_for.iter().map(|reason| printable(reason)).collect();
            let has_begun = status.topics.iter().any(|topic| topic.state == TopicState::Promoting);
            let before =
                progress.replace(Progress { waiting_for: reasons.clone(), has_begun, ..Progress::default() });
            if reasons.is_empty() || before.is_last {
                return Ok(status);
            }
            if reasons != reported && instant() >= next_report {
                for reason in &reasons {
                    note(format, "promotion_waits", &format!("waiting: {reason}"));
                }
                (reported, next_report) = (reasons, instant() + REPORT_INTERVAL);
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    });
    let Some(timeout) = timeout else { return attempts.await };
    let mut attempts = pin!(attempts);
    if let Ok(outcome) = tokio::time::timeout(timeout, &mut attempts).await {
        return outcome;
    }
    // A promotion that completed after a reported failure would shut out the clients that have stayed at the source.
    if progress.borrow().is_attempting {
        progress.borrow_mut().is_last = true;
        note(
            format,
            "promotion_waits",
            "the timeout has passed; waiting for the outcome of the last attempt",
        );
        if let Ok(outcome) = tokio::time::timeout(LAST_ATTEMPT_TIMEOUT, attempts).await {
            let status = outcome?;
            if status.waiting_for.is_empty() {
                return Ok(status);
            }
        }
    }
    let Progress { waiting_for, is_attempting, has_begun, .. } = progress.take();
    let message = format!("the promotion has not completed in time (waiting: {})", waiting_for.join("; "));
    let mut failure = Failure::failed("timed_out", message);
    if is_attempting || has_begun {
        failure = failure.hint("it may still succeed, so repeat the command or see `ringmain mirror status`");
    }
    if !is_forced {
        // The hint covers a failure.
        drop(tokio::time::timeout(UNFENCE_TIMEOUT, unfenced(client, name)).await);
        let failure = failure.hint("if the source is lost, --force promotes the records that are here");
        return Err(failure.hint("if a Ringmain source still refuses producers, run `ringmain topic alter TOPIC --unset read.only` there"));
    }
    Err(failure)
}

/// Waits until the source is no longer read-only for an unfinished promotion.
async fn unfenced(client: &Client, name: &str) -> Result<(), Failure> {
    loop {
        tokio::time::sleep(5 * RETRY_INTERVAL).await;
        if !request(client, MirrorRequest::Status(Some(name.to_owned())))
            .await?
            .notes
            .iter()
            .any(|note| note == FENCED)
        {
            return Ok(());
        }
    }
}

/// Removes the ACLs that deny `users` writes to the promoted topics.
async fn remove_write_denials(
    client: &Client,
    status: &MirrorStatus,
    users: &[String],
    format: Format,
) -> Result<(), Failure> {
    let promoted = || status.topics.iter().filter(|topic| topic.state == TopicState::Promoted);
    let mut acls: Vec<Acl> = client.list_acls().await?.acls.into_iter().flat_map(Acl::parse).collect();
    acls.retain(|acl| {
        let is_named =
            |user: &String| *user == acl.principal || acl.principal.strip_prefix(USER) == Some(user);
        !acl.is_allowed
            && acl.operation == Operation::Write
            && users.iter().any(is_named)
            && promoted().any(|topic| acl.is_for_topic(&topic.name))
    });
    if !acls.is_empty() {
        client
            .alter_acls(AlterAclsRequest {
                remove: acls.iter().map(Acl::entry).collect(),
                ..AlterAclsRequest::default()
            })
            .await?;
    }
    acls.iter().for_each(|acl| note(format, "acl_removed", &printable(&format!("removed the ACL: {acl}"))));
    Ok(())
}

pub(super) fn run(arguments: &PromoteArguments, format: Format) -> Result<(), Failure> {
    let PromoteArguments { name, topics, force, remove_write_deny, broker } = arguments;
    let (before, after) = with_client(broker, async |client| {
        let before = request(&client, MirrorRequest::Status(Some(name.clone()))).await?;
        if !before.is_promoted && client.mirror_details(name).await?.is_in_drill {
            // A drill has stopped before its promotion, so this one is a failover.
            client.set_drill(name, false).await?;
        }
        let timeout = broker.timeout.or(Some(TIMEOUT_DEFAULT));
        let promote = async || promote(&client, name, topics.as_deref(), *force, timeout, format).await;
        let mut after = promote().await?;
        if !remove_write_deny.is_empty() {
            remove_write_denials(&client, &after, remove_write_deny, format).await?;
            // A repetition changes nothing, and names the ACLs that are left.
            after.notes.retain(|note| !note.starts_with(DENIED_WRITES));
            after
                .notes
                .extend(promote().await?.notes.into_iter().filter(|note| note.starts_with(DENIED_WRITES)));
        }
        Ok((before, after))
    })?;
    let promoted = PromotedDocument::new(&before, after, *force);
    match format {
        Format::Json => write_document(&promoted),
        Format::Text => write_text(&summary(&promoted)),
    }
}

fn summary(PromotedDocument { mirror, forced }: &PromotedDocument) -> String {
    let MirrorDocument { name, topics, .. } = mirror;
    let names: Vec<_> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let has_gap = *forced || topics.iter().any(|topic| topic.lag_records.is_some_and(|lag| lag > 0));
    format!(
        "promoted {} of mirror {name}{}{}\n{}{}{}restart producers and consumers with the address of this cluster\n",
        counted(names.len(), "topic"),
        if names.is_empty() { "" } else { ": " },
        names.join(", "),
        if has_gap { gaps(mirror) } else { String::new() },
        labelled("note", &mirror.notes),
        labelled("problem", &mirror.all_problems()),
    )
}

/// Lists what each partition may lack.
fn gaps(mirror: &MirrorDocument) -> String {
    let mut table = Table::new(&["TOPIC", ">PARTITION", ">MAY BE MISSING FROM", ">KNOWN MISSING"]);
    for topic in &mirror.topics {
        for partition in &topic.partitions {
            let (from, known) = (or_dash(partition.end_offset), or_dash(partition.lag_records));
            table.row(vec![topic.name.clone(), partition.partition.to_string(), from, known]);
        }
    }
    table.render()
        + "what the source accepted after the mirror last reached it is missing too, and not counted\n"
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::Offset;
    use ringmain_wire::native::mirror::{PartitionStatus, TopicStatus};

    use super::*;

    #[test]
    fn a_forced_promotion_lists_partitions_even_if_no_gap_is_known() {
        let text = |source_end: Option<i64>, forced| {
            let (end, source_end) = (Some(Offset(7)), source_end.map(Offset));
            let partitions = vec![PartitionStatus { end, source_end, ..PartitionStatus::default() }];
            let topics = vec![TopicStatus { name: "t".to_owned(), partitions, ..TopicStatus::default() }];
            let mirror = MirrorDocument::new(&MirrorStatus { topics, ..MirrorStatus::default() });
            summary(&PromotedDocument { mirror, forced }).split_whitespace().collect::<Vec<_>>().join(" ")
        };
        assert!(text(Some(10), true).contains("MISSING t 0 7 3 "));
        assert!(text(Some(7), true).contains("MISSING t 0 7 0 "));
        assert!(text(None, true).contains("MISSING t 0 7 - "));
        assert!(!text(Some(7), false).contains("MISSING"));
    }
}
