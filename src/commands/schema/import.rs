//! `schema import`: copies another registry over its REST API. It needs no mode, so it can stop anywhere and run again.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use hyper::header::{ACCEPT, AUTHORIZATION};
use percent_encoding::percent_decode_str;
use ringmain_admin::schemas::{encode, send};
use ringmain_client::{Client, Tls};
use ringmain_http::Proxies;
use ringmain_schemas::Reference;
use ringmain_schemas::registry::{Registry, Request};
use ringmain_wire::native::schemas::RegistryRequest;
use ringmain_wire::plural::counted;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use url::Url;

use crate::common::{BrokerArguments, Format};
use crate::failure::{Failure, note};

const TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// How often a request is sent to a source that is busy or failing.
const ATTEMPTS: u32 = 6;
/// How many ids the lost records of a damaged registry are assumed to have given at most.
const LOST_IDS_MAX: i64 = 100_000;

/// The arguments of `schema import`.
#[derive(Debug, Args)]
pub struct ImportArguments {
    /// The other registry, with a user if it needs one: https://USER@HOST:8081.
    #[arg(long, value_name = "URL", required_unless_present = "from_records")]
    from: Option<Url>,
    /// What `topic consume __schemas --format json` has printed of a damaged registry. Delete that topic with --now afterwards, and then import.
    #[arg(long, value_name = "FILE", conflicts_with = "from")]
    from_records: Option<PathBuf>,
    /// The file with that user's password, or without a user with a bearer token; - reads stdin.
    #[arg(long, value_name = "FILE")]
    from_password_file: Option<String>,
    /// The certificate authority of the other registry [default: those of this host].
    #[arg(long, value_name = "FILE")]
    from_ca: Option<PathBuf>,
    #[command(flatten)]
    pub(super) broker: BrokerArguments,
}

enum Source {
    Remote(Box<Remote>),
    Records(Box<Registry>),
}

struct Remote {
    http: ringmain_http::Client,
    base: String,
    authorization: Option<String>,
}

type Versions = BTreeMap<(String, i32), Value>;

impl Remote {
    fn new(
        from: &Url,
        ImportArguments { from_password_file, from_ca, .. }: &ImportArguments,
    ) -> Result<Self, Failure> {
        if !["http", "https"].contains(&from.scheme()) {
            return Err(Failure::usage("--from begins with http:// or https://"));
        }
        let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let secret = from_password_file
            .as_deref()
            .map(crate::password::read)
            .transpose()?
            .or_else(|| from.password().map(decode));
        let authorization = secret.map(|secret| match from.username() {
            "" => format!("Bearer {secret}"),
            user => format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{secret}", decode(user)))),
        });
        let tls = from_ca.as_ref().map(Tls::trusting_file).transpose()?;
        let tls = move || {
            tls.clone()
                .map_or_else(Tls::trusting_host, Ok)
                .map(|tls| tls.rustls().clone())
                .map_err(|error| error.to_string())
        };
        let base = from.origin().ascii_serialization() + from.path().trim_end_matches('/');
        Ok(Self {
            http: ringmain_http::Client::new(tls, Proxies::of_process(), TIMEOUT),
            base,
            authorization,
        })
    }

    /// Returns `None` for the status 404.
    async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Failure> {
        let mut attempt = 0;
        loop {
            let request =
                hyper::Request::get(format!("{}{path}", self.base)).header(ACCEPT, "application/json");
            let request = self
                .authorization
                .iter()
                .fold(request, |request, value| request.header(AUTHORIZATION, value));
            let request = request.body(Vec::new()).map_err(|error| self.failure(path, &error))?;
            let response = async { self.http.send(request).await?.read(RESPONSE_BYTES_MAX).await };
            let cause = match response.await {
                Err(error) => error.to_string(),
                Ok(response) => {
                    match (response.status().as_u16(), serde_json::from_slice::<Value>(response.body())) {
                        (200, Ok(body)) => {
                            return serde_json::from_value(body)
                                .map(Some)
                                .map_err(|error| self.failure(path, &error));
                        }
                        (200, Err(error)) => error.to_string(),
                        (404, Ok(body)) if body["error_code"].is_number() => return Ok(None),
                        // A proxy without a backend responds with 404 too.
                        (404 | 408 | 429 | 500.., _) => response.status().to_string(),
                        _ => return Err(self.failure(path, &response.status())),
                    }
                }
            };
            attempt += 1;
            if attempt == ATTEMPTS {
                return Err(self.failure(path, &cause));
            }
            tokio::time::sleep(Duration::from_millis(100 << attempt)).await;
        }
    }

