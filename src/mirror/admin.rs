//! Serves requests about mirrors, on the controller.

use core::fmt::Display;

use ringmain_access::permissions::Acl;
use ringmain_access::user_export::fingerprint;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::config;
use ringmain_metadata::controller::{Command, CreateTopic, check_name};
use ringmain_metadata::mirror::other_source;
use ringmain_metadata::mirror::{Mirror, MirrorChange};
use ringmain_metadata::mirror_pattern::{self as pattern, Filter};
use ringmain_metadata::mirror_updates::{Definition, MirrorUpdate};
use ringmain_service::rpc;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::{PartitionId, PartitionIndex, ProducerId, TimestampMs, TopicId};
use ringmain_wire::native::mirror::{
    ALL_ACLS, CreateMirrorRequest, FAILBACK_REFUSED, FENCED, MirrorOptions, MirrorRequest, MirrorSpec,
    MirrorStatus, OAUTHBEARER, PartitionStatus, SKIPPED, Scratch, TopicState, TopicStatus,
};
use ringmain_wire::plural::counted;
use ringmain_wire::scram::Mechanism;

use crate::controller::NAMES_PER_COMMAND;
use crate::host::{Committed, Progress};
use crate::service::{local_name, source_name};
use crate::source::{Client, Metadata, Position};
use crate::{Result, Service, late_fence, quotas, secrets, users};

const REVERSED_BY_DRILL: &str = "a drill has reversed this mirror, so it copies no users, and its promotion imports no grants; promote and reverse it to finish the drill";

const PROMOTED_BY_DRILL: &str = "a drill has promoted this mirror, so keep changing users and ACLs on the primary; reverse it to continue the drill";

/// The number of items that a message names.
const NAMED_MAX: usize = 10;
/// The limit on a mirror's options, most of which are certificates.
const SPEC_BYTES_MAX: usize = 512 << 10;
/// A mirror stores this many of its source's brokers, even if it is given fewer.
const BROKERS_MIN: usize = 5;
/// The limit on the offsets at which it starts.
const STARTS_BYTES_MAX: usize = 256 << 10;
/// A mirror moves the cluster's producer ids to a random one of this many ranges. All stay exact as JSON numbers.
const PRODUCER_RANGES: u64 = 4095;
const PRODUCER_RANGE_BITS: u32 = 40;

/// Lists the first few of `items`.
pub(crate) fn some_of(items: &[impl Display]) -> String {
    let named: Vec<String> = items.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    let more = items.len() - named.len();
    if more > 0 { format!("{} and {more} more", named.join(", ")) } else { named.join(", ") }
}

pub(crate) fn access_problem(error: &str) -> String {
    format!("ACLs are not copied: {error}")
}

/// Returns the problem of a mirror that has skipped offsets.
pub(crate) fn describe_skips(catalog: &Catalog, name: &str) -> Option<String> {
    let skips =
        catalog.skipped_offsets(name).map(|(id, count)| format!("{count} in {}", catalog.name_of(id)));
    let skips = Vec::from_iter(skips);
    (!skips.is_empty()).then(|| {
        format!(
            "{SKIPPED} ({}); raise its retention, and run `ringmain mirror acknowledge {name}`",
            some_of(&skips)
        )
    })
}

fn check_mirror(mirror @ Mirror { spec, options, .. }: &Mirror) -> Result<()> {
    check_name(&spec.name).map_err(|refusal| refusal.message.replacen("topic", "mirror", 1))?;
    if rpc::encode(spec).len() + rpc::encode(options).len() > SPEC_BYTES_MAX {
        return Err(format!("a mirror's options and certificates may have {SPEC_BYTES_MAX} bytes at most"));
    }
    let scratch = mirror.scratch.as_ref().map(|scratch| &scratch.prefix);
    for prefix in scratch.into_iter().chain(Some(&options.prefix).filter(|prefix| !prefix.is_empty())) {
        if prefix.starts_with('_') || check_name(prefix).is_err() {
            return Err(format!("{prefix:?} cannot precede the names of topics"));
        }
    }
    if options.copies_all_acls && !options.prefix.is_empty() {
        return Err("a mirror with a prefix copies only the ACLs of its topics".to_owned());
    }
    let mechanism = spec.source.login.as_ref().map(|login| &*login.mechanism);
    if (mechanism == Some(OAUTHBEARER)) != options.token_endpoint.is_some() {
        return Err(format!("{OAUTHBEARER} needs a token endpoint, and no other mechanism takes one"));
    }
    if let Some(name) =
        mechanism.filter(|&name| !["PLAIN", OAUTHBEARER].contains(&name) && Mechanism::named(name).is_none())
    {
        return Err(format!(
            "{name:?} is not supported; use SCRAM-SHA-256, SCRAM-SHA-512, PLAIN or {OAUTHBEARER}"
        ));
    }
    Filter::of_topics(mirror).and(Filter::of_groups(mirror)).and(Filter::of_users(mirror)).map(drop)
}

