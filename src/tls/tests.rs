use std::fs;
use std::io::Cursor;

use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection, ServerConnection};

use super::issue::{Authority, Host, Issued};
use super::testing::{Desk, broker, certificate, now, someone};
use super::*;

const DAY_MS: i64 = 86_400_000;
/// A time at which the fixtures are valid. Encrypted fixtures, written by openssl and keytool, use the password below.
const NOW: TimestampMs = TimestampMs(1_800_000_000_000);
pub(super) const PASSWORD: &str = "correct horse";

pub(super) fn load(settings: &TlsSettings) -> Result<Tls, TlsError> {
    Tls::load(settings, NodeId(1), now())
}

/// Performs a handshake. Returns the server's certificate or the error.
pub(super) fn meet(
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    host: &str,
) -> Result<Vec<u8>, rustls::Error> {
    let name = ServerName::try_from(host.to_owned()).unwrap();
    let mut client = Connection::from(ClientConnection::new(client, name).unwrap());
    let mut server = Connection::from(ServerConnection::new(server).unwrap());
    while client.wants_write() || server.wants_write() {
        pass(&mut client, &mut server)?;
        pass(&mut server, &mut client)?;
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    Ok(client.peer_certificates().unwrap()[0].to_vec())
}

fn pass(from: &mut Connection, to: &mut Connection) -> Result<(), rustls::Error> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut left = Cursor::new(bytes);
    while left.position() < left.get_ref().len() as u64 {
        to.read_tls(&mut left).unwrap();
        to.process_new_packets()?;
    }
    Ok(())
}

#[test]
fn issued_certificate_is_valid_only_for_its_hosts() {
    let desk = Desk::new();
    let tls = load(&desk.settings("127.0.0.1", None)).unwrap();
    let shown = meet(tls.server(), desk.client(None), "127.0.0.1").unwrap();
    let (_, read) = x509_parser::parse_x509_certificate(&shown).unwrap();
    assert_eq!(read.public_key().subject_public_key.data.len(), 65, "P-256, which costs a server least");
    assert!(meet(tls.server(), desk.client(None), "localhost").is_err());
    assert!(meet(tls.server(), Desk::new().client(None), "127.0.0.1").is_err(), "another authority");
    assert!(meet(tls.server(), tls.itself(), "elsewhere").is_ok(), "the node knows itself");
    assert!(meet(load(&desk.settings("::1", None)).unwrap().server(), tls.itself(), "::1").is_err());
}

#[test]
fn an_authority_is_used_again_with_its_own_key() {
    let desk = Desk::new();
    let read = |name: &str| fs::read(desk.path(name)).unwrap();
    let again = Authority::read(&read("ca.pem"), &read("ca.key")).unwrap();
    let issued = again.issue(&broker("localhost", None), now().into(), 90);
    let tls = load(&desk.put_pair("second", &issued)).unwrap();
    assert!(meet(tls.server(), desk.client(None), "localhost").is_ok());
    let other = Desk::new();
    let reported = Authority::read(&read("ca.pem"), &fs::read(other.path("ca.key")).unwrap()).err().unwrap();
    assert!(reported.contains("another certificate"), "{reported}");
    assert!(
        Authority::read(&read("second.pem"), &read("second.key"))
            .is_err_and(|reported| reported.contains("not a CA certificate"))
    );
}

#[test]
fn clients_present_a_certificate_when_required() {
    let desk = Desk::new();
    let client = desk.issue(&someone());
    let mut settings = desk.settings("localhost", None);
    assert!(meet(load(&settings).unwrap().server(), desk.client(Some(&client)), "localhost").is_ok());
    settings.client_authorities = Some(desk.path("ca.pem"));
    let tls = load(&settings).unwrap();
    assert!(meet(tls.server(), desk.client(Some(&client)), "localhost").is_ok());
    assert!(meet(tls.server(), desk.client(None), "localhost").is_err());
    assert!(meet(tls.http(), desk.client(None), "localhost").is_ok(), "it looks itself");
    let unauthenticated = Desk::new().issue(&someone());
    assert!(meet(tls.http(), desk.client(Some(&unauthenticated)), "localhost").is_err());
    let or_logins = || tls.server_with_logins();
    assert!(meet(or_logins(), desk.client(None), "localhost").is_ok(), "it may log in instead");
    assert!(meet(or_logins(), desk.client(Some(&client)), "localhost").is_ok());
    assert!(meet(or_logins(), desk.client(Some(&unauthenticated)), "localhost").is_err());
    assert!(meet(tls.server(), tls.itself(), "localhost").is_ok(), "HTTP asks the shards");
}

