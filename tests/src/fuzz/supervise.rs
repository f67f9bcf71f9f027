//! Runs a target in a child process and reports how the process ended.

use core::fmt;
use core::time::Duration;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::thread;

use rustix::fs::{MemfdFlags, memfd_create};

use super::cases::Cases;
use super::inside::{MEMORY_BYTES_MAX, Progress};
use super::{Ending, Target};

/// Interval between progress checks.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A case counts as hung after this many checks without progress.
const STALLED_CHECKS_MAX: u32 = 5;
/// Maximum size of an input that is printed as well as saved to a file.
const PRINTED_BYTES_MAX: usize = 512;

/// How the run of one target ended.
#[derive(Debug)]
pub enum Outcome {
    /// All cases passed.
    Passed(Progress),
    /// A case failed.
    Found(Finding),
}

/// A case that crashed or hung the process.
#[derive(Debug)]
pub struct Finding {
    /// The target.
    pub target: &'static str,
    /// The seed, which together with the case determines the input.
    pub seed: u64,
    /// The case.
    pub case: u64,
    /// How the process ended.
    pub ending: Ending,
    /// A description of the failure, including the process's output.
    pub what: String,
    /// The parser's input.
    pub input: Vec<u8>,
    /// The file in which the input is saved.
    pub kept: PathBuf,
}

/// Runs `mutations` mutations of the target's corpus.
///
/// # Errors
/// Returns an error if the process or its files cannot be created, or the corpus cannot be read.
pub fn run(
    target: &'static Target,
    seed: u64,
    mutations: u64,
) -> Result<Outcome, Box<dyn core::error::Error>> {
    let cases = Cases::new(target, seed, mutations)?;
    // In memory, because every case writes to it.
    let progress = File::from(memfd_create("progress", MemfdFlags::CLOEXEC)?);
    let mut child = Command::new(std::env::current_exe()?)
        .args([
            "fuzz",
            "--inside",
            target.name,
            "--seed",
            &seed.to_string(),
            "--mutations",
            &mutations.to_string(),
        ])
        // A backtrace needs more memory than is left. Replay the case to get one.
        .env("RUST_BACKTRACE", "0")
        .stdin(Stdio::null())
        .stdout(progress.try_clone()?)
        .stderr(Stdio::piped())
        .spawn()?;
    let ended = watch(&mut child, &progress)?;
    let reached = Progress::read(&progress)?;
    let Some((ending, what)) = ended.or_else(|| nothing_accepted(reached)) else {
        return Ok(Outcome::Passed(reached));
    };
    let input = cases.input(reached.case);
    let kept = keep(target.name, seed, reached.case, &input)?;
    Ok(Outcome::Found(Finding { target: target.name, seed, case: reached.case, ending, what, input, kept }))
}

/// Waits for the process. Returns how it ended, or `None` if it succeeded.
fn watch(child: &mut Child, progress: &File) -> io::Result<Option<(Ending, String)>> {
    let output = child.stderr.take().map(listen).expect("standard error was piped");
    let (mut seen, mut looks) = (Progress::default(), 0);
    loop {
        match output.recv_timeout(LOOK_EVERY) {
            Ok(output) => {
                let status = child.wait()?;
                return Ok(ending(status).map(|ending| (ending, format!("{status}\n{}", output.trim_end()))));
            }
            Err(mpsc::RecvTimeoutError::Disconnected) => {
                unreachable!("the listener speaks before it ends")
            }
            Err(mpsc::RecvTimeoutError::Timeout) => {}
        }
        let now = Progress::read(progress)?;
        looks = if now == seen { looks + 1 } else { 0 };
        seen = now;
        if looks == STALLED_CHECKS_MAX {
            child.kill()?;
            child.wait()?;
            let what = format!("still running after {} s", (LOOK_EVERY * STALLED_CHECKS_MAX).as_secs());
            return Ok(Some((Ending::Hung, what)));
        }
    }
}

fn ending(status: ExitStatus) -> Option<Ending> {
    /// The exit code of a program that panics.
    const PANICKED: i32 = 101;
    match status.code() {
        Some(0) => None,
        Some(PANICKED) => Some(Ending::Panicked),
        Some(_) => Some(Ending::Failed),
        None => Some(Ending::Killed),
    }
}

/// Collects the process's standard error until it exits.
fn listen(mut stderr: ChildStderr) -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut output = Vec::new();
        let failed = stderr.read_to_end(&mut output).err();
        let read_error = failed.map(|error| format!(" (and more that could not be read: {error})"));
        // The receiver is gone if the process was killed.
        let _ = sender.send(String::from_utf8_lossy(&output).into_owned() + &read_error.unwrap_or_default());
    });
    receiver
}

/// Reports a failure if the parser rejected every input, including the corpus, since it was then not really tested.
fn nothing_accepted(reached: Progress) -> Option<(Ending, String)> {
    let what = "no input was accepted: renew the corpus with cargo fuzzing --renew-corpus";
    (reached.accepted == 0).then(|| (Ending::Failed, what.to_owned()))
}

/// Saves the input next to the executable.
fn keep(target: &str, seed: u64, case: u64, input: &[u8]) -> io::Result<PathBuf> {
    let program = std::env::current_exe()?;
    let build = program.parent().and_then(Path::parent).ok_or(io::ErrorKind::NotFound)?;
    let folder = build.join("fuzz-findings");
    fs::create_dir_all(&folder)?;
    let path = folder.join(format!("{target}-seed-{seed}-case-{case}"));
    fs::write(&path, input)?;
    Ok(path)
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { target, seed, case, what, input, kept, .. } = self;
        writeln!(out, "{target}: seed {seed}, case {case}: {what}")?;
        write!(out, "input of {} bytes in {}", input.len(), kept.display())?;
        if input.len() <= PRINTED_BYTES_MAX {
            out.write_str(": ")?;
            input.iter().try_for_each(|byte| write!(out, "{byte:02x}"))?;
        }
        writeln!(
            out,
            "\nlimits: {} s, {} MiB",
            (LOOK_EVERY * STALLED_CHECKS_MAX).as_secs(),
            MEMORY_BYTES_MAX >> 20
        )?;
        write!(out, "to replay it: cargo fuzzing {target} --seed {seed} --case {case}")
    }
}
