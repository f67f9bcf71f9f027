//! Reads a configuration file: TOML sections of settings, each a string, a number, a boolean or a list of strings.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use ringmain_commands::failure::{EXIT_FAILED, Failure};
use ringmain_wire::text::decode;
use toml::{Table, Value};

use super::keys::{self, Form, find};

/// The default file, read if it exists and no other is named.
const PATH_DEFAULT: &str = "/etc/ringmain/ringmain.toml";

/// The defaults that `config print` wrote before these settings had `auto`: the setting, its line, and the end of the comment above that.
/// Nobody has chosen them, and as choices they would lower the protection that is stored with the data.
const FORMER_DEFAULTS: [(&str, &str, &str); 2] = [
    (keys::AUTH.name, r#"auth = "off""#, "(off, optional or required)"),
    (keys::TLS.name, r#"tls = "optional""#, "(optional or required)"),
];

/// The settings in a file, as text by name.
#[derive(Debug)]
pub(in crate::cli) struct File {
    path: PathBuf,
    settings: BTreeMap<String, String>,
}

impl File {
    /// Reads the `named` file, or the default file if it exists.
    ///
    /// # Errors
    /// Returns an error if the file is unreadable or invalid.
    pub(in crate::cli) fn find(named: Option<&Path>) -> Result<Option<Self>, Failure> {
        let path = named.unwrap_or(Path::new(PATH_DEFAULT));
        match fs::read(path).and_then(decode) {
            Ok(text) => Self::parse(path, &text).map(Some),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(Failure::from_message(
                EXIT_FAILED,
                "config_invalid",
                &format!("{}: {error}", path.display()),
            )),
            Err(error) if named.is_none() && error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => {
                let message = format!("cannot read the configuration {}: {error}", path.display());
                Err(Failure::failed("config_unreadable", message).hint("check the path and its permissions"))
            }
        }
    }

    /// Parses `text`, the contents of the file at `path`.
    ///
    /// # Errors
    /// Returns an error if the text is not TOML, or has anything but sections of simple settings.
    pub(in crate::cli) fn parse(path: &Path, text: &str) -> Result<Self, Failure> {
        let invalid =
            |message: String| Failure::failed("config_invalid", format!("{}: {message}", path.display()));
        let table: Table = text.parse().map_err(|error: toml::de::Error| {
            let line = error.span().map(|span| 1 + text[..span.start].matches('\n').count());
            let position = line.map_or_else(String::new, |line| format!("line {line}: "));
            invalid(format!("{position}{}", error.message()))
                .hint("a configuration is TOML: [section], then name = value")
        })?;
        let mut settings = BTreeMap::new();
        for (section, value) in table {
            let Value::Table(entries) = value else {
                return Err(invalid(format!("{section} stands outside of any section"))
                    .hint("settings stand below a line such as [storage]"));
            };
            for (name, value) in entries {
                let name = format!("{section}.{name}");
                let text = match value {
                    Value::String(text) => text,
                    Value::Integer(number) => number.to_string(),
                    Value::Boolean(truth) => truth.to_string(),
                    Value::Array(entries) if find(&name).is_some_and(|key| key.form == Form::List) => {
                        joined(&entries).ok_or_else(|| {
                            invalid(format!("{name} has an entry that is no text"))
                                .hint("put each entry in quotation marks")
                        })?
                    }
                    Value::Float(_) | Value::Datetime(_) | Value::Array(_) | Value::Table(_) => {
                        return Err(invalid(format!(
                            "{name} is neither text nor a whole number nor true or false"
                        )));
                    }
                };
                settings.insert(name, text);
            }
        }
        for (comment, line) in text.lines().zip(text.lines().skip(1)) {
            for (name, printed, values) in FORMER_DEFAULTS {
                if line.trim() == printed
                    && comment.trim().starts_with("# --")
                    && comment.trim().ends_with(values)
                {
                    settings.remove(name);
                }
            }
        }
        Ok(Self { path: path.to_owned(), settings })
    }

    /// Returns the file's path.
    pub(in crate::cli) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the file's settings by name.
    pub(in crate::cli) fn settings(&self) -> &BTreeMap<String, String> {
        &self.settings
    }
}

/// Joins a list of strings with commas, as in flags. Returns `None` if an entry is not a string.
fn joined(entries: &[Value]) -> Option<String> {
    let entries: Option<Vec<&str>> = entries.iter().map(Value::as_str).collect();
    entries.map(|entries| entries.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<BTreeMap<String, String>, Failure> {
        File::parse(Path::new("r.toml"), text).map(|file| file.settings)
    }

    #[test]
    fn settings_are_text_numbers_and_truth_values_in_sections() {
        let settings =
            parse("# mine\n[node]\nid = 3\npin = false\n[storage]\nlog_size = \"2GiB\"\n").unwrap();
        let pairs: Vec<_> = settings.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
        assert_eq!(pairs, [("node.id", "3"), ("node.pin", "false"), ("storage.log_size", "2GiB")]);
        assert!(parse("").unwrap().is_empty());
    }

    #[test]
    fn lists_may_be_lists() {
        let text = "[node]\npeers = [\"1@a\", \"2@b:5\"]\n[listen]\nhttp_names = []\n";
        let settings = parse(text).unwrap();
        assert_eq!(
            (settings["node.peers"].as_str(), settings["listen.http_names"].as_str()),
            ("1@a,2@b:5", "")
        );
        let reported = format!("{:?}", parse("[node]\npeers = [1, 2]\n").unwrap_err());
        assert!(reported.contains("node.peers has an entry that is no text"), "{reported}");
    }

    #[test]
    fn what_is_no_configuration_is_reported_with_its_line() {
        let said = |text: &str| format!("{:?}", parse(text).unwrap_err());
        assert!(said("[node]\nid 3\n").contains("r.toml: line 2: "), "{}", said("[node]\nid 3\n"));
        assert!(said("id = 3\n").contains("id stands outside of any section"));
        assert!(said("[node]\nid = [3]\n").contains("node.id is neither"));
    }

    #[test]
    fn a_file_that_was_named_has_to_be_there() {
        let failure = File::find(Some(Path::new("/does/not/exist.toml"))).unwrap_err();
        assert!(format!("{failure:?}").contains("/does/not/exist.toml"));
    }
}
