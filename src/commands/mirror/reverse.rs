//! `mirror reverse`: makes the old primary a mirror of the promoted cluster. `models/failback.rs` checks the order of the steps.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ringmain_access::internal_topics::is_internal;
use ringmain_access::permissions::Force;
use ringmain_admin::documents::mirror::{MirrorDocument, printable};
use ringmain_client::driver::PORT_DEFAULT;
use ringmain_client::{Client, Endpoint, Security, TopicSummary};
use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::mirror_pattern::Filter;
use ringmain_metadata::share_settings::JOURNAL_SUFFIX;
use ringmain_metadata::topic_parts::TopicNames;
use ringmain_wire::kafka::format_uuid;
use ringmain_wire::native::mirror::{
    CreateMirrorRequest, FAILBACK_REFUSED, MISSED_TOMBSTONES, MirrorOptions, MirrorRequest, MirrorSpec,
    MirrorStatus, NAME_TAKEN, PromotedAccess, Source, SuspendedAccess, TopicStatus,
};

use super::continued::Continued;
use super::fence::connect_to_all;
use super::preconditions::{check_promoted, is_promoted, require_no_other_source};
use super::replace::Replacements;
use super::reversed::ReversedDocument;
use super::source::{Brokers, SourceArguments, parse_brokers};
use super::{gap, groups, read, request};
use crate::clock::instant;
use crate::common::{self, BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{write_document, write_text};
use crate::session::{TIMEOUT_DEFAULT, connect_to, with_connected};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const REPORT_AFTER: Duration = Duration::from_secs(5);
const CONTINUES_DRILL: &str = "a drill has promoted this mirror, so the primary keeps its users and ACLs, and gets only revocations; repeat there what else was changed here";

/// The arguments of `ringmain mirror reverse`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain mirror reverse east --broker west-1
  ringmain mirror reverse east --broker west-1 --to east-1 --save-to /srv/gap

Run it against the promoted cluster. It makes the mirror's topics read-only on the old primary. A topic that has records beyond the \
promoted ends is saved to files, deleted and copied again; the others continue in place. It can be repeated after any failure. To fail \
back, then run `ringmain mirror promote` against the old primary.")]
pub struct ReverseArguments {
    /// The promoted mirror.
    name: String,
    #[command(flatten)]
    route: RouteArguments,
    /// Also replace topics that cannot be shown to be what the mirror had copied. Such partitions are saved whole.
    #[arg(long)]
    replace_diverged: bool,
    /// Give the old primary this cluster's users and ACLs even if it was a drill that promoted the mirror.
    #[arg(long)]
    replace_access: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// How the command reaches the mirror's source, and how that reaches this cluster.
#[derive(Debug, Args)]
pub(crate) struct RouteArguments {
    /// Native address of the mirror's source [default: the hosts of its Kafka listeners, port 7092].
    #[arg(long, value_name = "ADDR[,ADDR…]", value_parser = common::parse_brokers)]
    to: Option<String>,
    /// Kafka listeners of this cluster, for the reverse mirror [default: those that it advertises].
    #[arg(long, value_name = "kafka://HOST:PORT,…", value_parser = parse_brokers)]
    from: Option<Brokers>,
    /// The directory for records that were not copied before the promotion.
    #[arg(long, value_name = "DIR", default_value = "ringmain-unmirrored")]
    save_to: PathBuf,
    /// Also save such records of encrypted topics. The files are not encrypted.
    #[arg(long)]
    save_plaintext: bool,
    /// Reverse a mirror that has --start, although the old primary then deletes the records before that start.
    #[arg(long)]
    discard_history: bool,
    #[command(flatten)]
    source: SourceArguments,
}

/// Two clusters, and how to turn the mirror between them around.
#[derive(Clone)]
pub(crate) struct Reversal {
    /// The cluster that has the mirror now.
    pub(crate) new: Client,
    /// Its source.
    pub(crate) old: Client,
    /// The native address of `old`.
    pub(crate) old_address: String,
    /// How `old` reaches `new`.
    pub(crate) source: Source,
    /// The options of the reverse mirror.
    pub(crate) options: MirrorOptions,
    copies_access: bool,
    /// Whether it ends a drill, in which `old` has kept its users and ACLs as they were.
    resumes_access: bool,
    pub(super) security: Security,
    pub(super) save_to: PathBuf,
    pub(super) saves_plaintext: bool,
}

pub(super) fn run(arguments: &ReverseArguments, format: Format) -> Result<(), Failure> {
    let ReverseArguments { name, route, replace_diverged, replace_access, broker } = arguments;
    // The password may come from stdin, which can be read only once.
    let security = broker.security()?;
    let connecting = connect_to(&broker.broker, security.clone(), broker.timeout.unwrap_or(TIMEOUT_DEFAULT));
    let reversed = with_connected(connecting, async |client| {
        let status = request(&client, MirrorRequest::Status(Some(name.clone()))).await?;
        check_promoted(&status)?;
        let mut reversal = Reversal::connect(client, &status, route, security).await?;
        if !replace_access && reversal.new.mirror_details(name).await?.is_in_drill {
            note(format, "drill_continued", CONTINUES_DRILL);
            reversal = reversal.without_access().await?;
        }
        reversal.reverse(&status, *replace_diverged, broker.timeout, format).await
    })?;
    match format {
        Format::Json => write_document(&reversed),
        Format::Text => write_text(&reversed.text()),
    }
}

/// Returns the hosts of the source's Kafka listeners, with the default native port.
fn default_address(brokers: &[String]) -> Result<String, Failure> {
    let native = |broker: &String| {
        Ok(Endpoint { port: PORT_DEFAULT, ..Endpoint::parse(broker, PORT_DEFAULT)? }.to_string())
    };
    Ok(brokers.iter().map(native).collect::<Result<Vec<_>, Failure>>()?.join(","))
}

/// Returns the filter for the groups of a mirror with these options.
pub(crate) fn group_filter(options: &MirrorOptions) -> Result<Filter, Failure> {
    Filter::of_groups(&Mirror { options: options.clone(), ..Mirror::default() })
        .map_err(|problem| Failure::failed("invalid_pattern", problem))
}

/// Returns a cluster's id in Kafka's format.
async fn kafka_id(client: &Client) -> Result<String, Failure> {
    Ok(format_uuid(&client.describe_cluster().await?.cluster_id))
}

impl Reversal {
    /// Connects to the source of a mirror of `new`, and makes sure that it is another cluster.
    pub(crate) async fn connect(
        new: Client,
        status: &MirrorStatus,
        route: &RouteArguments,
        security: Security,
    ) -> Result<Self, Failure> {
        let mut options = new.mirror_details(&status.name).await?.options;
        let (mut copies_access, resumes_access) = (status.copies_access, options.suspended.is_some());
        if let Some(suspended) = options.suspended.take() {
            (copies_access, options.users) = (suspended.copies_access, suspended.users);
        }
        if !options.prefix.is_empty() {
            let failure = Failure::failed(
                "not_reversible",
                "a mirror with --prefix cannot be reversed, because its topics have other names",
            );
            return Err(failure.hint("create a mirror of this cluster on the other one"));
        }
        if options.start.is_some() && !route.discard_history {
            let message = "the mirror has --start, and the old primary would delete the older records that this cluster lacks";
            return Err(Failure::failed("history_lost", message)
                .hint("save those that are needed, and add --discard-history"));
        }
        let (adopts_acls, token_endpoint) =
            (copies_access || options.users.is_some(), route.source.token_endpoint()?);
        let options = MirrorOptions {
            adopts_acls,
            is_on_origin: !options.is_on_origin,
            start: None,
            token_endpoint,
            ..options
        };
        let old_address = route.to.clone().map_or_else(|| default_address(&status.brokers), Ok)?;
        let remedy =
            "give the native address of the mirror's source, which must be a Ringmain cluster, with --to";
        let old = connect_to(&old_address, security.clone(), TIMEOUT_DEFAULT).await;
        let old = old.map_err(|failure| failure.hint(remedy))?;
        let cluster = new.describe_cluster().await?;
        if old.describe_cluster().await?.cluster_id == cluster.cluster_id {
            let message = format!("{old_address} is the cluster that has the mirror, not its source");
            return Err(Failure::failed("same_cluster", message).hint(remedy));
        }
        if kafka_id(&old).await? != status.source_cluster {
            let message = format!("{old_address} is not the source of mirror {}", status.name);
            let rebuilt =
                "if the source was rebuilt, delete this mirror, and create one of this cluster there";
            return Err(Failure::failed("other_cluster", message).hint(remedy).hint(rebuilt));
        }
        let advertised = cluster.nodes.into_iter().map(|node| node.kafka_address).filter(|it| !it.is_empty());
        let brokers = route.from.clone().map_or_else(|| advertised.collect(), |from| from.0);
        if brokers.is_empty() {
            return Err(Failure::usage("this cluster advertises no fixed Kafka address")
                .hint("give its Kafka listeners with --from"));
        }
        let source = route.source.read(brokers)?;
        let (save_to, saves_plaintext) = (route.save_to.clone(), route.save_plaintext);
        Ok(Self {
            new,
            old,
            old_address,
            source,
            options,
            copies_access,
            resumes_access,
            security,
            save_to,
            saves_plaintext,
        })
    }

    /// Returns what a drill has to suspend, if anything.
    fn suspended_access(&self) -> Option<SuspendedAccess> {
        let (copies_access, users) = (self.copies_access, self.options.users.clone());
        (copies_access || users.is_some()).then_some(SuspendedAccess {
            copies_access,
            users,
            copies_revocations: false,
        })
    }

    /// Returns this reversal for a drill, which leaves the users and ACLs of `old` as they are, but for revocations since the promotion.
    pub(crate) async fn without_access(&self) -> Result<Self, Failure> {
        let copies_revocations =
            self.copies_access && self.new.list_acls().await?.force != Force::Open.number();
        let suspended = self.suspended_access().map(|it| SuspendedAccess { copies_revocations, ..it });
        let options = MirrorOptions { suspended, users: None, adopts_acls: false, ..self.options.clone() };
        Ok(Self { options, copies_access: false, resumes_access: false, ..self.clone() })
    }

    /// Returns the reversal that undoes that one, with the same credentials. The arguments are the addresses of `new` and the listeners of `old`.
    pub(crate) fn opposite(&self, new_address: String, old_brokers: Vec<String>) -> Self {
        let source = Source { brokers: old_brokers, ..self.source.clone() };
        Self {
            new: self.old.clone(),
            old: self.new.clone(),
            old_address: new_address,
            source,
            options: MirrorOptions { is_on_origin: !self.options.is_on_origin, ..self.options.clone() },
            resumes_access: self.suspended_access().is_some(),
            ..self.clone()
        }
    }

    /// Checks that the old primary can mirror the new one. Returns what that would do.
    pub(crate) async fn dry_run(&self, status: &MirrorStatus) -> Result<MirrorStatus, Failure> {
        connect_to_all(&self.old, &self.security).await?;
        require_no_other_source(&self.old, status, &status.topics).await?;
        let planned = self.create(status, true, Continued::default()).await?;
        if planned.source_cluster != kafka_id(&self.new).await? {
            let message = format!("{} is not the promoted cluster", self.source.brokers.join(","));
            return Err(Failure::failed("other_cluster", message)
                .hint("give the promoted cluster's Kafka listeners with --from"));
        }
        let is_seen = |name: &String| {
            planned.topics.iter().any(|it| it.name == *name)
                || planned.problems.iter().any(|problem| problem.starts_with(&format!("topic {name:?} ")))
        };
        if let Some(topic) = status.topics.iter().find(|topic| !is_seen(&topic.name)) {
            let message = format!("the reverse mirror's user cannot see topic {}", topic.name);
            return Err(Failure::failed("not_reversible", message)
                .hint("allow it to read the promoted cluster's topics"));
        }
        // The names of the promoted topics are in use until they are adopted or replaced.
        match planned.problems.iter().find(|problem| !problem.ends_with(NAME_TAKEN)) {
            Some(problem) => Err(Failure::failed(
                "not_reversible",
                format!("the reverse mirror would fail: {}", printable(problem)),
            )),
            None => Ok(planned),
        }
    }

    /// Creates the reverse mirror of `status`.
    async fn create(
        &self,
        status: &MirrorStatus,
        is_dry_run: bool,
        Continued { adopt, detached }: Continued,
    ) -> Result<MirrorStatus, Failure> {
        let spec = MirrorSpec {
            name: status.name.clone(),
            source: self.source.clone(),
            topics: status.pattern.clone(),
            throttle: status.throttle,
            copies_access: self.copies_access,
        };
        let (options, resumes_access) = (self.options.clone(), self.resumes_access);
        let mut adopt_users = self.new.mirror_details(&status.name).await?.users;
        adopt_users.retain(|_| options.suspended.is_none());
        let mut promoted_access =
            if is_dry_run { PromotedAccess::default() } else { self.removed_access(&status.name).await? };
        // A drill's primary has got no ACLs from the standby.
        promoted_access.acls.retain(|_| status.copies_access);
        let request = CreateMirrorRequest {
            spec,
            options,
            is_dry_run,
            adopt,
            adopt_users,
            returning: Vec::new(),
            detached,
            resumes_access,
            promoted_access,
        };
        let created = self.old.create_mirror(request).await;
        let created = created.map_err(|error| super::escaped(error).into()).and_then(super::single);
        created.map_err(|failure| failure.followed_by(&format!(" (reverse mirror on {})", self.old_address)))
    }

    /// Replaces the promoted mirror `status` by one in the opposite direction.
    pub(crate) async fn reverse(
        &self,
        status: &MirrorStatus,
        replaces_diverged: bool,
        timeout: Option<Duration>,
        format: Format,
    ) -> Result<ReversedDocument, Failure> {
        check_promoted(status)?;
        let name = &status.name;
        // The topics are listed first, so that any that the reverse mirror creates meanwhile are known as its own.
        let mut existing = self.old.list_topics(true).await?;
        existing.retain(|topic| !is_internal(&topic.name));
        let earlier =
            self.old.mirror(MirrorRequest::Status(None)).await?.into_iter().find(|it| it.name == *name);
        if earlier.as_ref().is_some_and(|it| it.is_promoted || it.topics.iter().any(is_promoted)) {
            return Err(Failure::failed(
                "both_promoted",
                format!("both clusters have promoted a mirror {name}"),
            )
            .hint(format!("run `ringmain mirror delete {name}` against the one that was promoted first")));
        }
        let (namesakes, orphans) =
            self.uncopied(status, &existing, earlier.as_ref(), replaces_diverged, format).await?;
        if earlier.is_some() {
            // This fails if that mirror has another source.
            self.create(status, false, Continued::default()).await?;
        }
        // That attempt may have adopted only some topics.
        let done = earlier.map(|mirror| mirror.topics).unwrap_or_default();
        let left = status.topics.iter().filter(|it| !done.iter().any(|done| done.name == it.name));
        let left: Vec<_> = left.chain(&namesakes).chain(&orphans).collect();
        let promoted: Vec<String> = self.new.list_groups("").await?.into_iter().map(|it| it.group).collect();
        let filter = group_filter(&self.options)?;
        let is_copied = |group: &String| promoted.contains(group) && filter.matches(group);
        let mut replacements = Replacements::new(&self.old, is_copied, status, &self.save_to).await?;
        let (mut topics, continued) = self
            .prepare(name, (&left, &existing), &mut replacements, replaces_diverged, timeout, format)
            .await?;
        for topic in topics.iter_mut().filter(|topic| orphans.iter().any(|it| it.name == topic.name)) {
            topic.action = "removed";
        }
        let adopted = existing
            .iter()
            .filter(|topic| continued.adopt.contains(&topic.id))
            .map(|topic| (&*topic.name, topic.id));
        let has_gaps = topics.iter().any(|topic| !topic.gaps.is_empty() || topic.action == "absent");
        let is_mirrored = |group: &String| filter.matches(group);
        groups::set_back(
            (&self.old, &self.new),
            (&adopted.collect(), has_gaps),
            (is_mirrored, is_copied),
            format,
        )
        .await?;
        if self.options.suspended.as_ref().is_some_and(|it| it.copies_revocations) {
            self.deny_changed_users(name, format).await?;
        }
        let mut mirror = self.create(status, false, continued).await?;
        for refusal in mirror.notes.iter().filter(|it| it.starts_with(FAILBACK_REFUSED)) {
            note(format, "failback_refused", &printable(refusal));
        }
        replacements.restore(&mirror).await?;
        if let Some(topic) = status
            .topics
            .iter()
            .chain(&namesakes)
            .find(|it| !mirror.topics.iter().any(|copy| copy.name == it.name))
        {
            let message = format!(
                "the reverse mirror does not copy {}: {}",
                topic.name,
                printable(&mirror.problems.join("; "))
            );
            return Err(
                Failure::failed("not_reversed", message).hint("correct that, and run this command again")
            );
        }
        let replaced = self.replace_outdated((status, &mirror), &mut replacements, timeout, format).await?;
        topics
            .iter_mut()
            .filter(|topic| replaced.contains(&topic.name))
            .for_each(|topic| topic.action = "replaced");
        if !replaced.is_empty() {
            mirror = request(&self.old, MirrorRequest::Status(Some(name.clone()))).await?;
        }
        let is_known = |name: &String| {
            status.topics.iter().chain(&mirror.topics).chain(&orphans).any(|it| it.name == *name)
        };
        let untouched = existing.into_iter().map(|topic| topic.name).filter(|name| !is_known(name)).collect();
        request(&self.new, MirrorRequest::Delete(name.clone())).await?;
        let (old_primary, mirror) = (self.old_address.clone(), MirrorDocument::new(&mirror));
        Ok(ReversedDocument { old_primary, topics, untouched, mirror })
    }

    /// Returns the old primary's topics that the promoted mirror has not had, and that must go: those that the promoted cluster has created
    /// too, and the dead letters and journals that it lacks. It names the topics that only the reverse mirror has.
    async fn uncopied(
        &self,
        status: &MirrorStatus,
        existing: &[TopicSummary],
        earlier: Option<&MirrorStatus>,
        replaces_diverged: bool,
        format: Format,
    ) -> Result<(Vec<TopicStatus>, Vec<TopicStatus>), Failure> {
        let planned = self.dry_run(status).await?;
        let is_new = |name: &String| {
            earlier.into_iter().chain([status]).all(|it| it.topics.iter().all(|topic| topic.name != *name))
        };
        let added: Vec<_> =
            planned.topics.iter().map(|topic| &topic.name).filter(|name| is_new(name)).cloned().collect();
        if !added.is_empty() {
            let message = format!(
                "these topics of the promoted cluster are copied too, and follow the old primary after a failback: {}",
                added.join(", ")
            );
            note(format, "topics_added", &printable(&message));
        }
        let is_taken =
            |name: &String| planned.problems.contains(&format!("topic {name:?} is not copied: {NAME_TAKEN}"));
        let others = Vec::from_iter(existing.iter().map(|topic| &topic.name).filter(|name| is_new(name)));
        let promoted = status.topics.iter().map(|topic| &topic.name);
        let reversed: BTreeSet<&str> = promoted
            .chain(others.iter().copied().filter(|name| is_taken(name)))
            .map(String::as_str)
            .collect();
        let names: TopicNames =
            existing.iter().map(|it| it.name.as_str()).chain(reversed.iter().copied()).collect();
        let (mut namesakes, mut orphans, mut diverged) = (Vec::new(), Vec::new(), None);
        for name in others {
            let is_part = names.owners_of(name).any(|owner| reversed.contains(owner))
                && self.is_for_letters(name, &names, existing).await?;
            // Without promoted ends, all its records are saved.
            let topic = TopicStatus { name: name.clone(), ..TopicStatus::default() };
            if is_taken(name) {
                diverged = diverged.or((!is_part && !replaces_diverged).then_some(name));
                namesakes.push(topic);
            } else if is_part {
                orphans.push(topic);
            }
        }
        require_no_other_source(&self.old, status, &[&namesakes[..], &orphans[..]].concat()).await?;
        if let Some(name) = diverged {
            return Err(Failure::failed("diverged", format!("each cluster has created its own topic {name}")).hint(
                "--replace-diverged saves that of the old primary whole, and copies this cluster's; or delete the one that is not needed",
            ));
        }
        Ok((namesakes, orphans))
    }

    /// Returns whether a topic of the old primary has dead letters or their journal, and not just such a name.
    async fn is_for_letters(
        &self,
        name: &str,
        names: &TopicNames,
        existing: &[TopicSummary],
    ) -> Result<bool, Failure> {
        let letters = names.owner_of(name).filter(|_| name.ends_with(JOURNAL_SUFFIX)).unwrap_or(name);
        // An earlier attempt may have deleted the journal's letters.
        Ok(existing.iter().all(|topic| topic.name != letters)
            || gap::settings(&self.old, letters).await?.accepts_dead_letters)
    }

    /// Waits until the reverse mirror's compacted topics have caught up, and deletes those whose tombstones the promoted cluster may have
    /// removed meanwhile, so that they are copied again. Returns their names.
    async fn replace_outdated(
        &self,
        (promoted, mirror): (&MirrorStatus, &MirrorStatus),
        replacements: &mut Replacements<'_>,
        timeout: Option<Duration>,
        format: Format,
    ) -> Result<Vec<String>, Failure> {
        let (mut goals, mut replaced, started) = (BTreeMap::new(), Vec::new(), instant());
        for topic in &mirror.topics {
            if read::is_compacted(&self.old, &topic.name).await? {
                goals.insert(topic.id, read::known_ends(&self.new, &topic.name).await?);
            }
        }
        let mut has_reported = false;
        while !goals.is_empty() {
            let status = request(&self.old, MirrorRequest::Status(Some(mirror.name.clone()))).await?;
            goals.retain(|id, _| status.topics.iter().any(|topic| topic.id == *id));
            for TopicStatus { name, id, partitions, .. } in status.topics {
                let Some(ends) = goals.get(&id) else { continue };
                if partitions
                    .iter()
                    .any(|it| it.is_stopped && it.problem.as_deref() == Some(MISSED_TOMBSTONES))
                {
                    replacements.delete(&name, Some(&[]), format).await?;
                    // This creates it again at once.
                    replacements.restore(&self.create(promoted, false, Continued::default()).await?).await?;
                    replaced.push(name);
                } else if partitions
                    .iter()
                    .zip(ends)
                    .all(|(it, goal)| it.is_stopped || it.end >= Some(goal.end))
                {
                    goals.remove(&id);
                }
            }
            if timeout.is_some_and(|timeout| started.elapsed() > timeout) {
                let failure =
                    Failure::failed("timed_out", "compacted topics of the old primary are still catching up");
                return Err(failure.hint("the reverse mirror runs; repeat the command"));
            }
            if started.elapsed() > REPORT_AFTER && !std::mem::replace(&mut has_reported, true) {
                note(
                    format,
                    "reverse_waits",
                    "waiting for compacted topics to catch up; `mirror status` on the old primary shows what delays them",
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(replaced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_address_has_the_sources_hosts_and_the_native_port() {
        let address = default_address(&["a:9092".to_owned(), "[::1]:1".to_owned()]);
        assert_eq!(address.as_deref(), Ok("a:7092,[::1]:7092"));
    }
}
