//! The settings of the section `traces`.

use ringmain_server::serve::TraceSettings;

use super::{Key, check_path};

pub(in crate::cli) const URL: Key = Key {
    name: "traces.url",
    flag: "--traces",
    unit: "URL or off",
    default: "off",
    what: "the collector that takes spans of sampled records, by OTLP over HTTP",
    // `serve` and `config lint` check it. Here a wrong one would be printed, with the login that may be in it.
    check: |_| Ok(()),
};

pub(in crate::cli) const HEADERS_FILE: Key = Key {
    name: "traces.headers_file",
    flag: "--traces-headers-file",
    unit: "path",
    default: "",
    what: "file with headers for the collector, such as a login: a line for each, as in Name: value",
    check: check_path,
};

pub(in crate::cli) const CA: Key = Key {
    name: "traces.ca",
    flag: "--traces-ca",
    unit: "path",
    default: "",
    what: "authorities of the collector's certificate, instead of those that the host trusts",
    check: check_path,
};

pub(in crate::cli) const RATE: Key = Key {
    name: "traces.rate",
    flag: "--traces-rate",
    unit: "spans a second",
    default: "1000",
    what: "how many spans each shard makes at most",
    check: |text| parse_rate(text).map(drop),
};

/// Spans a second.
pub(in crate::cli) fn parse_rate(text: &str) -> Result<u32, String> {
    TraceSettings::check_rate(text.parse().unwrap_or(0))
}
