//! The bare durable echo: one thread receives requests, groups them, writes them synced, and responds. No broker on this host can be
//! faster.
//!
//! Group commit works as in the broker: with fewer than K groups in flight, a group is written immediately; with K in flight, requests
//! accumulate in the next one. Responses are sent in order, once the request's group is durable.
//!
//! A replicated echo also forwards every request unchanged to its followers, and responds once a majority has it on disk. The followers are
//! bare echoes whose only client is the leader.
//!
//! With a leader per node, each echo also follows the others. Their requests share its writes, and one connection between two nodes carries
//! requests and acknowledgements in both directions.
//!
//! A reader is sent every request when it is acknowledged. It sends no requests of its own.

use std::collections::VecDeque;
use std::io;
use std::mem;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::thread::JoinHandle;
use std::time::Duration;

use super::aligned::{AlignedBuffer, BLOCK_BYTES};
use super::driver::{Carrier, Completion, Driver, ReceivedBytes};
use super::error::LimitError;
use super::probe_file::ProbeFile;
use crate::affinity::pinned;

/// Length of a response, which repeats the first bytes of the request.
pub(super) const RESPONSE_BYTES: usize = 64;
/// Maximum size of a group, and thus of one write, unless a single request is larger. Matches the broker's default.
const GROUP_BYTES_MAX: usize = 1024 * 1024;
/// Maximum groups that are being written or are durable locally and waiting for followers. The broker's log also keeps writing while
/// followers catch up.
const GROUPS_PENDING_MAX: usize = 32;
/// Buffer size of one receive.
const RECEIVE_BYTES: usize = 16 * 1024;
/// Socket operations use the connection index as their token; group writes use the group's sequence number.
const CONNECTIONS_MAX: usize = 1 << 14;
/// Between two leaders, this byte precedes each request.
pub(super) const REQUEST: u8 = 1;
/// Between two leaders, this byte says that one more request is on disk.
pub(super) const ACK: u8 = 2;

/// How an echo is run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EchoSettings {
    pub(super) driver: Driver,
    pub(super) connections: usize,
    /// Whether the first of the connections is a reader.
    pub(super) has_reader: bool,
    /// Whether the followers are leaders too. The first one to exit ends the others.
    pub(super) leader_per_node: bool,
    pub(super) payload_bytes: usize,
    pub(super) groups_in_flight: usize,
    pub(super) spin: Option<Duration>,
    /// The processor that the server's thread is pinned to.
    pub(super) cpu: Option<usize>,
}

impl EchoSettings {
    /// Returns the maximum group size such that the groups in flight, plus one, fit in a file of `file_bytes`.
    pub(super) fn group_bytes_max(&self, file_bytes: u64) -> usize {
        let room = usize::try_from(file_bytes).unwrap_or(usize::MAX) / (self.groups_in_flight + 1);
        self.request_bytes().max(GROUP_BYTES_MAX.min(room / BLOCK_BYTES * BLOCK_BYTES))
    }

    /// Returns the minimum file size at which groups in flight do not overwrite one another.
    pub(super) fn file_bytes_min(&self) -> u64 {
        (self.request_bytes() * (self.groups_in_flight + 1)) as u64
    }

    /// Returns the bytes written for a group of one request.
    fn request_bytes(&self) -> usize {
        self.payload_bytes.next_multiple_of(BLOCK_BYTES)
    }
}

/// Counters of the work that an echo did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct EchoStats {
    pub(super) requests: u64,
    pub(super) groups: u64,
    pub(super) bytes_written: u64,
}

/// A running echo server. It exits when all clients have closed their connections.
pub(super) struct EchoServer {
    thread: JoinHandle<Result<EchoStats, LimitError>>,
}

impl EchoServer {
    /// Starts the server thread. Returns the server and the client sockets.
    pub(super) fn start(
        settings: EchoSettings,
        file: ProbeFile,
    ) -> Result<(Self, Vec<TcpStream>), LimitError> {
        Self::start_leading(settings, file, Vec::new())
    }

