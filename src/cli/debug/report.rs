//! Prints the results of inspecting a file, one line per item, as text or JSON.

use std::fmt::Display;
use std::io::{self, BufWriter, Write};

use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;
use serde::Serialize;

use super::chunk_reader::ChunkReader;

/// A writer of report lines.
pub(super) struct Report<W: Write> {
    out: W,
    format: Format,
}

/// Damage in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Damage {
    /// The start of the damage, in bytes from the start of the file.
    pub(super) position: u64,
    /// A description of the damage.
    pub(super) reason: String,
}

impl<W: Write> Report<W> {
    /// Creates a report that writes to `out`.
    pub(super) const fn new(out: W, format: Format) -> Self {
        Self { out, format }
    }

    /// Returns whether the output is human-readable text.
    pub(super) fn is_text(&self) -> bool {
        self.format == Format::Text
    }

    /// Writes `line` as text or as one JSON object.
    ///
    /// # Errors
    /// Returns an error if the write fails.
    pub(super) fn line(&mut self, line: &(impl Serialize + Display)) -> Result<(), Failure> {
        match self.format {
            Format::Text => writeln!(self.out, "{line}")?,
            Format::Json => {
                let document = serde_json::to_string(line).expect("documents have text for keys");
                writeln!(self.out, "{document}")?;
            }
        }
        Ok(())
    }
}

/// Prints a file's report to stdout. Fails if damage was found.
pub(super) fn print_to_stdout(
    pieces: &mut ChunkReader,
    format: Format,
    hint: &str,
    print: impl FnOnce(
        &mut ChunkReader,
        &mut Report<BufWriter<io::StdoutLock<'static>>>,
    ) -> Result<Option<Damage>, Failure>,
) -> Result<(), Failure> {
    let mut report = Report::new(BufWriter::new(io::stdout().lock()), format);
    let damage = print(pieces, &mut report)?;
    report.out.flush()?;
    match damage {
        None => Ok(()),
        Some(Damage { position, reason }) => {
            let message = format!("{} is damaged at byte {position}: {reason}", pieces.name());
            Err(Failure::failed("damaged", message).hint(hint))
        }
    }
}
