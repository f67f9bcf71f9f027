//! Tests a group with both native members and a Kafka client. The Kafka client joins them, is left alone, is joined by others, and leaves.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use ringmain_client::blocking::Client as NativeClient;
use ringmain_client::{
    ClientConfig, ClientError, CreateTopicRequest, GroupConfig, PartitionIndex, ProduceRecord, ProducerConfig,
};
use ringmain_tests::interop::error::InteropError;
use ringmain_tests::process::Node;

use super::clients::Client;
use super::groups::CHANGE_AT_MOST;
use super::members::{Assignor, Members, PARTITIONS};
use super::program::Programs;

/// The state of the native members.
#[derive(Default)]
struct Natives {
    /// The assigned partitions, by member number.
    held: BTreeMap<usize, Vec<u64>>,
    read: usize,
    sent: usize,
}

/// Runs the scenario while records keep arriving. Each record must be read once.
pub(super) fn run(
    programs: &Programs,
    broker: &Node,
    client: &'static Client,
    assignor: Assignor,
) -> Result<String, InteropError> {
    let name = format!("natives-and-{}-{}", client.name, assignor.name());
    let wrong = |error: ClientError| InteropError::Wrong(format!("group {name}: {error}"));
    let native = NativeClient::connect(&broker.address("native").to_string(), ClientConfig::default())
        .map_err(wrong)?;
    native.create_topic(CreateTopicRequest::new(&name, PARTITIONS as u32)).map_err(wrong)?;
    let mut others = Members::new(programs, broker.address("kafka"), name.clone(), assignor);
    let (natives, stops) = (Mutex::default(), [const { AtomicBool::new(false) }; 4]);
    let producer = native.producer(ProducerConfig::default());
    let settle = |others: &mut Members<'_>, what: &str, members: usize| {
        others.until(what, CHANGE_AT_MOST, |others| {
            let mut natives = lock(&natives);
            let partition = PartitionIndex((natives.sent % PARTITIONS) as u32);
            let value = format!("{:06}", natives.sent);
            natives.sent +=
                usize::from(producer.post(&name, &ProduceRecord::new(&value).partition(partition)).is_ok());
            let held = natives.held.values().chain(others.members.iter().map(|member| &member.held));
            let held: Vec<&[u64]> = held.map(Vec::as_slice).collect();
            // Without Kafka members, nothing else in this loop blocks.
            thread::park_timeout(Duration::from_millis(5));
            held.len() == members && super::members::is_even(held)
        })
    };
    thread::scope(|scope| {
        let (native, name, natives, stops) = (&native, &name, &natives, &stops);
        let mut threads = Vec::new();
        let mut start = |number: usize| {
            threads.push(scope.spawn(move || be_member(native, name, number, natives, &stops[number])));
        };
        let tried = (|| {
            (0..2).for_each(&mut start);
            settle(&mut others, "shared by native members", 2)?;
            others.join(0, client, None)?;
            settle(&mut others, "shared with a Kafka client", 3)?;
            stops[..2].iter().for_each(|stop| stop.store(true, Ordering::Release));
            settle(&mut others, "left to it", 1)?;
            (2..4).for_each(&mut start);
            settle(&mut others, "shared with others", 3)?;
            others.leave(0)?;
            settle(&mut others, "left to native members", 2)?;
            producer.flush().map_err(wrong)?;
            others.until("read", CHANGE_AT_MOST, |others| {
                thread::park_timeout(Duration::from_millis(5));
                let natives = lock(natives);
                natives.read + others.read.values().sum::<usize>() >= natives.sent
            })
        })();
        stops.iter().for_each(|stop| stop.store(true, Ordering::Release));
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().expect("members do not panic"))
            .map_err(wrong)?;
        tried
    })?;
    let Natives { read, sent, .. } = *lock(&natives);
    let read = read + others.read.values().sum::<usize>();
    if read != sent {
        return Err(InteropError::Wrong(format!("group {name}: {sent} records are sent, and {read} read")));
    }
    Ok(format!(
        "group {name}: native members come and go, and so does the other; {sent} records are read once"
    ))
}

fn be_member(
    client: &NativeClient,
    name: &str,
    number: usize,
    natives: &Mutex<Natives>,
    stop: &AtomicBool,
) -> Result<(), ClientError> {
    let mut member = client.subscribe(name, &[name], GroupConfig::default())?;
    while !stop.load(Ordering::Acquire) {
        let chunk = member.next_chunk(100, Duration::from_millis(20))?;
        let held = member.assignment().iter().map(|(_, partition)| partition.get().into()).collect();
        let mut natives = lock(natives);
        natives.held.insert(number, held);
        natives.read += chunk.len();
        chunk.done();
    }
    lock(natives).held.remove(&number);
    member.leave()
}

fn lock(natives: &Mutex<Natives>) -> MutexGuard<'_, Natives> {
    natives.lock().unwrap_or_else(PoisonError::into_inner)
}
