//! `ringmain config …`: shows and validates the settings that a broker started here would use.

mod addresses;
mod file;
mod flags;
pub(super) mod keys;
mod layers;
pub(super) mod parsers;
mod peers;
mod periods;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde::Serialize;

use self::file::File;
pub(super) use self::flags::{SettingFlags, checked};
use self::keys::Key;
pub(super) use self::layers::{Origin, Values};
use ringmain_commands::common::Format;
use ringmain_commands::failure::{Failure, note};
use ringmain_commands::output::{Table, write_document, write_text};

use super::serve;

#[derive(Debug, Subcommand)]
pub(super) enum ConfigVerb {
    /// Print every setting as the next start of `serve` would use it, as a configuration file.
    Print(PrintArguments),
    /// Check a configuration file and the environment for errors.
    Lint(LintArguments),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain config print > ringmain.toml      # a file with all settings
  ringmain config print --origin             # where each value comes from
  RINGMAIN_STORAGE__LOG_SIZE=2GiB ringmain config print --origin

A flag of serve wins over a variable RINGMAIN_SECTION__NAME, that over the file, and that over the default.
A broker that runs keeps the settings that it was started with.")]
pub(super) struct PrintArguments {
    /// Show where each value comes from, with its unit and default.
    #[arg(long)]
    origin: bool,
    /// The file to read [default: /etc/ringmain/ringmain.toml if it is there].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[command(after_help = "Example: ringmain config lint ringmain.toml")]
pub(super) struct LintArguments {
    /// The file [default: /etc/ringmain/ringmain.toml if it is there].
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
}

/// Runs a `config` subcommand.
pub(super) fn run(verb: &ConfigVerb, format: Format) -> Result<(), Failure> {
    match verb {
        ConfigVerb::Print(arguments) => print(arguments, format),
        ConfigVerb::Lint(arguments) => lint(arguments, format),
    }
}

/// Resolves a broker's settings. `flags`, keyed by setting name, take precedence over everything else.
///
/// # Errors
/// Returns the first invalid setting and its origin.
pub(super) fn resolve(
    flags: &BTreeMap<&'static str, String>,
    config: Option<&Path>,
) -> Result<Values, Failure> {
    Values::resolve(flags, variables(), File::find(config)?.as_ref())
}

/// Returns the valid settings from the file and the environment, and the number of problems in them.
pub(super) fn valid_settings(config: Option<&Path>) -> (Values, usize) {
    let file = File::find(config);
    let found = file.as_ref().ok().and_then(Option::as_ref);
    let (values, problems) = Values::gather(&BTreeMap::new(), variables(), found);
    (values, problems.len() + usize::from(file.is_err()))
}

/// Returns the environment variables. A value that is not UTF-8 gets replacement characters, and is rejected later.
pub(super) fn variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, text)| Some((name.into_string().ok()?, text.to_string_lossy().into_owned())))
}

fn print(arguments: &PrintArguments, format: Format) -> Result<(), Failure> {
    let values = resolve(&BTreeMap::new(), arguments.config.as_deref())?;
    note_trace_variables(&values, format);
    match format {
        Format::Json => {
            let settings: Vec<_> = values.iter().map(SettingDocument::new).collect();
            write_document(&settings)
        }
        Format::Text if arguments.origin => write_text(&origins(&values)),
        Format::Text => write_text(&toml_text(&values)),
    }
}

fn note_trace_variables(values: &Values, format: Format) {
    for message in serve::traces::notes(values, variables()) {
        note(format, "otel_variables", &message);
    }
}

fn lint(arguments: &LintArguments, format: Format) -> Result<(), Failure> {
    let file = File::find(arguments.file.as_deref())?;
    let (values, mut problems) = Values::gather(&BTreeMap::new(), variables(), file.as_ref());
    if problems.is_empty() {
        // Check the combinations of settings.
        problems.extend(serve::check(&values).err());
        note_trace_variables(&values, format);
    }
    let count = problems.len();
    match problems.pop() {
        None => {
            let set = values.iter().filter(|(key, value, _)| *value != key.default).count();
            let of =
                file.as_ref().map_or_else(|| "no file".to_owned(), |file| file.path().display().to_string());
            match format {
                Format::Json => write_document(&LintDocument { fine: true, settings: set }),
                Format::Text => {
                    write_text(&format!("fine: {of}; settings that differ from their defaults: {set}\n"))
                }
            }
        }
        Some(last) => {
            for problem in &problems {
                problem.report(format);
            }
            Err(if count > 1 { last.followed_by(&format!(" ({count} problems in all)")) } else { last })
        }
    }
}

