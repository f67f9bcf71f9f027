//! Chooses where runs keep their data: next to the build, on a real disk, never in memory.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use ringmain_server::serve::LoopbackPorts;

use super::error::CrashError;

/// Creates the directory `name` in `target/`, or uses `chosen`, which must be absent or empty.
pub(crate) fn make_directory(chosen: Option<&Path>, name: &str) -> Result<PathBuf, CrashError> {
    let path = match chosen {
        Some(path) => path.to_owned(),
        None => beside_the_build().map_err(CrashError::io("looking for the target directory"))?.join(name),
    };
    let is_empty = fs::create_dir_all(&path)
        .and_then(|()| fs::read_dir(&path))
        .map(|mut entries| entries.next().is_none());
    match is_empty {
        Ok(true) => Ok(path),
        Ok(false) => Err(CrashError::DirectoryInUse { path }),
        Err(error) => Err(CrashError::Directory { path, error }),
    }
}

/// Returns the `target/` directory that this program was built into.
fn beside_the_build() -> io::Result<PathBuf> {
    let program = std::env::current_exe()?;
    let target = program.parent().and_then(Path::parent);
    Ok(target.ok_or(io::ErrorKind::NotFound)?.join("crash-data"))
}

/// Returns a free loopback address for a broker that will be down repeatedly.
///
/// The port is below the kernel's ephemeral range. Otherwise a client that keeps dialling the port while nothing listens could be assigned
/// that same port and connect to itself.
pub(crate) fn free_address() -> Result<SocketAddr, CrashError> {
    let looking = CrashError::io("looking for a free port");
    let ports = LoopbackPorts::reserve(1).map_err(looking)?;
    let address = ports.addresses().next().expect("one was reserved");
    // Reserved until this process ends.
    std::mem::forget(ports);
    Ok(address)
}
