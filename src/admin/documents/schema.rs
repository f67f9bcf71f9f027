//! Declares JSON documents, whose schemas come from their fields, types and doc comments.

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform};
use serde_json::Value;

/// The JSON Schemas of a type, without references, as `/openapi.json` has them.
pub trait Schema: JsonSchema {
    /// Returns the schema of what is written. It requires every field that is not skipped, even one that may be null.
    fn schema() -> Value {
        generate::<Self>(SchemaSettings::draft2020_12().for_serialize())
    }

    /// Returns the schema of what is read, in which optional fields may be omitted.
    fn request_schema() -> Value {
        generate::<Self>(SchemaSettings::draft2020_12().for_deserialize())
    }
}

impl<T: JsonSchema + ?Sized> Schema for T {}

fn generate<T: JsonSchema + ?Sized>(settings: SchemaSettings) -> Value {
    let generator = settings.with(|settings| settings.inline_subschemas = true);
    let mut schema = generator.into_generator().subschema_for::<T>();
    RecursiveTransform(replace_unsigned_format).transform(&mut schema);
    schema.into()
}

/// OpenAPI has no formats such as `uint32`, so its validators need the bound instead.
fn replace_unsigned_format(schema: &mut schemars::Schema) {
    let Some(bits) = schema.get("format").and_then(|format| format.as_str()?.strip_prefix("uint")) else {
        return;
    };
    if bits == "32" {
        schema.insert("maximum".to_owned(), u32::MAX.into());
    }
    schema.remove("format");
}

/// Declares response documents, with public fields.
#[macro_export]
macro_rules! responses {
    ($($(#[$($outer:tt)*])* struct $name:ident { $($(#[$($inner:tt)*])* $field:ident: $type:ty,)* })*) => {$(
        #[derive(Clone, Debug, PartialEq, serde::Serialize, schemars::JsonSchema)]
        #[allow(clippy::allow_attributes, missing_docs, unreachable_pub, reason = "fields are named after the JSON, and some crates keep their documents private")]
        $(#[$($outer)*])*
        pub struct $name { $($(#[$($inner)*])* pub $field: $type,)* }
    )*};
}

/// Declares request documents, with public fields. Unknown fields are rejected, so that typos are reported.
#[macro_export]
macro_rules! requests {
    ($($(#[$($outer:tt)*])* struct $name:ident { $($(#[$($inner:tt)*])* $field:ident: $type:ty,)* })*) => {$(
        #[derive(Clone, Debug, PartialEq, serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        #[allow(clippy::allow_attributes, missing_docs, unreachable_pub, reason = "fields are named after the JSON, and some crates keep their documents private")]
        $(#[$($outer)*])*
        pub struct $name { $($(#[$($inner)*])* pub $field: $type,)* }
    )*};
}

pub use {requests, responses};

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    requests! {
        /// A request.
        struct RequestBody {
            /// What for.
            what: String,
            often: Option<u32>,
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
        let schema = RequestBody::request_schema();
        assert_eq!(schema["required"], json!(["what"]));
        assert_eq!(schema["description"], "A request.");
        assert_eq!(schema["properties"]["what"], json!({ "type": "string", "description": "What for." }));
        let often = json!({ "type": ["integer", "null"], "minimum": 0, "maximum": u32::MAX });
        assert_eq!(
            (&schema["properties"]["often"], &schema["additionalProperties"]),
            (&often, &json!(false))
        );
        assert!(serde_json::from_str::<RequestBody>(r#"{"what":"tea"}"#).is_ok());
        assert!(serde_json::from_str::<RequestBody>(r#"{"what":"tea","offen":1}"#).is_err());
        assert_eq!(Fulfilled::schema()["required"], json!(["when"]));
        let fulfilled = Fulfilled { when: None, why: None };
        assert_eq!(serde_json::to_string(&fulfilled).unwrap(), r#"{"when":null}"#);
    }
}
