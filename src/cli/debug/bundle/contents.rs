//! The files of a bundle, the items missing from it, and the manifest that lists both.

use std::fmt::Write;

use ringmain_base::units::format_size;
use ringmain_commands::failure::Failure;
use ringmain_commands::output::Table;
use serde::Serialize;

/// The privacy notice for users who share a bundle.
const PRIVACY_NOTICE: &str = "\
Not in it: records, their keys and headers, passwords, keys of certificates, logs.
In it: names of topics, groups, transactions, users and clients, addresses, paths.
";

/// What has been gathered so far.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) files: Vec<Entry>,
    pub(super) missing: Vec<Missing>,
}

/// A file in a bundle. Programs parse it, so fields may only be added.
#[derive(Debug, Serialize)]
pub(super) struct Entry {
    pub(super) name: String,
    bytes: usize,
    holds: &'static str,
    #[serde(skip)]
    pub(super) text: String,
}

/// An item that could not be collected. Fields may only be added.
#[derive(Debug, Serialize)]
pub(super) struct Missing {
    pub(super) what: String,
    pub(super) why: String,
}

impl Contents {
    /// Adds a JSON file, or records why it is missing.
    pub(super) fn add(&mut self, name: &str, holds: &'static str, document: Result<impl Serialize, Failure>) {
        match document {
            Ok(document) => {
                let text = serde_json::to_string_pretty(&document).expect("documents have text for keys");
                self.add_text(name, holds, text + "\n");
            }
            Err(failure) => self.lack(name, &failure.text()),
        }
    }

    pub(super) fn add_text(&mut self, name: &str, holds: &'static str, text: String) {
        self.files.push(Entry { name: name.to_owned(), bytes: text.len(), holds, text });
    }

    pub(super) fn lack(&mut self, what: &str, why: &str) {
        self.missing.push(Missing { what: what.to_owned(), why: why.to_owned() });
    }

    /// Appends contents that were collected separately.
    pub(super) fn append(&mut self, mut other: Self) {
        self.files.append(&mut other.files);
        self.missing.append(&mut other.missing);
    }

    /// Renders the manifest as text.
    pub(super) fn render(&self) -> String {
        let mut table = Table::new(&["FILE", ">SIZE", "HOLDS"]);
        for Entry { name, bytes, holds, .. } in &self.files {
            table.row(vec![name.clone(), format_size(*bytes as u64), (*holds).to_owned()]);
        }
        let mut text = table.render();
        if !self.missing.is_empty() {
            text.push_str("\nMissing:\n");
        }
        for Missing { what, why } in &self.missing {
            // These may contain names chosen by clients, so replace control characters.
            let line = format!("{what}: {why}").replace(char::is_control, "\u{fffd}");
            writeln!(text, "  {line}").expect("a string takes everything");
        }
        format!("{text}\n{PRIVACY_NOTICE}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_names_what_is_there_and_why_the_rest_is_not() {
        let mut contents = Contents::default();
        contents.add("a.json", "a number", Ok(7));
        assert_eq!(
            contents.render(),
            format!("FILE    SIZE  HOLDS\na.json   2 B  a number\n\n{PRIVACY_NOTICE}")
        );
        let refused = Failure::failed("not_permitted", "not for \u{1b}ann").hint("ask bob");
        contents.add("b.json", "another", Err::<u8, _>(refused));
        assert!(contents.render().contains("\nMissing:\n  b.json: not for \u{fffd}ann; ask bob\n"));
        assert_eq!(contents.files.len(), 1);
    }
}
