//! Resolves a broker's settings by precedence: flag, environment variable, file, default.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use clap::{Command, CommandFactory};
use ringmain_commands::failure::Failure;
use ringmain_commands::suggest::nearest;

use super::addresses::parse_address_or_off;
use super::file::File;
use super::keys::{Form, KEYS, Key, Setting, find};
use crate::cli::arguments::Arguments;

/// The prefix of environment variables. Those that also contain a double underscore are settings.
const PREFIX: &str = "RINGMAIN_";
const SEPARATOR: &str = "__";

/// The source of a setting's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Origin {
    /// The command line.
    Flag,
    /// The environment.
    Environment,
    /// A configuration file.
    File(PathBuf),
    /// The built-in default.
    Default,
}

/// The value of every setting, as validated text.
#[derive(Clone, Debug)]
pub(in crate::cli) struct Values {
    values: BTreeMap<&'static str, (String, Origin)>,
}

impl Values {
    /// Merges the layers: `flags` by setting name, the environment's `variables`, and the file.
    ///
    /// # Errors
    /// Returns the first unknown or invalid setting, with its origin.
    pub(in crate::cli) fn resolve(
        flags: &BTreeMap<&'static str, String>,
        variables: impl Iterator<Item = (String, String)>,
        file: Option<&File>,
    ) -> Result<Self, Failure> {
        let (values, problems) = Self::gather(flags, variables, file);
        problems.into_iter().next().map_or(Ok(values), Err)
    }

    /// Merges the layers without stopping at errors. Invalid settings are skipped and returned as problems.
    pub(in crate::cli) fn gather(
        flags: &BTreeMap<&'static str, String>,
        variables: impl Iterator<Item = (String, String)>,
        file: Option<&File>,
    ) -> (Self, Vec<Failure>) {
        let mut values: BTreeMap<_, _> =
            KEYS.iter().map(|key| (key.name, (key.default.to_owned(), Origin::Default))).collect();
        let mut problems = Vec::new();
        if let Some(file) = file {
            for (name, text) in file.settings() {
                match checked(name, text, &in_file(name, file.path()), |key| key.name.to_owned()) {
                    Ok(key) => {
                        values.insert(key.name, (text.clone(), Origin::File(file.path().to_owned())));
                    }
                    Err(problem) => problems.push(problem),
                }
            }
        }
        for (variable, text) in variables.filter(|(variable, _)| !is_client_variable(variable)) {
            let Some(name) = name_of(&variable) else {
                problems.extend(misspelt(&variable));
                continue;
            };
            match checked(&name, &text, &variable, Key::variable) {
                Ok(key) => {
                    values.insert(key.name, (text, Origin::Environment));
                }
                Err(problem) => problems.push(problem),
            }
        }
        for (name, text) in flags {
            values.insert(name, (text.clone(), Origin::Flag));
        }
        (Self { values }, problems)
    }

    /// Returns a setting to its default.
    pub(in crate::cli) fn reset(&mut self, name: &str) {
        let key = find(name).expect("only known settings are reset");
        self.values.insert(key.name, (key.default.to_owned(), Origin::Default));
    }

    /// Iterates over all settings with their values and origins.
    pub(in crate::cli) fn iter(&self) -> impl Iterator<Item = (&'static Key, &str, &Origin)> {
        KEYS.iter().map(|key| {
            let (text, origin) = &self.values[key.name];
            (key, text.as_str(), origin)
        })
    }

    /// Returns the value of a setting.
    ///
    /// # Errors
    /// Returns an error for what only its use shows, such as a name that does not resolve.
    pub(in crate::cli) fn get<T>(&self, Setting { name, parse }: Setting<T>) -> Result<T, Failure> {
        let (text, _) = &self.values[name];
        parse(text).map_err(|problem| {
            let is_secret = find(name).is_some_and(|key| key.form == Form::Secret);
            let value = if is_secret { String::new() } else { format!(" {text}") };
            Failure::usage(format!("{}{value}: {problem}", self.spoken(name)))
        })
    }

