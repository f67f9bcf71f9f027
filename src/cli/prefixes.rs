//! Reads object stores for `backup list --from` and `backup verify --from`.

use ringmain_client::{BackupReport, TimestampMs};
use ringmain_commands::backup::Prefixes;
use ringmain_commands::failure::{EXIT_USAGE, Failure};
use ringmain_tier::verify::Prefix;
use ringmain_wire::native::backups::BackupList;

/// The stores that `serve --restore` reads.
pub(super) struct ObjectStores;

fn read<T>(
    url: &str,
    credentials: &str,
    work: impl AsyncFnOnce(&Prefix) -> Result<T, String>,
) -> Result<T, Failure> {
    let invalid = |flag: &str, problem: String| {
        Failure::from_message(EXIT_USAGE, "usage", &format!("{flag}: {problem}"))
    };
    let credentials = credentials.parse().map_err(|problem| invalid("--tier-credentials", problem))?;
    let bucket = ringmain_buckets::open_source(url, &|variable| std::env::var(variable).ok(), credentials);
    let bucket = bucket.map_err(|problem| invalid("--from", problem))?;
    ringmain_server::serve::with_prefix(bucket, work)?
        .map_err(|problem| Failure::failed("backup_unreadable", problem))
}

impl Prefixes for ObjectStores {
    fn list(&self, url: &str, credentials: &str) -> Result<BackupList, Failure> {
        read(url, credentials, async |prefix| prefix.list_backups().await)
    }

    fn verify(
        &self,
        url: &str,
        credentials: &str,
        at: Option<TimestampMs>,
        reads_objects: bool,
    ) -> Result<BackupReport, Failure> {
        read(url, credentials, async |prefix| prefix.verify_backup(at, reads_objects).await)
            .map(BackupReport::from)
    }
}
