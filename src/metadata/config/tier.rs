//! A topic's settings for the tier.

use std::collections::BTreeMap;

use ringmain_base::limits::PartitionLimits;
use ringmain_wire::batch::Codec;

use super::{COPY_LAG_BYTES, COPY_LAG_MS, SettingsInForce, normalized};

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

/// How long the upload of a closed segment is delayed (KIP-1241): until it reaches either limit. `None` is never reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyLag {
    /// `remote.copy.lag.ms`: the age of the segment's newest record.
    pub age_ms: Option<u64>,
    /// `remote.copy.lag.bytes`: the size of the records after the segment.
    pub later_bytes: Option<u64>,
}

impl CopyLag {
    /// Returns the delay for a topic with these settings, or `None` if there is none.
    pub fn of(configs: &BTreeMap<String, String>) -> Option<Self> {
        // `remote.copy.lag.ms` is 0 unless it is set.
        let lag = configs.contains_key(COPY_LAG_MS).then(|| Self::with_local(configs).0)?;
        (lag.age_ms != Some(0) && lag.later_bytes != Some(0)).then_some(lag)
    }

    /// Returns the key of a limit that is above the local retention, and that of the retention.
    pub(crate) fn above_local_retention(
        configs: &BTreeMap<String, String>,
    ) -> Option<(&'static str, &'static str)> {
        let (lag, local) = Self::with_local(configs);
        let exceeds = |lag: Option<u64>, local: Option<u64>| local.is_some() && lag > local;
        if exceeds(lag.age_ms, local.retention_ms) {
            Some((COPY_LAG_MS, "local.retention.ms"))
        } else {
            exceeds(lag.later_bytes, local.retention_bytes)
                .then_some((COPY_LAG_BYTES, "local.retention.bytes"))
        }
    }

    /// Returns the limits and the local retention, for which a limit of -1 stands.
    fn with_local(configs: &BTreeMap<String, String>) -> (Self, PartitionLimits) {
        let settings = SettingsInForce::of(configs);
        let local = settings.tier.local_limits(settings.limits());
        let limit = |key: &str, default: i64| {
            let set = configs.get(key).and_then(|value| normalized(key, value).parse().ok());
            u64::try_from(set.unwrap_or(default)).ok()
        };
        let age_ms = limit(COPY_LAG_MS, 0).or(local.retention_ms);
        (Self { age_ms, later_bytes: limit(COPY_LAG_BYTES, -1).or(local.retention_bytes) }, local)
    }

    /// Returns whether a closed segment of this age, with this many bytes after it, is due. So is one with a timestamp in the future.
    pub fn is_over(self, age_ms: i64, later_bytes: u64) -> bool {
        self.age_ms.is_some_and(|limit| !u64::try_from(age_ms).is_ok_and(|age_ms| age_ms < limit))
            || self.later_bytes.is_some_and(|limit| later_bytes >= limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_lag_ends_at_either_limit_and_follows_the_local_retention() {
        let of = |settings: &str| {
            let pairs = settings.split(' ').filter_map(|setting| setting.split_once('='));
            CopyLag::of(&pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
        };
        for settings in [
            "",
            "remote.copy.lag.bytes=9",
            "remote.copy.lag.ms=0",
            "remote.copy.lag.ms=5 remote.copy.lag.bytes=0",
        ] {
            assert_eq!(of(settings), None, "{settings}");
        }
        let lag = CopyLag { age_ms: Some(5), later_bytes: Some(9) };
        assert_eq!(of("remote.copy.lag.ms=5 remote.copy.lag.bytes=9"), Some(lag));
        assert_eq!(of("remote.copy.lag.ms=-1 local.retention.ms=5 retention.bytes=9"), Some(lag));
        assert_eq!(
            [(4, 8), (5, 8), (4, 9), (-1, 0)].map(|(age, bytes)| lag.is_over(age, bytes)),
            [false, true, true, true]
        );
        assert!(!of("remote.copy.lag.ms=-1 retention.ms=-1").unwrap().is_over(i64::MAX, u64::MAX));
    }
}
