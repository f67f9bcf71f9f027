//! What a catalog remembers of the log that has led to it, in place of the deleted records.

use std::collections::VecDeque;

use ringmain_wire::crc;
use ringmain_wire::ids::Offset;

use crate::catalog::{Catalog, Record};
use crate::mirror::MirrorChange;
use crate::mirror_secrets::Leftovers;
use crate::mirror_updates::MirrorUpdate;
use crate::snapshot::{Header, Progress};
use crate::snapshot_format::{fields, stored_as};
use crate::storage::StorageChange;

/// The number of changes of rights within which two histories can be compared.
const CHECKSUMS_MAX: usize = 16_384;

/// The size, the checksums and the snapshots of a metadata log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The size of all records, apart from snapshots.
    pub(crate) logged_bytes: u64,
    /// What that was after a password or a key was last replaced or deleted.
    pub(crate) secret_replaced_at: u64,
    /// The checksum of the same records.
    checksum: u32,
    /// The number of records that [concern rights](Record::concerns_rights).
    pub(crate) changes: u64,
    /// The checksum after each of the latest of those.
    checksums: VecDeque<u32>,
    /// The latest complete snapshot.
    pub(crate) latest: Option<Header>,
    progress: Progress,
    pub(crate) leftovers: Leftovers,
}

fields!(History { logged_bytes, secret_replaced_at, checksum, changes, checksums, latest, progress; leftovers });
stored_as!(Progress, Option<(Header, u64)>, |it| it.0, |it| Some(Progress(it)));

impl Record {
    /// Returns whether this may change who can read which records.
    fn concerns_rights(&self) -> bool {
        self.created_name().is_some()
            || matches!(
                self,
                Self::AlterTopic { .. }
                    | Self::DeleteTopic { .. }
                    | Self::SetUser { .. }
                    | Self::DeleteUser(_)
                    | Self::AlterAcls(_)
                    | Self::Settings(_)
                    | Self::Mirror(_)
                    | Self::Storage(
                        StorageChange::Trash { .. }
                            | StorageChange::Reveal { .. }
                            | StorageChange::CreateRestored(_)
                    )
            )
    }
}

impl History {
    /// Returns the offset of the latest complete snapshot.
    pub fn latest_snapshot(&self) -> Option<Offset> {
        self.latest.map(|header| header.offset)
    }

    /// Returns the offset of the latest snapshot that was begun.
    pub fn begun_snapshot(&self) -> Option<Offset> {
        self.progress.0.map(|(header, _)| header.offset)
    }

    fn checksum_after(&self, changes: u64) -> Option<u32> {
        let age = usize::try_from(self.changes.checked_sub(changes)?).ok()?;
        if changes == 0 { Some(0) } else { self.checksums.iter().nth_back(age).copied() }
    }

    /// Returns whether this history is known to have begun with the changes of rights in `earlier`.
    pub fn continues(&self, earlier: &Self) -> bool {
        self.checksum_after(earlier.changes) == earlier.checksum_after(earlier.changes)
    }
}

impl Catalog {
    /// Adds a record that is about to be applied to the history.
    pub(crate) fn extend_history(&mut self, record: &Record) {
        let replaces_secret = self.replaces_secret(record);
        if self.has_readable_secrets() {
            self.history.leftovers = Leftovers::Within(self.history.logged_bytes);
        }
        let history = &mut self.history;
        if let Record::Snapshot(part) = record {
            history.progress.advance(part);
            history.latest = history.progress.complete().or(history.latest);
            history.leftovers.handle_snapshot(history.latest);
            return;
        }
        let encoded = record.encode();
        history.logged_bytes += encoded.len() as u64;
        history.checksum = crc::append(history.checksum, &encoded);
        if replaces_secret {
            history.secret_replaced_at = history.logged_bytes;
        }
        if record.concerns_rights() {
            history.changes += 1;
            history.checksums.drain(..history.checksums.len().saturating_sub(CHECKSUMS_MAX - 1));
            history.checksums.push_back(history.checksum);
        }
    }

    fn replaces_secret(&self, record: &Record) -> bool {
        let has_mirror = |name: &String| self.mirrors().by_name.contains_key(name);
        match record {
            Record::SetUser { name, user, .. } => {
                self.users().get(name).is_some_and(|before| before.logins != user.logins)
            }
            Record::DeleteUser(deletion) => {
                self.users().get(&deletion.name).is_some_and(|it| !it.logins.is_empty())
            }
            Record::Storage(StorageChange::Mirror(change)) => match &**change {
                MirrorChange::Set { spec, .. } => has_mirror(&spec.name),
                change => matches!(change, MirrorChange::Delete(_)),
            },
            Record::Mirror(update) => matches!(&**update, MirrorUpdate::Set(it) if has_mirror(&it.spec.name)),
            _ => false,
        }
    }
}