    /// Starts the server as a leader with connections to `followers`, which must accept requests of the same length.
    pub(super) fn start_leading(
        settings: EchoSettings,
        file: ProbeFile,
        followers: Vec<TcpStream>,
    ) -> Result<(Self, Vec<TcpStream>), LimitError> {
        assert!(settings.payload_bytes >= RESPONSE_BYTES, "an answer repeats the start of its request");
        assert!((1..=CONNECTIONS_MAX).contains(&settings.connections));
        assert!(file.length() >= settings.file_bytes_min(), "groups in flight would overwrite one another");
        let (clients, servers) =
            connect_pairs(settings.connections).map_err(LimitError::io("connecting to the durable echo"))?;
        let thread = std::thread::Builder::new()
            .name("durable-echo".to_owned())
            .spawn(move || serve(settings, file, servers, followers))
            .map_err(LimitError::io("starting the durable echo"))?;
        Ok((Self { thread }, clients))
    }

    /// Waits for the server thread to exit.
    pub(super) fn join(self) -> Result<EchoStats, LimitError> {
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

pub(super) fn connect_pairs(count: usize) -> io::Result<(Vec<TcpStream>, Vec<TcpStream>)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    let mut clients = Vec::with_capacity(count);
    let mut servers = Vec::with_capacity(count);
    for _ in 0..count {
        let client = TcpStream::connect(address)?;
        let (server, _) = listener.accept()?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        clients.push(client);
        servers.push(server);
    }
    Ok((clients, servers))
}

fn serve(
    settings: EchoSettings,
    file: ProbeFile,
    clients: Vec<TcpStream>,
    followers: Vec<TcpStream>,
) -> Result<EchoStats, LimitError> {
    let serve = || {
        let mut echo = Echo::new(settings, file, clients, followers)?;
        echo.serve()?;
        Ok(echo.served)
    };
    pinned(settings.cpu, serve).map_err(LimitError::io("pinning the durable echo"))?
}

struct Echo {
    carrier: Box<dyn Carrier>,
    file: ProbeFile,
    payload_bytes: usize,
    group_bytes_max: usize,
    groups_in_flight_max: usize,
    /// Client connections, then follower connections.
    connections: Vec<EchoConnection>,
    clients: usize,
    has_reader: bool,
    leader_per_node: bool,
    /// Whether acknowledgements for other leaders wait for the end of the iteration, to share a send with requests.
    has_acks: bool,
    /// The connection most recently checked for pending requests after a group was submitted.
    last_served: usize,
    gathering: Group,
    /// Groups being written or awaiting responses, oldest first. A group's token is its index plus the oldest group's number.
    in_flight: VecDeque<Group>,
    oldest_in_flight: u32,
    spare: Vec<AlignedBuffer>,
    position: u64,
    served: EchoStats,
}

struct EchoConnection {
    socket: TcpStream,
    /// Received bytes that do not yet form a whole request, or that did not fit in a group.
    pending: Vec<u8>,
    /// Bytes to send: responses to a client, or requests to a follower or the reader.
    responses: Vec<u8>,
    /// Response bytes received from a follower.
    responded_bytes: usize,
    /// Bytes of another leader's request that have not arrived yet.
    missing_bytes: usize,
    sending: bool,
    receiving: bool,
    closed: bool,
}

struct Group {
    /// `None` once the write has been submitted.
    buffer: Option<AlignedBuffer>,
    filled: usize,
    responses: Vec<(usize, [u8; RESPONSE_BYTES])>,
    /// The connection of each unacknowledged request from another leader.
    followed: Vec<usize>,
    /// A copy of the requests for the reader, because followers may commit them while the kernel has the buffer.
    unread: Vec<u8>,
    durable: bool,
    /// Total number of clients' requests up to and including this group.
    requests: u64,
    /// Whether the responses have been queued.
    responded: bool,
}

impl Echo {
    fn new(
        settings: EchoSettings,
        file: ProbeFile,
        clients: Vec<TcpStream>,
        followers: Vec<TcpStream>,
    ) -> Result<Self, LimitError> {
        let client_count = clients.len();
        let sockets: Vec<TcpStream> = clients.into_iter().chain(followers).collect();
        let operations = sockets.len() * 2 + settings.groups_in_flight;
        let operations = u32::try_from(operations).expect("connections are bounded");
        let mut carrier = settings.driver.begin(operations, settings.spin)?;
        let receives = u16::try_from(sockets.len().next_power_of_two()).expect("connections are bounded");
        carrier.provide_receive_buffers(receives, RECEIVE_BYTES).map_err(LimitError::NoRing)?;
        let group_bytes_max = settings.group_bytes_max(file.length());
        Ok(Self {
            carrier,
            file,
            payload_bytes: settings.payload_bytes,
            group_bytes_max,
            groups_in_flight_max: settings.groups_in_flight,
            connections: sockets.into_iter().map(EchoConnection::new).collect(),
            clients: client_count,
            has_reader: settings.has_reader,
            leader_per_node: settings.leader_per_node,
            has_acks: false,
            last_served: 0,
            gathering: Group::new(AlignedBuffer::zeroed(group_bytes_max)),
            in_flight: VecDeque::new(),
            oldest_in_flight: 0,
            spare: (0..settings.groups_in_flight).map(|_| AlignedBuffer::zeroed(group_bytes_max)).collect(),
            position: 0,
            served: EchoStats::default(),
        })
    }

