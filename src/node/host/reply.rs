//! Where answers go, and in which form: handlers give results, which are encoded once, here.

use bytes::Bytes;
use ringmain_access::permissions::Resource;
use ringmain_access::quotas::Key;
use ringmain_coordinators::groups;
use ringmain_metadata::controller::{Decision, Refusal};
use ringmain_wire::ids::ProducerId;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::groups::GroupListing;
use ringmain_wire::peer::TransactionAnswer;

use super::ShardHost;
use super::connection::{AnswerKey, Segment};
use super::mail::Question;
use super::permissions::Judge;
use super::stages::ProduceTimes;
use super::stats::ShardReports;
use crate::data::list_offsets::Listed;
use crate::data::partition_tasks::TaskResult;
use crate::data::{FetchedPart, ProducedPart};
use crate::host::components::Clients;
use crate::kafka::form::{answer_kafka_decisions, answer_kafka_reports};
use crate::native::permissions::without_hidden_offsets;
use crate::native::stats::native_reports;
use crate::native::topics::native_decision;
use crate::{kafka, native};

/// The answer that a request waits for.
#[derive(Debug)]
pub(crate) struct Reply {
    /// Its place.
    pub(crate) key: AnswerKey,
    /// What its client expects there.
    pub(crate) form: Form,
}

/// How a client has asked, as far as its answer depends on that.
#[derive(Debug)]
pub(crate) enum Form {
    /// In the native protocol.
    Native(native::Form),
    /// In Kafka's.
    Kafka(kafka::Form),
}

impl Form {
    /// The next question of a request about several groups.
    pub(crate) fn next_group_question(&mut self) -> Option<groups::Request> {
        match self {
            Self::Native(form) => unreachable!("{form:?} asks one question"),
            Self::Kafka(form) => form.next_group_question(),
        }
    }

    /// Why the client may not ask it.
    pub(crate) fn refuse_group_question(
        &self,
        host: &ShardHost,
        question: &groups::Request,
    ) -> Option<groups::GroupError> {
        match self {
            Self::Native(form) => unreachable!("{form:?} asks one question"),
            Self::Kafka(form) => form.refuse_group_question(host, question),
        }
    }

    /// The next of them is answered.
    pub(crate) fn tell_of_group(&mut self, answer: &groups::Answer, judge: Judge<'_>) {
        match self {
            Self::Native(form) => unreachable!("{form:?} asks one question"),
            Self::Kafka(form) => form.tell_of_group(answer, judge),
        }
    }

    /// All of them are.
    pub(crate) fn told_of_groups(self) -> Vec<Segment> {
        match self {
            Self::Native(form) => unreachable!("{form:?} asks one question"),
            Self::Kafka(form) => form.told_of_groups(),
        }
    }

    /// Groups were listed: here those that are not written yet.
    pub(crate) fn listing(self, groups: Result<Vec<GroupListing>, groups::GroupError>) -> Vec<Segment> {
        match self {
            Self::Native(form) => vec![Segment::made(form.listing(groups))],
            Self::Kafka(form) => form.listing(groups.map(drop)),
        }
    }

    /// With what a native client has asked, which names topics by their ids.
    pub(crate) fn native_api(&self) -> Option<Api> {
        match self {
            Self::Native(form) => Api::from_number(form.api()),
            Self::Kafka(_) => None,
        }
    }

    /// Whether the client has asked the leader itself, and nobody is to be asked for it.
    pub(crate) fn is_for_leader(&self) -> bool {
        matches!(self, Self::Native(form) if form.api() == Api::ProduceToLeader.number())
    }
}

impl ShardHost {
    /// Batches are settled.
    pub(crate) fn answer_produced(&mut self, reply: Reply, parts: Vec<ProducedPart>, times: ProduceTimes) {
        let bytes = match reply.form {
            Form::Native(form) => form.produced(parts),
            Form::Kafka(form) => form.produced(parts, self.throttle_time_ms(reply.key.connection)),
        };
        self.clients.answer_timed(reply.key, bytes, Some(times));
    }

