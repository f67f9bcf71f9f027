//! The value of [`ACL_INHERIT_FROM`].

use std::collections::BTreeMap;

use super::ACL_INHERIT_FROM;

/// Returns the names in a value.
pub fn names(list: Option<&String>) -> impl Iterator<Item = &str> {
    list.into_iter().flat_map(|list| list.split(',')).map(str::trim).filter(|name| !name.is_empty())
}

/// Adds `original` to the settings of its copy.
pub fn inherit(configs: &mut BTreeMap<String, String>, original: &str) {
    let mut all: Vec<&str> = names(configs.get(ACL_INHERIT_FROM)).filter(|&name| name != original).collect();
    all.push(original);
    configs.insert(ACL_INHERIT_FROM.to_owned(), all.join(","));
}