    fn failure(&self, path: &str, cause: &dyn core::fmt::Display) -> Failure {
        Failure::failed("source", format!("cannot read {}{path}: {cause}", self.base))
    }
}

impl Source {
    fn of_records(path: &Path) -> Result<Self, Failure> {
        #[derive(Deserialize)]
        struct Line {
            key: String,
            value: Option<String>,
        }
        let failure = |cause: &dyn core::fmt::Display| {
            Failure::failed("source", format!("cannot read {}: {cause}", path.display()))
        };
        let text = fs::read(path).and_then(ringmain_wire::text::decode).map_err(|error| failure(&error))?;
        let mut registry = Registry::default();
        for line in serde_json::Deserializer::from_str(&text).into_iter() {
            let Line { key, value } = line.map_err(|error| failure(&error))?;
            let applied = registry.apply(key.as_bytes(), value.as_deref().map(str::as_bytes));
            applied.ok_or_else(|| failure(&format!("the record {key:?} is not a registry's")))?;
        }
        Ok(Self::Records(registry.into()))
    }

    /// Returns `None` for the status 404.
    async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Failure> {
        let registry = match self {
            Self::Remote(remote) => return remote.find(path).await,
            Self::Records(registry) => registry,
        };
        let request = Request::parse(RegistryRequest {
            method: "GET".to_owned(),
            target: path.to_owned(),
            body: Vec::new(),
        })?;
        match registry.handle(&request, &|_| true, 0) {
            Err(error) if error.status() == 404 => Ok(None),
            decision => serde_json::from_str(&decision?.body)
                .map_err(|error| Failure::failed("source", format!("{path}: {error}"))),
        }
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.find(path).await?.ok_or_else(|| {
            Failure::failed("source", format!("cannot read {path} of the source: 404 Not Found"))
        })
    }

    /// Returns the numbers of the versions that are listed, but have no schema.
    async fn read_subject(&self, subject: &str, versions: &mut Versions) -> Result<Vec<i32>, Failure> {
        let path = format!("/subjects/{}/versions", encode(subject));
        let all: Vec<i32> = self.get(&format!("{path}?deleted=true")).await?;
        let live: Vec<i32> = self.find(&path).await?.unwrap_or_default();
        let mut missing = Vec::new();
        for number in all {
            let Some(mut version) =
                self.find(&format!("{path}/{number}?deleted=true")).await?.map(Value::Object)
            else {
                missing.push(number);
                continue;
            };
            (version["version"], version["deleted"]) = (number.into(), (!live.contains(&number)).into());
            versions.insert((subject.to_owned(), number), version);
        }
        Ok(missing)
    }
}

