//! Tests mirrors with real brokers, and with Kafka as a source.

pub mod kafka;
mod link;
pub mod measure;
pub mod regions;
pub mod sites;

use ringmain_client::blocking::Client;
use ringmain_tests::outcome::{Outcome, ensure_eventually};
use ringmain_wire::native::mirror::{MirrorRequest, MirrorStatus};

/// Waits until the cluster's mirrors are in a state that `accepts`, and shows their status if they never are.
fn wait_for_mirror(client: &Client, what: &str, accepts: impl Fn(&MirrorStatus) -> bool) -> Outcome {
    let mut last = Ok(Vec::new());
    ensure_eventually(what, || {
        last = client.mirror(MirrorRequest::Status(None));
        Ok(last.iter().flatten().any(|mirror| !mirror.is_promoted && accepts(mirror)))
    })
    .map_err(|error| format!("{error}: {last:#?}").into())
}

/// Returns whether the mirror has copied something to each of exactly `partitions` partitions.
fn is_copying(mirror: &MirrorStatus, partitions: usize) -> bool {
    let all = || mirror.topics.iter().flat_map(|topic| &topic.partitions);
    all().count() == partitions && all().all(|partition| partition.end.is_some_and(|end| end.get() > 0))
}
