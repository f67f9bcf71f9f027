//! The byte stream of one connection: plaintext or TLS.

use std::io;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::security::{Tls, TlsProblem};

/// Size of the buffer that serves the 4 KiB reads of rustls, so that they do not each go to the kernel.
const CIPHERTEXT_BYTES: usize = 32 * 1024;

/// An established connection.
pub(super) enum Stream {
    Plain(TcpStream),
    Encrypted(Box<TlsStream<BufReader<TcpStream>>>),
}

impl Stream {
    /// Wraps a new connection to `host`, with TLS if it is configured.
    ///
    /// # Errors
    /// Returns TLS errors, which [`Tls::problem`] explains, and connection errors.
    pub(super) async fn new(stream: TcpStream, host: &str, tls: Option<&Tls>) -> io::Result<Self> {
        let Some(tls) = tls else { return Ok(Self::Plain(stream)) };
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            let reason = format!("no certificate can be for {host:?}");
            io::Error::other(TlsProblem::Other { reason })
        })?;
        let stream = BufReader::with_capacity(CIPHERTEXT_BYTES, stream);
        match TlsConnector::from(Arc::clone(tls.rustls())).connect(name, stream).await {
            Ok(stream) => Ok(Self::Encrypted(Box::new(stream))),
            Err(error) => Err(tls.problem_of_handshake(&error).map_or(error, io::Error::other)),
        }
    }
}

#[cfg(test)]
mod tests;
