//! Drives the registry through its requests.

use std::sync::Arc;

use ringmain_metadata::catalog::{Catalog, Record};
use ringmain_wire::batch::{BatchBuilder, Codec, RecordReader};
use ringmain_wire::ids::{PartitionId, PartitionIndex, TimestampMs, TopicId};
use ringmain_wire::native::messages::ConfigEntry;
use ringmain_wire::native::schemas::RegistryRequest;
use serde_json::{Value, json};

use crate::registry::{Registry, Request, Write};
use crate::validation::{Publisher, Validator};
use crate::{Definition, Format, Part, Schema, SchemaId};

#[derive(Default)]
struct Node {
    registry: Registry,
    log: Vec<Write>,
}

impl Node {
    /// Subjects that begin with `hidden` are not visible.
    fn send(&mut self, line: &str, body: Value) -> Result<Value, u32> {
        let (method, target) = line.split_once(' ').unwrap();
        let request = Request::parse(RegistryRequest {
            method: method.into(),
            target: target.into(),
            body: body.to_string().into(),
        });
        let decision = request
            .and_then(|it| self.registry.handle(&it, &|name| !name.starts_with("hidden"), 0))
            .map_err(|it| it.code)?;
        decision
            .writes
            .iter()
            .for_each(|it| self.registry.apply(it.key.as_bytes(), it.value.as_deref()).unwrap());
        self.log.extend(decision.writes);
        Ok(serde_json::from_str(&decision.body).unwrap())
    }

    fn run(&mut self, line: &str) -> Result<Value, u32> {
        self.send(line, Value::Null)
    }

    fn register(&mut self, subject: &str, body: Value) -> Result<i64, u32> {
        Ok(self.send(&format!("POST /subjects/{subject}/versions"), body)?["id"].as_i64().unwrap())
    }

    /// Reads what compaction leaves of the log.
    fn reload(&mut self) {
        self.registry = Registry::default();
        for (offset, Write { key, value }) in self.log.iter().enumerate() {
            if value.is_some() && self.log[offset + 1..].iter().all(|later| later.key != *key) {
                self.registry.apply(key.as_bytes(), value.as_deref()).unwrap();
            }
        }
    }
}

fn avro(schema: impl Into<Value>) -> Value {
    json!({ "schema": schema.into().to_string() })
}

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

fn proto(body: &str) -> String {
    format!("syntax = 'proto3'; import 'google/type/money.proto'; message M {{ {body} }}")
}

/// Single quotes stand for double ones.
fn compile(format: Format, text: &str) -> Result<Schema, String> {
    Schema::compile(&Definition { format, text: text.replace('\'', "\""), ..Definition::default() }, &|_| {
        None
    })
}

fn decode(schema: &Schema, bytes: &[u8]) -> Result<String, &'static str> {
    let framed = [&[0; 5], bytes].concat();
    let (_, payload) = Part::Value.split(&framed, [].into_iter()).unwrap();
    schema.check(payload).map(|()| String::from_utf8(schema.decode(payload).unwrap()).unwrap())
}

/// Each line has a reader, a writer, and the path of their difference or `ok`.
fn assert_verdicts(format: Format, wrap: fn(&str) -> String, lines: &str) {
    for line in lines.lines() {
        let [reader, writer, path] = Vec::from_iter(line.split('|').map(str::trim))[..] else {
            panic!("{line}")
        };
        let [reader, writer] = [reader, writer].map(|text| compile(format, &wrap(text)).unwrap());
        assert_eq!(reader.check_reads(&reader, false), Ok(()), "{line}");
        let found = reader.check_reads(&writer, false).err().unwrap_or_else(|| "ok".to_owned());
        assert_eq!(found.split([':', ' ']).next(), Some(path), "{line}: {found}");
    }
}