pub(super) async fn run(
    client: &Client,
    arguments: &ImportArguments,
    format: Format,
) -> Result<(String, Value), Failure> {
    let source = match (&arguments.from, &arguments.from_records) {
        (Some(url), _) => Source::Remote(Remote::new(url, arguments)?.into()),
        (None, path) => Source::of_records(path.as_ref().expect("one of both is required"))?,
    };
    let (mut versions, mut failed, mut refused) = (Versions::new(), 0, BTreeSet::new());
    let subjects: Vec<String> = source.get("/subjects?deleted=true").await?;
    for subject in &subjects {
        for number in source.read_subject(subject, &mut versions).await? {
            note(
                format,
                "not_imported",
                &format!("version {number} of {subject:?} has no schema at the source"),
            );
            refused.insert((subject.clone(), number));
            failed += 1;
        }
    }
    let total = versions.len();
    let mut store = async |what: String, method: &str, target, body: &Value| {
        match send::<Value>(client, method, target, body).await? {
            Ok(_) if method == "DELETE" => {
                note(format, "removed", &format!("{what} is removed, since the source has none"));
            }
            Ok(stored) if stored["warning"].is_null() => {}
            Ok(stored) => note(
                format,
                "warning",
                &format!("{what} is served, but cannot be checked or decoded here: {}", stored["warning"]),
            ),
            Err(error) if error.status() == 404 && method == "DELETE" => {}
            Err(error) if error.status() == 422 => {
                note(format, "not_imported", &format!("{what} is not imported: {:?}", error.message));
                failed += 1;
                return Ok(false);
            }
            Err(error) => return Err(Failure::from(error).hint("run the import again")),
        }
        Ok(true)
    };
    // Records may have the id of a version that is refused or lost.
    let last_id = match &source {
        Source::Remote(_) => versions.values().filter_map(|version| version["id"].as_i64()).max(),
        Source::Records(registry) => Some(i64::from(registry.last_id()) + LOST_IDS_MAX),
    };
    store("the highest id".to_owned(), "POST", "/schemas/reserve".to_owned(), &json!({ "id": last_id }))
        .await?;
    for ((subject, number), version) in in_order(versions) {
        let what = format!("version {number} of {subject:?}");
        // It would refer to this registry's own version of that number.
        let lacks_reference = references(&version).any(|it| refused.contains(&it));
        if lacks_reference {
            note(
                format,
                "not_imported",
                &format!("{what} is not imported, since one of its references is not"),
            );
        }
        if lacks_reference
            || !store(what, "POST", format!("/subjects/{}/import", encode(&subject)), &version).await?
        {
            refused.insert((subject, number));
        }
    }
    let config_path = |subject: &String| format!("/config/{}", encode(subject));
    let refused = BTreeSet::from_iter(refused.iter().map(|(subject, _)| config_path(subject)));
    for path in subjects.iter().map(config_path).chain(["/config".to_owned()]) {
        let config = source.find::<Map<_, _>>(&path).await?.unwrap_or_default().into_iter();
        let (known, others): (Map<_, _>, _) = config.partition(|(key, _)| {
            ["compatibilityLevel", "compatibilityPolicy", "normalize"].contains(&&**key)
        });
        for key in others.iter().filter(|(_, value)| !value.is_null() && **value != false).map(|it| it.0) {
            note(format, "warning", &format!("{key:?} of {path} is not supported"));
        }
        // A subject with a refused version may be another one here.
        if known.is_empty() && refused.contains(&path) {
            continue;
        }
        let method = if known.is_empty() { "DELETE" } else { "PUT" };
        store(path.clone(), method, path + "?import=true", &known.into()).await?;
    }
    // Another registry is read-only for the move, which says nothing about this one.
    if matches!(source, Source::Records(_)) {
        for path in
            subjects.iter().map(|subject| format!("/mode/{}", encode(subject))).chain(["/mode".to_owned()])
        {
            if let Some(mode) = source.find::<Value>(&path).await? {
                store(path.clone(), "PUT", path + "?force=true", &mode).await?;
            }
        }
    }
    if failed > 0 {
        return Err(Failure::failed(
            "incomplete",
            format!("the import is incomplete: {failed} versions or settings were refused"),
        ));
    }
    Ok((
        format!("imported {} of {}", counted(total, "version"), counted(subjects.len(), "subject")),
        json!({ "subjects": subjects.len(), "versions": total }),
    ))
}

/// Puts each version after those that it refers to.
fn in_order(mut versions: Versions) -> Vec<((String, i32), Value)> {
    let mut pending = Vec::from_iter(versions.keys().map(|key| (key.clone(), None)));
    let mut ordered = Vec::new();
    while let Some((key, visited)) = pending.pop() {
        if let Some(version) = visited {
            ordered.push((key, version));
        } else if let Some(version) = versions.remove(&key) {
            let references = references(&version);
            pending.push((key, Some(version)));
            pending.extend(references.map(|key| (key, None)));
        }
    }
    ordered
}

fn references(version: &Value) -> impl Iterator<Item = (String, i32)> + use<> {
    let references: Vec<Reference> =
        serde_json::from_value(version["references"].clone()).unwrap_or_default();
    references.into_iter().map(|it| (it.subject, it.version))
}
