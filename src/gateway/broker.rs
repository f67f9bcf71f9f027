//! The gateway's access to the broker through the native client, which connects on first use.

use std::net::SocketAddr;
use std::time::Duration;

use ringmain_access::gateway_auth::GATEWAY_NAME;
use ringmain_client::{Client, ClientConfig, ClientError, Security};
use tokio::sync::OnceCell;

/// The timeout of a request to the broker.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a group may lack a coordinator before the caller gets an error. Longer than an election.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(2);

/// One caller's client to the shards.
#[derive(Debug)]
pub struct Broker {
    address: SocketAddr,
    /// Identifies the caller that the connections impersonate.
    security: Security,
    client: OnceCell<Client>,
}

impl Broker {
    /// Creates a handle to the broker at this native address.
    pub(super) fn at(address: SocketAddr, security: Security) -> Self {
        Self { address, security, client: OnceCell::new() }
    }

    /// Returns a handle to this broker with separate connections.
    pub(super) fn with_new_connections(&self) -> Self {
        Self::at(self.address, self.security.clone())
    }

    /// Returns the client that all of the caller's requests share.
    ///
    /// # Errors
    /// Returns an error if the broker is unreachable or rejects the caller. The next call retries.
    pub async fn client(&self) -> Result<&Client, ClientError> {
        let connect = async || {
            let config = ClientConfig {
                client_name: GATEWAY_NAME.to_owned(),
                request_timeout: REQUEST_TIMEOUT,
                ..ClientConfig::default()
            };
            let client =
                Client::connect_with(&self.address.to_string(), config, self.security.clone()).await?;
            // Requests here concern this node, and clients choose another node when it is isolated.
            Ok(client.through_one_node().with_group_patience(COORDINATOR_TIMEOUT))
        };
        self.client.get_or_try_init(connect).await
    }
}