fn outline(mirror: &Mirror) -> MirrorStatus {
    let MirrorSpec { name, source, topics, throttle, copies_access } = &mirror.spec;
    let all_acls = mirror.options.copies_all_acls.then(|| ALL_ACLS.to_owned());
    let flags = mirror.options.flags().map(|flags| format!("the mirror has {flags}"));
    MirrorStatus {
        name: name.clone(),
        brokers: source.brokers.clone(),
        source_cluster: mirror.cluster.clone(),
        pattern: topics.clone(),
        throttle: *throttle,
        copies_access: *copies_access,
        is_promoted: mirror.is_promoted,
        notes: [all_acls, flags].into_iter().flatten().collect(),
        ..MirrorStatus::default()
    }
}

impl Service<'_> {
    /// Carries out a request.
    ///
    /// # Errors
    /// Fails if the request is invalid, the source cannot be used, or the metadata cannot be changed.
    pub(crate) async fn handle(&self, request: MirrorRequest) -> Result<Vec<MirrorStatus>> {
        let status = match request {
            MirrorRequest::Status(name) => {
                let names = name.map_or_else(
                    || self.host.catalog().mirrors().by_name.keys().cloned().collect(),
                    |name| vec![name],
                );
                let progress = self.cluster_progress().await;
                return names.iter().map(|name| self.status(name, &progress)).collect();
            }
            MirrorRequest::Create { spec, is_dry_run, adopt } => {
                self.create(CreateMirrorRequest { spec, is_dry_run, adopt, ..Default::default() }).await?
            }
            MirrorRequest::CreateScratch { of, name, scratch } => {
                self.create_scratch(&of, name, scratch).await?
            }
            MirrorRequest::Promote { name, topics, is_forced } => {
                // No drill forces the promotion of a real mirror, so one has stopped before its own.
                let awaits_drill = |it: &Mirror| it.drill.is_some() && !it.is_promoted;
                if is_forced && self.host.catalog().mirrors().by_name.get(&name).is_some_and(awaits_drill) {
                    let update = MirrorUpdate::SetDrill { mirror: name.clone(), is_drill: false };
                    self.host.submit(update.into_command()).await?;
                }
                self.promote(&name, topics.as_deref(), is_forced).await?
            }
            MirrorRequest::Delete(name) => self.delete(&name).await?,
            MirrorRequest::Acknowledge(name) => {
                let status = self.status(&name, &self.cluster_progress().await)?;
                if status.problems.iter().any(|problem| problem.starts_with(SKIPPED)) {
                    self.host.submit(MirrorUpdate::AcknowledgeSkips(name).into_command()).await?;
                }
                status
            }
        };
        Ok(vec![status])
    }

    pub(crate) async fn create(&self, request: CreateMirrorRequest) -> Result<MirrorStatus> {
        let CreateMirrorRequest {
            spec,
            options,
            is_dry_run,
            adopt,
            adopt_users,
            returning: _,
            detached,
            resumes_access,
            promoted_access,
        } = request;
        secrets::check_options(&spec.source, options.token_endpoint.as_ref())?;
        let (before, start) = (self.mirror(&spec.name).unwrap_or_default().options, options.start);
        let is_reversal = options.adopts_acls || options.suspended.is_some();
        let options = MirrorOptions {
            adopts_acls: options.adopts_acls || before.adopts_acls,
            is_on_origin: options.is_on_origin || before.is_on_origin,
            start: start.or(before.start),
            ..options
        };
        let mut mirror = Mirror { spec, options, ..Mirror::default() };
        if before.suspended.is_some() && !is_reversal {
            // New credentials or limits do not end a drill.
            (mirror.spec.copies_access, mirror.options.users) = (false, None);
            mirror.options.suspended = before.suspended;
        }
        let (mut client, metadata) = self.connect(&mut mirror).await?;
        // A node that starts while the given brokers are down has to find the others.
        let given = &mut mirror.spec.source.brokers;
        for broker in metadata.brokers.iter().filter(|_| metadata.brokers.len() > 1) {
            if given.len() < BROKERS_MIN && given.iter().all(|it| **it != **broker) {
                given.push(broker.to_string());
            }
        }
        if let Some(start) = start {
            mirror.starts =
                self.find_starts(&mut client, &mirror, &metadata, start).await?.into_iter().collect();
        }
        users::check_namesakes(&self.host.catalog(), &mirror)?;
        if is_dry_run {
            return self.dry_run(&mut client, &mirror, &metadata).await;
        }
        let follow = |&id: &TopicId| {
            let name = self
                .host
                .catalog()
                .visible(id)
                .map(|topic| topic.name.clone())
                .ok_or(format!("there is no topic {id}"))?;
            let source = metadata.topics.get(&*name).ok_or(format!("the source has no topic {name:?}"))?.id;
            // It may have been apart from the source for any time.
            let (mirror, at) = (mirror.spec.name.clone(), TimestampMs(0));
            Ok(MirrorChange::Follow { mirror, id, source, at, new: None }.into_command())
        };
        let track = |user: String| {
            let fingerprints = vec![fingerprint(self.host.catalog().users().get(&user))];
            MirrorUpdate::TrackUser { mirror: mirror.spec.name.clone(), user, fingerprints }.into_command()
        };
        let mut adopted = adopt.iter().map(follow).collect::<Result<Vec<_>>>()?;
        let is_deleted =
            |it: &&String| promoted_access.copied_users.contains(it) && !promoted_access.users.contains(it);
        for user in adopt_users.iter().filter(is_deleted) {
            let revocation = users::revocation(&self.host.catalog(), user);
            for command in revocation {
                let description = command.describe(&self.host.catalog());
                self.host.submit(command).await?;
                description
                    .into_iter()
                    .for_each(|it| it.log_as(&format!("(mirror {})", mirror.spec.name), "changed"));
            }
        }
        adopted.extend(adopt_users.into_iter().map(track));
        adopted.extend(detached.chunks(NAMES_PER_COMMAND).map(|topics| {
            MirrorUpdate::Detach { mirror: mirror.spec.name.clone(), topics: topics.to_vec() }.into_command()
        }));
        let mut status = self.define(mirror, adopted, resumes_access).await?;
        self.follow_removals(
            &status.name,
            &Vec::from_iter(promoted_access.acls.into_iter().flat_map(Acl::parse)),
        )
        .await?;
        if is_reversal && self.host.node.role().await.enforces_acls {
            let failback = MirrorChange::BeginPromotion {
                mirror: status.name.clone(),
                topics: Vec::new(),
                is_whole: true,
            };
            let refusal = self.check_import(&failback, true).err();
            status.notes.extend(refusal.map(|reason| format!("{FAILBACK_REFUSED}: {reason}")));
        }
        Ok(status)
    }

    async fn create_scratch(&self, of: &str, name: String, scratch: Scratch) -> Result<MirrorStatus> {
        let Mirror { spec, options, .. } = self.mirror(of)?;
        let starts = (self.host.catalog().topics_of_mirror(of))
            .filter(|(_, mirrored)| !mirrored.starts.is_empty())
            .map(|(topic, mirrored)| {
                (([&*scratch.prefix, &topic.name].concat(), mirrored.source), mirrored.starts.clone())
            })
            .collect();
        let spec = MirrorSpec { name, copies_access: false, ..spec };
        let options = MirrorOptions {
            copies_all_acls: false,
            adopts_acls: false,
            is_on_origin: false,
            users: None,
            suspended: None,
            ..options
        };
        let mut mirror = Mirror { spec, options, scratch: Some(scratch), starts, ..Mirror::default() };
        self.connect(&mut mirror).await?;
        self.define(mirror, Vec::new(), false).await
    }

    /// Checks a new mirror, and gives it the id of its source.
    async fn connect(&self, mirror: &mut Mirror) -> Result<(Client, Metadata)> {
        check_mirror(mirror)?;
        let (role, has_credentials) = (self.host.node.role().await, mirror.spec.source.has_credentials());
        if has_credentials {
            role.admit_protected_records("the mirror's source")?;
        }
        let mut client = Client::new(mirror);
        let metadata = client.metadata(self.host, None).await?;
        if !has_credentials {
            // A source that does not show its ACLs may have some.
            let acls = self.read_acls(&mut client, &metadata.origin).await;
            if !acls.is_ok_and(|acls| acls.supported.is_empty() && acls.unsupported_denial.is_none()) {
                role.admit_protected_records("a source that has or hides ACLs")?;
            }
        }
        mirror.cluster.clone_from(&metadata.cluster);
        let (catalog, name) = (self.host.catalog(), &mirror.spec.name);
        if catalog.mirrors().by_name.get(name).is_some_and(|old| old.cluster != metadata.cluster)
            && !self.has_source_topics(name, &metadata)
        {
            return Err(other_source(name));
        }
        Ok((client, metadata))
    }

    /// Returns whether a cluster has topics that a mirror has copied. A restored source has another id, but its topics keep theirs.
    pub(crate) fn has_source_topics(&self, name: &str, metadata: &Metadata) -> bool {
        let ids: SortedSet<TopicId> = metadata.topics.values().map(|topic| topic.id).collect();
        let catalog = self.host.catalog();
        catalog
            .topics_of_mirror(name)
            .any(|(_, it)| it.source != TopicId::default() && ids.contains(&it.source))
    }

    /// Stores a mirror, has it follow the `adopted` topics and users, and copies what it can at once.
    async fn define(
        &self,
        mut mirror: Mirror,
        adopted: Vec<Command>,
        resumes_access: bool,
    ) -> Result<MirrorStatus> {
        self.host.withhold_secrets(&mut mirror).await?;
        let before = self.mirror(&mirror.spec.name).ok();
        let range = if mirror.scratch.is_some() { 0 } else { 1 + self.host.random() % PRODUCER_RANGES };
        let Mirror { spec, options, cluster, scratch, starts, .. } = mirror.clone();
        let producers_from = ProducerId((range << PRODUCER_RANGE_BITS).cast_signed());
        let definition = Definition {
            spec,
            options,
            cluster,
            scratch,
            producers_from,
            starts: starts.into_iter().collect(),
            returning: Vec::new(),
            resumes_access,
        };
        if rpc::encode(&definition.starts).len() > STARTS_BYTES_MAX {
            return Err(
                "--start applies to too many partitions; add the topics in several steps with --topics"
                    .to_owned(),
            );
        }
        let definition_change = definition.change().into_command();
        // The shorter record leaves the options as they are.
        let set = if definition.starts.is_empty() && definition.options == before.unwrap_or_default().options
        {
            definition.change().into_command()
        } else {
            MirrorUpdate::Set(Box::new(definition)).into_command()
        };
        let adopt = async {
            // Without access, it gives up its set.
            let description = definition_change.describe(&self.host.catalog());
            for command in [set].into_iter().chain(adopted) {
                self.host.submit(command).await?;
            }
            description
                .into_iter()
                .for_each(|it| it.log_as(&format!("(mirror {})", mirror.spec.name), "changed"));
            Ok(())
        };
        self.state.adopting.borrow_mut().insert(mirror.spec.name.clone());
        let adopted: Result<()> = adopt.await;
        self.state.adopting.borrow_mut().remove(&mirror.spec.name);
        adopted?;
        // The mirror exists by now, so a failure is reported as one of its problems.
        let session = self.session(&mirror);
        drop(self.survey(&session, &mut *session.copier.lock().await, &mirror).await);
        self.status(&mirror.spec.name, &self.cluster_progress().await)
    }

    async fn dry_run(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
    ) -> Result<MirrorStatus> {
        let (mut plan, mut status) = (self.plan_topics(client, mirror, metadata).await?, outline(mirror));
        if !plan.encrypted.is_empty()
            && let Err(problem) = self.check_encryption().await
        {
            plan.problems.extend(plan.encrypted.iter().map(|topic| (topic.clone(), problem.clone())));
        }
        let hidden = self.find_hidden(client, mirror, metadata).await.unwrap_or_default();
        status.notes.extend(plan.notes().chain(hidden.into_iter().map(str::to_owned)));
        status.problems.extend(
            plan.problems.iter().map(|(topic, problem)| format!("topic {topic:?} is not copied: {problem}")),
        );
        if mirror.follows_acls() {
            let source = self.read_acls(client, &metadata.origin).await;
            if let Ok(source) = &source {
                status.notes.extend(self.describe_gaps(mirror, &plan, source).await?);
                let count = counted(source.supported.len(), "ACL");
                let kept = format!("it would keep the source's {count} for its topics and groups");
                status.notes.extend(source.has_authorizer.then_some(kept));
            }
            let error = source.map_or_else(Some, |it| it.unsupported_denial);
            status.problems.extend(error.map(|error| access_problem(&error)));
        }
        if mirror.spec.copies_access {
            let planned = self.plan_quotas(client, (mirror, metadata), &mut status.notes).await;
            status.problems.extend(planned.err().map(|error| quotas::problem(&error)));
        }
        match self.plan_users(client, mirror, metadata, &mut status.notes).await {
            Ok(users) if users.copy.is_empty() => {}
            Ok(users) => status
                .notes
                .push(format!("it would copy these users: {}", some_of(&Vec::from_iter(users.copy.keys())))),
            Err(error) => status.problems.push(users::problem(&error)),
        }
        let names = plan.topics.iter().flat_map(|topic| metadata.partitions(topic));
        let leaders: Vec<_> =
            names.filter_map(|name| Some((name.clone(), metadata.leader(&name).ok()?.clone()))).collect();
        let starts = client.offsets(self.host, &leaders, Position::Start).await;
        let ends = client.offsets(self.host, &leaders, Position::HighWatermark).await;
        for topic in &plan.topics {
            let describe = |name| PartitionStatus {
                source_start: starts.get(&name).and_then(|start| start.clone().ok()).unwrap_or_default(),
                source_end: ends.get(&name).and_then(|end| end.clone().ok()),
                problem: metadata.leader(&name).err().or_else(|| ends[&name].clone().err()),
                index: PartitionIndex(name.1.cast_unsigned()),
                ..PartitionStatus::default()
            };
            let partitions = metadata.partitions(topic).map(describe).collect();
            status.topics.push(TopicStatus {
                name: local_name(mirror, topic),
                partitions,
                ..TopicStatus::default()
            });
        }
        Ok(status)
    }

    /// Asks the controller whether it would create an encrypted topic.
    async fn check_encryption(&self) -> Result<()> {
        let request = CreateTopic {
            name: format!("dry-run-{}", self.host.random()),
            partitions: 1,
            replication_factor: 0,
            configs: vec![config::encrypted()],
            validate_only: true,
            assignment: None,
        };
        self.host.submit(Command::Create(request)).await
    }

    pub(crate) fn status(
        &self,
        name: &str,
        progress: &SortedMap<PartitionId, Progress>,
    ) -> Result<MirrorStatus> {
        let mirror = self.mirror(name)?;
        let (session, catalog, mut status) = (self.session(&mirror), self.host.catalog(), outline(&mirror));
        for (topic, mirrored) in catalog.topics_of_mirror(name) {
            let describe = |id: PartitionId| {
                let mut status =
                    progress.get(&id).map(|progress| progress.status.clone()).unwrap_or_default();
                let stopped = mirrored.stopped.get(&id.index).cloned();
                (status.index, status.is_stopped) = (id.index, stopped.is_some());
                PartitionStatus { problem: stopped.or(status.problem), ..status }
            };
            let partitions = match mirrored.state {
                TopicState::Promoted => mirrored.promoted.clone(),
                _ => topic.partition_ids().map(describe).collect(),
            };
            status.topics.push(TopicStatus {
                name: topic.name.clone(),
                id: topic.id,
                state: mirrored.state,
                partitions,
            });
        }
        status.topics.sort_by(|one, other| one.name.cmp(&other.name));
        status.pattern =
            pattern::extend(&mirror, status.topics.iter().map(|it| source_name(&mirror, &it.name)));
        let report = session.report.borrow();
        status.notes.extend(
            report
                .notes
                .iter()
                .cloned()
                .chain(report.describe_groups_in_use())
                .chain(report.describe_dropped_groups()),
        );
        status.notes.extend((!report.before_start.is_empty()).then(|| {
            let groups = some_of(&Vec::from_iter(&report.before_start));
            format!("these groups have not reached the mirror's --start at the source, and skip the records before it here ({groups})")
        }));
        status.notes.extend(mirror.options.suspended.as_ref().map(|_| REVERSED_BY_DRILL.to_owned()));
        let is_in_drill = catalog.mirrors().by_name.get(name).is_some_and(|it| it.drill.is_some());
        status.notes.extend((is_in_drill && mirror.is_promoted).then(|| PROMOTED_BY_DRILL.to_owned()));
        status.groups = report.groups_with(&Committed::Done);
        if !mirror.is_promoted {
            status.notes.extend(report.is_fenced.then(|| FENCED.to_owned()));
            status.notes.extend((!report.stalled.is_empty()).then(|| {
                format!(
                    "groups' offsets no longer wait for these partitions, which do not advance, as behind an open transaction ({})",
                    some_of(&report.stalled)
                )
            }));
            status.problems = session.problems();
            status.groups_lag_ms =
                report.groups_at.map(|at| self.host.now().mono.since(at).as_millis() as u64);
        }
        let (notes, problems) = late_fence::describe(&catalog, &mirror, &report);
        status.notes.extend(notes);
        status.problems.extend(problems.into_iter().chain(describe_skips(&catalog, name)));
        Ok(status)
    }
}
