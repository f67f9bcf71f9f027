//! Reports problems that must not go unnoticed.

use std::io::{self, Write};

use tracing::dispatcher::get_default;
use tracing::subscriber::NoSubscriber;

/// Logs a warning, or writes it to stderr if the program has no `tracing` subscriber.
pub(super) fn log_warning(message: &str) {
    if has_subscriber() {
        tracing::warn!("{message}");
    } else {
        // If stderr fails, there is nowhere left to report to.
        let _ = writeln!(io::stderr(), "ringmain-client: {message}");
    }
}

fn has_subscriber() -> bool {
    get_default(|log| !log.is::<NoSubscriber>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_without_a_log_is_reported_from_one_that_has_one() {
        assert!(!has_subscriber());
        tracing::subscriber::with_default(tracing_subscriber::fmt().finish(), || assert!(has_subscriber()));
    }
}
