//! A prefix in an S3 bucket, accessed through `object_store`.

use core::error::Error;
use core::ops::Range;
use core::{fmt, iter};
use std::sync::Arc;

use bytes::Bytes;
use hyper::Uri;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, RetryConfig};
use ringmain_tier::bucket::{Bucket, BucketError, ErrorKind, Page, Pending};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::http::{Origin, Transport};
use crate::status::{Secrets, is_region};
use crate::threads::Threads;
use crate::{Credentials, check_key, check_prefix, error, too_short};

type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

pub(crate) struct S3 {
    url: String,
    client: Arc<Client>,
    threads: Arc<Threads>,
}

struct Client {
    store: AmazonS3,
    /// Empty, or ends with a slash.
    prefix: String,
}

impl S3 {
    /// `location` is `BUCKET/PREFIX`.
    pub(crate) fn new(
        location: &str,
        environment: Environment<'_>,
        credentials: Credentials,
    ) -> Result<Self, String> {
        let location = location.trim_end_matches('/');
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.=".contains(&byte);
        if !location.split('/').all(|name| !matches!(name, "" | "." | "..") && name.bytes().all(is_plain)) {
            return Err("expected s3://BUCKET/PREFIX, with names of letters, digits and - _ . =".to_owned());
        }
        let (bucket, prefix) = location
            .split_once('/')
            .map_or((location, String::new()), |(bucket, path)| (bucket, format!("{path}/")));
        let first_of = |names: &[&str]| names.iter().find_map(|name| environment(name));
        let region =
            first_of(&["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or_else(|| "us-east-1".to_owned());
        if !is_region(&region) {
            return Err("AWS_REGION must be a name such as eu-west-1".to_owned());
        }
        let endpoint =
            first_of(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]).unwrap_or_else(|| {
                format!(
                    "https://s3.{region}.amazonaws.com{}",
                    if region.starts_with("cn-") { ".cn" } else { "" }
                )
            });
        let origin = (endpoint.parse::<Uri>().ok().filter(|_| !endpoint.contains(['@', '?', '#'])))
            .and_then(|uri| Origin::of(&uri))
            .ok_or(
                "AWS_ENDPOINT_URL must be http://HOST[:PORT] or https://HOST[:PORT], without a user or query",
            )?;
        let secrets =
            ["AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"].into_iter().filter_map(environment).collect();
        let transport = Transport::new(
            origin,
            credentials != Credentials::Keys,
            extra_roots(environment)?,
            Secrets(secrets),
        );
        let builder = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            .with_region(region)
            .with_endpoint(endpoint)
            .with_http_connector(transport)
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
        let store = with_credentials(builder, environment, credentials)?
            .build()
            .map_err(|cause| cause.to_string())?;
        let client = Arc::new(Client { store, prefix });
        Ok(Self { url: format!("s3://{location}"), client, threads: Threads::new() })
    }

    fn run<T: Send + 'static, F: Future<Output = Result<T, BucketError>> + Send + 'static>(
        &self,
        verb: &str,
        key: &str,
        work: impl FnOnce(Arc<Client>, String) -> F,
    ) -> Pending<T> {
        self.threads.run(format!("{verb} {}/{key}", self.url), work(Arc::clone(&self.client), key.to_owned()))
    }
}

/// Configures exactly the chosen source. If its variables were incomplete, the builder would fall back to the instance's role.
fn with_credentials(
    builder: AmazonS3Builder,
    environment: Environment<'_>,
    credentials: Credentials,
) -> Result<AmazonS3Builder, String> {
    const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
    let (required, optional): (&[&str], &[&str]) = match credentials {
        Credentials::Keys => (&["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"], &["AWS_SESSION_TOKEN"]),
        Credentials::Instance => (&[], &[]),
        Credentials::Container if environment(RELATIVE_URI).is_some() => (&[RELATIVE_URI], &[]),
        Credentials::Container => {
            (&["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"], &[])
        }
        Credentials::WebIdentity => {
            (&["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"], &["AWS_ROLE_SESSION_NAME"])
        }
    };
    required.iter().chain(optional).try_fold(builder, |builder, name| {
        let key: AmazonS3ConfigKey =
            name.to_ascii_lowercase().parse().expect("object_store knows the variable");
        match environment(name) {
            // The signer panics on values that cannot stand in a header.
            Some(value) if value.contains(char::is_control) => {
                Err(format!("{name} contains a line break or another control character"))
            }
            Some(value) if name.ends_with("_FILE") && std::fs::File::open(&value).is_err() => {
                Err(format!("cannot read the file that {name} names"))
            }
            Some(value) => Ok(builder.with_config(key, value)),
            None if optional.contains(name) => Ok(builder),
            None => Err(format!(
                "{name} is not set; set {}, or choose another source with tier.credentials",
                required.join(" and ")
            )),
        }
    })
}

fn extra_roots(environment: Environment<'_>) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    let Some(path) = environment("AWS_CA_BUNDLE") else { return Ok(roots) };
    let pem = std::fs::read(&path).map_err(|cause| format!("AWS_CA_BUNDLE: cannot read {path}: {cause}"))?;
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).flatten());
    if roots.is_empty() { Err(format!("AWS_CA_BUNDLE: {path} has no PEM certificate")) } else { Ok(roots) }
}

