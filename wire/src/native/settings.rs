//! Messages for the broker settings that can be changed at runtime.

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::{ConfigEntry, bodies};
use crate::ids::NodeId;

bodies! {
    /// A value that overrides the one from startup. It is also the request of [`Api::AlterSettings`](super::frame::Api::AlterSettings),
    /// whose response has no body.
    pub struct SettingOverride {
        /// The node that it applies to; `None` for all nodes without an override of their own.
        pub node: Option<NodeId>,
        /// The setting's name, such as `log.level`.
        pub key: String,
        /// The value, with rates in bytes per second; `None` removes the override.
        pub value: Option<String>,
    }

    /// Response to [`Api::DescribeSettings`](super::frame::Api::DescribeSettings), whose request has no body.
    pub struct SettingsResponse {
        /// The responding node.
        pub node: NodeId,
        /// The values that it was started with.
        pub startup: Vec<ConfigEntry>,
        /// The overrides for the cluster and for all its nodes.
        pub overrides: Vec<SettingOverride>,
    }
}
