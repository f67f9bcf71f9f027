//! Runs MinIO on the loopback interface.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use ringmain_buckets::Credentials;
use ringmain_server::serve::LoopbackPorts;
use ringmain_tier::bucket::Bucket;
use tempfile::TempDir;

use crate::outcome::Outcome;
use crate::wait::wait_until;

/// The bucket that exists from the start.
pub const BUCKET: &str = "records";
/// The secret access key.
pub const SECRET: &str = "OnlyForThisTestServer";
const KEY_ID: &str = "ringmain-tests";
const REGION: &str = "eu-test-1";
const READY_WITHIN: Duration = Duration::from_secs(60);

/// The variables that configure a store's client. A later entry overrides an earlier one.
pub type Variables = Vec<(&'static str, String)>;

/// A MinIO server with its own data directory. It is killed when dropped, or when the thread that started it ends.
#[derive(Debug)]
pub struct Minio {
    process: Option<Child>,
    port: LoopbackPorts,
    directory: TempDir,
    /// The CA certificate, if the server uses TLS.
    authority: Option<String>,
}

impl Minio {
    /// Starts a server without TLS, and installs it first if necessary.
    ///
    /// # Errors
    /// Fails if the server cannot be installed or does not become ready.
    pub fn start() -> Outcome<Self> {
        Self::start_in(tempfile::tempdir()?, None)
    }

    /// Starts a server with a self-signed certificate.
    ///
    /// # Errors
    /// As for [`Self::start`].
    pub fn start_with_tls() -> Outcome<Self> {
        let directory = tempfile::tempdir()?;
        let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        let certificate = directory.path().join("public.crt");
        fs::write(&certificate, certified.cert.pem())?;
        fs::write(directory.path().join("private.key"), certified.signing_key.serialize_pem())?;
        Self::start_in(directory, Some(certificate.display().to_string()))
    }

    fn start_in(directory: TempDir, authority: Option<String>) -> Outcome<Self> {
        fs::create_dir_all(directory.path().join("data").join(BUCKET))?;
        let mut minio = Self { process: None, port: LoopbackPorts::reserve(1)?, directory, authority };
        minio.restart()?;
        Ok(minio)
    }

    /// Returns the server's address.
    pub fn address(&self) -> SocketAddr {
        self.port.addresses().next().expect("one port is reserved")
    }

    /// Returns the variables for a client that connects to `address`: the server's, or that of a proxy.
    pub fn variables(&self, address: SocketAddr) -> Variables {
        let scheme = if self.authority.is_some() { "https" } else { "http" };
        vec![
            ("AWS_ENDPOINT_URL_S3", format!("{scheme}://{address}")),
            ("AWS_ACCESS_KEY_ID", KEY_ID.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
            ("AWS_SESSION_TOKEN", String::new()),
            ("AWS_REGION", REGION.to_owned()),
            ("AWS_CA_BUNDLE", self.authority.clone().unwrap_or_default()),
        ]
    }

    /// Opens a prefix of [`BUCKET`], without a proxy.
    ///
    /// # Errors
    /// Fails if the prefix is invalid.
    pub fn bucket(&self, prefix: &str) -> Result<Arc<dyn Bucket>, String> {
        open(&url(prefix), &self.variables(self.address()))
    }

    /// Kills the server with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // These fail only if it has already exited.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Starts the server with its previous data and address, and waits until it serves.
    ///
    /// # Errors
    /// As for [`Self::start`].
    pub fn restart(&mut self) -> Outcome {
        self.kill();
        let (directory, log) = (self.directory.path(), self.directory.path().join("log"));
        let output = File::create(&log)?;
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL"]).arg(crate::interop::install::minio()?);
        command.args(["server", "--quiet", "--address", &self.address().to_string()]);
        command.arg("--certs-dir").arg(directory).arg(directory.join("data"));
        command.envs([
            ("MINIO_ROOT_USER", KEY_ID),
            ("MINIO_ROOT_PASSWORD", SECRET),
            ("MINIO_SITE_REGION", REGION),
        ]);
        // No update check, no console listener, and small buffers.
        command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off"), ("MINIO_CI_CD", "on")]);
        command.env("HOME", directory).stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        self.process = Some(command.spawn()?);
        let (bucket, mut listed) = (self.bucket("ready")?, Ok(()));
        wait_until(READY_WITHIN, || {
            listed = block_on(bucket.list("any/", None)).map(drop);
            listed.is_ok()
        });
        listed.map_err(|error| {
            format!("MinIO is not ready: {error}\n{}", fs::read_to_string(log).unwrap_or_default()).into()
        })
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns the URL of a prefix of [`BUCKET`].
pub fn url(prefix: &str) -> String {
    format!("s3://{BUCKET}/{prefix}")
}

/// Opens a bucket with `variables` as the whole environment.
///
/// # Errors
/// Fails if the URL or the variables are invalid.
pub fn open(url: &str, variables: &Variables) -> Result<Arc<dyn Bucket>, String> {
    open_with(url, variables, Credentials::Keys)
}

/// Like [`open`], with another source of credentials.
///
/// # Errors
/// Fails if the URL or the variables are invalid.
pub fn open_with(
    url: &str,
    variables: &Variables,
    credentials: Credentials,
) -> Result<Arc<dyn Bucket>, String> {
    let environment =
        |name: &str| variables.iter().rfind(|(key, _)| *key == name).map(|(_, value)| value.clone());
    ringmain_buckets::open(url, &environment, credentials)
}

/// Waits for a bucket's request on an executor that has no IO driver and no timers.
///
/// # Panics
/// Panics if called from asynchronous code.
pub fn block_on<T>(request: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().expect("it needs no resources").block_on(request)
}
