//! The loads of `bench/scripts/keys.py`: `keys LOAD BROKERS [NATS]`.

use std::error::Error;
use std::time::{Duration, Instant, UNIX_EPOCH};

use ringmain_client::{
    Client, ClientConfig, ConfigEntry, ConsumerConfig, CreateTopicRequest, Expect, Offset, ProduceRecord,
    ProducerConfig, Start,
};
use ringmain_wire::conditions::DELIVER_AT;
use ringmain_wire::native::schemas::RegistryRequest;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const KEYS: usize = 1_000_000;
const VALUE: &[u8] = &[b'v'; 100];
const KEYED: &str = "key.index=true append.conditions=optional";
const ROUNDS: usize = 7;
const CLIENTS: usize = 16;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [load, brokers, nats @ ..] = &arguments[..] else {
        return Err("usage: keys LOAD BROKERS [NATS]".into());
    };
    let client = &Client::connect(brokers, ClientConfig::default()).await?;
    match (&**load, nats) {
        ("latency", _) => latency(client).await,
        ("throughput", _) => throughput(client).await,
        ("schemas", _) => validation(client).await,
        ("nats", [nats]) => beside_nats(client, brokers, nats).await,
        ("keys", _) => fill(client, create(client, "keys", KEYED).await?, KEYS, VALUE, |_| None).await,
        ("pending", _) => {
            let (topic, tomorrow) =
                (create(client, "later", "schedule.target=due").await?, wall_ms() + 86_400_000);
            fill(client, topic, KEYS, VALUE, |key| Some(tomorrow + key as i64)).await
        }
        ("lateness", _) => lateness(client).await,
        ("burst", _) => burst(client).await,
        _ => Err("there is no such load".into()),
    }
}

/// Alternates plain writes, conditional writes and lookups. The topic `keys` must be filled.
async fn latency(client: &Client) -> Result {
    let (plain, producer) = (create(client, "plain", "").await?, client.producer(ProducerConfig::default()));
    let mut times = [const { Vec::new() }; 4];
    for key in (0..5_000).map(|number| (number * 7_919 % KEYS).to_string()) {
        let record = ProduceRecord::new(VALUE).key(&key);
        let found = timed(&mut times[3], client.get("keys", &key)).await?.ok_or("a key is missing")?;
        timed(&mut times[0], async { producer.send(plain, &record).await?.await }).await?;
        client.get("keys", &key).await?;
        timed(&mut times[1], client.append_if("keys", &[record], Expect::KeyOffset(found.offset))).await?;
        timed(&mut times[2], client.get("keys", &key)).await?;
    }
    let [plain, conditional, recent, old] = times.map(|times| percentile(times, 50) * 1e6);
    println!(
        "p50: plain write {plain:.0} us, conditional {conditional:.0} us ({:.2} x)",
        conditional / plain
    );
    println!("p50: lookup of a recent record {recent:.0} us, of one in a full batch {old:.0} us");
    Ok(())
}

