//! Applies host settings, records the previous values, and reverts them.
//!
//! A setting's previous value is saved to disk before the setting is written, so an interrupted change can always be reverted.

mod record;

use std::io;

use crate::capture::chosen;
use crate::check::Setting;

pub use record::{Change, Record};

/// A host whose settings can be read and written, and which stores the record of changes.
pub trait Host {
    /// Reads a setting.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    fn read(&self, path: &str) -> io::Result<String>;

    /// Writes a setting.
    ///
    /// # Errors
    /// Fails if the file cannot be written or the kernel rejects the value.
    fn write(&mut self, path: &str, value: &str) -> io::Result<()>;

    /// Returns the changes made since the host booted; empty if there is no record.
    ///
    /// # Errors
    /// Fails if a record exists but cannot be read.
    fn record(&self) -> io::Result<Record>;

    /// Durably replaces the stored record. An empty record need not be stored.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    fn keep(&mut self, record: &Record) -> io::Result<()>;
}

/// The result of applying or reverting settings.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The changes that were written.
    pub written: Vec<Change>,
    /// The changes that failed, with their errors.
    pub failed: Vec<(Change, io::Error)>,
    /// Settings left untouched because something else has changed them since, with their current values.
    pub left: Vec<(Change, String)>,
}

/// Returns the changes that writing `settings` would make, omitting settings that already match or cannot be read.
pub fn plan(host: &impl Host, settings: &[Setting]) -> Vec<Change> {
    let changes = settings.iter().filter_map(|Setting { path, value }| {
        let was = chosen(&host.read(path).ok()?).to_owned();
        (was != *value).then(|| Change { path: path.clone(), was, now: value.clone() })
    });
    changes.collect()
}

/// Writes the settings that differ from their current values. One failure does not stop the others.
///
/// # Errors
/// Fails if the record cannot be read or saved, in which case nothing was written.
pub fn apply(host: &mut impl Host, settings: &[Setting]) -> io::Result<Outcome> {
    let changes = plan(host, settings);
    let before = host.record()?;
    let mut record = before.clone();
    changes.iter().for_each(|change| record.add(change));
    if record != before {
        host.keep(&record)?;
    }
    let mut outcome = Outcome::default();
    for change in changes {
        match write(host, &change.path, &change.now) {
            Ok(()) => outcome.written.push(change),
            Err(error) => {
                record.restore_entry(&change.path, &before);
                outcome.failed.push((change, error));
            }
        }
    }
    if !outcome.failed.is_empty() {
        host.keep(&record)?;
    }
    Ok(outcome)
}

/// Reverts the recorded changes, newest first. Changes that cannot be reverted stay in the record.
///
/// # Errors
/// Fails if the record cannot be read or saved.
pub fn revert(host: &mut impl Host) -> io::Result<Outcome> {
    let mut record = host.record()?;
    let mut outcome = Outcome::default();
    for Change { path, was, now } in record.changes().iter().rev().cloned().collect::<Vec<_>>() {
        let back = Change { path, was: now, now: was };
        match host.read(&back.path).map(|text| chosen(&text).to_owned()) {
            // The change was recorded but never made, or is already reverted.
            Ok(current) if current == back.now => {}
            Ok(current) if current != back.was => outcome.left.push((back.clone(), current)),
            Ok(_) => match write(host, &back.path, &back.now) {
                Ok(()) => outcome.written.push(back.clone()),
                Err(error) => {
                    outcome.failed.push((back, error));
                    continue;
                }
            },
            Err(error) => {
                outcome.failed.push((back, error));
                continue;
            }
        }
        record.remove(&back.path);
    }
    host.keep(&record)?;
    Ok(outcome)
}

/// Writes a setting and verifies that the kernel applied it.
fn write(host: &mut impl Host, path: &str, value: &str) -> io::Result<()> {
    host.write(path, value)?;
    let text = host.read(path)?;
    let current = chosen(&text);
    if current == value {
        return Ok(());
    }
    Err(io::Error::other(format!("the kernel took it and left the setting at {current}")))
}

#[cfg(test)]
mod tests;
