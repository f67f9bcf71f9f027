//! `cargo packages`: builds the files of a release from the inputs in `packaging/`.
//!
//! Each format is staged as a directory tree below `target/packaging/`, and packed by the format's usual tool. The same commit, compiler and
//! Debian packages give the same bytes.

mod archive;
mod binary;
mod debian;
mod dockerfile;
mod image;
mod licenses;
mod tools;

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs};

use self::binary::{Architecture, Payload};
use self::tools::{output, recreate, write};
use crate::workspace::Workspace;

const USAGE: &str = "\
Usage: cargo packages [--arch amd64|arm64]... [--binary FILE]...

Replaces target/packages/ with an archive, a Debian package and an OCI image for each architecture, and their checksums.

  --arch NAME    build for this architecture; the default is the host's
  --binary FILE  pack this statically linked binary instead of building one
  --help         this text";

/// The version of the workspace, which this crate shares with the broker.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Where a binary comes from.
#[derive(Debug, PartialEq, Eq)]
enum Source {
    Build(Architecture),
    File(PathBuf),
}

/// What all formats share.
#[derive(Debug)]
struct Release {
    /// The root of the repository.
    root: PathBuf,
    /// Cargo's target folder.
    target: PathBuf,
    /// The folder for staged trees.
    staging: PathBuf,
    /// The folder for finished files.
    out: PathBuf,
    /// The time of every file, in seconds since 1970.
    epoch: u64,
}

/// Runs the command with the arguments after `packages`.
pub(crate) fn main(words: impl Iterator<Item = String>) -> ExitCode {
    let words: Vec<String> = words.collect();
    if words.iter().any(|word| word == "--help" || word == "-h") {
        println!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    match parse(&words).map(|sources| build(&sources)) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(error)) => {
            eprintln!("cargo packages: {error}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("cargo packages: {error}\n\n{USAGE}");
            ExitCode::from(2)
        }
    }
}

fn parse(words: &[String]) -> Result<Vec<Source>, String> {
    if words.is_empty() {
        let host = Architecture::find(env::consts::ARCH).ok_or("this host needs --arch")?;
        return Ok(vec![Source::Build(host)]);
    }
    let source = |pair: &[String]| match (pair[0].as_str(), pair.get(1)) {
        ("--arch", Some(name)) => {
            Architecture::find(name).map(Source::Build).ok_or(format!("unknown architecture {name}"))
        }
        ("--binary", Some(file)) => Ok(Source::File(file.into())),
        (flag @ ("--arch" | "--binary"), None) => Err(format!("{flag} needs a value")),
        (word, _) => Err(format!("unknown argument {word}")),
    };
    words.chunks(2).map(source).collect()
}

fn build(sources: &[Source]) -> io::Result<()> {
    let Workspace { root, target, .. } =
        Workspace::locate().map_err(|error| io::Error::other(error.to_string()))?;
    let (staging, out) = (target.join("packaging"), target.join("packages"));
    let release = Release { epoch: source_date_epoch(&root)?, root, target, staging, out };
    recreate(&release.staging)?;
    recreate(&release.out)?;
    let mut payloads: Vec<Payload> = Vec::new();
    for source in sources {
        let (architecture, file) = match source {
            Source::Build(architecture) => (*architecture, binary::build(&release, *architecture)?),
            Source::File(file) => (binary::architecture_of(file)?, file.clone()),
        };
        if payloads.iter().any(|payload| payload.architecture == architecture) {
            return Err(io::Error::other(format!("{} is given twice", architecture.name)));
        }
        let payload = Payload::stage(&release, architecture, &file)?;
        archive::pack(&release, &payload)?;
        debian::pack(&release, &payload)?;
        payloads.push(payload);
    }
    image::pack(&release, &payloads)?;

    let files = tools::entries(&release.out)?;
    let names = files.iter().filter_map(|file| file.file_name());
    let sums = output(Command::new("sha256sum").args(names).current_dir(&release.out))?;
    write(&release.out.join("SHA256SUMS"), sums)?;
    for file in tools::entries(&release.out)? {
        println!("{:>8} KiB  {}", fs::metadata(&file)?.len().div_ceil(1024), file.display());
    }
    Ok(())
}

/// Returns `SOURCE_DATE_EPOCH`, or else the time of the commit.
fn source_date_epoch(root: &Path) -> io::Result<u64> {
    let text = env::var("SOURCE_DATE_EPOCH").or_else(|_| {
        output(Command::new("git").args(["show", "--no-patch", "--format=%ct", "HEAD"]).current_dir(root))
            .map_err(|error| io::Error::other(format!("{error}; outside a git clone, set SOURCE_DATE_EPOCH")))
    })?;
    text.trim().parse().map_err(|_| io::Error::other(format!("SOURCE_DATE_EPOCH is not a number: {text}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Vec<Source>, String> {
        parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn builds_and_files_can_be_combined() {
        let arm = Architecture::find("aarch64").unwrap();
        assert_eq!(parsed("--arch arm64 --binary b"), Ok(vec![Source::Build(arm), Source::File("b".into())]));
        assert_eq!(parsed("").unwrap().len(), 1);
    }

    #[test]
    fn a_wrong_argument_is_named() {
        assert_eq!(parsed("--arch riscv64"), Err("unknown architecture riscv64".to_owned()));
        assert_eq!(parsed("--arch amd64 --binary"), Err("--binary needs a value".to_owned()));
        assert_eq!(parsed("amd64"), Err("unknown argument amd64".to_owned()));
    }

    #[test]
    fn the_chart_and_the_compose_files_name_this_version() {
        let files = [
            (include_str!("../../../packaging/helm/ringmain/Chart.yaml"), "appVersion: "),
            (include_str!("../../../packaging/compose/single.yaml"), "ringmain:"),
            (include_str!("../../../packaging/compose/cluster.yaml"), "ringmain:"),
        ];
        for (text, prefix) in files {
            assert!(text.contains(&format!("{prefix}{}", env!("CARGO_PKG_VERSION"))), "{text}");
        }
    }
}
