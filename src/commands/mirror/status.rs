//! `mirror status`.

use ringmain_admin::documents::mirror::MirrorDocument;
use ringmain_admin::mirrors;
use ringmain_base::units::format_size;
use ringmain_wire::plural::counted;

use super::{labelled, or_dash};
use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;

/// Exit code if a mirror has problems, as of `cluster health`.
const EXIT_PROBLEMS: u8 = 10;

pub(super) fn run(name: Option<String>, broker: &BrokerArguments, format: Format) -> Result<(), Failure> {
    let document = with_client(broker, async |client| Ok(mirrors::status(&client, name).await?))?;
    let mirrors = &document.mirrors;
    let written = match format {
        Format::Json => write_document(&document),
        Format::Text if mirrors.is_empty() => {
            note(format, "no_mirrors", "there are no mirrors; make one with `ringmain mirror create`");
            Ok(())
        }
        Format::Text => write_text(&mirrors.iter().map(text).collect::<Vec<_>>().join("\n")),
    };
    check_problems(mirrors.iter().map(|mirror| mirror.all_problems().len()).sum()).and(written)
}

/// Fails if there are any problems.
pub(super) fn check_problems(count: usize) -> Result<(), Failure> {
    if count == 0 {
        return Ok(());
    }
    let message = format!("mirroring has {}", counted(count, "problem"));
    Err(Failure::with_exit(EXIT_PROBLEMS, "mirror_unhealthy", message))
}

fn text(mirror: &MirrorDocument) -> String {
    let MirrorDocument { name, source, pattern, topics, groups, .. } = mirror;
    let seconds = |ms: u64| format!("{:.1}", ms as f64 / 1000.0);
    let mut table = Table::new(&["TOPIC", "STATE", ">PARTITIONS", ">COPIED", ">LAG RECORDS", ">LAG SECONDS"]);
    for topic in topics {
        table.row(vec![
            topic.name.clone(),
            topic.state.to_owned(),
            topic.partitions.len().to_string(),
            or_dash(topic.copied_percent.map(|percent| format!("{percent} %"))),
            or_dash(topic.lag_records),
            or_dash(topic.lag_ms.map(seconds)),
        ]);
    }
    let throttle = mirror.throttle.map(|rate| format!(", at most {}/s for each node", format_size(rate)));
    let groups_lag = mirror.groups_lag_ms.map(|ms| format!(" (offsets of {} s ago)", seconds(ms)));
    let is_unknown = groups_lag.is_none() && !mirror.promoted && !mirror.all_problems().is_empty();
    let no_groups =
        if is_unknown { "not known; `ringmain group list` shows those that are here" } else { "none" };
    let has_stopped = topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.stopped);
    format!(
        "mirror {name} from {source}, topics {pattern}{}{}\n{}groups: {}{}\n{}{}{}",
        throttle.unwrap_or_default(),
        if mirror.promoted { ", promoted" } else { "" },
        if topics.is_empty() { "no topics\n".to_owned() } else { table.render() },
        if groups.is_empty() { no_groups.to_owned() } else { groups.join(", ") },
        groups_lag.filter(|_| !groups.is_empty()).unwrap_or_default(),
        labelled("note", &mirror.notes),
        labelled("problem", &mirror.all_problems()),
        if has_stopped {
            "to copy a topic with a stopped partition again, delete it on this cluster\n"
        } else {
            ""
        },
    )
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::Offset;
    use ringmain_wire::native::mirror::{MirrorStatus, PartitionStatus, TopicStatus};

    use super::*;

    #[test]
    fn status_shows_progress_and_escapes_text_from_the_source() {
        let partition = PartitionStatus {
            source_start: Offset(100),
            end: Some(Offset(1099)),
            source_end: Some(Offset(1100)),
            lag_ms: Some(1500),
            problem: Some("a\nb".to_owned()),
            is_stopped: true,
            ..PartitionStatus::default()
        };
        let topic = |name: &str, partition| TopicStatus {
            name: name.to_owned(),
            partitions: vec![partition],
            ..TopicStatus::default()
        };
        let status = MirrorStatus {
            name: "old".to_owned(),
            brokers: vec!["a:1".to_owned()],
            pattern: "*".to_owned(),
            topics: vec![topic("t", partition), topic("u", PartitionStatus::default())],
            groups: vec!["g\x1b[2J".to_owned()],
            notes: vec!["\u{9b}\u{202e}".to_owned()],
            ..MirrorStatus::default()
        };
        let expected = r"mirror old from kafka://a:1, topics *
TOPIC  STATE      PARTITIONS  COPIED  LAG RECORDS  LAG SECONDS
t      mirroring           1    99 %            1          1.5
u      mirroring           1       -            -            -
groups: g\u{1b}[2J
note: \u{9b}\u{202e}
problem: partition 0 of t has stopped: a\nb
to copy a topic with a stopped partition again, delete it on this cluster
";
        assert_eq!(text(&MirrorDocument::new(&status)), expected);
    }
}
