//! Unmeasured requests to a Kafka broker, sent one at a time.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ringmain_wire::ids::{ProducerEpoch, ProducerId};

use super::super::dialling::Dialler;
use super::super::login::{Login, MECHANISM};
use super::super::{Control, ProtocolError, Socket, TargetError};
use super::error_code;
use super::message::{
    API_VERSIONS, APIS, Answer, Api, CREATE_TOPICS, DELETE_TOPICS, DESCRIBE_CONFIGS, Fields,
    INIT_PRODUCER_ID, LIST_OFFSETS, METADATA, SASL_AUTHENTICATE, SASL_HANDSHAKE, encode_request,
    put_compact_string, put_length, put_null_array, put_null_string, put_string,
};

/// How long the broker may take to create or delete a topic.
const TIMEOUT_MS: i32 = 10_000;
/// The `DescribeConfigs` resource type of a topic.
const TOPIC_RESOURCE: u8 = 2;
/// The `DescribeConfigs` resource type of a broker.
const BROKER_RESOURCE: u8 = 4;
/// A setting that only Ringmain has.
const RINGMAIN_VERSION: &str = "ringmain.version";
/// Leaves the number of replicas to the broker (KIP-464).
const REPLICAS_DEFAULT: i16 = -1;

/// A connection with no request in flight.
#[derive(Debug)]
pub(super) struct Session {
    control: Control,
    requests: u32,
}

/// The leader of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Leader {
    pub(super) host: String,
    pub(super) port: u16,
    /// Number of replicas, including the leader.
    pub(super) replicas: usize,
}

impl Session {
    pub(super) fn connect(dialler: &Dialler, address: SocketAddr) -> Result<Self, TargetError> {
        let mut session = Self { control: dialler.connect(address)?, requests: 0 };
        if let Some(login) = dialler.login() {
            session.log_in(login)?;
        }
        Ok(session)
    }

    fn log_in(&mut self, login: &Login) -> Result<(), TargetError> {
        let mechanism = |out: &mut Vec<u8>| put_string(out, MECHANISM.name());
        let code = self.request(SASL_HANDSHAKE, mechanism, |mut fields| fields.i16())?;
        refuse(SASL_HANDSHAKE, code, None)?;
        login.carry_out(|message| {
            let body = |out: &mut Vec<u8>| {
                put_length(out, message.len());
                out.extend(&message);
            };
            let (code, problem, response) = self.request(SASL_AUTHENTICATE, body, |mut fields| {
                let (code, problem) = (fields.i16()?, fields.nullable_string()?);
                Ok((code, problem.map(str::to_owned), fields.bytes()?.to_vec()))
            })?;
            refuse(SASL_AUTHENTICATE, code, problem)?;
            Ok(response)
        })
    }

    /// Checks that the broker supports the required API versions. Returns its `metadata.version` level, which rises with every Kafka
    /// release and is the only version information available; other products may lack it.
    pub(super) fn greet(&mut self) -> Result<Option<i16>, TargetError> {
        let greeting = self.request(
            API_VERSIONS,
            |out| {
                out.push(0); // no tagged fields in the header
                put_compact_string(out, "ringmain-bench");
                put_compact_string(out, env!("CARGO_PKG_VERSION"));
                out.push(0);
            },
            Greeting::read,
        )?;
        refuse(API_VERSIONS, greeting.code, None)?;
        for api in APIS {
            let supported = greeting.versions.get(&api.key);
            if !supported.is_some_and(|&(oldest, newest)| (oldest..=newest).contains(&api.version)) {
                let message =
                    format!("the broker has no version {} of it; Kafka 2.4 or newer has", api.version);
                return Err(TargetError::Refused { request: api.name.to_owned(), message });
            }
        }
        Ok(greeting.metadata_version)
    }

