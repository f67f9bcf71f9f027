//! Measures what the tier costs. Fails only if records are lost or changed.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::park_timeout;
use std::time::Duration;

use clap::{Args, ValueEnum};
use ringmain_client::blocking::Client;
use ringmain_client::{PartitionIndex, ProduceRecord, ProducerConfig};
use ringmain_tests::clock::Stopwatch;
use ringmain_tests::outcome::{Outcome, ensure_eventually};
use ringmain_tests::process::Node;
use ringmain_tests::tier::minio::{Minio, url};
use ringmain_tests::tier::proxy::{Counts, Proxy};

use super::objects;
use super::records::{NOISE_BYTES, create_topic, noise, order, placement, verify, write};
use super::server::{finish, peak_resident_bytes, prepare};
use crate::siege::latencies::{Latencies, ratio};

const MB: u64 = 1_000_000;
const DAY_SECONDS: f64 = 86_400.0;
/// The untiered topic of the producer whose latency is measured.
const LIVE: &str = "live";
const TIERED: &str = "remote.storage.enable=true";

/// The sizes of a run.
#[derive(Debug, Args)]
pub struct Options {
    /// The measurements to take [default: all].
    #[arg(value_enum)]
    parts: Vec<Part>,
    /// A `ringmain` binary to measure instead of this build.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// The broker's --memory, in MiB.
    #[arg(long, default_value_t = 512)]
    memory_mebibytes: u64,
    /// latency: the length of each phase.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// latency: the background load, in MB/s.
    #[arg(long, default_value_t = 20)]
    rate: u64,
    /// bulk: the total size of the records.
    #[arg(long, default_value_t = 20_000)]
    megabytes: u64,
    /// bulk: the topic's local.retention.bytes, in MB.
    #[arg(long, default_value_t = 500)]
    local_megabytes: u64,
    /// bulk: the rate of the throttled reader, in MB/s.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    read_rate: u64,
    /// requests: the size of the load.
    #[arg(long, default_value_t = 1000)]
    request_megabytes: u64,
    /// requests: the number of idle partitions.
    #[arg(long, default_value_t = 10_000)]
    partitions: u32,
    /// requests: for how long idle requests are counted.
    #[arg(long, default_value_t = 120)]
    idle_seconds: u64,
    /// compression: the number of orders.
    #[arg(long, default_value_t = 200_000)]
    orders: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// A producer's p99 while the broker uploads.
    Latency,
    /// Read rate and memory for a large topic, and a producer's p99 beside the reader.
    Bulk,
    /// Requests to the store, under load and when idle.
    Requests,
    /// The ratio that compression.type=zstd achieves.
    Compression,
}

/// Takes the measurements, each with a new broker and store.
///
/// # Errors
/// Fails if a record is lost or changed, or a process fails.
pub fn run(options: &Options) -> Outcome {
    for part in if options.parts.is_empty() { Part::value_variants() } else { &options.parts } {
        let minio = Minio::start()?;
        let proxy = Proxy::start(minio.address())?;
        // The proxy copies every object, so it is only used for counting.
        let (address, interval) =
            if matches!(part, Part::Requests) { (proxy.address(), "1m") } else { (minio.address(), "off") };
        let arguments = format!(
            "--memory {}MiB --backup-interval {interval} --tier {}",
            options.memory_mebibytes,
            url("measure")
        );
        let mut server = prepare(options.binary.as_deref(), &arguments, minio.variables(address))?;
        server.restart()?;
        let client = server.connect()?;
        let outcome = match part {
            Part::Latency => latency(&client, &server, options),
            Part::Bulk => bulk(&client, &server, &minio, options),
            Part::Requests => requests(&client, &proxy, options),
            Part::Compression => compression(&client, &minio, options),
        };
        finish(server, outcome)?;
    }
    Ok(())
}

