//! `null:` acknowledges at once and stores nothing: what the load generator and the loopback cost by themselves.
//!
//! A thread for each producer's connection, within this process. Records are passed on to those who read their partition,
//! and then forgotten.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ringmain_wire::batch::Codec;

use super::{
    Acknowledgement, Broker, Consumer, Durability, Link, Parsed, Partition, ProduceOptions, Producer,
    ProtocolError, Records, Response, StatedBy, Target, TargetError, TargetUrl,
};

/// A message: number of the request, topic, partition, bytes that follow. Then for each record its length and its value.
const HEAD_BYTES: usize = 16;
const LENGTH_BYTES: usize = 4;
const RESPONSE_BYTES: usize = 4;
const RECEIVE_BYTES: usize = 256 * 1024;

/// Who reads a partition. The lock keeps the messages of several producers whole.
type Readers = Arc<Mutex<HashMap<Partition, Vec<Arc<Mutex<TcpStream>>>>>>;

/// Nobody who keeps anything.
pub(super) struct Null {
    broker: Broker,
    listener: TcpListener,
    address: SocketAddr,
    readers: Readers,
}

impl Null {
    pub(super) fn open(url: TargetUrl, options: &ProduceOptions) -> Result<Self, TargetError> {
        url.finish("no parameters")?;
        if options.codec != Codec::None {
            return Err(TargetError::Unsupported {
                message: "null: has no compression; leave it out".to_owned(),
            });
        }
        let listen = || {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            let address = listener.local_addr()?;
            Ok((listener, address))
        };
        let (listener, address) =
            listen().map_err(|error| TargetError::Io { during: "listening on the loopback", error })?;
        let broker = Broker { product: "null".to_owned(), version: env!("CARGO_PKG_VERSION").to_owned() };
        Ok(Self { broker, listener, address, readers: Readers::default() })
    }

    /// Both ends of a connection.
    fn connect(&self) -> Result<(TcpStream, TcpStream), TargetError> {
        let connect = || {
            let client = TcpStream::connect(self.address)?;
            let (server, _) = self.listener.accept()?;
            server.set_nodelay(true)?;
            Ok((client, server))
        };
        connect().map_err(|error| TargetError::Io { during: "connecting over the loopback", error })
    }
}

impl Target for Null {
    fn addresses(&self) -> Vec<SocketAddr> {
        Vec::new()
    }

    fn broker(&self) -> &Broker {
        &self.broker
    }

    fn create_topic(&mut self, _name: &str, partitions: u32) -> Result<Vec<SocketAddr>, TargetError> {
        Ok(vec![self.address; partitions as usize])
    }

    fn delete_topic(&mut self, _name: &str) -> Result<(), TargetError> {
        Ok(())
    }

    fn acknowledgement(&mut self) -> Result<Acknowledgement, TargetError> {
        let message = "acknowledged at once and stored nowhere".to_owned();
        Ok(Acknowledgement { durability: Durability::Discarded, words: message, stated_by: StatedBy::Broker })
    }

    fn connect_producer(&mut self, _address: SocketAddr) -> Result<Link<dyn Producer>, TargetError> {
        let (socket, server) = self.connect()?;
        let readers = Arc::clone(&self.readers);
        // It ends with its connection.
        std::thread::Builder::new()
            .name("null-target".to_owned())
            .spawn(move || serve(server, &readers))
            .map_err(|error| TargetError::Io { during: "starting a thread", error })?;
        Ok(Link { socket: socket.into(), protocol: Box::new(NullProducer) })
    }

    fn connect_consumer(
        &mut self,
        _address: SocketAddr,
        partitions: &[Partition],
    ) -> Result<Link<dyn Consumer>, TargetError> {
        let (socket, server) = self.connect()?;
        let server = Arc::new(Mutex::new(server));
        let mut readers = lock(&self.readers);
        for &partition in partitions {
            readers.entry(partition).or_default().push(Arc::clone(&server));
        }
        Ok(Link { socket: socket.into(), protocol: Box::new(NullConsumer) })
    }
}

