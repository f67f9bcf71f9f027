//! Group requests from clients that are not members, with one method per request.

use std::time::Duration;

use ringmain_wire::consumer_protocol::{decode_assignment, decode_subscription};
use ringmain_wire::ids::PartitionIndex;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{self, Api, Body};
use ringmain_wire::native::groups::{
    CommitOffsetsRequest, CommittedOffsetsRequest, CommittedOffsetsResponse, DeleteGroupRequest,
    DeleteOffsetsRequest, DescribeGroupRequest, DescribeGroupResponse, GroupCaller, GroupErrorCode,
    GroupListing, GroupMemberDescription, GroupOffset, GroupPartition, GroupResponse, GroupResults,
    LeaveGroupRequest, LeavingGroupMember, ListGroupsRequest, ListGroupsResponse,
};
use tokio::time::sleep;

use crate::core::{Call, ConsumerKey};
use crate::driver::Client;
use crate::error::ClientError;

/// The delay between attempts while a coordinator is unavailable.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Every method waits for at most the client's request timeout, including for a coordinator that is still reading its log, unless the
/// client has [a shorter limit](Client::with_group_patience). Errors are the coordinator's error ([`ClientError::Group`]) or
/// [`ClientError::TimedOut`].
impl Client {
    /// Lists the groups whose names start with `prefix`, ordered by name.
    ///
    /// # Errors
    /// As above.
    pub async fn list_groups(&self, prefix: &str) -> Result<Vec<GroupListing>, ClientError> {
        let request = ListGroupsRequest { prefix: prefix.to_owned() };
        let error = |response: &ListGroupsResponse| response.error;
        Ok(self.request_with_retries("", Api::ListGroups, request, error).await?.groups)
    }

    /// Like [`list_groups`](Self::list_groups), but leaves out the groups whose log [is damaged](GroupErrorCode::Damaged). Also returns
    /// whether the list is complete.
    ///
    /// # Errors
    /// As above.
    pub async fn list_readable_groups(&self, prefix: &str) -> Result<(Vec<GroupListing>, bool), ClientError> {
        let request = ListGroupsRequest { prefix: prefix.to_owned() };
        let error =
            |it: &ListGroupsResponse| if it.error == GroupErrorCode::Damaged.number() { 0 } else { it.error };
        let response = self.request_with_retries("", Api::ListGroups, request, error).await?;
        Ok((response.groups, response.error == 0))
    }

    /// Describes a group with its members and its most recent rebalances.
    ///
    /// # Errors
    /// As above.
    pub async fn describe_group(&self, group: &str) -> Result<DescribeGroupResponse, ClientError> {
        let request = DescribeGroupRequest { group: group.to_owned() };
        self.request_with_retries(group, Api::DescribeGroup, request, |response: &DescribeGroupResponse| {
            response.error
        })
        .await
    }

    /// Removes members from a group without waiting for their sessions to expire. Those that still run join again, and unknown ones are
    /// ignored.
    ///
    /// # Errors
    /// As above.
    pub async fn remove_members(&self, group: &str, members: Vec<String>) -> Result<(), ClientError> {
        let members = members.into_iter().map(|member| LeavingGroupMember { member, instance: None });
        let request = LeaveGroupRequest { group: group.to_owned(), members: members.collect() };
        self.request_with_retries(group, Api::LeaveGroup, request, |response: &GroupResults| response.error)
            .await
            .map(drop)
    }

    /// Deletes a group that has no members, along with its offsets.
    ///
    /// # Errors
    /// As above.
    pub async fn delete_group(&self, group: &str) -> Result<(), ClientError> {
        let request = DeleteGroupRequest { group: group.to_owned() };
        self.request_with_retries(group, Api::DeleteGroup, request, |response: &GroupResponse| response.error)
            .await
            .map(drop)
    }

    /// Returns a group's committed offsets, ordered by topic and partition; empty if the group does not exist.
    ///
    /// # Errors
    /// As above.
    pub async fn committed_offsets(&self, group: &str) -> Result<Vec<GroupOffset>, ClientError> {
        let request = CommittedOffsetsRequest { group: group.to_owned(), partitions: None };
        let error = |response: &CommittedOffsetsResponse| response.error;
        Ok(self.request_with_retries(group, Api::CommittedOffsets, request, error).await?.offsets)
    }

    /// Returns the committed offsets of the given partitions, for a caller that resumes from them; -1 if none was committed. The offsets of
    /// a group that never had members expire if they are neither read this way nor committed for the broker's `group.offsets_retention`.
    ///
    /// # Errors
    /// As above.
    pub async fn committed_offsets_of(
        &self,
        group: &str,
        partitions: Vec<GroupPartition>,
    ) -> Result<Vec<GroupOffset>, ClientError> {
        let request = CommittedOffsetsRequest { group: group.to_owned(), partitions: Some(partitions) };
        let error = |response: &CommittedOffsetsResponse| response.error;
        Ok(self.request_with_retries(group, Api::CommittedOffsets, request, error).await?.offsets)
    }

