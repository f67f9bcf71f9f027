//! Builds the static binary, and stages it with the files that every format takes from it.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::tools::{output, run, set_mode, write};
use super::{Release, VERSION, licenses};

/// A processor architecture that releases support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Architecture {
    /// Its name in Debian and OCI.
    pub(super) name: &'static str,
    /// Its name in Rust and `uname -m`.
    pub(super) machine: &'static str,
    /// Its name in the output of `readelf`.
    elf: &'static str,
}

const ARCHITECTURES: [Architecture; 2] = [
    Architecture { name: "amd64", machine: "x86_64", elf: "X86-64" },
    Architecture { name: "arm64", machine: "aarch64", elf: "AArch64" },
];

/// Each shell, and its completion file below `share/`.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "bash-completion/completions/ringmain"),
    ("zsh", "zsh/site-functions/_ringmain"),
    ("fish", "fish/vendor_completions.d/ringmain.fish"),
];

impl Architecture {
    /// Looks up either name.
    pub(super) fn find(name: &str) -> Option<Self> {
        ARCHITECTURES.into_iter().find(|known| name == known.name || name == known.machine)
    }

    /// Rust's target triple.
    pub(super) fn triple(self) -> String {
        format!("{}-unknown-linux-gnu", self.machine)
    }

    /// Returns a command for a GNU tool, such as `gcc`, that handles this architecture.
    pub(super) fn tool(self, name: &str) -> Command {
        Command::new(format!("{}-linux-gnu-{name}", self.machine))
    }

    /// Returns a command that runs `program`, under qemu-user if the host cannot.
    fn command(self, program: &Path) -> Command {
        if self.machine == std::env::consts::ARCH {
            return Command::new(program);
        }
        let mut qemu = Command::new(format!("qemu-{}", self.machine));
        qemu.arg(program);
        qemu
    }
}

/// Builds the `dist` profile, and returns the binary's path.
pub(super) fn build(release: &Release, architecture: Architecture) -> io::Result<PathBuf> {
    run(Command::new(release.root.join("packaging/cargo-static"))
        .args([architecture.machine, "build", "--profile", "dist", "--package", "ringmain"])
        .env("CARGO_TARGET_DIR", &release.target))?;
    Ok(release.target.join(architecture.triple()).join("dist/ringmain"))
}

/// Returns the architecture of a binary. Fails unless it is statically linked, because the image has no libraries.
pub(super) fn architecture_of(file: &Path) -> io::Result<Architecture> {
    let headers = output(Command::new("readelf").args(["--file-header", "--program-headers"]).arg(file))?;
    let known = ARCHITECTURES.into_iter().find(|known| headers.contains(known.elf));
    known.filter(|_| !headers.contains("INTERP")).ok_or_else(|| {
        let file = file.display();
        io::Error::other(format!(
            "{file} is not a static amd64 or arm64 binary; build it with packaging/cargo-static"
        ))
    })
}

/// The files for one architecture.
#[derive(Debug)]
pub(super) struct Payload {
    /// The binary's architecture.
    pub(super) architecture: Architecture,
    /// This architecture's folder for staged trees.
    pub(super) staging: PathBuf,
    /// A tree laid out like `/usr/local`: `bin/ringmain`, and man pages, completions and documents in `share/`.
    pub(super) prefix: PathBuf,
    /// The linked glibc, as a Debian source package: `glibc (= VERSION)`.
    pub(super) glibc: String,
}

impl Payload {
    /// Stages `file` without its debug information, which becomes a file of the release. Symbols stay, for backtraces and profilers.
    pub(super) fn stage(release: &Release, architecture: Architecture, file: &Path) -> io::Result<Self> {
        let staging = release.staging.join(architecture.name);
        let prefix = staging.join("prefix");
        let (program, share) = (prefix.join("bin/ringmain"), prefix.join("share"));
        let debug = release.out.join(format!("ringmain-{VERSION}-linux-{}.debug", architecture.name));
        let objcopy = || architecture.tool("objcopy");
        run(objcopy().args(["--only-keep-debug", "--compress-debug-sections"]).arg(file).arg(&debug))?;
        set_mode(&debug, 0o644)?;
        write(&program, "")?;
        run(objcopy().args(["--strip-debug", "--add-gnu-debuglink"]).arg(&debug).arg(file).arg(&program))?;
        set_mode(&program, 0o755)?;

        let ringmain = || architecture.command(&program);
        let version = output(ringmain().arg("--version"))?;
        if version.split_whitespace().nth(1) != Some(VERSION) {
            let (file, version) = (file.display(), version.trim());
            return Err(io::Error::other(format!("{file} is {version}, but the sources are {VERSION}")));
        }
        run(ringmain().args(["generate", "man", "--out"]).arg(share.join("man/man1")))?;
        for (shell, path) in COMPLETIONS {
            write(&share.join(path), output(ringmain().args(["completions", shell]))?)?;
        }
        let glibc = licenses::write_all(release, architecture, &share.join("doc/ringmain/licenses"))?;
        Ok(Self { architecture, staging, prefix, glibc })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dynamically_linked_binary_is_refused() {
        let error = architecture_of(Path::new("/bin/sh")).unwrap_err();
        assert!(error.to_string().starts_with("/bin/sh is not a static"), "{error}");
    }
}
