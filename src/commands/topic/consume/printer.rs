//! Writes records to stdout: in large writes while they keep arriving, and immediately when they stop.

use std::fs::File;
use std::io::Write;

use ringmain_admin::documents::{JobDocument, RecordDocument};
use ringmain_client::Record;

use super::template::Template;
use crate::failure::Failure;
use crate::output::{unbuffered_stdout, write_document};

/// The buffer is flushed when it reaches this size.
const BUFFER_BYTES: usize = 64 * 1024;

/// The output format of a record.
#[derive(Clone, Debug)]
pub(super) enum RecordFormat {
    /// The value followed by a newline.
    Value,
    /// Formatted with a template.
    Template(Template),
    /// One JSON object per line.
    Json,
}

/// Writes records to stdout.
#[derive(Debug)]
pub(super) struct Printer {
    form: RecordFormat,
    stdout: File,
    buffer: Vec<u8>,
}

impl Printer {
    /// # Errors
    /// Returns an error if there is no standard output.
    pub(super) fn new(form: RecordFormat) -> Result<Self, Failure> {
        Ok(Self { form, stdout: unbuffered_stdout()?, buffer: Vec::with_capacity(2 * BUFFER_BYTES) })
    }

    /// Buffers one record, and flushes if the buffer is full.
    ///
    /// # Errors
    /// Returns an error if writing to stdout fails.
    pub(super) fn print(&mut self, record: &Record) -> Result<(), Failure> {
        render(&self.form, record, &mut self.buffer);
        if self.buffer.len() >= BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    /// Writes one job immediately.
    ///
    /// # Errors
    /// Returns an error if writing to stdout fails.
    pub(super) fn print_job(&mut self, record: &Record, delivery_count: u16) -> Result<(), Failure> {
        if matches!(self.form, RecordFormat::Json) {
            return write_document(&JobDocument::new(record, delivery_count, None));
        }
        self.print(record)?;
        self.flush()
    }

    /// Writes the buffered records.
    ///
    /// # Errors
    /// Returns an error if writing to stdout fails.
    pub(super) fn flush(&mut self) -> Result<(), Failure> {
        let written = self.stdout.write_all(&self.buffer);
        self.buffer.clear();
        Ok(written?)
    }
}

fn render(form: &RecordFormat, record: &Record, out: &mut Vec<u8>) {
    match form {
        RecordFormat::Value => {
            out.extend_from_slice(record.value.as_deref().unwrap_or_default());
            out.push(b'\n');
        }
        RecordFormat::Template(template) => template.render(record, out),
        RecordFormat::Json => {
            serde_json::to_writer(&mut *out, &RecordDocument::new(record))
                .expect("writing to memory does not fail");
            out.push(b'\n');
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::template::tests::records;
    use super::*;

    fn rendered(form: &RecordFormat) -> String {
        let mut out = Vec::new();
        for record in records() {
            render(form, &record, &mut out);
        }
        String::from_utf8_lossy(&out).into_owned()
    }

    #[test]
    fn a_record_is_an_object_a_line() {
        assert_eq!(
            rendered(&RecordFormat::Json),
            "{\"topic\":\"orders\",\"partition\":3,\"offset\":70,\"timestamp_ms\":1700000000123,\"key\":\"k\",\
             \"value\":{\"base64\":\"dv8=\"},\"headers\":[{\"name\":\"a\",\"value\":\"1\"},\
             {\"name\":\"b\",\"value\":null}]}\n\
             {\"topic\":\"orders\",\"partition\":3,\"offset\":70,\"timestamp_ms\":1700000000123,\"key\":null,\
             \"value\":null,\"headers\":[]}\n"
        );
    }

    #[test]
    fn only_the_plain_form_appends_a_newline() {
        assert_eq!(rendered(&RecordFormat::Value), "v\u{fffd}\n\n");
        let template = Template::parse("%o").expect("a template");
        assert_eq!(rendered(&RecordFormat::Template(template)), "7070");
    }
}
