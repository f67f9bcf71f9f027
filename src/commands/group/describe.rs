//! `group describe`: shows the state, offsets and members of a consumer group or a queue.

use clap::Args;
use ringmain_admin::consumers::{ConsumedPartition, GroupStatus, look};
use ringmain_admin::documents::GroupDocument;
use ringmain_base::units::format_duration;

use super::unknown;
use crate::clock::now;
use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain group describe billing
  ringmain group describe billing --format json")]
pub struct DescribeArguments {
    /// Name of the group.
    group: String,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// Prints one group.
pub(super) fn run(arguments: &DescribeArguments, format: Format) -> Result<(), Failure> {
    let status =
        with_client(&arguments.broker, async |client| match look(&client, &arguments.group).await {
            Ok(status) => Ok(status),
            Err(error) => Err(unknown::explain(&client, &arguments.group, error).await),
        })?;
    match format {
        Format::Json => write_document(&GroupDocument::new(&status)),
        Format::Text if status.is_queue() => write_text(&render_queue(&status, now().get())),
        Format::Text => write_text(&render(&status, now().get())),
    }
}

fn render(status: &GroupStatus, now_ms: i64) -> String {
    let GroupStatus { name, group, shares } = status;
    let lag: i64 = shares.iter().filter_map(ConsumedPartition::lag).sum();
    let is_partial = shares.iter().any(ConsumedPartition::is_unavailable);
    let note =
        if is_partial { " or more: a partition is unavailable; see `ringmain group explain`" } else { "" };
    let mut text = format!(
        "name       {name}\nstate      {}\nconsumers  {}\nassignor   {}\nlag        {lag}{note}\n",
        group.state,
        group.members.len(),
        group.protocol.as_deref().unwrap_or("-"),
    );
    text.extend(losses(name, shares).map(|losses| format!("lost       {losses}\n")));
    if !shares.is_empty() {
        let mut table =
            Table::new(&["TOPIC", ">PARTITION", ">COMMITTED", ">END", ">LAG", ">WAITING", "CONSUMER"]);
        let number = |number: Option<i64>| number.map_or("-".to_owned(), |number| number.to_string());
        for share in shares {
            let waiting = share.waits_since.map(|since| format_duration(now_ms - since.get()));
            table.row(vec![
                share.topic.clone(),
                share.partition.to_string(),
                number(share.committed.map(|(offset, _)| offset.get())),
                number(share.ends.map(|ends| ends.stored_end.get())),
                number(share.lag()),
                waiting.unwrap_or_else(|| "-".to_owned()),
                share.member.clone().unwrap_or_else(|| "-".to_owned()),
            ]);
        }
        text = format!("{text}\n{}", table.render());
    }
    if !group.members.is_empty() {
        let mut table = Table::new(&["CONSUMER", "HOST", "STEP", ">SILENT"]);
        for member in &group.members {
            let host = member.host.trim_start_matches('/');
            table.row(vec![
                member.member.clone(),
                if host.is_empty() { "-" } else { host }.to_owned(),
                member.step.clone(),
                format_duration(i64::try_from(member.silent_ms).unwrap_or(i64::MAX)),
            ]);
        }
        text = format!("{text}\n{}", table.render());
    }
    text
}

/// Says how many records the group has lost, if any.
fn losses(name: &str, shares: &[ConsumedPartition]) -> Option<String> {
    let lost: u64 = shares.iter().map(ConsumedPartition::lost).sum();
    (lost > 0)
        .then(|| format!("{lost}, deleted before it had finished them; see `ringmain group explain {name}`"))
}

fn render_queue(GroupStatus { name, group, shares }: &GroupStatus, now_ms: i64) -> String {
    let lag = match shares.iter().map(ConsumedPartition::lag).sum::<Option<i64>>() {
        None => "unknown".to_owned(),
        Some(lag) if shares.iter().any(ConsumedPartition::is_unreadable) => {
            format!("{lag} or more: a partition cannot be read; see `ringmain group explain`")
        }
        Some(lag) => lag.to_string(),
    };
    let (state, workers) = (&group.state, group.members.len());
    let mut text = format!(
        "name     {name}\ntype     share (queue)\nstate    {state}\nworkers  {workers}\nlag      {lag}\n"
    );
    text.extend(losses(name, shares).map(|losses| format!("lost     {losses}\n")));
    if !shares.is_empty() {
        let mut table = Table::new(&[
            "TOPIC",
            ">PARTITION",
            ">START",
            ">END",
            ">LAG",
            ">LOCKED",
            ">DELAYED",
            ">PENDING-LETTERS",
            ">OLDEST",
        ]);
        for (share, queue) in shares.iter().filter_map(|share| Some((share, share.queue.as_ref()?))) {
            let count = |count: u32| queue.lag.map(|_| count.to_string());
            let cells = [
                Some(share.topic.clone()),
                Some(share.partition.to_string()),
                Some(queue.start.to_string()),
                share.ends.map(|ends| ends.stored_end.to_string()),
                queue.lag.map(|lag| lag.to_string()),
                count(queue.locked),
                count(queue.delayed),
                count(queue.pending_dead_letters),
                share.waits_since.map(|since| format_duration(now_ms.saturating_sub(since.get()))),
            ];
            table.row(cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())).into());
        }
        text = format!("{text}\n{}", table.render());
    }
    if workers > 0 {
        let mut table = Table::new(&["WORKER", "CLIENT", "HOST"]);
        for member in &group.members {
            let host = member.host.trim_start_matches('/');
            table.row(vec![member.member.clone(), member.client.clone(), host.to_owned()]);
        }
        text = format!("{text}\n{}", table.render());
    }
    text
}

#[cfg(test)]
mod tests {
    use ringmain_client::{GroupMemberDescription, Offset, PartitionEnds, PartitionIndex, TimestampMs};

    use super::*;

    #[test]
    fn a_group_is_shown_with_its_partitions_and_consumers() {
        let mut status = GroupStatus { name: "billing".to_owned(), ..GroupStatus::default() };
        status.group.state = "Stable".to_owned();
        status.group.protocol = Some("range".to_owned());
        status.group.members = vec![GroupMemberDescription {
            member: "app-1".to_owned(),
            host: "/10.0.0.7".to_owned(),
            step: "assigned".to_owned(),
            silent_ms: 1_200,
            ..GroupMemberDescription::default()
        }];
        let share = ConsumedPartition {
            topic: "orders".to_owned(),
            partition: PartitionIndex(1),
            committed: Some((Offset(3), TimestampMs(1))),
            ends: Some(PartitionEnds::new(Offset(0), Offset(10))),
            member: Some("app-1".to_owned()),
            waits_since: Some(TimestampMs(1_000)),
            queue: None,
            loss: None,
        };
        let silent = ConsumedPartition { topic: "quiet".to_owned(), ..ConsumedPartition::default() };
        status.shares = vec![share, silent];
        assert_eq!(
            render(&status, 61_000),
            "name       billing\nstate      Stable\nconsumers  1\nassignor   range\n\
             lag        7 or more: a partition is unavailable; see `ringmain group explain`\n\n\
             TOPIC   PARTITION  COMMITTED  END  LAG  WAITING  CONSUMER\n\
             orders          1          3   10    7     60 s  app-1\n\
             quiet           0          -    -    -        -  -\n\n\
             CONSUMER  HOST      STEP       SILENT\n\
             app-1     10.0.0.7  assigned  1200 ms\n"
        );
    }
}