/// Alternates topics without validation, with ids, and with payloads. A record has 1 KiB, in 24 strings and 24 numbers.
async fn validation(client: &Client) -> Result {
    let avro = r#"{'type':'array','items':{'type':'record','name':'R','fields':[{'name':'s','type':'string'},{'name':'n','type':'long'}]}}"#;
    let proto = "syntax = 'proto3'; message M { repeated R r = 1; message R { string s = 1; int64 n = 2; } }";
    let formats = [
        (
            "AVRO",
            avro,
            [&[48][..], &[&[76][..], &[b's'; 38], &[128, 128, 1]].concat().repeat(24), &[0]].concat(),
        ),
        (
            "PROTOBUF",
            proto,
            [vec![0], [&[10, 40, 10, 34][..], &[b's'; 34], &[16, 128, 128, 1]].concat().repeat(24)].concat(),
        ),
        ("JSON", "{}", format!("[{}0]", r#"{"s":"ssssssssssssssssssssssss","n":8192},"#.repeat(24)).into()),
    ];
    let ids = "confluent.value.schema.validation=true";
    for (id, (format, schema, payload)) in (1..).zip(formats) {
        let topics = [0, 1, 2].map(|index| format!("{format}{index}"));
        for (topic, settings) in
            topics.iter().zip(["", ids, &format!("{ids} schema.validation.payload=true")])
        {
            let target = format!("/subjects/{}-value/versions", create(client, topic, settings).await?);
            let body =
                format!(r#"{{"schemaType":"{format}","schema":{:?}}}"#, schema.replace('\'', "\"")).into();
            client.schema_registry(RegistryRequest { method: "POST".to_owned(), target, body }).await?;
        }
        let (value, mut times) = ([&[0, 0, 0, 0, id], &payload[..]].concat(), [const { Vec::new() }; 3]);
        for index in (0..3 * ROUNDS).flat_map(|round| [round, round + 1, round + 2]).map(|it| it % 3) {
            timed(&mut times[index], fill(client, &topics[index], 40_000, &value, |_| None)).await?;
        }
        let ratio = |index: usize| {
            percentile(times[0].iter().zip(&times[index]).map(|(plain, it)| plain / it).collect(), 50)
        };
        let rate = 40_000.0 / percentile(times[0].clone(), 50);
        println!(
            "{format}: {rate:.0} records/s without validation, {:.2} x with ids, {:.2} x with payloads",
            ratio(1),
            ratio(2)
        );
    }
    Ok(())
}

async fn throughput(client: &Client) -> Result {
    let (topics, mut ratios) =
        ([create(client, "bare", "").await?, create(client, "indexed", KEYED).await?], Vec::new());
    for round in 0..2 * ROUNDS {
        let mut times = [const { Vec::new() }; 2];
        for topic in [round % 2, 1 - round % 2] {
            timed(&mut times[topic], fill(client, topics[topic], 100_000, &[b'v'; 1_024], |_| None)).await?;
        }
        ratios.push(times[0][0] / times[1][0]);
    }
    let [low, median, high] = [0, 50, 99].map(|percent| percentile(ratios.clone(), percent));
    println!("records of 1 KiB a second with the index: {median:.2} x ({low:.2} to {high:.2})");
    Ok(())
}

/// Has 1,000 schedules a second become due, scattered over the million of the load `pending`.
async fn lateness(client: &Client) -> Result {
    let consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topic(create(client, "due", "").await?, Start::Beginning).await?;
    let begin = wall_ms() + 10_000;
    let due = |key: usize| begin + (key * 7_919 % KEYS) as i64;
    fill(client, "later", KEYS, VALUE, |key| Some(due(key))).await?;
    let (mut records, mut lateness) = (consumer.records(), Vec::new());
    while lateness.len() < 15_000 {
        let key = records.next().await.ok_or("the consumer has ended")??.key.unwrap_or_default();
        lateness.push((wall_ms() - due(str::from_utf8(&key)?.parse()?)) as f64);
    }
    let [least, median, p99] = [0, 50, 99].map(|percent| percentile(lateness.clone(), percent));
    println!("lateness at a consumer: least {least} ms, p50 {median} ms, p99 {p99} ms");
    Ok(())
}

/// Has a million schedules become due at once, beside single writes to another topic.
async fn burst(client: &Client) -> Result {
    let (other, due) = (create(client, "other", "").await?, wall_ms() + 12_000);
    create(client, "flood", "").await?;
    fill(client, create(client, "midnight", "schedule.target=flood").await?, KEYS, VALUE, |_| Some(due))
        .await?;
    let (producer, mut times) = (client.producer(ProducerConfig::default()), [const { Vec::new() }; 2]);
    while client.offset_of("flood", Default::default(), Start::End).await? < Offset(KEYS as i64) {
        let write = async { producer.send(other, &ProduceRecord::new(VALUE)).await?.await };
        timed(&mut times[usize::from(wall_ms() >= due)], write).await?;
    }
    let [before, during] = times.map(|times| percentile(times, 99) * 1e3);
    println!(
        "a million at once: {} ms; p99 of other writes {during:.2} ms, before {before:.2} ms",
        wall_ms() - due
    );
    Ok(())
}

/// A connection to a key-value store.
enum Store {
    Ringmain(Client),
    Nats(BufReader<TcpStream>, String),
}

impl Store {
    async fn nats(address: &str, inbox: String) -> Result<Self> {
        let mut stream = BufReader::new(TcpStream::connect(address).await?);
        stream.get_ref().set_nodelay(true)?;
        stream
            .write_all(
                format!("CONNECT {{\"verbose\":false,\"headers\":true}}\r\nSUB {inbox} 1\r\n").as_bytes(),
            )
            .await?;
        Ok(Self::Nats(stream, inbox))
    }

    /// Sends a request to NATS, and returns the response with its headers.
    async fn request(&mut self, subject: &str, header: &str, body: &[u8]) -> Result<String> {
        let Self::Nats(stream, inbox) = self else { unreachable!("only NATS has subjects") };
        let headers = format!("NATS/1.0\r\n{header}\r\n");
        let head =
            format!("HPUB {subject} {inbox} {} {}\r\n{headers}", headers.len(), headers.len() + body.len());
        stream.write_all(&[head.as_bytes(), body, b"\r\n"].concat()).await?;
        loop {
            let mut line = String::new();
            stream.read_line(&mut line).await?;
            match Vec::from_iter(line.split_whitespace())[..] {
                ["PING"] => stream.write_all(b"PONG\r\n").await?,
                ["INFO", ..] => {}
                ["MSG" | "HMSG", .., bytes] => {
                    let mut response = vec![0; bytes.parse::<usize>()? + 2];
                    stream.read_exact(&mut response).await?;
                    return Ok(String::from_utf8(response)?);
                }
                _ => return Err(line.into()),
            }
        }
    }

    /// Writes a key if it has this revision, and returns the next.
    async fn update(&mut self, key: &str, revision: Option<i64>) -> Result<Option<i64>> {
        if let Self::Ringmain(client) = self {
            let expect = revision.map_or(Expect::KeyAbsent, |it| Expect::KeyOffset(Offset(it)));
            return Ok(client
                .append_if("kv", &[ProduceRecord::new(VALUE).key(key)], expect)
                .await?
                .offset
                .map(Offset::get));
        }
        let header = format!("Nats-Expected-Last-Subject-Sequence: {}\r\n", revision.unwrap_or(0));
        let response = self.request(&format!("$KV.b.{key}"), &header, VALUE).await?;
        let sequence = serde_json::from_str::<serde_json::Value>(&response)?["seq"].as_i64();
        Ok(Some(sequence.filter(|&it| it > 0).ok_or(response)?))
    }

    async fn look_up(&mut self, key: &str) -> Result {
        let is_found = match self {
            Self::Ringmain(client) => client.get("kv", key).await?.is_some(),
            Self::Nats(..) => {
                self.request(&format!("$JS.API.DIRECT.GET.KV_b.$KV.b.{key}"), "", b"").await?.contains("vvvv")
            }
        };
        if is_found { Ok(()) } else { Err("a key is missing".into()) }
    }
}

/// Gives each client a connection and a key, with one request at a time.
async fn beside_nats(client: &Client, brokers: &str, nats: &str) -> Result {
    create(client, "kv", &format!("{KEYED} cleanup.policy=compact")).await?;
    let bucket = br#"{"name":"KV_b","subjects":["$KV.b.>"],"max_msgs_per_subject":1,"storage":"file","discard":"new","allow_direct":true}"#;
    Store::nats(nats, "setup".to_owned()).await?.request("$JS.API.STREAM.CREATE.KV_b", "", bucket).await?;
    let mut rates = [const { Vec::new() }; 4];
    for run in 0..4 * ROUNDS {
        let (is_nats, is_lookup, mut stores) = (run % 2 == 1, run % 4 > 1, Vec::new());
        for key in (0..CLIENTS).map(|number| format!("k{run}-{number}")) {
            let mut store = match is_nats {
                true => Store::nats(nats, key.clone()).await?,
                false => Store::Ringmain(Client::connect(brokers, ClientConfig::default()).await?),
            };
            stores.push((store.update(&key, None).await?, store, key));
        }
        let began = now();
        let clients = stores.into_iter().map(|(mut revision, mut store, key)| async move {
            let mut count = 0.0;
            while began.elapsed() < Duration::from_secs(1) {
                match is_lookup {
                    true => store.look_up(&key).await?,
                    false => revision = store.update(&key, revision).await?,
                }
                count += 1.0;
            }
            Ok(count)
        });
        let count = JoinSet::from_iter(clients).join_all().await.into_iter().sum::<Result<f64>>()?;
        rates[run % 4].push(count / began.elapsed().as_secs_f64());
    }
    let [updates, nats_updates, lookups, nats_lookups] = rates.map(|rates| percentile(rates, 50));
    println!(
        "updates a second: {updates:.0}, NATS {nats_updates:.0}; lookups a second: {lookups:.0}, NATS {nats_lookups:.0}"
    );
    Ok(())
}

async fn create<'a>(client: &Client, name: &'a str, settings: &str) -> Result<&'a str> {
    let configs = settings.split(' ').filter_map(|it| it.split_once('='));
    let configs = configs.map(|(key, value)| ConfigEntry { key: key.into(), value: value.into() }).collect();
    client.create_topic(CreateTopicRequest { configs, ..CreateTopicRequest::new(name, 1) }).await?;
    Ok(name)
}

/// Writes this many keys in full batches, each with the time that `due` gives it.
async fn fill(
    client: &Client,
    topic: &str,
    keys: usize,
    value: &[u8],
    due: impl Fn(usize) -> Option<i64>,
) -> Result {
    let producer = client.producer(ProducerConfig::default());
    for key in 0..keys {
        let due = due(key).map(|due| due.to_string());
        let header = due.as_ref().map(|due| (DELIVER_AT.as_bytes(), Some(due.as_bytes())));
        producer
            .post(topic, &ProduceRecord::new(value).key(&key.to_string()).headers(header.as_slice()))
            .await?;
    }
    Ok(producer.close().await?)
}

async fn timed<T>(seconds: &mut Vec<f64>, operation: impl Future<Output = T>) -> T {
    let (began, result) = (now(), operation.await);
    seconds.push(began.elapsed().as_secs_f64());
    result
}

fn percentile(mut values: Vec<f64>, percent: usize) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() * percent / 100]
}

#[expect(clippy::disallowed_methods, reason = "the benchmark's stopwatch")]
fn now() -> Instant {
    Instant::now()
}

fn wall_ms() -> i64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64
}
