//! Kafka's encoding of numbers, strings, arrays and tagged fields, and the table macro from which messages are derived.

mod elements;
mod error;
mod field;
mod reader;
mod records;
mod repaired;
mod short_list;
mod table;
mod writer;

pub use self::elements::{Elements, Written};
pub use self::error::DecodeError;
pub(in crate::kafka) use self::field::{Field, covers, differs, read_maybe_null, write_present};
pub use self::reader::ELEMENTS_MAX;
pub(in crate::kafka) use self::reader::{Reader, as_text};
pub use self::records::Records;
pub use self::repaired::RepairedTexts;
pub use self::short_list::ShortList;
pub(in crate::kafka) use self::table::{bytes_of, write_field, write_tagged_field};
pub(in crate::kafka) use self::table::{
    default_of, read_field, read_tagged_field, table, versions_advertised,
};
pub use self::writer::Encoded;
pub(in crate::kafka) use self::writer::Writer;
