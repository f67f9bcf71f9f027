//! The topics that are parts of another, as far as mirrors are concerned.
//!
//! A topic's default dead-letter topic is a part of it, and a journal is a part of its dead-letter topic. Whatever copies, promotes or
//! reverses a topic does the same to its parts. The letters of a standby's own queues belong to that cluster, and are not copied.

use std::collections::BTreeSet;

use crate::controller::NAME_BYTES_MAX;
use crate::share_settings::{DEAD_LETTERS_SUFFIX, JOURNAL_SUFFIX, LOCAL_DEAD_LETTERS_SUFFIX, with_suffix};

/// The most owners of one topic. Hashes in shortened names could form a cycle.
const OWNERS_MAX: usize = NAME_BYTES_MAX / JOURNAL_SUFFIX.len();

/// The names of some topics. They resolve the names of parts that are shortened or ambiguous.
#[derive(Debug, Default)]
pub struct TopicNames(BTreeSet<String>);

impl<T: AsRef<str>> FromIterator<T> for TopicNames {
    fn from_iter<I: IntoIterator<Item = T>>(names: I) -> Self {
        Self(names.into_iter().map(|name| name.as_ref().to_owned()).collect())
    }
}

impl TopicNames {
    /// Returns the name of the topic of which `name` is a part. Neither has to exist.
    pub fn owner_of<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        let letters = || self.without(name, DEAD_LETTERS_SUFFIX).filter(|_| !self.is_local(name));
        self.without(name, JOURNAL_SUFFIX).or_else(letters)
    }

    /// Returns the owner of `name`, the owner of that, and so on. A [local](Self::is_local) dead-letter topic has none.
    pub fn owners_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        core::iter::successors(self.owner_of(name), move |&owner| self.owner_of(owner)).take(OWNERS_MAX)
    }

    /// Returns the outermost of these topics of which `name` is a part, or else `name`.
    pub fn whole_of<'a>(&'a self, name: &'a str) -> &'a str {
        self.owners_of(name).filter(|&owner| self.0.contains(owner)).last().unwrap_or(name)
    }

    /// Returns whether a topic has the letters of a standby's own queues.
    pub fn is_local(&self, name: &str) -> bool {
        // `jobs.local.dead-letters` is also the name of the usual dead-letter topic of `jobs.local`.
        name.ends_with(LOCAL_DEAD_LETTERS_SUFFIX)
            && self.without(name, DEAD_LETTERS_SUFFIX).is_none_or(|it| !self.0.contains(it))
    }

    /// The inverse of [`with_suffix`].
    fn without<'a>(&'a self, name: &'a str, suffix: &str) -> Option<&'a str> {
        let stem = name.strip_suffix(suffix)?;
        let mut names = (name.len() == NAME_BYTES_MAX).then_some(&self.0).into_iter().flatten();
        Some(names.find(|it| with_suffix(it, suffix) == name).map_or(stem, String::as_str))
    }
}
