//! What clients of this shard ask about transactions: each question goes its own way, and one answer follows when all are back.

use bytes::Bytes;
use ringmain_access::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ringmain_coordinators::groups::{self, CommitOffsets};
use ringmain_coordinators::transactions::coordinator::check_id;
use ringmain_coordinators::transactions::partition_of;
use ringmain_shard::effect::Effects;
use ringmain_shard::reason::Reason;
use ringmain_shard::time::Now;
use ringmain_wire::batch::{CoordinatorPosition, Marker};
use ringmain_wire::ids::{PartitionId, PartitionIndex};
use ringmain_wire::native::frame;
use ringmain_wire::native::groups::CommitOffsetsRequest;
use ringmain_wire::native::transactions::{Incarnation, TransactionErrorCode as Code, TransactionTopic};
use ringmain_wire::peer::{
    EnrolledCommit, TransactionAnswer as Answer, TransactionQuestion as Question, TransactionWish as Wish,
};

use super::{Errand, Origin, Reach, Task, audit};
use crate::data::produce::is_too_large;
use crate::groups::Original;
use crate::groups::audit::describe_commit;
use crate::host::ShardHost;
use crate::host::audit::{Outcome, PendingChange};
use crate::host::components::ShardState;
use crate::host::dispatch::Flow;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::reply::{Form, Reply};
use crate::host::requester::Requester;
use crate::host::requests::Waiting;

/// A question with whom it is for; or the answer, where nobody has to be asked.
pub(crate) type Addressed = Result<Errand, Answer>;

/// A request of a client of this shard.
#[derive(Debug)]
pub(crate) struct Asking {
    reply: Reply,
    /// In the order of the questions.
    answers: Vec<Answer>,
    /// The audit line of each question.
    changes: Vec<PendingChange>,
    missing: usize,
    /// What is done once the one question is answered with yes.
    then: Option<Box<(OffsetsToCommit, PendingChange)>>,
}

/// Offsets that are to count if a transaction does.
#[derive(Debug)]
pub(crate) struct OffsetsToCommit {
    pub(crate) holder: Incarnation,
    pub(crate) commit: CommitOffsets,
    /// As a native client has sent them, where another node may have to be asked.
    pub(crate) original: Option<CommitOffsetsRequest>,
}

impl Errand {
    /// An operator ends a transaction in a partition that is led on this node.
    pub(crate) fn mark(partition: PartitionId, marker: Marker) -> Self {
        Self { partition, reach: Reach::Node, question: Question::Mark(marker), batch: Bytes::new() }
    }

    /// A batch of the transaction of `id`, wherever its partition is led.
    pub(crate) fn append(partition: PartitionId, id: String, batch: &[u8]) -> Addressed {
        // Neither may be more than other nodes take.
        check_id(&id)?;
        if is_too_large(batch) {
            return Err(Answer::Refused(Code::BatchRefused, Some(Reason::MessageTooLarge.to_string())));
        }
        Ok(Self {
            partition,
            reach: Reach::Cluster,
            question: Question::Append(id),
            batch: Bytes::copy_from_slice(batch),
        })
    }
}

impl ShardHost {
    /// A wish, for the coordinator of its id.
    pub(crate) fn address(&mut self, reach: Reach, id: &str, wish: Wish) -> Addressed {
        check_id(id)?;
        let Some(partition) = self.state.coordinating(id) else {
            return Err(match wish {
                Wish::Init { .. } => self.want_transactions_topic(),
                // The topic may be so new that this node has not heard of it.
                Wish::Enrol { .. } | Wish::End { .. } if self.state.cluster.is_some() => {
                    Code::NotLeader.into()
                }
                Wish::Enrol { .. } | Wish::End { .. } => Code::UnknownProducer.into(),
                Wish::Abort | Wish::AbortOnly(_) | Wish::Describe if self.state.may_lack_topics() => {
                    Code::NotLeader.into()
                }
                Wish::Abort | Wish::AbortOnly(_) | Wish::Describe => Code::UnknownId.into(),
            });
        };
        Ok(Errand { partition, reach, question: Question::About(id.to_owned(), wish), batch: Bytes::new() })
    }

    /// That the partition which keeps a group belongs to a transaction, for the coordinator of that.
    pub(crate) fn address_group(
        &mut self,
        reach: Reach,
        (id, holder): (&str, Incarnation),
        group: &str,
        only_checks: bool,
    ) -> Addressed {
        let Some(topic) = self.state.catalog.by_name(OFFSETS_TOPIC) else {
            self.groups.want_topic();
            return Err(Code::Loading.into());
        };
        let partitions = vec![PartitionIndex(groups::partition_of(group, topic.partitions))];
        let topics = vec![TransactionTopic { name: topic.name.clone(), id: topic.id, partitions }];
        self.address(reach, id, Wish::Enrol { holder, topics, only_checks })
    }

