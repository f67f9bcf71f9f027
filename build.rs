//! Passes the commit that the program is built from, if known, to `ringmain --version`.

use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;

fn main() {
    let version = env::var("CARGO_PKG_VERSION").unwrap_or_default();
    println!("cargo::rerun-if-changed=build.rs");
    // Only for release builds: developers would otherwise recompile the broker after every commit.
    let is_for_users = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let commit = if is_for_users { commit() } else { None };
    let version = commit.map_or(version.clone(), |commit| format!("{version} ({commit})"));
    println!("cargo::rustc-env=RINGMAIN_VERSION={version}");
}

/// Returns the commit's short hash and date, or `None` if the sources are not the root of a git clone, as in a package.
fn commit() -> Option<String> {
    let root = env::var("CARGO_MANIFEST_DIR").ok()?;
    let top = git(&["rev-parse", "--show-toplevel"])?;
    if fs::canonicalize(top).ok()? != fs::canonicalize(root).ok()? {
        return None;
    }
    // Git records every commit and branch switch in this reflog, unless that is disabled.
    let reflog = git(&["rev-parse", "--git-path", "logs/HEAD"])?;
    if Path::new(&reflog).exists() {
        println!("cargo::rerun-if-changed={reflog}");
    }
    git(&["show", "--no-patch", "--date=short", "--format=%h %cd", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    (output.status.success() && !text.trim().is_empty()).then(|| text.trim().to_owned())
}
