//! Detects clients that connect to another protocol's port by their first bytes, and logs them.

use core::time::Duration;
use std::collections::BTreeMap;

use ringmain_wire::native::frame::FIRST_BYTES;

/// The number of bytes needed to identify a protocol.
pub const PROTOCOL_PREFIX_BYTES: usize = 8;
/// Minimum interval between identical log lines.
const REPEAT_EVERY: Duration = Duration::from_secs(60);
/// The first bytes of HTTP requests. The last entry is the HTTP/2 preface.
const METHODS: [[u8; 4]; 10] =
    [*b"GET ", *b"HEAD", *b"POST", *b"PUT ", *b"DELE", *b"OPTI", *b"PATC", *b"CONN", *b"TRAC", *b"PRI "];

/// A client's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientProtocol {
    /// The native protocol.
    Native,
    /// The Kafka protocol.
    Kafka,
    /// Plaintext HTTP.
    Http,
    /// A TLS handshake.
    Tls,
}

impl ClientProtocol {
    /// Identifies the protocol from a connection's first bytes, if it is a known one.
    pub fn of(first: &[u8]) -> Option<Self> {
        match first {
            // A request length below 16 MiB, followed by a small API key and version.
            [0, _, _, _, 0, _, 0, _, ..] => Some(Self::Kafka),
            // A TLS handshake record.
            [0x16, 0x03, ..] => Some(Self::Tls),
            _ if first.starts_with(&FIRST_BYTES) => Some(Self::Native),
            _ => first.first_chunk::<4>().filter(|head| METHODS.contains(head)).map(|_| Self::Http),
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Native => "native",
            Self::Kafka => "Kafka",
            Self::Http => "HTTP",
            Self::Tls => "TLS",
        }
    }
}

/// A node's client ports; 0 for those it does not serve.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientPorts {
    /// The port of the native protocol.
    pub native: u16,
    /// The plaintext Kafka port.
    pub kafka: u16,
    /// The Kafka port with TLS.
    pub kafka_tls: u16,
    /// The HTTP port.
    pub http: u16,
    /// Whether native clients must use TLS.
    pub needs_tls: bool,
}

/// Logs clients that connect to the wrong port, and names the right one.
#[derive(Debug, Default)]
pub struct WrongPorts {
    right: ClientPorts,
    /// When each warning was last logged, by the port's protocol and the client's.
    pub reported: BTreeMap<(ClientProtocol, ClientProtocol), Duration>,
}

impl WrongPorts {
    /// Creates a reporter that directs clients to the ports in `right`.
    pub const fn new(right: ClientPorts) -> Self {
        Self { right, reported: BTreeMap::new() }
    }

    /// Returns whether native clients must use TLS.
    pub const fn needs_tls(&self) -> bool {
        self.right.needs_tls
    }

    /// Logs that a client of protocol `spoken` has connected to a port for `served`. `now` is the time since any fixed moment.
    pub fn report(&mut self, now: Duration, served: ClientProtocol, spoken: ClientProtocol) {
        if let Some(message) = self.handle(now, served, spoken) {
            tracing::warn!("{message}");
        }
    }

    /// Returns the line to log for such a client, if one is due.
    fn handle(&mut self, now: Duration, served: ClientProtocol, spoken: ClientProtocol) -> Option<String> {
        let reported = self.reported.get(&(served, spoken));
        if served == spoken || reported.is_some_and(|&reported| now.saturating_sub(reported) < REPEAT_EVERY) {
            return None;
        }
        self.reported.insert((served, spoken), now);
        let article = if spoken == ClientProtocol::Http { "an" } else { "a" };
        Some(format!(
            "{article} {} client has connected to a port for {} clients, and was turned away: {}",
            spoken.name(),
            served.name(),
            self.remedy(served, spoken)
        ))
    }

