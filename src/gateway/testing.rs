//! Test fixture: a gateway without a listener, in front of a node with one topic.

use std::sync::Arc;

use ringmain_access::wrong_port::ClientPorts;
use ringmain_client::{Client, ClientConfig, CreateTopicRequest, ProduceRecord, ProducerConfig};
use ringmain_server::serve::{Beside, Setup};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use super::callers::{Caller, CallerIdentity};
use super::{App, GatewayOptions};

/// The test topic, which has one partition.
pub(super) const TOPIC: &str = "orders";

/// The gateway and everything it depends on.
pub(super) struct Stand {
    pub(super) app: Arc<App>,
    /// A caller on the same host.
    pub(super) caller: Arc<Caller>,
    /// Runs on the test's thread, so allocations by the gateway and its client count as the test's.
    pub(super) runtime: Runtime,
    _closing: watch::Sender<bool>,
    node: Beside,
    _directory: tempfile::TempDir,
}

impl Stand {
    pub(super) fn start() -> Self {
        // Avoid the system's temporary directory, which may be in memory.
        let directory = tempfile::tempdir_in(concat!(env!("CARGO_MANIFEST_DIR"), "/../../target")).unwrap();
        let node = Beside::start(Setup::small(directory.path().to_owned(), 1)).unwrap();
        let (closing, is_closing) = watch::channel(false);
        let options = GatewayOptions {
            native: node.native(),
            data_dir: directory.path().to_owned(),
            names: Vec::new(),
            rate: None,
            connections_max: 64,
            ports: ClientPorts::default(),
            tls: None,
            user_rules: None,
            bypasses_auth: false,
            provider: None,
            impersonation: node.impersonation.clone(),
        };
        let app = Arc::new(App::new(options, is_closing));
        let caller = app.callers.find(CallerIdentity {
            session: None,
            user: None,
            token: None,
            password_stamp: None,
            address: node.native().ip(),
        });
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let client = caller.broker.client().await.unwrap();
            client.create_topic(CreateTopicRequest::new(TOPIC, 1)).await.unwrap();
        });
        Self { app, caller, runtime, _closing: closing, node, _directory: directory }
    }

    /// Stores records with these values.
    pub(super) fn store(&self, values: &[&[u8]]) {
        self.runtime.block_on(async {
            store(self.caller.broker.client().await.unwrap(), values).await;
        });
    }

    /// Recreates the topic with one record, without the gateway noticing.
    pub(super) fn renew_topic(&self) {
        self.runtime.block_on(async {
            let address = self.node.native().to_string();
            let client = Client::connect(&address, ClientConfig::default()).await.unwrap();
            client.delete_topic(TOPIC).await.unwrap();
            client.create_topic(CreateTopicRequest::new(TOPIC, 1)).await.unwrap();
            store(&client, &[b"new".as_slice()]).await;
        });
    }
}

async fn store(client: &Client, values: &[&[u8]]) {
    let producer = client.producer(ProducerConfig::default());
    for value in values {
        producer.post(TOPIC, &ProduceRecord::new(*value)).await.unwrap();
    }
    producer.flush().await.unwrap();
}
