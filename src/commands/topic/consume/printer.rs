//! Writes records to stdout: in large writes while they keep arriving, and immediately when they stop.

use std::fs::File;
use std::io::Write;

use ringmain_admin::documents::{JobDocument, RecordDocument};
use ringmain_admin::schemas::Decoder;
use ringmain_client::Record;

use super::template::Template;
use crate::common::Format;
use crate::failure::{Failure, note};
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
    decoder: Option<Decoder>,
    has_warned: bool,
    stdout: File,
    buffer: Vec<u8>,
}

impl Printer {
    /// # Errors
    /// Returns an error if there is no standard output.
    pub(super) fn new(form: RecordFormat, decoder: Option<Decoder>) -> Result<Self, Failure> {
        Ok(Self {
            form,
            decoder,
            has_warned: false,
            stdout: unbuffered_stdout()?,
            buffer: Vec::with_capacity(2 * BUFFER_BYTES),
        })
    }

    /// Buffers one record, and flushes if the buffer is full.
    ///
    /// # Errors
    /// Returns an error if writing to stdout fails.
    pub(super) async fn print(&mut self, record: &Record) -> Result<(), Failure> {
        let decoded = if self.decoder.is_some() { Box::pin(self.decode(record)).await? } else { None };
        render(&self.form, decoded.as_ref().unwrap_or(record), &mut self.buffer);
        if self.buffer.len() >= BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    /// Writes one job immediately.
    ///
    /// # Errors
    /// Returns an error if writing to stdout fails.
    pub(super) async fn print_job(&mut self, record: &Record, delivery_count: u16) -> Result<(), Failure> {
        if matches!(self.form, RecordFormat::Json) {
            let decoded = self.decode(record).await?;
            return write_document(&JobDocument::new(
                decoded.as_ref().unwrap_or(record),
                delivery_count,
                None,
            ));
        }
        self.print(record).await?;
        self.flush()
    }

    /// Reports the first record that cannot be decoded.
    async fn decode(&mut self, record: &Record) -> Result<Option<Record>, Failure> {
        let Some(decoder) = &mut self.decoder else { return Ok(None) };
        let decoded = decoder.decode(record).await?;
        let error =
            [&decoded.value, &decoded.key].into_iter().flatten().find_map(|part| part.error.as_deref());
        let error = error
            .or((record.value.is_some() && decoded.value.is_none()).then_some("its value names no schema"));
        if let Some(error) = error.filter(|_| !core::mem::replace(&mut self.has_warned, true)) {
            let format = if matches!(self.form, RecordFormat::Json) { Format::Json } else { Format::Text };
            let message = format!(
                "what cannot be decoded is printed as it is, first at {}/{}: {error}",
                record.partition, record.offset
            );
            note(format, "not_decoded", &message);
        }
        Ok(Some(decoded.apply_to(record)))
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
