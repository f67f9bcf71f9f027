//! The physical limit report, as serializable data and as text.

use std::fmt::{self, Write};

use serde::{Deserialize, Serialize};

use super::echo::EchoStats;
use super::replicated::REPLICATED;
use super::{Direction, DiskReport, Driver, MachineReport};
use crate::figures::{is_generator_bound, rounded, write_latency_header, write_latency_row};
use crate::host::Host;
use crate::latency::LatencySummary;
use crate::ledger::Ledger;

/// If more than this fraction of a core was stolen, the figures are unreliable.
const STOLEN_CORES_MAX: f64 = 0.12;

/// The physical limit of a host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LimitReport {
    /// Version of Ringmain that took the measurements.
    pub version: String,
    /// The IO driver used.
    #[serde(default)]
    pub driver: Driver,
    /// The machine.
    pub host: Host,
    /// The directory whose disk was measured.
    pub directory: String,
    /// The durability that a response from the echo guarantees.
    pub durability: String,
    /// Length of a request of the echo.
    pub payload_bytes: usize,
    /// Group writes that the echo keeps in flight.
    pub groups_in_flight: usize,
    /// Length of the file that was written, wrapping.
    pub file_bytes: u64,
    /// The processor that the echo's server was pinned to.
    pub server_cpu: Option<usize>,
    /// How much of a core the hypervisor gave to others during the run.
    pub stolen_cores: f64,
    /// How long the run took.
    pub elapsed_seconds: f64,
    /// Results of the bare durable echo, one per wait strategy.
    pub echoes: Vec<EchoReport>,
    /// The disk alone.
    pub disk: DiskReport,
    /// Network stack, memory and processor alone.
    pub machine: MachineReport,
    /// Additional notes for the reader.
    pub notes: Vec<String>,
}

/// Results of the bare durable echo with one wait strategy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EchoReport {
    /// `parked`: the server sleeps in the kernel; `spinning`: it polls before sleeping; `replicated`: three parked servers, two of which
    /// have a request on disk before the response is sent.
    pub waiting: String,
    /// How long the server polls, in microseconds.
    pub spin_us: Option<f64>,
    /// One connection on a fixed schedule.
    pub light_load: LightLoadReport,
    /// Connections with one request in flight each.
    pub closed_loops: Vec<ClosedLoopReport>,
}

/// An open loop over one connection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LightLoadReport {
    /// The scheduled request rate.
    pub requests_per_second: f64,
    /// Time from when a request was due until its response.
    pub latency: LatencySummary,
    /// The client's own delay, which is included in the latency.
    pub lateness: LatencySummary,
    /// The client's delay exceeded half of the median latency, or it was always busy: the figures reflect the client more than the server.
    pub generator_bound: bool,
}

/// A closed loop: connections with one request in flight each.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClosedLoopReport {
    /// Number of connections.
    pub connections: u32,
    /// Total throughput of all connections.
    pub requests_per_second: f64,
    /// How many requests shared a group write.
    pub requests_per_write: f64,
    /// Time from request to response.
    pub latency: LatencySummary,
    /// The client was nearly always busy: a faster client might have achieved more.
    #[serde(default)]
    pub generator_bound: bool,
}

impl ClosedLoopReport {
    pub(super) fn new(connections: u32, ledger: &Ledger, served: EchoStats) -> Self {
        let latency = ledger.send_to_ack.summary();
        Self {
            connections,
            requests_per_second: rounded(ledger.produced.records_per(ledger.measured_seconds())),
            requests_per_write: rounded(served.requests as f64 / served.groups.max(1) as f64),
            generator_bound: is_generator_bound(&latency, &ledger.lateness.summary(), ledger.busy()),
            latency,
        }
    }
}

impl LightLoadReport {
    pub(super) fn new(requests_per_second: f64, ledger: &Ledger) -> Self {
        let (latency, lateness) = (ledger.send_to_ack.summary(), ledger.lateness.summary());
        let generator_bound = is_generator_bound(&latency, &lateness, ledger.busy());
        Self { requests_per_second, latency, lateness, generator_bound }
    }
}

impl LimitReport {
    /// Renders the report as a text table of newline-terminated lines.
    pub fn render_text(&self) -> String {
        let mut text = String::new();
        self.write_text(&mut text).expect("writing to a String does not fail");
        text
    }

    fn write_text(&self, out: &mut String) -> fmt::Result {
        self.write_host(out)?;
        for echo in &self.echoes {
            echo.write_text(self.payload_bytes, out)?;
        }
        self.write_disk(out)?;
        self.write_machine(out)?;
        if self.stolen_cores > STOLEN_CORES_MAX {
            writeln!(
                out,
                "\nnote: {:.2} of a core was stolen by the hypervisor: repeat the run",
                self.stolen_cores
            )?;
        }
        for note in &self.notes {
            writeln!(out, "\nnote: {note}")?;
        }
        Ok(())
    }

