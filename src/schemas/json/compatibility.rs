//! Checks that a reader accepts all that a writer does, keyword by keyword. What cannot be shown that way counts as incompatible. As in
//! Confluent's registry, the branches of a `oneOf` are taken not to overlap.

use core::ptr;

use regex_lite::RegexBuilder;
use serde_json::Value;

use super::constraints::{self, ALL, Types, as_list, first_missing, scope, types_of};
use super::{ANYTHING, Schema};
use crate::comparison::Memo;

const OPEN_OBJECT: &str = ": the writer's object is open, so its records may have this property with any value; set \"additionalProperties\": \
                           false from the first version on, or use the compatibility policy LENIENT";
const PATTERN_BYTES_MAX: usize = 64 << 10;

type Outcome = Result<(), String>;

/// A part of a schema.
#[derive(Clone, Copy)]
struct Node<'a> {
    documents: &'a Value,
    value: &'a Value,
    /// The outermost schema that describes the same value.
    whole: &'a Value,
}

struct Comparison {
    /// By the addresses of the reader's keyword, of the writer's schema, and of its whole if that matters.
    memo: Memo<([usize; 3], Types)>,
    is_lenient: bool,
}

pub(crate) fn check_reads(reader: &Schema, writer: &Schema, is_lenient: bool) -> Outcome {
    let [reader, writer] = [reader, writer].map(|Schema { documents, .. }| {
        let value = as_list(documents).last().unwrap_or(&ANYTHING);
        Node { documents, value, whole: value }
    });
    let mut comparison = Comparison { memo: Memo::default(), is_lenient };
    let result = comparison.check(reader, writer, ALL);
    comparison.memo.conclude(result, "#")
}

impl<'a> Node<'a> {
    /// Returns the subschema of a keyword. An absent one accepts everything.
    fn get(self, keyword: &str) -> Self {
        Self { value: self.value.get(keyword).unwrap_or(&ANYTHING), ..self }
    }

    fn list(self, keyword: &str) -> Vec<Self> {
        as_list(&self.value[keyword]).iter().map(|value| Self { value, ..self }).collect()
    }

    fn members(self, keyword: &str) -> impl Iterator<Item = (&'a str, Self)> + use<'a> {
        self.value[keyword]
            .as_object()
            .into_iter()
            .flatten()
            .map(move |(name, value)| (&**name, Self { value, ..self }))
    }

    fn member(self, keyword: &str, name: &str) -> Option<Self> {
        self.value[keyword].get(name).map(|value| Self { value, ..self })
    }

    fn target(self) -> Option<Self> {
        self.documents.pointer(self.value["$ref"].as_str()?).map(|value| Self { value, ..self })
    }

    /// Returns the schemas of an array's first items, and that of the others.
    fn items(self) -> (Vec<Self>, Self) {
        if self.value["items"].is_array() {
            (self.list("items"), self.get("additionalItems"))
        } else {
            (self.list("prefixItems"), self.get("items"))
        }
    }

    /// Returns a measure of the work for one keyword.
    fn size(self) -> usize {
        let length = |value: &Value| value.as_object().map_or(as_list(value).len(), |it| it.len());
        self.value.as_object().map_or(1, |keywords| keywords.values().map(|it| 1 + length(it)).sum())
    }
}

impl Comparison {
    /// Checks the writer's values of these `types`.
    fn check(&mut self, reader: Node<'_>, writer: Node<'_>, types: Types) -> Outcome {
        self.memo.charge(reader.value.as_object().map_or(1, |it| it.len()))?;
        if *reader.value == false && *writer.value != false {
            return Err(": the writer allows this, and the reader does not".to_owned());
        }
        // A changed type explains most other differences.
        let others = reader
            .value
            .as_object()
            .into_iter()
            .flatten()
            .map(|(keyword, _)| &**keyword)
            .filter(|&it| it != "type" && scope(it) != 0);
        reader
            .value
            .get("type")
            .map(|_| "type")
            .into_iter()
            .chain(others)
            .try_for_each(|keyword| self.check_keyword(keyword, reader, writer, types))
    }

    fn check_at(&mut self, path: &[&str], reader: Node<'_>, writer: Node<'_>) -> Outcome {
        self.check(reader, Node { whole: writer.value, ..writer }, ALL)
            .map_err(|problem| format!("/{}{problem}", path.join("/")))
    }

