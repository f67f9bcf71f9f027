//! The contract of `Bucket`, tested on a directory, MinIO, Azurite and a mock of Google Cloud Storage, and the errors that are specific to each.

use std::fmt::Debug;
use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use ringmain_tests::tier::azurite::{Azurite, CONTAINER};
use ringmain_tests::tier::minio::{Minio, SECRET, block_on, open, url};
use ringmain_tests::tier::mock::Mock;
use ringmain_tests::tier::proxy::{Fault, Proxy};
use ringmain_tier::bucket::ErrorKind::{self, Missing, Rejected, Unavailable};
use ringmain_tier::bucket::{Bucket, Page, Pending};

pub(super) fn put(bucket: &dyn Bucket, key: &str, text: &'static str) {
    block_on(bucket.put(key, vec![text.into()])).unwrap();
}

fn keys(bucket: &dyn Bucket, prefix: &str, after: Option<&str>) -> Vec<String> {
    let page = block_on(bucket.list(prefix, after)).unwrap();
    assert!(!page.is_truncated);
    page.keys
}

#[track_caller]
pub(super) fn fails<T: Debug>(request: Pending<T>, kind: ErrorKind, text: &str) {
    let error = block_on(request).unwrap_err();
    assert!(error.kind == kind && error.message.contains(text), "{error:?}");
    assert!(!error.message.contains(SECRET), "{error:?}");
}

fn directory(path: &Path) -> Arc<dyn Bucket> {
    open(&format!("file://{}", path.display()), &Vec::new()).unwrap()
}

fn check_objects(bucket: &dyn Bucket) {
    fails(bucket.get("a/b", None), Missing, "does not exist");
    block_on(bucket.delete("a/b")).unwrap();
    put(bucket, "a/b", "replaced");
    block_on(bucket.put("a/b", vec!["0123".into(), Bytes::new(), "456789".into()])).unwrap();
    assert_eq!(block_on(bucket.get("a/b", None)).unwrap(), "0123456789");
    for range in [0..10, 3..5, 9..10, 0..0, 4..4, 10..10] {
        let read = block_on(bucket.get("a/b", Some(range.start as u64..range.end as u64)));
        assert_eq!(read.unwrap(), "0123456789"[range]);
    }
    for range in [5..11, 10..11, 20..30] {
        fails(bucket.get("a/b", Some(range)), Missing, "shorter");
    }
    fails(bucket.get("a", None), Missing, "does not exist");
    fails(bucket.get("a/b/c", None), Missing, "does not exist");
    fails(bucket.put("a/../b", Vec::new()), Rejected, "invalid key");
    block_on(bucket.delete("a/b")).unwrap();
    fails(bucket.get("a/b", Some(0..1)), Missing, "does not exist");
    assert_eq!(keys(bucket, "a/", None), [""; 0]);

    block_on(bucket.put("empty", Vec::new())).unwrap();
    assert_eq!(block_on(bucket.get("empty", None)).unwrap(), "");
    let large: Bytes = (0..3_000_000_u32).map(|index| (index % 251) as u8).collect();
    let written = bucket.put("large", vec![large.slice(..7), large.slice(7..)]);
    block_on(written).unwrap();
    assert!(block_on(bucket.get("large", None)).unwrap() == large);
}

fn check_listings(bucket: &dyn Bucket) {
    // `-` sorts before `/`, and digits after it.
    let sorted = ["t/A", "t/a-1", "t/a/1", "t/a/2/x", "t/a0", "t/b/1"];
    sorted.iter().rev().chain(&["t-1/a", "t0/a"]).for_each(|key| put(bucket, key, "x"));
    assert_eq!(keys(bucket, "t/", None), sorted);
    assert_eq!(keys(bucket, "t/a/", None), sorted[2..4]);
    for after in sorted.into_iter().chain(["t/", "t/a", "t/a/", "t/a/2", "t/a/10", "t/c"]) {
        let expected: Vec<_> = sorted.into_iter().filter(|key| *key > after).collect();
        assert_eq!(keys(bucket, "t/", Some(after)), expected, "after {after}");
    }

    let many: Vec<_> = (0..1001).map(|index| format!("many/{}/{index:04}", index / 300)).collect();
    for chunk in many.chunks(16) {
        let requests: Vec<_> = chunk.iter().map(|key| bucket.put(key, Vec::new())).collect();
        requests.into_iter().try_for_each(block_on).unwrap();
    }
    let first = block_on(bucket.list("many/", None)).unwrap();
    // Azure's pages have 5,000 keys.
    let page_keys = if bucket.url().starts_with("az:") { many.len() } else { 1000 };
    assert_eq!(first, Page { keys: many[..page_keys].to_vec(), is_truncated: page_keys < many.len() });
    assert_eq!(keys(bucket, "many/", Some(&many[999])), many[1000..]);
}

