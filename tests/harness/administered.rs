//! A node with something to administer, for tests of the HTTP API and the console.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ringmain_access::login::Demand;
use ringmain_buckets::Credentials;
use ringmain_client::blocking::{Client, TransactionalProducer};
use ringmain_client::protocol::AlterUserRequest;
use ringmain_client::{ClientConfig, CreateTopicRequest, Login, ProduceRecord, ProducerConfig, Security};
use ringmain_server::serve::{Beside, HttpSetup, KafkaSetup, Setup};
use ringmain_tier::settings::Settings;
use ringmain_wire::native::mirror::{MirrorRequest, MirrorSpec, Secret, Source, SourceLogin};

use crate::users::{change, user};

/// The password of every user, also at the mirror's source.
pub const PASSWORD: &str = "pencil";

/// A node with a tier, a super user and the ordinary user `clerk`. Logins are optional, and ACLs are not enforced yet.
#[derive(Debug)]
pub struct Administered {
    /// The node.
    pub node: Beside,
    /// An anonymous client.
    pub client: Client,
}

impl Administered {
    /// Starts the node in a directory of its own below `directory`.
    ///
    /// # Panics
    /// Panics if it does not start.
    #[must_use]
    pub fn start(directory: &Path, super_user: &str) -> Self {
        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        let url = format!("file://{}/{super_user}-tier", directory.display());
        let tier = ringmain_buckets::open(&url, &|_| None, Credentials::default()).expect("a bucket");
        let setup = Setup {
            logins: Demand::Optional,
            tier: Some(Settings { tier: Some(tier), ..Settings::default() }),
            kafka: Some(KafkaSetup::at(any_port)),
            http: Some(HttpSetup::at(any_port)),
            ..Setup::small(directory.join(super_user), 2)
        };
        let node = setup.start().expect("the node starts");
        let clerk = AlterUserRequest { is_super: Some(false), ..user("clerk", Some(PASSWORD)) };
        change(node.native(), &Security::default(), [user(super_user, Some(PASSWORD)), clerk])
            .expect("users");
        let client = Client::connect(&node.native().to_string(), ClientConfig::default()).expect("a client");
        Self { node, client }
    }

    /// Creates a topic and leaves a transaction open in it, while the returned producer lives.
    ///
    /// # Panics
    /// Panics if a request fails.
    #[must_use]
    pub fn open_transaction(&self, topic: &str, id: &str) -> TransactionalProducer {
        self.client.create_topic(CreateTopicRequest::new(topic, 1)).expect("a topic");
        let producer =
            self.client.transactional_producer(id, Duration::from_secs(600), ProducerConfig::default());
        let mut producer = producer.expect("a producer");
        let mut transaction = producer.begin().expect("a transaction");
        transaction.send(topic, &ProduceRecord::new("pending")).expect("a record");
        transaction.flush().expect("the record is stored");
        // Dropping it would abort it.
        std::mem::forget(transaction);
        producer
    }

    /// Creates the mirror `old` of these topics of `source`.
    ///
    /// # Panics
    /// Panics if the request fails.
    pub fn mirror(&self, source: &Self, topics: &str) {
        create_mirror(&self.client, source, topics, None);
    }

    /// Has the `super_user` create the mirror `old` of all topics of `source`, with a password. That needs ACLs to be enforced.
    ///
    /// # Panics
    /// Panics if a request fails.
    pub fn mirror_with_login(&self, source: &Self, super_user: &str) {
        let security = Security::default().with_login(Login::new(super_user, PASSWORD));
        let client = Client::connect_with(&self.node.native().to_string(), ClientConfig::default(), security);
        let login = SourceLogin {
            mechanism: "SCRAM-SHA-256".into(),
            user: "clerk".into(),
            password: Secret(PASSWORD.into()),
        };
        create_mirror(&client.expect("a client"), source, "*", Some(login));
    }
}

fn create_mirror(client: &Client, source: &Administered, topics: &str, login: Option<SourceLogin>) {
    let brokers = vec![source.node.kafka().expect("a Kafka port").to_string()];
    let source = Source { brokers, tls: None, login };
    let spec = MirrorSpec {
        name: "old".into(),
        source,
        topics: topics.into(),
        throttle: None,
        copies_access: false,
    };
    client.mirror(MirrorRequest::Create { spec, is_dry_run: false, adopt: Vec::new() }).expect("a mirror");
}
