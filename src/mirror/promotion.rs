//! Promotes mirrored topics, on the controller.
//!
//! A promotion has two steps in the metadata. The first stops the copying. The second records the ends that the leaders report after
//! that, and opens the topic to producers. A planned promotion first makes sure that the source has nothing more, and will get nothing.
//! If it cannot do the latter, or is forced, [`late_fence`](crate::late_fence) takes over.

use core::time::Duration;

use ringmain_access::permissions::{ACLS_MAX, Acl, Operation};
use ringmain_metadata::closed_topics::CLOSING_ORIGINAL;
use ringmain_metadata::controller::Command;
use ringmain_metadata::mirror::{FENCE_DUE, Mirror, MirrorChange};
use ringmain_metadata::mirror_pattern::{self as pattern, Filter};
use ringmain_metadata::mirror_updates::MirrorUpdate;
use ringmain_metadata::topic_parts::TopicNames;
use ringmain_shard::time::Mono;
use ringmain_wire::collections::SortedMap;
use ringmain_wire::ids::{Offset, PartitionId, TopicId};
use ringmain_wire::native::mirror::{
    COPIED_REVOCATIONS, DENIED_WRITES, MirrorStatus, NAME_TAKEN, PartitionStatus, TopicState,
};

use crate::admin::some_of;
use crate::controller::{Copier, REFUSAL_REMEDY, Report, Session, about, leaders};
use crate::fence::ATTEMPT_INTERVAL_MAX;
use crate::follower::FETCH_REMEDY;
use crate::groups::Group;
use crate::host::GroupOffsets;
use crate::service::{local_name, source_name};
use crate::source::{Client, Leader, Name, Position};
use crate::topics::RECREATED;
use crate::{Result, Service};

/// The source is made read-only only once the lag is below this, so that its producers are not stopped for long.
const LAG_MAX_MS: u64 = 10_000;
/// How long the ends must stand still if the source is read-only, and if it is not.
const STILL_FOR: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(3)];
/// A group that has not committed for this long is not waited for. Kafka's clients commit every 5 s.
const COMMIT_INTERVAL_MAX: Duration = Duration::from_secs(6);
/// How long groups may keep the producers of both clusters waiting.
const FENCED_GROUP_WAIT_MAX: Duration = Duration::from_secs(30);
/// How long the offsets of a committed transaction may stay unstable after its records. Those that are unstable for longer belong to an
/// application that keeps retrying at a read-only source, whose transactions cannot commit.
const MARKER_DELAY_MAX: Duration = Duration::from_secs(15);
const STALE_ACCESS: &str = "the source's latest revocations are not copied";
const STAYS_WRITABLE: &str = "the source still accepts producers, because a paused mirror does not contact it; stop them, or set read.only=true there";
const NARROWED: &str = "without --all-acls, these ACLs of the source are narrowed to the promoted topics and their groups, or left out";
const CLOSED: &str = "these topics are closed, because their originals are not here; check their ACLs, and run `ringmain topic open`";
const OUTDATED_REMEDY: &str =
    "remove or deny that here, or grant it there for the same addresses; --force denies it here";
const STRAYS: &str = "these denials also reach members that the roles have only here";
const STRAY_REMEDY: &str = "give those members a role of another name, or use --force";
const LIMIT_REMEDY: &str = "remove some on either cluster, import wildcards as they are with `mirror create --all-acls`, or use --force";
const FINISH_ATTEMPTS: usize = 40;
const FINISH_PAUSE: Duration = Duration::from_millis(50);

/// A promotion's wait for groups that have members at the source and have not committed the end.
pub(crate) struct GroupWait {
    offsets: Vec<GroupOffsets>,
    since: Mono,
    changed_at: Mono,
    seen_at: Mono,
}

impl GroupWait {
    /// Handles the request for an attempt. Only a pause between attempts ends the wait, however long they take while a broker hangs.
    fn handle_request(wait: &mut Option<Self>, at: Mono) {
        wait.take_if(|wait| at >= wait.seen_at + ATTEMPT_INTERVAL_MAX);
    }

