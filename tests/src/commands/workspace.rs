//! A trial's temporary directory, which is on a real disk and contains the program.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use ringmain_tests::process::PROGRAM;
use tempfile::TempDir;

use super::confined;
use super::error::CommandsError;

/// An empty working directory, with the program next to it.
#[derive(Debug)]
pub(super) struct Workspace {
    root: TempDir,
}

impl Workspace {
    /// Creates the directory next to the build output, which is on a disk, if an ordinary user can reach it; otherwise in the temporary
    /// directory.
    pub(super) fn make() -> Result<Self, CommandsError> {
        let root = make_root().map_err(CommandsError::io("making a directory for a trial"))?;
        let workspace = Self { root };
        workspace.install().map_err(CommandsError::io("putting the program there"))?;
        Ok(workspace)
    }

    /// Returns the working directory for commands.
    pub(super) fn work(&self) -> PathBuf {
        self.root.path().join("work")
    }

    /// Returns the program's directory, for `PATH`.
    pub(super) fn programs(&self) -> PathBuf {
        self.root.path().join("bin")
    }

    /// Returns the path of the broker's log.
    pub(super) fn log(&self) -> PathBuf {
        self.root.path().join("log")
    }

    /// Returns the path of the program.
    pub(super) fn program(&self) -> PathBuf {
        self.programs().join(PROGRAM)
    }

    /// Installs this binary under its other names, linking instead of copying if possible.
    fn install(&self) -> io::Result<()> {
        fs::create_dir(self.work())?;
        fs::create_dir(self.programs())?;
        let this = std::env::current_exe()?;
        for name in [PROGRAM, confined::NAME] {
            let program = self.programs().join(name);
            fs::hard_link(&this, &program).or_else(|_| fs::copy(&this, &program).map(drop))?;
        }
        Ok(())
    }
}

fn make_root() -> io::Result<TempDir> {
    let program = std::env::current_exe()?;
    let target = program.parent().and_then(Path::parent).ok_or(io::ErrorKind::NotFound)?;
    let is_open = |path: &Path| fs::metadata(path).is_ok_and(|about| about.permissions().mode() & 0o001 != 0);
    let parent = if target.ancestors().all(is_open) { target.to_owned() } else { std::env::temp_dir() };
    let anyone = fs::Permissions::from_mode(0o755);
    tempfile::Builder::new().prefix("commands-").permissions(anyone).tempdir_in(parent)
}
