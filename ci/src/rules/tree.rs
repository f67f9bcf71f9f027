//! The files that rules check, loaded into memory.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

/// Folders that contain no project sources, unless they are modules.
const FOLDERS_IGNORED: &[&str] = &["target", "ringmain-data"];

/// All workspace files that a rule may need, by path from the root.
#[derive(Debug, Default)]
pub(super) struct Tree {
    files: BTreeMap<String, String>,
}

impl Tree {
    /// Reads the Rust, TOML and Markdown files under `root`, and the CI entry script.
    pub(super) fn read(root: &Path) -> io::Result<Self> {
        let mut files = BTreeMap::new();
        read_folder(root, "", &mut files)?;
        if let Ok(text) = fs::read_to_string(root.join(".ci/run")) {
            files.insert(".ci/run".to_owned(), text);
        }
        Ok(Self { files })
    }

    /// A small tree for tests.
    #[cfg(test)]
    pub(super) fn of(files: &[(&str, &str)]) -> Self {
        Self { files: files.iter().map(|&(path, text)| (path.to_owned(), text.to_owned())).collect() }
    }

    /// The text of a file; empty if there is none.
    pub(super) fn text(&self, path: &str) -> &str {
        self.files.get(path).map_or("", String::as_str)
    }

    /// Whether there is such a file.
    pub(super) fn has(&self, path: &str) -> bool {
        self.files.contains_key(path)
    }

    /// Returns the path and text of all files whose name ends with `end`.
    pub(super) fn ending(&self, end: &str) -> impl Iterator<Item = (&str, &str)> {
        let files = self.files.iter().filter(move |(path, _)| path.ends_with(end));
        files.map(|(path, text)| (path.as_str(), text.as_str()))
    }
}

/// Returns the lines that are compiled into the product, without comments. Tests are in `tests.rs`, in `tests/` folders, or after
/// `mod tests {`.
pub(super) fn product<'text>(path: &str, text: &'text str) -> impl Iterator<Item = (usize, &'text str)> {
    let is_test = path.split('/').any(|part| {
        part == "tests" || part.ends_with("tests.rs") || ["model.rs", "testing.rs"].contains(&part)
    });
    let lines = text.lines().take_while(move |line| !is_test && !line.starts_with("mod tests {"));
    lines.enumerate().map(|(index, line)| (index + 1, line.split("//").next().unwrap_or_default()))
}

fn read_folder(folder: &Path, prefix: &str, files: &mut BTreeMap<String, String>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        let path = format!("{prefix}{name}");
        let kind = entry.file_type()?;
        let is_ignored = FOLDERS_IGNORED.contains(&name.as_str()) && !entry.path().join("mod.rs").exists();
        if kind.is_dir() && !name.starts_with('.') && !is_ignored {
            read_folder(&entry.path(), &format!("{path}/"), files)?;
        } else if kind.is_file() && [".rs", ".toml", ".md"].iter().any(|ending| name.ends_with(ending)) {
            files.insert(path, fs::read_to_string(entry.path())?);
        }
    }
    Ok(())
}
