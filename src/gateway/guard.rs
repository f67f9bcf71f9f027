//! Admits only requests from programs and from pages that this gateway has served.
//!
//! Anyone who reaches the port may change things, so a page of another site, open in a browser on this host, must not reach it: neither
//! directly (`Origin`) nor through its own name that resolves here (`Host`, DNS rebinding).

use std::fs::read_to_string;
use std::net::IpAddr;

use axum::http::header::{HOST, ORIGIN, USER_AGENT};
use axum::http::{HeaderMap, Method, Version};

use super::coding::prefers;
use super::live::EVENT_STREAM;
use super::problem::Problem;

/// The header that the console sends with each request. A cross-site page could send it only with permission, which is never granted.
const CONSOLE_HEADER: &str = "ringmain-console";
/// Suffixes that cannot be registered: three for private networks, and the one for Kubernetes services.
const PRIVATE_SUFFIXES: [&str; 4] = [".local", ".internal", ".home.arpa", ".svc"];

/// The gateway's known host names.
#[derive(Debug)]
pub(super) struct HostNames {
    names: Vec<String>,
}

impl HostNames {
    /// Collects this host's names and the `further` ones.
    pub(super) fn for_local_host(further: Vec<String>) -> Self {
        let read = |path| read_to_string(path).unwrap_or_default();
        let this = read("/proc/sys/kernel/hostname").trim().to_owned();
        let full = qualified_names(&this, &read("/etc/hosts"), &read("/etc/resolv.conf"));
        Self::new(further.into_iter().chain(full).chain([this]))
    }

    fn new(names: impl IntoIterator<Item = String>) -> Self {
        let names = names.into_iter().map(|name| name.to_lowercase());
        Self { names: names.filter(|name| !name.is_empty()).collect() }
    }

    /// Checks whether a request with these headers may be processed. If it `is_encrypted`, the browser has verified a certificate for the
    /// host name, which an attacker cannot arrange for a rebound name.
    ///
    /// # Errors
    /// Returns why the request is rejected.
    pub(super) fn check(
        &self,
        version: Version,
        headers: &HeaderMap,
        is_encrypted: bool,
    ) -> Result<(), Problem> {
        let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let hosts = headers.get_all(HOST).iter().count();
        // Clients before HTTP/1.1 send no `Host`. With two, a proxy may have checked the other one.
        if hosts > 1 || hosts == 0 && version >= Version::HTTP_11 {
            return Err(Problem::invalid(format!("a request has one Host header, not {hosts}")));
        }
        let host = text(HOST.as_str());
        if let Some(host) = host.filter(|host| !is_encrypted && !self.is_known(host)) {
            return Err(Problem::forbidden(format!(
                "unknown host name {host:?}: use an address of this host, or name it with --http-names"
            )));
        }
        if let Some(origin) = text(ORIGIN.as_str()) {
            let (scheme, authority) = origin.split_once("://").unzip();
            // A page loaded without TLS may be forged, whatever its host. If this connection has no TLS, a proxy in front may have
            // terminated it.
            let is_as_safe = !is_encrypted || scheme == Some("https");
            let is_same = is_as_safe
                && authority.is_some()
                && authority.map(str::to_lowercase) == host.map(str::to_lowercase);
            if !is_same && !headers.contains_key(CONSOLE_HEADER) {
                return Err(Problem::forbidden(format!("requests of pages from {origin:?} are refused")));
            }
        }
        let is_of_another_site = text("sec-fetch-site") == Some("cross-site");
        // Following a link is not a scripted request.
        if is_of_another_site && text("sec-fetch-mode") != Some("navigate") {
            return Err(Problem::forbidden("requests of pages from other sites are refused"));
        }
        Ok(())
    }

