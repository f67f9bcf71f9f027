//! Encodes the results of request handlers in the client's protocol and delivers them as responses.

use std::sync::Arc;

use bytes::Bytes;
use ringmain_access::permissions::Resource;
use ringmain_access::quotas::Key;
use ringmain_access::scram;
use ringmain_coordinators::groups;
use ringmain_metadata::controller::{Decision, Refusal};
use ringmain_shard::time::Mono;
use ringmain_wire::ids::ProducerId;
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::groups::GroupListing;
use ringmain_wire::peer::TransactionReply;

use super::ShardHost;
use super::connection::{AnswerKey, Segment};
use super::logins::credentials_digest;
use super::mail::Question;
use super::permissions::AclEvaluator;
use super::stages::ProduceTimes;
use super::stats::ShardReports;
use crate::data::list_offsets::Listed;
use crate::data::partition_tasks::TaskResult;
use crate::data::{FetchedPart, ProducedPart};
use crate::host::components::Clients;
use crate::kafka::response_context::{respond_with_kafka_decisions, respond_with_kafka_reports};
use crate::kafka::sasl::complete_kafka_login;
use crate::native::permissions::without_hidden_offsets;
use crate::native::stats::native_reports;
use crate::native::topics::native_decision;
use crate::{kafka, native};

/// The destination and context of a pending response.
#[derive(Debug)]
pub(crate) struct Reply {
    /// The response slot.
    pub(crate) key: AnswerKey,
    /// The context needed to encode the response.
    pub(crate) form: ResponseContext,
}

/// The response context: the parts of a request that determine how its response is encoded.
#[derive(Debug)]
pub(crate) enum ResponseContext {
    /// For the native protocol.
    Native(native::ResponseContext),
    /// For the Kafka protocol.
    Kafka(kafka::ResponseContext),
}

impl ResponseContext {
    /// Returns the next per-group request of a request that covers several groups.
    pub(crate) fn next_group_request(&mut self) -> Option<groups::Request> {
        match self {
            Self::Native(form) => unreachable!("{form:?} asks one question"),
            Self::Kafka(form) => form.next_group_request(),
        }
    }

    /// Returns the error if the client may not make this per-group request.
    pub(crate) fn reject_group_request(
        &self,
        host: &ShardHost,
        request: &groups::Request,
    ) -> Option<groups::GroupError> {
        match self {
            Self::Native(form) => unreachable!("{form:?} asks one question"),
            Self::Kafka(form) => form.reject_group_request(host.authorizer(), request),
        }
    }

    /// Records the response to the next per-group request.
    pub(crate) fn record_group_response(&mut self, response: &groups::Answer, judge: AclEvaluator<'_>) {
        match self {
            Self::Native(form) => unreachable!("{form:?} asks one question"),
            Self::Kafka(form) => form.record_group_response(response, judge),
        }
    }

    /// Returns the full response once all per-group requests have completed.
    pub(crate) fn finish_group_responses(self) -> Vec<Segment> {
        match self {
            Self::Native(form) => unreachable!("{form:?} asks one question"),
            Self::Kafka(form) => form.finish_group_responses(),
        }
    }

    /// Finishes the response to a group listing; `groups` are those not yet encoded.
    pub(crate) fn listing(self, groups: Result<Vec<GroupListing>, groups::GroupError>) -> Vec<Segment> {
        match self {
            Self::Native(form) => vec![Segment::made(form.listing(groups))],
            Self::Kafka(form) => form.listing(groups.map(drop)),
        }
    }

    /// Returns the API of a native request; those name topics by ID.
    pub(crate) fn native_api(&self) -> Option<Api> {
        match self {
            Self::Native(form) => Api::from_number(form.api()),
            Self::Kafka(_) => None,
        }
    }

    /// Whether the client addressed the leader directly, so that the request must not be forwarded.
    pub(crate) fn is_for_leader(&self) -> bool {
        matches!(self, Self::Native(form) if form.api() == Api::ProduceToLeader.number())
    }
}

impl ShardHost {
    /// Responds to a produce request whose batches have completed.
    pub(crate) fn respond_produced(&mut self, reply: Reply, parts: Vec<ProducedPart>, times: ProduceTimes) {
        let bytes = match reply.form {
            ResponseContext::Native(form) => form.produced(parts),
            ResponseContext::Kafka(form) => form.produced(parts, self.throttle_time_ms(reply.key.connection)),
        };
        self.clients.respond_timed(reply.key, bytes, Some(times));
    }

    /// Responds to a fetch with the records that were read.
    pub(crate) fn respond_fetched(&mut self, reply: Reply, mut parts: Vec<(FetchedPart, Vec<Segment>)>) {
        let connection = self.clients.connections.get_mut(&reply.key.connection);
        if connection.is_some_and(|connection| core::mem::take(&mut connection.admission.is_fetch_revoked)) {
            let withheld = parts.iter_mut().flat_map(|(part, segments)| {
                (part.bytes, part.aborted) = (0, Vec::new());
                core::mem::take(segments)
            });
            self.release(withheld.map(|segment| (segment.owner, segment.bytes)));
        }
        let segments = match reply.form {
            ResponseContext::Native(form) => form.fetched(parts),
            ResponseContext::Kafka(form) => form.fetched(parts),
        };
        if self.state.has_quotas() {
            let bytes = segments.iter().map(|segment| segment.bytes.len()).sum();
            self.charge(self.stages.event_began(), reply.key.connection, Key::Consume, bytes);
        }
        self.answer(reply.key, segments);
    }

