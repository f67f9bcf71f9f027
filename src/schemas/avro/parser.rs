//! Parses a schema, and prints it in canonical form along the way. `serde_json` limits the nesting.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{Field, Names, Schema, Type, TypeId, split_name};
use crate::definition::Imports;

/// The size of all full names. Each has a copy of its namespace, so they can be far larger than the text.
const NAME_BYTES_MAX: usize = 16 << 20;

/// A type and its canonical text.
type Parsed = Result<(TypeId, String), String>;

#[derive(Default)]
struct Parser {
    schema: Schema,
    named: BTreeMap<String, TypeId>,
    /// The first type of the current text, which may define the names of earlier texts again.
    first: TypeId,
    name_bytes: usize,
}

pub(crate) fn parse(text: &str, imports: &Imports<'_>) -> Result<Schema, String> {
    let mut parser = Parser::default();
    for text in imports.iter().map(|&(_, text)| text).chain([text]) {
        parser.first = parser.schema.types.len();
        let value = serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))?;
        (parser.schema.root, parser.schema.text) = parser.parse(&value, "")?;
    }
    Ok(parser.schema)
}

impl Parser {
    fn add(&mut self, kind: Type) -> TypeId {
        self.schema.types.push(kind);
        self.schema.types.len() - 1
    }

    fn count_names(&mut self, namespace: &str, count: usize) -> Result<(), String> {
        self.name_bytes += namespace.len() * count;
        (self.name_bytes <= NAME_BYTES_MAX)
            .then_some(())
            .ok_or_else(|| format!("its full names have more than {NAME_BYTES_MAX} bytes"))
    }

    fn parse(&mut self, value: &Value, namespace: &str) -> Parsed {
        let kind = match value {
            Value::String(name) => return self.parse_name(name, namespace),
            Value::Array(branches) => return self.parse_union(branches, namespace),
            _ => text_of(value, "type")?,
        };
        let mut members = vec![("type", json!(kind).to_string())];
        let id = match kind {
            "record" | "error" | "enum" | "fixed" => self.parse_named(value, namespace, &mut members)?,
            "array" | "map" => {
                let key = if kind == "map" { "values" } else { "items" };
                let (item, text) = self
                    .parse(value.get(key).ok_or_else(|| format!("the {kind} has no {key:?}"))?, namespace)?;
                members.push((key, text));
                self.add(if kind == "map" { Type::Map(item) } else { Type::Array(item) })
            }
            _ => match Type::primitive(kind).filter(|_| value.as_object().is_some_and(|it| it.len() > 1)) {
                Some(primitive) => self.add(primitive),
                None => return self.parse_name(kind, namespace),
            },
        };
        if value["logicalType"] == "decimal"
            && let Ok(scale) = value["scale"].as_u64().unwrap_or(0).try_into()
        {
            self.schema.scales.insert(id, scale);
        }
        Ok((id, print(value, members)))
    }

    fn parse_name(&mut self, name: &str, namespace: &str) -> Parsed {
        if let Some(primitive) = Type::primitive(name) {
            return Ok((self.add(primitive), json!(name).to_string()));
        }
        self.count_names(namespace, 1)?;
        let found = self.named.get(&qualify(name, namespace)).or_else(|| self.named.get(name));
        let &id = found.ok_or_else(|| {
            format!("the type {name:?} is not defined; define it before its use, or add a reference")
        })?;
        let full = self.schema.types[id].name();
        let is_shadowed = !full.contains('.')
            && self.named.get(&qualify(full, namespace)).is_some_and(|&other| other != id);
        let name = if full.contains('.') || is_shadowed { shorten(full, namespace) } else { full.to_owned() };
        Ok((id, json!(name).to_string()))
    }

    fn parse_union(&mut self, branches: &[Value], namespace: &str) -> Parsed {
        let (ids, texts): (Vec<_>, Vec<_>) =
            branches.iter().map(|it| self.parse(it, namespace)).collect::<Result<_, _>>()?;
        if branches.iter().any(Value::is_array) {
            return Err("a union cannot have a union as a branch".to_owned());
        }
        check_unique(ids.iter().map(|&id| self.schema.types[id].name()), "union branch")?;
        Ok((self.add(Type::Union(ids)), format!("[{}]", texts.join(","))))
    }

