//! The peculiarities of object stores, their credentials and proxies, against mocks on the loopback interface.

use std::io::{self, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::{fs, thread};

use ringmain_buckets::Credentials::{self, Container, Instance, WebIdentity};
use ringmain_tests::tier::minio::{Minio, SECRET, Variables, block_on, open, open_with, url};
use ringmain_tests::tier::mock::{Mock, Response, listing};
use ringmain_tests::tier::proxy::read_head;
use ringmain_tier::bucket::Bucket;
use ringmain_tier::bucket::ErrorKind::{Rejected, Unavailable};

use super::buckets::{fails, put};

/// Returns the variables for all three kinds of store, with `mock` as their endpoint.
pub(super) fn variables(mock: &Mock) -> Variables {
    let endpoints =
        ["AWS_ENDPOINT_URL", "AZURE_STORAGE_ENDPOINT", "GOOGLE_BASE_URL"].map(|name| (name, mock.url()));
    let keys = [
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
    ];
    endpoints.into_iter().chain(keys.map(|(name, value)| (name, value.to_owned()))).collect()
}

pub(super) fn s3() -> (Mock, Arc<dyn Bucket>) {
    let mock = Mock::start().unwrap();
    let bucket = open("s3://bucket/p", &variables(&mock)).unwrap();
    (mock, bucket)
}

#[test]
fn uploads_have_a_checksum_unless_the_store_refuses_it() {
    let (mock, bucket) = s3();
    for (needs_checksum, expected) in
        [(true, &[true, true][..]), (false, &[true, false, false]), (true, &[false, true, true])]
    {
        mock.set_rule(move |request| {
            (request.headers.contains_key("x-amz-checksum-sha256") != needs_checksum)
                .then(|| Response::error(400, if needs_checksum { "InvalidRequest" } else { "" }, ""))
        });
        put(&*bucket, "a", "x");
        put(&*bucket, "b", "x");
        let requests = mock.take_requests();
        let sent: Vec<_> =
            requests.iter().map(|request| request.headers.contains_key("x-amz-checksum-sha256")).collect();
        assert_eq!(sent, expected);
    }
}

#[test]
fn a_listing_ends_whatever_its_continuation_token_is() {
    let (mock, bucket) = s3();
    mock.set_rule(|request| {
        Some(listing(if request.query.contains_key("start-after") { &[] } else { &["p/a/1"] }, Some("")))
    });
    assert_eq!(block_on(bucket.list("a/", None)).unwrap().keys, ["a/1"]);
    assert!(!block_on(bucket.list("a/", Some("a/1"))).unwrap().is_truncated);
    mock.set_rule(|_| Some(listing(&[], Some("again"))));
    fails(bucket.list("a/", None), Rejected, "does not advance");
}

#[test]
fn the_page_of_a_proxy_is_no_empty_listing() {
    let (mock, bucket) = s3();
    for status in [200, 302, 404] {
        mock.set_rule(move |_| Some(Response::new(status, "<html><body>Back soon</body></html>")));
        fails(bucket.list("a/", None), Unavailable, "not from an object store");
    }
}

#[test]
fn refusals_of_the_key_service_name_it() {
    let (mock, bucket) = s3();
    for (status, code, message, kind, text) in [
        (400, "KMS.DisabledException", "", Rejected, "check that it is enabled"),
        (
            403,
            "AccessDenied",
            "not authorized to perform: kms:GenerateDataKey",
            Rejected,
            "allow kms:GenerateDataKey",
        ),
        (400, "KMS.ThrottlingException", "", Unavailable, "overloaded"),
        (403, "AccessDenied", "", Rejected, "allow s3:GetObject"),
    ] {
        mock.set_rule(move |_| Some(Response::error(status, code, message)));
        fails(bucket.put("a", Vec::new()), kind, text);
    }
}

#[test]
fn a_versioned_bucket_gets_a_lifecycle_rule() {
    let (mock, bucket) = s3();
    for version in ["null", "v1"] {
        mock.set_rule(move |_| Some(Response::new(200, "").with("x-amz-version-id", version)));
        put(&*bucket, "a", "x");
        assert_eq!(bucket.lifecycle_rule().is_some(), version != "null");
    }
    let rule: serde_json::Value = serde_json::from_str(&bucket.lifecycle_rule().unwrap()).unwrap();
    assert_eq!(rule["Filter"]["Prefix"], "p/");
}

/// The mock is the proxy, so the names are never resolved.
#[test]
fn the_bucket_can_be_part_of_the_host_name() {
    let mock = Mock::start().unwrap();
    for (endpoint, is_virtual, expected) in [
        ("http://store.test", "false", "http://store.test/bucket/p/a"),
        ("http://store.test", "true", "http://bucket.store.test/p/a"),
        ("http://bucket.store.test/", "true", "http://bucket.store.test/p/a"),
    ] {
        let more = [
            ("AWS_ENDPOINT_URL", endpoint),
            ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", is_virtual),
            ("HTTP_PROXY", &mock.url()),
        ];
        let variables =
            variables(&mock).into_iter().chain(more.map(|(name, value)| (name, value.to_owned()))).collect();
        put(&*open("s3://bucket/p", &variables).unwrap(), "a", "x");
        assert_eq!(mock.take_requests()[0].path, expected);
    }
}

#[test]
fn a_store_with_tls_is_reached_through_a_tunnel() {
    let (minio, proxy) = (Minio::start_with_tls().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (store, mut variables) = (minio.address(), minio.variables(minio.address()));
    variables.push(("HTTPS_PROXY", format!("http://{}", proxy.local_addr().unwrap())));
    let (heads, seen) = std::sync::mpsc::channel();
    thread::spawn(move || {
        let (client, server) = (Arc::new(proxy.accept()?.0), Arc::new(TcpStream::connect(store)?));
        heads.send(read_head(&mut BufReader::new(&*client))?).unwrap();
        (&*client).write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        let (from, to) = (Arc::clone(&server), Arc::clone(&client));
        thread::spawn(move || io::copy(&mut &*from, &mut &*to));
        io::copy(&mut &*client, &mut &*server)
    });
    let bucket = open(&url("p"), &variables).unwrap();
    put(&*bucket, "a", "x");
    assert_eq!(block_on(bucket.get("a", None)).unwrap(), "x");
    assert!(seen.try_recv().unwrap().starts_with(&format!("CONNECT {store} ")));
}

#[test]
fn the_source_of_a_restore_can_be_in_another_region() {
    let (new, old) = (Mock::start().unwrap(), Mock::start().unwrap());
    let mut variables = variables(&new);
    variables.extend([("AWS_REGION", "eu-new-1".to_owned()), ("RESTORE_AWS_REGION", "eu-old-1".to_owned())]);
    variables.push(("RESTORE_AWS_ENDPOINT_URL", old.url()));
    let environment =
        |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| value.clone());
    let source = ringmain_buckets::open_source("s3://old/p", &environment, Credentials::Keys).unwrap();
    block_on(source.list("cuts/", None)).unwrap();
    put(&*open("s3://new/p", &variables).unwrap(), "a", "x");
    assert!(old.take_requests()[0].headers["authorization"].contains("/eu-old-1/s3/"));
    assert!(new.take_requests()[0].headers["authorization"].contains("/eu-new-1/s3/"));
}

const AWS_KEYS: &str = r#"{"AccessKeyId": "granted", "SecretAccessKey": "s", "Token": "t", "Expiration": "2100-01-01T00:00:00Z"}"#;
const ASSUMED_ROLE: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
    <AccessKeyId>granted</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
    <Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
const BEARER_TOKEN: &str = r#"{"access_token": "granted", "expires_in": 3600, "expires_on": "4102444800"}"#;

#[test]
fn each_provider_of_credentials_is_asked_once_and_its_refusal_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let token_file = directory.path().join("token").display().to_string();
    fs::write(&token_file, "identity").unwrap();
    for (url, credentials, variable, granted) in [
        ("s3://b/p", Instance, "AWS_EC2_METADATA_SERVICE_ENDPOINT", AWS_KEYS),
        ("s3://b/p", Container, "AWS_CONTAINER_CREDENTIALS_FULL_URI", AWS_KEYS),
        ("s3://b/p", WebIdentity, "AWS_ENDPOINT_URL_STS", ASSUMED_ROLE),
        ("az://b/p", Instance, "AZURE_MSI_ENDPOINT", BEARER_TOKEN),
        ("az://b/p", Container, "IDENTITY_ENDPOINT", BEARER_TOKEN),
        ("az://b/p", WebIdentity, "AZURE_AUTHORITY_HOST", BEARER_TOKEN),
        ("gs://b/p", Instance, "GCE_METADATA_HOST", BEARER_TOKEN),
    ] {
        let (store, provider) = (Mock::start().unwrap(), Mock::start().unwrap());
        let mut variables = variables(&store);
        let address = provider.url();
        variables
            .push((variable, if url.starts_with("gs") { address.replace("http://", "") } else { address }));
        let files = [
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            "AWS_WEB_IDENTITY_TOKEN_FILE",
            "AZURE_FEDERATED_TOKEN_FILE",
        ];
        variables.extend(files.map(|name| (name, token_file.clone())));
        variables.extend(
            ["AWS_ROLE_ARN", "AZURE_CLIENT_ID", "AZURE_TENANT_ID"].map(|name| (name, "name".to_owned())),
        );
        let bucket = open_with(url, &variables, credentials).unwrap();
        variables.push((variable, "no address".to_owned()));
        assert!(open_with(url, &variables, credentials).unwrap_err().starts_with(variable));

        provider.set_rule(|_| Some(Response::new(403, SECRET)));
        fails(bucket.put("a", Vec::new()), Rejected, "no credentials from 127.0.0.1");
        provider.set_rule(move |request| {
            // The instance's metadata server first gives a session token and the name of the role.
            let is_name =
                request.path.ends_with("/api/token") || request.path.ends_with("/security-credentials/");
            Some(Response::new(200, if is_name { "name" } else { granted }))
        });
        put(&*bucket, "a", "x");
        assert!(store.take_requests()[0].headers["authorization"].contains("granted"), "{variable}");
        drop(provider.take_requests());
        put(&*bucket, "b", "x");
        assert!(provider.take_requests().is_empty(), "{variable}");
    }
}
