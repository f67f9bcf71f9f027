//! Applies OpenTelemetry's `OTEL_*` environment variables. Platforms inject them into every process, so an unusable one causes a warning
//! instead of an error. Warnings do not quote URLs or headers, which may hold credentials.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use hyper::Uri;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use ringmain_traces::otlp::Encoding;

use super::TraceSettings;
use super::settings::{PATH, RESERVED_HEADERS};

const OTLP: &str = "OTEL_EXPORTER_OTLP_";
const EXPORTER: &str = "OTEL_TRACES_EXPORTER";
const SAMPLER: &str = "OTEL_TRACES_SAMPLER";
const ENDPOINT_DEFAULT: &str = "http://localhost:4318";
/// The prefixes of variables that concern traces and have no equivalent in the broker.
const UNSUPPORTED: [&str; 5] =
    ["OTEL_BSP_", "OTEL_SPAN_", "OTEL_ATTRIBUTE_", "OTEL_CONFIG_FILE", "OTEL_EXPERIMENTAL_CONFIG_FILE"];

/// The `OTEL_*` variables of a process.
pub struct TraceVariables {
    values: BTreeMap<String, String>,
    /// The variables that were ignored, and why.
    pub warnings: Vec<String>,
}

impl TraceVariables {
    /// Selects the variables from an environment. An empty one counts as unset.
    pub fn new(environment: impl IntoIterator<Item = (String, String)>) -> Self {
        let trimmed = environment.into_iter().map(|(name, value)| (name, value.trim().to_owned()));
        let values = trimmed.filter(|(name, value)| name.starts_with("OTEL_") && !value.is_empty()).collect();
        Self { values, warnings: Vec::new() }
    }

    /// Returns the settings for a collector that the broker's own configuration names. The variables supply the rest.
    ///
    /// # Errors
    /// Returns what is wrong with the arguments, never with a variable.
    pub fn settings_for(&mut self, url: &str, authorities: Option<&Path>) -> Result<TraceSettings, String> {
        let endpoint = self.option("ENDPOINT");
        if self.get(&endpoint).is_some_and(|other| origin(other) != origin(url)) {
            // Credentials for one collector must not reach another.
            self.values.retain(|name, _| !name.starts_with(OTLP));
            self.warnings.push(format!("{OTLP}* is ignored: {endpoint} is not the collector of --traces"));
        }
        let settings = self.with_certificates(url, authorities).or_else(|problem| {
            self.warnings.push(format!("the certificates in {OTLP}* are ignored: {problem}"));
            TraceSettings::new(url, authorities)
        })?;
        Ok(self.apply(settings))
    }

    /// Returns the settings for the collector that the variables name, or `None` if they name none or disable tracing.
    ///
    /// # Errors
    /// Returns why spans cannot be sent to that collector.
    pub fn settings(&mut self, authorities: Option<&Path>) -> Result<Option<TraceSettings>, String> {
        let (endpoint, protocol) = (self.option("ENDPOINT"), self.option("PROTOCOL"));
        if self.get(&endpoint).or(self.get(EXPORTER)).is_none() || !self.is_enabled() {
            return Ok(None);
        }
        if self.is(&protocol, "grpc") {
            return Err(format!(
                "{protocol}: grpc is not supported; use http/protobuf, usually on port 4318"
            ));
        }
        let url = self.get(&endpoint).unwrap_or(ENDPOINT_DEFAULT);
        TraceSettings::split(url).map_err(|problem| format!("{endpoint}: {problem}"))?;
        let parts: Uri = url.parse().expect("checked above");
        let query = parts.query().map(|query| format!("?{query}")).unwrap_or_default();
        let path = if endpoint.ends_with("TRACES_ENDPOINT") {
            format!("{}{query}", parts.path())
        } else {
            format!("{}{PATH}{query}", parts.path().trim_end_matches('/'))
        };
        let settings = self.with_certificates(url, authorities)?;
        Ok(Some(self.apply(TraceSettings { path, ..settings })))
    }

    fn is_enabled(&mut self) -> bool {
        let is_disabled =
            self.parse("OTEL_SDK_DISABLED", |text| choose(text, [("true", true), ("false", false)]));
        if is_disabled == Some(true) || self.is(EXPORTER, "none") || self.is(SAMPLER, "always_off") {
            return false;
        }
        let exporters = self.get(EXPORTER).unwrap_or("otlp").split(',');
        let are_otlp: Vec<_> = exporters.map(|name| name.trim().eq_ignore_ascii_case("otlp")).collect();
        if are_otlp.contains(&false) {
            self.warnings.push(format!("{EXPORTER}: exporters other than otlp get no spans"));
        }
        are_otlp.contains(&true)
    }

