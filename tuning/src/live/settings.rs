//! Accesses the running host's settings, and the file that records their previous values.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::change::{Host, Record};

/// Default path of the record. Like the settings, `/run` does not survive a reboot.
pub const RECORD_DEFAULT: &str = "/run/ringmain/tune.json";

/// The host that this process runs on.
#[derive(Debug)]
pub struct RunningHost {
    record: PathBuf,
}

/// The record's file format.
#[derive(Debug, Serialize, Deserialize)]
struct RecordFile {
    /// The boot that the record belongs to. A reboot resets all settings.
    boot_id: String,
    record: Record,
}

impl RunningHost {
    /// This host, with its record in the file `record`.
    pub const fn new(record: PathBuf) -> Self {
        Self { record }
    }

    fn folder(&self) -> &Path {
        self.record.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
    }
}

impl Host for RunningHost {
    fn read(&self, path: &str) -> io::Result<String> {
        fs::read_to_string(path)
    }

    fn write(&mut self, path: &str, value: &str) -> io::Result<()> {
        // Write in one call and never create the file. Without the newline, an empty value would not be written at all.
        OpenOptions::new().write(true).truncate(true).open(path)?.write_all(format!("{value}\n").as_bytes())
    }

    fn record(&self) -> io::Result<Record> {
        let text = match fs::read_to_string(&self.record) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Record::default()),
            text => text?,
        };
        let file: RecordFile = serde_json::from_str(&text)?;
        Ok(if file.boot_id == boot_id()? { file.record } else { Record::default() })
    }

    fn keep(&mut self, record: &Record) -> io::Result<()> {
        if record.changes().is_empty() {
            return match fs::remove_file(&self.record) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                _ => Ok(()),
            };
        }
        fs::create_dir_all(self.folder())?;
        let text = serde_json::to_string_pretty(&RecordFile { boot_id: boot_id()?, record: record.clone() })?;
        let unfinished = self.record.with_extension("unfinished");
        let mut file = File::create(&unfinished)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&unfinished, &self.record)?;
        File::open(self.folder())?.sync_all()
    }
}

/// Returns an ID that changes with every boot (random(4)).
fn boot_id() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::{apply, revert};
    use crate::check::Setting;

    #[test]
    fn what_is_changed_in_files_is_put_back_by_another_process() {
        let folder = tempfile::tempdir().unwrap();
        let record = folder.path().join("made/tune.json");
        let path = folder.path().join("swappiness");
        fs::write(&path, "60\n").unwrap();
        let setting = Setting { path: path.display().to_string(), value: "1".to_owned() };
        let applied = apply(&mut RunningHost::new(record.clone()), &[setting]).unwrap();
        assert_eq!((applied.written.len(), applied.failed.len()), (1, 0));
        assert!(record.exists());
        let reverted = revert(&mut RunningHost::new(record.clone())).unwrap();
        assert_eq!(reverted.written.len(), 1);
        assert!(fs::read_to_string(&path).unwrap().starts_with("60"));
        assert!(!record.exists());
    }

    #[test]
    fn a_setting_that_was_empty_is_written_when_it_is_put_back() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ip_local_reserved_ports");
        fs::write(&path, "\n").unwrap();
        let mut host = RunningHost::new(folder.path().join("tune.json"));
        let setting = Setting { path: path.display().to_string(), value: "33092".to_owned() };
        apply(&mut host, &[setting]).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "33092\n");
        assert_eq!(revert(&mut host).unwrap().written.len(), 1);
        assert_eq!(
            fs::read_to_string(&path).unwrap(),
            "\n",
            "the kernel takes no notice of a write of nothing"
        );
    }

    #[test]
    fn the_record_of_a_former_start_says_nothing_and_a_damaged_one_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let host = RunningHost::new(folder.path().join("tune.json"));
        let change = r#"{"path": "/x", "was": "1", "now": "2"}"#;
        let text = format!(r#"{{"boot_id": "former", "record": {{"changes": [{change}]}}}}"#);
        fs::write(&host.record, &text).unwrap();
        assert_eq!(host.record().unwrap(), Record::default());
        fs::write(&host.record, text.replace("former", &boot_id().unwrap())).unwrap();
        assert_eq!(host.record().unwrap().changes().len(), 1);
        fs::write(&host.record, &text[..20]).unwrap();
        assert!(host.record().is_err());
    }
}