/// Extracts the transport's error. The messages of `object_store` are never used: they quote URLs and responses.
fn explain(failure: object_store::Error) -> BucketError {
    let mut causes = iter::successors(Some(&failure as &dyn Error), |&cause| cause.source());
    causes.find_map(|cause| cause.downcast_ref::<BucketError>().cloned()).unwrap_or_else(|| {
        let message = "the response is not valid for S3; check AWS_ENDPOINT_URL, and that the store supports \
                       ranged GET and ListObjectsV2";
        error(ErrorKind::Rejected, message)
    })
}

impl Client {
    fn path(&self, key: &str) -> Result<Path, BucketError> {
        check_key(key)?;
        Ok(Path::parse([&self.prefix, key].concat()).expect("prefix and key were checked"))
    }

    async fn list(&self, prefix: &str, after: Option<String>) -> Result<Page, BucketError> {
        check_prefix(prefix)?;
        let prefix = [&self.prefix, prefix].concat();
        let after = after.map(|key| [self.prefix.as_str(), &key].concat());
        let mut page_token = None;
        // S3 may return an empty page that is not the last.
        loop {
            let options = PaginatedListOptions { offset: after.clone(), page_token, ..Default::default() };
            let page = self.store.list_paginated(Some(&prefix), options).await.map_err(explain)?;
            // Tools create folder markers and other files; neither are keys of ours.
            let names = page.result.objects.iter().map(|object| object.location.as_ref());
            let names: Vec<&str> = names
                .filter(|name| name.starts_with(&prefix) && check_key(&name[self.prefix.len()..]).is_ok())
                .collect();
            if !after.as_deref().iter().chain(&names).is_sorted_by(|earlier, later| earlier < later) {
                let message = "the listing is not sorted, or ignores start-after; use a general purpose bucket, \
                               not a directory bucket";
                return Err(error(ErrorKind::Rejected, message));
            }
            page_token = page.page_token;
            if !names.is_empty() || page_token.is_none() {
                let keys = names.iter().map(|name| name[self.prefix.len()..].to_owned()).collect();
                return Ok(Page { keys, is_truncated: page_token.is_some() });
            }
        }
    }

    async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        // HTTP has no empty ranges, so those ask for the preceding byte, or for the whole object.
        let requested = range
            .clone()
            .filter(|range| range.end > 0)
            .map(|range| range.start.min(range.end - 1)..range.end);
        let options = GetOptions { range: requested.map(Into::into), ..GetOptions::default() };
        let response = self.store.get_opts(&self.path(key)?, options).await.map_err(explain)?;
        let (size, sent) = (response.meta.size, response.range.clone());
        let bytes = response.bytes().await.map_err(explain)?;
        match range {
            Some(range) if range.end > size => Err(too_short()),
            Some(range) if range.is_empty() => Ok(Bytes::new()),
            _ if bytes.len() as u64 == sent.end - sent.start => Ok(bytes),
            _ => Err(error(
                ErrorKind::Unavailable,
                format!("the response was cut short after {} bytes", bytes.len()),
            )),
        }
    }
}

impl Bucket for S3 {
    fn url(&self) -> &str {
        &self.url
    }

    fn put(&self, key: &str, parts: Vec<Bytes>) -> Pending<()> {
        self.run("PUT", key, |client, key| async move {
            let stored = client.store.put(&client.path(&key)?, parts.into_iter().collect()).await;
            stored.map(drop).map_err(explain)
        })
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Pending<Bytes> {
        self.run("GET", key, |client, key| async move { client.get(&key, range).await })
    }

    fn list(&self, prefix: &str, after: Option<&str>) -> Pending<Page> {
        let after = after.map(str::to_owned);
        self.run("LIST", prefix, |client, prefix| async move { client.list(&prefix, after).await })
    }

    fn delete(&self, key: &str) -> Pending<()> {
        self.run("DELETE", key, |client, key| async move {
            match client.store.delete(&client.path(&key)?).await.map_err(explain) {
                Err(cause) if cause.kind == ErrorKind::Missing => Ok(()),
                result => result,
            }
        })
    }
}

impl fmt::Debug for S3 {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.url)
    }
}
