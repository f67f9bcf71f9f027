//! Guards for the settings of the broker's own topics, shared by all protocols. The settings of consumer groups are stored among those of
//! `__consumer_offsets`, and need the permission of their group however a client reaches them.

use super::Judge;
use crate::access::permissions::{Operation, Resource};
use crate::host::requester::Requester;
use crate::metadata::group_settings::group_of_key;

/// Whether a client may see one setting of a topic.
pub(crate) fn shows_setting(judge: Judge<'_>, from: &Requester, topic: &str, key: &str) -> bool {
    let may_see = |resource| judge.grants(from, Operation::DescribeConfigs, resource);
    may_see(Resource::topic(topic)) && group_of_key(topic, key).map(Resource::group).is_none_or(may_see)
}
