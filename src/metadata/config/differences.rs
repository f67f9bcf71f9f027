//! Settings that are accepted as in Kafka but have a different effect.

use super::known_keys::IGNORED_SETTINGS;
use super::{MAX_MESSAGE_BYTES_LIMIT, normalized};

/// Describes for users how the effect of this value differs from Kafka's. `None` if it does not differ.
pub fn difference(key: &str, value: &str) -> Option<String> {
    let value = normalized(key, value);
    match key {
        "compression.type" if value != "producer" => Some(
            "applies to the tier and backups only: local disks store batches as their producer compressed them"
                .to_owned(),
        ),
        "max.message.bytes" if value.parse().is_ok_and(|bytes: u32| bytes > MAX_MESSAGE_BYTES_LIMIT) => {
            Some(format!("batches above {MAX_MESSAGE_BYTES_LIMIT} bytes are refused"))
        }
        _ => {
            let setting = IGNORED_SETTINGS.iter().find(|setting| setting.key == key)?;
            (!value.eq_ignore_ascii_case(setting.default))
                .then(|| format!("no effect: {}", setting.actual_behavior))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_value_with_another_effect_is_pointed_out() {
        for (key, same, other, message) in [
            ("compression.type", "producer", "lz4", "as their producer compressed them"),
            ("max.message.bytes", "16777216", "16777217", "above 16777216 bytes are refused"),
            ("unclean.leader.election.enable", "False", "true", "cluster recover"),
        ] {
            assert_eq!(difference(key, same), None, "{key}");
            assert!(difference(key, other).is_some_and(|text| text.contains(message)), "{key}");
        }
        assert_eq!(
            [difference("retention.ms", "5"), difference("remote.storage.enable", "true")],
            [None, None]
        );
    }
}
