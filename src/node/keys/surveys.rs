//! Runs a [`Survey`] of each topic that has an index here and may have misplaced keys, until the metadata records that it has none. Also
//! has the metadata record when the upgrade became final.

use bytes::Bytes;
use ringmain_keys::{Placement, Survey};
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::Command;
use ringmain_metadata::keys::KeyChange;
use ringmain_scheduling::timers::Task;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::{Mono, Now};
use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::ids::{PartitionId, PartitionIndex, ShardId, TopicId};
use ringmain_wire::native::queues::QueueError;
use ringmain_wire::peer::queues::{ShareOperation, ShareReply};

use super::Keys;
use super::slots::REFRESH_INTERVAL_MAX;
use crate::host::ShardHost;
use crate::host::components::ShardState;
use crate::host::mail::Mail;
use crate::host::peers::RequestKind;
use crate::host::requests::Waiting;
use crate::queues::Origin;

/// The payload that makes [`ShareOperation::KeyStatus`] ask for the placement. Release 0.4.0 ignores it, and responds with the status.
pub(crate) const PLACEMENT: &[u8] = b"placement";

/// The partition that a survey has asked, and the survey's number.
pub(crate) type SurveyRequest = (PartitionId, u64);

#[derive(Debug, Default)]
pub(crate) struct Surveys {
    running: SortedMap<TopicId, (u64, Survey)>,
    last_number: u64,
    /// The topics that are to be recorded as placed.
    placed: SortedSet<TopicId>,
    /// A command waits for its decision.
    is_submitting: bool,
    submit_at: Mono,
}

impl Surveys {
    /// Returns what is known of a topic, and begins to find out if necessary.
    pub(super) fn placement(&mut self, state: &ShardState, id: TopicId) -> Placement {
        if !needs_survey(&state.catalog, id) {
            return Placement::Right;
        }
        if let Some((_, survey)) = self.running.get(&id) {
            return survey.placement();
        }
        self.last_number += 1;
        self.running.insert(id, (self.last_number, Survey::default()));
        state.timers.wake(Task::Keys);
        Placement::Unknown
    }

    /// Forgets the topics that need no survey. If one does again, it may have got other records meanwhile.
    pub(crate) fn handle_metadata_changed(&mut self, catalog: &Catalog) {
        self.running.retain(|id, _| needs_survey(catalog, *id));
        self.placed.retain(|id| needs_survey(catalog, *id));
    }

    /// Handles the decision on a command. If it has failed, its cause remains, and it is sent again.
    pub(crate) fn handle_decided(&mut self, state: &ShardState) {
        self.is_submitting = false;
        state.timers.wake(Task::Keys);
    }
}

fn needs_survey(catalog: &Catalog, id: TopicId) -> bool {
    catalog.visible(id).is_some_and(|topic| catalog.may_misplace_keys(topic))
}

/// Returns the error for a topic of which this partition has misplaced records.
pub(super) fn misplaced_error(catalog: &Catalog, id: PartitionId) -> String {
    format!(
        "{} has records outside their key's partition, from another partitioner or from before the topic gained partitions, so the \
         topic's lookups and key conditions fail, and those records are not delivered as schedules; copy the topic to a new one with \
         key.index=true, using `ringmain topic consume -e --format json` and `ringmain topic produce --input json`",
        catalog.name_of(id)
    )
}

/// Returns the error for a key that would be absent, unless this partition has it.
pub(super) fn unreadable_error(catalog: &Catalog, id: PartitionId) -> String {
    format!(
        "no key can be called absent until {} has been checked for misplaced records, but it is damaged or has no leader; see `ringmain \
         cluster health`",
        catalog.name_of(id)
    )
}

