//! Tests changes on an in-memory host that can be configured to reject writes.

use std::collections::BTreeMap;

use super::*;

/// Settings by path, those that cannot be written, and the record.
#[derive(Default)]
struct FakeHost {
    settings: BTreeMap<String, String>,
    refused: Vec<&'static str>,
    record: Record,
}

impl FakeHost {
    fn new(settings: &[(&str, &str)]) -> Self {
        let settings = settings.iter().map(|&(path, value)| (path.to_owned(), value.to_owned())).collect();
        Self { settings, ..Self::default() }
    }

    fn values(&self) -> Vec<&str> {
        self.settings.values().map(String::as_str).collect()
    }
}

impl Host for FakeHost {
    fn read(&self, path: &str) -> io::Result<String> {
        self.settings.get(path).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn write(&mut self, path: &str, value: &str) -> io::Result<()> {
        let recorded = self.record.changes().iter().any(|change| change.path == path);
        assert!(recorded, "{path} is written before it is on record");
        if self.refused.contains(&path) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.settings.insert(path.to_owned(), value.to_owned());
        Ok(())
    }

    fn record(&self) -> io::Result<Record> {
        Ok(self.record.clone())
    }

    fn keep(&mut self, record: &Record) -> io::Result<()> {
        self.record = record.clone();
        Ok(())
    }
}

fn settings(settings: &[(&str, &str)]) -> Vec<Setting> {
    settings.iter().map(|&(path, value)| Setting { path: path.to_owned(), value: value.to_owned() }).collect()
}

#[test]
fn what_was_changed_is_put_back() {
    let mut host = FakeHost::new(&[("a", "none [mq-deadline] kyber"), ("b", "60"), ("c", "1")]);
    let wanted = settings(&[("a", "none"), ("b", "1"), ("c", "1"), ("missing", "1")]);
    assert_eq!(plan(&host, &wanted).len(), 2);
    let applied = apply(&mut host, &wanted).unwrap();
    assert_eq!((applied.written.len(), applied.failed.len()), (2, 0));
    assert_eq!(host.values(), ["none", "1", "1"]);
    let reverted = revert(&mut host).unwrap();
    assert_eq!(reverted.written.iter().map(|change| change.path.as_str()).collect::<Vec<_>>(), ["b", "a"]);
    assert_eq!(host.values(), ["mq-deadline", "60", "1"]);
    assert_eq!(host.record, Record::default());
}

#[test]
fn a_second_change_keeps_what_was_there_at_first() {
    let mut host = FakeHost::new(&[("a", "60")]);
    apply(&mut host, &settings(&[("a", "10")])).unwrap();
    apply(&mut host, &settings(&[("a", "1")])).unwrap();
    apply(&mut host, &settings(&[("a", "1")])).unwrap();
    revert(&mut host).unwrap();
    assert_eq!(host.values(), ["60"]);
}

#[test]
fn what_is_refused_does_not_keep_others_from_being_changed_and_put_back() {
    let mut host = FakeHost::new(&[("a", "1"), ("b", "1"), ("c", "1")]);
    host.refused = vec!["b"];
    let applied = apply(&mut host, &settings(&[("a", "2"), ("b", "2"), ("c", "2")])).unwrap();
    assert_eq!((applied.written.len(), applied.failed.len()), (2, 1));
    assert_eq!(host.record.changes().len(), 2);
    host.refused = vec!["c"];
    let reverted = revert(&mut host).unwrap();
    assert_eq!((reverted.written.len(), reverted.failed.len()), (1, 1));
    assert_eq!(host.values(), ["1", "1", "2"]);
    host.refused.clear();
    assert_eq!(revert(&mut host).unwrap().written.len(), 1);
    assert_eq!(host.values(), ["1", "1", "1"]);
}

#[test]
fn a_change_that_ended_half_way_is_put_back() {
    let mut host = FakeHost::new(&[("a", "1"), ("b", "1")]);
    let changes = plan(&host, &settings(&[("a", "2"), ("b", "2")]));
    // Simulates a process that dies after its first write.
    changes.iter().for_each(|change| host.record.add(change));
    host.write("a", "2").unwrap();
    let reverted = revert(&mut host).unwrap();
    assert_eq!((reverted.written.len(), reverted.failed.len(), reverted.left.len()), (1, 0, 0));
    assert_eq!((host.values(), &host.record), (vec!["1", "1"], &Record::default()));
}

#[test]
fn what_somebody_else_has_changed_since_is_left_alone() {
    let mut host = FakeHost::new(&[("a", "60")]);
    apply(&mut host, &settings(&[("a", "1")])).unwrap();
    host.settings.insert("a".to_owned(), "30".to_owned());
    let reverted = revert(&mut host).unwrap();
    assert_eq!(reverted.left.len(), 1);
    assert_eq!((host.values(), &host.record), (vec!["30"], &Record::default()));
}

#[test]
fn a_setting_that_the_kernel_ignores_has_failed() {
    /// A host that accepts every write but changes nothing.
    struct IgnoringHost(Record);
    impl Host for IgnoringHost {
        fn read(&self, _: &str) -> io::Result<String> {
            Ok("1".to_owned())
        }
        fn write(&mut self, _: &str, _: &str) -> io::Result<()> {
            Ok(())
        }
        fn record(&self) -> io::Result<Record> {
            Ok(self.0.clone())
        }
        fn keep(&mut self, record: &Record) -> io::Result<()> {
            self.0 = record.clone();
            Ok(())
        }
    }
    let mut host = IgnoringHost(Record::default());
    let applied = apply(&mut host, &settings(&[("a", "2")])).unwrap();
    assert_eq!((applied.written.len(), applied.failed.len(), host.0), (0, 1, Record::default()));
}