    /// Returns whether the host is safe from DNS rebinding: an IP address, a known name, or a name that only the local network resolves,
    /// such as a container's.
    fn is_known(&self, authority: &str) -> bool {
        let host = match authority.rsplit_once(':') {
            Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
            _ => authority,
        };
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let name = host.trim_end_matches('.').to_lowercase();
        let is_of_own_network = !name.is_empty() && !name.contains('.');
        bare.parse::<IpAddr>().is_ok()
            || is_of_own_network
            || name.ends_with(".localhost")
            || PRIVATE_SUFFIXES.iter().any(|ending| name.ends_with(ending))
            || self.names.contains(&name)
    }
}

/// Returns whether a page of this gateway sent the request. Such pages set a header, except on event streams. If another page opens a
/// stream, the browser names its origin and [`HostNames::check`] has rejected it.
pub(super) fn is_from_console(method: &Method, headers: &HeaderMap) -> bool {
    let is_browser = headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"));
    let is_same_origin = headers.get("sec-fetch-site").is_none_or(|site| site == "same-origin");
    let is_stream = method == Method::GET && prefers(headers, EVENT_STREAM, "application/json");
    headers.contains_key(CONSOLE_HEADER) || is_browser && is_same_origin && is_stream
}

/// Checks that a console-only request comes from the console.
///
/// # Errors
/// Returns an error for any other sender.
pub(super) fn check_from_console(headers: &HeaderMap) -> Result<(), Problem> {
    if headers.contains_key(CONSOLE_HEADER) {
        return Ok(());
    }
    Err(Problem::forbidden(
        "this is for the console alone; programs send a name and a password with each request",
    ))
}