#[derive(Serialize)]
struct LintDocument {
    fine: bool,
    settings: usize,
}

/// Fields may only be added: programs read them.
#[derive(Serialize)]
struct SettingDocument<'a> {
    key: &'static str,
    value: &'a str,
    unit: &'static str,
    default: &'static str,
    origin: String,
}

impl<'a> SettingDocument<'a> {
    fn new((key, value, origin): (&'static Key, &'a str, &Origin)) -> Self {
        let Key { name, unit, default, .. } = key;
        Self { key: name, value, unit, default, origin: message(key, origin) }
    }
}

/// Describes the origin of a setting.
pub(super) fn message(key: &Key, origin: &Origin) -> String {
    match origin {
        Origin::Flag => key.flag.to_owned(),
        Origin::Environment => key.variable(),
        Origin::File(path) => path.display().to_string(),
        Origin::Default => "default".to_owned(),
    }
}

fn origins(values: &Values) -> String {
    let mut table = Table::new(&["KEY", "VALUE", "UNIT", "DEFAULT", "ORIGIN"]);
    for (key, value, origin) in values.iter() {
        let shown = |text: &str| if text.is_empty() { "-".to_owned() } else { text.to_owned() };
        table.row(vec![
            key.name.to_owned(),
            shown(value),
            key.unit.to_owned(),
            shown(key.default),
            message(key, origin),
        ]);
    }
    table.render()
}

/// Renders all settings as a configuration file, with the empty ones commented out. `ci/site` parses this format.
fn toml_text(values: &Values) -> String {
    let mut text = String::new();
    let mut section = "";
    for (key, value, _) in values.iter() {
        let (its, name) = key.name.split_once('.').unwrap_or_default();
        if its != section {
            let gap = if section.is_empty() { "" } else { "\n" };
            let _ = writeln!(text, "{gap}[{its}]");
            section = its;
        }
        // TOML numbers cannot have leading zeroes.
        let is_number = value.parse::<i64>().is_ok_and(|number| number.to_string() == value);
        let bare = is_number || value.parse::<bool>().is_ok();
        let value = if bare { value.to_owned() } else { toml::Value::from(value).to_string() };
        // An explicit `off` would override the `OTEL_*` variables.
        let is_unset_url = key.name == keys::TRACES.name && !values.is_set(key.name);
        let comment = if value == "\"\"" || is_unset_url { "# " } else { "" };
        let _ = writeln!(text, "# {}: {} ({})\n{comment}{name} = {value}", key.flag, key.what, key.unit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> Values {
        let file = File::parse(Path::new("r.toml"), text).unwrap();
        Values::resolve(&BTreeMap::new(), std::iter::empty(), Some(&file)).unwrap()
    }

    #[test]
    fn what_is_printed_says_the_same_when_it_is_read() {
        let printed =
            toml_text(&values("[storage]\nlog_size = \"2GiB\"\nmemory = 67108864\n[node]\npin = false\n"));
        let again = values(&printed);
        assert_eq!(toml_text(&again), printed);
        assert!(!again.is_set(keys::TRACES.name));
        assert!(
            printed.contains("\nlog_size = \"2GiB\"\n") && printed.contains("\nmemory = 67108864\n"),
            "{printed}"
        );
        assert!(printed.contains("\npin = false\n") && printed.contains("\n# peers = \"\"\n"), "{printed}");
        let odd = toml_text(&values("[node]\nid = \"007\"\ndata_dir = \"0815\"\n"));
        assert_eq!(toml_text(&values(&odd)), odd);
    }

    #[test]
    fn origins_are_reported_for_every_setting() {
        let table = origins(&values("[node]\nid = 4\n"));
        assert_eq!(table.lines().count(), 1 + keys::KEYS.len());
        let line = table.lines().find(|line| line.starts_with("node.id ")).unwrap();
        assert_eq!(line.split_whitespace().collect::<Vec<_>>(), ["node.id", "4", "number", "1", "r.toml"]);
    }
}
