//! The broker, as the gateway sees it: through the native client, connected when somebody asks for the first time.

use std::net::SocketAddr;
use std::time::Duration;

use ringmain_access::vouching::GATEWAY_NAME;
use ringmain_client::{Client, ClientConfig, ClientError, Security};
use tokio::sync::OnceCell;

/// How long a question to the broker may take.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// How long a group may be without a coordinator before whoever asks is told so: longer than an election takes.
const COORDINATOR_WITHIN: Duration = Duration::from_secs(2);

/// The way to the shards for one caller.
#[derive(Debug)]
pub(super) struct Broker {
    address: SocketAddr,
    /// Says whom its connections speak for.
    security: Security,
    client: OnceCell<Client>,
}

impl Broker {
    /// The broker whose native clients connect there.
    pub(super) fn at(address: SocketAddr, security: Security) -> Self {
        Self { address, security, client: OnceCell::new() }
    }

    /// The same broker, over other connections.
    pub(super) fn another(&self) -> Self {
        Self::at(self.address, self.security.clone())
    }

    /// The client that all requests of the caller share.
    ///
    /// # Errors
    /// When the broker cannot be reached, or does not serve the caller; the next call tries again.
    pub(super) async fn client(&self) -> Result<&Client, ClientError> {
        let connect = async || {
            let config = ClientConfig {
                client_name: GATEWAY_NAME.to_owned(),
                request_timeout: ANSWER_WITHIN,
                ..ClientConfig::default()
            };
            let client =
                Client::connect_with(&self.address.to_string(), config, self.security.clone()).await?;
            // What is asked here is about this node, and clients choose another one when it is cut off.
            Ok(client.through_one_node().with_group_patience(COORDINATOR_WITHIN))
        };
        self.client.get_or_try_init(connect).await
    }
}
