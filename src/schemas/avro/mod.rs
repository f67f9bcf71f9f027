//! Avro. Where the specification leaves room, this follows Apache Avro's Java library.

mod compatibility;
mod parser;
mod payload;

use std::collections::BTreeMap;

pub(crate) use self::compatibility::check_reads;
pub(crate) use self::parser::parse;
pub(crate) use self::payload::read;

/// An index into [`Schema::types`].
type TypeId = usize;

#[derive(Debug, Default)]
pub(crate) struct Schema {
    types: Vec<Type>,
    root: TypeId,
    /// The scales of the types that are decimals.
    scales: BTreeMap<TypeId, u8>,
    /// The canonical text. Unlike Avro's Parsing Canonical Form, it has all attributes.
    pub(crate) text: String,
}

#[derive(Debug)]
#[repr(u8)]
enum Type {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record(Names, Vec<Field>),
    Enum { names: Names, symbols: Vec<String>, has_default: bool },
    Fixed(Names, u64),
}

/// For a type, these are full names.
#[derive(Clone, Debug)]
struct Names {
    name: String,
    aliases: Vec<String>,
}

#[derive(Debug)]
struct Field {
    names: Names,
    kind: TypeId,
    has_default: bool,
}

impl Schema {
    pub(crate) fn record_name(&self) -> &str {
        self.types[self.root].name()
    }
}

impl Type {
    fn primitive(name: &str) -> Option<Self> {
        let all = [
            Self::Null,
            Self::Boolean,
            Self::Int,
            Self::Long,
            Self::Float,
            Self::Double,
            Self::Bytes,
            Self::String,
        ];
        all.into_iter().find(|it| it.name() == name)
    }

    const fn names(&self) -> Option<&Names> {
        match self {
            Self::Record(names, _) | Self::Enum { names, .. } | Self::Fixed(names, _) => Some(names),
            _ => None,
        }
    }

    /// Returns the name that is unique within a union.
    fn name(&self) -> &str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(names, _) | Self::Enum { names, .. } | Self::Fixed(names, _) => &names.name,
        }
    }
}

/// Returns the namespace and the simple name.
fn split_name(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}
