//! A way through all topics that is gone in pieces, while topics may come and go.

use core::ops::Bound;

use super::catalog::{Catalog, Topic};

/// How far it has led, by name.
#[derive(Debug)]
pub struct TopicWalk(Bound<String>);

impl TopicWalk {
    /// Through all.
    pub const fn new() -> Self {
        Self(Bound::Unbounded)
    }

    /// Only from that name on.
    pub const fn from(name: String) -> Self {
        Self(Bound::Included(name))
    }

    /// The next one.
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
