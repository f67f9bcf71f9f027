//! Serves the web console. Its pages are embedded in the binary and load nothing from elsewhere.

mod login;
mod oidc;
mod sessions;

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, REFERRER_POLICY};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

pub(super) use self::sessions::{Proof, Sessions};
use super::App;
use super::coding::is_cached;

/// An embedded file: its path, media type and contents.
struct File(&'static str, &'static str, &'static str);

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

const FILES: &[File] = &[
    File("/", HTML, include_str!("index.html")),
    File("/console/style.css", "text/css; charset=utf-8", include_str!("style.css")),
    File("/console/icon.svg", "image/svg+xml", include_str!("icon.svg")),
    File("/console/acls.js", SCRIPT, include_str!("acls.js")),
    File("/console/app.js", SCRIPT, include_str!("app.js")),
    File("/console/backups.js", SCRIPT, include_str!("backups.js")),
    File("/console/cluster.js", SCRIPT, include_str!("cluster.js")),
    File("/console/deleted.js", SCRIPT, include_str!("deleted.js")),
    File("/console/groups.js", SCRIPT, include_str!("groups.js")),
    File("/console/lib.js", SCRIPT, include_str!("lib.js")),
    File("/console/listing.js", SCRIPT, include_str!("listing.js")),
    File("/console/login.js", SCRIPT, include_str!("login.js")),
    File("/console/mirrors.js", SCRIPT, include_str!("mirrors.js")),
    File("/console/nodes.js", SCRIPT, include_str!("nodes.js")),
    File("/console/overview.js", SCRIPT, include_str!("overview.js")),
    File("/console/queues.js", SCRIPT, include_str!("queues.js")),
    File("/console/quotas.js", SCRIPT, include_str!("quotas.js")),
    File("/console/records.js", SCRIPT, include_str!("records.js")),
    File("/console/keys.js", SCRIPT, include_str!("keys.js")),
    File("/console/schemas.js", SCRIPT, include_str!("schemas.js")),
    File("/console/search.js", SCRIPT, include_str!("search.js")),
    File("/console/topic.js", SCRIPT, include_str!("topic.js")),
    File("/console/topics.js", SCRIPT, include_str!("topics.js")),
    File("/console/transactions.js", SCRIPT, include_str!("transactions.js")),
    File("/console/users.js", SCRIPT, include_str!("users.js")),
];

/// Allows scripts, styles and requests only from this gateway, and forbids other pages to frame the console.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Returns the router for the console's files and login.
pub(super) fn router() -> Router<Arc<App>> {
    let files = FILES.iter().fold(Router::new(), |router, file| router.route(file.0, get(serve_file)));
    files.route(login::PATH, login::route()).route(oidc::PATH, oidc::route())
}

/// Returns whether the request is allowed without a login: the console's files and the login endpoints.
pub(super) fn is_public_route(request: &Request) -> bool {
    let path = request.uri().path();
    FILES.iter().any(|file| file.0 == path)
        || path == oidc::PATH
        || path == login::PATH && [Method::POST, Method::DELETE].contains(request.method())
}

async fn serve_file(uri: Uri, headers: HeaderMap) -> Response {
    let Some(File(_, content_type, text)) = FILES.iter().find(|file| file.0 == uri.path()) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let tag = format!("\"{:08x}\"", crc32c::crc32c(text.as_bytes()));
    let is_known = is_cached(&headers, &tag);
    let headers = [
        (CONTENT_TYPE, (*content_type).to_owned()),
        (CONTENT_SECURITY_POLICY, POLICY.to_owned()),
        (REFERRER_POLICY, "no-referrer".to_owned()),
        // Another version of the broker may serve the next request.
        (CACHE_CONTROL, "no-cache".to_owned()),
        (ETAG, tag),
    ];
    if is_known {
        (StatusCode::NOT_MODIFIED, headers).into_response()
    } else {
        (headers, *text).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_load_only_existing_local_assets() {
        for File(path, _, text) in FILES {
            // The SVG namespace is only a name and loads nothing.
            let elsewhere = text.replace("http://www.w3.org/2000/svg", "").contains("://");
            assert!(!elsewhere, "{path} names another host");
            // Paths must be relative, so that the console also works behind a proxy with a path prefix.
            assert!(!text.contains("=\"/"), "{path} names something by its place on the host");
            for name in text.split('"').filter(|word| word.starts_with("./") || word.starts_with("console/"))
            {
                let wanted = format!("/{}", name.replace("./", "console/"));
                assert!(FILES.iter().any(|file| file.0 == wanted), "{path} asks for {name}");
            }
            assert!(!text.contains("innerHTML"), "{path}: text must stay text");
        }
    }
}
