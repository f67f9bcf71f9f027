//! The keywords that have no subschemas.

use std::collections::BTreeSet;

use serde_json::Value;

/// A set of JSON's types. Integers and other numbers count as two.
pub(super) type Types = u8;

pub(super) const ALL: Types = 0x7f;
const NULL: Types = 1;
const BOOLEAN: Types = 2;
const INTEGER: Types = 4;
const NUMBER: Types = INTEGER | 8;
const STRING: Types = 16;
const ARRAY: Types = 32;
const OBJECT: Types = 64;
const NAMES: [(&str, Types); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("integer", INTEGER),
    ("number", NUMBER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

/// Returns the types that a keyword constrains. An annotation has none.
pub(super) fn scope(keyword: &str) -> Types {
    match keyword {
        "type" | "enum" | "const" | "allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else" => ALL,
        "$ref" | "$dynamicRef" | "$recursiveRef" => ALL,
        "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf" => NUMBER,
        "minLength" | "maxLength" | "pattern" => STRING,
        "items" | "prefixItems" | "unevaluatedItems" | "minItems" | "maxItems" | "uniqueItems" => ARRAY,
        "contains" | "minContains" | "maxContains" => ARRAY,
        "properties"
        | "patternProperties"
        | "additionalProperties"
        | "unevaluatedProperties"
        | "propertyNames" => OBJECT,
        "required" | "minProperties" | "maxProperties" | "dependencies" | "dependentRequired"
        | "dependentSchemas" => OBJECT,
        _ => 0,
    }
}

pub(super) fn is_valid(keyword: &str, value: &Value) -> bool {
    match keyword {
        "type" => as_list(value).iter().all(|name| named(name) != 0),
        "enum" => value.is_array(),
        "required" => value.as_array().is_some_and(|names| names.iter().all(Value::is_string)),
        "pattern" | "$dynamicRef" | "$recursiveRef" => value.is_string(),
        "uniqueItems" => value.is_boolean(),
        "dependentRequired" => value.is_object(),
        "exclusiveMinimum" | "exclusiveMaximum" => value.is_number() || value.is_boolean(),
        _ if keyword == "const" || scope(keyword) == 0 => true,
        _ => value.is_number() && ["min", "max", "multipleOf"].iter().any(|it| keyword.starts_with(it)),
    }
}

/// Returns the types that a schema's own keywords allow.
pub(super) fn types_of(schema: &Value) -> Types {
    let union = |values: &[Value], of: fn(&Value) -> Types| values.iter().fold(0, |all, it| all | of(it));
    let of_value = |value: &Value| match value {
        Value::Null => NULL,
        Value::Bool(_) => BOOLEAN,
        Value::Number(number) if number.is_f64() => NUMBER,
        Value::Number(_) => INTEGER,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
    };
    let declared = schema
        .get("type")
        .map_or(if *schema == false { 0 } else { ALL }, |names| union(as_list(names), named));
    declared & values_of(schema).map_or(ALL, |values| union(values, of_value))
}

/// Checks that the writer's values of these `types` satisfy one keyword of the reader.
pub(super) fn check(keyword: &str, reader: &Value, writer: &Value, types: Types) -> Result<(), String> {
    let (read, written) = (&reader[keyword], &writer[keyword]);
    let holds = match keyword {
        "type" => {
            let further = as_list(read).iter().fold(types, |left, name| left & !named(name));
            let found = NAMES.iter().find(|(_, types)| types & further != 0);
            return found.map_or(Ok(()), |(name, _)| {
                Err(format!("/type: it may be written as {name}, which cannot be read as {read}"))
            });
        }
        "enum" | "const" => {
            let values =
                values_of(writer).ok_or_else(|| format!("/{keyword}: only the reader limits the values"))?;
            let unknown = first_missing(values.iter(), values_of(reader).unwrap_or_default());
            return unknown
                .map_or(Ok(()), |value| Err(format!("/{keyword}: the reader lacks the value {value}")));
        }
        "required" => {
            let needed = as_list(read).iter().filter(|name| {
                reader["properties"][name.as_str().unwrap_or_default()].get("default").is_none()
            });
            let optional = first_missing(needed, as_list(written));
            return optional.map_or(Ok(()), |name| {
                Err(format!(
                    "/required: the writer may leave out {name}, for which the reader has no default"
                ))
            });
        }
        "minimum" | "exclusiveMinimum" => {
            bound(reader, ["minimum", "exclusiveMinimum"], 1.0)
                <= bound(writer, ["minimum", "exclusiveMinimum"], 1.0)
        }
        "maximum" | "exclusiveMaximum" => {
            bound(reader, ["maximum", "exclusiveMaximum"], -1.0)
                <= bound(writer, ["maximum", "exclusiveMaximum"], -1.0)
        }
        "minLength" | "minItems" | "minProperties" => read.as_f64() <= written.as_f64().or(Some(0.0)),
        "maxLength" | "maxItems" | "maxProperties" => {
            read.as_f64() >= written.as_f64().or(Some(f64::INFINITY))
        }
        "multipleOf" => {
            read == written
                || written
                    .as_f64()
                    .zip(read.as_f64())
                    .is_some_and(|(step, divisor)| (step / divisor).fract() == 0.0)
        }
        "uniqueItems" => *read == false || *written == true,
        _ => read == written,
    };
    holds
        .then_some(())
        .ok_or_else(|| format!("/{keyword}: the reader has {read}, which the writer does not ensure"))
}

/// Returns the first of `values` that is not among `others`.
pub(super) fn first_missing<'a>(
    mut values: impl Iterator<Item = &'a Value>,
    others: &[Value],
) -> Option<&'a Value> {
    let others = BTreeSet::from_iter(others.iter().map(Value::to_string));
    values.find(|value| !others.contains(&value.to_string()))
}

pub(super) fn as_list(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        one => core::slice::from_ref(one),
    }
}

/// Returns a numeric bound in a form that is greater if it is stricter. In draft 4, the exclusive keyword is a flag.
fn bound(schema: &Value, [inclusive, exclusive]: [&str; 2], sign: f64) -> (f64, bool) {
    let limit = |keyword: &str, is_exclusive| {
        schema[keyword].as_f64().map_or((f64::NEG_INFINITY, false), |it| (sign * it, is_exclusive))
    };
    let (first, second) = (limit(inclusive, schema[exclusive] == true), limit(exclusive, true));
    if first > second { first } else { second }
}

fn values_of(schema: &Value) -> Option<&[Value]> {
    schema.get("const").map(core::slice::from_ref).or_else(|| schema.get("enum").map(as_list))
}

fn named(name: &Value) -> Types {
    NAMES.iter().find(|(known, _)| name == known).map_or(0, |&(_, types)| types)
}
