//! Fuzz targets for schemas and their payloads. The first byte of an input selects the format.

use std::sync::LazyLock;

use ringmain_schemas::{Definition, Format, Part, Schema};

use crate::fuzz::Verdict;

/// A schema of each format, and a record of it.
const SAMPLES: [(Format, &str, &[u8]); 3] = [
    (
        Format::Avro,
        r#"{"type":"record","name":"a.R","aliases":["b.S"],"fields":[{"name":"m","type":{"type":"map","values":["null","R","double"]}},
            {"name":"e","type":{"type":"enum","name":"E","symbols":["A"]}},{"name":"d","type":{"type":"bytes","logicalType":"decimal"}}]}"#,
        b"\x02\x02k\0\0\0\x02\x07",
    ),
    (
        Format::Protobuf,
        r#"package a; message M { map<int32, M> m = 1; oneof o { string s = 2 [default = "x"]; } repeated sint32 n = 3; enum E { A = 0; } }"#,
        b"\0\x0a\x04\x08\x01\x12\0\x12\x01s\x1a\x02\x01\x02",
    ),
    (
        Format::Json,
        r##"{"properties":{"a":{"oneOf":[{"$ref":"#"},{"enum":[1]}]}},"patternProperties":{"^x":{"items":[true]}},"required":["a"]}"##,
        br#"{ "a": [1.5, "\" "] }"#,
    ),
];

static COMPILED: LazyLock<[Schema; 3]> =
    LazyLock::new(|| SAMPLES.map(|(format, text, _)| compile(format, text).expect("it is valid")));

fn compile(format: Format, text: &str) -> Result<Schema, String> {
    Schema::compile(&Definition { format, text: text.to_owned(), ..Definition::default() }, &|_| None)
}

/// Checks that the text which is served for a schema is that schema again.
pub(in crate::fuzz) fn run_schema(input: &[u8]) -> Verdict {
    let [index @ 0..3, text @ ..] = input else { return Verdict::Refused };
    let (format, sample) = (SAMPLES[usize::from(*index)].0, &COMPILED[usize::from(*index)]);
    let Ok(schema) = compile(format, &String::from_utf8_lossy(text)) else { return Verdict::Refused };
    let served = compile(format, schema.text()).expect("what is served is valid");
    assert_eq!(served.normalized(), schema.normalized());
    assert_eq!(served.check_reads(sample, false), schema.check_reads(sample, false));
    Verdict::Accepted
}

/// Checks that only valid payloads decode, and to JSON.
pub(in crate::fuzz) fn run_payload(input: &[u8]) -> Verdict {
    let [index @ 0..3, bytes @ ..] = input else { return Verdict::Refused };
    let Some((_, payload)) = Part::Value.split(bytes, [].into_iter()) else { return Verdict::Refused };
    let schema = &COMPILED[usize::from(*index)];
    let (checked, Ok(json)) = (schema.check(payload), schema.decode(payload)) else {
        return Verdict::Refused;
    };
    assert!(
        checked.is_ok()
            && str::from_utf8(&json)
                .is_ok_and(|text| serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok())
    );
    Verdict::Accepted
}

pub(in crate::fuzz) fn schema_seeds() -> Vec<Vec<u8>> {
    let texts = (0..)
        .zip(&*COMPILED)
        .flat_map(|(index, it)| [(index, Some(it.text().to_owned())), (index, it.serialized())]);
    texts.filter_map(|(index, text)| Some([&[index], text?.as_bytes()].concat())).collect()
}

pub(in crate::fuzz) fn payload_seeds() -> Vec<Vec<u8>> {
    (0..).zip(SAMPLES).map(|(index, (.., bytes))| [&[index, 0, 0, 0, 0, 1], bytes].concat()).collect()
}
