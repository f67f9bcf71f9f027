//! The specification's schema resolution.

use core::mem::discriminant;
use std::collections::{BTreeMap, BTreeSet};

use super::{Field, Schema, Type, TypeId, split_name};
use crate::comparison::Memo;

struct Comparison<'a> {
    reader: &'a [Type],
    writer: &'a [Type],
    memo: Memo<(TypeId, TypeId)>,
}

pub(crate) fn check_reads(reader: &Schema, writer: &Schema) -> Result<(), String> {
    let mut comparison = Comparison { reader: &reader.types, writer: &writer.types, memo: Memo::default() };
    let result = comparison.check(reader.root, writer.root);
    comparison.memo.conclude(result, split_name(reader.types[reader.root].name()).1)
}

impl Comparison<'_> {
    fn check(&mut self, reader: TypeId, writer: TypeId) -> Result<(), String> {
        let Some(mark) = self.memo.begin((reader, writer))? else { return Ok(()) };
        let result = self.compare(reader, writer);
        self.memo.end(mark, result)
    }

    fn compare(&mut self, reader_id: TypeId, writer_id: TypeId) -> Result<(), String> {
        let (reader, writer) = (&self.reader[reader_id], &self.writer[writer_id]);
        match (reader, writer) {
            (_, Type::Union(branches)) => {
                branches.iter().try_for_each(|&branch| self.check(reader_id, branch))
            }
            (Type::Union(branches), _) => {
                self.memo.charge(branches.len() / 16)?;
                let mut result = Err(format!(": the reader's union has no branch for {}", writer.name()));
                for &branch in branches {
                    if result.is_err() && is_match(&self.reader[branch], writer) {
                        result = self.check(branch, writer_id);
                    }
                }
                result
            }
            _ if !is_match(reader, writer) => Err(format!(
                ": it is written as {}, which cannot be read as {}",
                writer.name(),
                reader.name()
            )),
            (Type::Array(reader), Type::Array(writer)) | (Type::Map(reader), Type::Map(writer)) => {
                self.check(*reader, *writer).map_err(|problem| format!("[]{problem}"))
            }
            (Type::Fixed(_, read), Type::Fixed(_, written)) if read != written => {
                Err(format!(": it is written with {written} bytes, and read with {read}"))
            }
            (Type::Enum { symbols: known, has_default: false, .. }, Type::Enum { symbols, .. }) => {
                self.memo.charge(known.len() + symbols.len())?;
                let known = BTreeSet::from_iter(known);
                let unknown = symbols.iter().find(|symbol| !known.contains(symbol));
                unknown.map_or(Ok(()), |symbol| {
                    Err(format!(": the reader's enum has neither the symbol {symbol} nor a default"))
                })
            }
            (Type::Record(_, read), Type::Record(_, written)) => self.compare_fields(read, written),
            _ => Ok(()),
        }
    }

    fn compare_fields(&mut self, read: &[Field], written: &[Field]) -> Result<(), String> {
        self.memo.charge(read.len() + written.len())?;
        let written = BTreeMap::from_iter(written.iter().map(|field| (&field.names.name, field.kind)));
        read.iter().try_for_each(|Field { names, kind, has_default }| {
            let mut found = BTreeSet::from_iter(names.aliases.iter().chain([&names.name]))
                .into_iter()
                .filter_map(|name| written.get(name));
            let result = match (found.next(), found.next()) {
                (Some(&written), None) => self.check(*kind, written),
                (Some(_), Some(_)) => {
                    Err(": its name and aliases match several fields of the writer".to_owned())
                }
                (None, _) if *has_default => Ok(()),
                (None, _) => {
                    Err(": the writer lacks this field, and the reader has no default for it".to_owned())
                }
            };
            result.map_err(|problem| format!(".{}{problem}", names.name))
        })
    }
}

/// Returns whether two types match, whatever they contain.
fn is_match(reader: &Type, writer: &Type) -> bool {
    use Type::{Bytes, Double, Float, Int, Long, String};
    let names_match = || {
        reader.names().zip(writer.names()).is_none_or(|(read, written)| {
            split_name(&read.name).1 == split_name(&written.name).1 || read.aliases.contains(&written.name)
        })
    };
    discriminant(reader) == discriminant(writer) && names_match()
        || matches!(
            (reader, writer),
            (Long, Int)
                | (Float, Int | Long)
                | (Double, Int | Long | Float)
                | (Bytes, String)
                | (String, Bytes)
        )
}
