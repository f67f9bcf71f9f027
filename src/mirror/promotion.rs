//! Promotes mirrored topics, on the controller.
//!
//! A promotion has two steps in the metadata. The first stops the copying. The second records the ends that the leaders report after
//! that, and opens the topic to producers. A planned promotion first makes sure that the source has nothing more, and will get nothing.

use core::time::Duration;
use std::rc::Rc;

use crate::host::Committed;
use ringmain_metadata::config::READ_ONLY;
use ringmain_metadata::mirror::{Mirror, MirrorChange};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{Offset, PartitionId, TopicId};
use ringmain_wire::kafka::ErrorCode;
use ringmain_wire::kafka::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use ringmain_wire::kafka::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use ringmain_wire::native::mirror::{MirrorStatus, PartitionStatus, TopicState};

use crate::admin::some_of;
use crate::connection::check;
use crate::controller::{Copier, Session, about, leaders};
use crate::service::source_name;
use crate::source::{Client, Leader, Metadata, Name, Position};
use crate::topics::TOPIC_RESOURCE;
use crate::{Result, Service, pattern};

/// The source is made read-only only once the lag is below this, so that its producers are not stopped for long.
const LAG_MAX_MS: u64 = 10_000;
/// How long the ends must stand still if the source is read-only, and if it is not.
const STILL_FOR: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(3)];
const FINISH_ATTEMPTS: usize = 40;
const FINISH_PAUSE: Duration = Duration::from_millis(50);

