//! Tests nodes with certificates: clients on each port, and a cluster that migrates to TLS node by node.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, SanType,
};
use ringmain_client::blocking::Client;
use ringmain_client::{ClientConfig, Tls};
use ringmain_server::serve::{Beside, KafkaSetup, Setup};
use ringmain_tests::cluster::wait_for_controller;
use ringmain_tls::TlsSettings;
use ringmain_wire::kafka::metadata::{MetadataRequest, MetadataResponse};
use ringmain_wire::kafka::{Request, Response, frame};
use rustls::pki_types::ServerName;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion};
use tempfile::TempDir;

use super::cluster::{Cluster, create, read, wait};
use super::{directory, produce};

/// A CA and the files of the certificates that it has signed.
struct Authority {
    directory: TempDir,
    certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Self {
        let (directory, key) = (directory(), KeyPair::generate().unwrap());
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = parameters.self_signed(&key).unwrap();
        fs::write(directory.path().join("ca.pem"), certificate.pem()).unwrap();
        Self { directory, certificate, issuer: Issuer::new(parameters, key) }
    }

    fn file(&self) -> PathBuf {
        self.directory.path().join("ca.pem")
    }

    /// Returns the settings with which a node uses TLS for clients and peers.
    fn settings(&self, node: u32, is_required: bool) -> TlsSettings {
        let key = KeyPair::generate().unwrap();
        let names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
        let mut parameters = CertificateParams::new(names).unwrap();
        let name = format!("urn:ringmain:node:{node}");
        parameters.subject_alt_names.push(SanType::URI(name.try_into().unwrap()));
        parameters.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let certificate = parameters.signed_by(&key, &self.issuer).unwrap();
        let [certificate_file, key_file] =
            ["pem", "key"].map(|ending| self.directory.path().join(format!("node-{node}.{ending}")));
        fs::write(&certificate_file, certificate.pem()).unwrap();
        fs::write(&key_file, key.serialize_pem()).unwrap();
        let mut settings = TlsSettings::new(certificate_file);
        settings.key = Some(key_file);
        settings.node_authorities = Some(self.file());
        settings.is_required = is_required;
        settings
    }

    /// Opens a connection with the given TLS version, for a client of any protocol.
    fn connect(
        &self,
        address: SocketAddr,
        version: &'static SupportedProtocolVersion,
    ) -> StreamOwned<ClientConnection, TcpStream> {
        let mut roots = RootCertStore::empty();
        roots.add(self.certificate.der().clone()).unwrap();
        #[expect(deprecated, reason = "only the provider that is quick to build is there")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = rustls::ClientConfig::builder_with_provider(provider);
        let config = config.with_protocol_versions(&[version]).unwrap();
        let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
        let name = ServerName::from(address.ip());
        let stream = TcpStream::connect(address).unwrap();
        StreamOwned::new(ClientConnection::new(config, name).unwrap(), stream)
    }

    fn client(&self, node: &Beside) -> Client {
        let tls = Tls::trusting_file(self.file()).unwrap();
        Client::connect_with(&node.native().to_string(), ClientConfig::default(), tls).unwrap()
    }
}

/// Returns the port that is advertised to a Kafka client on this connection.
fn advertised_kafka_port(connection: &mut (impl Read + Write)) -> i32 {
    const VERSION: i16 = 12;
    let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
    connection.write_all(&request.encode(7, "test", VERSION).into_bytes()).unwrap();
    let mut size = [0; 4];
    connection.read_exact(&mut size).unwrap();
    let mut response = size.to_vec();
    response.resize(4 + u32::from_be_bytes(size) as usize, 0);
    connection.read_exact(&mut response[4..]).unwrap();
    let (frame, _) = frame::split(&response, u32::MAX).unwrap().unwrap();
    let (_, reported) = MetadataResponse::decode(frame, VERSION).unwrap();
    reported.brokers[0].port
}

