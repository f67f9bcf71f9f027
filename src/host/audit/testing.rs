//! Captures the audit log in tests.

use core::cell::RefCell;
use std::io;
use std::sync::Once;

use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

use crate::access::login::{Demand, Logins};
use crate::host::testing::TestNode;

thread_local! {
    /// A [`TestNode`] runs on the thread of its test, so tests do not see each other's lines.
    static LOG: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

struct ThreadLog;

impl io::Write for ThreadLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.with_borrow_mut(|log| log.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A node that logs changes and permits everything.
pub(crate) fn node(shards: u16) -> TestNode {
    static CAPTURE: Once = Once::new();
    CAPTURE.call_once(|| {
        let lines = tracing_subscriber::fmt::layer().with_writer(|| ThreadLog).with_ansi(false);
        let lines = lines.without_time().with_level(false).with_target(false);
        let audit = Targets::new().with_target("ringmain::audit", LevelFilter::INFO);
        tracing::subscriber::set_global_default(tracing_subscriber::registry().with(audit).with(lines))
            .expect("no other test installs a subscriber");
        tracing::callsite::rebuild_interest_cache();
    });
    TestNode::new(shards, |host| host.with_logins(Logins::new(Demand::Optional, &[7; 32])))
}

/// The audit lines that this thread has written since the last call.
pub(crate) fn take_lines() -> Vec<String> {
    String::from_utf8(LOG.take()).unwrap().lines().map(str::to_owned).collect()
}