    fn with_certificates(&self, url: &str, authorities: Option<&Path>) -> Result<TraceSettings, String> {
        let (is_encrypted, ..) = TraceSettings::split(url)?;
        let [ca, certificate, key] =
            ["CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"].map(|name| self.option(name));
        // A key may have been put there instead of its path, and the error for a missing file would quote it.
        let file = |name: &str| match self.get(name).filter(|_| is_encrypted).map(Path::new) {
            Some(path) if !path.exists() => Err(format!("{name} is not the path of an accessible file")),
            path => Ok(path),
        };
        let mut settings =
            TraceSettings::new(url, if authorities.is_some() { authorities } else { file(&ca)? })?;
        match (file(&certificate)?, file(&key)?) {
            (None, None) => {}
            (Some(certificate), Some(key)) => {
                let tls = settings.tls.map(|tls| tls.with_certificate_files(certificate, key));
                settings.tls = tls.transpose().map_err(|error| error.to_string())?;
            }
            _ => return Err(format!("{certificate} and {key} must both be set")),
        }
        Ok(settings)
    }

    /// Applies the variables that can be ignored one by one.
    fn apply(&mut self, settings: TraceSettings) -> TraceSettings {
        let protocols = [("http/json", Encoding::Json), ("http/protobuf", Encoding::Protobuf)];
        let encoding = self.first_valid("PROTOCOL", |text| choose(text, protocols));
        let uses_gzip =
            self.first_valid("COMPRESSION", |text| choose(text, [("gzip", true), ("none", false)]));
        let timeout = self.first_valid("TIMEOUT", parse_timeout);
        let headers = self.parse(&self.option("HEADERS"), parse_headers).unwrap_or_default();
        let mut resource =
            BTreeMap::from_iter(self.parse("OTEL_RESOURCE_ATTRIBUTES", parse_pairs).unwrap_or_default());
        resource
            .extend(self.get("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name.to_owned())));
        // Every span of the broker has a parent, so all parent-based samplers behave alike.
        if self.get(SAMPLER).is_some_and(|name| !name.to_ascii_lowercase().starts_with("parentbased_")) {
            self.warnings
                .push(format!("{SAMPLER} is ignored: the broker follows the producer's sampling decision"));
        }
        let unsupported =
            self.values.keys().filter(|name| UNSUPPORTED.iter().any(|prefix| name.starts_with(prefix)));
        self.warnings.extend(
            unsupported.map(|name| format!("{} is ignored: it is not supported", name.escape_debug())),
        );
        TraceSettings {
            encoding: encoding.unwrap_or(settings.encoding),
            uses_gzip: uses_gzip.unwrap_or(settings.uses_gzip),
            timeout: timeout.unwrap_or(settings.timeout),
            headers,
            resource,
            ..settings
        }
    }

    /// Returns the variable for an exporter option: the one for traces if it is set, or else the one for all signals.
    fn option(&self, option: &str) -> String {
        let specific = format!("{OTLP}TRACES_{option}");
        if self.values.contains_key(&specific) { specific } else { format!("{OTLP}{option}") }
    }

    /// Parses an exporter option. An invalid variable for traces counts as unset.
    fn first_valid<T>(&mut self, option: &str, parse: impl Fn(&str) -> Result<T, String>) -> Option<T> {
        ["TRACES_", ""].iter().find_map(|signal| self.parse(&format!("{OTLP}{signal}{option}"), &parse))
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    fn is(&self, name: &str, word: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case(word))
    }

    fn parse<T>(&mut self, name: &str, parse: impl Fn(&str) -> Result<T, String>) -> Option<T> {
        parse(self.get(name)?)
            .map_err(|problem| self.warnings.push(format!("{name} is ignored: {problem}")))
            .ok()
    }
}

/// Returns the scheme, host and port of a URL in a form that can be compared.
fn origin(url: &str) -> Option<(bool, String, u16)> {
    let (is_encrypted, authority, _) = TraceSettings::split(url).ok()?;
    let port = authority.port_u16().unwrap_or(if is_encrypted { 443 } else { 80 });
    Some((is_encrypted, authority.host().to_ascii_lowercase(), port))
}

fn choose<T: Copy>(text: &str, choices: [(&str, T); 2]) -> Result<T, String> {
    let chosen = choices.iter().find(|(word, _)| text.eq_ignore_ascii_case(word));
    chosen.map(|(_, value)| *value).ok_or_else(|| format!("expected {} or {}", choices[0].0, choices[1].0))
}

/// Parses milliseconds. 0 means no limit.
fn parse_timeout(text: &str) -> Result<Duration, String> {
    let millis: u32 = text.parse().map_err(|_| "expected milliseconds, as in 10000")?;
    Ok(Duration::from_millis(u64::from(if millis == 0 { u32::MAX } else { millis })))
}

/// Parses a comma-separated list of percent-encoded `key=value` pairs.
fn parse_pairs(text: &str) -> Result<Vec<(String, String)>, String> {
    let decode = |text: &str| Some(percent_decode_str(text.trim()).decode_utf8().ok()?.into_owned());
    let pairs = text.split(',').filter(|pair| !pair.trim().is_empty()).map(|pair| {
        let (key, value) = pair.split_once('=')?;
        decode(key).filter(|key| !key.is_empty()).zip(decode(value))
    });
    pairs.collect::<Option<_>>().ok_or_else(|| "expected percent-encoded pairs, as in a=1,b=2".to_owned())
}

fn parse_headers(text: &str) -> Result<HeaderMap, String> {
    let header = |(number, (name, value)): (u32, (String, String))| {
        let name = HeaderName::try_from(name).ok().filter(|name| !RESERVED_HEADERS.contains(&name.as_str()));
        name.zip(HeaderValue::try_from(value).ok())
            .ok_or_else(|| format!("header {number} is invalid, or is one that the broker sets"))
    };
    (1..).zip(parse_pairs(text)?).map(header).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses assignments, in which `*` stands for the exporter's prefix.
    fn variables(line: &str) -> TraceVariables {
        let pairs = line.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        TraceVariables::new(pairs.map(|(name, value)| (name.replace('*', OTLP), value.to_owned())))
    }

    fn url(line: &str) -> Option<String> {
        variables(line).settings(None).unwrap().map(|settings| settings.origin() + &settings.path)
    }

    #[test]
    fn only_the_endpoint_for_all_signals_gets_a_path_appended() {
        for (line, expected) in [
            ("*ENDPOINT=http://a:1 *TRACES_ENDPOINT=", "http://a:1/v1/traces"),
            ("*ENDPOINT=http://a/base/?b=c", "http://a/base/v1/traces?b=c"),
            ("*ENDPOINT=http://a *TRACES_ENDPOINT=http://b", "http://b/"),
            ("*TRACES_ENDPOINT=http://b/spans/", "http://b/spans/"),
            ("OTEL_TRACES_EXPORTER=console,OTLP", "http://localhost:4318/v1/traces"),
        ] {
            assert_eq!(url(line).as_deref(), Some(expected), "{line}");
        }
    }

    #[test]
    fn variables_can_disable_tracing() {
        assert_eq!(url("OTEL_SERVICE_NAME=shop *METRICS_ENDPOINT=http://a"), None);
        for off in [
            "SDK_DISABLED=TRUE",
            "TRACES_EXPORTER=none",
            "TRACES_EXPORTER=zipkin",
            "TRACES_SAMPLER=always_off",
        ] {
            assert_eq!(url(&format!("*ENDPOINT=http://a OTEL_{off}")), None, "{off}");
        }
    }

    #[test]
    fn an_unusable_variable_is_ignored_with_a_warning_that_does_not_quote_it() {
        for wrong in [
            "*TRACES_TIMEOUT=-1",
            "*COMPRESSION=zstd",
            "*PROTOCOL=udp",
            "*HEADERS=hunter2",
            "*HEADERS=a=hunter2%0D%0A",
            "*HEADERS=content-length=1",
            "OTEL_RESOURCE_ATTRIBUTES=a=1,b=%ff",
            "OTEL_SDK_DISABLED=1",
            "OTEL_TRACES_SAMPLER=xray",
            "OTEL_BSP_MAX_QUEUE_SIZE=1",
        ] {
            let mut variables = variables(&format!("*ENDPOINT=http://a *TIMEOUT=250 {wrong}"));
            let settings = variables.settings(None).unwrap().unwrap();
            assert!(settings.headers.is_empty() && settings.resource.is_empty(), "{wrong}");
            assert_eq!(settings.timeout, Duration::from_millis(250));
            assert!(matches!(&variables.warnings[..], [one] if !one.contains("hunter2")), "{wrong}");
        }
        let problem = variables("*ENDPOINT=https://a *CERTIFICATE=hunter2").settings(None).unwrap_err();
        assert_eq!(problem, "OTEL_EXPORTER_OTLP_CERTIFICATE is not the path of an accessible file");
    }

    #[test]
    fn credentials_for_one_collector_are_not_sent_to_another() {
        let headers = |endpoint| {
            let mut variables = variables(&format!("*ENDPOINT={endpoint} *HEADERS=key=hunter2"));
            variables.settings_for("http://a/spans", None).unwrap().headers.len()
        };
        assert_eq!(["", "http://A:80", "http://b", "https://a", "b:4317"].map(headers), [1, 1, 0, 0, 0]);
    }
}
