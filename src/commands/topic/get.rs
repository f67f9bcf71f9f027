//! `topic get`: prints the latest record of a key.

use std::ffi::OsString;
use std::io::Write;

use clap::Args;
use ringmain_admin::documents::RecordDocument;

use super::unknown::explain;
use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::output::{unbuffered_stdout, write_document};
use crate::session::with_client;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ringmain topic get accounts ann
  ringmain topic get accounts ann --format json   # with the offset

The topic needs key.index=true. The exit code is 1 if the key is absent.")]
pub struct GetArguments {
    /// The topic.
    topic: String,
    /// The key.
    key: OsString,
    #[command(flatten)]
    broker: BrokerArguments,
}

pub(super) fn run(GetArguments { topic, key, broker }: &GetArguments, format: Format) -> Result<(), Failure> {
    let record = with_client(broker, async |client| match client.get(topic, key.as_encoded_bytes()).await {
        Ok(record) => Ok(record),
        Err(error) => Err(explain(&client, topic, error).await),
    })?;
    let record = record.ok_or_else(|| {
        Failure::failed("key_not_found", format!("topic {topic:?} has no key {:?}", key.to_string_lossy()))
    })?;
    match format {
        Format::Json => write_document(&RecordDocument::new(&record)),
        Format::Text => {
            Ok(unbuffered_stdout()?
                .write_all(&[record.value.as_deref().unwrap_or_default(), b"\n"].concat())?)
        }
    }
}
