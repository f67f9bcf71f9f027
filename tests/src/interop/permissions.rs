//! Collects Kafka's responses to clients with and without each ACL. A unit test compares Ringmain with the same responses.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ringmain_tests::interop::error::InteropError;
use ringmain_tests::interop::install::Package;
use ringmain_wire::kafka::Request;
use ringmain_wire::kafka::sasl_authenticate::SaslAuthenticateRequest;
use ringmain_wire::kafka::sasl_handshake::SaslHandshakeRequest;

use super::Findings;
use super::kafka::Kafka;
use super::program::Programs;
use super::raw::exchange_on;

#[path = "../../../src/protocols/kafka/needs/acl_matrix.rs"]
mod requests;

/// An unauthenticated connection and a superuser connection.
struct Clients {
    anybody: TcpStream,
    admin: TcpStream,
}

impl requests::Broker for Clients {
    /// Kafka's controller acknowledges a change before its broker has applied it.
    const ACL_POLLS: usize = 100_000;

    fn send_request(&mut self, is_admin: bool, request: &[u8]) -> Vec<u8> {
        let connection = if is_admin { &mut self.admin } else { &mut self.anybody };
        exchange_on(connection, request).expect("Kafka answers")
    }
}

/// Sends all of the requests to a dedicated Kafka broker.
pub fn run(programs: &Programs) -> Findings {
    let mut findings = Findings::default();
    let requested = programs.install_more("permissions", &Package::KAFKA).and_then(|is_there| {
        if is_there { send_request(programs) } else { Ok("permissions: not tried".to_owned()) }
    });
    findings.note(requested);
    findings
}

fn send_request(programs: &Programs) -> Result<String, InteropError> {
    let kafka = Kafka::start(&programs.packages, settings)?;
    let [anybody, _, admin] = kafka.addresses();
    let clients =
        connect(anybody).and_then(|anybody| Ok(Clients { anybody, admin: log_in(connect(admin)?)? }));
    let mut clients = clients.map_err(InteropError::io("connecting to Kafka"))?;
    match requests::difference(&requests::responses(&mut clients)) {
        None => Ok("permissions: Kafka answers as it did when it was asked for the unit test".to_owned()),
        Some(difference) => {
            Err(InteropError::Wrong(format!("permissions: Kafka answers otherwise\n{difference}")))
        }
    }
}

fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let connection = TcpStream::connect(address)?;
    connection.set_read_timeout(Some(Duration::from_secs(30)))?;
    Ok(connection)
}

fn log_in(mut connection: TcpStream) -> io::Result<TcpStream> {
    let choice = SaslHandshakeRequest { mechanism: "PLAIN" };
    exchange_on(&mut connection, &choice.encode(1, "admin", 1).into_bytes())?;
    let login = SaslAuthenticateRequest { auth_bytes: b"\0admin\0secret" };
    exchange_on(&mut connection, &login.encode(2, "admin", 2).into_bytes())?;
    Ok(connection)
}

/// Returns Kafka's settings. ACLs apply to clients of the first address. The node itself authenticates.
fn settings([anybody, controller, admin]: [SocketAddr; 3]) -> String {
    let login = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                 username=\"admin\" password=\"secret\" user_admin=\"secret\";";
    format!(
        "listeners=PLAINTEXT://{anybody},CONTROLLER://{controller},ADMIN://{admin}\n\
         advertised.listeners=PLAINTEXT://{anybody},ADMIN://{admin}\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,ADMIN:SASL_PLAINTEXT\n\
         inter.broker.listener.name=ADMIN\n\
         sasl.enabled.mechanisms=PLAIN\n\
         sasl.mechanism.inter.broker.protocol=PLAIN\n\
         sasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.admin.plain.sasl.jaas.config={login}\n\
         listener.name.controller.plain.sasl.jaas.config={login}\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:admin\n\
         offsets.topic.num.partitions=1"
    )
}
