//! Writes results to stdout: documents, tables, and bytes as they appear in JSON.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use comfy_table::CellAlignment;
use comfy_table::presets::NOTHING;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, fstat};
use rustix::io::ioctl_fionread;
use serde::Serialize;

use super::failure::Failure;

/// How often to check for a closed stdout while there is nothing to write.
const STDOUT_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often a pipe is checked without a timer, whose millisecond would slow a fast reader down.
const PIPE_QUICK_CHECKS: u32 = 200;
/// The longest time between the later checks.
const PIPE_CHECK_INTERVAL_MAX: Duration = Duration::from_millis(10);

/// Returns stdout without the standard library's buffer, so that each write is one system call.
///
/// # Errors
/// Returns an error if there is no stdout.
pub(crate) fn unbuffered_stdout() -> Result<File, Failure> {
    let duplicate = io::stdout().as_fd().try_clone_to_owned()?;
    Ok(File::from(duplicate))
}

/// Writes text that ends in a newline.
///
/// # Errors
/// Returns an error if writing to stdout fails.
pub fn write_text(text: &str) -> Result<(), Failure> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes())?;
    stdout.flush()?;
    Ok(())
}

/// Writes one JSON document as a line.
///
/// # Errors
/// Returns an error if writing to stdout fails.
pub fn write_document(document: &impl Serialize) -> Result<(), Failure> {
    let mut line = serde_json::to_string(document).expect("documents have text for keys");
    line.push('\n');
    write_text(&line)
}

/// A text table without borders. Columns are as wide as their widest cell, and two spaces apart.
pub struct Table(comfy_table::Table);

impl Table {
    /// Creates a table with these headings. A heading that begins with `>` makes its column right-aligned.
    pub fn new(head: &[&str]) -> Self {
        let mut table = comfy_table::Table::new();
        table.load_style(NOTHING).set_header(head.iter().map(|name| name.trim_start_matches('>')));
        for (column, name) in table.column_iter_mut().zip(head) {
            let alignment = if name.starts_with('>') { CellAlignment::Right } else { CellAlignment::Left };
            column.set_padding((0, 2)).set_cell_alignment(alignment);
        }
        Self(table)
    }

    /// Adds a row.
    ///
    /// # Panics
    /// Panics if the number of cells differs from the number of headings.
    pub fn row(&mut self, cells: Vec<String>) {
        assert_eq!(cells.len(), self.0.column_iter().len(), "a row has as many cells as the head");
        self.0.add_row(cells);
    }

    /// Returns the table's lines, without trailing spaces.
    pub fn render(&self) -> String {
        self.0.trim_fmt() + "\n"
    }
}

/// How often a progress line is updated.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// The width of a progress bar.
const BAR_COLUMNS: u64 = 30;

/// Returns a progress bar, or an empty string if the total is unknown.
pub(crate) fn bar(done: u64, total: Option<u64>) -> String {
    let Some(total) = total.filter(|&total| total > 0) else { return String::new() };
    let part = |of: u64| (u128::from(done.min(total)) * u128::from(of) / u128::from(total)) as usize;
    let full = part(BAR_COLUMNS);
    format!(" [{}{}] {} %", "=".repeat(full), " ".repeat(BAR_COLUMNS as usize - full), part(100))
}

/// A progress line on stderr, updated during a long operation and erased at its end.
#[derive(Debug)]
pub struct Progress {
    shown: bool,
}

impl Progress {
    /// Creates a progress line that is shown only if `wanted` and stderr is a terminal.
    pub fn new(wanted: bool) -> Self {
        Self { shown: wanted && io::stderr().is_terminal() }
    }

    /// Replaces the previous line.
    pub fn show(&self, line: &str) {
        if self.shown {
            // A failure to show progress is no reason to stop.
            let _ = write!(io::stderr(), "\r\x1b[K{line}");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.show("");
    }
}

/// Completes when the last reader of stdout is gone, even while there is nothing to write. Never completes for a file.
pub(crate) async fn stdout_closed() {
    loop {
        tokio::time::sleep(STDOUT_CHECK_INTERVAL).await;
        if is_stdout_closed() {
            return;
        }
    }
}

fn is_stdout_closed() -> bool {
    let stdout = io::stdout();
    // `poll` always reports errors, so no events need to be requested.
    let mut fds = [PollFd::new(&stdout, PollFlags::empty())];
    let no_wait = Timespec { tv_sec: 0, tv_nsec: 0 };
    poll(&mut fds, Some(&no_wait)).is_ok() && fds[0].revents().contains(PollFlags::ERR)
}

/// Completes when the reader of stdout has taken all that was written. Only a pipe tells that, so it completes at once for anything else.
///
/// # Errors
/// Returns an error if the last reader is gone before that.
pub(crate) async fn stdout_taken() -> Result<(), Failure> {
    let stdout = io::stdout();
    if FileType::from_raw_mode(fstat(&stdout).map_err(io::Error::from)?.st_mode) != FileType::Fifo {
        return Ok(());
    }
    let mut checks = 0_u32;
    loop {
        // In this order, because a reader may take the rest and leave in between.
        let is_closed = is_stdout_closed();
        if ioctl_fionread(&stdout).map_err(io::Error::from)? == 0 {
            return Ok(());
        } else if is_closed {
            return Err(Failure::StdoutClosed);
        }
        // No event reports an empty pipe.
        checks = checks.saturating_add(1);
        match checks.checked_sub(PIPE_QUICK_CHECKS) {
            None => std::thread::yield_now(),
            Some(ms) => {
                tokio::time::sleep(Duration::from_millis(ms.into()).min(PIPE_CHECK_INTERVAL_MAX)).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_is_full_in_the_end_and_not_before() {
        assert_eq!(bar(0, Some(10)), format!(" [{}] 0 %", " ".repeat(30)));
        assert_eq!(bar(1, Some(2)), format!(" [{}{}] 50 %", "=".repeat(15), " ".repeat(15)));
        assert!(bar(u64::MAX - 1, Some(u64::MAX)).ends_with("= ] 99 %"));
        assert_eq!(bar(11, Some(10)), format!(" [{}] 100 %", "=".repeat(30)));
        assert_eq!((bar(1, None), bar(0, Some(0))), (String::new(), String::new()));
    }

    #[test]
    fn a_table_is_as_wide_as_its_widest_cells() {
        let mut table = Table::new(&["NAME", ">PARTITIONS", "ID"]);
        table.row(vec!["\u{e4}\u{f6}".to_owned(), "4".to_owned(), "x".to_owned()]);
        table.row(vec!["orders".to_owned(), "12".to_owned(), "yy".to_owned()]);
        let wanted = "NAME    PARTITIONS  ID\n\u{e4}\u{f6}               4  x\norders          12  yy\n";
        assert_eq!(table.render(), wanted);
    }

    #[test]
    fn wide_characters_take_two_columns() {
        let mut table = Table::new(&["GROUP", "ID"]);
        table.row(vec!["\u{6ce8}\u{6587}".to_owned(), "x".to_owned()]);
        assert_eq!(table.render(), "GROUP  ID\n\u{6ce8}\u{6587}   x\n");
    }
}
