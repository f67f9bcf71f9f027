//! Runs a program as an ordinary user, with low limits or without io_uring, and tests that the broker and demo still work.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use ringmain_tests::container::{IO_URING_CALLS, refuse_calls};
use ringmain_tests::process::Broker;
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, getuid, setrlimit};

use super::error::CommandsError;
use super::shell;
use super::workspace::Workspace;

/// The name under which the binary runs another program [`confined`](run_program).
pub const NAME: &str = "confined";
/// The exit code that a shell uses when it cannot run a program.
const EXIT_CANNOT_RUN: u8 = 126;
/// ID of the unprivileged `nobody` user and group.
const NOBODY: u32 = 65_534;
/// Other system calls that can be blocked, with their x86-64 numbers.
const SYSTEM_CALLS: &[(&str, i64)] =
    &[("setpriority", 141), ("sched_setscheduler", 144), ("sched_setaffinity", 203), ("sched_setattr", 314)];

/// The restrictions that the broker and demo must tolerate: low limits, and a container filter that blocks optional system calls.
pub const LIMITS: &[&str] = &[
    "--files 1024 --locked-kib 8192",
    "--files 1024 --locked-kib 0",
    "--files 64 --locked-kib 8192",
    "--refuse setpriority,sched_setscheduler,sched_setaffinity,sched_setattr",
];

/// The restrictions imposed on a program.
#[derive(Clone, Debug, Default)]
pub struct Confinement {
    /// Maximum number of open files.
    pub files: Option<u64>,
    /// Maximum locked memory, in KiB as for `ulimit -l`.
    pub locked_kib: Option<u64>,
    /// Error number that io_uring calls fail with, as under a container's seccomp profile.
    pub io_uring_error: Option<u32>,
    /// Numbers of the system calls to block.
    pub refuse: Vec<i64>,
    /// Switch to an ordinary user if running as root.
    pub ordinary: bool,
}

/// Executes `words[0]`, looked up in `PATH`, with the remaining words as arguments. Returns only on failure.
pub fn run_program(confinement: &Confinement, words: &[OsString]) -> ExitCode {
    let error = match confine(confinement) {
        Ok(()) => {
            let mut command = Command::new(words.first().map_or_else(OsString::new, Clone::clone));
            command.args(words.iter().skip(1));
            if confinement.ordinary && getuid().is_root() {
                command.uid(NOBODY).gid(NOBODY);
            }
            command.exec()
        }
        Err(error) => error,
    };
    eprintln!("{NAME}: {error}");
    ExitCode::from(EXIT_CANNOT_RUN)
}

fn confine(confinement: &Confinement) -> io::Result<()> {
    let Confinement { files, locked_kib, io_uring_error, refuse, .. } = confinement;
    lower(Resource::Nofile, *files)?;
    lower(Resource::Memlock, locked_kib.map(|kib| kib * 1024))?;
    if !refuse.is_empty() {
        refuse_calls(refuse, Errno::PERM.raw_os_error().cast_unsigned())?;
    }
    match io_uring_error {
        Some(errno) => refuse_calls(&IO_URING_CALLS, *errno),
        None => Ok(()),
    }
}

/// Returns the number of a system call.
///
/// # Errors
/// Fails if the call is not one that these tests block.
pub fn system_call(name: &str) -> Result<i64, String> {
    let found = SYSTEM_CALLS.iter().find(|(known, _)| *known == name);
    found.map(|(_, number)| *number).ok_or_else(|| format!("one of {SYSTEM_CALLS:?}"))
}

/// Sets the soft and hard limits. A non-root user cannot raise the hard limit, but is then already confined.
fn lower(resource: Resource, limit: Option<u64>) -> io::Result<()> {
    let Some(limit) = limit else { return Ok(()) };
    let limit = Some(getrlimit(resource).maximum.map_or(limit, |maximum| maximum.min(limit)));
    Ok(setrlimit(resource, Rlimit { current: limit, maximum: limit })?)
}

/// Runs the broker and demo as an ordinary user with the given flags of [`NAME`], in another user's home directory that can be entered but
/// not listed. Returns their unsolicited output. Segments must be indexed regardless of the limits.
///
/// # Errors
/// Fails if either does not work or the trial cannot be run.
pub fn run(limits: &str, partitions: u32) -> Result<Vec<String>, CommandsError> {
    let workspace = Workspace::make()?;
    if getuid().is_root() {
        let home = workspace.work().join("home");
        let data = home.join("data");
        fs::create_dir_all(&data)
            .and_then(|()| fs::set_permissions(home, fs::Permissions::from_mode(0o711)))
            .and_then(|()| {
                [data, workspace.work()].iter().try_for_each(|path| chown(path, Some(NOBODY), Some(NOBODY)))
            })
            .map_err(CommandsError::io("giving away a directory"))?;
    }
    let log = workspace.log();
    let confined = format!("{NAME} --ordinary {limits} ringmain");
    let start = || {
        let serve = format!("exec {confined} serve --data-dir home/data --native 127.0.0.1:0 --memory 32MiB");
        let path =
            format!("{}:{}", workspace.programs().display(), std::env::var("PATH").unwrap_or_default());
        Broker::start(
            Command::new("bash").args(["-c", &serve]).env("PATH", path).current_dir(workspace.work()),
            &log,
        )
    };
    let records = u64::from(partitions) * 10;
    let broker = start()?;
    let address = broker.address().to_string();
    let command = |address: String, line: String| {
        shell::run(&workspace, &[("RINGMAIN_BROKER", address)], &line, Vec::new())?.quietly(&line)
    };
    command(address.clone(), format!("{confined} topic create many --partitions {partitions}"))?;
    command(
        address.clone(),
        format!("{confined} topic create long --partitions 1 --config segment.bytes=1048576"),
    )?;
    command(address.clone(), format!("seq -f %0100.f 400000 | {confined} topic produce long"))?;
    command(
        String::new(),
        "until compgen -G 'home/data/partitions/*/*.index' >indexed; do sleep 0.1; done".to_owned(),
    )?;
    command(address, format!("seq {records} | sed 's/.*/&:&/' | {confined} topic produce many -K :"))?;
    broker.stop()?;
    let broker = start()?;
    let count = format!("{confined} topic consume many -e | sort -nu | wc -l");
    let counted = command(broker.address().to_string(), count)?;
    if String::from_utf8_lossy(&counted).trim() != records.to_string() {
        let counted = String::from_utf8_lossy(&counted);
        return Err(CommandsError::broken(format!("of {records} records there are {counted}")));
    }
    broker.stop()?;
    command(String::new(), format!("env -u RINGMAIN_BROKER {confined} demo --for 3"))?;
    let said = fs::read_to_string(&log).map_err(CommandsError::io("reading the broker's log"))?;
    Ok(said
        .lines()
        .filter(|line| line.contains(" WARN ") || line.contains("ERROR "))
        .map(str::to_owned)
        .collect())
}
