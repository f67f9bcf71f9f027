//! Adds the groups that have lost records to a node's health.

use std::time::Duration;

use ringmain_client::Client;
use ringmain_wire::plural::counted;

use super::HealthDocument;
use crate::consumers::{Overtaken, describe_losses, overtaken};

/// The most groups that are named.
const GROUPS_MAX: usize = 10;
/// How long a node that is otherwise healthy waits for coordinators that are loading or being elected.
const PATIENCE: Duration = Duration::from_secs(2);
/// How much longer the coordinators may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

impl HealthDocument {
    /// Adds the cluster's groups and queues whose losses nobody has acknowledged.
    pub async fn with_losses(mut self, client: &Client) -> Self {
        let patience = if self.healthy { PATIENCE } else { Duration::ZERO };
        let client = client.clone().with_group_patience(patience);
        match tokio::time::timeout(patience + RESPONSE_TIMEOUT, overtaken(&client, GROUPS_MAX)).await {
            Ok(Ok(Overtaken { groups, omitted })) => {
                self.problems.extend(groups.iter().filter_map(|(group, losses)| describe_losses(group, losses)));
                self.problems.extend((omitted > 0).then(|| {
                    format!(
                        "records were lost by {} not named here; see the metric ringmain_group_records_lost",
                        counted(omitted, "group")
                    )
                }));
            }
            // Otherwise the problems say why.
            _ if self.healthy => self.warnings.push(
                "whether groups have lost records is unknown, because a coordinator has not responded; ask again".to_owned(),
            ),
            _ => {}
        }
        Self { healthy: self.problems.is_empty(), ..self }
    }
}
