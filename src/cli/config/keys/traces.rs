//! The settings of the section `traces`.

use ringmain_server::serve::TraceSettings;

use super::{Key, check_path};

pub(in crate::cli) const URL: Key = Key {
    name: "traces.url",
    flag: "--traces",
    unit: "URL or off",
    default: "off",
    what: "collector that receives spans of sampled records, with OTLP over HTTP; if unset, the OTEL_* variables apply",
    // Validated by `serve` and `config lint`. An error here would print the URL, which may contain credentials.
    check: |_| Ok(()),
};

pub(in crate::cli) const HEADERS_FILE: Key = Key {
    name: "traces.headers_file",
    flag: "--traces-headers-file",
    unit: "path",
    default: "",
    what: "file with headers for the collector, such as credentials: one per line, as in Name: value",
    check: check_path,
};

pub(in crate::cli) const CA: Key = Key {
    name: "traces.ca",
    flag: "--traces-ca",
    unit: "path",
    default: "",
    what: "certificate authorities for the collector's certificate, instead of those that the host trusts",
    check: check_path,
};

pub(in crate::cli) const RATE: Key = Key {
    name: "traces.rate",
    flag: "--traces-rate",
    unit: "spans a second",
    default: "1000",
    what: "maximum rate at which each shard creates spans, from 2 to 10000",
    check: |text| parse_rate(text).map(drop),
};

/// Parses a rate in spans per second.
pub(in crate::cli) fn parse_rate(text: &str) -> Result<u32, String> {
    TraceSettings::check_rate(text.parse().unwrap_or(0))
}
