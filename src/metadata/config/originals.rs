//! The value of [`ACL_INHERIT_FROM`].

use std::collections::{BTreeMap, BTreeSet};

pub use ringmain_access::internal_topics::PURGED_SUFFIX;

use super::ACL_INHERIT_FROM;

const QUALIFIER: &str = "original.";

/// Returns the names in a value.
pub fn names(list: Option<&String>) -> impl Iterator<Item = &str> {
    list.into_iter().flat_map(|list| list.split(',')).map(str::trim).filter(|name| !name.is_empty())
}

/// Adds `original` to the settings of its copy.
pub fn inherit(configs: &mut BTreeMap<String, String>, original: &str) {
    let all: BTreeSet<&str> = names(configs.get(ACL_INHERIT_FROM)).chain([original]).collect();
    configs.insert(ACL_INHERIT_FROM.to_owned(), Vec::from_iter(all).join(","));
}

/// Returns the further name that a copy inherits if an unrelated topic has the name of its `original`. Rights on that topic then do not
/// suffice to read the copy.
pub fn qualified(original: &str) -> String {
    [QUALIFIER, original].concat()
}

/// Returns whether a name may come from [`qualified`].
pub fn is_qualified(name: &str) -> bool {
    name.starts_with(QUALIFIER)
}