    fn remedy(&self, served: ClientProtocol, spoken: ClientProtocol) -> String {
        let (port, flag) = match spoken {
            ClientProtocol::Kafka if served == ClientProtocol::Tls => {
                let plain = self.right.kafka;
                let or = if plain == 0 {
                    String::new()
                } else {
                    format!(", or connect to port {plain} (--kafka)")
                };
                return format!("let it encrypt (security.protocol=SSL){or}");
            }
            ClientProtocol::Native => (self.right.native, "--native"),
            ClientProtocol::Kafka => (self.right.kafka, "--kafka"),
            ClientProtocol::Http => (self.right.http, "--http"),
            ClientProtocol::Tls if self.right.kafka_tls == 0 => {
                return "this broker has no TLS, switch it off in the client".to_owned();
            }
            ClientProtocol::Tls => {
                return format!(
                    "the port for Kafka clients with TLS is {} (--kafka-tls)",
                    self.right.kafka_tls
                );
            }
        };
        match port {
            0 => format!("this node serves none, because {flag} is off"),
            port => format!("the port for {} clients is {port} ({flag})", spoken.name()),
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::native::frame::{self, Api};
    use ringmain_wire::native::messages::HelloRequest;

    use super::*;

    #[test]
    fn protocols_are_known_by_their_first_bytes() {
        let hello = frame::encode(Api::Hello.number(), false, 0, 0, &HelloRequest::default(), 0);
        let known: [(&[u8], Option<ClientProtocol>); 8] = [
            (&hello[..], Some(ClientProtocol::Native)),
            (b"\0\0\0\x11\0\x12\0\x02\0\0\0\0\0\x07kafkajs", Some(ClientProtocol::Kafka)),
            (b"GET / HTTP/1.1\r\n\r\n", Some(ClientProtocol::Http)),
            (b"DELETE /v1/topics/a HTTP/1.1\r\n", Some(ClientProtocol::Http)),
            (b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03", Some(ClientProtocol::Tls)),
            (b"\0\0\0\x11\x12\0\x02\0", None),
            (b"EHLO example.com\r\n", None),
            (b"", None),
        ];
        for (first, speech) in known {
            assert_eq!(ClientProtocol::of(first), speech, "{}", first.escape_ascii());
        }
    }

    #[test]
    fn who_comes_to_the_wrong_port_is_reported_the_right_one_once_a_minute() {
        let mut ports = WrongPorts::new(ClientPorts { native: 7092, kafka: 9093, ..ClientPorts::default() });
        let start = Duration::from_secs(5);
        let kafka = ports.handle(start, ClientProtocol::Native, ClientProtocol::Kafka).unwrap();
        assert!(kafka.starts_with("a Kafka client has connected to a port for native clients, "), "{kafka}");
        assert!(kafka.ends_with(": the port for Kafka clients is 9093 (--kafka)"), "{kafka}");
        assert_eq!(
            ports.handle(start + REPEAT_EVERY / 2, ClientProtocol::Native, ClientProtocol::Kafka),
            None
        );
        let http =
            ports.handle(start + REPEAT_EVERY / 2, ClientProtocol::Native, ClientProtocol::Http).unwrap();
        assert!(http.ends_with(": this node serves none, because --http is off"), "{http}");
        let native = ports.handle(start, ClientProtocol::Kafka, ClientProtocol::Native).unwrap();
        assert!(native.ends_with(" is 7092 (--native)"), "{native}");
        assert!(ports.handle(start + REPEAT_EVERY, ClientProtocol::Native, ClientProtocol::Kafka).is_some());
        let tls = ports.handle(start, ClientProtocol::Kafka, ClientProtocol::Tls).unwrap();
        assert!(tls.ends_with(": this broker has no TLS, switch it off in the client"), "{tls}");
        assert_eq!(ports.handle(start, ClientProtocol::Kafka, ClientProtocol::Kafka), None);
    }

    #[test]
    fn kafka_clients_are_reported_of_the_port_that_fits_their_encryption() {
        let right = ClientPorts { kafka: 9092, kafka_tls: 9093, ..ClientPorts::default() };
        let mut ports = WrongPorts::new(right);
        let encrypts = ports.handle(Duration::ZERO, ClientProtocol::Kafka, ClientProtocol::Tls).unwrap();
        assert!(
            encrypts.ends_with(": the port for Kafka clients with TLS is 9093 (--kafka-tls)"),
            "{encrypts}"
        );
        let plain = ports.handle(Duration::ZERO, ClientProtocol::Tls, ClientProtocol::Kafka).unwrap();
        assert!(
            plain.ends_with(": let it encrypt (security.protocol=SSL), or connect to port 9092 (--kafka)"),
            "{plain}"
        );
    }
}
