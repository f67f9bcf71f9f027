//! Questions about groups by whoever is none of their members, one method each.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use ringmain_wire::consumer_protocol::{decode_assignment, decode_subscription};
use ringmain_wire::ids::PartitionIndex;
use ringmain_wire::native::frame::{self, Api, Body};
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, CommittedOffsetsRequest, CommittedOffsetsResponse, DeleteGroupRequest,
    DeleteOffsetsRequest, DescribeGroupRequest, DescribeGroupResponse, GroupCaller, GroupErrorCode,
    GroupListing, GroupMemberDescription, GroupOffset, GroupPartition, GroupResponse, GroupResults,
    ListGroupsRequest, ListGroupsResponse,
};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::core::ConsumerKey;
use crate::core::group::{Asked, Question};
use crate::driver::{Client, Forget, Phase};
use crate::error::ClientError;

/// Between two attempts while a coordinator cannot answer.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Every method waits for at most the client's request timeout, also for a coordinator that is still reading its log, unless the client
/// has [less patience](Client::with_group_patience). Errors are what the coordinator answered ([`ClientError::Group`]), or
/// [`ClientError::TimedOut`].
impl Client {
    /// All groups whose names begin with `prefix`, by name.
    ///
    /// # Errors
    /// As above.
    pub async fn list_groups(&self, prefix: &str) -> Result<Vec<GroupListing>, ClientError> {
        let request = ListGroupsRequest { prefix: prefix.to_owned() };
        let error = |answer: &ListGroupsResponse| answer.error;
        Ok(self.ask_with_retries("", Api::ListGroups, request, error).await?.groups)
    }

    /// A group with its members and its last rebalances.
    ///
    /// # Errors
    /// As above.
    pub async fn describe_group(&self, group: &str) -> Result<DescribeGroupResponse, ClientError> {
        let request = DescribeGroupRequest { group: group.to_owned() };
        self.ask_with_retries(group, Api::DescribeGroup, request, |answer: &DescribeGroupResponse| {
            answer.error
        })
        .await
    }

    /// Forgets a group without members, and its offsets.
    ///
    /// # Errors
    /// As above.
    pub async fn delete_group(&self, group: &str) -> Result<(), ClientError> {
        let request = DeleteGroupRequest { group: group.to_owned() };
        self.ask_with_retries(group, Api::DeleteGroup, request, |answer: &GroupResponse| answer.error)
            .await
            .map(drop)
    }

    /// What a group has committed, by topic and partition; nothing for a group that does not exist.
    ///
    /// # Errors
    /// As above.
    pub async fn committed_offsets(&self, group: &str) -> Result<Vec<GroupOffset>, ClientError> {
        let request = CommittedOffsetsRequest { group: group.to_owned(), partitions: None };
        let error = |answer: &CommittedOffsetsResponse| answer.error;
        Ok(self.ask_with_retries(group, Api::CommittedOffsets, request, error).await?.offsets)
    }

    /// The same for these partitions, by whoever goes on from there: of a group that never had members, offsets expire when nobody has
    /// asked for them so, or committed them, for the broker's `group.offsets_retention`. Those that were never committed are -1.
    ///
    /// # Errors
    /// As above.
    pub async fn committed_offsets_of(
        &self,
        group: &str,
        partitions: Vec<GroupPartition>,
    ) -> Result<Vec<GroupOffset>, ClientError> {
        let request = CommittedOffsetsRequest { group: group.to_owned(), partitions: Some(partitions) };
        let error = |answer: &CommittedOffsetsResponse| answer.error;
        Ok(self.ask_with_retries(group, Api::CommittedOffsets, request, error).await?.offsets)
    }

    /// Commits offsets for a group without members, which begins with that if there is none of that name.
    ///
    /// # Errors
    /// As above; [`GroupErrorCode::UnknownMember`] while the group has members. Some may be committed.
    pub async fn commit_offsets(&self, group: &str, offsets: Vec<GroupOffset>) -> Result<(), ClientError> {
        let from = GroupCaller { group: group.to_owned(), generation: -1, ..GroupCaller::default() };
        let request = CommitOffsetsRequest { from, offsets };
        self.ask_with_retries(group, Api::CommitOffsets, request, first_error).await.map(drop)
    }