    /// Commits offsets for a group without members, creating the group if it does not exist.
    ///
    /// # Errors
    /// As above; [`GroupErrorCode::UnknownMember`] while the group has members. Some offsets may have been committed.
    pub async fn commit_offsets(&self, group: &str, offsets: Vec<GroupOffset>) -> Result<(), ClientError> {
        let from = GroupCaller { group: group.to_owned(), generation: -1, ..GroupCaller::default() };
        let request = CommitOffsetsRequest { from, offsets };
        self.request_with_retries(group, Api::CommitOffsets, request, first_error).await.map(drop)
    }

    /// Deletes the offsets of partitions that no member reads.
    ///
    /// # Errors
    /// As above. Some offsets may have been deleted.
    pub async fn delete_offsets(
        &self,
        group: &str,
        partitions: Vec<GroupPartition>,
    ) -> Result<(), ClientError> {
        let request = DeleteOffsetsRequest { group: group.to_owned(), partitions };
        self.request_with_retries(group, Api::DeleteOffsets, request, first_error).await.map(drop)
    }

    /// Retries a request until a coordinator responds, or the request timeout or the group patience expires.
    pub(super) async fn request_with_retries<Q, A>(
        &self,
        group: &str,
        api: Api,
        request: Q,
        error: impl Fn(&A) -> u16,
    ) -> Result<A, ClientError>
    where
        Q: Body + Clone + Send + 'static,
        A: Body,
    {
        let shared = self.shared();
        let began = shared.now();
        let deadline = began + shared.request_timeout;
        let patient_until = began.saturating_add(self.group_retry_timeout).min(deadline);
        loop {
            let left = deadline.saturating_sub(shared.now());
            let error = match self.send_group_request(None, api, request.clone(), left).await {
                Ok(response) => match error(&response) {
                    0 => return Ok(response),
                    number => GroupErrorCode::from_number(number).map_or(
                        ClientError::Protocol { violation: "an error that this client does not know" },
                        |code| ClientError::Group { group: group.to_owned(), code },
                    ),
                },
                // A node without a metadata lease refuses the whole request, and has not executed it.
                Err(error @ ClientError::Refused { code: ErrorCode::NotLeader, .. }) => error,
                Err(error) => return Err(error),
            };
            if !error.may_pass() || shared.now() + RETRY_AFTER >= patient_until {
                return Err(error);
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Sends a request as a member.
    pub(super) async fn request_as_member<Q, A>(
        &self,
        member: ConsumerKey,
        api: Api,
        request: Q,
        timeout: Duration,
    ) -> Result<A, ClientError>
    where
        Q: Body + Send + 'static,
        A: Body,
    {
        self.send_group_request(Some(member), api, request, timeout).await
    }

    /// Sends a group request, on the connection of `member` if one is given.
    pub(super) async fn send_group_request<Q, A>(
        &self,
        member: Option<ConsumerKey>,
        api: Api,
        body: Q,
        timeout: Duration,
    ) -> Result<A, ClientError>
    where
        Q: Body + Send + 'static,
        A: Body,
    {
        let mut call = Call::coordinator(api, body);
        if let Some(member) = member {
            call = call.on_connection_of(member);
        }
        Ok(frame::decode(&self.call(call, timeout).await?.body)?)
    }
}

/// Returns the error of the whole request, or else the first error of its parts.
pub(super) fn first_error(results: &GroupResults) -> u16 {
    let parts = results.results.iter().copied();
    core::iter::once(results.error).chain(parts).find(|&error| error != 0).unwrap_or(0)
}

/// Returns the partitions assigned to a described member, or `None` if its group assigns something else, as Kafka Connect does.
pub fn assigned_partitions(member: &GroupMemberDescription) -> Option<Vec<(String, PartitionIndex)>> {
    let shares = decode_assignment(&member.assignment)?.into_iter();
    let partitions = shares.flat_map(|(topic, partitions)| {
        partitions.into_iter().map(move |partition| (topic.clone(), partition))
    });
    Some(partitions.collect())
}

/// Returns the topics that a described member subscribes to, or `None` if its group assigns something else.
pub fn subscribed_topics(member: &GroupMemberDescription) -> Option<Vec<String>> {
    let topics = decode_subscription(&member.metadata)?.into_iter();
    Some(topics.map(str::to_owned).collect())
}
