//! Derives what an acknowledgement guarantees from a topic's settings, by the rules in `docs/configuration.md`.

use crate::target::{Acknowledgement, Acks, Durability, StatedBy};

/// The value of `flush.messages` or `flush.ms` that means "not set".
const FLUSH_UNSET: u64 = i64::MAX.unsigned_abs();

/// Returns what an acknowledgement guarantees with the given replication factor and settings.
pub(super) fn evaluate(acks: Acks, replicas: u16, settings: &[(String, String)]) -> Acknowledgement {
    let number = |wanted: &str| {
        let setting = settings.iter().find(|(key, _)| key == wanted);
        setting.and_then(|(_, value)| value.parse().ok()).unwrap_or(FLUSH_UNSET)
    };
    let (messages, ms) = (number("flush.messages"), number("flush.ms"));
    let is_synced = messages == 1 || ms == 0 || messages.min(ms) == FLUSH_UNSET;
    let reported = |wanted: &[&str]| {
        let reported = settings.iter().filter(|(key, _)| wanted.contains(&key.as_str()));
        reported.map(|(key, value)| format!(", {key}={value}")).collect::<String>()
    };
    let durability = if is_synced {
        Durability::Synced
    } else if acks == Acks::All && replicas > 1 {
        Durability::Replicated
    } else {
        Durability::Written
    };
    let sync = if is_synced {
        ", synced before every acknowledgement".to_owned()
    } else {
        reported(&["flush.messages", "flush.ms"])
    };
    let replication = if replicas > 1 {
        format!(", replicas={replicas}{}", reported(&["min.insync.replicas"]))
    } else {
        String::new()
    };
    Acknowledgement {
        durability,
        words: format!("acks={acks}{sync}{replication}"),
        stated_by: StatedBy::Broker,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evaluated(acks: Acks, replicas: u16, settings: &[(&str, &str)]) -> (Durability, String) {
        let settings: Vec<_> =
            settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        let Acknowledgement { durability, words: message, .. } = evaluate(acks, replicas, &settings);
        (durability, message)
    }

    #[test]
    fn only_settings_that_relax_it_leave_records_unsynced() {
        let unset = "9223372036854775807";
        let synced: [&[(&str, &str)]; 5] = [
            &[],
            &[("flush.ms", "0")],
            &[("flush.messages", "1"), ("flush.ms", "1000")],
            &[("flush.messages", unset)],
            &[("retention.ms", "1000")],
        ];
        for settings in synced {
            let message = "acks=all, synced before every acknowledgement".to_owned();
            assert_eq!(evaluated(Acks::All, 1, settings), (Durability::Synced, message), "{settings:?}");
        }
        let relaxed = evaluated(Acks::All, 1, &[("flush.messages", "1000")]);
        assert_eq!(relaxed, (Durability::Written, "acks=all, flush.messages=1000".to_owned()));
    }

    #[test]
    fn replicas_are_reported_and_outlast_a_node() {
        let replication = ("min.insync.replicas", "2");
        let message = "acks=all, synced before every acknowledgement, replicas=3, min.insync.replicas=2";
        assert_eq!(evaluated(Acks::All, 3, &[replication]), (Durability::Synced, message.to_owned()));
        let relaxed = [("flush.ms", "200"), replication];
        assert_eq!(evaluated(Acks::All, 3, &relaxed).0, Durability::Replicated);
        assert_eq!(evaluated(Acks::Leader, 3, &relaxed).0, Durability::Written);
    }
}
