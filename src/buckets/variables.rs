//! The environment variables that configure a store.

use core::str::FromStr;

/// The prefix of the variables that apply only to the source of a restore.
const SOURCE_PREFIX: &str = "RESTORE_";
/// The names that make up one setting. If the source has a variable of its own for a setting, it inherits none of the others.
const SETTINGS: &[&[&str]] = &[
    &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"],
    &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"],
    &["AWS_REGION", "AWS_DEFAULT_REGION"],
    &["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ENDPOINT"],
    &["AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_SAS_TOKEN"],
];

/// Looks up variables. An empty one counts as unset.
#[derive(Clone, Copy)]
pub(crate) struct Variables<'a>(pub(crate) &'a dyn Fn(&str) -> Option<String>);

impl Variables<'_> {
    pub(crate) fn get(self, name: &str) -> Option<String> {
        self.0(name).filter(|value| !value.is_empty())
    }

    pub(crate) fn first_of(self, names: &[&str]) -> Option<String> {
        names.iter().find_map(|name| self.get(name))
    }

    /// Returns a variable for the source of a restore.
    pub(crate) fn of_source(self, name: &str) -> Option<String> {
        let own = |name: &str| self.0(&format!("{SOURCE_PREFIX}{name}"));
        let mut related = SETTINGS.iter().filter(|names| names.contains(&name)).copied().flatten();
        own(name).or_else(|| self.get(name).filter(|_| related.all(|name| own(name).is_none())))
    }

    /// Returns the values of these variables, each with the key that `object_store` has for it.
    pub(crate) fn settings<Key: FromStr>(
        self,
        required: &[&str],
        optional: &[&str],
    ) -> Result<Vec<(Key, String)>, String> {
        let setting = |name: &&str| match self.get(name) {
            // The signer panics on values that cannot stand in a header.
            Some(value) if value.contains(char::is_control) => {
                Some(Err(format!("{name} contains a line break or another control character")))
            }
            Some(value) if name.ends_with("_FILE") && std::fs::File::open(&value).is_err() => {
                Some(Err(format!("cannot read the file that {name} names")))
            }
            Some(value) => {
                let key = name.to_ascii_lowercase().parse().ok().expect("object_store knows the variable");
                Some(Ok((key, value)))
            }
            None if optional.contains(name) => None,
            None => Some(Err(format!(
                "{name} is not set; set {}, or choose another source with tier.credentials",
                required.join(" and ")
            ))),
        };
        required.iter().chain(optional).filter_map(setting).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_inherits_the_settings_that_it_does_not_replace() {
        let environment = |name: &str| match name {
            "RESTORE_AWS_ACCESS_KEY_ID" | "RESTORE_AWS_ENDPOINT_URL" => Some("old".to_owned()),
            _ => (!name.starts_with(SOURCE_PREFIX)).then(|| "new".to_owned()),
        };
        let of_source = |name| Variables(&environment).of_source(name).unwrap_or_default();
        assert_eq!(["AWS_ACCESS_KEY_ID", "AWS_ENDPOINT_URL"].map(of_source), ["old"; 2]);
        assert_eq!(["AWS_SESSION_TOKEN", "AWS_ENDPOINT_URL_S3"].map(of_source), [""; 2]);
        assert_eq!(["AWS_REGION", "HTTPS_PROXY"].map(of_source), ["new"; 2]);
    }
}
