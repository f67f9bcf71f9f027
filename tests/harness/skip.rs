//! Reports that a test could not run on this host. `cargo ci` counts the skip, and treats it as a failure on the CI server.

use std::fs::OpenOptions;
use std::io::{self, Write};

/// Environment variable with the path of the file that `cargo ci` collects skips in.
const FILE_VARIABLE: &str = "RINGMAIN_CI_SKIPS";

/// Reports that `test` did not run, and `why`. The caller should return immediately afterwards. Call at most once per test.
///
/// Writes `SKIPPED test: why` to standard error, bypassing the test harness's capture, and appends the same line to the file named by
/// `RINGMAIN_CI_SKIPS`, if set.
///
/// # Panics
/// Panics if either write fails: an unreported skip would look like a passed test.
pub fn skip(test: &str, why: &str) {
    let line = format!("SKIPPED {test}: {}\n", why.replace('\n', " "));
    io::stderr().write_all(line.as_bytes()).expect("standard error takes the skip");
    if let Some(path) = std::env::var_os(FILE_VARIABLE) {
        // A single write in append mode, so that lines from concurrent tests do not interleave.
        let mut file =
            OpenOptions::new().create(true).append(true).open(path).expect("the file of skips opens");
        file.write_all(line.as_bytes()).expect("the file of skips takes the skip");
    }
}
