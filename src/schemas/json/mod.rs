//! JSON Schema, drafts 4 to 2020-12. A `$ref` is resolved within the schema and its references, and is never fetched.

mod compatibility;
mod constraints;

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde_json::Value;
use url::Url;

pub(crate) use self::compatibility::check_reads;
use crate::definition::Imports;

/// The base of a schema that has no `$id`.
const BASE: &str = "registry:///";
/// Each subschema's location has a copy of its parent's.
const LOCATION_BYTES_MAX: usize = 2_048;
/// The schema that accepts everything.
static ANYTHING: Value = Value::Bool(true);

#[derive(Debug)]
pub(crate) struct Schema {
    /// An array of the references, followed by the schema itself. The value of each `$ref` is replaced by a pointer into this.
    documents: Value,
    root: Value,
    pub(crate) text: String,
}

#[derive(Default)]
struct Parser {
    /// The pointers to the schemas that have a URL.
    named: BTreeMap<Url, String>,
    /// The pointer to each schema with a `$ref`, and the URLs that it may mean.
    uses: Vec<(String, [Url; 2])>,
    /// The base URL of each schema that has been visited.
    visited: BTreeMap<String, Url>,
}

impl Schema {
    pub(crate) fn parse(text: &str, imports: &Imports<'_>) -> Result<Self, String> {
        let (mut parser, mut documents) = (Parser::default(), Vec::new());
        for (name, text) in imports.iter().copied().chain([("", text)]) {
            let value = serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))?;
            let (mut url, pointer) = (join(None, name)?, format!("/{}", documents.len()));
            url.set_fragment(None);
            parser.named.insert(url.clone(), pointer.clone());
            parser.visit(&value, pointer, url)?;
            documents.push(value);
        }
        let (root, mut documents, mut resolved) =
            (documents[imports.len()].clone(), Value::Array(documents), Vec::new());
        while let Some((at, urls)) = parser.uses.pop() {
            let at = at + "/$ref";
            let target = match urls.iter().find_map(|url| parser.resolve(url, &documents)) {
                Some((pointer, value, base)) => {
                    parser.visit(value, pointer.clone(), base).map(|()| pointer.into())?
                }
                None if urls[0].host_str() == Some("json-schema.org") => Value::Null,
                None => {
                    let name = documents.pointer(&at).unwrap_or_default();
                    return Err(format!(
                        "the $ref {name} is in neither the schema nor its references; none is fetched"
                    ));
                }
            };
            resolved.push((at, target));
        }
        for (at, target) in resolved {
            *documents.pointer_mut(&at).expect("only strings are replaced") = target;
        }
        Ok(Self { documents, root, text: without_spacing(text) })
    }

    /// Returns the schema as it was written.
    pub(crate) const fn root(&self) -> &Value {
        &self.root
    }
}

impl Parser {
    /// Returns the pointer to a schema, the schema, and its base URL.
    fn resolve<'a>(&self, url: &Url, documents: &'a Value) -> Option<(String, &'a Value, Url)> {
        let (mut base, fragment) =
            (url.clone(), percent_decode_str(url.fragment().unwrap_or_default()).decode_utf8_lossy());
        base.set_fragment(None);
        let resource = self.named.get(&base)?;
        let pointer = if fragment.is_empty() || fragment.starts_with('/') {
            [resource, &*fragment].concat()
        } else {
            self.named.get(url)?.clone()
        };
        Some((pointer.clone(), documents.pointer(&pointer)?, self.visited.get(resource)?.clone()))
    }

    fn visit(&mut self, schema: &Value, pointer: String, mut base: Url) -> Result<(), String> {
        let location = || format!("#{}", pointer[1..].trim_start_matches(|it: char| it.is_ascii_digit()));
        if schema.is_boolean() || self.visited.contains_key(&pointer) {
            return Ok(());
        }
        if pointer.len() + base.as_str().len() > LOCATION_BYTES_MAX {
            return Err(format!("the path to a subschema has more than {LOCATION_BYTES_MAX} bytes"));
        }
        let keywords =
            schema.as_object().ok_or_else(|| format!("{} is neither an object nor a boolean", location()))?;
        let ids = ["id", "$id"]
            .iter()
            .filter_map(|key| Some(schema[key].as_str()?.trim_end_matches('#').to_owned()));
        let anchors = ["$anchor", "$dynamicAnchor"]
            .iter()
            .filter_map(|key| Some(format!("#{}", schema[key].as_str()?)));
        for id in ids.chain(anchors) {
            base = join(Some(&base), &id)?;
            self.named.entry(base.clone()).or_insert_with(|| pointer.clone());
        }
        base.set_fragment(None);
        self.visited.insert(pointer.clone(), base.clone());
        for (keyword, value) in keywords {
            let mut visit =
                |schema, step: &str| self.visit(schema, format!("{pointer}/{keyword}{step}"), base.clone());
            match (&**keyword, value) {
                // The name of a reference is usually the `$ref` as it is written, whatever the `$id`.
                ("$ref", Value::String(name)) => {
                    self.uses.push((pointer.clone(), [join(Some(&base), name)?, join(None, name)?]));
                }
                ("allOf" | "anyOf" | "oneOf" | "items" | "prefixItems", Value::Array(items)) => {
                    items
                        .iter()
                        .enumerate()
                        .try_for_each(|(index, item)| visit(item, &format!("/{index}")))?;
                }
                (
                    "properties" | "patternProperties" | "definitions" | "$defs" | "dependencies"
                    | "dependentSchemas",
                    Value::Object(named),
                ) => {
                    for (name, schema) in
                        named.iter().filter(|(_, it)| !(it.is_array() && keyword == "dependencies"))
                    {
                        visit(schema, &format!("/{}", name.replace('~', "~0").replace('/', "~1")))?;
                    }
                }
                (
                    "items" | "additionalItems" | "unevaluatedItems" | "contains" | "not" | "if" | "then"
                    | "else",
                    _,
                )
                | ("additionalProperties" | "unevaluatedProperties" | "propertyNames", _) => {
                    visit(value, "")?;
                }
                _ if constraints::is_valid(keyword, value) => {}
                _ => return Err(format!("{}/{keyword} has an invalid value", location())),
            }
        }
        Ok(())
    }
}

/// A base such as a URN has no relative names, apart from fragments.
fn join(base: Option<&Url>, name: &str) -> Result<Url, String> {
    let joined = base.and_then(|base| base.join(name).ok());
    joined
        .map_or_else(|| Url::parse(BASE)?.join(name), Ok)
        .map_err(|error| format!("{name:?} is not a URL: {error}"))
}

/// Removes the whitespace between the tokens of valid JSON, which keeps the order of properties and the digits of numbers.
pub(crate) fn without_spacing(text: &str) -> String {
    let (mut is_in_string, mut is_escaped) = (false, false);
    let is_kept = |&character: &char| {
        is_in_string ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_in_string || !character.is_ascii_whitespace()
    };
    text.chars().filter(is_kept).collect()
}
