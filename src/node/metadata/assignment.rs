//! Validates a client's manual replica assignment before it goes to the controller, independent of the protocol.

use ringmain_metadata::catalog::Topic;
use ringmain_metadata::layout::assignment::{Assignment, AssignmentError};

use crate::cluster::shard_status::is_up;
use crate::host::components::ShardState;

/// Validates the assignment of the partitions that bring `topic`, or a new one, to `total`. Returns `None` on a single node, where there
/// is no choice to record.
pub fn validate(
    state: &ShardState,
    assignment: Assignment,
    topic: Option<&Topic>,
    total: u32,
) -> Result<Option<Assignment>, AssignmentError> {
    let is_alone = state.catalog.members().len() <= 1 && !state.is_outside_cluster();
    assignment.check(&state.catalog, is_alone.then_some(state.identity.node), topic, total)?;
    if is_alone {
        return Ok(None);
    }
    let mut partitions = (topic.map_or(0, |topic| topic.partitions)..).zip(&assignment.0);
    match partitions.find(|(_, nodes)| !nodes.iter().any(|&node| is_up(state, node))) {
        Some((index, _)) => Err(AssignmentError::Down(index)),
        None => Ok(Some(assignment)),
    }
}
