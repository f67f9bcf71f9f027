//! Removes or replaces the files of individual partitions while the broker is stopped. All other topics must still be served, as must a
//! topic whose files are restored.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ringmain_tests::process::Broker;

use super::error::CommandsError;
use super::shell;
use super::workspace::Workspace;

/// The faults to inject, each into its own single-partition topic.
const MISHAPS: [Mishap; 5] = [
    Mishap::Nothing,
    Mishap::DirectoryGone,
    Mishap::SegmentGone,
    Mishap::FileInPlace,
    Mishap::UnrelatedFiles,
];
/// Records per topic: enough for several segments' worth of log.
const LINES: u32 = 10_000;
/// The broker finishes its file operations after a restart within this time.
const SETTLES_WITHIN: Duration = Duration::from_secs(2);
/// Polling interval when waiting for a directory.
const LOOK_EVERY: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mishap {
    Nothing,
    DirectoryGone,
    SegmentGone,
    /// The partition's directory is replaced by a file.
    FileInPlace,
    /// Unrelated files are placed among the partition's segments.
    UnrelatedFiles,
}

impl Mishap {
    const fn topic(self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::DirectoryGone => "directory-gone",
            Self::SegmentGone => "segment-gone",
            Self::FileInPlace => "file-in-place",
            Self::UnrelatedFiles => "strangers",
        }
    }

    /// Whether all of the topic is served afterwards.
    const fn is_harmless(self) -> bool {
        matches!(self, Self::Nothing | Self::UnrelatedFiles)
    }

    /// Applies the fault to the partition's directory, moving anything removed to `aside`.
    fn happen(self, directory: &Path, aside: &Path) -> std::io::Result<()> {
        match self {
            Self::Nothing => Ok(()),
            Self::DirectoryGone => fs::rename(directory, aside),
            Self::SegmentGone => fs::rename(first_segment(directory)?, aside),
            Self::FileInPlace => fs::rename(directory, aside).and_then(|()| fs::write(directory, "notes")),
            Self::UnrelatedFiles => {
                fs::create_dir(directory.join("old"))?;
                fs::write(directory.join("00000000000000000000.log~"), "a copy")?;
                fs::write(directory.with_file_name("notes.txt"), "beside partitions")
            }
        }
    }
}

fn first_segment(directory: &Path) -> std::io::Result<PathBuf> {
    let names = fs::read_dir(directory)?.map(|entry| entry.map(|entry| entry.path()));
    let names = names.collect::<Result<Vec<_>, _>>()?;
    let mut segments = names.into_iter().filter(|path| path.extension().is_some_and(|end| end == "log"));
    segments.next().ok_or(std::io::ErrorKind::NotFound.into())
}

/// A trial's working directory, with helpers to start a broker and run commands.
struct Trial {
    workspace: Workspace,
}

impl Trial {
    fn start(&self) -> Result<Broker, CommandsError> {
        let mut serve = Command::new(self.workspace.program());
        serve.args(["serve", "--data-dir", "data", "--shards", "1", "--native", "127.0.0.1:0"]);
        serve.args(["--memory", "64MiB", "--log-size", "64MiB"]);
        Ok(Broker::start(serve.current_dir(self.workspace.work()), &self.workspace.log())?)
    }

    fn run(&self, broker: &Broker, line: &str) -> Result<shell::Said, CommandsError> {
        shell::run(&self.workspace, &[("RINGMAIN_BROKER", broker.address().to_string())], line, Vec::new())
    }

    fn send_request(&self, broker: &Broker, line: &str) -> Result<String, CommandsError> {
        let said = self.run(broker, line)?.quietly(line)?;
        Ok(String::from_utf8_lossy(&said).trim().to_owned())
    }

    /// Returns the number of distinct records read from a topic.
    fn count(&self, broker: &Broker, topic: &str) -> Result<String, CommandsError> {
        self.send_request(
            broker,
            &format!("ringmain topic consume {topic} -e --timeout 20 | cut -d ' ' -f 1 | sort -u | wc -l"),
        )
    }
}

/// Injects all faults, starts the broker twice, and restores one directory.
///
/// # Errors
/// Fails if an undamaged topic is affected or the trial cannot be run.
pub fn run() -> Result<(), CommandsError> {
    let trial = Trial { workspace: Workspace::make()? };
    let partitions = trial.workspace.work().join("data/partitions");
    let broker = trial.start()?;
    let mut directories = Vec::new();
    for mishap in MISHAPS {
        let topic = mishap.topic();
        trial.send_request(&broker, &format!("ringmain topic create {topic} --partitions 1"))?;
        let lines = format!("seq {LINES} | sed 's/$/ {}/'", "x".repeat(1_000));
        trial.send_request(&broker, &format!("{lines} | ringmain topic produce {topic}"))?;
        let id = trial.send_request(
            &broker,
            &format!("ringmain topic describe {topic} | awk '$1 == \"id\" {{ print $2 }}'"),
        )?;
        directories.push(partitions.join(format!("{id}-0")));
    }
    broker.stop()?;
    // A restart flushes the previous run's log to segments.
    let broker = trial.start()?;
    while !directories.iter().all(|directory| first_segment(directory).is_ok()) {
        broker.run_for(LOOK_EVERY)?;
    }
    broker.run_for(SETTLES_WITHIN)?;
    broker.stop()?;

    let aside = |mishap: Mishap| trial.workspace.work().join(mishap.topic());
    for (mishap, directory) in MISHAPS.iter().zip(&directories) {
        mishap.happen(directory, &aside(*mishap)).map_err(CommandsError::io("hurting a data directory"))?;
    }
    for _ in 0..2 {
        let broker = trial.start()?;
        broker.run_for(SETTLES_WITHIN)?;
        for mishap in MISHAPS {
            let topic = mishap.topic();
            let produced = trial.run(&broker, &format!("echo more | ringmain topic produce {topic}"))?;
            if (produced.exit == 0) != mishap.is_harmless() {
                let said = String::from_utf8_lossy(&produced.stderr);
                return Err(CommandsError::broken(format!(
                    "{topic} is produced to: {}, {said}",
                    produced.exit
                )));
            }
            let whole = (LINES + 1).to_string();
            if mishap.is_harmless() && trial.count(&broker, topic)? != whole {
                return Err(CommandsError::broken(format!("{topic} has lost records")));
            }
        }
        broker.stop()?;
    }

    let (workspace, directory) = (1, &directories[1]);
    let put_back = fs::remove_dir_all(directory).or_else(|error| match error.kind() {
        std::io::ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    });
    put_back
        .and_then(|()| fs::rename(aside(MISHAPS[workspace]), directory))
        .map_err(CommandsError::io("putting a directory back"))?;
    let broker = trial.start()?;
    let topic = MISHAPS[workspace].topic();
    trial.send_request(&broker, &format!("echo more | ringmain topic produce {topic}"))?;
    let found = trial.count(&broker, topic)?;
    if found != (LINES + 1).to_string() {
        return Err(CommandsError::broken(format!("{topic} has its files back and gives {found} records")));
    }
    broker.stop()?;
    Ok(())
}