    /// Returns the address of any listener, unless it is off or empty.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub(in crate::cli) fn listener(&self, name: &'static str) -> Result<Option<SocketAddr>, Failure> {
        self.get(Setting { name, parse: parse_address_or_off })
    }

    /// Returns whether a setting differs from its default. Being set is not enough: a generated configuration file lists the defaults too.
    pub(in crate::cli) fn is_changed(&self, name: &str) -> bool {
        find(name).is_some_and(|key| self.values[name].0 != key.default)
    }

    /// Returns the text of a setting, or `None` if it is empty.
    pub(in crate::cli) fn text(&self, name: &str) -> Option<&str> {
        Some(self.values[name].0.as_str()).filter(|text| !text.is_empty())
    }

    /// Returns whether the setting was set explicitly.
    pub(in crate::cli) fn is_set(&self, name: &str) -> bool {
        self.values[name].1 != Origin::Default
    }

    /// Returns the setting's name as it is spelled at its origin.
    pub(in crate::cli) fn spoken(&self, name: &str) -> String {
        let key = find(name).expect("only settings that there are have values");
        match &self.values[name].1 {
            Origin::Flag | Origin::Default => key.flag.to_owned(),
            Origin::Environment => key.variable(),
            Origin::File(path) => in_file(name, path),
        }
    }
}

/// The variables that flags of any command read. They may resemble a setting, as `RINGMAIN_CA` does `traces.ca`.
static CLIENT_VARIABLES: LazyLock<Vec<String>> = LazyLock::new(|| variables_of(&Arguments::command()));

fn variables_of(command: &Command) -> Vec<String> {
    let own = command.get_arguments().filter_map(|flag| Some(flag.get_env()?.to_str()?.to_owned()));
    own.chain(command.get_subcommands().flat_map(variables_of)).collect()
}

fn is_client_variable(variable: &str) -> bool {
    variable.starts_with(PREFIX) && CLIENT_VARIABLES.iter().any(|name| name == variable)
}

/// Names a setting in a file.
fn in_file(name: &str, path: &Path) -> String {
    format!("{name} in {}", path.display())
}

/// Returns the setting `name` if `text` is a valid value. `called` is its name at its origin, and `spell` gives other settings' names
/// there.
fn checked(
    name: &str,
    text: &str,
    called: &str,
    spell: impl Fn(&Key) -> String,
) -> Result<&'static Key, Failure> {
    let Some(key) = find(name) else {
        let failure = unknown(called);
        let near = nearest(name, KEYS.iter().map(|key| key.name.to_owned()));
        return Err(match near.and_then(|near| find(&near)) {
            Some(near) => failure.hint(format!("did you mean {}?", spell(near))),
            None => failure.hint("`ringmain config print --origin` lists all of them"),
        });
    };
    (key.check)(text).map_err(|problem| {
        let value = if key.form == Form::Secret { "the value".to_owned() } else { format!("{text:?}") };
        Failure::failed("config_invalid", format!("{called}: {value} is not valid: {problem}"))
    })?;
    Ok(key)
}

/// Returns the error for the unknown setting `called`.
fn unknown(called: &str) -> Failure {
    Failure::failed("config_invalid", format!("{called}: there is no such setting"))
}

/// Returns an error for a variable without a separator that would be a setting with other underscores or with a section. Others are
/// ignored: container platforms set `RINGMAIN_SERVICE_HOST` and such.
fn misspelt(variable: &str) -> Option<Failure> {
    let letters = |name: &str| name.replace(['_', '.'], "").to_lowercase();
    let given = letters(variable.strip_prefix(PREFIX)?);
    let meant = KEYS.iter().find(|key| {
        let (_, name) = key.name.split_once('.').unwrap_or_default();
        given == letters(key.name) || given == letters(name)
    })?;
    Some(unknown(variable).hint(format!("did you mean {}?", meant.variable())))
}

