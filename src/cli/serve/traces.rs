//! The flags and settings for exporting trace spans.

use std::path::Path;

use clap::Args;
use ringmain_commands::failure::Failure;
use ringmain_server::serve::{Setup, TraceSettings};

use super::checked;
use crate::cli::config::Values;
use crate::cli::config::keys::traces::{CA, HEADERS_FILE, RATE, URL, parse_rate};

#[derive(Debug, Args)]
pub(super) struct TraceArguments {
    /// Send spans of sampled records to this collector, by OTLP over HTTP, as in `http://127.0.0.1:4318` [default: off].
    #[arg(long, value_name = "URL|off", value_parser = checked(URL.name))]
    traces: Option<String>,
    /// Headers for the collector, such as credentials: one per line, as in Name: value.
    #[arg(long, value_name = "FILE", value_parser = checked(HEADERS_FILE.name))]
    traces_headers_file: Option<String>,
    /// Certificate authorities for the collector's certificate [default: those that the host trusts].
    #[arg(long, value_name = "FILE", value_parser = checked(CA.name))]
    traces_ca: Option<String>,
    /// Maximum average number of spans that each shard creates per second [default: 1000].
    #[arg(long, value_name = "N", value_parser = checked(RATE.name))]
    traces_rate: Option<String>,
}

impl TraceArguments {
    /// Returns the flag values, each with the name of its setting.
    pub(super) const fn flags(&self) -> [(&'static str, &Option<String>); 4] {
        [
            (URL.name, &self.traces),
            (HEADERS_FILE.name, &self.traces_headers_file),
            (CA.name, &self.traces_ca),
            (RATE.name, &self.traces_rate),
        ]
    }
}

/// Returns the collector settings, if a collector is configured. Reads the files that they name.
pub(super) fn of(values: &Values) -> Result<Option<TraceSettings>, Failure> {
    let Some(url) = values.text(URL.name).filter(|&url| url != "off") else { return Ok(None) };
    let wrong = |name| move |problem| Failure::usage(format!("{}: {problem}", values.spoken(name)));
    let authorities = values.text(CA.name).map(Path::new);
    TraceSettings::split(url).map_err(wrong(URL.name))?;
    let blamed = if authorities.is_some() { CA.name } else { URL.name };
    let settings = TraceSettings::new(url, authorities).map_err(wrong(blamed))?;
    let settings = settings.with_rate(values.get(RATE.name, parse_rate)?).map_err(wrong(RATE.name))?;
    Ok(Some(match values.text(HEADERS_FILE.name) {
        Some(file) => settings.with_headers_file(Path::new(file)).map_err(wrong(HEADERS_FILE.name))?,
        None => settings,
    }))
}

/// Enables span export in `setup` if it is configured.
pub(super) fn export(setup: Setup, values: &Values) -> Result<Setup, Failure> {
    let Some(settings) = of(values)? else { return Ok(setup) };
    if settings.exposes_headers() {
        let (spoken, collector) = (values.spoken(HEADERS_FILE.name), settings.origin());
        tracing::warn!(
            "{spoken}: anyone on the network path to {collector} can read these headers; use https"
        );
    }
    Ok(setup.with_traces(settings))
}
