//! The flags of `serve` that set a setting, made from the table.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

use super::keys::{Form, KEYS, Key, find};

/// The given flags, as text by the name of their setting.
#[derive(Debug, Default)]
pub(in crate::cli) struct SettingFlags(pub(in crate::cli) BTreeMap<&'static str, String>);

impl Args for SettingFlags {
    fn augment_args(command: Command) -> Command {
        command.args(KEYS.iter().map(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |key: &Key| Some((key.name, matches.get_one::<String>(key.name)?.clone()));
        Ok(Self(KEYS.iter().filter_map(given).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(Self::from_arg_matches(matches)?.0);
        Ok(())
    }
}

/// Returns a parser that accepts a flag's text if it is a valid value of the setting `name`.
pub(in crate::cli) fn checked(name: &'static str) -> impl Fn(&str) -> Result<String, String> + Clone {
    let key = find(name).expect("flags are of settings");
    move |text: &str| (key.check)(text).map(|()| text.to_owned())
}

fn flag(key: &Key) -> Arg {
    let flag = Arg::new(key.name).long(key.flag.trim_start_matches('-')).action(ArgAction::Set);
    let flag = flag.help(help(key)).help_heading(key.heading);
    match key.form {
        Form::Plain | Form::List => flag.value_name(key.value).value_parser(checked(key.name)),
        // clap would repeat an invalid value.
        Form::Secret => flag.value_name(key.value),
        Form::Negation => flag.num_args(0).default_missing_value("false"),
        Form::Switch => flag.num_args(0).default_missing_value("true"),
    }
}

/// Returns the description as the help shows it: other settings go by their flags there.
fn help(key: &Key) -> String {
    let spell = |word: &str| {
        let name = word.trim_end_matches([',', ';']);
        find(name).map_or_else(|| word.to_owned(), |other| word.replace(name, other.flag))
    };
    let mut text = key.what.split(' ').map(spell).collect::<Vec<_>>().join(" ");
    text[..1].make_ascii_uppercase();
    text.extend(key.note.map(|note| format!("; {note}")));
    if !key.default.is_empty() && !matches!(key.form, Form::Negation | Form::Switch) {
        text += &format!(" [default: {}]", key.default);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &[&str]) -> Result<BTreeMap<&'static str, String>, clap::Error> {
        let command = SettingFlags::augment_args(Command::new("serve").no_binary_name(true));
        SettingFlags::from_arg_matches(&command.try_get_matches_from(line)?).map(|flags| flags.0)
    }

    #[test]
    fn each_flag_sets_its_setting_and_no_other() {
        assert_eq!(parse(&[]).unwrap(), BTreeMap::new());
        for key in KEYS.iter().filter(|key| !matches!(key.form, Form::Negation | Form::Switch)) {
            assert_eq!(parse(&[key.flag, key.default]).unwrap(), [(key.name, key.default.to_owned())].into());
        }
        assert_eq!(parse(&["--no-pin"]).unwrap(), [("node.pin", "false".to_owned())].into());
        assert_eq!(parse(&["--hold-upgrade"]).unwrap(), [("cluster.hold_upgrade", "true".to_owned())].into());
        assert!(parse(&["--no-pin", "true"]).is_err() && parse(&["--shards", "0"]).is_err());
    }

    #[test]
    fn help_names_other_settings_by_their_flags_and_ends_with_the_default() {
        let help = help(find("backup.interval").unwrap());
        assert!(help.starts_with("How often") && help.contains("; needs --tier; "), "{help}");
        assert!(help.ends_with(" [default: off]"), "{help}");
    }
}
