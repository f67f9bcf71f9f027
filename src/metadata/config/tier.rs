//! A topic's settings for the tier.

use ringmain_shard::store::PartitionLimits;
use ringmain_wire::batch::Codec;

/// The value of a local retention setting that means "as the total retention".
const AS_TOTAL: i64 = -2;

/// A topic's settings for the tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierSettings {
    /// `remote.storage.enable`.
    pub is_enabled: bool,
    /// `remote.log.copy.disable`: the tier is still read, but gets no more records.
    pub is_copy_disabled: bool,
    /// `remote.log.delete.on.disable`.
    pub deletes_on_disable: bool,
    /// `local.retention.ms`: -1 is no limit, and -2 follows `retention.ms`.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`: -1 is no limit, and -2 follows `retention.bytes`.
    pub local_retention_bytes: i64,
    /// The codec that `compression.type` names, with which uploads are compressed. `None` is `producer`.
    pub codec: Option<Codec>,
}

impl Default for TierSettings {
    fn default() -> Self {
        Self {
            is_enabled: false,
            is_copy_disabled: false,
            deletes_on_disable: false,
            local_retention_ms: AS_TOTAL,
            local_retention_bytes: AS_TOTAL,
            codec: None,
        }
    }
}

impl TierSettings {
    /// Returns the limits for the local disk of a tiered topic, given its total limits.
    #[must_use]
    pub fn local_limits(&self, total: PartitionLimits) -> PartitionLimits {
        let lower = |local: i64, total: Option<u64>| u64::try_from(local).ok().into_iter().chain(total).min();
        PartitionLimits {
            retention_ms: lower(self.local_retention_ms, total.retention_ms),
            retention_bytes: lower(self.local_retention_bytes, total.retention_bytes),
            ..total
        }
    }
}