/// Runs `work` beside a producer that sends one small record at a time, and returns that producer's latencies.
fn latencies_during(client: &Client, work: impl FnOnce() -> Outcome) -> Outcome<Latencies> {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let producer = scope.spawn(|| {
            let (producer, mut latencies) =
                (client.producer(ProducerConfig::default()), Latencies::default());
            while !is_done.load(Ordering::Relaxed) {
                let watch = Stopwatch::start();
                producer.send(LIVE, &ProduceRecord::new(&[0; 100]))?.wait()?;
                latencies.add(watch.elapsed());
                park_timeout(Duration::from_millis(1));
            }
            Ok(latencies)
        });
        let worked = work();
        is_done.store(true, Ordering::Relaxed);
        worked.and(producer.join().expect("the producer does not panic"))
    })
}

/// Lets `time` pass since the start of `watch`.
fn pass(watch: Stopwatch, time: Duration) {
    while let Some(left) = watch.left_of(time) {
        park_timeout(left);
    }
}

fn latency(client: &Client, server: &Node, options: &Options) -> Outcome {
    const STEPS_PER_SECOND: u64 = 20;
    let step = options.rate * MB / NOISE_BYTES / STEPS_PER_SECOND;
    let steps = options.seconds * STEPS_PER_SECOND;
    create_topic(client, LIVE, 1, "")?;
    create_topic(client, "local", 1, "")?;
    create_topic(client, "tiered", 1, TIERED)?;
    // A separate client, so that the measured records do not queue behind the load in its connection.
    let live = server.connect()?;
    let mut latencies = [Latencies::default(), Latencies::default()];
    // Alternating phases spread the effects of a filling log and of other processes over both sides.
    for round in 0..2 {
        for (topic, latencies) in ["local", "tiered"].into_iter().zip(&mut latencies) {
            let watch = Stopwatch::start();
            latencies.append(latencies_during(&live, || {
                (0..steps).try_for_each(|index| {
                    pass(watch, Duration::from_millis(index * 1000 / STEPS_PER_SECOND));
                    let first = (round * steps + index) * step;
                    write(client, topic, first..first + step, noise)
                })
            })?);
        }
    }
    let uploaded = placement(client, "tiered")?.uploaded_end.get() as u64 * NOISE_BYTES / MB;
    let [local, tiered] = &latencies;
    println!("latency: beside {} MB/s into a local topic: {local}", options.rate);
    println!(
        "latency: into a tiered topic, {uploaded} MB uploaded: {tiered}; p99 ratio {:.2}",
        ratio(local, tiered)
    );
    verify(client, "tiered", 0..2 * steps * step, noise)
}

fn bulk(client: &Client, server: &Node, minio: &Minio, options: &Options) -> Outcome {
    let (records, local_bytes) = (options.megabytes * MB / NOISE_BYTES, options.local_megabytes * MB);
    let segment_bytes = (local_bytes / 8).max(1 << 20);
    create_topic(client, LIVE, 1, "")?;
    let settings = format!("{TIERED} local.retention.bytes={local_bytes} segment.bytes={segment_bytes}");
    let topic = create_topic(client, "bulk", 1, &settings)?;
    let rate = |bytes: u64, watch: Stopwatch| bytes as f64 / MB as f64 / watch.elapsed().as_secs_f64();

    let watch = Stopwatch::start();
    write(client, "bulk", 0..records, noise)?;
    println!("bulk: wrote {} MB at {:.0} MB/s", options.megabytes, rate(records * NOISE_BYTES, watch));
    let mut at = placement(client, "bulk")?;
    while (records - at.local_start.get() as u64) * NOISE_BYTES > local_bytes + 2 * segment_bytes {
        let earlier = at.clone();
        ensure_eventually("uploads and local retention to advance", || {
            at = placement(client, "bulk")?;
            Ok(at != earlier)
        })?;
    }
    let remote = at.local_start.get() as u64;
    println!(
        "bulk: after {:.0} s, {} MB are local",
        watch.elapsed().as_secs_f64(),
        (records - remote) * NOISE_BYTES / MB
    );

    let live = server.connect()?;
    let alone = latencies_during(&live, || {
        pass(Stopwatch::start(), Duration::from_secs(options.seconds));
        Ok(())
    })?;
    let (watch, per_second) = (Stopwatch::start(), options.read_rate * MB / NOISE_BYTES);
    let beside_paced = latencies_during(&live, || {
        verify(client, "bulk", 0..remote.min(per_second * options.seconds), |offset| {
            pass(watch, Duration::from_millis(offset * 1000 / per_second));
            noise(offset)
        })
    })?;
    let watch = Stopwatch::start();
    let beside = latencies_during(&live, || verify(client, "bulk", 0..remote, noise))?;
    let through_broker = rate(remote * NOISE_BYTES, watch);
    verify(client, "bulk", remote..records, noise)?;
    let (bucket, watch, mut bytes) = (minio.bucket("measure")?, Stopwatch::start(), 0);
    let beside_plain =
        latencies_during(&live, || objects::verify(&*bucket, topic, noise).map(|total| bytes = total))?;
    let plain = rate(bytes, watch);
    let watch = Stopwatch::start();
    let unchecked = rate(objects::download(&*bucket, topic)?, watch);
    println!(
        "bulk: read the tier back at {through_broker:.0} MB/s; a plain client with the same checks and producer {plain:.0} MB/s, ratio {:.2}; \
         with neither {unchecked:.0} MB/s, ratio {:.2}",
        through_broker / plain,
        through_broker / unchecked
    );
    println!("bulk: a producer alone: {alone}");
    for (reader, latencies) in [
        (format!("a reader of {} MB/s", options.read_rate), beside_paced),
        ("the unthrottled reader".to_owned(), beside),
        ("the plain client, which does not use the broker".to_owned(), beside_plain),
    ] {
        println!("bulk: beside {reader}: {latencies}; p99 ratio {:.2}", ratio(&alone, &latencies));
    }
    println!(
        "bulk: peak RSS {} MiB with --memory {}MiB",
        peak_resident_bytes(server)? >> 20,
        options.memory_mebibytes
    );
    Ok(())
}

