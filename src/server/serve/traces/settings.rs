//! The address and credentials of the collector that a broker sends spans to.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use hyper::Uri;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::http::uri::Authority;
use ringmain_client::Tls;
use ringmain_traces::otlp::Encoding;

/// The default path, used if the URL has none.
pub(super) const PATH: &str = "/v1/traces";
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
const HEADERS_BYTES_MAX: u64 = 16 * 1024;
/// Headers that the broker sets itself, because they define a request's type and framing.
pub(super) const RESERVED_HEADERS: [&str; 5] =
    ["content-type", "content-length", "content-encoding", "transfer-encoding", "connection"];

/// A collector that accepts OTLP over HTTP. Errors and `Debug` omit everything that may hold credentials.
#[derive(Clone)]
pub struct TraceSettings {
    pub(super) authority: Authority,
    /// The path, including the query.
    pub(super) path: String,
    pub(super) tls: Option<Tls>,
    pub(super) headers: HeaderMap,
    pub(super) spans_per_second: u32,
    pub(super) encoding: Encoding,
    pub(super) uses_gzip: bool,
    /// The timeout for a request and its response, including connecting.
    pub(super) timeout: Duration,
    /// Resource attributes that add to or replace the broker's own.
    pub(super) resource: BTreeMap<String, String>,
}

impl TraceSettings {
    /// The default maximum of spans per second for each shard.
    pub const RATE_DEFAULT: u32 = 1_000;
    /// The allowed rates. One record produces two spans.
    pub const RATES: std::ops::RangeInclusive<u32> = 2..=10_000;

    /// Creates settings for the collector at `url`, such as `http://127.0.0.1:4318`. With `https`, its certificate must be signed by an
    /// authority in the PEM file `authorities`, or by one that the host trusts if there is no file.
    ///
    /// # Errors
    /// Returns what is wrong with the URL or the authorities.
    pub fn new(url: &str, authorities: Option<&Path>) -> Result<Self, String> {
        let (is_encrypted, authority, path) = Self::split(url)?;
        let tls = match (is_encrypted, authorities) {
            (false, None) => None,
            (false, Some(_)) => {
                return Err("authorities are given, but the URL does not begin with https://".to_owned());
            }
            (true, Some(file)) => Some(Tls::trusting_file(file)),
            (true, None) => Some(Tls::trusting_host()),
        };
        let tls = tls.transpose().map_err(|error| error.to_string())?;
        Ok(Self {
            authority,
            path,
            tls,
            headers: HeaderMap::new(),
            spans_per_second: Self::RATE_DEFAULT,
            encoding: Encoding::Json,
            uses_gzip: false,
            timeout: TIMEOUT_DEFAULT,
            resource: BTreeMap::new(),
        })
    }

    /// Splits a URL into whether it uses TLS, its host and port, and the path for spans.
    pub fn split(url: &str) -> Result<(bool, Authority, String), String> {
        let expected = || "expected a URL, as in http://127.0.0.1:4318".to_owned();
        let url: Uri = url.parse().map_err(|_| expected())?;
        let scheme = url.scheme_str().filter(|scheme| ["http", "https"].contains(scheme));
        let (scheme, authority) = scheme.zip(url.authority()).ok_or_else(expected)?;
        if authority.as_str().contains('@') {
            return Err("expected a URL without a login, which belongs into --traces-headers-file".to_owned());
        }
        let has_port = authority.as_str() != authority.host();
        if authority.host().is_empty() || (has_port && authority.port_u16().is_none_or(|port| port == 0)) {
            return Err(expected());
        }
        let path = if url.path() == "/" { PATH } else { url.path() };
        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok((scheme == "https", authority.clone(), format!("{path}{query}")))
    }

    /// Reads headers to add to every request from a file, one per line, such as `Authorization: Bearer …`. The file is read once.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or a line is invalid.
    pub fn with_headers_file(self, file: &Path) -> Result<Self, String> {
        let text = File::open(file)
            .and_then(|file| ringmain_wire::text::read(file, HEADERS_BYTES_MAX))
            .map_err(|error| format!("the file cannot be read: {error}"))?;
        Ok(Self { headers: parse_headers(&text)?, ..self })
    }

    /// Limits the spans that each shard creates per second.
    ///
    /// # Errors
    /// Returns an error if the rate is outside [`RATES`](Self::RATES).
    pub fn with_rate(self, spans_per_second: u32) -> Result<Self, String> {
        Ok(Self { spans_per_second: Self::check_rate(spans_per_second)?, ..self })
    }

    /// Returns `rate` if it is a valid number of spans per second, or else a message with the valid range.
    pub fn check_rate(rate: u32) -> Result<u32, String> {
        let wrong = || format!("expected a number from {} to {}", Self::RATES.start(), Self::RATES.end());
        Self::RATES.contains(&rate).then_some(rate).ok_or_else(wrong)
    }

    /// Returns whether the headers would leave this host unencrypted.
    pub fn exposes_headers(&self) -> bool {
        let is_here =
            self.host() == "localhost" || self.host().parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        !self.headers.is_empty() && self.tls.is_none() && !is_here
    }

    /// Returns the URL without its path.
    pub fn origin(&self) -> String {
        format!("{}://{}", if self.tls.is_some() { "https" } else { "http" }, self.authority)
    }

    fn host(&self) -> &str {
        self.authority.host().trim_matches(['[', ']'])
    }
}

impl fmt::Debug for TraceSettings {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("TraceSettings").field("collector", &self.origin()).finish_non_exhaustive()
    }
}

fn parse_headers(text: &str) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    let lines = (1..).zip(text.lines().map(str::trim));
    for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let header = line.split_once(':').and_then(|(name, value)| {
            Some((HeaderName::try_from(name.trim()).ok()?, HeaderValue::try_from(value.trim()).ok()?))
        });
        let (name, value) =
            header.ok_or_else(|| format!("line {number}: expected a header, as in Name: value"))?;
        if RESERVED_HEADERS.contains(&name.as_str()) {
            return Err(format!("line {number}: the broker decides on {name} itself; leave it out"));
        }
        headers.append(name, value);
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_without_a_path_gets_that_of_spans() {
        let of = |url| {
            let settings = TraceSettings::new(url, None)?;
            Ok::<_, String>(format!("{} {} {}", settings.host(), settings.origin(), settings.path))
        };
        assert_eq!(of("http://127.0.0.1:4318").unwrap(), "127.0.0.1 http://127.0.0.1:4318 /v1/traces");
        assert_eq!(of("http://[::1]/otlp/v1/traces?a=b").unwrap(), "::1 http://[::1] /otlp/v1/traces?a=b");
        for wrong in
            ["127.0.0.1:4318", "grpc://a:4317", "http://a:99999", "http://:1", "http://ann:hunter2@a"]
        {
            assert!(of(wrong).is_err_and(|problem| !problem.contains("hunter2")), "{wrong}");
        }
    }

    #[test]
    fn headers_are_never_repeated() {
        let headers = parse_headers("# login\r\n\nAuthorization: Bearer hunter2:x \r\n").unwrap();
        assert_eq!(headers["authorization"], "Bearer hunter2:x");
        let settings = TraceSettings { headers, ..TraceSettings::new("http://a/hunter2", None).unwrap() };
        assert!(settings.exposes_headers() && !format!("{settings:?}").contains("hunter2"));
        assert_eq!(
            parse_headers("a: b\nBearer hunter2").unwrap_err(),
            "line 2: expected a header, as in Name: value"
        );
        assert!(parse_headers("Content-Length: 1").is_err());
    }
}
