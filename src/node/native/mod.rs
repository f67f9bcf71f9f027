//! The native protocol at the edge: frames to neutral requests, results to frames. A file an API, or a few that belong
//! together; their messages are in [`ringmain_wire::native`].

mod errors;
mod fence;
mod fetch;
mod groups;
mod hello;
mod hot;
mod layout;
mod leaders;
mod list_acls;
mod list_offsets;
mod list_topics;
mod login;
mod metadata;
mod permissions;
mod produce;
mod producer;
mod quotas;
mod registry;
mod stats;
mod topics;
mod transactions;
mod users;
mod vouching;

pub(crate) use errors::code_of;
pub(crate) use groups::{listed, listings, question as group_question};

use bytes::Bytes;
use ringmain_metadata::controller::Refusal;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api, Body, Frame, FrameError};

use crate::host::ShardHost;
use crate::host::connection::{Connection, Phase};
use crate::host::dispatch::Flow;
use crate::host::mail::{Mail, Question};
use crate::host::requester::Requester;

/// Largest body of a request: far above any sensible one, and small enough that what is kept of it costs little.
const REQUEST_BODY_BYTES_MAX: usize = 1024 * 1024;

/// What an answer repeats of its request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Form {
    api: u16,
    correlation: u32,
}

impl Form {
    /// As another node was asked by its client.
    pub(crate) const fn new(api: u16, correlation: u32) -> Self {
        Self { api, correlation }
    }

    fn of(frame: &Frame<'_>) -> Self {
        Self::new(frame.header.api, frame.header.correlation)
    }

    pub(crate) const fn api(self) -> u16 {
        self.api
    }

    pub(crate) const fn correlation(self) -> u32 {
        self.correlation
    }

    fn encode<T: Body>(self, response: &T) -> Bytes {
        frame::encode(self.api, true, 0, self.correlation, response, 0)
    }

    fn refuse(self, refusal: &Refusal) -> Bytes {
        frame::encode_error(self.api, self.correlation, code_of(refusal.reason), refusal.message.as_str())
    }
}

impl From<Form> for crate::host::reply::Form {
    fn from(form: Form) -> Self {
        Self::Native(form)
    }
}

impl ShardHost {
    /// Deals with the native frame at the front of `bytes`. `None`: it is not whole yet.
    pub(crate) fn take_native_frame(
        &mut self,
        now: Now,
        from: &Requester,
        bytes: &[u8],
        frame_bytes_max: u32,
        effects: &mut Effects<Mail>,
    ) -> Option<(Flow, usize)> {
        if self.turn_stranger_away(now, from, bytes) {
            return None;
        }
        match frame::split(bytes, frame_bytes_max) {
            Ok(Some((frame, length))) => Some((self.handle_native_frame(now, from, &frame, effects), length)),
            Ok(None) => None,
            Err(error) => {
                // What follows cannot be trusted to be frames. Correlation 0: the header is not to be trusted either.
                self.refuse(from, 0, 0, error.code(), &error.to_string());
                self.connections.entry(from.connection).and_modify(Connection::close);
                None
            }
        }
    }

