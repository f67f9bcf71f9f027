//! Derives the JSON Schema of a document from its fields, their types and their doc comments.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

/// A type with a JSON Schema.
pub trait Schema {
    /// Whether a request field of this type may be omitted.
    const IS_OPTIONAL: bool = false;

    /// Returns the type's schema.
    fn schema() -> Value;
}

/// One field of an object.
pub struct Field {
    /// The field's name in JSON.
    pub name: &'static str,
    /// The field's description.
    pub doc: &'static str,
    /// The JSON Schema of the field's value.
    pub schema: Value,
    /// Whether the field is always present.
    pub is_required: bool,
}

/// Declares response documents. A field with a serde attribute is optional.
#[macro_export]
macro_rules! responses {
    ($($(#[doc = $doc:literal])* struct $name:ident {
        $($(#[doc = $field_doc:literal])* $(#[serde($($serde:tt)*)])? $field:ident: $type:ty,)*
    })*) => {$(
        $(#[doc = $doc])*
        #[derive(Clone, Debug, PartialEq, serde::Serialize)]
        #[allow(clippy::allow_attributes, missing_docs, unreachable_pub, reason = "fields are named after the JSON, and some crates keep their documents private")]
        pub struct $name { $($(#[doc = $field_doc])* $(#[serde($($serde)*)])? pub $field: $type,)* }

        impl $crate::documents::Schema for $name {
            fn schema() -> serde_json::Value {
                $crate::documents::schema_of(concat!($($doc),*), [$($crate::documents::Field {
                    name: stringify!($field),
                    doc: concat!($($field_doc),*),
                    schema: <$type as $crate::documents::Schema>::schema(),
                    is_required: concat!($(stringify!($($serde)*))?).is_empty(),
                }),*])
            }
        }
    )*};
}

/// Declares request documents. Unknown fields are rejected, so that typos are reported.
#[macro_export]
macro_rules! requests {
    ($($(#[doc = $doc:literal])* struct $name:ident {
        $($(#[doc = $field_doc:literal])* $field:ident: $type:ty,)*
    })*) => {$(
        $(#[doc = $doc])*
        #[derive(Clone, Debug, PartialEq, serde::Deserialize)]
        #[serde(deny_unknown_fields)]
        #[allow(clippy::allow_attributes, missing_docs, unreachable_pub, reason = "fields are named after the JSON, and some crates keep their documents private")]
        pub struct $name { $($(#[doc = $field_doc])* pub $field: $type,)* }

        impl $crate::documents::Schema for $name {
            fn schema() -> serde_json::Value {
                let mut schema = $crate::documents::schema_of(concat!($($doc),*), [$($crate::documents::Field {
                    name: stringify!($field),
                    doc: concat!($($field_doc),*),
                    schema: <$type as $crate::documents::Schema>::schema(),
                    is_required: !<$type as $crate::documents::Schema>::IS_OPTIONAL,
                }),*]);
                schema["additionalProperties"] = false.into();
                schema
            }
        }
    )*};
}

pub use {requests, responses};

/// Returns the schema of an object with these fields.
pub fn schema_of(doc: &str, fields: impl IntoIterator<Item = Field>) -> Value {
    let (mut properties, mut required) = (Map::new(), Vec::new());
    for Field { name, doc, mut schema, is_required } in fields {
        if let Value::Object(schema) = &mut schema
            && !doc.is_empty()
        {
            schema.insert("description".to_owned(), doc.trim().into());
        }
        if is_required {
            required.push(Value::from(name));
        }
        properties.insert(name.to_owned(), schema);
    }
    json!({ "type": "object", "description": doc.trim(), "properties": properties, "required": required })
}

macro_rules! plain {
    ($($type:ty: $schema:tt,)*) => {$(
        impl Schema for $type {
            fn schema() -> Value {
                json!($schema)
            }
        }
    )*};
}

plain! {
    String: { "type": "string" },
    &str: { "type": "string" },
    bool: { "type": "boolean" },
    f64: { "type": "number" },
    u8: { "type": "integer", "minimum": 0, "maximum": 255 },
    u16: { "type": "integer", "minimum": 0, "maximum": 65535 },
    u32: { "type": "integer", "minimum": 0, "maximum": 4294967295u32 },
    u64: { "type": "integer", "minimum": 0 },
    usize: { "type": "integer", "minimum": 0 },
    i32: { "type": "integer" },
    i64: { "type": "integer", "format": "int64" },
}

impl<T: Schema> Schema for Option<T> {
    const IS_OPTIONAL: bool = true;

    fn schema() -> Value {
        json!({ "anyOf": [T::schema(), { "type": "null" }] })
    }
}

impl<T: Schema> Schema for Vec<T> {
    fn schema() -> Value {
        json!({ "type": "array", "items": T::schema() })
    }
}

impl<T: Schema> Schema for BTreeMap<String, T> {
    fn schema() -> Value {
        json!({ "type": "object", "additionalProperties": T::schema() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    requests! {
        /// A request.
        struct RequestBody {
            /// What for.
            what: String,
            often: Option<u16>,
        }
    }

    responses! {
        /// What came of it.
        struct Fulfilled {
            when: Option<i64>,
            #[serde(skip_serializing_if = "Option::is_none")]
            why: Option<bool>,
        }
    }

    #[test]
    fn a_schema_says_what_its_document_says() {
        let schema = RequestBody::schema();
        assert_eq!(schema["required"], json!(["what"]));
        assert_eq!(schema["description"], "A request.");
        assert_eq!(schema["properties"]["what"], json!({ "type": "string", "description": "What for." }));
        assert!(serde_json::from_str::<RequestBody>(r#"{"what":"tea"}"#).is_ok());
        assert!(serde_json::from_str::<RequestBody>(r#"{"what":"tea","offen":1}"#).is_err());
        assert_eq!(Fulfilled::schema()["required"], json!(["when"]));
        let fulfilled = Fulfilled { when: None, why: None };
        assert_eq!(serde_json::to_string(&fulfilled).unwrap(), r#"{"when":null}"#);
    }
}