    /// Handles an attempt that has found groups at `offsets`. Returns whether to wait for them. An application that writes what it reads
    /// cannot reach the end of a read-only source, and neither does a consumer that commits before a transaction marker.
    fn update(wait: &mut Option<Self>, now: Mono, offsets: Vec<GroupOffsets>, is_fenced: bool) -> bool {
        let wait =
            wait.get_or_insert(Self { offsets: Vec::new(), since: now, changed_at: now, seen_at: now });
        if wait.offsets != offsets {
            (wait.offsets, wait.changed_at) = (offsets, now);
        }
        wait.seen_at = now;
        now < wait.changed_at + COMMIT_INTERVAL_MAX
            && (!is_fenced || now < wait.since + FENCED_GROUP_WAIT_MAX)
    }
}

impl Service<'_> {
    /// Closes the copies among these `topics` whose originals stay at the source, unless the import of the mirror's ACLs will. That takes
    /// place only once the upgrade is final.
    pub(crate) async fn close_copies_without_import(
        &self,
        mirror: &Mirror,
        topics: &[TopicId],
    ) -> Result<()> {
        let closings = {
            let catalog = self.host.catalog();
            let followed = topics.iter().filter(|&&id| catalog.followed_mirror(id).is_some());
            let copies = followed.filter_map(|&id| catalog.visible(id));
            let copies =
                copies.filter(|it| !catalog.is_upgrade_final() && catalog.lacks_original(mirror, it));
            Vec::from_iter(copies.map(|it| Command::Alter(it.inherit(CLOSING_ORIGINAL.to_owned()))))
        };
        for closing in closings {
            self.submit_audited(mirror, closing).await?;
        }
        Ok(())
    }

    /// See [`MirrorRequest::Promote`](ringmain_wire::native::mirror::MirrorRequest::Promote).
    pub(crate) async fn promote(
        &self,
        name: &str,
        topics: Option<&str>,
        is_forced: bool,
    ) -> Result<MirrorStatus> {
        let (mirror, pattern) = (self.mirror(name)?, pattern::compile(topics.unwrap_or("*"))?);
        let names: TopicNames = self
            .host
            .catalog()
            .topics_of_mirror(name)
            .map(|(it, _)| source_name(&mirror, &it.name))
            .collect();
        let is_selected = |topic: &str| pattern.is_match(names.whole_of(topic));
        let selected = || -> Vec<(TopicId, TopicState, bool)> {
            let catalog = self.host.catalog();
            let all = catalog
                .topics_of_mirror(name)
                .filter(|(topic, _)| is_selected(source_name(&mirror, &topic.name)));
            all.map(|(topic, mirrored)| (topic.id, mirrored.state, mirrored.stopped.is_empty())).collect()
        };
        if let Some(topics) = topics.filter(|_| selected().is_empty()) {
            return Err(format!(
                "mirror {name:?} has no topic that matches {topics:?}; see `ringmain mirror status {name}`"
            ));
        }
        let mirroring = || selected().into_iter().filter(|&(_, state, _)| state == TopicState::Mirroring);
        let (session, mut notes, mut waiting_for) = (self.session(&mirror), Vec::new(), Vec::new());
        let new: Vec<TopicId> = mirroring().map(|(id, ..)| id).collect();
        let begin = async |is_fenced: bool| {
            let (is_whole, topics): (_, Vec<TopicId>) =
                (topics.is_none(), mirroring().map(|(id, ..)| id).collect());
            // A restored copy of the standby, whose mirror is paused, may be a trial beside the real one.
            if !is_fenced && !mirror.is_paused && mirror.scratch.is_none() && !topics.is_empty() {
                self.host.submit(MirrorUpdate::Fence(topics.clone(), Some(FENCE_DUE)).into_command()).await?;
            }
            self.close_copies_without_import(&mirror, &topics).await?;
            let change = MirrorChange::BeginPromotion { mirror: name.to_owned(), topics, is_whole };
            let (notes, command) = (self.describe_import(&change), change.into_command());
            let description = command.describe(&self.host.catalog());
            self.host.submit(command).await?;
            description.into_iter().for_each(|it| it.log_as(&format!("(mirror {name})"), "changed"));
            Ok::<_, String>(notes)
        };
        if mirror.is_promoted || topics.is_some() && mirroring().next().is_none() {
            // An earlier attempt has come this far.
        } else if is_forced {
            notes.extend(
                session
                    .report
                    .borrow()
                    .uncopied
                    .iter()
                    .filter(|(topic, _)| is_selected(topic))
                    .map(|(topic, problem)| format!("topic {topic:?} was not copied: {problem}")),
            );
            notes.extend(
                session
                    .lacks_revocations
                    .get()
                    .then(|| format!("{STALE_ACCESS}; compare the users and ACLs of both clusters")),
            );
            notes.extend(mirror.is_paused.then(|| STAYS_WRITABLE.to_owned()));
            notes.extend(begin(false).await?);
        } else if mirror.is_paused {
            return Err(crate::controller::paused(name));
        } else if mirroring().any(|(.., is_running)| !is_running) {
            return Err(format!(
                "a partition is stopped; see `ringmain mirror status {name}`, and delete its topic here to copy it again, or use --force"
            ));
        } else {
            let requested_at = self.host.now().mono;
            let mut copier = session.copier.lock().await;
            GroupWait::handle_request(&mut copier.group_wait, requested_at);
            let drained = self
                .drain(&session, &mut copier, &mirror, (&is_selected, topics.is_none()), &mut notes)
                .await;
            match drained {
                Ok(is_fenced) if mirroring().all(|(.., is_running)| is_running) => {
                    notes.extend(begin(is_fenced).await?);
                }
                Ok(_) => waiting_for.push("a partition has just stopped".to_owned()),
                Err(reason) => waiting_for.push(reason),
            }
            self.end_attempt(&session, &mut copier, &mirror, waiting_for.first()).await?;
            // Only the operator can resolve that.
            if let Some(reason) = waiting_for.first().filter(|reason| {
                [NAME_TAKEN, RECREATED, REFUSAL_REMEDY, OUTDATED_REMEDY, STRAY_REMEDY, LIMIT_REMEDY]
                    .iter()
                    .any(|it| reason.ends_with(it))
            }) {
                return Err(format!("nothing is promoted: {reason}"));
            }
        }
        let is_unfinished = || selected().iter().any(|&(_, state, _)| state == TopicState::Promoting);
        for _ in (0..FINISH_ATTEMPTS).take_while(|_| is_unfinished()) {
            self.finish_promotion(name).await;
            self.host.sleep(FINISH_PAUSE).await;
        }
        waiting_for.extend(
            is_unfinished().then(|| {
                "partitions of this cluster have no leader; see `ringmain cluster health`".to_owned()
            }),
        );
        if waiting_for.is_empty() {
            // A repeated promotion lists all its topics again.
            let listed =
                if new.is_empty() { selected().into_iter().map(|(id, ..)| id).collect() } else { new };
            self.await_fence(&session, name, if is_forced { &listed[..] } else { &[] }).await?;
        }
        let mut status = self.status(name, &self.cluster_progress().await)?;
        notes.retain(|note| !status.notes.contains(note));
        status.notes.extend(notes.into_iter().chain(self.describe_denied_writes(&status)));
        Ok(MirrorStatus { waiting_for, ..status })
    }

    /// Returns the notes on how a promotion changes who may use its topics.
    fn describe_import(&self, change: &MirrorChange) -> Vec<String> {
        let catalog = self.host.catalog();
        let Some((mirror, import)) = catalog.import_of(change) else { return Vec::new() };
        let set = catalog.acl_set(&mirror.spec.name).filter(|_| !import.is_whole && !mirror.is_reversed());
        let wider =
            set.iter().flat_map(|it| it.acls.iter()).filter(|it| it.is_allowed && !import.acls.contains(*it));
        let closed = import.closed.iter().filter_map(|&id| Some(catalog.by_id(id)?.name.clone()));
        let denials = import
            .acls
            .iter()
            .filter(|it| mirror.is_reversed() && !it.is_allowed && !catalog.permissions().has(it));
        let lists: [(&str, Vec<String>); 4] = [
            (NARROWED, wider.map(ToString::to_string).collect()),
            (COPIED_REVOCATIONS, import.revoked.iter().chain(denials).map(ToString::to_string).collect()),
            (STRAYS, import.strays.iter().map(ToString::to_string).collect()),
            (CLOSED, closed.collect()),
        ];
        lists
            .iter()
            .filter(|it| !it.1.is_empty())
            .map(|(what, items)| format!("{what}: {}", some_of(items)))
            .collect()
    }

    /// Fails if a promotion would deny rights that this cluster's own grants give or its roles' members have, or exceed the limit of ACLs.
    pub(crate) fn check_import(&self, change: &MirrorChange, is_enforced: bool) -> Result<()> {
        let catalog = self.host.catalog();
        let Some((_, import)) = catalog.import_of(change) else { return Ok(()) };
        let describe = |it: &Acl| format!("{} could {} topic {:?}", it.principal, it.operation, it.name);
        let revoked = Vec::from_iter(import.revoked.iter().map(describe));
        if is_enforced && !revoked.is_empty() {
            return Err(format!("{} here, but not at the source; {OUTDATED_REMEDY}", some_of(&revoked)));
        }
        if is_enforced && !import.strays.is_empty() {
            return Err(format!("{STRAYS}: {}; {STRAY_REMEDY}", some_of(&Vec::from_iter(&import.strays))));
        }
        let added = import.acls.iter().filter(|acl| !catalog.permissions().has(acl)).count();
        if added > ACLS_MAX.saturating_sub(catalog.permissions().count()) {
            return Err(format!(
                "it would add {added} ACLs, and a cluster has at most {ACLS_MAX}; {LIMIT_REMEDY}"
            ));
        }
        Ok(())
    }

    /// Names the ACLs that keep producers from the promoted topics. One may have been meant only to stop them at the source.
    fn describe_denied_writes(&self, status: &MirrorStatus) -> Option<String> {
        let catalog = self.host.catalog();
        let promoted = || status.topics.iter().filter(|topic| topic.state == TopicState::Promoted);
        let denies_writes = |acl: &&Acl| !acl.is_allowed && acl.operation == Operation::Write;
        let denials = catalog.permissions().iter().filter(denies_writes);
        let denials: Vec<&Acl> =
            denials.filter(|acl| promoted().any(|topic| acl.is_for_topic(&topic.name))).collect();
        (!denials.is_empty()).then(|| {
            format!("{DENIED_WRITES}: {}; repeat the promotion with --remove-write-deny for those that were only to stop producers", some_of(&denials))
        })
    }

    /// Opens the topics that are being promoted, if all their leaders have stopped copying.
    pub(crate) async fn finish_promotion(&self, name: &str) {
        let promoting: Vec<(TopicId, Vec<PartitionId>)> = (self.host.catalog().topics_of_mirror(name))
            .filter(|(_, mirrored)| mirrored.state == TopicState::Promoting)
            .map(|(topic, _)| (topic.id, topic.partition_ids().collect()))
            .collect();
        let mut progress = if promoting.is_empty() { return } else { self.cluster_progress().await };
        let mut finished: Vec<(TopicId, Vec<PartitionStatus>)> = Vec::new();
        for (id, partitions) in promoting {
            let ends =
                partitions.iter().map(|id| progress.remove(id).filter(|it| it.is_final).map(|it| it.status));
            let ends = ends.map(|end| {
                end.map(|end| PartitionStatus { problem: end.problem.filter(|_| end.is_stopped), ..end })
            });
            finished.extend(ends.collect::<Option<Vec<_>>>().map(|ends| (id, ends)));
        }
        if let Err(error) = self.hold_retention(&Vec::from_iter(finished.iter().map(|(id, _)| *id))).await {
            tracing::debug!("topics are promoted later: {error}");
            return;
        }
        for (id, ends) in finished {
            if let Err(error) = self.host.submit(MirrorChange::Promote(id, ends).into_command()).await {
                tracing::debug!("a topic is promoted later: {error}");
            }
        }
    }

    /// Gives consumers time for the records of topics whose own retention is about to begin. The source keeps records beyond its limits
    /// until their segment goes, and they age while it is down.
    pub(crate) async fn hold_retention(&self, topics: &[TopicId]) -> Result<()> {
        let holds = self.host.catalog().retention_holds(topics, self.host.now().wall);
        for change in holds {
            self.host.submit(Command::Restore(change)).await?;
        }
        Ok(())
    }

    /// Succeeds if this cluster has all records and offsets of the selected topics, and returns whether they are read-only at the source.
    /// Otherwise says what is missing.
    async fn drain(
        &self,
        session: &Session,
        copier: &mut Copier,
        mirror: &Mirror,
        (is_selected, ends_mirror): (&dyn Fn(&str) -> bool, bool),
        notes: &mut Vec<String>,
    ) -> Result<bool> {
        // A right may have been granted since.
        copier.hidden.take_if(|_| copier.fence.is_none());
        let (metadata, plan) = self.survey(session, copier, mirror).await?;
        if let Some((topic, problem)) = plan.problems.iter().find(|(topic, _)| is_selected(topic)) {
            return Err(format!("topic {topic:?} is not copied: {problem}"));
        }
        if session.lacks_revocations.get() && self.host.node.role().await.enforces_acls {
            return Err(format!("{STALE_ACCESS}; see `ringmain mirror status {}`", mirror.spec.name));
        }
        let mut partitions = self.copied_partitions(mirror);
        partitions.retain(|(topic, _), _| is_selected(topic) && !plan.deleted.contains(topic));
        let topics = partitions.values().map(|id| id.topic).collect();
        let change =
            MirrorChange::BeginPromotion { mirror: mirror.spec.name.clone(), topics, is_whole: ends_mirror };
        let is_enforced = self.host.node.role().await.enforces_acls;
        self.check_import(&change, is_enforced)?;
        if is_enforced {
            let lacks_grants =
                |(topic, _): &Name| copier.withheld.topics.contains(&local_name(mirror, topic));
            copier.withheld.describe().filter(|_| partitions.keys().any(lacks_grants)).map_or(Ok(()), Err)?;
        }
        // Only the operator can resolve a refusal, so the source is not made read-only for it.
        let is_whole = self.copied_partitions(mirror).keys().all(|(topic, _)| is_selected(topic));
        let refused = |report: &Report| report.groups.keys().find_map(|group| report.describe_refusal(group));
        refused(&session.report.borrow()).filter(|_| is_whole).map_or(Ok(()), Err)?;
        let deleted: Vec<_> = plan.deleted.iter().filter(|topic| is_selected(topic)).collect();
        if !deleted.is_empty() {
            self.confirm_deleted(&mut copier.client, &metadata, &deleted).await?;
            notes.push(format!("these topics are promoted with the records that they had when they were deleted at the source ({})", some_of(&deleted)));
        }
        let leaders = leaders(&metadata, &partitions)?;
        // Under long transactions the lag never falls, although all that can be copied is here.
        let stable = self.all_offsets(&mut copier.client, &leaders, Position::StableEnd).await?;
        let progress = self.cluster_progress().await;
        for (name, id) in &partitions {
            let problem = progress.get(id).and_then(|it| it.status.problem.as_ref());
            problem.filter(|it| it.contains(FETCH_REMEDY)).map_or(Ok(()), |it| Err(about(name, it)))?;
        }
        let is_near = |name, id| {
            progress.get(id).is_some_and(|it| {
                it.has_caught_up && it.status.lag_ms < Some(LAG_MAX_MS)
                    || it.status.problem.is_none() && it.status.end >= Some(stable[name])
            })
        };
        require(
            partitions.iter().filter(|(name, id)| !is_near(name, id)),
            "the mirror is still catching up",
        )?;
        let is_fenced = mirror.scratch.is_none()
            && self.fence(copier, (mirror, &metadata, &plan), &leaders, notes).await?;
        let Copier { client, fence, .. } = copier;
        let require_stable = !is_fenced
            || fence
                .as_ref()
                .and_then(|it| it.drained_at)
                .is_none_or(|at| self.host.now().mono < at + MARKER_DELAY_MAX);
        let ends = self.all_offsets(client, &leaders, Position::LogEnd).await?;
        self.host.sleep(STILL_FOR[usize::from(!is_fenced)]).await;
        let mut groups = self.source_groups(client, mirror, &metadata, &partitions, require_stable).await?;
        let stable = self.all_offsets(client, &leaders, Position::StableEnd).await?;
        let later = self.all_offsets(client, &leaders, Position::LogEnd).await?;
        let progress = self.cluster_progress().await;
        require(
            partitions.iter().filter(|(name, _)| later[name] != ends[name]),
            "producers still write to the source; stop them",
        )?;
        require(
            partitions.iter().filter(|(name, _)| stable[name] != ends[name]),
            "a transaction is open at the source",
        )?;
        let is_here = |name, id| {
            progress
                .get(id)
                .is_some_and(|it| it.status.end == Some(ends[name]) && it.status.source_end == it.status.end)
        };
        require(
            partitions.iter().filter(|(name, id)| !is_here(name, id)),
            "the last records are being copied",
        )?;

        let ends: SortedMap<PartitionId, Offset> =
            partitions.iter().map(|(name, &id)| (id, ends[name])).collect();
        if let Some(fence) = fence {
            fence.drained_at.get_or_insert(self.host.now().mono);
        }
        groups.iter().find_map(|group| group.problem.clone()).map_or(Ok(()), Err)?;
        groups.iter_mut().filter(|_| !is_fenced).for_each(|group| group.skip_finished_jobs(&ends));
        // Their next commits would not be copied, and they would read those records twice.
        let is_reading = |it: &&Group| {
            it.has_members && it.offsets.offsets.iter().any(|(id, offset, _)| *offset < ends[id])
        };
        let reading: Vec<GroupOffsets> =
            groups.iter().filter(is_reading).map(|it| it.offsets.clone()).collect();
        if !reading.is_empty() {
            let names = some_of(&reading.iter().map(|it| &it.group).collect::<Vec<_>>());
            if GroupWait::update(&mut copier.group_wait, self.host.now().mono, reading, is_fenced) {
                return Err(format!(
                    "groups have members at the source and have not committed the end ({names})"
                ));
            }
            notes.push(format!("stop these groups at the source, where they have not reached the end; here they continue at their last commit ({names})"));
        }
        copier.offsets.forget_commits();
        self.commit(session, &mut copier.offsets, groups.clone(), &ends).await?;
        // Some groups may be new to the mirror.
        self.copy_group_settings(session, client, (mirror, &metadata), notes).await?;
        notes.extend(session.report.borrow().describe_groups_in_use());
        let refused =
            groups.iter().find_map(|it| session.report.borrow().describe_refusal(&it.offsets.group));
        refused.map_or(Ok(()), Err)?;
        // A producer may have created a topic since the survey.
        let (current, filter) =
            (client.metadata(self.host, Some(&mirror.cluster)).await?, Filter::of_topics(mirror)?);
        let mut new = current
            .topics
            .keys()
            .filter(|name| !metadata.topics.contains_key(*name) && mirror.scratch.is_none());
        let names = TopicNames::from_iter(current.topics.keys());
        new.find(|name| filter.selects(name, &names) && is_selected(name))
            .map_or(Ok(is_fenced), |name| Err(format!("topic {name:?} has just been created at the source")))
    }

    pub(crate) async fn all_offsets(
        &self,
        client: &mut Client,
        leaders: &[(Name, Leader)],
        position: Position,
    ) -> Result<SortedMap<Name, Offset>> {
        let offsets = client.offsets(self.host, leaders, position).await.into_iter();
        offsets
            .map(|(name, offset)| offset.map_err(|error| about(&name, &error)).map(|offset| (name, offset)))
            .collect()
    }
}

/// Fails with `problem` if there are any `partitions`.
fn require<'a>(partitions: impl Iterator<Item = (&'a Name, &'a PartitionId)>, problem: &str) -> Result<()> {
    let names: Vec<String> = partitions.map(|((topic, index), _)| format!("{topic}/{index}")).collect();
    if names.is_empty() { Ok(()) } else { Err(format!("{problem} ({})", some_of(&names))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_attempts_end_the_wait_for_a_group_and_a_pause_begins_it_again() {
        let (mut wait, at) = (None, |seconds| Mono(0) + Duration::from_secs(seconds));
        let waits = [(0, 11), (11, 22), (40, 41)].map(|(requested, found)| {
            GroupWait::handle_request(&mut wait, at(requested));
            GroupWait::update(&mut wait, at(found), Vec::new(), true)
        });
        assert_eq!(waits, [true, false, true]);
    }
}
