//! Compares the readers of topics, for letters whose own topic cannot be identified.

use std::collections::BTreeSet;

use ringmain_access::permissions::{ANY, Acl, USER};
use ringmain_client::{Client, ClientError, ErrorCode};
use ringmain_metadata::config::{ACL_INHERIT_FROM, originals};

/// Returns those of `targets` that may have a reader who lacks the right on one of the names that `letters` inherits. If the ACLs cannot
/// be listed, that is each which does not inherit them all.
pub(super) async fn with_further_readers(
    client: &Client,
    letters: &str,
    targets: &[String],
) -> Result<BTreeSet<String>, ClientError> {
    let mut required = acl_names(client, letters).await?;
    required.remove(letters);
    let mut doubtful = Vec::new();
    for target in targets {
        let names = acl_names(client, target).await?;
        doubtful.extend(required.difference(&names).map(|name| (target, name.clone())));
    }
    if doubtful.is_empty() {
        return Ok(BTreeSet::new());
    }
    match client.list_acls().await {
        Err(error) if error.is_not_permitted() => {}
        response => {
            let acls = response?.acls.into_iter().filter_map(|entry| Acl::parse(entry).ok());
            let acls = Vec::from_iter(acls.filter(Acl::is_for_reading));
            doubtful.retain(|(target, name)| {
                !covers(&acls, true, name, target) || !covers(&acls, false, target, name)
            });
        }
    }
    Ok(doubtful.into_iter().map(|(target, _)| target.clone()).collect())
}

/// Returns whether everybody with a grant, or else a denial, on the topic `other` has one on `topic` too.
fn covers(acls: &[Acl], is_allowed: bool, topic: &str, other: &str) -> bool {
    let [own, others] = [topic, other].map(|name| {
        let matching = acls.iter().filter(|acl| acl.is_allowed == is_allowed && acl.is_for_topic(name));
        BTreeSet::from_iter(matching.map(|acl| (&*acl.principal, &*acl.host)))
    });
    let everybody = format!("{USER}{ANY}");
    others.iter().all(|&(principal, host)| {
        [principal, &everybody].iter().any(|&it| own.contains(&(it, host)) || own.contains(&(it, ANY)))
    })
}

/// Returns a topic's name and all that it inherits, directly or not.
async fn acl_names(client: &Client, topic: &str) -> Result<BTreeSet<String>, ClientError> {
    let (mut found, mut next) = (BTreeSet::from([topic.to_owned()]), vec![topic.to_owned()]);
    while let Some(name) = next.pop() {
        let configs = match client.describe_topic(&name).await {
            Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition || error.is_not_permitted() => {
                continue;
            }
            topic => topic?.configs,
        };
        let list = configs.iter().find(|entry| entry.key == ACL_INHERIT_FROM).map(|entry| &entry.value);
        next.extend(originals::names(list).map(str::to_owned).filter(|name| found.insert(name.clone())));
    }
    Ok(found)
}
