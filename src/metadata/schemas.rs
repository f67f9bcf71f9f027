//! The topics that depend on the schema registry.

use crate::catalog::Catalog;
use crate::config::validation::SCHEMAS_TOPIC;

impl Catalog {
    /// Returns the number of topics that reject all records, because there is no registry.
    pub fn topics_without_schemas(&self) -> usize {
        if self.by_name(SCHEMAS_TOPIC).is_some() {
            return 0;
        }
        self.visible_topics()
            .map(|topic| topic.settings_in_force().validation)
            .filter(|it| it.is_used() && !it.is_trial)
            .count()
    }
}