fn requests(client: &Client, proxy: &Proxy, options: &Options) -> Outcome {
    let report = |what: &str, before: Counts, seconds: f64| {
        let now = proxy.counts();
        let counts = [
            ("PUT", now.puts - before.puts),
            ("GET", now.gets - before.gets),
            ("LIST", now.lists - before.lists),
            ("DELETE", now.deletes - before.deletes),
        ];
        let counts = counts.map(|(verb, count)| {
            format!("{count} {verb} ({:.0} a day)", count as f64 * DAY_SECONDS / seconds)
        });
        println!("requests: {what}: {}", counts.join(", "));
    };
    let count_idle = |what: &str| -> Outcome {
        client.back_up()?;
        let before = proxy.counts();
        pass(Stopwatch::start(), Duration::from_secs(options.idle_seconds));
        report(&format!("{what}, idle for {} s", options.idle_seconds), before, options.idle_seconds as f64);
        Ok(())
    };
    create_topic(client, "load", 1, TIERED)?;
    let (before, records) = (proxy.counts(), options.request_megabytes * MB / NOISE_BYTES);
    write(client, "load", 0..records, noise)?;
    client.back_up()?;
    let what = format!("{} MB and one backup, scaled to 100 MB/s", options.request_megabytes);
    report(&what, before, options.request_megabytes as f64 / 100.0);
    count_idle("1 partition")?;

    create_topic(client, "idle", options.partitions, TIERED)?;
    let producer = client.producer(ProducerConfig::default());
    for index in 0..options.partitions {
        producer.post("idle", &ProduceRecord::new("only").partition(PartitionIndex(index)))?;
    }
    producer.flush()?;
    count_idle(&format!("{} more partitions with a record each", options.partitions))?;
    verify(client, "load", 0..records, noise)
}

fn compression(client: &Client, minio: &Minio, options: &Options) -> Outcome {
    let settings =
        format!("{TIERED} compression.type=zstd local.retention.bytes=1048576 segment.bytes=1048576");
    let topic = create_topic(client, "orders", 1, &settings)?;
    write(client, "orders", 0..options.orders, order)?;
    client.back_up()?;
    let stored = objects::download(&*minio.bucket("measure")?, topic)?;
    let raw: usize = (0..options.orders).map(|offset| order(offset).len()).sum();
    println!(
        "compression: {raw} bytes of orders take {stored} in the bucket; ratio {:.2}",
        raw as f64 / stored as f64
    );
    ensure_eventually("local records to be removed", || {
        Ok(placement(client, "orders")?.local_start.get() > 0)
    })?;
    verify(client, "orders", 0..options.orders, order)
}