    fn serve(&mut self) -> Result<(), LimitError> {
        let mut completions = Vec::new();
        for connection in 0..self.connections.len() {
            self.receive(connection)?;
        }
        while self.has_work() {
            self.carrier.turn(&mut completions).map_err(LimitError::io("waiting for the echo"))?;
            for completion in completions.drain(..) {
                self.handle(completion)?;
            }
            self.write_groups()?;
            if self.has_acks {
                self.send_to_followers()?;
            }
        }
        Ok(())
    }

    fn has_work(&self) -> bool {
        let (clients, followers) = self.connections.split_at(self.clients);
        if self.leader_per_node && followers.iter().any(|follower| follower.closed) {
            return false;
        }
        !self.in_flight.is_empty() || clients.iter().any(|client| client.receiving || client.sending)
    }

    fn handle(&mut self, completion: Completion) -> Result<(), LimitError> {
        match completion {
            Completion::Received { token, bytes } => self.handle_received(token as usize, bytes),
            Completion::Sent { token, bytes, transferred } => {
                self.handle_sent(token as usize, bytes, transferred)
            }
            Completion::Block { token, buffer, transferred } => {
                self.handle_written(token, buffer, transferred)
            }
        }
    }

    fn handle_received(
        &mut self,
        index: usize,
        bytes: io::Result<Option<ReceivedBytes>>,
    ) -> Result<(), LimitError> {
        let connection = &mut self.connections[index];
        connection.receiving = false;
        let may_close = index < self.clients || self.leader_per_node;
        match bytes {
            Ok(Some(bytes)) => {
                let arrived = self.carrier.received(&bytes);
                let is_follower = index >= self.clients;
                if is_follower && self.leader_per_node {
                    connection.demultiplex(arrived, self.payload_bytes);
                } else if is_follower {
                    connection.responded_bytes += arrived.len();
                } else {
                    connection.pending.extend_from_slice(arrived);
                }
                self.carrier.give_back(bytes);
                if is_follower {
                    self.respond()?;
                    // Even while its requests wait, because acknowledgements are behind them.
                    self.receive(index)?;
                }
                self.gather(index)
            }
            // Losing a follower invalidates the measurement.
            Ok(None) if !may_close => {
                Err(LimitError::io("following the durable echo")(io::ErrorKind::UnexpectedEof.into()))
            }
            Ok(None) => {
                connection.closed = true;
                Ok(())
            }
            Err(error) if may_close && error.kind() == io::ErrorKind::ConnectionReset => {
                connection.closed = true;
                Ok(())
            }
            Err(error) => Err(LimitError::io("receiving requests")(error)),
        }
    }

    fn handle_sent(
        &mut self,
        index: usize,
        mut bytes: Vec<u8>,
        transferred: io::Result<usize>,
    ) -> Result<(), LimitError> {
        let connection = &mut self.connections[index];
        connection.sending = false;
        match transferred {
            Ok(sent) => {
                bytes.drain(..sent);
                bytes.append(&mut connection.responses);
                connection.responses = bytes;
                self.send(index)
            }
            // The client has disconnected and needs no responses.
            Err(error)
                if matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) =>
            {
                connection.closed = true;
                Ok(())
            }
            Err(error) => Err(LimitError::io("sending answers")(error)),
        }
    }