    /// A keyword holds if the writer's own keywords ensure that, or any schema that it includes, or each of its alternatives.
    fn check_keyword(&mut self, keyword: &str, reader: Node<'_>, writer: Node<'_>, types: Types) -> Outcome {
        let whole = if self.is_lenient { writer.whole } else { &ANYTHING };
        let pair = ([&reader.value[keyword], writer.value, whole].map(|it| ptr::from_ref(it).addr()), types);
        let Some(mark) = self.memo.begin(pair)? else { return Ok(()) };
        let types = types & scope(keyword) & types_of(writer.value);
        let mut result = if types == 0 { Ok(()) } else { self.check_own(keyword, reader, writer, types) };
        let included = writer.target().into_iter().chain(writer.list("allOf")).map(|it| vec![it]);
        let alternatives =
            [writer.list("oneOf"), if keyword == "oneOf" { Vec::new() } else { writer.list("anyOf") }];
        // These pass the whole writer on to their subschemas.
        let is_decided = ["$ref", "allOf"].contains(&keyword);
        for branches in included.chain(alternatives).filter(|it| !it.is_empty() && !is_decided) {
            if result.is_err() {
                result = branches
                    .into_iter()
                    .try_for_each(|branch| self.check_keyword(keyword, reader, branch, types));
            }
        }
        let result = self.memo.charge((reader.size() + writer.size()) / 4).and(result);
        self.memo.end(mark, result)
    }

    fn check_own(&mut self, keyword: &str, reader: Node<'_>, writer: Node<'_>, types: Types) -> Outcome {
        match keyword {
            "$ref" => reader.target().map_or(Ok(()), |target| self.check(target, writer, types)),
            "allOf" => reader.list(keyword).into_iter().try_for_each(|part| self.check(part, writer, types)),
            "anyOf" | "oneOf" => {
                let mut each_type = (0..Types::BITS).map(|bit| types & 1 << bit).filter(|&it| it != 0);
                each_type.try_for_each(|one| self.check_any_branch(keyword, reader, writer, one))
            }
            "properties" | "patternProperties" | "additionalProperties" => {
                self.check_properties(keyword, reader, writer)
            }
            "items" | "prefixItems" => {
                let ((read, read_rest), (written, written_rest)) = (reader.items(), writer.items());
                (0..=read.len().max(written.len())).try_for_each(|index| {
                    self.check_at(
                        &[keyword],
                        *read.get(index).unwrap_or(&read_rest),
                        *written.get(index).unwrap_or(&written_rest),
                    )
                })
            }
            "dependencies" | "dependentRequired" | "dependentSchemas" => {
                reader.members(keyword).try_for_each(|(name, read)| {
                    let written = writer.get(keyword).get(name);
                    match read
                        .value
                        .as_array()
                        .and_then(|names| first_missing(names.iter(), as_list(written.value)))
                    {
                        Some(other) => {
                            Err(format!("/{keyword}/{name}: only the reader requires {other} with it"))
                        }
                        None => self.check_at(&[keyword, name], read, written),
                    }
                })
            }
            "not" | "contains" | "if" if writer.value.get(keyword).is_none() => {
                Err(format!("/{keyword}: only the reader has this condition"))
            }
            "not" => self.check_at(&[keyword], writer.get(keyword), reader.get(keyword)),
            "contains" if writer.value["minContains"] == 0 && reader.value["minContains"] != 0 => {
                Err("/minContains: only the reader requires such an item".to_owned())
            }
            "unevaluatedItems"
                if reader.get(keyword).value != true
                    && (reader.items().0.len() < writer.items().0.len()
                        || ["items", "contains"]
                            .iter()
                            .any(|it| writer.value.get(it).is_some() && reader.value.get(it).is_none())) =>
            {
                Err(format!("/{keyword}: the reader lacks items of the writer"))
            }
            // Matching more values can reject more, too.
            "if" | "contains" if keyword == "if" || reader.value.get("maxContains").is_some() => {
                self.check_at(&[keyword], writer.get(keyword), reader.get(keyword))?;
                self.check_at(&[keyword], reader.get(keyword), writer.get(keyword))
            }
            "unevaluatedProperties"
                if reader.get(keyword).value != true
                    && writer
                        .members("properties")
                        .any(|(name, _)| reader.member("properties", name).is_none()) =>
            {
                Err(format!("/{keyword}: the reader lacks properties of the writer"))
            }
            "propertyNames" | "contains" | "then" | "else" | "unevaluatedItems" | "unevaluatedProperties" => {
                self.check_at(&[keyword], reader.get(keyword), writer.get(keyword))
            }
            _ => constraints::check(keyword, reader.value, writer.value, types),
        }
    }