    /// Forgets offsets of partitions that no member reads.
    ///
    /// # Errors
    /// As above. Some may be forgotten.
    pub async fn delete_offsets(
        &self,
        group: &str,
        partitions: Vec<GroupPartition>,
    ) -> Result<(), ClientError> {
        let request = DeleteOffsetsRequest { group: group.to_owned(), partitions };
        self.ask_with_retries(group, Api::DeleteOffsets, request, first_error).await.map(drop)
    }

    /// Asks until a coordinator answers, or time or patience is over.
    async fn ask_with_retries<Q, A>(
        &self,
        group: &str,
        api: Api,
        request: Q,
        error: impl Fn(&A) -> u16,
    ) -> Result<A, ClientError>
    where
        Q: Body + Clone + fmt::Debug + Send + 'static,
        A: Body,
    {
        let shared = self.shared();
        let began = shared.now();
        let deadline = began + shared.request_timeout;
        let patient_until = began.saturating_add(self.group_patience).min(deadline);
        loop {
            let left = deadline.saturating_sub(shared.now());
            let answer: A = self.ask_group(None, api, request.clone(), left).await?;
            let number = error(&answer);
            let Some(code) = GroupErrorCode::from_number(number) else {
                if number == 0 {
                    return Ok(answer);
                }
                return Err(ClientError::Protocol { violation: "an error that this client does not know" });
            };
            let error = ClientError::Group { group: group.to_owned(), code };
            if !error.may_pass() || shared.now() + RETRY_AFTER >= patient_until {
                return Err(error);
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Asks as a member.
    pub(super) async fn ask_member<Q, A>(
        &self,
        member: ConsumerKey,
        api: Api,
        request: Q,
        timeout: Duration,
    ) -> Result<A, ClientError>
    where
        Q: Body + fmt::Debug + Send + 'static,
        A: Body,
    {
        self.ask_group(Some(member), api, request, timeout).await
    }

    /// Asks about a group, on the connection of its member if it is one that asks.
    pub(super) async fn ask_group<Q, A>(
        &self,
        member: Option<ConsumerKey>,
        api: Api,
        body: Q,
        timeout: Duration,
    ) -> Result<A, ClientError>
    where
        Q: Body + fmt::Debug + Send + 'static,
        A: Body,
    {
        let answer = self.wait_for_answer(member, Box::new(Asked { api, body }), timeout).await?;
        Ok(frame::decode(&answer)?)
    }

    /// The same whatever is asked and answered, so that it is compiled once.
    pub(in crate::driver) async fn wait_for_answer(
        &self,
        member: Option<ConsumerKey>,
        question: Box<dyn Question>,
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        let (sender, receiver) = oneshot::channel();
        let id = self.shared().command(|state, now| {
            if matches!(state.phase, Phase::Closed) {
                return Err(ClientError::Closed);
            }
            let id = state.core.ask_group(now, member, question, timeout);
            state.group_answers.insert(id, sender);
            Ok(id)
        })?;
        let _forget = Forget { shared: self.shared(), id };
        receiver.await.unwrap_or(Err(ClientError::Closed))
    }
}

/// Of the whole request, or else of one of its parts.
fn first_error(results: &GroupResults) -> u16 {
    let parts = results.results.iter().copied();
    core::iter::once(results.error).chain(parts).find(|&error| error != 0).unwrap_or(0)
}

/// The partitions that a described member has been assigned; `None` where its group shares out something else, as Kafka Connect
/// does.
pub fn assigned_partitions(member: &GroupMemberDescription) -> Option<Vec<(String, PartitionIndex)>> {
    let shares = decode_assignment(&member.assignment)?.into_iter();
    let partitions = shares.flat_map(|(topic, partitions)| {
        partitions.into_iter().map(move |partition| (topic.clone(), partition))
    });
    Some(partitions.collect())
}

/// The topics that a described member reads; `None` where its group shares out something else.
pub fn subscribed_topics(member: &GroupMemberDescription) -> Option<Vec<String>> {
    let topics = decode_subscription(&member.metadata)?.into_iter();
    Some(topics.map(str::to_owned).collect())
}
