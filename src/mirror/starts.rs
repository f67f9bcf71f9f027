//! Finds the offsets at which a mirror with `--start` begins. They are stored with the mirror, so that all leaders use the same.

use ringmain_metadata::mirror::Mirror;
use ringmain_metadata::mirror_updates::StartKey;
use ringmain_wire::ids::Offset;
use ringmain_wire::native::mirror::MirrorStart;

use crate::controller::about;
use crate::service::local_name;
use crate::source::{Client, Metadata, Name, Position};
use crate::{Result, Service};

impl Service<'_> {
    /// Returns the starts of the topics that the mirror would create now.
    pub(crate) async fn find_starts(
        &self,
        client: &mut Client,
        mirror: &Mirror,
        metadata: &Metadata,
        start: MirrorStart,
    ) -> Result<Vec<(StartKey, Vec<Offset>)>> {
        let mut plan = self.plan_topics(client, mirror, metadata).await?;
        // The current state of a compacted topic needs its oldest records too.
        plan.topics.retain(|topic| {
            !plan.compacted.contains(topic)
                && self.host.catalog().by_name(&local_name(mirror, topic)).is_none()
        });
        let leader = |name: Name| {
            let leader = metadata.leader(&name).map_err(|error| about(&name, &error))?.clone();
            Ok((name, leader))
        };
        let leaders: Vec<_> = plan
            .topics
            .iter()
            .flat_map(|topic| metadata.partitions(topic))
            .map(leader)
            .collect::<Result<_>>()?;
        let mut starts = client.offsets(self.host, &leaders, Position::StableEnd).await;
        if let MirrorStart::Time(time) = start {
            let found = client.offsets(self.host, &leaders, Position::Time(time.get().max(0))).await;
            starts.extend(found.into_iter().filter(|(_, offset)| *offset != Ok(Offset(-1))));
        }
        let start = |name: Name| starts[&name].clone().map_err(|error| about(&name, &error));
        plan.topics
            .iter()
            .map(|topic| {
                Ok((
                    (local_name(mirror, topic), metadata.topics[topic].id),
                    metadata.partitions(topic).map(start).collect::<Result<_>>()?,
                ))
            })
            .collect()
    }
}
