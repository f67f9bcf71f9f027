//! File operations and external tools, with errors that name the file or command, and results that do not depend on the umask or clock.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Runs `command` and returns its standard output. Its standard error is passed through.
pub(super) fn output(command: &mut Command) -> io::Result<String> {
    let output = command.env("LC_ALL", "C").stderr(Stdio::inherit()).output().map_err(|error| {
        let program = command.get_program().display();
        io::Error::other(format!(
            "{program} did not start: {error}; docs/install.md lists the required tools"
        ))
    })?;
    if !output.status.success() {
        return Err(io::Error::other(format!("{command:?}: {}", output.status)));
    }
    String::from_utf8(output.stdout).map_err(io::Error::other)
}

/// Runs `command` for its effect.
pub(super) fn run(command: &mut Command) -> io::Result<()> {
    output(command).map(drop)
}

fn naming(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Reads a text file. Invalid UTF-8, which some license files contain, is replaced.
pub(super) fn read(path: &Path) -> io::Result<String> {
    fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).map_err(naming(path))
}

/// Writes a file that is not executable, and creates its folder.
pub(super) fn write(path: &Path, contents: impl AsRef<[u8]>) -> io::Result<()> {
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(path, contents))
        .map_err(naming(path))
}

/// Copies a file or a folder to the path `to`, and creates the folders above it.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    to.parent().map_or(Ok(()), fs::create_dir_all).map_err(naming(to))?;
    run(Command::new("cp").args(["--recursive", "--no-target-directory"]).arg(from).arg(to))
}

/// Replaces `folder` with an empty one.
pub(super) fn recreate(folder: &Path) -> io::Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).map_err(naming(folder))?;
    }
    fs::create_dir_all(folder).map_err(naming(folder))
}

/// Lists a folder, sorted by name.
pub(super) fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let listed = fs::read_dir(folder).map_err(naming(folder))?;
    let mut paths = listed.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// Lists the files below a folder, sorted by path.
pub(super) fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let below = |path: PathBuf| if path.is_dir() { files(&path) } else { Ok(vec![path]) };
    Ok(entries(folder)?.into_iter().map(below).collect::<io::Result<Vec<_>>>()?.concat())
}

/// Sets a file's permissions.
pub(super) fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode)).map_err(naming(path))
}

/// Gives everything in `tree` the mode 755 or 644, and the time `epoch`.
pub(super) fn normalize(tree: &Path, epoch: u64) -> io::Result<()> {
    run(Command::new("chmod").args(["--recursive", "u=rwX,go=rX,a-st"]).arg(tree))?;
    run(Command::new("find").arg(tree).args(["-exec", "touch", &format!("--date=@{epoch}"), "{}", "+"]))
}

/// Returns a `tar` command that writes members of `folder` to `file`, owned by `owner` and group 0. The caller adds operation and members.
pub(super) fn tar(file: &Path, folder: &Path, owner: u32) -> Command {
    let mut tar = Command::new("tar");
    tar.args(["--format=ustar", "--sort=name", "--numeric-owner", "--group=0", &format!("--owner={owner}")]);
    tar.arg("--file").arg(file).arg("--directory").arg(folder);
    tar
}

/// Returns a `gzip` command that stores neither name nor time.
pub(super) fn gzip() -> Command {
    let mut gzip = Command::new("gzip");
    gzip.args(["--best", "--no-name"]);
    gzip
}
