//! Reads Avro's binary encoding, without building values.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Serialize;

use super::{Schema, Type, TypeId};
use crate::framing::{TOO_DEEP, TOO_LARGE, TRUNCATED, check_utf_8, read_bytes, read_zigzag};
use crate::{DECODED_BYTES_MAX, Malformed, PAYLOAD_DEPTH_MAX};

/// Nulls and records take no bytes, so ten bytes could claim billions of them.
const VALUES_PER_BYTE: usize = 16;
const SPARE_VALUES: usize = 256;

struct Reader<'a, const PRINTS: bool> {
    schema: &'a Schema,
    input: &'a [u8],
    values_left: usize,
    json: Vec<u8>,
}

/// Checks a payload. If `PRINTS`, returns it as plain JSON: unions are not wrapped, bytes are in base64, and decimals are strings.
pub(crate) fn read<const PRINTS: bool>(schema: &Schema, input: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut reader = Reader::<PRINTS> {
        schema,
        input,
        values_left: SPARE_VALUES + VALUES_PER_BYTE * input.len(),
        json: Vec::new(),
    };
    match schema.types[schema.root] {
        // Confluent's serializers write these without a length.
        Type::Bytes => reader.read_binary(schema.root, input.len() as u64)?,
        _ => reader.read(schema.root, 0)?,
    }
    if reader.input.is_empty() { Ok(reader.json) } else { Err("it has trailing bytes") }
}

impl<'a, const PRINTS: bool> Reader<'a, PRINTS> {
    #[inline(always)]
    fn read(&mut self, mut id: TypeId, depth: usize) -> Result<(), Malformed> {
        let types = &self.schema.types;
        if let Type::Union(branches) = &types[id] {
            id = *self.read_choice(branches)?;
        }
        match &types[id] {
            Type::Null => self.print(&()),
            Type::Boolean => self.read_array().and_then(|[byte]| self.print(&(byte != 0))),
            Type::Int => {
                let value =
                    i32::try_from(read_zigzag(&mut self.input)?).map_err(|_| "a number is out of range")?;
                self.print(&value)
            }
            Type::Long => read_zigzag(&mut self.input).and_then(|value| self.print(&value)),
            Type::Float => self.read_array().and_then(|bytes| self.print_float(f32::from_le_bytes(bytes))),
            Type::Double => self.read_array().and_then(|bytes| self.print_float(f64::from_le_bytes(bytes))),
            Type::String => self.read_string(),
            Type::Bytes => {
                read_zigzag(&mut self.input).and_then(|length| self.read_binary(id, length.cast_unsigned()))
            }
            Type::Fixed(_, size) => self.read_binary(id, *size),
            Type::Enum { symbols, .. } => self.read_choice(symbols).and_then(|symbol| self.print(symbol)),
            _ if depth >= PAYLOAD_DEPTH_MAX => Err(TOO_DEEP),
            container => self.read_container(container, depth + 1),
        }
    }

    fn read_container(&mut self, container: &Type, depth: usize) -> Result<(), Malformed> {
        let is_array = matches!(container, Type::Array(_));
        self.punctuate(if is_array { b'[' } else { b'{' });
        if let Type::Record(_, fields) = container {
            self.count_values(fields.len() as u64)?;
            for field in fields {
                self.print(&field.names.name)?;
                self.punctuate(b':');
                self.read(field.kind, depth)?;
                self.punctuate(b',');
            }
        }
        while let Type::Array(item) | Type::Map(item) = container
            && let count @ 1.. = self.read_block_header()?
        {
            for _ in 0..count {
                if !is_array {
                    self.read_string()?;
                    self.punctuate(b':');
                }
                self.read(*item, depth)?;
                self.punctuate(b',');
            }
        }
        self.json.pop_if(|last| *last == b',');
        self.punctuate(if is_array { b']' } else { b'}' });
        Ok(())
    }

    fn read_block_header(&mut self) -> Result<u64, Malformed> {
        let count = read_zigzag(&mut self.input)?;
        if count < 0 {
            // The block's size, for readers that skip it.
            read_zigzag(&mut self.input)?;
        }
        self.count_values(count.unsigned_abs()).map(|()| count.unsigned_abs())
    }

    fn count_values(&mut self, count: u64) -> Result<(), Malformed> {
        self.values_left =
            self.values_left.checked_sub(count as usize).ok_or("it has too many values for its size")?;
        Ok(())
    }

    #[inline]
    fn read_choice<T>(&mut self, choices: &'a [T]) -> Result<&'a T, Malformed> {
        let index = usize::try_from(read_zigzag(&mut self.input)?).map_err(|_| "a number is out of range")?;
        choices.get(index).ok_or("it names a branch or a symbol that the schema lacks")
    }

    #[inline]
    fn read_array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (bytes, rest) = self.input.split_first_chunk().ok_or(TRUNCATED)?;
        self.input = rest;
        Ok(*bytes)
    }

    #[inline]
    fn read_string(&mut self) -> Result<(), Malformed> {
        let length = read_zigzag(&mut self.input)?;
        let bytes = read_bytes(&mut self.input, length.cast_unsigned())?;
        check_utf_8(bytes)?;
        if PRINTS { self.print(&String::from_utf8_lossy(bytes)) } else { Ok(()) }
    }

    fn read_binary(&mut self, id: TypeId, length: u64) -> Result<(), Malformed> {
        let bytes = read_bytes(&mut self.input, length)?;
        if !PRINTS {
            return Ok(());
        }
        let decimal = self.schema.scales.get(&id).and_then(|&scale| format_decimal(bytes, scale.into()));
        self.print(&decimal.unwrap_or_else(|| BASE64_STANDARD.encode(bytes)))
    }

    #[inline]
    fn print_float<T: Copy + Into<f64> + Serialize>(&mut self, value: T) -> Result<(), Malformed> {
        if PRINTS && !value.into().is_finite() {
            self.print(&value.into().to_string())
        } else {
            self.print(&value)
        }
    }

    #[inline]
    fn print(&mut self, value: &impl Serialize) -> Result<(), Malformed> {
        if PRINTS
            && (self.json.len() > DECODED_BYTES_MAX || serde_json::to_writer(&mut self.json, value).is_err())
        {
            return Err(TOO_LARGE);
        }
        Ok(())
    }

    #[inline]
    fn punctuate(&mut self, byte: u8) {
        if PRINTS {
            self.json.push(byte);
        }
    }
}

/// Returns `None` beyond 128 bits.
fn format_decimal(bytes: &[u8], scale: usize) -> Option<String> {
    let (first, rest) = bytes.split_first()?;
    let unscaled = rest.iter().try_fold(i128::from(first.cast_signed()), |high, &low| {
        Some(high.checked_mul(256)? | i128::from(low))
    })?;
    let mut text =
        format!("{}{:02$}", if unscaled < 0 { "-" } else { "" }, unscaled.unsigned_abs(), scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    Some(text)
}