#[test]
fn an_incompatibility_names_its_field() {
    assert_verdicts(Format::Avro, record,
        "{'name':'a','type':'int'} | | R.a
         {'name':'a','type':['null','R'],'default':null} | | ok
         {'name':'b','type':'long','aliases':['a']} | {'name':'a','type':'int'} | ok
         {'name':'a','type':{'type':'map','values':'int'}} | {'name':'a','type':{'type':'map','values':['int','null']}} | R.a[]");
    assert_verdicts(
        Format::Protobuf,
        proto,
        "bool b = 1; map<int32, bytes> n = 2; | int64 a = 1; map<int32, string> m = 2; M gone = 3; | ok
         sint32 a = 1; | int32 a = 1; | M.a
         repeated int32 a = 1; | int32 a = 1; | M.a
         | message N {} | M.N
         oneof o { M a = 1; M c = 3; } | M a = 1; | ok
         oneof o { M a = 1; M b = 2; } | M a = 1; M b = 2; | M.b
         oneof p { M a = 1; } | oneof o { M a = 1; M b = 2; } | M.b
         oneof o { M a = 1; } | oneof o { M a = 1; M b = 2; } | M.b",
    );
    assert_verdicts(Format::Json, |it| format!("{{{it}}}"),
        "'properties':{'a':{'type':'string'}} | | #/properties/a
         'properties':{'a':{'type':'string'}} | 'additionalProperties':false | ok
         'additionalProperties':false | 'properties':{'a':{}},'additionalProperties':false | #/properties/a
         'oneOf':[{'type':'null'},{'type':'number','minimum':0}] | 'type':['null','integer'],'exclusiveMinimum':0 | ok
         'items':{'$ref':'#'},'maxItems':3 | 'items':{'$ref':'#/$defs/a'},'maxItems':3,'$defs':{'a':{'maxItems':4,'items':false}} | #/items/maxItems
         'unevaluatedItems':false | 'prefixItems':[{}],'unevaluatedItems':false | #/unevaluatedItems
         'contains':{} | 'contains':{},'minContains':0 | #/minContains
         'contains':{},'maxContains':1 | 'contains':{'type':'null'},'maxContains':1 | #/contains/type
         'enum':[1,2] | 'anyOf':[{'const':1},{'const':3}] | #/enum
         'required':['a'] | 'allOf':[{},{'required':['a','b']}] | ok");
}

#[test]
fn a_descriptor_and_its_text_are_one_schema() {
    let body = "message A {} map<string, A> m = 2; message B {} oneof o { B b = 3; } optional google.type.Money price = 1 \
                [json_name = 'p', (confluent.field_meta) = { params: [{ key: 'a', value: '1' }, { key: 'b', value: '2' }] }];";
    let text = compile(Format::Protobuf, &proto(body)).unwrap();
    let descriptor = compile(Format::Protobuf, &text.serialized().unwrap()).unwrap();
    assert_eq!(text.normalized(), descriptor.normalized());
    assert!(
        descriptor.text().contains("map<string, .M.A> m = 2") && descriptor.text().contains("key: \"b\""),
        "{}",
        descriptor.text()
    );
}

#[test]
fn payloads_decode_and_their_work_is_bounded() {
    let fields = "{'name':'d','type':{'type':'bytes','logicalType':'decimal','scale':2}},{'name':'a','type':{'type':'array','items':'null'}}";
    let schema = compile(Format::Avro, &record(fields)).unwrap();
    assert_eq!(decode(&schema, b"\x02\xfb\x04\0").as_deref(), Ok(r#"{"d":"-0.05","a":[null,null]}"#));
    assert_eq!(decode(&schema, b"\0\0\0"), Err("it has trailing bytes"));
    assert_eq!(decode(&schema, b"\0\xfe\xff\xff\xff\x7f\0"), Err("it has too many values for its size"));
    assert_eq!(
        decode(&compile(Format::Avro, &record("{'name':'r','type':'R'}")).unwrap(), b""),
        Err("it is nested too deeply")
    );
    let schema = compile(Format::Protobuf, &proto("message N { string s = 1; }")).unwrap();
    assert_eq!(decode(&schema, b"\x04\0\0\x0a\x01a\x10\x01").as_deref(), Ok(r#"{"s":"a"}"#));
    assert_eq!(decode(&schema, b"\x04\0\0\x0a\x01\xff"), Err("a string is not UTF-8"));
    assert_eq!(decode(&schema, &[&[0][..], &[0x0b; 1_000]].concat()), Err("it is nested too deeply"));
}

#[test]
fn deep_schemas_and_remote_references_are_refused() {
    for text in
        ["message M {", "message M { /* } */", "message M { ]", "option (a) = { # }\n", "option (a).b"]
    {
        assert!(
            compile(Format::Protobuf, &(text.repeat(50_000) + ";")).unwrap_err().starts_with("line 1: "),
            "{text}"
        );
    }
    assert!(compile(Format::Avro, &"[".repeat(50_000)).unwrap_err().contains("recursion"));
    assert!(compile(Format::Json, "{'$ref':'file:///etc/passwd'}").unwrap_err().contains("none is fetched"));
}

/// With its feature `raw_value`, serde_json would parse the string under this key as a further document.
#[test]
fn the_key_that_serde_json_can_reserve_is_ordinary_text() {
    let layered = (0..200).fold("1".to_owned(), |inner, _| {
        let escaped = inner.replace('\\', r"\u005c").replace('"', r"\u0022");
        format!(r#"{{"$serde_json::private::RawValue":"{}{escaped}{}"}}"#, "[".repeat(120), "]".repeat(120))
    });
    let mut node = Node::default();
    assert_eq!(node.register("a", json!({ "schema": layered })), Err(42201));

    let map = json!({ "$serde_json::private::RawValue": "1" });
    let field = json!({ "name": "m", "type": { "type": "map", "values": "string" }, "default": map });
    let (schema, metadata) = (record(&field.to_string()), json!({ "properties": map }));
    node.register("a", json!({ "schema": schema, "metadata": metadata })).unwrap();
    node.reload();
    let stored = node.run("GET /subjects/a/versions/1").unwrap();
    assert_eq!(stored["metadata"], metadata);
    assert!(stored["schema"].as_str().unwrap().contains(&map.to_string()), "{stored}");
}

#[test]
fn an_id_names_content_and_is_not_given_again_after_its_deletion() {
    let mut node = Node::default();
    assert_eq!(
        [node.register("a", avro("int")), node.register("b%2Fc", avro(json!({ "type": "int" })))],
        [Ok(1), Ok(1)]
    );
    assert_eq!(["long", "int", "string"].map(|it| node.register("a", avro(it))), [Ok(2), Ok(1), Err(40901)]);
    assert_eq!(node.run("DELETE /subjects/a?permanent=True"), Err(40405));
    assert_eq!(
        [node.run("DELETE /subjects/a"), node.run("GET /subjects")],
        [Ok(json!([1, 2])), Ok(json!(["b/c"]))]
    );
    assert_eq!(node.run("GET /schemas/ids/2/schema"), Ok(json!("long")));
    node.run("DELETE /subjects/a?permanent=true").unwrap();
    node.reload();
    assert_eq!(
        [node.run("GET /schemas/ids/1/schema"), node.run("GET /schemas/ids/2")],
        [Ok(json!("int")), Err(40403)]
    );
    assert_eq!(node.register("a", avro("string")), Ok(3));
}

#[test]
fn a_reference_must_be_visible_and_keeps_its_version() {
    let (mut node, base) = (Node::default(), json!({ "schema": record("") }));
    let user = |subject| json!({ "schema": "[\"R\"]", "references": [{ "name": "R", "subject": subject, "version": -1 }] });
    node.register("hidden", base.clone()).unwrap();
    assert_eq!([node.run("GET /schemas/ids/1"), node.run("GET /schemas")], [Err(40403), Ok(json!([]))]);
    assert_eq!(
        [
            node.register("user", user("hidden")),
            node.register("base", base),
            node.register("user", user("base"))
        ],
        [Err(42201), Ok(1), Ok(2)]
    );
    let deletions = ["base", "user", "base", "base?permanent=true"]
        .map(|it| node.run(&format!("DELETE /subjects/{it}")).err());
    assert_eq!(deletions, [Some(42206), None, None, Some(42206)]);
}

#[test]
fn only_an_import_chooses_ids_and_it_replaces_nothing() {
    let (mut node, with_id) =
        (Node::default(), |id, schema| json!({ "id": id, "version": 3, "schema": schema }));
    assert_eq!(node.register("a", with_id(7, "\"int\"")), Err(42205));
    node.send("PUT /mode", json!({ "mode": "IMPORT" })).unwrap();
    let results = [("a", 7, " \"int\""), ("b", 9, "\"int\""), ("c", 7, "\"long\""), ("a", 8, "\"long\"")]
        .map(|it| node.register(it.0, with_id(it.1, it.2)));
    assert_eq!(results, [Ok(7), Ok(9), Err(42205), Err(42205)]);
    node.run("DELETE /mode").unwrap();
    assert_eq!([node.register("b", avro("int")), node.register("a", avro("long"))], [Ok(9), Ok(10)]);
}

#[test]
fn an_unknown_id_is_rejected_only_by_a_snapshot_that_was_read_after_its_batch() {
    let (mut node, mut catalog, id) = (Node::default(), Catalog::default(), TopicId([1; 16]));
    let configs = ["confluent.value.schema.validation", "schema.validation.payload"]
        .map(|key| ConfigEntry { key: key.into(), value: "true".into() });
    catalog.apply(&Record::CreateTopic {
        id,
        name: "t".into(),
        partitions: 1,
        replication_factor: 1,
        configs: configs.into(),
        assignment: None,
    });
    let (publisher, _requests, subscription) = Publisher::new();
    let mut validator = Validator::new(subscription);
    let mut is_accepted = |value: &[u8]| {
        let (mut batch, mut check) =
            (BatchBuilder::new(Codec::None), validator.begin(&catalog, catalog.by_id(id).unwrap()).unwrap());
        batch.append(TimestampMs(0), None, Some(value), &[]);
        let result =
            check.add(&RecordReader::new(&batch.finish().unwrap(), 0).unwrap().next().unwrap().unwrap());
        let findings = check.findings;
        validator
            .finish(TimestampMs(0), &catalog, PartitionId::new(id, PartitionIndex(0)), findings)
            .then_some(result.is_ok())
    };
    let (valid, earlier) = (b"\0\0\0\0\x01\x02", publisher.draw());
    assert_eq!([is_accepted(valid), is_accepted(b"text")], [None, Some(false)]);
    publisher.publish(earlier, Arc::default());
    assert_eq!(is_accepted(valid), None);
    publisher.publish(publisher.draw(), Arc::default());
    assert_eq!([is_accepted(valid), is_accepted(valid)], [Some(false), None]);
    node.register("t-value", avro("int")).unwrap();
    publisher.publish(publisher.draw(), node.registry.clone().into());
    assert_eq!(is_accepted(valid), None, "no shard compiles a schema");
    node.registry.prepare(SchemaId::Number(1));
    assert_eq!([is_accepted(valid), is_accepted(&valid[..5])], [Some(true), Some(false)]);
    assert_eq!(validator.counts(), [(id, 3)]);
}