    /// Partitions were read.
    pub(crate) fn answer_fetched(&mut self, reply: Reply, mut parts: Vec<(FetchedPart, Vec<Segment>)>) {
        let connection = self.clients.connections.get_mut(&reply.key.connection);
        if connection.is_some_and(|connection| core::mem::take(&mut connection.admission.is_fetch_void)) {
            let withheld = parts.iter_mut().flat_map(|(part, segments)| {
                (part.bytes, part.aborted) = (0, Vec::new());
                core::mem::take(segments)
            });
            self.release(withheld.map(|segment| (segment.owner, segment.bytes)));
        }
        let segments = match reply.form {
            Form::Native(form) => form.fetched(parts),
            Form::Kafka(form) => form.fetched(parts),
        };
        if self.state.has_quotas() {
            let bytes = segments.iter().map(|segment| segment.bytes.len()).sum();
            self.charge(self.stages.event_began(), reply.key.connection, Key::Consume, bytes);
        }
        self.answer(reply.key, segments);
    }

    /// The controller has decided on all that a request asked for, and every shard knows.
    pub(crate) fn answer_decisions(&mut self, reply: Reply, decisions: Vec<Decision>) {
        match reply.form {
            Form::Native(form) => {
                // Its client may have gone.
                let Some(from) = self.clients.requester(reply.key.connection) else { return };
                let bytes = native_decision(self, from, form, decisions);
                self.clients.answer_own(reply.key, bytes);
            }
            Form::Kafka(form) => answer_kafka_decisions(self, reply.key, form, decisions),
        }
    }

    /// All that a request asks about transactions is answered.
    pub(crate) fn answer_transactions(&mut self, reply: Reply, mut answers: Vec<TransactionAnswer>) {
        // Its client may have gone.
        let Some(from) = self.clients.requester(reply.key.connection) else { return };
        let judge = self.judge();
        for answer in &mut answers {
            let TransactionAnswer::Described(all) = answer else { continue };
            all.retain(|it| judge.shows(from, Resource::transactional_id(&it.id)));
            all.iter_mut()
                .for_each(|it| it.topics.retain(|topic| judge.shows(from, Resource::topic(&topic.name))));
        }
        let bytes = match reply.form {
            Form::Native(form) => form.transactions(answers),
            Form::Kafka(form) => form.transactions(answers),
        };
        self.clients.answer_own(reply.key, bytes);
    }

    /// A coordinator has answered the one question that a request asks.
    pub(crate) fn answer_group(&mut self, reply: Reply, answer: groups::Answer) {
        let bytes = match reply.form {
            Form::Native(form) => {
                let bytes = form.group_answer(answer);
                return self.answer_group_frame(reply.key, bytes);
            }
            Form::Kafka(form) => {
                // Its client may have gone.
                let Some(from) = self.clients.requester(reply.key.connection) else { return };
                form.group_answer(answer, kafka::Sight::new(self.judge(), from))
            }
        };
        self.clients.answer_own(reply.key, bytes);
    }

    /// The same with a frame for a native client, which another node may have made.
    pub(crate) fn answer_group_frame(&mut self, key: AnswerKey, frame: Bytes) {
        let frame = match self.clients.requester(key.connection) {
            Some(from) => without_hidden_offsets(self, from, frame),
            None => frame,
        };
        self.clients.answer_own(key, frame);
    }

    /// Shards have told of themselves.
    pub(crate) fn answer_reports(&mut self, reply: Reply, question: Question, reports: ShardReports) {
        match reply.form {
            Form::Native(form) => {
                // Nobody is left whom it could be told.
                let Some(from) = self.clients.requester(reply.key.connection) else { return };
                let bytes = native_reports(self, from, form, question, reports);
                self.clients.answer_own(reply.key, bytes);
            }
            Form::Kafka(form) => answer_kafka_reports(self, reply.key, form, reports),
        }
    }
}

impl Clients {
    /// Offsets were looked for.
    pub(crate) fn answer_offsets(&mut self, reply: Reply, parts: Vec<Listed>) {
        let bytes = match reply.form {
            Form::Native(form) => form.offsets(parts),
            Form::Kafka(form) => form.offsets(parts),
        };
        self.answer_own(reply.key, bytes);
    }

    /// Tasks of partitions are done.
    pub(crate) fn answer_tasks(&mut self, reply: Reply, results: Vec<TaskResult>) {
        let bytes = match reply.form {
            Form::Native(form) => unreachable!("partitions have nothing to do for {form:?}"),
            Form::Kafka(form) => form.tasks(results),
        };
        self.answer_own(reply.key, bytes);
    }

    /// A producer id was set aside, or none can be had.
    pub(crate) fn answer_producer(&mut self, reply: Reply, producer: Result<ProducerId, &Refusal>) {
        let bytes = match reply.form {
            Form::Native(form) => form.producer(producer),
            Form::Kafka(form) => form.producer(producer),
        };
        self.answer_own(reply.key, bytes);
    }
}