    fn write_host(&self, out: &mut String) -> fmt::Result {
        let Host { kernel, cpu_model, cpus, mount } = &self.host;
        writeln!(
            out,
            "physical limit of this host (ringmain {}, {:.0} s)",
            self.version, self.elapsed_seconds
        )?;
        writeln!(out, "  kernel      {kernel}")?;
        writeln!(
            out,
            "  processor   {cpus} x {cpu_model}, {:.2} of a core stolen during the run",
            self.stolen_cores
        )?;
        writeln!(
            out,
            "  disk        {} on {} ({}), write cache: {}",
            self.directory, mount.device, mount.filesystem, mount.write_cache
        )?;
        writeln!(out, "  durability  {}", self.durability)?;
        writeln!(out, "  driver      {}", self.driver)?;
        let pinned =
            self.server_cpu.map_or("not pinned".to_owned(), |cpu| format!("pinned to processor {cpu}"));
        writeln!(
            out,
            "  echo        {} groups in flight, file of {} MiB, server {pinned}",
            self.groups_in_flight,
            self.file_bytes >> 20
        )
    }

    fn write_disk(&self, out: &mut String) -> fmt::Result {
        writeln!(out, "\ndisk, 4 KiB, O_DIRECT + RWF_DSYNC, one at a time")?;
        write_latency_header(out)?;
        write_latency_row(&format!("through {}", self.driver), None, &self.disk.ring_write_4k, out)?;
        write_latency_row("blocking pwritev2", None, &self.disk.blocking_write_4k, out)?;
        writeln!(out, "\ndisk, sequential")?;
        for stream in &self.disk.streams {
            let what = match stream.direction {
                Direction::SyncedWrite => "synced write",
                Direction::Read => "direct read",
            };
            writeln!(
                out,
                "  {what} {:>5} KiB, {} in flight {:>14.0} MB/s",
                stream.block_bytes / 1024,
                stream.depth,
                stream.megabytes_per_second
            )?;
        }
        Ok(())
    }

    fn write_machine(&self, out: &mut String) -> fmt::Result {
        writeln!(out, "\nloopback TCP, 512 B there and back")?;
        write_latency_header(out)?;
        write_latency_row("blocking", None, &self.machine.loopback_round_trip_512, out)?;
        writeln!(out, "\nloopback TCP, 64 KiB after another")?;
        writeln!(out, "  one way {:>5.1} GB/s", self.machine.loopback_gigabytes_per_second)?;
        writeln!(out, "\nmemory")?;
        writeln!(out, "  copy   {:>6.1} GB/s", self.machine.copy_gigabytes_per_second)?;
        writeln!(out, "  crc32c {:>6.1} GB/s", self.machine.crc32c_gigabytes_per_second)?;
        writeln!(out, "\nchecking a produced batch of 64 KiB  header, checksum      records")?;
        for check in &self.machine.batch_checks {
            let what = format!("{}, {} records", check.codec, check.records);
            writeln!(out, "  {what:<34} {:>13.1} µs {:>9.1} µs", check.header_us, check.records_us)?;
        }
        Ok(())
    }
}

impl EchoReport {
    fn write_text(&self, payload_bytes: usize, out: &mut String) -> fmt::Result {
        if self.waiting == REPLICATED {
            writeln!(out, "\nbare replicated echo, {payload_bytes} B, on disk at two of three")?;
        } else {
            let spin = self.spin_us.map_or(String::new(), |spin| format!(" up to {spin:.0} µs"));
            writeln!(out, "\nbare durable echo, {payload_bytes} B, server {}{spin}", self.waiting)?;
        }
        write_latency_header(out)?;
        let light = &self.light_load;
        write_latency_row(
            &format!("open loop, {:.0}/s, 1 connection", light.requests_per_second),
            None,
            &light.latency,
            out,
        )?;
        write_latency_row("  of which the client's lateness", None, &light.lateness, out)?;
        if light.generator_bound {
            writeln!(out, "  (generator-bound: the client was late or always busy)")?;
        }
        for closed in &self.closed_loops {
            let connections = closed.connections;
            let plural = if connections == 1 { "" } else { "s" };
            let name = format!("closed loop, {connections} connection{plural}");
            write_latency_row(&name, Some(closed.requests_per_second), &closed.latency, out)?;
            if closed.generator_bound {
                writeln!(out, "  (generator-bound: the client was always busy)")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_loop_whose_client_was_always_busy_is_marked() {
        let mut ledger = Ledger::new(1, 0, 100);
        let busy = ClosedLoopReport::new(8, &ledger, EchoStats::default());
        ledger.handle_idle(0, 50);
        let rested = ClosedLoopReport::new(8, &ledger, EchoStats::default());
        let is_marked = |closed| {
            let light_load = LightLoadReport::new(500.0, &ledger);
            let closed_loops = vec![closed];
            let echo = EchoReport { waiting: "parked".to_owned(), spin_us: None, light_load, closed_loops };
            let mut text = String::new();
            echo.write_text(1024, &mut text).unwrap();
            text.contains("the client was always busy")
        };
        assert_eq!((is_marked(busy), is_marked(rested)), (true, false));
    }
}
