//! Sends arbitrary bytes through `topic produce` and `topic consume --format json`, and checks that they return unchanged and in order.

use std::process::Command;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ringmain_tests::process::Broker;
use serde::Deserialize;

use super::error::CommandsError;
use super::shell;
use super::workspace::Workspace;
use crate::crash::dice::Dice;

/// The codecs among which the lines are divided.
const CODECS: &[&str] = &["none", "gzip", "snappy", "lz4", "zstd"];
/// Separates key and value. Keys never contain it, and lines never contain the line terminator.
const KEY_END: u8 = 0x1f;
const LINE_END: u8 = b'\n';
const KEY_BYTES_MAX: u64 = 12;
const VALUE_BYTES_MAX: u64 = 160;
/// The headers of every record, as they appear in JSON.
const HEADERS: &str = r#"[{"name":"source","value":"a=b \"ä\""},{"name":"empty","value":""}]"#;

/// What was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BytesReport {
    /// Number of lines, one record each.
    pub lines: u64,
    /// Total bytes of the lines.
    pub bytes: u64,
    /// Number of records with a null value.
    pub tombstones: u64,
}

/// Sends `lines` lines generated from `seed`, and reads them back.
///
/// # Errors
/// Fails if a line comes back changed or the trial cannot be run.
pub fn run(lines: u64, seed: u64) -> Result<BytesReport, CommandsError> {
    let workspace = Workspace::make()?;
    let mut serve = Command::new(workspace.program());
    serve.args(["serve", "--data-dir", "data", "--shards", "2", "--native", "127.0.0.1:0"]);
    let broker = Broker::start(serve.current_dir(workspace.work()), &workspace.log())?;
    let variables = [("RINGMAIN_BROKER", broker.address().to_string())];
    let mut report = BytesReport { lines: 0, bytes: 0, tombstones: 0 };
    for (concern, codec) in (0..).zip(CODECS) {
        let share = lines.div_ceil(CODECS.len() as u64);
        let drawn = || Lines { dice: Dice::new(seed, concern), left: share };
        let mut input = Vec::new();
        for line in drawn() {
            line.append_to(&mut input);
            report.tombstones += u64::from(line.value.is_none());
        }
        report.lines += share;
        report.bytes += input.len() as u64;
        let command = |line: String, stdin| shell::run(&workspace, &variables, &line, stdin)?.quietly(&line);
        command(format!("ringmain topic create {codec} --partitions 1"), Vec::new())?;
        let produce = format!(
            r#"ringmain topic produce {codec} -z {codec} -Z -K '\x1f' -H 'source=a=b "ä"' -H empty="#
        );
        command(produce, input)?;
        let output = command(format!("ringmain topic consume {codec} -e --format json"), Vec::new())?;
        check(codec, drawn(), &output)?;
    }
    broker.stop()?;
    Ok(report)
}

/// A record as one input line.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Line {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
}

impl Line {
    fn append_to(&self, input: &mut Vec<u8>) {
        if let Some(key) = &self.key {
            input.extend_from_slice(key);
            input.push(KEY_END);
        }
        input.extend_from_slice(self.value.as_deref().unwrap_or_default());
        input.push(LINE_END);
    }
}

/// Generates lines deterministically from a seeded random source.
struct Lines {
    dice: Dice,
    left: u64,
}

impl Iterator for Lines {
    type Item = Line;

    fn next(&mut self) -> Option<Line> {
        self.left = self.left.checked_sub(1)?;
        let key = (!self.dice.once_in(4)).then(|| self.bytes(KEY_BYTES_MAX));
        let value = if self.dice.once_in(8) { Vec::new() } else { self.bytes(VALUE_BYTES_MAX) };
        Some(Line { key, value: Some(value).filter(|value| !value.is_empty()) })
    }
}

impl Lines {
    /// Returns random bytes other than the two delimiters. Half of the time they are letters, which JSON carries unencoded.
    fn bytes(&mut self, bytes_max: u64) -> Vec<u8> {
        let length = self.dice.between(0, bytes_max) as usize;
        let mut bytes = self.dice.noise(length);
        if self.dice.once_in(2) {
            bytes.iter_mut().for_each(|byte| *byte = b'a' + *byte % 26);
        }
        bytes.retain(|byte| ![KEY_END, LINE_END].contains(byte));
        bytes
    }
}

/// A record as `topic consume --format json` prints it.
#[derive(Debug, Deserialize)]
struct Document {
    offset: u64,
    key: Option<JsonBytes>,
    value: Option<JsonBytes>,
    headers: serde_json::Value,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum JsonBytes {
    Text(String),
    Other { base64: String },
}

impl JsonBytes {
    fn decode(self) -> Result<Vec<u8>, String> {
        match self {
            Self::Text(text) => Ok(text.into_bytes()),
            Self::Other { base64 } => BASE64_STANDARD.decode(base64).map_err(|error| error.to_string()),
        }
    }
}

fn check(codec: &str, sent: Lines, output: &[u8]) -> Result<(), CommandsError> {
    let headers: serde_json::Value = serde_json::from_str(HEADERS).expect("written above");
    let read = |line: &[u8]| -> Result<(u64, Line, serde_json::Value), String> {
        let document: Document = serde_json::from_slice(line).map_err(|error| error.to_string())?;
        let key = document.key.map(JsonBytes::decode).transpose()?;
        let value = document.value.map(JsonBytes::decode).transpose()?;
        Ok((document.offset, Line { key, value }, document.headers))
    };
    let mut lines = output.split_inclusive(|&byte| byte == LINE_END);
    for (offset, sent) in (0..).zip(sent) {
        let line = lines.next().unwrap_or_default();
        if read(line).as_ref() != Ok(&(offset, sent.clone(), headers.clone())) {
            let came = String::from_utf8_lossy(line);
            return Err(CommandsError::broken(format!(
                "compressed by {codec}, record {offset} was sent as {sent:?} and came as {came}"
            )));
        }
    }
    match lines.count() {
        0 => Ok(()),
        more => Err(CommandsError::broken(format!("{more} more records came than were sent"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_came_back_otherwise_is_noticed() {
        let document = |offset, value: &str| {
            format!("{{\"offset\":{offset},\"key\":null,\"value\":{value},\"headers\":{HEADERS}}}\n")
        };
        let drawn = || Lines { dice: Dice::new(1, 1), left: 40 };
        let mut output = String::new();
        for (offset, line) in (0..).zip(drawn()) {
            let json = |bytes: Option<&Vec<u8>>| {
                bytes.map_or("null".to_owned(), |bytes| {
                    format!("{{\"base64\":\"{}\"}}", BASE64_STANDARD.encode(bytes))
                })
            };
            let text = document(offset, &json(line.value.as_ref()));
            output += &text.replace("\"key\":null", &format!("\"key\":{}", json(line.key.as_ref())));
        }
        assert!(check("none", drawn(), output.as_bytes()).is_ok());
        assert!(check("none", drawn(), output.replacen("ä", "a", 1).as_bytes()).is_err());
        assert!(check("none", drawn(), (output.clone() + &document(40, "null")).as_bytes()).is_err());
        assert!(check("none", drawn(), output.rsplit_once("{\"offset\"").unwrap().0.as_bytes()).is_err());
    }
}