/// Returns the fully qualified names of the host `this`: its aliases in `hosts`, and its name in each domain of `resolver`.
fn qualified_names(this: &str, hosts: &str, resolver: &str) -> Vec<String> {
    let lines = hosts.lines().map(|line| line.split('#').next().unwrap_or_default());
    let names = lines.map(|line| line.split_whitespace().skip(1).collect::<Vec<_>>());
    let aliases = names.filter(|names| names.contains(&this)).flatten().map(str::to_owned);
    let domains = resolver.lines().filter_map(|line| {
        let mut words = line.split_whitespace();
        matches!(words.next()?, "search" | "domain").then_some(words)
    });
    let with_domain = |domain: &str| format!("{this}.{}", domain.trim_matches('.'));
    if this.is_empty() { Vec::new() } else { aliases.chain(domains.flatten().map(with_domain)).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(headers: &[(&'static str, &str)]) -> bool {
        is_allowed_with(false, headers)
    }

    fn is_allowed_with(is_encrypted: bool, headers: &[(&'static str, &str)]) -> bool {
        let headers = headers
            .iter()
            .map(|&(name, value)| (axum::http::HeaderName::from_static(name), value.parse().unwrap()));
        let names = HostNames::new(["Broker-1.example".to_owned()]);
        names.check(Version::HTTP_10, &headers.collect(), is_encrypted).is_ok()
    }

    #[test]
    fn a_request_names_one_host() {
        let check = |version, hosts: &[&'static str]| {
            let mut headers = HeaderMap::new();
            for host in hosts {
                headers.append(HOST, host.parse().unwrap());
            }
            HostNames::new([]).check(version, &headers, false).is_ok()
        };
        assert!(check(Version::HTTP_11, &["localhost"]) && check(Version::HTTP_10, &[]));
        assert!(!check(Version::HTTP_11, &[]));
        assert!(!check(Version::HTTP_11, &["localhost", "evil.example"]));
        assert!(!check(Version::HTTP_10, &["localhost", "localhost"]));
    }

    #[test]
    fn a_host_knows_its_full_names() {
        let hosts = "127.0.0.1 localhost\n127.0.1.1\tbroker-1.shop.example broker-1 # ours\n10.0.0.2 broker-2.shop.example broker-2\n";
        let resolver = "# broker\nnameserver 10.0.0.1\nsearch corp.example. example\n";
        let names = qualified_names("broker-1", hosts, resolver);
        let expected = ["broker-1.shop.example", "broker-1", "broker-1.corp.example", "broker-1.example"];
        assert_eq!(names, expected);
        assert!(qualified_names("", "1.2.3.4 a b", resolver).is_empty());
    }

    #[test]
    fn addresses_and_known_names_are_hosts() {
        for host in [
            "127.0.0.1:8080",
            "10.1.2.3",
            "[::1]:8080",
            "localhost:8080",
            "a.localhost",
            "broker-1.example:1",
            "BROKER-1.example.",
            "ringmain:8080",
            "ringmain.default.svc",
            "ringmain-0.ringmain.default.svc.cluster.local:8080",
            "ip-10-0-0-1.ec2.internal",
        ] {
            assert!(is_allowed(&[("host", host)]), "{host}");
        }
        for host in [
            "evil.example:8080",
            "127.0.0.1.evil.example",
            "localhost.evil.example",
            "",
            ".",
            "broker-10.example",
            "local.evil.example",
        ] {
            assert!(!is_allowed(&[("host", host)]), "{host}");
        }
        assert!(is_allowed(&[]), "a program that names no host");
    }

    #[test]
    fn pages_of_others_are_refused_and_links_are_followed() {
        let host = ("host", "localhost:8080");
        assert!(is_allowed(&[host, ("origin", "http://localhost:8080")]));
        assert!(is_allowed(&[host, ("origin", "https://LOCALHOST:8080")]), "behind a proxy with TLS");
        for origin in ["http://localhost:3000", "http://evil.example", "null", ""] {
            assert!(!is_allowed(&[host, ("origin", origin)]), "{origin}");
        }
        let console = ("ringmain-console", "1");
        let changed = ("host", "127.0.0.1:8080");
        assert!(!is_allowed(&[changed, ("origin", "https://console.example")]));
        assert!(
            is_allowed(&[changed, ("origin", "https://console.example"), console]),
            "nginx changes the host"
        );
        assert!(!is_allowed(&[("host", "evil.example"), ("origin", "http://evil.example"), console]));
        let of_another_site = ("sec-fetch-site", "cross-site");
        assert!(!is_allowed(&[host, of_another_site, ("sec-fetch-mode", "no-cors")]));
        assert!(is_allowed(&[host, of_another_site, ("sec-fetch-mode", "navigate")]));
        assert!(is_allowed(&[host, ("sec-fetch-site", "same-origin"), ("sec-fetch-mode", "cors")]));
    }

    #[test]
    fn the_console_is_known_by_what_no_other_page_can_send() {
        let of_console = |method: Method, headers: &[(&'static str, &str)]| {
            let headers = headers
                .iter()
                .map(|&(name, value)| (axum::http::HeaderName::from_static(name), value.parse().unwrap()));
            is_from_console(&method, &headers.collect())
        };
        assert!(of_console(Method::POST, &[("ringmain-console", "1")]));
        let stream = [("accept", "text/event-stream"), ("user-agent", "Mozilla/5.0")];
        let from = |site| [&stream[..], &[("sec-fetch-site", site)]].concat();
        assert!(of_console(Method::GET, &stream) && of_console(Method::GET, &from("same-origin")));
        assert!(!of_console(Method::GET, &from("same-site")), "another port of the host");
        assert!(!of_console(Method::POST, &stream) && !of_console(Method::GET, &stream[..1]));
        assert!(
            !of_console(Method::GET, &[("accept", "text/html"), stream[1]]),
            "somebody who follows a link"
        );
    }

    #[test]
    fn with_tls_any_host_may_be_asked_for_by_its_own_pages_alone() {
        let host = ("host", "broker.shop.example:8080");
        assert!(is_allowed_with(true, &[host]), "its certificate has that name");
        assert!(is_allowed_with(true, &[host, ("origin", "https://broker.shop.example:8080")]));
        for origin in ["http://broker.shop.example:8080", "https://shop.example:8080", "null"] {
            assert!(!is_allowed_with(true, &[host, ("origin", origin)]), "{origin}");
        }
    }
}