    /// Reports the first branch that has the right type.
    fn check_any_branch(
        &mut self,
        keyword: &str,
        reader: Node<'_>,
        writer: Node<'_>,
        types: Types,
    ) -> Outcome {
        let mut closest = None;
        for (index, branch) in reader.list(keyword).into_iter().enumerate() {
            let Err(problem) = self.check(branch, writer, types) else { return Ok(()) };
            closest = closest
                .or_else(|| (!problem.starts_with("/type")).then(|| format!("/{keyword}/{index}{problem}")));
        }
        Err(closest
            .unwrap_or_else(|| format!("/{keyword}: the reader has no branch for one of the writer's types")))
    }

    fn check_properties(&mut self, keyword: &str, reader: Node<'_>, writer: Node<'_>) -> Outcome {
        let [read_rest, written_rest] = [reader, writer].map(|it| it.get("additionalProperties"));
        if keyword == "additionalProperties" {
            for (name, written) in writer.members("properties") {
                if self.property(reader, name)?.is_none() && !self.is_lenient {
                    self.check_at(&["properties", name], read_rest, written)?;
                }
            }
            for (pattern, written) in writer
                .members("patternProperties")
                .filter(|(it, _)| reader.member("patternProperties", it).is_none())
            {
                self.check_at(&["patternProperties", pattern], read_rest, written)?;
            }
            return self.check_at(&[keyword], read_rest, written_rest);
        }
        for (name, read) in reader.members(keyword) {
            let written = if keyword == "properties" {
                self.property(writer, name)?
            } else {
                writer.member(keyword, name)
            };
            if written.is_none() && *written_rest.value == true {
                if (!self.is_lenient || self.declares(Node { value: writer.whole, ..writer }, name, 0)?)
                    && self.check(read, written_rest, ALL).is_err()
                {
                    return Err(format!("/{keyword}/{name}{OPEN_OBJECT}"));
                }
                continue;
            }
            self.check_at(&[keyword, name], read, written.unwrap_or(written_rest))?;
            if keyword == "properties" || written.is_some() {
                continue;
            }
            // A new pattern may overlap with any of the writer's.
            writer
                .members(keyword)
                .try_for_each(|(_, other)| self.check_at(&[keyword, name], read, other))?;
            for (property, own) in writer.members("properties") {
                if self.matches(name, property)? {
                    self.check_at(&["properties", property], read, own)?;
                }
            }
        }
        Ok(())
    }

    /// Returns whether a schema, or one that it is composed of, may name a property.
    fn declares(&mut self, schema: Node<'_>, name: &str, depth: usize) -> Result<bool, String> {
        self.memo.charge(1)?;
        let mut parts = ["allOf", "anyOf", "oneOf"]
            .into_iter()
            .flat_map(|keyword| schema.list(keyword))
            .chain(schema.target());
        let is_named = depth > 32 || schema.member("properties", name).is_some();
        parts.try_fold(is_named, |found, part| Ok(found || self.declares(part, name, depth + 1)?))
    }

    /// Returns the schema of a property, unless it is an additional one.
    fn property<'a>(&mut self, object: Node<'a>, name: &str) -> Result<Option<Node<'a>>, String> {
        let mut found = object.member("properties", name);
        for (pattern, schema) in object.members("patternProperties") {
            if found.is_some() {
                break;
            }
            found = self.matches(pattern, name)?.then_some(schema);
        }
        Ok(found)
    }

    fn matches(&mut self, pattern: &str, name: &str) -> Result<bool, String> {
        self.memo.charge(pattern.len() * (1 + name.len()))?;
        let regex = RegexBuilder::new(pattern).size_limit(PATTERN_BYTES_MAX).build();
        regex
            .map(|regex| regex.is_match(name))
            .map_err(|error| format!("/patternProperties/{pattern}: it cannot be evaluated: {error}"))
    }
}
