//! Measures the cost of idle Kafka connections: broker memory per connection, and CPU time.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use ringmain_wire::kafka::Request;
use ringmain_wire::kafka::api_versions::ApiVersionsRequest;
use ringmain_wire::kafka::metadata::MetadataRequest;

use super::error::SiegeError;
use super::goals::{Figures, Goal, Reporting};
use super::process::Process;
use super::run::{Workspace, pause, raise_open_files};

/// Number of connections opened before measuring, because the first ones cause allocations that all share.
const FIRST: usize = 16;
/// The broker should need less than 32 MiB for 2,000 connections.
const MEBIBYTES_EACH: f64 = 32.0 / 2_000.0;
/// How long the connections stay idle.
const IDLE: Duration = Duration::from_secs(5);
const COMMAND_RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const CLIENT_ID: &str = "siege";
/// The API versions used for requests.
const API_VERSIONS: i16 = 3;
const METADATA: i16 = 12;

/// Options for a run.
#[derive(Clone, Debug)]
pub struct IdleOptions {
    /// Number of connections.
    pub connections: usize,
    /// How the figures are printed and checked.
    pub reporting: Reporting,
    /// Directory for the data. If set, the data is kept after the run.
    pub directory: Option<PathBuf>,
}

/// Runs the test.
///
/// # Errors
/// Returns [`SiegeError::Broken`] or another error if a connection was closed, a goal was missed, or the run could not continue.
pub fn run(options: &IdleOptions) -> Result<(), SiegeError> {
    let connections = options.connections;
    raise_open_files()?;
    let mut workspace = Workspace::make(options.directory.as_deref(), "idle")?;
    workspace.options.kafka = Some(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    let mut broker = workspace.start()?;
    let process = Process::of(broker.process_id());
    let mut clients = Vec::with_capacity(FIRST + connections);
    let mut connect = |upto: usize| -> Result<(), SiegeError> {
        while clients.len() < FIRST + upto {
            let client = IdleClient::connect(broker.kafka_address());
            clients.push(client.map_err(SiegeError::io("connecting a client that says nothing"))?);
        }
        Ok(())
    };
    connect(0)?;
    let before = process.resident_bytes()?;
    let grown_mebibytes = || -> Result<f64, SiegeError> {
        Ok(process.resident_bytes()?.saturating_sub(before) as f64 / f64::from(1 << 20))
    };
    let mut figures =
        Figures::of(format!("{connections} idle Kafka connections on {} shards", workspace.options.shards));
    connect(connections / 2)?;
    figures.add("memory of half of them", grown_mebibytes()?, "MiB", Goal::Reported);
    connect(connections)?;
    let ran_before = process.cpu_time()?;
    pause(IDLE);
    let ran = process.cpu_time()?.saturating_sub(ran_before);
    let memory = grown_mebibytes()?;
    figures.add("memory of all", memory, "MiB", Goal::BelowWhenQuiet(MEBIBYTES_EACH * connections as f64));
    figures.add("memory of each", memory * 1024.0 / connections as f64, "KiB", Goal::Reported);
    let percent = ran.as_secs_f64() / IDLE.as_secs_f64() * 100.0;
    figures.add("CPU meanwhile, of one core", percent, "%", Goal::Reported);

    for client in &mut clients {
        client.greet().map_err(|error| {
            SiegeError::broken(format!("a client that has said nothing for a while is served: {error}"))
        })?;
    }
    broker.check_alive()?;
    figures.finish(options.reporting)?;
    broker.stop()?;
    workspace.remove()
}

/// A client that has sent only the usual initial requests.
struct IdleClient {
    socket: TcpStream,
    requested: i32,
}

impl IdleClient {
    fn connect(broker: SocketAddr) -> io::Result<Self> {
        let socket = TcpStream::connect_timeout(&broker, COMMAND_RESPONSE_TIMEOUT)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(COMMAND_RESPONSE_TIMEOUT))?;
        let mut client = Self { socket, requested: 0 };
        client.greet()?;
        client.requested += 1;
        let request = MetadataRequest::default().encode(client.requested, CLIENT_ID, METADATA);
        client.exchange(&request.into_bytes())?;
        Ok(client)
    }

    fn greet(&mut self) -> io::Result<()> {
        self.requested += 1;
        let request = ApiVersionsRequest {
            client_software_name: CLIENT_ID,
            client_software_version: env!("CARGO_PKG_VERSION"),
            ..ApiVersionsRequest::default()
        };
        self.exchange(&request.encode(self.requested, CLIENT_ID, API_VERSIONS).into_bytes())
    }

    /// Sends a request and waits for its response, ignoring the contents.
    fn exchange(&mut self, request: &[u8]) -> io::Result<()> {
        self.socket.write_all(request)?;
        let mut size = [0; 4];
        self.socket.read_exact(&mut size)?;
        let mut response = vec![0; usize::try_from(i32::from_be_bytes(size)).map_err(io::Error::other)?];
        self.socket.read_exact(&mut response)?;
        if response.starts_with(&self.requested.to_be_bytes()) {
            Ok(())
        } else {
            Err(io::Error::new(io::ErrorKind::InvalidData, "the answer is to something else"))
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_server::serve::{KafkaSetup, Setup};

    use super::*;

    #[test]
    fn an_idle_client_gets_a_response_to_every_request() {
        // Avoid the system's temporary directory, which may be in memory.
        let directory = tempfile::tempdir_in(concat!(env!("CARGO_MANIFEST_DIR"), "/../../target")).unwrap();
        let setup = Setup::small(directory.path().to_owned(), 1);
        let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let node = Setup { kafka: Some(KafkaSetup::at(any_port)), ..setup }.start().unwrap();
        let mut client = IdleClient::connect(node.kafka().unwrap()).unwrap();
        client.greet().unwrap();
        assert_eq!(client.requested, 3);
        node.stop().unwrap();
    }
}
