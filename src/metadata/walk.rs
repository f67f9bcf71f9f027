//! Iterates over all topics incrementally, while topics may be created and deleted.

use core::ops::Bound;

use super::catalog::{Catalog, Topic};

/// A cursor over the topics, in name order.
#[derive(Debug)]
pub struct TopicCursor(Bound<String>);

impl Default for TopicCursor {
    fn default() -> Self {
        Self::new()
    }
}

impl TopicCursor {
    /// Starts at the first topic.
    pub const fn new() -> Self {
        Self(Bound::Unbounded)
    }

    /// Starts at `name`, inclusive.
    pub const fn from(name: String) -> Self {
        Self(Bound::Included(name))
    }

    /// Returns the next topic.
    pub fn next<'a>(&mut self, catalog: &'a Catalog) -> Option<&'a Topic> {
        let from = self.0.as_ref().map(String::as_str);
        let topic = catalog.topics_from(from).next()?;
        match &mut self.0 {
            Bound::Excluded(last) => last.clone_from(&topic.name),
            begin => *begin = Bound::Excluded(topic.name.clone()),
        }
        Some(topic)
    }
}
