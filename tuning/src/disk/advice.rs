//! The file in a data directory that stores the settings recommended for its disk.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{DEPTHS, GROUP_BYTES};

/// The file's name in the data directory.
pub const FILE_NAME: &str = "disk.toml";

/// The explanatory comment at the top of the file.
const HEAD: &str = "\
# What `ringmain tune disk` recommends for this disk. `ringmain serve` reads it at its start; its flags and settings win.
# Remove this file to have the defaults.
";

/// The recommended settings for a disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Advice {
    /// The measured filesystem, as identified by [`filesystem_id`](crate::live::filesystem_id).
    pub filesystem_id: String,
    /// Number of commit groups of a shard's log that are written concurrently.
    pub groups_in_flight: usize,
    /// Size in bytes at which a commit group accepts no further entry.
    pub group_bytes_max: usize,
}

/// The reason that an advice file is unusable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdviceError {
    /// The file is corrupt or was edited.
    Damaged(String),
    /// The file describes the disk that the directory was on previously.
    OtherDisk,
}

impl Advice {
    /// Renders the file's text.
    pub fn render(&self) -> String {
        let values = toml::to_string(self).expect("numbers and names can be written as TOML");
        format!("{HEAD}{values}")
    }

    /// Parses the advice file of a directory on the filesystem `filesystem_id`.
    ///
    /// # Errors
    /// Fails if the file is invalid or describes another filesystem.
    pub fn parse(text: &str, filesystem_id: &str) -> Result<Self, AdviceError> {
        let advice: Self =
            toml::from_str(text).map_err(|error| AdviceError::Damaged(error.message().to_owned()))?;
        // Other values are never recommended.
        if !DEPTHS.contains(&advice.groups_in_flight) || !GROUP_BYTES.contains(&advice.group_bytes_max) {
            return Err(AdviceError::Damaged("its numbers are none that are recommended".to_owned()));
        }
        // Version 0.1.0 stored only the number.
        let number = filesystem_id.split(' ').next();
        if advice.filesystem_id != filesystem_id && Some(advice.filesystem_id.as_str()) != number {
            return Err(AdviceError::OtherDisk);
        }
        Ok(advice)
    }
}

impl fmt::Display for AdviceError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damaged(problem) => write!(out, "it is damaged: {problem}"),
            Self::OtherDisk => out.write_str("another disk was measured"),
        }
    }
}

impl std::error::Error for AdviceError {}

#[cfg(test)]
mod tests {
    use super::*;

    fn advice() -> Advice {
        Advice { filesystem_id: "7f".to_owned(), groups_in_flight: 4, group_bytes_max: 256 << 10 }
    }

    #[test]
    fn what_was_written_is_read() {
        assert_eq!(Advice::parse(&advice().render(), "7f"), Ok(advice()));
        assert_eq!(Advice::parse(&advice().render(), "7f disk-1"), Ok(advice()), "by an older version");
        let named = Advice { filesystem_id: "7f disk-1".to_owned(), ..advice() };
        assert_eq!(Advice::parse(&named.render(), "7f disk-1"), Ok(named.clone()));
        assert_eq!(Advice::parse(&named.render(), "7f disk-2"), Err(AdviceError::OtherDisk));
    }

    #[test]
    fn damage_and_another_disk_are_reported() {
        let text = advice().render();
        assert_eq!(Advice::parse(&text, "80"), Err(AdviceError::OtherDisk));
        let damaged = [
            text[..text.len() - 12].to_owned(),
            text.replace("groups_in_flight = 4", "groups_in_flight = 0"),
            text.replace("262144", "262145"),
            text.replace("262144", "-1"),
            String::new(),
        ];
        for text in damaged {
            assert!(matches!(Advice::parse(&text, "7f"), Err(AdviceError::Damaged(_))), "{text}");
        }
    }
}
