//! Removes the directories that a startup created if it fails before storing anything.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use ringmain_server::boot::disk::DataDirectory;

/// The files that startup creates in a new data directory before it binds its ports.
const EARLY_STARTUP_FILES: &[&str] = &["lock", ".direct-io-probe"];

/// The data directory and its ancestors that do not exist yet, deepest first.
#[derive(Debug)]
pub(super) struct CreatedDirectories(Vec<PathBuf>);

impl CreatedDirectories {
    /// Records which directories a startup with `data_dir` will create.
    pub(super) fn expect(data_dir: &Path) -> Self {
        let named = data_dir.ancestors().filter(|path| !path.as_os_str().is_empty());
        // A path that cannot be checked is not treated as ours.
        let missing = named.take_while(|path| matches!(path.try_exists(), Ok(false)));
        Self(missing.map(Path::to_owned).collect())
    }

    /// Removes the directories, unless they contain data or another broker is using them.
    pub(super) fn remove_unused(self) {
        let Some(data_dir) = self.0.first() else { return };
        // Ignore errors: the startup failure is the one to report.
        let _ = remove_unused(data_dir);
        for made in &self.0 {
            if fs::remove_dir(made).is_err() {
                return;
            }
        }
    }
}

/// Empties an unused data directory while holding its lock.
fn remove_unused(data_dir: &Path) -> io::Result<()> {
    if !data_dir.try_exists()? {
        return Ok(());
    }
    let Ok(_lock) = DataDirectory::lock(data_dir) else { return Ok(()) };
    let names = fs::read_dir(data_dir)?.map(|entry| Ok(entry?.file_name()));
    let names = names.collect::<io::Result<Vec<_>>>()?;
    let is_unused = names.iter().all(|name| EARLY_STARTUP_FILES.iter().any(|expected| name == *expected));
    if is_unused {
        for name in names {
            fs::remove_file(data_dir.join(name))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_made_and_not_used_is_removed() {
        let root = tempfile::tempdir().expect("a directory");
        let kept = root.path().join("kept");
        fs::create_dir(&kept).expect("a directory");
        let data_dir = kept.join("a/b");

        let made = CreatedDirectories::expect(&data_dir);
        drop(DataDirectory::lock(&data_dir).expect("a new directory"));
        made.remove_unused();
        assert!(kept.exists() && !kept.join("a").exists());

        let made = CreatedDirectories::expect(&data_dir);
        drop(DataDirectory::lock(&data_dir).expect("a new directory"));
        fs::create_dir(data_dir.join("logs")).expect("a directory");
        made.remove_unused();
        assert!(data_dir.join("logs").exists() && data_dir.join("lock").exists());

        // The directory existed before, so it stays even though it is empty.
        let empty = root.path().join("empty");
        fs::create_dir(&empty).expect("a directory");
        let made = CreatedDirectories::expect(&empty);
        drop(DataDirectory::lock(&empty).expect("a directory"));
        made.remove_unused();
        assert!(empty.join("lock").exists());
    }

    #[test]
    fn directory_used_by_another_run_is_left_alone() {
        let root = tempfile::tempdir().expect("a directory");
        let data_dir = root.path().join("data");
        let made = CreatedDirectories::expect(&data_dir);
        let other = DataDirectory::lock(&data_dir).expect("a new directory");
        made.remove_unused();
        assert!(data_dir.join("lock").exists());
        drop(other);
    }
}