    fn handle_written(
        &mut self,
        token: u32,
        buffer: AlignedBuffer,
        transferred: io::Result<usize>,
    ) -> Result<(), LimitError> {
        let group = &mut self.in_flight[token.wrapping_sub(self.oldest_in_flight) as usize];
        let written = transferred.map_err(self.file.error("writing a group"))?;
        if written != group.length() {
            return Err(self.file.error("writing a group")(io::ErrorKind::WriteZero.into()));
        }
        self.spare.push(buffer);
        group.durable = true;
        let durable = self.in_flight.iter_mut().take_while(|group| group.durable);
        for leader in durable.flat_map(|group| group.followed.drain(..)) {
            self.connections[leader].responses.push(ACK);
            self.has_acks = true;
        }
        self.respond()
    }

    /// Responds to committed requests and drops finished groups.
    fn respond(&mut self) -> Result<(), LimitError> {
        self.respond_to_committed()?;
        while self.in_flight.pop_front_if(|group| group.durable && group.responded).is_some() {
            self.oldest_in_flight = self.oldest_in_flight.wrapping_add(1);
        }
        Ok(())
    }

    /// Returns whether a majority of the leader and its followers has the group on disk.
    fn is_committed(&self, group: &Group) -> bool {
        let followers = &self.connections[self.clients..];
        let has_it =
            |follower: &&EchoConnection| (follower.responded_bytes / RESPONSE_BYTES) as u64 >= group.requests;
        let replicas = usize::from(group.durable) + followers.iter().filter(has_it).count();
        replicas * 2 > 1 + followers.len()
    }

    /// Responds to the requests of committed groups, in order.
    fn respond_to_committed(&mut self) -> Result<(), LimitError> {
        for position in 0..self.in_flight.len() {
            if self.in_flight[position].responded {
                continue;
            }
            if !self.is_committed(&self.in_flight[position]) {
                break;
            }
            let group = &mut self.in_flight[position];
            group.responded = true;
            let responses = mem::take(&mut group.responses);
            if self.has_reader {
                self.connections[0].responses.append(&mut group.unread);
                self.send(0)?;
            }
            for (index, response) in responses {
                self.connections[index].responses.extend_from_slice(&response);
                self.send(index)?;
            }
        }
        Ok(())
    }

    /// Moves a connection's complete requests into the open group, and receives more if they all fit.
    fn gather(&mut self, index: usize) -> Result<(), LimitError> {
        let mut pending = mem::take(&mut self.connections[index].pending);
        let mut taken = 0;
        while pending.len() - taken >= self.payload_bytes
            && self.gathering.filled + self.payload_bytes <= self.group_bytes_max
        {
            self.add(index, &pending[taken..taken + self.payload_bytes]);
            taken += self.payload_bytes;
        }
        pending.drain(..taken);
        let needs_more = index < self.clients && pending.len() < self.payload_bytes;
        self.connections[index].pending = pending;
        if needs_more { self.receive(index) } else { Ok(()) }
    }

    /// Adds a request of a client or of another leader to the open group.
    fn add(&mut self, index: usize, request: &[u8]) {
        let group = &mut self.gathering;
        let buffer = group.buffer.as_mut().expect("a group in flight takes no requests");
        buffer[group.filled..group.filled + request.len()].copy_from_slice(request);
        group.filled += request.len();
        if index >= self.clients {
            return group.followed.push(index);
        }
        let response = request.first_chunk::<RESPONSE_BYTES>().expect("a request is longer than its answer");
        group.responses.push((index, *response));
        self.served.requests += 1;
        if self.has_reader {
            group.unread.extend_from_slice(request);
        }
        if self.leader_per_node {
            for follower in &mut self.connections[self.clients..] {
                follower.responses.push(REQUEST);
                follower.responses.extend_from_slice(request);
            }
        }
    }

    /// Returns whether fewer than K groups are being written. As in the broker, a group waiting for an earlier one counts.
    fn may_write(&self) -> bool {
        let written = self.in_flight.iter().take_while(|group| group.durable).count();
        // Leaders that stopped writing until they are acknowledged would wait for each other.
        let has_room = self.leader_per_node || self.in_flight.len() < GROUPS_PENDING_MAX;
        self.in_flight.len() - written < self.groups_in_flight_max && has_room
    }

