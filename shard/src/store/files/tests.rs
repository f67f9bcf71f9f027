//! Tests of log file preparation, step by step.

use super::*;

const FILE: PrepareFile = PrepareFile { number: 1, bytes: 16 * 4096 };

/// Completes the pending operation and returns the next one.
fn end(preparation: &mut Preparation, result: Result<FileOutcome, FileError>) -> Option<FileOperation> {
    let mut effects: Effects<()> = Vec::new();
    assert_eq!(preparation.handle_step(Mono(0), result, &mut effects), Ok(None));
    operation(effects)
}

fn zero_fill_until(preparation: &mut Preparation, wanted_bytes: u64) -> Option<FileOperation> {
    let mut effects: Effects<()> = Vec::new();
    preparation.zero_fill_until(wanted_bytes, usize::MAX, &mut effects);
    operation(effects)
}

fn operation(effects: Effects<()>) -> Option<FileOperation> {
    effects.into_iter().rev().find_map(|effect| match effect {
        Effect::File { operation, .. } => Some(operation),
        _ => None,
    })
}

fn is_write_at(operation: Option<FileOperation>, wanted: u64) -> bool {
    matches!(operation, Some(FileOperation::Write { position, .. }) if position == wanted)
}

#[test]
fn file_is_prepared_only_as_far_as_needed() {
    let mut preparation = Preparation::new(FILE.bytes);
    preparation.start(FILE, "logs/1".to_owned(), &mut Effects::<()>::new());
    assert!(is_write_at(end(&mut preparation, Ok(FileOutcome::Done)), 0));
    assert!(end(&mut preparation, Ok(FileOutcome::Done)).is_none());
    assert!(zero_fill_until(&mut preparation, 8192).is_none());
    assert!(is_write_at(zero_fill_until(&mut preparation, 8193), 8192));
}

#[test]
fn a_file_that_is_behind_gets_large_writes_but_the_second_gets_small_ones_or_is_preallocated() {
    let bytes = CHUNKS_MIN * ZEROES_BYTES_MAX;
    let next_write = |number, wanted_bytes, can_allocate| {
        let mut preparation = Preparation { can_allocate, ..Preparation::new(bytes) };
        preparation.start(PrepareFile { number, bytes }, "logs/1".to_owned(), &mut Effects::<()>::new());
        while end(&mut preparation, Ok(FileOutcome::Done)).is_some() {}
        match zero_fill_until(&mut preparation, wanted_bytes) {
            Some(FileOperation::Write { bytes, .. }) => Some(bytes.len() as u64),
            Some(FileOperation::Allocate { .. }) => None,
            other => panic!("{other:?}"),
        }
    };
    let [small, large] = [ZEROES_BYTES, ZEROES_BYTES_MAX].map(Some);
    assert_eq!([0, 1, 2].map(|number| next_write(number, bytes, true)), [large, small, large]);
    assert_eq!([0, 1, 2].map(|number| next_write(number, u64::MAX, true)), [large, None, large]);
    assert_eq!(next_write(1, u64::MAX, false), large);
}

#[test]
fn previous_file_is_reused_as_it_is() {
    let mut preparation = Preparation::new(FILE.bytes);
    preparation.add_spare(Mono(0), "logs/0.spare".to_owned());
    let mut effects: Effects<()> = Vec::new();
    preparation.start(FILE, "logs/1".to_owned(), &mut effects);
    let opened = FileOperation::Open {
        file: FileId(FILE.number),
        path: "logs/0.spare".to_owned(),
        mode: OpenMode::Write,
    };
    assert_eq!(operation(effects), Some(opened));
    let renamed = FileOperation::Rename { from: "logs/0.spare".to_owned(), to: "logs/1".to_owned() };
    assert_eq!(end(&mut preparation, Ok(FileOutcome::Done)), Some(renamed));
    let synced = FileOperation::SyncDirectory { path: "logs".to_owned() };
    assert_eq!(end(&mut preparation, Ok(FileOutcome::Done)), Some(synced));
    // From here on, any failure concerns the new name.
    let removed = FileOperation::Remove { path: "logs/1".to_owned() };
    assert_eq!(end(&mut preparation, Err(FileError::Exhausted)), Some(removed));
}