#[test]
fn clients_of_every_port_are_served_with_tls_and_those_without_as_before() {
    let (authority, data) = (Authority::new(), directory());
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let setup = Setup {
        kafka: Some(KafkaSetup::at(any)),
        kafka_tls: Some(KafkaSetup::at(any)),
        tls: Some(authority.settings(1, false)),
        ..Setup::small(data.path().to_owned(), 2)
    };
    let node = setup.start().unwrap();
    let (plain, encrypted) = (node.kafka().unwrap(), node.kafka_tls().unwrap());
    assert_ne!(plain, encrypted);
    for version in [&TLS12, &TLS13] {
        let mut client = authority.connect(encrypted, version);
        for _ in 0..3 {
            assert_eq!(advertised_kafka_port(&mut client), i32::from(encrypted.port()));
        }
    }
    assert_eq!(advertised_kafka_port(&mut TcpStream::connect(plain).unwrap()), i32::from(plain.port()));

    let mut misplaced = TcpStream::connect(encrypted).unwrap();
    misplaced.write_all(b"\0\0\0\x11\0\x12\0\x02\0\0\0\0\0\x07kafkajs").unwrap();
    assert_eq!(misplaced.read(&mut [0]).unwrap_or_default(), 0, "it is closed without a word");

    let (client, without) = (authority.client(&node), super::client_of(&node));
    create(&client, "orders", 4, 1);
    produce(&client, "orders", 0..2_000);
    for reader in [&client, &without] {
        let values: Vec<String> =
            read(reader, "orders", 3, 500).into_iter().map(|(_, value)| value).collect();
        assert!(values.iter().enumerate().all(|(index, value)| *value == (4 * index + 3).to_string()));
    }
}

#[test]
fn a_native_client_without_tls_gets_an_error_where_tls_is_required() {
    let (authority, data) = (Authority::new(), directory());
    let setup = Setup { tls: Some(authority.settings(1, true)), ..Setup::small(data.path().to_owned(), 1) };
    let node = setup.start().unwrap();
    let refused = Client::connect(&node.native().to_string(), ClientConfig::default()).unwrap_err();
    assert!(refused.to_string().contains("encrypted connections alone"), "{refused}");
    create(&authority.client(&node), "orders", 1, 1);
}

#[test]
fn a_cluster_turns_to_tls_node_by_node_and_loses_nobody() {
    let authority = Authority::new();
    let mut cluster = Cluster::start();
    create(&cluster.client(0), "orders", 4, 3);
    let mut written = 0;
    for is_required in [false, true] {
        for position in 0..3 {
            cluster.stop_node(position);
            let node = u32::try_from(position).unwrap() + 1;
            cluster.encrypt(position, authority.settings(node, is_required), authority.file());
            cluster.start_node(position);
            (0..3).for_each(|position| cluster.wait_for(position));
            produce(&cluster.client((position + 1) % 3), "orders", written..written + 4);
            written += 4;
        }
    }
    for position in 0..3 {
        let values: Vec<_> =
            read(&cluster.client(position), "orders", 1, 6).into_iter().map(|(_, value)| value).collect();
        assert_eq!(values, ["1", "5", "9", "13", "17", "21"]);
    }
}

#[test]
fn a_member_without_the_client_ca_serves_nobody_until_all_are_told_to() {
    let (authority, mut cluster) = (Authority::new(), Cluster::new(&[2; 3]));
    let restart = |cluster: &mut Cluster, position: usize, has_client_ca: bool, is_optional: bool| {
        if cluster.running[position].is_some() {
            cluster.stop_node(position);
        }
        let mut tls = authority.settings(u32::try_from(position).unwrap() + 1, !is_optional);
        tls.client_authorities = has_client_ca.then(|| authority.file());
        cluster.start_as(
            position,
            Setup { tls: Some(tls), is_tls_optional_by_choice: is_optional, ..cluster.setup(position) },
        );
    };
    let lists = |cluster: &Cluster, position| {
        authority
            .client(cluster.node(position))
            .through_one_node()
            .list_topics(false)
            .map_err(|it| it.to_string())
    };
    let is_refused =
        |listed: &Result<_, String>| listed.as_ref().is_err_and(|it| it.contains("not logged in"));
    for (position, has_client_ca, is_optional) in [(0, true, false), (1, false, true), (2, false, false)] {
        restart(&mut cluster, position, has_client_ca, is_optional);
    }
    // A change is decided after the controller has recorded what it knows of the nodes.
    let settle = |cluster: &Cluster, name: &str| {
        let client = authority.client(cluster.node(1)).through_one_node();
        wait_for_controller(&client);
        create(&client, name, 1, 1);
        create(&client, &format!("{name}-again"), 1, 1);
    };
    settle(&cluster, "first");
    wait(|| lists(&cluster, 2), is_refused).unwrap_err();

    restart(&mut cluster, 0, false, true);
    settle(&cluster, "second");
    restart(&mut cluster, 2, false, false);
    assert!(is_refused(&lists(&cluster, 2)), "no node requires certificates, but the need is stored");

    restart(&mut cluster, 2, false, true);
    wait(|| lists(&cluster, 2), Result::is_ok).unwrap();
    settle(&cluster, "third");
    restart(&mut cluster, 2, false, false);
    wait(|| lists(&cluster, 2), Result::is_ok).unwrap();
}
