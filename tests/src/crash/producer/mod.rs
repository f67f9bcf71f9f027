//! The producer, a separate process that keeps one producer id for its whole life, and the run's handle to it.

mod connection;
mod handle;

pub(super) use handle::Producer;

use std::io::{self, BufRead, Write};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use ringmain_wire::ids::{LeaderEpoch, ProducerId, TopicId};
use ringmain_wire::native::frame::Api;
use ringmain_wire::native::messages::{
    InitProducerRequest, InitProducerResponse, MetadataRequest, MetadataResponse,
};

use super::report::Event;
use super::session::{Session, SessionError};
use super::workload::{CONNECTIONS, TOPIC};
use crate::broker::end_with;
use connection::Connection;

/// The hidden mode of `crash` that runs [`run`].
pub const MODE: &str = "producer";
/// The pause between connection attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(4);

/// How a producer is started.
#[derive(Clone, Copy, Debug)]
pub struct ProducerOptions {
    /// The address of the broker, or of the proxy in front of it.
    pub broker: SocketAddr,
    /// Determines how many records the batches have.
    pub seed: u64,
    /// The parent process. The producer exits when it does.
    pub ends_with: u32,
}

/// Runs the producer in this process, until `stop` arrives on standard input and everything sent is acknowledged.
pub fn run(options: &ProducerOptions) -> ExitCode {
    let reported = match end_with(options.ends_with) {
        Ok(()) => produce(options),
        Err(error) => Err(SessionError::Lost(error)),
    };
    match reported {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            say(&Event::Failed(error.to_string()));
            ExitCode::FAILURE
        }
    }
}

fn produce(options: &ProducerOptions) -> Result<(), SessionError> {
    let orders = Arc::new(Orders { order: Mutex::new(Order::Produce), changed: Condvar::new() });
    let (producer, topic) = begin(options, &orders)?;
    say(&Event::Named(producer));
    let obeying = orders.clone();
    thread::spawn(move || obey(&obeying));
    let connections: Vec<_> = (0..CONNECTIONS)
        .map(|number| {
            let connection = Connection::new(number, *options, producer, topic, orders.clone());
            thread::spawn(move || connection.run())
        })
        .collect();
    // The first failing thread reports its own error. The other threads would run forever.
    connections
        .into_iter()
        .try_for_each(|connection| connection.join().expect("a connection's thread ends well"))
}

/// Returns the producer id and the topic, retrying until both are obtained.
fn begin(options: &ProducerOptions, orders: &Orders) -> Result<(ProducerId, TopicId), SessionError> {
    let attempt = || -> Result<_, SessionError> {
        let (mut session, _) = Session::connect(options.broker)?;
        let (topic, _) = find_topic(&mut session)?;
        let request = InitProducerRequest { transactional_id: None };
        let (given, _): (InitProducerResponse, _) = session.request(Api::InitProducer, &request)?;
        Ok((given.producer, topic))
    };
    loop {
        match attempt() {
            Err(error) if error.is_passing() => orders.pause(RETRY_PAUSE),
            settled => return settled,
        }
    }
}

/// Returns the topic id and the leader epoch of the broker's current run, which applies to all partitions.
fn find_topic(session: &mut Session) -> Result<(TopicId, LeaderEpoch), SessionError> {
    let request = MetadataRequest { topics: Some(vec![TOPIC.to_owned()]) };
    let (metadata, _): (MetadataResponse, _) = session.request(Api::Metadata, &request)?;
    let topic = metadata.topics.into_iter().next().ok_or(SessionError::UnexpectedResponse)?;
    if topic.error != 0 {
        return Err(SessionError::refused(topic.error, None));
    }
    let start = topic.partitions.first().ok_or(SessionError::UnexpectedResponse)?.leader_epoch;
    Ok((topic.id, start))
}

/// Reads commands line by line, echoing marks and passing on orders.
fn obey(orders: &Orders) {
    for line in io::stdin().lock().lines().map_while(Result::ok) {
        match (line.as_str(), line.strip_prefix("mark ").map(str::parse)) {
            (_, Some(Ok(mark))) => say(&Event::Marked(mark)),
            ("produce", _) => orders.give(Order::Produce),
            ("hold", _) => orders.give(Order::Hold),
            ("stop", _) => orders.give(Order::Stop),
            _ => say(&Event::Failed(format!("unknown command {line:?}"))),
        }
    }
}

/// Reports an event as one complete line, in a single write.
fn say(event: &Event) {
    let line = format!("{event}\n");
    let mut out = io::stdout().lock();
    // If the run no longer reads, it has ended, and this process is killed with it.
    let _ = out.write_all(line.as_bytes()).and_then(|()| out.flush());
}

/// The run's current order to the producer, shared by the producer's threads.
#[derive(Debug)]
struct Orders {
    order: Mutex<Order>,
    changed: Condvar,
}

/// What the connections do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    /// Produce as fast as they can.
    Produce,
    /// Create no further batch until another order arrives.
    Hold,
    /// Create no further batch, and exit once all existing ones are acknowledged.
    Stop,
}

impl Orders {
    fn give(&self, order: Order) {
        *self.order.lock().expect("nobody panics with it") = order;
        self.changed.notify_all();
    }

    fn current(&self) -> Order {
        *self.order.lock().expect("nobody panics with it")
    }

    /// Waits until the order is no longer to hold.
    fn wait_while_held(&self) {
        let order = self.order.lock().expect("nobody panics with it");
        drop(self.changed.wait_while(order, |order| *order == Order::Hold));
    }

    /// Waits for `time`, or until the order changes.
    fn pause(&self, time: Duration) {
        let order = self.order.lock().expect("nobody panics with it");
        let before = *order;
        drop(self.changed.wait_timeout_while(order, time, |order| *order == before));
    }
}
