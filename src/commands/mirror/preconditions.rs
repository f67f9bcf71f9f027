//! What `mirror reverse` requires of the mirrors of both clusters.

use ringmain_client::Client;
use ringmain_wire::native::mirror::{MirrorRequest, MirrorStatus, TopicState, TopicStatus};

use crate::failure::Failure;

pub(super) fn is_promoted(topic: &TopicStatus) -> bool {
    topic.state == TopicState::Promoted
}

pub(super) fn check_promoted(status: &MirrorStatus) -> Result<(), Failure> {
    if status.is_promoted && status.topics.iter().all(is_promoted) {
        return Ok(());
    }
    let name = &status.name;
    Err(Failure::failed("not_promoted", format!("mirror {name} has not been promoted as a whole"))
        .hint(format!("run `ringmain mirror promote {name}` first")))
}

/// Fails if another mirror of the old primary still copies one of the `topics` that the reversal of `status` needs, as in a migration that is under way.
pub(super) async fn require_no_other_source(
    old: &Client,
    status: &MirrorStatus,
    topics: &[TopicStatus],
) -> Result<(), Failure> {
    let is_taken = |it: &&TopicStatus| !is_promoted(it) && topics.iter().any(|topic| topic.name == it.name);
    for other in old.mirror(MirrorRequest::Status(None)).await?.iter().filter(|it| it.name != status.name) {
        let Some(TopicStatus { name, .. }) = other.topics.iter().find(is_taken) else { continue };
        let message = format!("mirror {} of the primary still copies {name} from elsewhere", other.name);
        let promote = format!(
            "if its producers have moved, run `ringmain mirror promote {} --topics {name}` there",
            other.name
        );
        let delete = if status.is_promoted {
            "otherwise delete it on this cluster, which copies it again after the failback"
        } else {
            "otherwise leave it out of this mirror with --exclude-topics, and delete it here"
        };
        return Err(Failure::failed("not_reversible", message).hint(promote).hint(delete));
    }
    Ok(())
}