impl Service<'_> {
    /// See [`MirrorRequest::Promote`](ringmain_wire::native::mirror::MirrorRequest::Promote).
    pub(crate) async fn promote(
        &self,
        name: &str,
        topics: Option<&str>,
        is_forced: bool,
    ) -> Result<MirrorStatus> {
        let (mirror, pattern) = (self.mirror(name)?, pattern::compile(topics.unwrap_or("*"))?);
        let selected = || -> Vec<(TopicId, TopicState, bool)> {
            let catalog = self.host.catalog();
            let all = catalog
                .topics_of_mirror(name)
                .filter(|(topic, _)| pattern.is_match(source_name(&mirror, &topic.name)));
            all.map(|(topic, mirrored)| (topic.id, mirrored.state, mirrored.stopped.is_empty())).collect()
        };
        if let Some(topics) = topics.filter(|_| selected().is_empty()) {
            return Err(format!(
                "mirror {name:?} has no topic that matches {topics:?}; see `ringmain mirror status {name}`"
            ));
        }
        let mirroring = || selected().into_iter().filter(|&(_, state, _)| state == TopicState::Mirroring);
        let (session, mut notes, mut waiting_for) = (self.session(&mirror), Vec::new(), Vec::new());
        let begin = async || {
            let (is_whole, topics) = (topics.is_none(), mirroring().map(|(id, ..)| id).collect());
            self.host
                .submit(
                    MirrorChange::BeginPromotion { mirror: name.to_owned(), topics, is_whole }.into_command(),
                )
                .await
        };
        if mirror.is_promoted || topics.is_some() && mirroring().next().is_none() {
            // An earlier attempt has come this far.
        } else if is_forced {
            begin().await?;
        } else if mirror.is_paused {
            return Err(crate::controller::paused(name));
        } else if mirroring().any(|(.., is_running)| !is_running) {
            return Err(format!(
                "a partition is stopped; see `ringmain mirror status {name}`, and delete its topic here to copy it again, or use --force"
            ));
        } else {
            let mut copier = session.copier.lock().await;
            match self
                .drain(&session, &mut copier, &mirror, &|topic| pattern.is_match(topic), &mut notes)
                .await
            {
                Ok(()) if mirroring().all(|(.., is_running)| is_running) => begin().await?,
                Ok(()) => waiting_for.push("a partition has just stopped".to_owned()),
                Err(reason) => waiting_for.push(reason),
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
        let mut status = self.status(name, &self.cluster_progress().await)?;
        status.notes.extend(notes);
        Ok(MirrorStatus { waiting_for, ..status })
    }

    /// Opens the topics that are being promoted, if all their leaders have stopped copying.
    pub(crate) async fn finish_promotion(&self, name: &str) {
        let promoting: Vec<(TopicId, Vec<PartitionId>)> = (self.host.catalog().topics_of_mirror(name))
            .filter(|(_, mirrored)| mirrored.state == TopicState::Promoting)
            .map(|(topic, _)| (topic.id, topic.partition_ids().collect()))
            .collect();
        let mut progress = if promoting.is_empty() { return } else { self.cluster_progress().await };
        for (id, partitions) in promoting {
            let ends =
                partitions.iter().map(|id| progress.remove(id).filter(|it| it.is_final).map(|it| it.status));
            let ends = ends.map(|end| {
                end.map(|end| PartitionStatus { problem: end.problem.filter(|_| end.is_stopped), ..end })
            });
            if let Some(ends) = ends.collect()
                && let Err(error) = self.host.submit(MirrorChange::Promote(id, ends).into_command()).await
            {
                tracing::debug!("a topic is promoted later: {error}");
            }
        }
    }

    /// Succeeds if this cluster has all records and offsets of the selected topics. Otherwise says what is missing.
    async fn drain(
        &self,
        session: &Session,
        copier: &mut Copier,
        mirror: &Mirror,
        is_selected: &dyn Fn(&str) -> bool,
        notes: &mut Vec<String>,
    ) -> Result<()> {
        let (metadata, plan) = self.survey(session, copier, mirror).await?;
        if let Some((topic, problem)) = plan.problems.iter().find(|(topic, _)| is_selected(topic)) {
            return Err(format!("topic {topic:?} is not copied: {problem}"));
        }
        let mut partitions = self.copied_partitions(mirror);
        partitions.retain(|(topic, _), _| is_selected(topic));
        let (client, leaders) = (&mut copier.client, leaders(&metadata, &partitions)?);
        let progress = self.cluster_progress().await;
        let is_near =
            |id| progress.get(id).is_some_and(|it| it.has_caught_up && it.status.lag_ms < Some(LAG_MAX_MS));
        require(partitions.iter().filter(|(_, id)| !is_near(id)), "the mirror is still catching up")?;

        let is_fenced = mirror.scratch.is_none() && self.fence(client, &metadata, &leaders, notes).await?;
        let ends = self.all_offsets(client, &leaders, Position::LogEnd).await?;
        self.host.sleep(STILL_FOR[usize::from(!is_fenced)]).await;
        let groups = self.source_groups(client, mirror, &metadata, &partitions).await?;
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
        groups.iter().find_map(|group| group.problem.clone()).map_or(Ok(()), Err)?;
        // Their next commits would not be copied, and they would read those records twice.
        let reading = groups.iter().filter(|it| {
            it.has_members && it.offsets.offsets.iter().any(|(id, offset, _)| *offset < ends[id])
        });
        let reading: Vec<&str> = reading.map(|group| source_name(mirror, &group.offsets.group)).collect();
        if !reading.is_empty() {
            return Err(format!(
                "groups have members at the source and have not committed the end; stop them if they have read all ({})",
                some_of(&reading)
            ));
        }
        copier.forget_commits();
        let groups: Vec<_> = groups.into_iter().map(|group| group.offsets).collect();
        self.commit(session, copier, groups.clone(), &ends).await?;
        let refused = groups.iter().find_map(|it| match session.report.borrow().groups.get(&it.group) {
            Some(Committed::Refused(reason)) => {
                Some(format!("offsets of group {:?} are refused here: {reason}", it.group))
            }
            _ => None,
        });
        refused.map_or(Ok(()), Err)
    }

    async fn all_offsets(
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

    /// Makes the topics read-only at the source. Returns false if it cannot do that, and fails until all leaders know of it.
    async fn fence(
        &self,
        client: &mut Client,
        metadata: &Metadata,
        leaders: &[(Name, Leader)],
        notes: &mut Vec<String>,
    ) -> Result<bool> {
        let topics: SortedSet<&str> = leaders.iter().map(|((topic, _), _)| &**topic).collect();
        let resources = topics.iter().map(|topic| AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: topic,
            configs: vec![AlterableConfig { name: READ_ONLY, config_operation: 0, value: Some("true") }],
        });
        let request = IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only: false };
        let reply = client.send(self.host, &metadata.origin, &request).await?;
        for response in reply.decode::<IncrementalAlterConfigsResponse<'_>>()?.responses {
            let reason = match response.error_code {
                ErrorCode::InvalidConfig => "it has no such setting",
                ErrorCode::TopicAuthorizationFailed | ErrorCode::PolicyViolation => {
                    "the mirror's user may not alter topics there"
                }
                code => {
                    check(code, &format!("{READ_ONLY}=true"))?;
                    continue;
                }
            };
            notes.push(format!(
                "the source still accepts producers, because {reason}; what they write later is not copied"
            ));
            return Ok(false);
        }
        for address in leaders.iter().map(|(_, leader)| &leader.address).collect::<SortedSet<&Rc<str>>>() {
            let resources = topics.iter().map(|topic| DescribeConfigsResource {
                resource_type: TOPIC_RESOURCE,
                resource_name: topic,
                configuration_keys: Some(vec![READ_ONLY]),
            });
            let reply = client
                .send(
                    self.host,
                    address,
                    &DescribeConfigsRequest { resources: resources.collect(), ..Default::default() },
                )
                .await?;
            let results = reply.decode::<DescribeConfigsResponse<'_>>()?.results;
            if !results
                .iter()
                .all(|result| result.configs.iter().any(|setting| setting.value.as_deref() == Some("true")))
            {
                return Err(format!("the source's broker {address} has not made the topics read-only yet"));
            }
        }
        notes.push(format!("the topics now have {READ_ONLY}=true at the source; `ringmain topic alter NAME --unset {READ_ONLY}` undoes that"));
        Ok(true)
    }
}

/// Fails with `problem` if there are any `partitions`.
fn require<'a>(partitions: impl Iterator<Item = (&'a Name, &'a PartitionId)>, problem: &str) -> Result<()> {
    let names: Vec<String> = partitions.map(|((topic, index), _)| format!("{topic}/{index}")).collect();
    if names.is_empty() { Ok(()) } else { Err(format!("{problem} ({})", some_of(&names))) }
}
