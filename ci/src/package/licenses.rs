//! Collects the licenses of everything that is linked into the binary: crates with their C code, Rust's standard library and glibc.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::{fs, io};

use serde_json::Value;

use super::Release;
use super::binary::Architecture;
use super::tools::{copy, files, output, read, write};

/// Words in the names of license files, in upper case.
const LICENSE_NAMES: &[&str] = &["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];

/// Writes the licenses to `folder`, and returns the Debian source package of the linked glibc.
pub(super) fn write_all(release: &Release, architecture: Architecture, folder: &Path) -> io::Result<String> {
    write(&folder.join("crates.txt"), crates(release, architecture)?)?;
    copy(&release.root.join("LICENSE"), &folder.join("ringmain.txt"))?;
    let sysroot = output(Command::new("rustc").args(["--print", "sysroot"]).current_dir(&release.root))?;
    copy(
        &Path::new(sysroot.trim()).join("share/doc/rust/COPYRIGHT-library.html"),
        &folder.join("rust.html"),
    )?;

    let (package, source) = glibc(architecture)?;
    let notice = read(&release.root.join("packaging/glibc-notice.txt"))?.replace("@GLIBC@", &source);
    let copyright = read(Path::new(&format!("/usr/share/doc/{package}/copyright")))?;
    let license = read(Path::new("/usr/share/common-licenses/LGPL-2.1"))?;
    write(&folder.join("glibc.txt"), [notice, copyright, license].join("\n\n"))?;
    Ok(source)
}

/// Returns the Debian package whose `libc.a` the linker uses, and its source package as `glibc (= VERSION)`.
fn glibc(architecture: Architecture) -> io::Result<(String, String)> {
    // As in packaging/cargo-static.
    let preferred = format!("-B/usr/lib/{}-linux-gnu/", architecture.machine);
    let library = output(architecture.tool("gcc").args([&preferred, "-print-file-name=libc.a"]))?;
    let library = fs::canonicalize(library.trim())?;
    let owner = output(Command::new("dpkg-query").arg("--search").arg(&library))?;
    let owner = owner.split(": ").next().unwrap_or_default();
    // The library of a cross compiler is repackaged, and names its origin in Built-Using.
    let format = "--showformat=${source:Package} (= ${source:Version}), ${Built-Using}";
    let sources = output(Command::new("dpkg-query").args(["--show", format, owner]))?;
    let source = sources.split(", ").find(|source| source.starts_with("glibc ("));
    let source =
        source.ok_or_else(|| io::Error::other(format!("{owner} is not built from glibc: {sources}")))?;
    Ok((owner.split(':').next().unwrap_or_default().to_owned(), source.to_owned()))
}

/// Returns the license files of all third-party crates that are linked.
fn crates(release: &Release, architecture: Architecture) -> io::Result<String> {
    let cargo = |words: &str| {
        output(
            Command::new("cargo")
                .args(words.split(' '))
                .arg(architecture.triple())
                .current_dir(&release.root),
        )
    };
    // Unlike `cargo metadata`, this resolves features for the one package.
    let tree = cargo("tree --locked --package ringmain --edges normal,no-proc-macro --prefix none --target")?;
    let linked: BTreeSet<Vec<&str>> = tree.lines().map(|line| line.split(' ').take(2).collect()).collect();
    let metadata: Value =
        serde_json::from_str(&cargo("metadata --locked --format-version 1 --filter-platform")?)?;
    let mut text = "Ringmain contains the following crates, unmodified.\n".to_owned();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let field = |name: &str| package[name].as_str().unwrap_or_default();
        let version = format!("v{}", field("version"));
        if !package["source"].is_null() && linked.contains(&vec![field("name"), &version]) {
            text += &section(package, &release.root.join("packaging/licenses"))?;
        }
    }
    Ok(text)
}

/// Returns a crate's license files, at any depth, so that those of bundled C code are included. `supplied` has the files that crates omit.
fn section(package: &Value, supplied: &Path) -> io::Result<String> {
    let [name, version, license, manifest] = ["name", "version", "license", "manifest_path"]
        .map(|field| package[field].as_str().unwrap_or_default());
    let folder = Path::new(manifest).with_file_name("");
    let mut texts = String::new();
    for file in files(&folder)? {
        let file_name = file.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
        if LICENSE_NAMES.iter().any(|word| file_name.contains(word)) && !file_name.ends_with(".RS") {
            let path = file.strip_prefix(&folder).map_err(io::Error::other)?.display();
            texts += &format!("\n--- {path}\n\n{}\n", read(&file)?.trim_end());
        }
    }
    if texts.is_empty() {
        let file = supplied.join(format!("{name}.txt"));
        texts = if file.exists() {
            format!("\n{}", read(&file)?)
        } else if license.split([' ', '/']).any(|word| word == "Apache-2.0") && !license.contains("AND") {
            "\nThe crate has no license file. It is used under Apache-2.0, whose text is in ringmain.txt.\n"
                .to_owned()
        } else {
            return Err(io::Error::other(format!("{name} has no license file: add {}", file.display())));
        };
    }
    let source = format!("https://crates.io/crates/{name}/{version}");
    Ok(format!("\n{}\n{name} {version}\nLicense: {license}\nSource: {source}\n{texts}", "=".repeat(80)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_crate_needs_a_license_text_and_nested_ones_are_found() {
        let folder = std::env::temp_dir().join(format!("ringmain-ci-{}-licenses", std::process::id()));
        let manifest = folder.join("Cargo.toml");
        let package =
            json!({"name": "a-sys", "version": "1.0.0", "license": "MIT", "manifest_path": manifest});
        write(&folder.join("src/license.rs"), "").unwrap();
        let without = section(&package, &folder);
        write(&folder.join("vendor/COPYING"), "terms of the C code").unwrap();
        let with = section(&package, &folder);
        fs::remove_dir_all(folder).unwrap();
        assert!(without.unwrap_err().to_string().starts_with("a-sys has no license file"));
        assert!(with.unwrap().ends_with("--- vendor/COPYING\n\nterms of the C code\n"));
    }
}