    fn handle_native_frame(
        &mut self,
        now: Now,
        from: &Requester,
        frame: &Frame<'_>,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let header = frame.header;
        let api = Api::from_number(header.api);
        let greeting = self
            .connections
            .get(&from.connection)
            .is_some_and(|connection| connection.phase() == Phase::Greeting);
        if header.answer || greeting != (api == Some(Api::Hello)) {
            let problem = if greeting {
                "a connection begins with hello"
            } else {
                "a client sends hello once, and never an answer"
            };
            self.refuse(from, header.api, header.correlation, ErrorCode::MalformedRequest, problem);
            self.connections.entry(from.connection).and_modify(Connection::close);
            return Flow::Next;
        }
        let is_stranger = self.is_stranger(from);
        if is_stranger && api != Some(Api::Vouch) && self.turn_unseated_away(now, from, frame) {
            return Flow::Next;
        }
        if is_stranger && !matches!(api, Some(Api::Hello | Api::Login | Api::Vouch)) {
            self.tell_nameless(now.mono, from);
            let problem = "this broker serves nobody who has not logged in; give a user with --user and --password-file";
            self.refuse(from, header.api, header.correlation, ErrorCode::Unsupported, problem);
            return Flow::Next;
        }
        let takes_batches =
            matches!(api, Some(Api::Produce | Api::ProduceToLeader | Api::ProduceInTransaction));
        if !takes_batches && api != Some(Api::AbortTransaction) && !frame.payload.is_empty() {
            let problem = "only a produce request carries batches";
            self.refuse(from, header.api, header.correlation, ErrorCode::MalformedRequest, problem);
            return Flow::Next;
        }
        if frame.body.len() > REQUEST_BODY_BYTES_MAX {
            let problem = format!("a request's body has at most {REQUEST_BODY_BYTES_MAX} bytes");
            self.refuse(from, header.api, header.correlation, ErrorCode::MessageTooLarge, &problem);
            return Flow::Next;
        }
        if let Some(api) = api
            && (self.fence_native(now.mono, from, frame, api) || !self.may_ask(from, frame, api))
        {
            return Flow::Next;
        }
        let has_records = takes_batches || api == Some(Api::Fetch);
        if !has_records && !self.turns.admit_request(from.connection, frame.body.len()) {
            return Flow::Wait;
        }
        match api {
            Some(Api::Hello) => self.native_hello(now, from, frame),
            Some(Api::Produce | Api::ProduceToLeader) => self.native_produce(now, from, frame, effects),
            Some(Api::Fetch) => self.native_fetch(now.mono, from, frame, effects),
            Some(Api::ListOffsets) => self.native_list_offsets(from, frame, effects),
            Some(Api::Stats | Api::Stages) => self.native_stats(from, frame, effects),
            Some(Api::DescribeCluster) => self.native_of_first(from, frame, Question::Cluster, effects),
            Some(Api::Drivers) => self.native_of_first(from, frame, Question::Drivers, effects),
            Some(Api::DescribeReplicas) => self.native_describe_replicas(from, frame, effects),
            Some(Api::TopicSizes) => self.native_topic_sizes(from, frame, effects),
            Some(Api::HotPartitions) => self.native_hot(from, frame, effects),
            Some(Api::Metadata | Api::Leaders) => self.native_metadata(from, frame),
            Some(Api::ListTopics) => self.native_list_topics(from, frame),
            Some(Api::DescribeTopic) => self.native_describe_topic(from, frame),
            Some(Api::CreateTopic | Api::CreateTopicWithReplicas) => {
                self.native_create_topic(now.mono, from, frame, effects)
            }
            Some(Api::AlterTopic) => self.native_alter_topic(from, frame, effects),
            Some(Api::AddPartitions) => self.native_add_partitions(now.mono, from, frame, effects),
            Some(Api::DeleteTopic) => self.native_delete_topic(now.mono, from, frame, effects),
            Some(Api::Login) => self.native_login(now.mono, from, frame),
            Some(Api::Vouch) => self.native_vouch(now.mono, from, frame),
            Some(Api::CheckPassword) => self.native_check_password(now.mono, from, frame, effects),
            Some(Api::AlterUser) => self.native_alter_user(from, frame, effects),
            Some(Api::ListUsers) => self.native_list_users(from, frame),
            Some(Api::AlterAcls) => self.native_alter_acls(from, frame, effects),
            Some(Api::ListAcls) => self.native_list_acls(from, frame),
            Some(Api::AlterQuota) => self.native_alter_quota(from, frame, effects),
            Some(Api::Layout) => self.native_layout(from, frame, effects),
            Some(Api::Reassign) => self.native_reassign(from, frame, effects),
            Some(Api::Decommission) => self.native_decommission(from, frame, effects),
            Some(Api::Recover) => self.native_recover(from, frame, effects),
            Some(Api::ListQuotas) => self.native_list_quotas(from, frame),
            Some(Api::InitTransactions) => self.native_init_transactions(from, frame),
            Some(Api::ProduceInTransaction) => self.native_produce_in_transaction(now.mono, from, frame),
            Some(Api::CommitInTransaction) => self.native_commit_in_transaction(from, frame),
            Some(Api::EndTransaction) => self.native_end_transaction(from, frame),
            Some(Api::AbortTransaction) => self.native_abort_transaction(from, frame),
            Some(Api::ListTransactions) => self.native_list_transactions(from, frame),
            Some(Api::InitProducer) => self.native_init_producer(from, frame, effects),
            Some(
                api @ (Api::JoinGroup
                | Api::SyncGroup
                | Api::GroupHeartbeat
                | Api::LeaveGroup
                | Api::CommitOffsets
                | Api::CommittedOffsets
                | Api::DeleteOffsets
                | Api::ListGroups
                | Api::DescribeGroup
                | Api::DeleteGroup),
            ) => self.native_groups(now, from, frame, api, effects),
            None => {
                let problem = format!("this broker has no API {}", header.api);
                self.refuse(from, header.api, header.correlation, ErrorCode::UnsupportedVersion, &problem);
                Flow::Next
            }
        }
    }

    /// The body of a request; answers the request if there is none to be had.
    fn decode<T: Body>(&mut self, from: &Requester, frame: &Frame<'_>) -> Option<T> {
        match frame::decode::<T>(frame.body) {
            Ok(request) => Some(request),
            Err(error) => {
                self.refuse_body(from, frame, error);
                None
            }
        }
    }

    /// Answers a request whose body cannot be parsed.
    fn refuse_body(&mut self, from: &Requester, frame: &Frame<'_>, error: FrameError) {
        self.refuse(from, frame.header.api, frame.header.correlation, error.code(), &error.to_string());
    }

    /// Answers a request at once.
    fn reply<T: Body>(&mut self, from: &Requester, frame: &Frame<'_>, response: &T) -> Flow {
        let bytes = Form::of(frame).encode(response);
        self.answer_at_once(from.connection, bytes);
        Flow::Next
    }

    /// Answers a request with an error.
    fn refuse(&mut self, from: &Requester, api: u16, correlation: u32, code: ErrorCode, message: &str) {
        self.answer_at_once(from.connection, frame::encode_error(api, correlation, code, message));
    }
}
