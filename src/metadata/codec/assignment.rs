//! A new topic's replica assignment as one of its settings, in the syntax of `kafka-topics`. It has that form in native requests, in
//! forwarded commands and in the metadata log. An older release rejects it as an unknown setting.

use ringmain_wire::native::messages::ConfigEntry;

use crate::controller::Refusal;
use crate::controller::assignment::invalid;
use crate::layout::assignment::Assignment;

/// The key of the setting.
pub const KEY: &str = "replica.assignment";

/// Returns the setting that gives a new topic this assignment.
pub fn to_setting(assignment: &Assignment) -> ConfigEntry {
    ConfigEntry { key: KEY.to_owned(), value: assignment.to_string() }
}

/// Removes the assignment from the settings of a new topic.
///
/// # Errors
/// Returns an error, and removes nothing, if it is malformed.
pub fn take_setting(configs: &mut Vec<ConfigEntry>) -> Result<Option<Assignment>, Refusal> {
    let Some(entry) = configs.iter().rfind(|entry| entry.key == KEY) else { return Ok(None) };
    let assignment = entry.value.parse().map_err(invalid)?;
    configs.retain(|entry| entry.key != KEY);
    Ok(Some(assignment))
}