/// Returns the name of the setting that a variable stands for, if any.
fn name_of(variable: &str) -> Option<String> {
    let rest = variable.strip_prefix(PREFIX)?;
    let (section, name) = rest.split_once(SEPARATOR)?;
    Some(format!("{}.{}", section.to_lowercase(), name.to_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(
        flags: &[(&'static str, &str)],
        variables: &[(&str, &str)],
        file: &str,
    ) -> Result<Values, Failure> {
        let flags = flags.iter().map(|&(name, text)| (name, text.to_owned())).collect();
        let variables = variables.iter().map(|&(name, text)| (name.to_owned(), text.to_owned()));
        let file = File::parse(Path::new("r.toml"), file)?;
        Values::resolve(&flags, variables, Some(&file))
    }

    fn value(values: &Values, name: &str) -> (String, Origin) {
        values.values[name].clone()
    }

    #[test]
    fn a_flag_goes_before_a_variable_before_the_file_before_the_default() {
        let file = "[node]\nid = 3\nshards = 2\n[storage]\nlog_size = \"2GiB\"\n";
        let variables =
            [("RINGMAIN_NODE__SHARDS", "4"), ("RINGMAIN_NODE__ID", "5"), ("RINGMAIN_BROKER", "x")];
        let values = resolve(&[("node.id", "7")], &variables, file).unwrap();
        assert_eq!(value(&values, "node.id"), ("7".to_owned(), Origin::Flag));
        assert_eq!(value(&values, "node.shards"), ("4".to_owned(), Origin::Environment));
        assert_eq!(value(&values, "storage.log_size"), ("2GiB".to_owned(), Origin::File("r.toml".into())));
        assert_eq!(value(&values, "storage.scrub_every"), ("1d".to_owned(), Origin::Default));
        let spoken = ["node.id", "node.shards", "storage.log_size"].map(|name| values.spoken(name));
        assert_eq!(spoken, ["--node-id", "RINGMAIN_NODE__SHARDS", "storage.log_size in r.toml"]);
    }

    #[test]
    fn what_does_not_exist_or_cannot_be_is_reported_with_who_said_it() {
        let failure = |code: &str, message: &str, hint: &str| Failure::failed(code, message).hint(hint);
        let unknown = resolve(&[], &[], "[storage]\nlogsize = 1\n").map(drop);
        let message = "storage.logsize in r.toml: there is no such setting";
        assert_eq!(unknown, Err(failure("config_invalid", message, "did you mean storage.log_size?")));
        let unknown = resolve(&[], &[("RINGMAIN_STORAGE__LOGSIZE", "1")], "").map(drop);
        let message = "RINGMAIN_STORAGE__LOGSIZE: there is no such setting";
        assert_eq!(
            unknown,
            Err(failure("config_invalid", message, "did you mean RINGMAIN_STORAGE__LOG_SIZE?"))
        );
        for (given, meant) in [
            ("RINGMAIN_STORAGE_LOG_SIZE", "RINGMAIN_STORAGE__LOG_SIZE"),
            ("RINGMAIN_DATA_DIR", "RINGMAIN_NODE__DATA_DIR"),
        ] {
            let message = format!("{given}: there is no such setting");
            let hint = format!("did you mean {meant}?");
            assert_eq!(
                resolve(&[], &[(given, "1")], "").map(drop),
                Err(failure("config_invalid", &message, &hint))
            );
        }
        let of_others = [
            ("RINGMAIN_BROKER", "a:1"),
            ("RINGMAIN_CA", "a"),
            ("RINGMAIN_SERVICE_HOST", "a"),
            ("DATA_DIR", "d"),
        ];
        assert_eq!(resolve(&[], &of_others, "").map(drop), Ok(()));
        let wrong = resolve(&[], &[], "[node]\nshards = 0\n").map(drop);
        let message = "node.shards in r.toml: \"0\" is not valid: expected a number from 1 to 1024, or auto";
        assert_eq!(wrong, Err(Failure::failed("config_invalid", message)));
    }

    #[test]
    fn no_variable_of_a_client_is_taken_for_a_setting() {
        assert!(is_client_variable("RINGMAIN_CA") && is_client_variable("RINGMAIN_TOKEN_FILE"));
        let variables: Vec<_> = CLIENT_VARIABLES.iter().map(|name| (name.as_str(), "?")).collect();
        let values = resolve(&[], &variables, "").unwrap();
        assert!(KEYS.iter().all(|key| !values.is_set(key.name) && !is_client_variable(&key.variable())));
    }

    #[test]
    fn a_misplaced_key_for_the_object_store_is_refused_and_not_repeated() {
        for variable in
            [("RINGMAIN_TIER__URL", "s3://id:hunter2@bucket/a"), ("RINGMAIN_TIER__CREDENTIALS", "hunter2")]
        {
            let message = resolve(&[], &[variable], "").unwrap_err().text();
            assert!(message.starts_with(variable.0) && !message.contains("hunter2"), "{message}");
        }
    }

    #[test]
    fn a_value_that_cannot_be_is_answered_with_what_can() {
        for key in KEYS {
            let Err(reported) = (key.check)("?") else { continue };
            for word in ["auto", "off"] {
                assert!(reported.contains(word) || !key.unit.ends_with(word), "{}: {reported}", key.name);
            }
            let has_example = reported.contains(|character: char| character.is_ascii_digit());
            let has_all = [
                "true or false",
                "uring or epoll",
                "optional or required",
                "container or web-identity",
                "or unverified-email",
            ]
            .iter()
            .any(|values| reported.contains(values));
            assert!(has_example || has_all, "{}: {reported}", key.name);
        }
    }
}