    /// Responds once the controller has decided on all of a request's commands and every shard has applied them.
    pub(crate) fn respond_decisions(&mut self, reply: Reply, decisions: Vec<Decision>) {
        match reply.form {
            ResponseContext::Native(form) => {
                // The client may have disconnected.
                let Some(from) = self.clients.requester(reply.key.connection) else { return };
                let bytes = native_decision(self.authorizer(), from, form, decisions);
                self.clients.respond_owned(reply.key, bytes);
            }
            ResponseContext::Kafka(form) => respond_with_kafka_decisions(self, reply.key, form, decisions),
        }
    }

    /// Responds to a transaction request once all its parts have results.
    pub(crate) fn respond_transactions(&mut self, reply: Reply, mut responses: Vec<TransactionReply>) {
        // The client may have disconnected.
        let Some(from) = self.clients.requester(reply.key.connection) else { return };
        let judge = self.authorizer().judge();
        for response in &mut responses {
            let TransactionReply::Described(all) = response else { continue };
            all.retain(|it| judge.shows(from, Resource::transactional_id(&it.id)));
            all.iter_mut()
                .for_each(|it| it.topics.retain(|topic| judge.shows(from, Resource::topic(&topic.name))));
        }
        let bytes = match reply.form {
            ResponseContext::Native(form) => form.transactions(responses),
            ResponseContext::Kafka(form) => form.transactions(responses),
        };
        self.clients.respond_owned(reply.key, bytes);
    }

    /// Responds to a single-group request with the coordinator's response.
    pub(crate) fn respond_group(&mut self, reply: Reply, response: groups::Answer) {
        let bytes = match reply.form {
            ResponseContext::Native(form) => {
                let bytes = form.encode_group_response(response);
                return self.respond_group_frame(reply.key, bytes);
            }
            ResponseContext::Kafka(form) => {
                // The client may have disconnected.
                let Some(from) = self.clients.requester(reply.key.connection) else { return };
                form.encode_group_response(
                    response,
                    kafka::ClientAuthorizer::new(self.authorizer().judge(), from),
                )
            }
        };
        self.clients.respond_owned(reply.key, bytes);
    }

    /// Responds to a native client's group request with an encoded frame, which may come from another node.
    pub(crate) fn respond_group_frame(&mut self, key: AnswerKey, frame: Bytes) {
        let frame = match self.clients.requester(key.connection) {
            Some(from) => without_hidden_offsets(self.authorizer(), from, frame),
            None => frame,
        };
        self.clients.respond_owned(key, frame);
    }

    /// Responds once a password has been checked, with the user or the reason for the rejection.
    pub(crate) fn respond_password_check(
        &mut self,
        now: Mono,
        reply: Reply,
        known: Result<Arc<str>, scram::Refusal>,
    ) {
        match reply.form {
            ResponseContext::Native(form) => {
                let stamp =
                    known.map(|user| credentials_digest(self.authorizer(), &user).unwrap_or_default());
                self.clients.respond_owned(reply.key, form.encode_password_check(stamp));
            }
            ResponseContext::Kafka(form) => complete_kafka_login(self, now, reply.key, form, known.map(drop)),
        }
    }

    /// Responds with the reports gathered from the shards.
    pub(crate) fn respond_reports(&mut self, reply: Reply, request: Question, reports: ShardReports) {
        match reply.form {
            ResponseContext::Native(form) => {
                // The client has disconnected.
                let Some(from) = self.clients.requester(reply.key.connection) else { return };
                let bytes = native_reports(self.authorizer(), from, form, request, reports);
                self.clients.respond_owned(reply.key, bytes);
            }
            ResponseContext::Kafka(form) => respond_with_kafka_reports(self, reply.key, form, reports),
        }
    }
}

impl Clients {
    /// Responds to an offset lookup.
    pub(crate) fn respond_offsets(&mut self, reply: Reply, parts: Vec<Listed>) {
        let bytes = match reply.form {
            ResponseContext::Native(form) => form.offsets(parts),
            ResponseContext::Kafka(form) => form.offsets(parts),
        };
        self.respond_owned(reply.key, bytes);
    }

    /// Responds with the results of partition tasks.
    pub(crate) fn respond_tasks(&mut self, reply: Reply, results: Vec<TaskResult>) {
        let bytes = match reply.form {
            ResponseContext::Native(form) => unreachable!("partitions have nothing to do for {form:?}"),
            ResponseContext::Kafka(form) => form.tasks(results),
        };
        self.respond_owned(reply.key, bytes);
    }

    /// Responds with a newly allocated producer ID, or with the reason why none is available.
    pub(crate) fn respond_producer_id(&mut self, reply: Reply, producer: Result<ProducerId, &Refusal>) {
        let bytes = match reply.form {
            ResponseContext::Native(form) => form.producer(producer),
            ResponseContext::Kafka(form) => form.producer(producer),
        };
        self.respond_owned(reply.key, bytes);
    }
}
