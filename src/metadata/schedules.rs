//! Which topics can be the target of a schedule topic.

use crate::catalog::{Catalog, Topic};
use crate::config::SettingsInForce;
use crate::config::keyed::{self, Conditions, SCHEDULE_TARGET};

impl Catalog {
    /// Returns the topic to which the due records of `source` go.
    ///
    /// # Errors
    /// Returns why they have to wait.
    pub fn schedule_target(&self, source: &Topic) -> Result<&Topic, String> {
        let name = keyed::target(&source.configs).unwrap_or_default();
        let target =
            self.by_name(name).ok_or_else(|| format!("its {SCHEDULE_TARGET} does not exist; create it"))?;
        check_target(&source.settings_in_force(), &target.settings_in_force())?;
        // Its records may be for an earlier topic of that name, with other readers.
        if self.is_closed_in_effect(source) && !self.is_closed(target) {
            return Err(format!(
                "it is closed; check who may read its {SCHEDULE_TARGET}, then run `ringmain topic open {}`",
                source.name
            ));
        }
        match self.refuse_writes(target) {
            Some(_) => Err(format!("its {SCHEDULE_TARGET} is read-only, or a mirror has not promoted it")),
            None => Ok(target),
        }
    }
}

/// Checks the settings of a target against those of its schedule topic.
///
/// # Errors
/// Returns why it cannot.
pub fn check_target(source: &SettingsInForce, target: &SettingsInForce) -> Result<(), String> {
    let problem = if target.keys.has_schedules {
        "is a schedule topic itself; name an ordinary topic"
    } else if source.is_encrypted && !target.is_encrypted {
        "is not encrypted, but the schedules are; name a topic with encryption=on"
    } else if target.keys.conditions == Conditions::Required {
        "requires conditions, which delivered records lack; give it append.conditions=optional"
    } else {
        return Ok(());
    };
    Err(format!("the {SCHEDULE_TARGET} {problem}"))
}
