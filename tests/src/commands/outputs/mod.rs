//! Compares the current output of commands with the transcripts in `tests/fixtures/commands/`.
//!
//! Each file is a separate session with an empty directory and a one-shard broker in `./data`. `RINGMAIN_BROKER` holds the broker's
//! address, `BROKER_PID` its process ID, and `MEMORY` an in-memory directory. To add a trial, add a line `$ command` to a file; `--write`
//! fills in its output. `steady` normalizes values that vary between runs.

mod documents;
mod steady;
mod transcript;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use ringmain_tests::process::Broker;

use self::documents::lost_field;
use self::steady::OutputNormalizer;
use self::transcript::{Exchange, Transcript};
use super::error::CommandsError;
use super::shell;
use super::workspace::Workspace;

/// What to do with outdated transcripts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnMismatch {
    /// Report them and fail the run.
    Reported,
    /// Rewrite them, unless a JSON document has lost a field.
    Written,
}

/// What a run found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutputsReport {
    /// Commands that were run.
    pub commands: usize,
    /// Descriptions of the commands whose output differed from their transcript.
    pub differences: Vec<String>,
}

/// Runs every transcript, or only the one named `only`.
///
/// # Errors
/// Fails if a trial cannot be run, or if a machine-readable document has lost a field.
pub fn run(on_mismatch: OnMismatch, only: Option<&str>) -> Result<OutputsReport, CommandsError> {
    let mut report = OutputsReport::default();
    let is_wanted =
        |path: &PathBuf| only.is_none_or(|only| path.file_stem().is_some_and(|name| name == only));
    let paths: Vec<PathBuf> = transcripts()?.into_iter().filter(is_wanted).collect();
    if paths.is_empty() {
        return Err(CommandsError::broken(format!("there is no such transcript in {}", folder().display())));
    }
    for path in paths {
        let text = fs::read_to_string(&path).map_err(CommandsError::io("reading a transcript"))?;
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let kept = Transcript::parse(&text)
            .map_err(|problem| CommandsError::broken(format!("{name}: {problem}")))?;
        let said = rerun_transcript(&kept)?;
        report.commands += kept.exchanges().count();
        for (kept, said) in kept.exchanges().zip(said.exchanges()) {
            if let Some(field) =
                lost_field(&kept.stdout, &said.stdout).or_else(|| lost_field(&kept.stderr, &said.stderr))
            {
                return Err(CommandsError::broken(format!(
                    "{name}: `{}` no longer says {field}, which programs may read",
                    kept.command
                )));
            }
            if on_mismatch == OnMismatch::Reported && !documents::is_kept(kept, said) {
                report.differences.push(format!("{name}: expected\n{kept}but it was\n{said}"));
            }
        }
        if on_mismatch == OnMismatch::Written {
            fs::write(&path, said.to_string()).map_err(CommandsError::io("writing a transcript"))?;
        }
    }
    Ok(report)
}

fn folder() -> PathBuf {
    ringmain_tests::fixture::folder().join("commands")
}

fn transcripts() -> Result<Vec<PathBuf>, CommandsError> {
    let entries = fs::read_dir(folder()).and_then(|entries| {
        entries.map(|entry| entry.map(|entry| entry.path())).collect::<Result<Vec<_>, _>>()
    });
    let mut paths = entries.map_err(CommandsError::io("listing the transcripts"))?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    paths.sort_unstable();
    Ok(paths)
}

/// Reruns a transcript's commands and returns a transcript of their current output.
fn rerun_transcript(kept: &Transcript) -> Result<Transcript, CommandsError> {
    let workspace = Workspace::make()?;
    let mut serve = Command::new(workspace.program());
    serve.args(["serve", "--data-dir", "data", "--shards", "1", "--native", "127.0.0.1:0"]);
    let broker = Broker::start(serve.current_dir(workspace.work()), &workspace.log())?;
    let memory =
        tempfile::tempdir_in("/dev/shm").map_err(CommandsError::io("making a directory in memory"))?;
    let memory_path = memory.path().display().to_string();
    let process_id = broker.process_id().as_raw_nonzero().to_string();
    let steady = OutputNormalizer::in_place_of(&[
        (broker.address().to_string(), "BROKER"),
        (format!("process {process_id}"), "process PID"),
        (workspace.work().display().to_string(), "DIR"),
        (memory_path.clone(), "MEMORY"),
    ]);
    let variables = [
        ("RINGMAIN_BROKER", broker.address().to_string()),
        ("BROKER_PID", process_id.clone()),
        ("MEMORY", memory_path),
    ];
    let said = kept.with_each(|exchange| {
        let said = shell::run(&workspace, &variables, &exchange.command, Vec::new())?;
        Ok::<_, CommandsError>(Exchange {
            command: exchange.command.clone(),
            stdout: steady.lines(&said.stdout),
            stderr: steady.lines(&said.stderr),
            exit: said.exit,
        })
    })?;
    broker.stop_unless_killed()?;
    Ok(said)
}