    /// Asks for a client of this shard, which is answered when all are. With `then` there is one question, whether the group belongs to the
    /// transaction; if so, it is the group's coordinator that answers.
    pub(crate) fn ask_transactions(
        &mut self,
        from: &Requester,
        form: Form,
        questions: Vec<Addressed>,
        then: Option<OffsetsToCommit>,
    ) -> Flow {
        let Some(connection) = self.clients.connections.get_mut(&from.connection) else { return Flow::Next };
        let (reply, missing) = (Reply { key: connection.reserve_answer(), form }, questions.len());
        if questions.iter().flatten().any(|errand| matches!(errand.question, Question::List { .. })) {
            // A list is held whole until it is answered: one for each connection.
            connection.wait_for(reply.key);
        }
        if missing == 0 {
            self.answer_transactions(reply, Vec::new());
            return Flow::Next;
        }
        let change = |question: &Addressed| {
            PendingChange::begin(self, from, || audit::describe(&self.state.catalog, question.as_ref().ok()?))
        };
        let with_change = |offsets: OffsetsToCommit| {
            let change = PendingChange::begin(self, from, || describe_commit(&offsets.commit));
            Box::new((offsets, change))
        };
        let asking = Asking {
            reply,
            answers: vec![Code::Unavailable.into(); missing],
            changes: questions.iter().map(change).collect(),
            missing,
            then: then.map(with_change),
        };
        let number = self.requests.insert(Waiting::Transactions(asking));
        let tasks = questions.into_iter().enumerate().map(|(place, question)| match question {
            Ok(errand) => Task::Ask(Origin::Client(number, place), errand),
            Err(answer) => Task::Answer(Origin::Client(number, place), answer),
        });
        self.transactions.tasks.extend(tasks);
        Flow::Next
    }

    pub(super) fn handle_client_answered(
        &mut self,
        now: Now,
        number: RequestNumber,
        place: usize,
        answer: Answer,
        effects: &mut Effects<Mail>,
    ) {
        let Some(Waiting::Transactions(asking)) = self.requests.get_mut(number) else {
            unreachable!("a question about a transaction was answered twice");
        };
        self.access.audit.finish(core::mem::take(&mut asking.changes[place]), audit::outcome(&answer));
        asking.answers[place] = answer;
        asking.missing -= 1;
        if asking.missing == 0
            && let Some(Waiting::Transactions(Asking { reply, answers, then, .. })) =
                self.requests.remove(number)
        {
            match (then, &answers[..]) {
                (Some(offsets), &[Answer::Enrolled(enrolled)]) => {
                    self.commit_enrolled(now, reply, *offsets, enrolled, effects);
                }
                (then, _) => {
                    if let Some(offsets) = then {
                        self.access.audit.finish(offsets.1, Outcome::Rejected);
                    }
                    self.answer_transactions(reply, answers);
                }
            }
        }
    }

    fn commit_enrolled(
        &mut self,
        now: Now,
        reply: Reply,
        (offsets, change): (OffsetsToCommit, PendingChange),
        enrolled: CoordinatorPosition,
        effects: &mut Effects<Mail>,
    ) {
        let OffsetsToCommit { holder, commit, original } = offsets;
        let original = match (&reply.form, original) {
            (&Form::Native(form), Some(commit)) => {
                let whole =
                    frame::encode(form.api(), false, 0, 0, &EnrolledCommit { holder, enrolled, commit }, 0);
                Some(Original { form, body: whole.slice(frame::HEADER_BYTES..) })
            }
            _ => None,
        };
        let request = groups::Request::CommitInTransaction(groups::Enrolment { holder, enrolled }, commit);
        self.ask_group_for(now, reply, request, original, change, effects);
    }
}

impl ShardState {
    /// The partition whose leader coordinates a transactional id, once there is one.
    pub(crate) fn coordinating(&self, id: &str) -> Option<PartitionId> {
        let topic = self.catalog.by_name(TRANSACTIONS_TOPIC)?;
        Some(PartitionId::new(topic.id, PartitionIndex(partition_of(id, topic.partitions))))
    }

    /// The question for its ids, for each coordinator.
    pub(crate) fn address_all(&self, reach: Reach, only_open: bool) -> Vec<Addressed> {
        let Some(topic) = self.catalog.by_name(TRANSACTIONS_TOPIC) else {
            return self.may_lack_topics().then(|| Err(Code::Loading.into())).into_iter().collect();
        };
        let errand = |partition| Errand {
            partition,
            reach,
            question: Question::List { only_open },
            batch: Bytes::new(),
        };
        topic.partition_ids().map(errand).map(Ok).collect()
    }
}
