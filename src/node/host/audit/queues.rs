//! The audit lines for changes to the offsets of share groups.

use ringmain_access::audit::Description;
use ringmain_metadata::catalog::Catalog;
use ringmain_wire::native::queues::{QueueAction, QueueError, QueueGroupRequest, QueueGroupResponse};

use super::{Outcome, quoted};

/// Describes what a request changes, apart from a member's own participation.
pub fn describe(catalog: &Catalog, request: &QueueGroupRequest) -> Option<Description> {
    let subject = |verb| format!("offsets of share group {} {verb}", quoted(&request.group));
    let name = |id| catalog.by_id(id).map_or_else(|| id.to_string(), |topic| quoted(&topic.name));
    match &request.action {
        QueueAction::AlterOffsets(offsets) => {
            let items =
                offsets.iter().map(|(id, offset)| format!("{}/{} to {offset}", name(id.topic), id.index));
            Some(Description::list(subject("set"), items))
        }
        QueueAction::DeleteOffsets(topics) => {
            Some(Description::list(subject("deleted"), topics.iter().copied().map(name)))
        }
        QueueAction::Heartbeat(_) | QueueAction::Describe => None,
    }
}

/// Returns whether the request with this response made its change.
pub fn outcome(response: &QueueGroupResponse) -> Outcome {
    match response {
        // A coordinator that is replaced, or whose write times out, may have stored the change.
        QueueGroupResponse::Failed(QueueError::NotLeader | QueueError::Unavailable) => Outcome::Unknown,
        QueueGroupResponse::Failed(_) => Outcome::Rejected,
        _ => Outcome::Done,
    }
}
