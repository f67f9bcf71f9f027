//! Determines which group requests go into the audit log, and derives their outcome from their responses.

use ringmain_access::audit::Description;
use ringmain_coordinators::groups::{CommitOffset, CommitOffsets, GroupError, GroupReply, Leaving, Request};
use ringmain_wire::native::frame::{self, Api};
use ringmain_wire::native::groups::{GroupResponse, GroupResults};

use crate::host::audit::{Audit, Outcome, PendingChange, quoted};

/// Describes what a request changes, apart from a member's own participation and progress.
pub(super) fn describe(request: &Request) -> Option<Description> {
    match request {
        Request::Commit(commit) | Request::CommitInTransaction(_, commit) => describe_commit(commit),
        Request::DeleteOffsets(delete) => Some(Description::list(
            format!("offsets of group {} deleted", quoted(&delete.group)),
            delete.partitions.iter().map(|(topic, index)| format!("{}/{index}", quoted(topic))),
        )),
        Request::AcknowledgeLosses(losses) => Some(Description::list(
            format!("lost records of group {} acknowledged", quoted(&losses.group)),
            losses.partitions.iter().map(|(topic, index)| format!("{}/{index}", quoted(topic))),
        )),
        Request::Delete(group) => Some(Description::new(format!("group {} deleted", quoted(group)))),
        // A tool that removes a member sends the same request as a member that leaves.
        Request::Leave(leave) => {
            let name = |it: &Leaving| quoted(it.instance.as_deref().unwrap_or(&it.member));
            let subject = format!("members of group {} removed", quoted(&leave.group));
            Some(Description::list(subject, leave.members.iter().map(name)).frequent())
        }
        Request::Join(_)
        | Request::Sync(_)
        | Request::Heartbeat(_)
        | Request::ConsumerHeartbeat(_)
        | Request::EndTransaction(_)
        | Request::FetchOffsets(_)
        | Request::Describe(_)
        | Request::DescribeConsumers(_)
        | Request::DescribeLosses(_)
        | Request::List(_) => None,
    }
}

/// Returns the audit description of a commit from outside the group, which is how offsets are reset.
pub(crate) fn describe_commit(commit: &CommitOffsets) -> Option<Description> {
    let offset = |it: &CommitOffset| format!("{}/{} to {}", quoted(&it.topic), it.partition, it.offset);
    (commit.from.generation < 0).then(|| {
        let subject = format!("offsets of group {} set", quoted(&commit.from.group));
        Description::list(subject, commit.offsets.iter().map(offset)).frequent()
    })
}

/// Logs a change that a coordinator of this node has responded to.
pub(super) fn finish(audit: &mut Audit, change: PendingChange, response: &GroupReply) {
    let of_error = |error: &GroupError| outcome(error.kafka_code().cast_unsigned());
    let of_result =
        |result: &Result<(), GroupError>| result.as_ref().map_or_else(of_error, |()| Outcome::Done);
    match response {
        GroupReply::Delete(result) => audit.finish(change, of_result(result)),
        GroupReply::Commit(results) | GroupReply::DeleteOffsets(results) | GroupReply::Leave(results) => {
            match results {
                Ok(results) => audit.finish_each(change, results.iter().map(of_result)),
                Err(error) => audit.finish(change, of_error(error)),
            }
        }
        _ => {}
    }
}

/// Logs a change that a coordinator on another node has responded to with a frame for a native client.
pub(super) fn finish_remote(audit: &mut Audit, change: PendingChange, response: &[u8]) {
    if !change.is_logged() {
        return;
    }
    let Ok(Some((response, _))) = frame::split(response, u32::MAX) else { return };
    if response.header.api == Api::DeleteGroup.number() {
        if let Ok(GroupResponse { error }) = frame::decode(response.body) {
            audit.finish(change, outcome(error));
        }
    } else if let Ok(GroupResults { error, results }) = frame::decode(response.body) {
        match error {
            0 => audit.finish_each(change, results.into_iter().map(outcome)),
            _ => audit.finish(change, outcome(error)),
        }
    }
}

/// Maps an error code to an outcome. Both protocols use Kafka's error codes for groups.
fn outcome(code: u16) -> Outcome {
    // A coordinator that is replaced, or whose write times out, may have stored the change.
    let in_doubt = [GroupError::NotCoordinator, GroupError::Unavailable];
    match code {
        0 => Outcome::Done,
        _ if in_doubt.iter().any(|error| error.kafka_code().cast_unsigned() == code) => Outcome::Unknown,
        _ => Outcome::Rejected,
    }
}

#[cfg(test)]
mod tests {
    use ringmain_coordinators::groups::DeleteOffsets;
    use ringmain_shard::event::Listener;
    use ringmain_wire::ids::PartitionIndex;
    use ringmain_wire::native::frame::NativeHeader;

    use super::*;
    use crate::host::audit::testing::{node, take_lines};

    #[test]
    fn the_response_of_another_node_decides_what_is_logged() {
        let mut node = node(1);
        let connection = node.connect(0, Listener::Native);
        let mut logged = |api: Api, request: &Request, response| {
            let host = node.shard_mut(0);
            let change =
                PendingChange::begin(host, host.clients.requester(connection).unwrap(), || describe(request));
            finish_remote(
                &mut host.access.audit,
                change,
                &ringmain_coordinators::groups::native::encode_response(
                    NativeHeader { api: api.number(), correlation: 1 },
                    response,
                ),
            );
            take_lines().iter().map(|line| line.split(" user=").next().unwrap()).collect::<String>()
        };
        let delete = Request::Delete("g".to_owned());
        for (result, expected) in [
            (Ok(()), r#"changed: group "g" deleted"#),
            (Err(GroupError::Unavailable), r#"may have changed: group "g" deleted"#),
            (Err(GroupError::NotEmpty), ""),
        ] {
            assert_eq!(logged(Api::DeleteGroup, &delete, GroupReply::Delete(result)), expected);
        }
        let partitions = ["a", "b"].map(|topic| (topic.to_owned(), PartitionIndex(0))).to_vec();
        let delete = Request::DeleteOffsets(DeleteOffsets { group: "g".to_owned(), partitions });
        let response = GroupReply::DeleteOffsets(Ok(vec![Err(GroupError::Subscribed), Ok(())]));
        assert_eq!(
            logged(Api::DeleteOffsets, &delete, response),
            r#"changed: offsets of group "g" deleted: "b"/0"#
        );
    }
}
