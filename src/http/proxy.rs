//! Selects the proxy for a request, from the usual environment variables.

use hyper::Uri;
use hyper::header::HeaderValue;
use hyper_util::client::proxy::matcher::Matcher;

use crate::{Error, ErrorKind, Origin};

/// The values of `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`. The default uses no proxy.
#[derive(Clone, Default)]
pub struct Proxies {
    http: Option<String>,
    https: Option<String>,
    exceptions: String,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Proxy {
    pub(crate) origin: Origin,
    authorization: Option<HeaderValue>,
}

impl Proxy {
    pub(crate) fn settings(&self) -> reqwest::Result<reqwest::Proxy> {
        let scheme = if self.origin.is_tls { "https" } else { "http" };
        let proxy = reqwest::Proxy::all(format!("{scheme}://{}", self.origin))?;
        Ok(self.authorization.clone().into_iter().fold(proxy, reqwest::Proxy::custom_http_auth))
    }
}

impl Proxies {
    /// Reads the variables of this process.
    pub fn of_process() -> Self {
        Self::new(&|name| std::env::var(name).ok())
    }

    /// Reads the variables, in upper or else in lower case. An invalid one fails only the requests that it applies to.
    pub fn new(environment: &dyn Fn(&str) -> Option<String>) -> Self {
        let read = |name: &str| {
            [name, &name.to_ascii_lowercase()]
                .into_iter()
                .filter_map(environment)
                .find(|value| !value.is_empty())
        };
        let exceptions = read("NO_PROXY").unwrap_or_default();
        // The matcher applies the wildcard only to names.
        if exceptions.split(',').any(|exception| exception.trim() == "*") {
            return Self::default();
        }
        Self { http: read("HTTP_PROXY"), https: read("HTTPS_PROXY"), exceptions }
    }

    /// Returns the proxy for `uri`, whose origin is `origin`.
    pub(crate) fn select(&self, uri: &Uri, origin: &Origin) -> Result<Option<Proxy>, Error> {
        let (name, url) =
            if origin.is_tls { ("HTTPS_PROXY", &self.https) } else { ("HTTP_PROXY", &self.http) };
        let through =
            |url: &str| Matcher::builder().all(url).no(&self.exceptions).build_lossy().intercept(uri);
        // The matcher ignores an invalid proxy, so a valid one tells that case from an exception.
        let Some(url) = url.as_deref().filter(|_| through("http://proxy.invalid").is_some()) else {
            return Ok(None);
        };
        let proxy = through(url).and_then(|proxy| {
            Some(Proxy { origin: Origin::of(proxy.uri())?, authorization: proxy.basic_auth().cloned() })
        });
        // For a proxy on another host, a loopback address would mean that host.
        if origin.is_loopback() {
            return Ok(proxy.filter(|proxy| proxy.origin.is_loopback()));
        }
        let invalid = || format!("{name} must be http://[USER:PASSWORD@]HOST[:PORT], or the same with https");
        proxy.map(Some).ok_or_else(|| Error::new(ErrorKind::Proxy, invalid()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the address of the proxy for `url`, `direct`, or the error. `variables` are words of the form `NAME=VALUE`.
    fn route(variables: &str, url: &str) -> String {
        let variable = |name: &str| {
            variables.split(' ').find_map(|word| Some(word.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
        };
        let uri = url.parse().unwrap();
        match Proxies::new(&variable).select(&uri, &Origin::of(&uri).unwrap()) {
            Ok(proxy) => proxy.map_or_else(|| "direct".to_owned(), |proxy| proxy.origin.to_string()),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn the_scheme_and_the_exceptions_select_the_proxy() {
        for (variables, url, expected) in [
            ("HTTPS_PROXY=http://p.test:3128", "https://a.test", "p.test:3128"),
            ("HTTPS_PROXY= https_proxy=p.test:3128", "https://a.test", "p.test:3128"),
            ("HTTPS_PROXY=http://p.test:3128", "http://a.test", "direct"),
            ("http_proxy=https://p.test", "http://a.test", "p.test:443"),
            ("HTTPS_PROXY=p.test NO_PROXY=b.test,a.test", "https://s3.a.test", "direct"),
            ("HTTPS_PROXY=p.test no_proxy=.a.test", "https://aa.test", "p.test:80"),
            ("HTTPS_PROXY=p.test NO_PROXY=192.0.2.0/24", "https://192.0.2.7:9000", "direct"),
            ("HTTPS_PROXY=p.test NO_PROXY=*", "https://192.0.2.7", "direct"),
        ] {
            assert_eq!(route(variables, url), expected, "{variables} {url}");
        }
    }

    #[test]
    fn requests_for_this_host_do_not_leave_it() {
        for url in ["http://localhost:9000", "http://127.0.0.2", "http://[::1]:1"] {
            assert_eq!(route("HTTP_PROXY=http://p.test", url), "direct");
            assert_eq!(route("HTTP_PROXY=http://127.0.0.1:1", url), "127.0.0.1:1");
        }
    }

    #[test]
    fn an_invalid_proxy_is_not_bypassed() {
        for url in ["socks5://ann:hunter2@p.test", "ftp://p.test", "http://p.test:99999"] {
            let error = route(&format!("HTTPS_PROXY={url}"), "https://a.test");
            assert!(error.starts_with("HTTPS_PROXY must be") && !error.contains("hunter2"), "{url}: {error}");
            assert_eq!(route(&format!("HTTPS_PROXY={url} NO_PROXY=a.test"), "https://a.test"), "direct");
        }
    }
}
