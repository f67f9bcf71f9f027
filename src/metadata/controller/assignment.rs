//! Validates the replica assignments in commands.

use ringmain_base::reason::Reason;

use super::Refusal;
use crate::catalog::{Catalog, Topic};
use crate::layout::assignment::{Assignment, AssignmentError, REPLICAS_MAX};
use crate::level::Level;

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
            AssignmentError::Unsupported => {
                "not every node supports it; upgrade those that `cluster info` names".to_owned()
            }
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

impl Assignment {
    /// Validates the assignment on the controller, whose cluster reads `level`.
    pub(crate) fn decide(
        &self,
        catalog: &Catalog,
        level: Level,
        topic: Option<&Topic>,
        total: u32,
    ) -> Result<(), Refusal> {
        if level < Level::ASSIGNMENTS {
            return Err(AssignmentError::Unsupported.into());
        }
        Ok(self.check(catalog, None, topic, total)?)
    }
}