#[test]
fn a_directory_keeps_the_contract() {
    let root = tempfile::tempdir().unwrap();
    let bucket = directory(&root.path().join("not/yet"));
    check_objects(&*bucket);
    check_listings(&*bucket);
}

#[test]
fn s3_keeps_the_contract() {
    let minio = Minio::start().unwrap();
    put(&*minio.bucket("one").unwrap(), "prefix-2/t/other", "x");
    let bucket = minio.bucket("one/prefix/").unwrap();
    check_objects(&*bucket);
    check_listings(&*bucket);
}

#[test]
fn azure_keeps_the_contract_and_names_what_is_misconfigured() {
    let azurite = Azurite::start().unwrap();
    let (url, mut variables) = (format!("az://{CONTAINER}/one/prefix"), azurite.variables());
    let bucket = open(&url, &variables).unwrap();
    check_objects(&*bucket);
    check_listings(&*bucket);
    fails(open("az://absent/p", &variables).unwrap().list("a/", None), Rejected, "bucket does not exist");
    variables.push(("AZURE_STORAGE_ACCOUNT_KEY", "d3Jvbmc=".to_owned()));
    fails(open(&url, &variables).unwrap().get("a", None), Rejected, "check the key");
}

#[test]
fn google_keeps_the_contract_with_the_key_of_a_service_account() {
    let (mock, file) = (Mock::start().unwrap(), tempfile::NamedTempFile::new().unwrap());
    let variables = vec![
        ("GOOGLE_BASE_URL", mock.url()),
        ("GOOGLE_APPLICATION_CREDENTIALS", file.path().display().to_string()),
    ];
    let account = |key| serde_json::json!({"private_key": key, "private_key_id": "1", "client_email": "tier@project.test"});
    fs::write(&file, account(SECRET).to_string()).unwrap();
    let message = open("gs://bucket/p", &variables).unwrap_err();
    assert!(message.starts_with("GOOGLE_APPLICATION_CREDENTIALS") && !message.contains(SECRET), "{message}");

    fs::write(&file, account(include_str!("../../fixtures/tls/rsa.pkcs1.pem")).to_string()).unwrap();
    let bucket = open("gs://bucket/p", &variables).unwrap();
    check_objects(&*bucket);
    check_listings(&*bucket);
    assert!(
        mock.take_requests().iter().all(|request| request.headers["authorization"].starts_with("Bearer ey"))
    );
}

#[test]
fn a_vanished_directory_is_unavailable() {
    let parent = tempfile::tempdir().unwrap();
    let (root, moved) = (parent.path().join("root"), parent.path().join("moved"));
    let bucket = directory(&root);
    put(&*bucket, "a/b", "x");
    fs::rename(&root, &moved).unwrap();
    for leaves_mount_point in [false, true] {
        if leaves_mount_point {
            fs::create_dir(&root).unwrap();
        }
        fails(bucket.get("a/b", None), Unavailable, "vanished");
        fails(bucket.list("a/", None), Unavailable, "vanished");
        fails(bucket.put("a/c", Vec::new()), Unavailable, "vanished");
        fails(bucket.delete("a/b"), Unavailable, "vanished");
    }
    fs::rename(&moved, &root).unwrap();
    assert_eq!(keys(&*bucket, "a/", None), ["a/b"]);
}

#[test]
fn a_directory_removes_stale_files_and_empty_directories() {
    let root = tempfile::tempdir().unwrap();
    let bucket = directory(root.path());
    put(&*bucket, "a/b/c", "x");
    let (stale, recent) = (root.path().join(".tmp/stale"), root.path().join(".tmp/recent"));
    File::create(&stale).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    File::create(&recent).unwrap();
    put(&*bucket, "a/d", "x");
    block_on(bucket.delete("a/b/c")).unwrap();
    assert_eq!([stale, recent, root.path().join("a/b")].map(|path| path.exists()), [false, true, false]);
}

