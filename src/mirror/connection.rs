//! A connection to one broker of the source: negotiates versions, authenticates, and exchanges requests.

use core::pin::pin;
use core::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use ringmain_metadata::mirror::CLIENT_ID;
use ringmain_wire::kafka::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
use ringmain_wire::kafka::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use ringmain_wire::kafka::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use ringmain_wire::kafka::{Api, ErrorCode, Request, Response};
use ringmain_wire::native::mirror::{Source, SourceLogin};
use ringmain_wire::scram::{AwaitsChallenge, Mechanism};

use crate::Result;
use crate::host::{Host, Stream};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// After an error, a connection must be dropped.
pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    versions: Vec<ApiVersion>,
}

/// A response that has not been decoded.
pub(crate) struct Reply {
    frame: Bytes,
    pub(crate) version: i16,
}

impl Reply {
    pub(crate) fn decode<'a, R: Response<'a>>(&'a self) -> Result<R> {
        let decoded = R::decode(&self.frame, self.version).map(|(_, response)| response);
        decoded.map_err(|error| format!("the source's response to {} is malformed: {error}", R::API))
    }
}

/// Turns an error code into a message about `what`.
pub(crate) fn check(code: ErrorCode, what: &str) -> Result<()> {
    if code == ErrorCode::None {
        Ok(())
    } else {
        Err(format!("the source responds with {} for {what}", code.name()))
    }
}

async fn within<T>(host: &Host, span: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    match select(pin!(work), host.sleep(span)).await {
        Either::Left((output, _)) => output,
        Either::Right(_) => Err(format!("no response within {} s", span.as_secs())),
    }
}

impl Connection {
    pub(crate) async fn open(host: &Host, source: &Source, address: &str) -> Result<Self> {
        let open = async {
            let mut connection = Self {
                stream: host.connector.connect(address, source.tls.as_ref()).await?,
                versions: Vec::new(),
            };
            let reply = connection.exchange(host, &ApiVersionsRequest::default(), 0).await;
            let reply = reply.map_err(|error| {
                format!("{error}; check that this is a Kafka port, and whether it needs TLS")
            })?;
            connection.versions = reply.decode::<ApiVersionsResponse<'_>>()?.api_keys;
            if let Some(login) = &source.login {
                connection.authenticate(host, login).await?;
            }
            Ok(connection)
        };
        within(host, CONNECT_TIMEOUT, open)
            .await
            .map_err(|error| format!("cannot connect to {address}: {error}"))
    }

    /// Returns the latest version of an API that both sides have.
    pub(crate) fn version(&self, api: Api) -> Result<i16> {
        let common = self.versions.iter().find(|theirs| theirs.api_key == api.key()).and_then(|theirs| {
            let version = theirs.max_version.min(*api.versions().end());
            (version >= theirs.min_version && api.versions().contains(&version)).then_some(version)
        });
        common.ok_or_else(|| format!("the source does not support {api}"))
    }

    /// Uses an API only in versions up to `version`.
    pub(crate) fn limit(&mut self, api: Api, version: i16) {
        let theirs = self.versions.iter_mut().filter(|theirs| theirs.api_key == api.key());
        theirs.for_each(|theirs| theirs.max_version = theirs.max_version.min(version));
    }

    pub(crate) async fn send<'a, R: Request<'a>>(&mut self, host: &Host, request: &R) -> Result<Reply> {
        self.exchange(host, request, self.version(R::API)?).await
    }

    async fn exchange<'a>(&mut self, host: &Host, request: &impl Request<'a>, version: i16) -> Result<Reply> {
        // One request is in flight at a time, so the correlation id is not needed.
        let request = request.encode(0, CLIENT_ID, version).into_bytes();
        Ok(Reply { frame: within(host, REQUEST_TIMEOUT, self.stream.exchange(request)).await?, version })
    }

    async fn authenticate(&mut self, host: &Host, login: &SourceLogin) -> Result<()> {
        let SourceLogin { mechanism, user, password } = login;
        let reply = self.send(host, &SaslHandshakeRequest { mechanism }).await?;
        let SaslHandshakeResponse { error_code, mechanisms } = reply.decode()?;
        check(
            error_code,
            &format!("{mechanism}; its SASL mechanisms on this port are [{}]", mechanisms.join(", ")),
        )?;
        let mut step = async |message: String| {
            let reply = self.send(host, &SaslAuthenticateRequest { auth_bytes: message.as_bytes() }).await?;
            let response: SaslAuthenticateResponse<'_> = reply.decode()?;
            check(response.error_code, &format!("user {user:?}; check the password and the mechanism"))?;
            Result::Ok(response.auth_bytes.to_vec())
        };
        let Some(scram) = Mechanism::named(mechanism) else {
            return step(format!("\0{user}\0{}", password.0)).await.map(drop);
        };
        let nonce = format!("{:016x}{:016x}", host.random(), host.random());
        let first = AwaitsChallenge::new(scram, user, password.0.as_bytes(), nonce);
        let challenge = step(first.message()).await?;
        let (last, proof) = first.handle_challenge(&challenge).map_err(|error| error.to_string())?;
        last.handle_outcome(&step(proof).await?).map_err(|error| error.to_string())
    }
}
