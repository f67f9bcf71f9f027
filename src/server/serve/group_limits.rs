//! Limits on the concurrency and size of the commit groups of a shard's log.

use std::fs;
use std::io;
use std::path::Path;

use ringmain_tuning::disk::{Advice, AdviceError, FILE_NAME};
use ringmain_tuning::live;
use ringmain_wal::commit::GroupCommitConfig;
use tracing::{info, warn};

/// The configured limits on commit groups. `None` uses the values measured for the disk, or else the defaults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupLimits {
    /// Commit groups that each shard writes concurrently.
    pub in_flight: Option<usize>,
    /// The size in bytes at which a commit group accepts no more entries, in whole blocks.
    pub bytes_max: Option<usize>,
}

impl GroupLimits {
    /// Fills in unset limits from the measurements stored in the data directory at `root`. Warns once if the file does not apply to this
    /// disk.
    pub(super) fn or_measured(self, root: &Path) -> Self {
        if self.in_flight.is_some() && self.bytes_max.is_some() {
            return self;
        }
        let text = match fs::read_to_string(root.join(FILE_NAME)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return self,
            text => text,
        };
        let advice = text.map_err(|error| AdviceError::Damaged(error.to_string())).and_then(|text| {
            let filesystem_id = live::filesystem_id(root);
            let filesystem_id = filesystem_id.map_err(|_| AdviceError::OtherDisk)?;
            Advice::parse(&text, &filesystem_id)
        });
        match advice {
            Ok(Advice { groups_in_flight, group_bytes_max, .. }) => {
                info!(
                    groups_in_flight,
                    group_bytes_max, "log writes are set as `ringmain tune disk` measured, in {FILE_NAME}"
                );
                Self {
                    in_flight: self.in_flight.or(Some(groups_in_flight)),
                    bytes_max: self.bytes_max.or(Some(group_bytes_max)),
                }
            }
            Err(error) => {
                warn!(
                    "{FILE_NAME} is ignored, {error}; stop the broker and run `ringmain tune disk` again, or remove it"
                );
                self
            }
        }
    }

    /// Applies these limits to a log's configuration.
    pub(super) fn apply(self, config: GroupCommitConfig) -> GroupCommitConfig {
        GroupCommitConfig {
            groups_in_flight_max: self.in_flight.unwrap_or(config.groups_in_flight_max),
            group_bytes_max: self.bytes_max.unwrap_or(config.group_bytes_max),
            ..config
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_starts_the_broker_goes_before_the_file_and_that_before_the_defaults() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let path = root.join(FILE_NAME);
        let limits = |in_flight, bytes_max| GroupLimits { in_flight, bytes_max };
        assert_eq!(GroupLimits::default().or_measured(root), limits(None, None));
        let advice = Advice {
            filesystem_id: live::filesystem_id(root).unwrap(),
            groups_in_flight: 8,
            group_bytes_max: 128 << 10,
        };
        fs::write(&path, advice.render()).unwrap();
        assert_eq!(GroupLimits::default().or_measured(root), limits(Some(8), Some(128 << 10)));
        assert_eq!(limits(Some(2), None).or_measured(root), limits(Some(2), Some(128 << 10)));
        for unusable in [
            Advice { filesystem_id: "elsewhere".to_owned(), ..advice.clone() }.render(),
            advice.render().replace('=', ""),
        ] {
            fs::write(&path, unusable).unwrap();
            assert_eq!(limits(None, Some(4096)).or_measured(root), limits(None, Some(4096)));
        }
    }
}
