//! The `.deb`, from the files in `packaging/debian/`.

use std::process::Command;
use std::{fs, io};

use super::binary::Payload;
use super::tools::{copy, files, gzip, normalize, output, read, run, set_mode, write};
use super::{Release, VERSION};

/// Each input, and its path in the package. `@NAME@` in an input stands for a value of this build.
const FILES: &[(&str, &str)] = &[
    ("ringmain.toml", "etc/ringmain/ringmain.toml"),
    ("ringmain.service", "usr/lib/systemd/system/ringmain.service"),
    ("ringmain@.service", "usr/lib/systemd/system/ringmain@.service"),
    ("copyright", "usr/share/doc/ringmain/copyright"),
    ("changelog", "usr/share/doc/ringmain/changelog"),
    ("lintian-overrides", "usr/share/lintian/overrides/ringmain"),
    ("control", "DEBIAN/control"),
    ("conffiles", "DEBIAN/conffiles"),
];

const SCRIPTS: &[&str] = &["postinst", "prerm", "postrm"];

/// Writes the package.
pub(super) fn pack(release: &Release, payload: &Payload) -> io::Result<()> {
    let (inputs, tree) = (release.root.join("packaging/debian"), payload.staging.join("debian"));
    let (share, documents) = (tree.join("usr/share"), tree.join("usr/share/doc/ringmain"));
    copy(&payload.prefix, &tree.join("usr"))?;
    fs::rename(share.join("zsh/site-functions"), share.join("zsh/vendor-completions"))?;
    copy(&release.root.join("README.md"), &documents.join("README.md"))?;
    copy(&release.root.join("CHANGELOG.md"), &documents.join("NEWS"))?;
    run(gzip().arg("--recursive").arg(share.join("man")).arg(documents.join("NEWS")))?;

    let kibibytes = |file: &_| Ok(fs::metadata(file)?.len().div_ceil(1024));
    let size: u64 = files(&tree)?.iter().map(kibibytes).sum::<io::Result<_>>()?;
    let date =
        output(Command::new("date").args(["--utc", "--rfc-email", &format!("--date=@{}", release.epoch)]))?;
    let values = [
        // In Debian, a pre-release sorts before its release only with a tilde.
        ("@VERSION@", VERSION.replace('-', "~")),
        ("@ARCHITECTURE@", payload.architecture.name.to_owned()),
        ("@GLIBC@", payload.glibc.clone()),
        ("@SIZE@", size.to_string()),
        ("@DATE@", date.trim().to_owned()),
    ];
    for (input, path) in FILES {
        let text =
            values.iter().fold(read(&inputs.join(input))?, |text, (name, value)| text.replace(name, value));
        write(&tree.join(path), text)?;
    }
    run(gzip().arg(documents.join("changelog")))?;
    let installed = files(&tree.join("usr"))?;
    let relative = installed.iter().filter_map(|file| file.strip_prefix(&tree).ok());
    write(&tree.join("DEBIAN/md5sums"), output(Command::new("md5sum").args(relative).current_dir(&tree))?)?;
    for script in SCRIPTS {
        let path = tree.join("DEBIAN").join(script);
        copy(&inputs.join(script), &path)?;
        set_mode(&path, 0o755)?;
    }
    normalize(&tree, release.epoch)?;
    // Debian 11 cannot unpack zstd, which Ubuntu's dpkg-deb would choose.
    run(Command::new("dpkg-deb")
        .args(["--root-owner-group", "-Zxz", "--build"])
        .arg(&tree)
        .arg(release.out.join(format!("ringmain_{VERSION}_{}.deb", payload.architecture.name)))
        .env("SOURCE_DATE_EPOCH", release.epoch.to_string()))
}
