//! Code shared by the commands that move partitions: their flags, and requesting, awaiting and displaying moves.

use std::time::{Duration, Instant};

use clap::Args;
use ringmain_base::units::format_size;
use ringmain_client::Client;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::layout::{LayoutResponse, MoveProgress, PartitionMove, ReassignRequest};

use crate::clock::instant;
use crate::common::Format;
use crate::failure::Failure;
use crate::output::{Progress, Table};
use crate::session::Interrupts;
use crate::size::parse_byte_rate;
use crate::time::parse_duration;

/// Maximum number of partitions in one request, so that its body fits even with the longest names.
pub(super) const MOVES_PER_REQUEST: usize = 2_000;
/// The polling interval while waiting.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The exit code after Ctrl-C, by shell convention.
const EXIT_INTERRUPTED: u8 = 130;
/// The message after Ctrl-C.
const INTERRUPTED: &str =
    "interrupted: only the waiting ends, and the move goes on; see `ringmain cluster reassign --status`";

#[derive(Debug, Args)]
pub(super) struct MoveArguments {
    /// Bytes per second that each node may send, and receive, for moves until all are done; off for no limit.
    #[arg(long, value_name = "SIZE|off", value_parser = parse_throttle)]
    pub(super) throttle: Option<u64>,
    /// Wait at most this many seconds until the moves are done; they continue without this command.
    #[arg(long, value_name = "SECONDS", value_parser = parse_duration)]
    wait: Option<Duration>,
}

fn parse_throttle(text: &str) -> Result<u64, String> {
    match text {
        "off" => Ok(0),
        _ => Some(parse_byte_rate(text)?)
            .filter(|&bytes| bytes > 0)
            .ok_or_else(|| "nothing would move at 0; off lifts a throttle".to_owned()),
    }
}

impl MoveArguments {
    /// Returns the cluster's layout. With `--wait`, returns once it `is_done` or the time is up.
    pub(super) async fn layout(
        &self,
        client: &Client,
        format: Format,
        is_done: impl Fn(&LayoutResponse) -> bool,
    ) -> Result<LayoutResponse, Failure> {
        let until = instant() + self.wait.unwrap_or_default();
        let progress = Progress::new(format == Format::Text && self.wait.is_some());
        let polling = Self::fetch_layout(client, until, &progress, is_done);
        if self.wait.is_none() {
            return polling.await;
        }
        let mut interrupts = Interrupts::listen()?;
        tokio::select! {
            layout = polling => layout,
            () = interrupts.next() => Err(Failure::from_message(EXIT_INTERRUPTED, "interrupted", INTERRUPTED)),
        }
    }

    async fn fetch_layout(
        client: &Client,
        until: Instant,
        progress: &Progress,
        is_done: impl Fn(&LayoutResponse) -> bool,
    ) -> Result<LayoutResponse, Failure> {
        loop {
            let layout = client.layout(false).await?;
            if is_done(&layout) || instant() >= until {
                return Ok(layout);
            }
            progress.show(
                layout.under_way.iter().find(|message| message.contains("moving")).map_or("", String::as_str),
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Fails if `--wait` was given and the operation is not done.
    pub(super) fn check_waited(&self, is_done: bool) -> Result<(), Failure> {
        if is_done || self.wait.is_none() {
            return Ok(());
        }
        let failure = Failure::failed("still_moving", "the time of --wait is over, and it is not done yet");
        Err(failure.hint("it goes on; see `ringmain cluster reassign --status`"))
    }
}

/// Returns whether no move is in progress or planned. A node that has not yet learned of its cluster knows no members.
pub(super) fn is_idle(layout: &LayoutResponse) -> bool {
    layout.moves.is_empty() && layout.moves_planned == 0 && !layout.nodes.is_empty()
}

/// Requests these moves.
pub(super) async fn request_moves(
    client: &Client,
    moves: &[PartitionMove],
    throttle: Option<u64>,
) -> Result<(), Failure> {
    if moves.is_empty() {
        return Ok(client.reassign(ReassignRequest { moves: Vec::new(), throttle }).await?);
    }
    for (number, some) in moves.chunks(MOVES_PER_REQUEST).enumerate() {
        let outcome = client.reassign(ReassignRequest { moves: some.to_vec(), throttle }).await;
        outcome.map_err(|error| match number * MOVES_PER_REQUEST {
            0 => Failure::from(error),
            taken => Failure::from(error).followed_by(&format!(" (the first {taken} partitions are moving)")),
        })?;
    }
    Ok(())
}

/// Formats node ids as a comma-separated list.
pub(super) fn list(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Renders the moves in progress and what they wait for.
pub(super) fn status(layout: &LayoutResponse) -> String {
    if layout.under_way.is_empty() {
        return "nothing is moving\n".to_owned();
    }
    let mut table = Table::new(&["TOPIC", ">PARTITION", "FROM", "TO", ">LEFT", "WAITS FOR"]);
    for MoveProgress { topic, index, from, to, bytes_left, waits_for } in &layout.moves {
        let left = bytes_left.map_or_else(|| "-".to_owned(), format_size);
        table.row(vec![topic.clone(), index.to_string(), list(from), list(to), left, list(waits_for)]);
    }
    let table = if layout.moves.is_empty() { String::new() } else { table.render() };
    let throttle = layout
        .throttle
        .map(|bytes| format!("throttle: {}/s for each node and direction\n", format_size(bytes)));
    format!("{table}{}\n{}", layout.under_way.join("\n"), throttle.unwrap_or_default())
}
