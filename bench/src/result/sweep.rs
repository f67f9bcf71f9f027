//! The result of varying one scenario parameter, which shows how cost scales.

use serde::{Deserialize, Serialize};

use super::{Scenario, Slot};

/// Results of one load at several values of a parameter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sweep {
    /// The command line that repeats the sweep.
    pub command: String,
    /// The scenario run at each point, apart from the swept parameter.
    pub scenario: Scenario,
    /// The key of the scenario that was varied, such as `partitions`.
    pub parameter: String,
    /// Name of the target that represents this host's physical limit (the bare durable echo), if it was included.
    #[serde(default)]
    pub limit: Option<String>,
    /// The points, in measurement order.
    pub points: Vec<Point>,
    /// The error that ended the sweep early, if any. The remaining slots are then missing.
    #[serde(default)]
    pub failure: Option<String>,
}

/// One value of the parameter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Point {
    /// The value, in the unit that the scenario's key names.
    pub value: f64,
    /// The targets' alternating runs, as in a comparison.
    pub slots: Vec<Slot>,
}
