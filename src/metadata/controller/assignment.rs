//! The errors for invalid replica assignments in commands.

use ringmain_base::reason::Reason;

use super::Refusal;
use crate::layout::assignment::{AssignmentError, REPLICAS_MAX};

impl From<AssignmentError> for Refusal {
    fn from(error: AssignmentError) -> Self {
        let problem = match error {
            AssignmentError::Nodes(error) => error.message(),
            AssignmentError::Replicas(found, expected) => {
                format!("all partitions need the same number of replicas, {expected}, and one has {found}")
            }
            AssignmentError::Partitions(found, expected) => {
                format!("the number of new partitions is {expected}, and it lists {found}")
            }
            AssignmentError::Down(index) => format!("all nodes of partition {index} are down"),
            AssignmentError::TooLarge => format!("one request assigns at most {REPLICAS_MAX} replicas"),
        };
        invalid_assignment(&problem)
    }
}

/// Returns the error for an assignment with this problem.
pub fn invalid_assignment(problem: &str) -> Refusal {
    Refusal {
        reason: Reason::InvalidPartitions,
        message: format!("the replica assignment is refused: {problem}"),
    }
}