/// Answers until the connection is closed.
fn serve(mut socket: TcpStream, readers: &Readers) {
    let mut received = vec![0; RECEIVE_BYTES];
    let mut filled = 0;
    loop {
        match socket.read(&mut received[filled..]) {
            Ok(0) => return,
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => return,
        }
        let mut taken = 0;
        let mut responses = Vec::new();
        while let Some((head, message)) = split_message(&received[taken..filled]) {
            pass_on(readers, head.partition, message);
            responses.extend_from_slice(&head.request.to_le_bytes());
            taken += message.len();
        }
        if socket.write_all(&responses).is_err() {
            return;
        }
        received.copy_within(taken..filled, 0);
        filled -= taken;
        if filled == received.len() {
            received.resize(filled * 2, 0);
        }
    }
}

fn pass_on(readers: &Readers, partition: Partition, message: &[u8]) {
    let of_partition = lock(readers).get(&partition).cloned().unwrap_or_default();
    for reader in of_partition {
        // A reader that has left needs nothing any more.
        let _ = lock(&reader).write_all(message);
    }
}

/// What is guarded is whole whenever somebody else panics.
fn lock<T>(guarded: &Mutex<T>) -> MutexGuard<'_, T> {
    guarded.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Head {
    request: u32,
    partition: Partition,
}

/// A whole message at the front of `bytes`, its head included.
fn split_message(bytes: &[u8]) -> Option<(Head, &[u8])> {
    let head = bytes.first_chunk::<HEAD_BYTES>()?;
    let (text, _) = head.as_chunks::<4>();
    let [request, topic, index, length] = [0, 1, 2, 3].map(|word| u32::from_le_bytes(text[word]));
    let message = bytes.get(..HEAD_BYTES + length as usize)?;
    Some((Head { request, partition: Partition { topic, index } }, message))
}

struct NullProducer;

impl Producer for NullProducer {
    fn encode(&mut self, request: u32, partition: Partition, records: &Records, out: &mut Vec<u8>) {
        let values: usize = records.iter().map(|record| LENGTH_BYTES + record.value.len()).sum();
        let length = u32::try_from(values).expect("requests are bounded");
        for word in [request, partition.topic, partition.index, length] {
            out.extend_from_slice(&word.to_le_bytes());
        }
        for record in records.iter() {
            let length = u32::try_from(record.value.len()).expect("records are bounded");
            out.extend_from_slice(&length.to_le_bytes());
            out.extend_from_slice(record.value);
        }
    }

    fn parse(&mut self, bytes: &[u8], _out: &mut Vec<u8>) -> Result<Parsed, ProtocolError> {
        Ok(match bytes.first_chunk::<RESPONSE_BYTES>() {
            None => Parsed { length: 0, response: None },
            Some(request) => {
                let response = Response { request: u32::from_le_bytes(*request), refused: None };
                Parsed { length: RESPONSE_BYTES, response: Some(response) }
            }
        })
    }
}

struct NullConsumer;

impl Consumer for NullConsumer {
    fn start(&mut self, _out: &mut Vec<u8>) {}

    fn parse(
        &mut self,
        bytes: &[u8],
        _out: &mut Vec<u8>,
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<usize, ProtocolError> {
        let Some((head, message)) = split_message(bytes) else { return Ok(0) };
        let mut rest = &message[HEAD_BYTES..];
        while let Some((length, values)) = rest.split_first_chunk::<LENGTH_BYTES>() {
            let split = values.split_at_checked(u32::from_le_bytes(*length) as usize);
            let (value, remaining) =
                split.ok_or_else(|| ProtocolError::new("a record longer than its message"))?;
            take(head.partition, value);
            rest = remaining;
        }
        Ok(message.len())
    }
}