pub(super) fn poll(host: &mut ShardHost, now: Now, effects: &mut Effects<Mail>) {
    let Keys { slots, surveys, .. } = &mut host.data.keys;
    surveys.running.retain(|id, _| slots.has_topic(*id));
    for (&topic, (number, survey)) in &mut surveys.running {
        let partitions = host.state.catalog.by_id(topic).map_or(0, |it| it.partitions);
        while let Some(index) = survey.poll_request(now.mono, partitions) {
            let id = PartitionId::new(topic, index);
            let (origin, payload) = (Origin::KeySurvey((id, *number)), Bytes::from_static(PLACEMENT));
            host.data.queues.send_without_group(origin, id, ShareOperation::KeyStatus, payload);
        }
        if let Some(at) = survey.deadline().filter(|&at| at > now.mono) {
            host.state.timers.schedule(Task::Keys, at);
        }
    }
    submit(host, now, effects);
}

fn submit(host: &mut ShardHost, now: Now, effects: &mut Effects<Mail>) {
    let (surveys, is_first) = (&mut host.data.keys.surveys, host.state.identity.shard == ShardId(0));
    let lacks_time = is_first && host.state.catalog.lacks_upgrade_time();
    if surveys.is_submitting || (!lacks_time && surveys.placed.is_empty()) {
        return;
    }
    if now.mono < surveys.submit_at || !(is_first || host.peers.has_room(ShardId(0), RequestKind::Request)) {
        return host.state.timers.schedule(Task::Keys, now.mono + REFRESH_INTERVAL_MAX);
    }
    let change = if lacks_time {
        KeyChange::SetUpgraded(now.wall)
    } else {
        KeyChange::SetPlaced(core::mem::take(&mut surveys.placed).iter().copied().collect())
    };
    (surveys.is_submitting, surveys.submit_at) = (true, now.mono + REFRESH_INTERVAL_MAX);
    let number = host.requests.insert(Waiting::KeyChange);
    host.send_command(number, Command::Keys(change), effects);
}

/// Answers a survey for a partition that this shard leads.
pub(crate) fn describe_placement(keys: &mut Keys, state: &ShardState, id: PartitionId) -> ShareReply {
    let Some((slot, log)) = keys.slots.open(state, id) else { return QueueError::NotLeader.into() };
    // The index of a busy mirror is always a little behind.
    let is_current = slot.index.covers(log.end()) || !state.catalog.keeps_keys_placed(id.topic);
    if slot.index.has_misplaced() {
        ShareReply::Refused(String::new())
    } else if slot.load_error.is_some() || state.catalog.restores().resuming.contains_key(&id) {
        QueueError::Unreadable.into()
    } else if is_current && slot.has_loaded {
        ShareReply::Done
    } else {
        QueueError::Loading.into()
    }
}

/// Handles a leader's answer.
pub(crate) fn handle_placement(
    keys: &mut Keys,
    state: &ShardState,
    now: Mono,
    (PartitionId { topic, index }, number): SurveyRequest,
    reply: &ShareReply,
) {
    let surveys = &mut keys.surveys;
    let Some((_, survey)) = surveys.running.get_mut(&topic).filter(|it| it.0 == number) else { return };
    let is_lasting = state.catalog.is_upgrade_final() && state.catalog.keeps_keys_placed(topic);
    let partitions = state.catalog.by_id(topic).map_or(0, |it| it.partitions);
    if survey.handle_response(now, partitions, placement_of(reply, index, is_lasting))
        == Some(Placement::Right)
    {
        surveys.placed.insert(topic);
    }
    state.timers.wake(Task::Keys);
}

const fn placement_of(reply: &ShareReply, index: PartitionIndex, is_lasting: bool) -> Placement {
    match reply {
        ShareReply::Done if is_lasting => Placement::Right,
        ShareReply::Done | ShareReply::KeyStatus(_) => Placement::Assumed,
        ShareReply::Refused(_) => Placement::Wrong(index),
        ShareReply::Failed(QueueError::Loading) => Placement::Unknown,
        _ => Placement::Unreadable(index),
    }
}
