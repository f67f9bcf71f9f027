//! Samples the broker's processes and the stolen CPU time once per second, on a thread separate from the client loop.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use super::stages::StageSpan;
use super::usage::Usage;
use crate::clock::Stopwatch;
use crate::host::ProcessorTime;
use crate::result::{ProcessUsage, Stage};
use crate::target::{StageCounts, TargetError};

const SECOND: Duration = Duration::from_secs(1);

/// A thread that takes a sample at the start of the measured window, after each second, and when it is notified that the window has ended.
pub(crate) struct Sampler {
    thread: JoinHandle<Sampled>,
    over: Sender<()>,
}

/// What was sampled over the measured window.
#[derive(Debug)]
pub(crate) struct Sampled {
    /// The broker's resource usage; `None` if there was no process to sample.
    pub(crate) broker: Option<ProcessUsage>,
    /// The broker's stage latencies; `None` if they were not requested.
    pub(crate) stages: Option<Result<Vec<Stage>, TargetError>>,
    /// How much of a core the hypervisor gave to others.
    pub(crate) stolen_cores: f64,
    /// Per-second samples.
    pub(crate) seconds: Vec<SampledSecond>,
}

/// One second of the measured window.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct SampledSecond {
    pub(crate) stolen_cores: f64,
    /// Processor time of the broker, in cores.
    pub(crate) broker_cores: f64,
}

impl Sampler {
    /// Starts sampling `pids` on a machine with `cpus` CPUs, and queries the broker for its `stages`. The window begins after `warm_up`.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub(crate) fn start(
        pids: Vec<u32>,
        cpus: usize,
        stages: Option<StageCounts>,
        warm_up: Duration,
        window: Duration,
    ) -> std::io::Result<Self> {
        let (over, is_over) = channel();
        let thread = std::thread::Builder::new().name("process-sampler".to_owned()).spawn(move || {
            let began = Stopwatch::start();
            let wait_until = |at: Duration| {
                let wait = at.saturating_sub(began.elapsed());
                is_over.recv_timeout(wait) == Err(RecvTimeoutError::Timeout)
            };
            let mut is_running = wait_until(warm_up);
            let mut samples = Samples::begin(pids, cpus, stages);
            let mut second = 1;
            while is_running && SECOND * second <= window {
                is_running = wait_until(warm_up + SECOND * second);
                samples.take_second();
                second += 1;
            }
            if is_running {
                wait_until(warm_up + window);
            }
            samples.end()
        })?;
        Ok(Self { thread, over })
    }

    /// Ends the window if it is still open, and returns the samples.
    pub(crate) fn finish(self) -> Sampled {
        // The receiver is gone if the window has already ended.
        let _ = self.over.send(());
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

struct Samples {
    pids: Vec<u32>,
    cpus: usize,
    stages: Option<StageSpan>,
    first: (ProcessorTime, Vec<Usage>),
    /// The sample taken at the end of the previous second.
    latest: (Stopwatch, ProcessorTime, u64),
    resident_bytes_max: u64,
    seconds: Vec<SampledSecond>,
}

impl Samples {
    fn begin(pids: Vec<u32>, cpus: usize, stages: Option<StageCounts>) -> Self {
        let stages = stages.map(StageSpan::begin);
        let usage: Vec<Usage> = pids.iter().map(|&pid| Usage::all(pid)).collect();
        let (time, ticks) = (ProcessorTime::now(), usage.iter().map(|usage| usage.ticks).sum());
        let latest = (Stopwatch::start(), time, ticks);
        let resident_bytes_max = usage.iter().map(|usage| usage.resident_bytes).sum();
        Self { pids, cpus, stages, first: (time, usage), latest, resident_bytes_max, seconds: Vec::new() }
    }

    fn take_second(&mut self) {
        let usage = self.pids.iter().map(|&pid| Usage::light(pid));
        let (ticks, resident) =
            usage.fold((0, 0), |sum, usage| (sum.0 + usage.ticks, sum.1 + usage.resident_bytes));
        let (since, time_before, ticks_before) = self.latest;
        let time = ProcessorTime::now();
        self.seconds.push(SampledSecond {
            stolen_cores: time.stolen_cores_since(time_before, self.cpus),
            broker_cores: Usage::cpu_seconds(ticks.saturating_sub(ticks_before)) / since.seconds().max(1e-3),
        });
        self.resident_bytes_max = self.resident_bytes_max.max(resident);
        self.latest = (Stopwatch::start(), time, ticks);
    }

    fn end(mut self) -> Sampled {
        let stages = self.stages.take().map(StageSpan::end);
        let (time_before, first) = &self.first;
        let stolen_cores = ProcessorTime::now().stolen_cores_since(*time_before, self.cpus);
        let last: Vec<Usage> = self.pids.iter().map(|&pid| Usage::all(pid)).collect();
        let rise = |figure: fn(&Usage) -> u64| {
            let pairs = first.iter().zip(&last);
            pairs.map(|(first, last)| figure(last).saturating_sub(figure(first))).sum::<u64>()
        };
        let resident = last.iter().map(|usage| usage.resident_bytes).sum();
        self.resident_bytes_max = self.resident_bytes_max.max(resident);
        let switches = first.iter().zip(&last).map(|(first, last)| last.switches_since(first));
        let (voluntary, involuntary) =
            switches.fold((0, 0), |sum, switches| (sum.0 + switches.voluntary, sum.1 + switches.involuntary));
        let broker = (!self.pids.is_empty()).then(|| ProcessUsage {
            cpu_seconds: Usage::cpu_seconds(rise(|usage| usage.ticks)),
            resident_bytes: self.resident_bytes_max,
            context_switches_voluntary: voluntary,
            context_switches_involuntary: involuntary,
            disk_write_bytes: rise(|usage| usage.disk_write_bytes),
            pids: self.pids.clone(),
        });
        Sampled { broker, stages, stolen_cores, seconds: self.seconds }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_works_is_seen_to() {
        let pids = vec![std::process::id()];
        let sampler = Sampler::start(pids.clone(), 1, None, Duration::ZERO, Duration::from_secs(60)).unwrap();
        let began = Stopwatch::start();
        while Usage::cpu_seconds(Usage::light(pids[0]).ticks) < 0.05 || began.elapsed() < SECOND * 3 / 2 {
            std::hint::black_box(vec![1; 1 << 16]);
        }
        let sampled = sampler.finish();
        let broker = sampled.broker.unwrap();
        assert!(broker.cpu_seconds > 0.0 && broker.resident_bytes > 1 << 16, "{broker:?}");
        assert!(broker.pids == pids && !sampled.seconds.is_empty());
    }

    #[test]
    fn without_a_process_there_is_only_what_was_stolen() {
        let sampler = Sampler::start(Vec::new(), 1, None, Duration::ZERO, Duration::from_millis(5)).unwrap();
        assert_eq!(sampler.finish().broker, None);
    }
}