    /// Creates a topic. After any error other than a rejection, the topic may still be created.
    pub(super) fn create_topic(
        &mut self,
        name: &str,
        partitions: u32,
        replicas: Option<u16>,
        settings: &[(String, String)],
    ) -> Result<(), TargetError> {
        let replicas = replicas.map_or(REPLICAS_DEFAULT, u16::cast_signed);
        let body = |out: &mut Vec<u8>| {
            put_length(out, 1);
            put_string(out, name);
            out.extend(partitions.to_be_bytes());
            out.extend(replicas.to_be_bytes());
            put_length(out, 0); // the broker places them
            put_length(out, settings.len());
            for (key, value) in settings {
                put_string(out, key);
                put_string(out, value);
            }
            out.extend(TIMEOUT_MS.to_be_bytes());
            out.push(0); // for real
        };
        let (code, message) = self.request(CREATE_TOPICS, body, |mut fields| {
            let _throttle_ms = fields.i32()?;
            fields.one_element()?;
            let _name = fields.string()?;
            Ok((fields.i16()?, fields.nullable_string()?.map(str::to_owned)))
        })?;
        if code == error_code::REQUEST_TIMED_OUT {
            let error = std::io::ErrorKind::TimedOut.into();
            return Err(TargetError::Io { during: "waiting for the broker to create a topic", error });
        }
        refuse(CREATE_TOPICS, code, message)
    }

    /// Deletes a topic, if there is one of that name.
    pub(super) fn delete_topic(&mut self, name: &str) -> Result<(), TargetError> {
        let body = |out: &mut Vec<u8>| {
            put_length(out, 1);
            put_string(out, name);
            out.extend(TIMEOUT_MS.to_be_bytes());
        };
        let code = self.request(DELETE_TOPICS, body, |mut fields| {
            let _throttle_ms = fields.i32()?;
            fields.one_element()?;
            let _name = fields.string()?;
            fields.i16()
        })?;
        if code == error_code::UNKNOWN_TOPIC_OR_PARTITION {
            return Ok(());
        }
        refuse(DELETE_TOPICS, code, None)
    }

    /// Host and port of every broker of the cluster.
    pub(super) fn brokers(&mut self) -> Result<Vec<(String, u16)>, TargetError> {
        let body = |out: &mut Vec<u8>| {
            put_length(out, 0); // no topics
            out.extend([0; 3]); // create nothing, tell no authorizations
        };
        self.request(METADATA, body, |mut fields| {
            let brokers = read_brokers(&mut fields)?;
            Ok(brokers.into_values().map(|(host, port)| (host.to_owned(), port)).collect())
        })
    }

    /// Returns the leaders of all partitions of a topic, or the broker's error code.
    pub(super) fn leaders(&mut self, topic: &str) -> Result<Result<Vec<Leader>, i16>, TargetError> {
        let body = |out: &mut Vec<u8>| {
            put_length(out, 1);
            put_string(out, topic);
            out.extend([0; 3]); // create nothing, tell no authorizations
        };
        self.request(METADATA, body, read_leaders)
    }

    /// Returns the error code of the first of `partitions` that the broker does not serve, if any.
    pub(super) fn unserved(&mut self, topic: &str, partitions: &[u32]) -> Result<Option<i16>, TargetError> {
        const END: i64 = -1;
        let body = |out: &mut Vec<u8>| {
            out.extend((-1_i32).to_be_bytes()); // no replica
            out.push(0); // uncommitted records too
            put_length(out, 1);
            put_string(out, topic);
            put_length(out, partitions.len());
            for partition in partitions {
                out.extend(partition.to_be_bytes());
                out.extend((-1_i32).to_be_bytes()); // any leader epoch
                out.extend(END.to_be_bytes());
            }
        };
        self.request(LIST_OFFSETS, body, |mut fields| {
            let _throttle_ms = fields.i32()?;
            fields.one_element()?;
            let _name = fields.string()?;
            for _ in 0..fields.elements()? {
                let (_index, code) = (fields.i32()?, fields.i16()?);
                let _end = (fields.i64()?, fields.i64()?, fields.i32()?);
                if code != error_code::NONE {
                    return Ok(Some(code));
                }
            }
            Ok(None)
        })
    }

