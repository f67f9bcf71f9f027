//! Connections to the sources of mirrors.

use std::io;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use futures_util::future::LocalBoxFuture;
use ringmain_client::Tls;
use ringmain_mirror::Result;
use ringmain_mirror::host::Stream;
use ringmain_wire::native::mirror::SourceTls;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// The size limit of a response: Kafka's default for requests.
const RESPONSE_BYTES_MAX: usize = 100 << 20;

struct Socket<T>(T);

pub(super) async fn connect(address: &str, tls: Option<&SourceTls>) -> Result<Box<dyn Stream>> {
    let tls = tls.map(configure).transpose().map_err(|error| error.to_string())?;
    let socket = TcpStream::connect(address).await.map_err(|error| error.to_string())?;
    socket.set_nodelay(true).map_err(|error| error.to_string())?;
    let Some(tls) = tls else { return Ok(Box::new(Socket(socket))) };
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
    match TlsConnector::from(Arc::clone(tls.rustls())).connect(name, socket).await {
        Ok(socket) => Ok(Box::new(Socket(socket))),
        Err(error) => Err(format!("TLS: {error}; check that the port uses TLS, and --source-ca")),
    }
}

fn configure(
    SourceTls { ca, identity }: &SourceTls,
) -> core::result::Result<Tls, ringmain_client::ClientError> {
    let tls = ca.as_ref().map_or_else(Tls::trusting_host, |ca| Tls::trusting_pem(ca.as_bytes()))?;
    match identity {
        Some((certificate, key)) => tls.with_certificate_pem(certificate.as_bytes(), key.0.as_bytes()),
        None => Ok(tls),
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for Socket<T> {
    fn exchange(&mut self, request: Bytes) -> LocalBoxFuture<'_, Result<Bytes>> {
        let exchange = async move {
            self.0.write_all(&request).await?;
            self.0.flush().await?;
            let size = self.0.read_u32().await? as usize;
            if size > RESPONSE_BYTES_MAX {
                return Err(io::Error::other("the response is not in Kafka's protocol, or too large"));
            }
            let mut response = Vec::with_capacity(size).limit(size);
            while response.has_remaining_mut() {
                if self.0.read_buf(&mut response).await? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            Ok(response.into_inner().into())
        };
        Box::pin(async {
            exchange.await.map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => "the connection was closed".to_owned(),
                _ => error.to_string(),
            })
        })
    }
}