    fn parse_named(
        &mut self,
        value: &Value,
        outer: &str,
        members: &mut Vec<(&str, String)>,
    ) -> Result<TypeId, String> {
        let name = qualify(text_of(value, "name")?, value["namespace"].as_str().unwrap_or(outer));
        let (namespace, simple) = split_name(&name);
        if name.starts_with('.') {
            return Err(format!("the namespace of {simple:?} begins with a dot"));
        }
        self.count_names(namespace, 1 + value["aliases"].as_array().map_or(0, Vec::len))?;
        check_identifier(simple)?;
        let aliases =
            Vec::from_iter(texts_of(value, "aliases")?.iter().map(|alias| qualify(alias, namespace)));
        let short_aliases = print_aliases(aliases.iter().map(|alias| shorten(alias, namespace)));
        let names = Names { name: name.clone(), aliases };
        // The fields of a record may refer to it.
        let id = self.add(Type::Record(names.clone(), Vec::new()));
        if self.named.insert(name.clone(), id).is_some_and(|earlier| earlier >= self.first)
            || Type::primitive(&name).is_some()
        {
            return Err(format!("the type {name:?} is defined twice"));
        }
        let own_namespace = if namespace == outer { String::new() } else { json!(namespace).to_string() };
        members.extend([("name", json!(simple).to_string()), ("namespace", own_namespace), print_doc(value)]);
        self.schema.types[id] = if value["type"] == "fixed" {
            let size = value["size"].as_u64().ok_or_else(|| format!("{name} has no \"size\""))?;
            members.push(("size", size.to_string()));
            Type::Fixed(names, size)
        } else if value["type"] == "enum" {
            let (symbols, default) = (texts_of(value, "symbols")?, value["default"].as_str());
            symbols.iter().try_for_each(|symbol| check_identifier(symbol))?;
            check_unique(symbols.iter().map(String::as_str), "symbol")?;
            if value["symbols"].is_null()
                || default.is_some_and(|default| symbols.iter().all(|it| it != default))
            {
                return Err(format!("{name} has no \"symbols\", or its default is not among them"));
            }
            members.push(("symbols", json!(symbols).to_string()));
            Type::Enum { names, symbols, has_default: default.is_some() }
        } else {
            let fields = value["fields"].as_array().ok_or_else(|| format!("{name} has no \"fields\""))?;
            let (fields, texts): (Vec<_>, Vec<_>) =
                fields.iter().map(|it| self.parse_field(it, namespace)).collect::<Result<_, _>>()?;
            check_unique(fields.iter().map(|field| &*field.names.name), "field")?;
            members.push(("fields", format!("[{}]", texts.join(","))));
            Type::Record(names, fields)
        };
        members.push(short_aliases);
        Ok(id)
    }

    fn parse_field(&mut self, value: &Value, namespace: &str) -> Result<(Field, String), String> {
        let names = Names { name: text_of(value, "name")?.to_owned(), aliases: texts_of(value, "aliases")? };
        check_identifier(&names.name)?;
        let (kind, text) = self
            .parse(&value["type"], namespace)
            .map_err(|problem| format!("field {}: {problem}", names.name))?;
        let mut members = vec![("name", value["name"].to_string()), ("type", text), print_doc(value)];
        members.extend(value.get("default").map(|default| ("default", default.to_string())));
        members.extend((value["order"] == "ascending").then(|| ("order", String::new())));
        members.push(print_aliases(names.aliases.iter().cloned()));
        Ok((Field { names, kind, has_default: value.get("default").is_some() }, print(value, members)))
    }
}

/// Prints an object: the `members` that are not empty, and then its other attributes by name.
fn print(value: &Value, members: Vec<(&str, String)>) -> String {
    let others = value
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(key, _)| members.iter().all(|(known, _)| known != key));
    let others = Vec::from_iter(others.map(|(key, value)| (&**key, value.to_string())));
    let all = members.into_iter().chain(others).filter(|(_, text)| !text.is_empty());
    format!("{{{}}}", Vec::from_iter(all.map(|(key, text)| format!("{}:{text}", json!(key)))).join(","))
}

fn print_doc(value: &Value) -> (&'static str, String) {
    ("doc", value["doc"].as_str().map(|doc| json!(doc).to_string()).unwrap_or_default())
}

fn print_aliases(aliases: impl Iterator<Item = String>) -> (&'static str, String) {
    let aliases = BTreeSet::from_iter(aliases);
    ("aliases", if aliases.is_empty() { String::new() } else { json!(aliases).to_string() })
}

fn qualify(name: &str, namespace: &str) -> String {
    match name.rsplit_once('.').unwrap_or((namespace, name)) {
        ("", simple) => simple.to_owned(),
        (namespace, simple) => format!("{namespace}.{simple}"),
    }
}

/// The inverse of [`qualify`].
fn shorten(full: &str, namespace: &str) -> String {
    match split_name(full) {
        (own, simple) if own == namespace && Type::primitive(simple).is_none() => simple.to_owned(),
        (own, simple) => format!("{own}.{simple}"),
    }
}

fn text_of<'a>(value: &'a Value, key: &str) -> Result<&'a str, String> {
    value[key].as_str().ok_or_else(|| format!("{key:?} is missing, or is not a string"))
}

fn texts_of(value: &Value, key: &str) -> Result<Vec<String>, String> {
    serde_json::from_value(value[key].clone())
        .map(Option::unwrap_or_default)
        .map_err(|_| format!("{key:?} is not a list of strings"))
}

fn check_identifier(name: &str) -> Result<(), String> {
    let is_valid = name.starts_with(|it: char| !it.is_numeric())
        && name.chars().all(|it| it == '_' || it.is_alphanumeric());
    is_valid
        .then_some(())
        .ok_or_else(|| format!("{name:?} is not a name; use letters, digits and underscores"))
}

fn check_unique<'a>(mut names: impl Iterator<Item = &'a str>, what: &str) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    names
        .find(|&name| !seen.insert(name))
        .map_or(Ok(()), |name| Err(format!("the {what} {name:?} occurs twice")))
}