#[test]
fn nodes_identify_each_other_by_id_and_clients_are_not_nodes() {
    let desk = Desk::new();
    let node = |number: u32| {
        let mut settings = desk.settings("localhost", Some(number));
        settings.node_authorities = Some(desk.path("ca.pem"));
        Tls::load(&settings, NodeId(number), now()).unwrap().nodes().unwrap().clone()
    };
    let (first, second) = (node(1), node(2));
    let shown = meet(first.server.clone(), second.client.clone(), "moved.example").unwrap();
    assert_eq!(node_of(&shown), Some(NodeId(1)));
    let client = desk.issue(&someone());
    assert!(meet(first.server.clone(), desk.client(Some(&client)), "localhost").is_err());
    assert!(meet(first.server, desk.client(None), "localhost").is_err());
    let plain = load(&desk.settings("localhost", None)).unwrap();
    assert!(meet(plain.server(), second.client, "localhost").is_err(), "it names no node");
}

#[test]
fn node_certificate_must_match_the_node_id() {
    let desk = Desk::new();
    let reported = |node: Option<u32>| {
        let mut settings = desk.settings("localhost", node);
        settings.node_authorities = Some(desk.path("ca.pem"));
        load(&settings).map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(reported(Some(1)), Ok(()));
    assert!(reported(Some(2)).is_err_and(|reported| {
        reported.contains("is that of node 2, and this is node 1; start that node with")
    }));
    assert!(
        reported(None)
            .is_err_and(|reported| reported.contains("--node 1") && reported.contains("urn:ringmain:node:1"))
    );
}

#[test]
fn new_files_are_taken_when_they_fit_together() {
    let desk = Desk::new();
    let settings = desk.settings("localhost", None);
    let tls = load(&settings).unwrap();
    let shown = || meet(tls.server(), desk.client(None), "localhost").unwrap();
    let first = shown();
    let status = tls.status();
    assert_eq!((status.days_left(), status.is_renewal_refused()), (90, false));

    let renewed = desk.authority.issue(&broker("localhost", None), now().into(), 300);
    desk.put("node.pem", renewed.certificate.as_bytes());
    tls.look(now());
    assert_eq!((shown(), status.is_renewal_refused()), (first.clone(), false), "its key may be on its way");
    tls.look(now());
    assert_eq!((shown(), status.is_renewal_refused()), (first.clone(), true));
    assert_eq!(status.days_left(), 90, "of the one that is in use");

    desk.put("node.key", renewed.key.as_bytes());
    tls.look(now());
    assert_eq!(shown(), certificate(renewed.certificate.as_bytes()).to_vec());
    assert_eq!((status.days_left(), status.is_renewal_refused()), (300, false));

    fs::remove_file(desk.path("node.key")).unwrap();
    tls.look(now());
    tls.look(now());
    assert!(status.is_renewal_refused() && shown() != first);
}

#[test]
fn new_client_authorities_apply_immediately() {
    let desk = Desk::new();
    let mut settings = desk.settings("localhost", None);
    settings.client_authorities = Some(desk.put("clients.pem", &fs::read(desk.path("ca.pem")).unwrap()));
    let tls = load(&settings).unwrap();
    let (old, other) = (desk.issue(&someone()), Desk::new());
    let new = other.issue(&someone());
    let is_taken = |issued| meet(tls.server(), desk.client(Some(issued)), "localhost").is_ok();
    assert!(is_taken(&old) && !is_taken(&new));
    desk.put("clients.pem", &fs::read(other.path("ca.pem")).unwrap());
    tls.look(now());
    assert!(!is_taken(&old) && is_taken(&new));
}

#[test]
fn replaced_certificate_identifies_this_node_for_only_one_minute() {
    let desk = Desk::new();
    let former = desk.issue(&broker("localhost", None));
    let tls = load(&desk.put_pair("node", &former)).unwrap();
    let is_own = |seconds: i64| {
        let at = UnixSeconds(UnixSeconds::from(now()).0 + seconds);
        tls.in_use.get().is_own(&certificate(former.certificate.as_bytes()), at)
    };
    assert!(is_own(0) && is_own(3600));
    desk.put_pair("node", &desk.issue(&broker("localhost", None)));
    tls.look(now());
    assert!(is_own(59) && !is_own(60));
}

/// Returns the result of loading these fixtures.
fn of_fixtures(
    desk: &Desk,
    certificate: &str,
    key: Option<&str>,
    password: Option<&str>,
) -> Result<(), String> {
    let settings = TlsSettings {
        key: key.map(|key| desk.copy(key)),
        password: password.map(|password| desk.put("password", password.as_bytes())),
        ..TlsSettings::new(desk.copy(certificate))
    };
    Tls::load(&settings, NodeId(1), NOW).map(drop).map_err(|error| error.to_string())
}

#[test]
fn keys_are_read_in_all_forms_that_programs_write() {
    let desk = Desk::new();
    for (certificate, key, password) in [
        ("ec.crt.pem", Some("ec.sec1.pem"), None),
        ("ec.crt.pem", Some("ec.params.pem"), None),
        ("ec.crt.pem", Some("ec.pkcs8.pem"), None),
        ("ec.crt.pem", Some("ec.enc.pem"), Some(PASSWORD)),
        ("ec.crt.pem", Some("ec.scrypt.pem"), Some("correct horse\r\n")),
        ("rsa.crt.pem", Some("rsa.pkcs1.pem"), None),
        ("ec.p12", None, Some(PASSWORD)),
        ("ec.legacy.p12", None, Some(PASSWORD)),
        ("ec.nopw.p12", None, None),
        ("java.p12", None, Some(PASSWORD)),
    ] {
        assert_eq!(of_fixtures(&desk, certificate, key, password), Ok(()), "{certificate} {key:?}");
    }
}

#[test]
fn unusable_files_are_reported_with_a_remedy() {
    let desk = Desk::new();
    for (certificate, key, password, message) in [
        (
            "ec.sec1.pem",
            Some("ec.crt.pem"),
            None,
            "it holds a key and no certificate; name the certificate here",
        ),
        ("ec.crt.pem", Some("rsa.pkcs1.pem"), None, "the key in it belongs to another certificate"),
        ("ec.crt.pem", None, None, "it holds a certificate and no key; name the key with --tls-key"),
        ("ec.crt.pem", Some("ec.enc.pem"), None, "the key has a password; write that into a file"),
        ("ec.crt.pem", Some("ec.enc.pem"), Some("other"), "the password does not decrypt the key"),
        ("ec.crt.pem", Some("ec.enc.pem"), Some("\nother"), "its first line is empty"),
        ("ec.crt.pem", Some("ec.legacy.pem"), Some(PASSWORD), "its password was set in an outdated way"),
        (
            "ec.der",
            Some("ec.sec1.pem"),
            None,
            "it is DER, not PEM; write it as PEM: openssl x509 -inform der",
        ),
        ("ec.p12", None, None, "it has a password; "),
        ("ec.p12", None, Some("other"), "the password is wrong; "),
        ("ec.p12", Some("ec.sec1.pem"), Some(PASSWORD), "; leave --tls-key out"),
    ] {
        let reported = of_fixtures(&desk, certificate, key, password).unwrap_err();
        assert!(reported.contains(message), "{certificate} {key:?}: {reported}");
    }
}

#[test]
fn a_certificate_is_refused_before_and_after_its_time() {
    let desk = Desk::new();
    let settings = desk.settings("localhost", None);
    let at = |days: i64| {
        let loaded = Tls::load(&settings, NodeId(1), TimestampMs(now().get() + days * DAY_MS));
        loaded.map(|tls| tls.status().days_left()).map_err(|error| error.to_string())
    };
    assert_eq!(at(80), Ok(10));
    assert!(at(91).is_err_and(|reported| reported.contains("the certificate has expired on ")));
    assert!(at(-1).is_err_and(|reported| reported.contains("the certificate is valid from ")));
}

#[test]
fn a_chain_is_put_in_order() {
    let desk = Desk::new();
    let issued = desk.issue(&broker("localhost", None));
    let authority = fs::read_to_string(desk.path("ca.pem")).unwrap();
    let text = format!("{authority}\n{}", issued.certificate).replace('\n', "\r\n");
    let settings = desk.put_pair("node", &Issued { certificate: text, key: issued.key.clone() });
    let shown = meet(load(&settings).unwrap().server(), desk.client(None), "localhost").unwrap();
    assert_eq!(shown, certificate(issued.certificate.as_bytes()).to_vec());
}

#[test]
fn only_authorities_are_trusted() {
    let desk = Desk::new();
    let mut settings = desk.settings("localhost", None);
    for (file, message) in
        [("node.pem", "is not a CA certificate"), ("node.key", "it holds a key and no certificate")]
    {
        settings.client_authorities = Some(desk.path(file));
        let reported = load(&settings).unwrap_err().to_string();
        assert!(reported.contains(message), "{reported}");
    }
}

#[test]
fn hosts_are_names_or_addresses_without_ports() {
    let written = |text: &str| Host::parse(text).map(|host| host.to_string());
    for (text, host) in [
        ("Broker-1.Example.", "broker-1.example"),
        ("[::1]", "::1"),
        (" 10.0.0.1", "10.0.0.1"),
        ("*.a.b", "*.a.b"),
    ] {
        assert_eq!(written(text).as_deref(), Ok(host));
    }
    for text in ["broker:9092", "https://broker", "", "a..b", "-a", "b\u{fc}cher.example", "a.*.b"] {
        assert!(written(text).is_err(), "{text}");
    }
}
