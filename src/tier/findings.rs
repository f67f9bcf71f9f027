//! What the latest backup and the tier are known to lack. The controller reports it, and keeps it in the bucket, so that a restart or an
//! election does not end the report before the next check.
//!
//! ```text
//! findings/latest: one line of text for each; absent if there are none
//! ```

use core::cell::RefCell;
use core::convert::Infallible;
use core::time::Duration;

use crate::cut::{self, Cut};
use crate::remote::Result;
use crate::service::Service;

const DIRECTORY: &str = "findings/";
const KEY: &str = "findings/latest";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long a start or a command waits for the stored findings.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The number of findings that the status names.
const NAMED_MAX: usize = 10;
/// Begins each problem in the status.
pub(crate) const INCOMPLETE: &str = "the bucket is incomplete";

/// Each part is `None` until this node has learned it as the controller.
#[derive(Default)]
pub(crate) struct State {
    /// What the last check has found missing, and has not repaired.
    missing: RefCell<Option<Vec<String>>>,
    /// The partitions that the latest backup could not take.
    left_out: RefCell<Option<Vec<String>>>,
    /// What the bucket says.
    stored: futures_util::lock::Mutex<Option<Vec<String>>>,
}

impl State {
    /// Returns what the last check has found missing.
    pub(crate) fn missing(&self) -> Vec<String> {
        self.missing.borrow().clone().unwrap_or_default()
    }

    /// Returns the problems for the node's status.
    pub(crate) fn problems(&self) -> Vec<String> {
        let all = self.all();
        let more = all.len().checked_sub(NAMED_MAX + 1).map(|more| format!("and {} more", more + 1));
        let describe = |problem: &String| {
            let remedy = if cut::is_lack(problem) {
                "; once they take records again, make another backup"
            } else {
                ""
            };
            format!("{INCOMPLETE}: {problem}{remedy}")
        };
        all.iter().take(NAMED_MAX).chain(&more).map(describe).collect()
    }

    fn all(&self) -> Vec<String> {
        let mut all = self.left_out.borrow().clone().unwrap_or_default();
        all.extend(self.missing());
        all
    }
}

/// Records the result of a check.
pub(crate) fn set_missing(service: &Service, problems: Vec<String>) {
    service.findings.missing.replace(Some(problems));
    publish(service);
}

/// Records the latest backup.
pub(crate) fn set_latest(service: &Service, cut: &Cut) {
    service.findings.left_out.replace(Some(cut.lacks().cloned().collect()));
    publish(service);
}

fn publish(service: &Service) {
    service.stats.missing_ranges.set(service.findings.all().len() as u64);
}

pub(crate) async fn run(service: &Service) -> Infallible {
    loop {
        if let Err(error) = synchronize(service).await {
            tracing::debug!("the findings are compared with those in the bucket later: {error}");
        }
        service.node.sleep(POLL_INTERVAL).await;
    }
}

/// Reads or stores the findings now. If that fails or takes long, [`run`] does it later.
pub(crate) async fn try_synchronize(service: &Service) {
    service.node.within(TIMEOUT, synchronize(service)).await;
}

/// Takes over the findings of the previous controller, and stores those that have changed since.
async fn synchronize(service: &Service) -> Result<()> {
    let state = &service.findings;
    let mut stored = state.stored.lock().await;
    if !service.node.role().await.is_controller() {
        *stored = None;
        state.missing.replace(None);
        state.left_out.replace(None);
        publish(service);
        return Ok(());
    }
    service.ownership.token()?;
    let tier = service.tier()?;
    if stored.is_none() {
        let mut lines: Vec<String> = Vec::new();
        if tier.list(DIRECTORY).await?.iter().any(|key| key == KEY) {
            let text = tier.get(KEY, None).await?;
            lines.extend(String::from_utf8_lossy(&text).lines().map(str::to_owned));
        }
        let (left_out, missing): (Vec<String>, Vec<String>) =
            lines.iter().cloned().partition(|line| cut::is_lack(line));
        state.left_out.borrow_mut().get_or_insert(left_out);
        state.missing.borrow_mut().get_or_insert(missing);
        *stored = Some(lines);
        publish(service);
    }
    let all = state.all();
    if stored.as_ref() != Some(&all) {
        if all.is_empty() {
            tier.delete(KEY).await?;
        } else {
            tier.put(KEY, vec![all.join("\n").into()]).await?;
        }
        *stored = Some(all);
    }
    Ok(())
}
