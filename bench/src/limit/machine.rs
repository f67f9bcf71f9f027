//! Measurements that do not involve the disk: loopback round trips, memory copies and checksums.

use std::hint::black_box;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::batches::BatchCheckReport;
use super::error::LimitError;
use crate::clock::Stopwatch;
use crate::figures::rounded;
use crate::latency::{Latencies, LatencySummary};

const ROUND_TRIP_BYTES: usize = 512;
/// Roughly the size of a batched produce request or a fetch response.
const STREAM_BYTES: usize = 64 * 1024;
/// Larger than a core's private caches, so that copies read from main memory.
const COPY_BYTES: usize = 16 * 1024 * 1024;
/// About a large produce batch; it stays in cache, as a batch that was just received does.
const CHECKSUM_BYTES: usize = 256 * 1024;

/// Measurements of the network stack, memory and CPU.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MachineReport {
    /// Round trip of 512 bytes over loopback TCP, with blocking IO on both sides.
    pub loopback_round_trip_512: LatencySummary,
    /// One-way loopback TCP throughput with 64 KiB writes, in GB/s (10^9 bytes).
    #[serde(default)]
    pub loopback_gigabytes_per_second: f64,
    /// Throughput of copying 16 MiB, in GB/s.
    pub copy_gigabytes_per_second: f64,
    /// Throughput of CRC-32C over 256 KiB, in GB/s.
    pub crc32c_gigabytes_per_second: f64,
    /// The cost of validating batches.
    #[serde(default)]
    pub batch_checks: Vec<BatchCheckReport>,
}

pub(super) fn loopback_round_trip(duration: Duration) -> Result<LatencySummary, LimitError> {
    let during = "measuring loopback round trips";
    let (mut client, server) = connect_pair().map_err(LimitError::io(during))?;
    std::thread::scope(|scope| {
        let echo = scope.spawn(move || echo_until_closed(server));
        let latencies = round_trips(&mut client, duration).map_err(LimitError::io(during));
        drop(client);
        let echoed = echo.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        echoed.map_err(LimitError::io(during))?;
        Ok(latencies?.summary())
    })
}

pub(super) fn loopback_gigabytes_per_second(duration: Duration) -> Result<f64, LimitError> {
    let during = "measuring loopback bandwidth";
    let (mut client, server) = connect_pair().map_err(LimitError::io(during))?;
    std::thread::scope(|scope| {
        let reader = scope.spawn(move || read_until_closed(server));
        let bytes = vec![7; STREAM_BYTES];
        let began = Stopwatch::start();
        let mut sent = Ok(());
        while sent.is_ok() && began.elapsed() < duration {
            sent = client.write_all(&bytes);
        }
        drop(client);
        let received = reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        sent.map_err(LimitError::io(during))?;
        // Count the bytes received, over the time until the last one arrived.
        Ok(rounded(received.map_err(LimitError::io(during))? as f64 / began.seconds() / 1e9))
    })
}

pub(super) fn copy_gigabytes_per_second(duration: Duration) -> f64 {
    let source = vec![1_u8; COPY_BYTES];
    let mut target = vec![0_u8; COPY_BYTES];
    gigabytes_per_second(COPY_BYTES, duration, || {
        target.copy_from_slice(black_box(&source));
        black_box(&target);
    })
}

pub(super) fn crc32c_gigabytes_per_second(duration: Duration) -> f64 {
    let source = vec![1_u8; CHECKSUM_BYTES];
    gigabytes_per_second(CHECKSUM_BYTES, duration, || {
        black_box(crc32c::crc32c(black_box(&source)));
    })
}

fn round_trips(client: &mut TcpStream, duration: Duration) -> io::Result<Latencies> {
    let mut latencies = Latencies::new();
    let mut bytes = [7; ROUND_TRIP_BYTES];
    let began = Stopwatch::start();
    while began.elapsed() < duration {
        let sent = Stopwatch::start();
        client.write_all(&bytes)?;
        client.read_exact(&mut bytes)?;
        latencies.record(sent.nanoseconds());
    }
    Ok(latencies)
}

fn connect_pair() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    let (server, _) = listener.accept()?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    Ok((client, server))
}

fn read_until_closed(mut server: TcpStream) -> io::Result<u64> {
    let mut bytes = vec![0; STREAM_BYTES];
    let mut received = 0;
    loop {
        match server.read(&mut bytes)? {
            0 => return Ok(received),
            read => received += read as u64,
        }
    }
}

fn echo_until_closed(mut server: TcpStream) -> io::Result<()> {
    let mut bytes = [0; ROUND_TRIP_BYTES];
    loop {
        match server.read(&mut bytes)? {
            0 => return Ok(()),
            read => server.write_all(&bytes[..read])?,
        }
    }
}

fn gigabytes_per_second(bytes: usize, duration: Duration, mut work: impl FnMut()) -> f64 {
    // The first iteration pays for page faults and cold caches.
    work();
    let began = Stopwatch::start();
    let mut iterations = 0;
    while iterations == 0 || began.elapsed() < duration {
        work();
        iterations += 1;
    }
    rounded((bytes * iterations) as f64 / began.seconds() / 1e9)
}