    /// Requests an idempotent producer ID. Returns `None` shortly after startup, while the broker has none to assign.
    pub(super) fn init_producer(&mut self) -> Result<Option<(ProducerId, ProducerEpoch)>, TargetError> {
        let body = |out: &mut Vec<u8>| {
            put_null_string(out); // no transactions
            out.extend(TIMEOUT_MS.to_be_bytes());
        };
        let (code, identity) = self.request(INIT_PRODUCER_ID, body, |mut fields| {
            let _throttle_ms = fields.i32()?;
            let code = fields.i16()?;
            Ok((code, (ProducerId(fields.i64()?), ProducerEpoch(fields.i16()?))))
        })?;
        if code == error_code::COORDINATOR_LOAD_IN_PROGRESS {
            return Ok(None);
        }
        refuse(INIT_PRODUCER_ID, code, None)?;
        Ok(Some(identity))
    }

    /// Returns a topic's effective settings, including those inherited from the broker.
    pub(super) fn topic_settings(&mut self, topic: &str) -> Result<BTreeMap<String, String>, TargetError> {
        let (code, message, settings) = self.settings(TOPIC_RESOURCE, topic)?;
        refuse(DESCRIBE_CONFIGS, code, message)?;
        Ok(settings)
    }

    /// Returns the broker's version if it identifies as Ringmain, otherwise `None`.
    pub(super) fn ringmain_version(&mut self) -> Result<Option<String>, TargetError> {
        let body = |out: &mut Vec<u8>| {
            put_length(out, 0); // no topics
            out.extend([0; 3]); // create nothing, tell no authorizations
        };
        let nodes: Vec<i32> =
            self.request(METADATA, body, |mut fields| Ok(read_brokers(&mut fields)?.into_keys().collect()))?;
        for node in nodes {
            // A broker only describes its own settings.
            let (code, _, mut settings) = self.settings(BROKER_RESOURCE, &node.to_string())?;
            if code == error_code::NONE {
                return Ok(settings.remove(RINGMAIN_VERSION));
            }
        }
        Ok(None)
    }

    fn settings(&mut self, resource: u8, name: &str) -> Result<Settings, TargetError> {
        let body = |out: &mut Vec<u8>| {
            put_length(out, 1);
            out.push(resource);
            put_string(out, name);
            put_null_array(out); // all of them
            out.extend([0; 2]); // without synonyms and documentation
        };
        self.request(DESCRIBE_CONFIGS, body, read_settings)
    }

    /// Returns the underlying socket, for the client loop.
    pub(super) fn into_socket(self) -> Socket {
        self.control.into_socket()
    }