#[test]
fn externally_removed_previous_files_are_not_an_error() {
    let mut preparation = Preparation::new(FILE.bytes);
    for spare in ["logs/0.spare", "logs/1.spare"] {
        preparation.add_spare(Mono(0), spare.to_owned());
    }
    preparation.start(FILE, "logs/2".to_owned(), &mut Effects::<()>::new());
    let opened = |path: &str, mode| {
        let file = FileId(FILE.number);
        Some(FileOperation::Open { file, path: path.to_owned(), mode })
    };
    let missing = FileError::Failed(2);
    assert_eq!(end(&mut preparation, Err(missing)), opened("logs/1.spare", OpenMode::Write));
    assert_eq!(end(&mut preparation, Err(missing)), opened("logs/2", OpenMode::Create));
    let given = preparation.handle_step(Mono(0), Err(missing), &mut Effects::<()>::new());
    assert_eq!(given, Err(missing), "the directory of logs is gone");
}

#[test]
fn half_of_a_first_file_suffices_if_the_whole_does_not_fit() {
    let first = PrepareFile { number: 0, bytes: 4 * FIRST_FILE_BYTES_MIN };
    let mut preparation = Preparation::new(first.bytes);
    preparation.start(first, "logs/0".to_owned(), &mut Effects::<()>::new());
    let mut effects: Effects<()> = Vec::new();
    for _ in 0..2 {
        assert!(is_write_at(end(&mut preparation, Ok(FileOutcome::Done)), 0));
        end(&mut preparation, Err(FileError::Full));
        assert!(end(&mut preparation, Ok(FileOutcome::Done)).is_none());
        assert_eq!(preparation.deadline(), Some(Mono(0)), "before somebody else takes the room");
        preparation.handle_time(Mono(0), &mut effects);
    }
    let ready = loop {
        preparation.zero_fill_until(u64::MAX, usize::MAX, &mut effects);
        let stepped = preparation.handle_step(Mono(0), Ok(FileOutcome::Done), &mut effects);
        if let Some(file) = stepped.unwrap() {
            break file;
        }
    };
    assert_eq!(ready, PrepareFile { bytes: FIRST_FILE_BYTES_MIN, ..first });
    assert!(preparation.is_disk_full(), "until there is another one");
}

#[test]
fn a_provided_first_file_means_a_full_disk_only_if_it_is_small() {
    let first = PrepareFile { number: 0, bytes: 4 * FIRST_FILE_BYTES_MIN };
    for bytes in [FIRST_FILE_BYTES_MIN, first.bytes] {
        let mut preparation = Preparation::new(first.bytes);
        preparation.first_file = Some(FirstFile { path: "logs/0.spare".to_owned(), bytes });
        preparation.start(first, "logs/0".to_owned(), &mut Effects::<()>::new());
        let renamed = FileOperation::Rename { from: "logs/0.spare".to_owned(), to: "logs/0".to_owned() };
        assert_eq!(end(&mut preparation, Ok(FileOutcome::Done)), Some(renamed));
        end(&mut preparation, Ok(FileOutcome::Done));
        let ready = preparation.handle_step(Mono(0), Ok(FileOutcome::Done), &mut Effects::<()>::new());
        assert_eq!(ready, Ok(Some(PrepareFile { bytes, ..first })));
        assert_eq!(preparation.is_disk_full(), bytes < first.bytes);
    }
}

#[test]
fn a_first_file_of_any_size_is_reduced_down_to_the_minimum() {
    let mut preparation = Preparation { shortage: Some(FileError::Full), ..Preparation::new(FILE.bytes) };
    let first = PrepareFile { number: 0, bytes: 7936 << 10 };
    let files = core::iter::successors(Some(first), |&file| preparation.halved_first_file(file));
    let kibibytes: Vec<u64> = files.map(|file| file.bytes >> 10).collect();
    assert_eq!(kibibytes, [7936, 3968, 1984, 1024]);
}

#[test]
fn after_a_full_disk_the_whole_file_is_prepared_because_appends_wait_for_it() {
    let mut preparation = Preparation::new(FILE.bytes);
    preparation.start(FILE, "logs/1".to_owned(), &mut Effects::<()>::new());
    end(&mut preparation, Ok(FileOutcome::Done));
    assert!(matches!(end(&mut preparation, Err(FileError::Full)), Some(FileOperation::Remove { .. })));
    assert!(end(&mut preparation, Ok(FileOutcome::Done)).is_none());
    let mut effects: Effects<()> = Vec::new();
    preparation.handle_time(preparation.deadline().unwrap(), &mut effects);
    assert!(matches!(operation(effects), Some(FileOperation::Open { .. })));
    end(&mut preparation, Ok(FileOutcome::Done));
    assert!(end(&mut preparation, Ok(FileOutcome::Done)).is_none());
    assert!(is_write_at(zero_fill_until(&mut preparation, 0), 8192));
}
