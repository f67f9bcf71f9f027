//! Adds the state of a topic's key index and schedules to its document.

use ringmain_client::{Client, PartitionId};
use ringmain_metadata::config::SettingsInForce;
use ringmain_wire::native::messages::TopicDescription;
use tokio::task::JoinSet;

use super::tier::TIMEOUT;
use super::{TopicDocument, responses};

const PROBLEMS_MAX: usize = 5;

responses! {
    /// A topic's key index, summed over the leaders of its partitions.
    struct KeyIndexDocument {
        keys: u64,
        /// The partitions whose numbers are incomplete, because their leaders are loading them or have not responded.
        incomplete_partitions: u32,
        /// The schedules that have not been delivered; null without `schedule.target`.
        pending_schedules: Option<u64>,
        /// For how long the oldest of them has been due, in milliseconds.
        late_ms: u64,
        /// Why indexes cannot be loaded, or schedules not be delivered. At most five.
        problems: Vec<String>,
    }
}

impl TopicDocument {
    /// Adds the state of the topic's key index, if it has one.
    pub async fn with_key_index(self, client: &Client, topic: &TopicDescription) -> Self {
        let settings = SettingsInForce::of(&self.configs).keys;
        if !settings.has_index {
            return self;
        }
        let mut requests = JoinSet::new();
        for partition in &topic.partitions {
            let (client, id) = (client.clone(), PartitionId::new(topic.id, partition.index));
            requests.spawn(async move {
                Some((id.index, tokio::time::timeout(TIMEOUT, client.key_status(id)).await.ok()?.ok()?))
            });
        }
        let mut all = Vec::from_iter(requests.join_all().await.into_iter().flatten());
        all.sort_by_key(|&(index, _)| index);
        let problems =
            all.iter().filter_map(|(index, it)| Some(format!("partition {index}: {}", it.problem.as_ref()?)));
        let statuses = || all.iter().map(|(_, status)| status);
        let key_index = KeyIndexDocument {
            keys: statuses().map(|it| it.keys).sum(),
            incomplete_partitions: (topic.partitions.len() - statuses().filter(|it| !it.is_loading).count())
                as u32,
            pending_schedules: settings.has_schedules.then(|| statuses().map(|it| it.pending).sum()),
            late_ms: statuses().map(|it| it.late_ms).max().unwrap_or(0),
            problems: problems.take(PROBLEMS_MAX).collect(),
        };
        Self { key_index: Some(key_index), ..self }
    }
}
