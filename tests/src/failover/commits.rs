//! Groups that commit offsets during faults. Every acknowledged commit must be found at the end.
//!
//! Each group commits only once. A request that a node received before it was paused may be executed much later, and would revert a newer
//! commit of the same group, as with Kafka.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use ringmain_client::{Client, ClientConfig, ClientError, GroupOffset, Offset};
use tokio::runtime::{Builder, Runtime};

use super::{FailoverError, TOPIC};
use ringmain_sim::history::History;

/// The interval between two commits.
const COMMITTED_EVERY: Duration = Duration::from_millis(200);

/// The running commit workload.
pub(super) struct Commits {
    is_over: Arc<AtomicBool>,
    /// Returns the groups whose commits were acknowledged.
    thread: JoinHandle<Result<Vec<u32>, ClientError>>,
}

impl Commits {
    /// Starts committing for one group after another, through whichever of these brokers responds.
    pub(super) fn start(brokers: String) -> std::io::Result<Self> {
        let runtime = runtime()?;
        let is_over = Arc::new(AtomicBool::new(false));
        let is_enough = Arc::clone(&is_over);
        let thread = std::thread::spawn(move || runtime.block_on(commit(&brokers, &is_enough)));
        Ok(Self { is_over, thread })
    }

    /// Stops committing, and fetches each group's committed offset.
    pub(super) fn finish(self, brokers: &str, history: &mut History) -> Result<(), FailoverError> {
        self.is_over.store(true, Ordering::Relaxed);
        let committed = self.thread.join().expect("clients do not panic")?;
        if committed.is_empty() {
            return Err(FailoverError::Groups("none could commit anything".to_owned()));
        }
        runtime()?.block_on(look(brokers, &committed, history))?;
        Ok(())
    }
}

fn runtime() -> std::io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

async fn commit(brokers: &str, is_over: &AtomicBool) -> Result<Vec<u32>, ClientError> {
    let client = Client::connect(brokers, ClientConfig::default()).await?;
    let mut committed = Vec::new();
    let mut group = 0;
    while !is_over.load(Ordering::Relaxed) {
        let offset = GroupOffset {
            topic: TOPIC.to_owned(),
            offset: Offset(offset_of(group)),
            ..GroupOffset::default()
        };
        // A commit without a response, or with an error, may or may not have taken effect.
        if client.commit_offsets(&name(group), vec![offset]).await.is_ok() {
            committed.push(group);
        }
        group += 1;
        tokio::time::sleep(COMMITTED_EVERY).await;
    }
    Ok(committed)
}

async fn look(brokers: &str, committed: &[u32], history: &mut History) -> Result<(), ClientError> {
    let client = Client::connect(brokers, ClientConfig::default()).await?;
    for &group in committed {
        let found = client.committed_offsets(&name(group)).await?;
        let found = found.first().map(|found| found.offset.get());
        history.handle_committed_offset(group, offset_of(group), found);
    }
    Ok(())
}

fn name(group: u32) -> String {
    format!("group-{group}")
}

/// Returns a distinct offset for each group.
fn offset_of(group: u32) -> i64 {
    i64::from(group) + 1
}
