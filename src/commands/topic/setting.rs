//! Parses `KEY=VALUE` topic settings from the command line.

use ringmain_wire::native::messages::ConfigEntry;

/// A topic setting to be changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    key: String,
    value: String,
}

impl Setting {
    /// Parses `KEY=VALUE`. The value may contain further equals signs.
    ///
    /// # Errors
    /// Returns a description of the expected format.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((key, value)) if !key.is_empty() => {
                Ok(Self { key: key.to_owned(), value: value.to_owned() })
            }
            _ => Err("expected KEY=VALUE, such as max.message.bytes=2000000".to_owned()),
        }
    }

    /// Returns the name of the setting.
    pub(super) fn key(&self) -> &str {
        &self.key
    }

    /// Converts the setting to its wire form.
    pub(crate) fn into_entry(self) -> ConfigEntry {
        ConfigEntry { key: self.key, value: self.value }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_equals_sign_divides() {
        let setting = |key: &str, value: &str| Setting { key: key.to_owned(), value: value.to_owned() };
        assert_eq!(Setting::parse("a=b=c"), Ok(setting("a", "b=c")));
        assert_eq!(Setting::parse("a="), Ok(setting("a", "")));
        assert!(Setting::parse("=b").is_err() && Setting::parse("a").is_err());
    }
}