#[test]
fn s3_names_what_is_misconfigured() {
    let minio = Minio::start_with_tls().unwrap();
    let variables = minio.variables(minio.address());
    for (name, value, text) in [
        ("AWS_SECRET_ACCESS_KEY", "wrong", "credentials are wrong"),
        ("AWS_ACCESS_KEY_ID", "wrong", "credentials are wrong"),
        ("AWS_REGION", "us-west-2", "set AWS_REGION to eu-test-1"),
        ("AWS_CA_BUNDLE", "", "AWS_CA_BUNDLE"),
    ] {
        let bucket = open(&url("p"), &[variables.clone(), vec![(name, value.to_owned())]].concat()).unwrap();
        fails(bucket.get("a", None), Rejected, text);
    }
    let absent = open("s3://absent/p", &variables).unwrap();
    fails(absent.get("a", None), Rejected, "bucket does not exist");
    fails(absent.put("a", Vec::new()), Rejected, "bucket does not exist");
    fails(absent.list("a/", None), Rejected, "bucket does not exist");
    fails(absent.delete("a"), Rejected, "bucket does not exist");
}

#[test]
fn s3_reports_faults_and_does_not_retry() {
    let mut minio = Minio::start().unwrap();
    let proxy = Proxy::start(minio.address()).unwrap();
    let bucket = open(&url("p"), &minio.variables(proxy.address())).unwrap();
    assert_eq!(proxy.counts().connections, 0);
    put(&*bucket, "a/b", "0123456789");
    assert_eq!(keys(&*bucket, "a/", None), ["a/b"]);
    assert_eq!(proxy.counts().connections, 1);

    let echo = format!("<Error><Code>{SECRET}</Code><Message>{SECRET}</Message></Error>");
    for (fault, kind, text) in [
        (Fault::Respond(503, echo.clone()), Unavailable, "overloaded"),
        (Fault::Respond(403, echo.clone()), Rejected, "denied"),
        (Fault::Respond(404, String::new()), Unavailable, "AWS_ENDPOINT_URL"),
        (Fault::HalfDownloads, Unavailable, "cut short after 5 bytes"),
    ] {
        proxy.set(fault);
        fails(bucket.get("a/b", None), kind, text);
    }
    assert_eq!(proxy.counts().gets, 4);
    proxy.set(Fault::Respond(200, echo));
    fails(bucket.get("a/b", Some(1..2)), Rejected, "ranged GET");
    let entry = |key| {
        format!(
            "<Contents><Key>p/a/{key}</Key><Size>1</Size><LastModified>2020-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    proxy.set(Fault::Respond(200, format!("<ListBucketResult>{}{}</ListBucketResult>", entry(2), entry(1))));
    fails(bucket.list("a/", None), Rejected, "not sorted");
    for (fault, text) in [(Fault::Full, "full"), (Fault::HalfUploads, "no response")] {
        proxy.set(fault);
        fails(bucket.put("a/b", vec!["replaced".into()]), Unavailable, text);
    }

    proxy.set(Fault::None);
    minio.kill();
    fails(minio.bucket("p").unwrap().get("a/b", None), Unavailable, "cannot connect");
    minio.restart().unwrap();
    assert_eq!(block_on(bucket.get("a/b", None)).unwrap(), "0123456789");
}

#[test]
fn invalid_settings_are_refused_without_repeating_secrets() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let valid = vec![
        ("AWS_ENDPOINT_URL", format!("http://{address}")),
        ("AWS_ACCESS_KEY_ID", "id".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
    ];
    assert_eq!(format!("{:?}", open("s3://b/p/", &valid).unwrap()), "s3://b/p");
    for url in
        ["s3://id:KEY@b/p", "s3://b/p?key=KEY", "file:///d?KEY", "file://KEY", "KEY", "s3://", "s3://b//KEY"]
    {
        let message = open(&url.replace("KEY", SECRET), &valid).unwrap_err();
        assert!(message.contains("s3://BUCKET/PREFIX") && !message.contains(SECRET), "{message}");
    }
    for (name, value) in [
        ("AWS_ENDPOINT_URL", format!("http://id:{SECRET}@{address}")),
        ("AWS_ENDPOINT_URL", format!("http://{address}/?{SECRET}")),
        ("AWS_ENDPOINT_URL", address.to_string()),
        ("AWS_ACCESS_KEY_ID", String::new()),
        ("AWS_SECRET_ACCESS_KEY", String::new()),
        ("AWS_SESSION_TOKEN", format!("{SECRET}\n")),
    ] {
        let message = open("s3://b/p", &[valid.clone(), vec![(name, value)]].concat()).unwrap_err();
        assert!(message.starts_with(name) && !message.contains(SECRET), "{message}");
    }
}