    fn request<T>(
        &mut self,
        api: Api,
        body: impl FnOnce(&mut Vec<u8>),
        read: impl Fn(Fields<'_>) -> Result<T, ProtocolError>,
    ) -> Result<T, TargetError> {
        self.requests += 1;
        let mut request = Vec::new();
        encode_request(api, self.requests, &mut request, body);
        self.control.send(&request)?;
        self.control.receive(|bytes| {
            let Some(response) = Answer::split(bytes)? else { return Ok(None) };
            if response.correlation != self.requests {
                return Err(ProtocolError::new(format!("an answer to another request than {}", api.name)));
            }
            Ok(Some((read(response.fields)?, response.length)))
        })
    }
}

fn refuse(api: Api, code: i16, message: Option<String>) -> Result<(), TargetError> {
    if code == error_code::NONE {
        return Ok(());
    }
    let name = error_code::name(code);
    let message = message.map_or_else(|| name.clone(), |message| format!("{name}: {message}"));
    Err(TargetError::Refused { request: api.name.to_owned(), message })
}

#[derive(Debug, Default)]
struct Greeting {
    code: i16,
    /// Oldest and newest version of each request, by its key.
    versions: BTreeMap<i16, (i16, i16)>,
    metadata_version: Option<i16>,
}

impl Greeting {
    fn read(mut fields: Fields<'_>) -> Result<Self, ProtocolError> {
        const FINALIZED_FEATURES: u32 = 2;
        let mut greeting = Self { code: fields.i16()?, ..Self::default() };
        for _ in 0..fields.compact_elements()? {
            let key = fields.i16()?;
            greeting.versions.insert(key, (fields.i16()?, fields.i16()?));
            fields.tagged(|_, _| Ok(()))?;
        }
        let _throttle_ms = fields.i32()?;
        fields.tagged(|tag, mut fields| {
            if tag != FINALIZED_FEATURES {
                return Ok(());
            }
            for _ in 0..fields.compact_elements()? {
                let (name, newest, _oldest) = (fields.compact_string()?, fields.i16()?, fields.i16()?);
                if name == "metadata.version" {
                    greeting.metadata_version = Some(newest);
                }
                fields.tagged(|_, _| Ok(()))?;
            }
            Ok(())
        })?;
        Ok(greeting)
    }
}

/// Reads the brokers at the start of a metadata response, keyed by node ID.
fn read_brokers<'a>(fields: &mut Fields<'a>) -> Result<BTreeMap<i32, (&'a str, u16)>, ProtocolError> {
    let _throttle_ms = fields.i32()?;
    let mut brokers = BTreeMap::new();
    for _ in 0..fields.elements()? {
        let node = fields.i32()?;
        let (host, port) = (fields.string()?, fields.i32()?);
        let port = u16::try_from(port).map_err(|_| ProtocolError::new(format!("{port} is not a port")))?;
        let _rack = fields.nullable_string()?;
        brokers.insert(node, (host, port));
    }
    Ok(brokers)
}

fn read_leaders(mut fields: Fields<'_>) -> Result<Result<Vec<Leader>, i16>, ProtocolError> {
    let brokers = read_brokers(&mut fields)?;
    let _cluster = fields.nullable_string()?;
    let _controller = fields.i32()?;
    fields.one_element()?;
    let code = fields.i16()?;
    if code != error_code::NONE {
        return Ok(Err(code));
    }
    let _name = fields.string()?;
    let _internal = fields.bool()?;
    let mut leaders = BTreeMap::new();
    for _ in 0..fields.elements()? {
        let code = fields.i16()?;
        let index = fields.i32()?;
        let leader = fields.i32()?;
        let _epoch = fields.i32()?;
        let replicas = fields.elements()?;
        for _ in 0..replicas {
            fields.i32()?;
        }
        for _in_sync_then_offline in 0..2 {
            for _ in 0..fields.elements()? {
                fields.i32()?;
            }
        }
        if code != error_code::NONE {
            return Ok(Err(code));
        }
        let &(host, port) = brokers
            .get(&leader)
            .ok_or_else(|| ProtocolError::new(format!("partition {index} is led by an unknown broker")))?;
        leaders.insert(index, Leader { host: host.to_owned(), port, replicas });
    }
    Ok(Ok(leaders.into_values().collect()))
}

type Settings = (i16, Option<String>, BTreeMap<String, String>);

fn read_settings(mut fields: Fields<'_>) -> Result<Settings, ProtocolError> {
    let _throttle_ms = fields.i32()?;
    fields.one_element()?;
    let code = fields.i16()?;
    let message = fields.nullable_string()?.map(str::to_owned);
    let _resource = (fields.i8()?, fields.string()?);
    let mut settings = BTreeMap::new();
    for _ in 0..fields.elements()? {
        let (key, value) = (fields.string()?, fields.nullable_string()?);
        let _read_only_source_sensitive = (fields.bool()?, fields.i8()?, fields.bool()?);
        for _ in 0..fields.elements()? {
            let _synonym = (fields.string()?, fields.nullable_string()?, fields.i8()?);
        }
        let _kind_and_documentation = (fields.i8()?, fields.nullable_string()?);
        settings.insert(key.to_owned(), value.unwrap_or_default().to_owned());
    }
    Ok((code, message, settings))
}