    /// Submits groups while fewer than K are in flight.
    fn write_groups(&mut self) -> Result<(), LimitError> {
        while self.gathering.filled > 0 && self.may_write() {
            let next = Group::new(self.spare.pop().expect("there is a spare buffer to gather in"));
            let mut group = mem::replace(&mut self.gathering, next);
            let (length, mut buffer) = (group.length(), group.buffer.take().expect("not in flight yet"));
            buffer[group.filled..length].fill(0);
            let position = self.file.position(self.position, length);
            let token = self.oldest_in_flight.wrapping_add(self.in_flight.len() as u32);
            group.requests = self.served.requests;
            if !self.leader_per_node {
                for follower in &mut self.connections[self.clients..] {
                    follower.responses.extend_from_slice(&buffer[..group.filled]);
                }
            }
            self.send_to_followers()?;
            self.carrier
                .write_synced(&self.file, buffer, length, position, token)
                .map_err(LimitError::io("submitting a group"))?;
            self.position = position + length as u64;
            self.in_flight.push_back(group);
            self.served.groups += 1;
            self.served.bytes_written += length as u64;
            for _ in 0..self.connections.len() {
                if self.gathering.filled + self.payload_bytes > self.group_bytes_max {
                    break;
                }
                // Round-robin, or with large requests the last clients would starve.
                self.last_served = (self.last_served + 1) % self.connections.len();
                if self.connections[self.last_served].pending.len() >= self.payload_bytes {
                    self.gather(self.last_served)?;
                }
            }
        }
        Ok(())
    }

    fn receive(&mut self, index: usize) -> Result<(), LimitError> {
        let connection = &mut self.connections[index];
        if connection.closed {
            return Ok(());
        }
        connection.receiving = true;
        let token = u32::try_from(index).expect("connections are bounded");
        let socket = connection.socket.as_fd();
        self.carrier.receive(socket, token).map_err(LimitError::io("submitting a receive"))
    }

    fn send_to_followers(&mut self) -> Result<(), LimitError> {
        self.has_acks = false;
        (self.clients..self.connections.len()).try_for_each(|follower| self.send(follower))
    }

    fn send(&mut self, index: usize) -> Result<(), LimitError> {
        let connection = &mut self.connections[index];
        if connection.sending || connection.closed || connection.responses.is_empty() {
            return Ok(());
        }
        connection.sending = true;
        let token = u32::try_from(index).expect("connections are bounded");
        let responses = mem::take(&mut connection.responses);
        let socket = connection.socket.as_fd();
        self.carrier.send(socket, responses, token).map_err(LimitError::io("submitting a send"))
    }
}

impl EchoConnection {
    fn new(socket: TcpStream) -> Self {
        Self {
            socket,
            pending: Vec::new(),
            responses: Vec::new(),
            responded_bytes: 0,
            missing_bytes: 0,
            sending: false,
            receiving: false,
            closed: false,
        }
    }

    /// Separates another leader's requests from its acknowledgements.
    fn demultiplex(&mut self, mut bytes: &[u8], payload_bytes: usize) {
        loop {
            let (request, rest) = bytes.split_at(self.missing_bytes.min(bytes.len()));
            self.pending.extend_from_slice(request);
            self.missing_bytes -= request.len();
            match rest.first() {
                Some(&ACK) => self.responded_bytes += RESPONSE_BYTES,
                Some(_) => self.missing_bytes = payload_bytes,
                None => return,
            }
            bytes = &rest[1..];
        }
    }
}

impl Group {
    fn new(buffer: AlignedBuffer) -> Self {
        Self {
            buffer: Some(buffer),
            filled: 0,
            responses: Vec::new(),
            followed: Vec::new(),
            unread: Vec::new(),
            durable: false,
            requests: 0,
            responded: false,
        }
    }

    /// Returns the length of the group's write, rounded up to whole blocks.
    fn length(&self) -> usize {
        self.filled.next_multiple_of(BLOCK_BYTES)
    }
}
