//! Reads and validates the replica assignments in commands.

use ringmain_shard::reason::Reason;
use ringmain_wire::native::messages::ConfigEntry;

use super::{AddPartitions, Refusal};
use crate::catalog::{Catalog, Topic};
use crate::layout::assignment::{Assignment, AssignmentError, KEY, REPLICAS_MAX};
use crate::level::Level;

impl From<AssignmentError> for Refusal {
    fn from(error: AssignmentError) -> Self {
        let problem = match error {
            AssignmentError::Nodes(error) => error.words(),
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
        invalid(&problem)
    }
}

fn invalid(problem: &str) -> Refusal {
    Refusal {
        reason: Reason::InvalidPartitions,
        message: format!("the replica assignment is refused: {problem}"),
    }
}

impl Assignment {
    /// Removes the assignment from the settings of a new topic.
    ///
    /// # Errors
    /// Returns an error if it is malformed.
    pub fn take(configs: &mut Vec<ConfigEntry>) -> Result<Option<Self>, Refusal> {
        let entry = configs.extract_if(.., |entry| entry.key == KEY).last();
        entry.map(|entry| entry.value.parse().map_err(invalid)).transpose()
    }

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

#[doc(hidden)]
impl AddPartitions {
    /// Creates a command, with the assignment of the new partitions if there is one.
    pub fn new(topic: &str, partitions: u32, assignment: Option<&Assignment>) -> Self {
        Self {
            name: assignment.map_or_else(|| topic.to_owned(), |assignment| format!("{topic}/{assignment}")),
            partitions,
        }
    }

    /// Returns the topic's name.
    pub fn topic(&self) -> &str {
        self.name.split_once('/').map_or(&self.name, |(topic, _)| topic)
    }

    pub(crate) fn assignment(&self) -> Result<Option<Assignment>, Refusal> {
        self.name.split_once('/').map(|(_, text)| text.parse().map_err(invalid)).transpose()
    }
}
