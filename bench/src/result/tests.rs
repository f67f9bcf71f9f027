//! Tests that previously written documents of every kind remain readable.

use serde_json::Value;

use super::*;

const KEPT: [(&str, &str); 3] = [
    ("run", include_str!("../../tests/fixtures/result-run.json")),
    ("comparison", include_str!("../../tests/fixtures/result-comparison.json")),
    ("sweep", include_str!("../../tests/fixtures/result-sweep.json")),
];

/// Returns the path of a value that `kept` has and `written` lacks.
fn missing(kept: &Value, written: &Value, path: &str) -> Option<String> {
    match (kept, written) {
        (Value::Object(kept), Value::Object(written)) => kept.iter().find_map(|(key, value)| {
            let path = format!("{path}.{key}");
            written.get(key).map_or(Some(path.clone()), |written| missing(value, written, &path))
        }),
        (Value::Array(kept), Value::Array(written)) if kept.len() == written.len() => {
            let mut pairs = kept.iter().zip(written).zip(0..);
            pairs.find_map(|((kept, written), position)| {
                missing(kept, written, &format!("{path}[{position}]"))
            })
        }
        (Value::Number(kept), Value::Number(written)) => {
            let (kept, written) = (kept.as_f64()?, written.as_f64()?);
            ((kept - written).abs() > kept.abs() * 1e-12).then(|| path.to_owned())
        }
        _ => (kept != written).then(|| path.to_owned()),
    }
}

#[test]
fn fields_are_only_added() {
    for (kind, text) in KEPT {
        let kept: Value = serde_json::from_str(text).expect("JSON");
        let document = Document::parse(text.as_bytes()).expect(kind);
        let written = serde_json::to_value(&document).expect("JSON");
        assert_eq!(missing(&kept, &written, kind), None, "no longer written as it was");
        assert_eq!(written["kind"], kind);
    }
}

#[test]
fn what_follows_from_the_runs_is_computed_again() {
    let mut kept: Value = serde_json::from_str(KEPT[1].1).expect("JSON");
    let median = kept["targets"][1]["figures"]["ack_p50_us"]["median"].take();
    assert!(median.is_number(), "the fixture has figures");
    kept["ratios"] = Value::Array(Vec::new());
    let Content::Comparison(comparison) =
        Document::parse(kept.to_string().as_bytes()).expect("a comparison").content
    else {
        panic!("another kind");
    };
    assert_eq!(Some(comparison.targets[1].figures[&Figure::AckP50Us].median), median.as_f64());
    let pairs: Vec<(&str, &str)> =
        comparison.ratios.iter().map(|ratio| (ratio.target.as_str(), ratio.to.as_str())).collect();
    let (echo, ringmain, kafka) = ("Bare durable echo", "Ringmain", "Kafka as shipped");
    assert_eq!(pairs, [(ringmain, echo), (kafka, echo), (kafka, ringmain)]);
}

/// Both targets were three times slower in the second round, which must not affect the ratio.
#[test]
fn ratios_are_paired_by_round() {
    let Content::Comparison(mut comparison) =
        Document::parse(KEPT[1].1.as_bytes()).expect("a comparison").content
    else {
        panic!("another kind");
    };
    for slot in &mut comparison.slots {
        let slow = if slot.round == 2 { 3.0 } else { 1.0 };
        let own = if slot.run.target.name == "Ringmain" { 110.0 } else { 100.0 };
        slot.run.send_to_ack.summary.p50_us = Some(own * slow);
    }
    let Comparison { command, scenario, limit, slots, .. } = comparison;
    let comparison = Comparison::new(command, scenario, limit, slots);
    let ratio = comparison.ratios[0].figures[&Figure::AckP50Us];
    assert_eq!(ratio, Spread { median: 1.1, lowest: 1.1, highest: 1.1, rounds: 3 });
    let ringmain = comparison.targets[1].figures[&Figure::AckP50Us];
    assert_eq!((ringmain.lowest, ringmain.median, ringmain.highest), (110.0, 110.0, 330.0));
}

#[test]
fn other_files_are_refused_with_a_remedy() {
    let refusal = |text: &str| Document::parse(text.as_bytes()).expect_err(text).to_string();
    assert!(refusal("{\"version\":1}").contains("bench run --format json"));
    assert!(refusal("{\"schema_version\":1,\"kind\":\"poem\"}").contains("poem"));
    let newer = refusal("{\"schema_version\":99}");
    assert!(newer.contains("version 99") && newer.contains("later ringmain"), "{newer}");
}

#[test]
fn latencies_come_back_from_an_interval_log() {
    let document = Document::parse(KEPT[0].1.as_bytes()).expect("a run");
    let run = document.runs()[0];
    let log = write_interval_log(run).expect("a log");
    let read = read_interval_log(&log).expect("the same log");
    let tags: Vec<&str> = read.iter().map(|(tag, _)| tag.as_str()).collect();
    assert_eq!(tags, ["send_to_ack", "end_to_end", "lateness"]);
    assert_eq!(read[0].1, run.send_to_ack.histogram.decode().expect("a histogram"));

    let twice = read_interval_log(&[log.as_slice(), &log].concat()).expect("two logs");
    assert_eq!((twice.len(), twice[0].1.len()), (3, 2 * read[0].1.len()));
    assert!(read_interval_log(b"0.1,1.0,2.0,AAAA\n").is_err());
}
