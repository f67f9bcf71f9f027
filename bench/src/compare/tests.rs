//! Tests of slot order and of suspending the targets that are not being measured.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Command};

use super::*;
use crate::result::Integrity;

struct Heard(Vec<String>);

impl CompareObserver for Heard {
    fn slot(&mut self, slot: SlotStart) {
        self.0.push(format!("{} {}", slot.round, slot.target));
    }

    fn pulse(&mut self, _pulse: Pulse) {}
}

fn options(contenders: Vec<Contender>) -> CompareOptions {
    let directory = std::env::current_exe().unwrap().parent().unwrap().to_owned();
    let limit =
        LimitOptions { file_bytes: 8 << 20, spin: None, cpu: None, ..LimitOptions::new(directory.clone()) };
    CompareOptions {
        scenario: Scenario {
            rate: Some(500.0),
            warm_up_seconds: 0.01,
            duration_seconds: 0.2,
            consumers: 1,
            ..Scenario::default()
        },
        contenders,
        rounds: 2,
        warm_up_runs_max: 0,
        limit: Some(limit),
        leader_per_node: false,
        directory,
        verify: false,
        command: String::new(),
    }
}

/// An idle process that is killed when the test ends.
struct Sleeper(Child);

impl Sleeper {
    fn start() -> Self {
        Self(Command::new("sleep").arg("600").spawn().unwrap())
    }

    /// Returns whether the process reaches the given state (stopped or running). Signal delivery takes a moment.
    fn comes_to(&self, stand_still: bool) -> bool {
        let stands_still = || {
            let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.0.id())).unwrap();
            stat.rsplit_once(") ").unwrap().1.starts_with('T')
        };
        let began = crate::clock::Stopwatch::start();
        while stands_still() != stand_still && began.seconds() < 10.0 {
            std::thread::yield_now();
        }
        stands_still() == stand_still
    }
}

impl Drop for Sleeper {
    fn drop(&mut self) {
        // Both calls fail only if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn targets_take_turns_and_only_the_one_that_is_measured_runs() {
    struct Watching<'a> {
        sleepers: &'a [Sleeper; 2],
        seen: Vec<[bool; 2]>,
    }
    impl CompareObserver for Watching<'_> {
        fn slot(&mut self, _slot: SlotStart) {
            // No target runs between slots.
            self.seen.push(self.sleepers.each_ref().map(|sleeper| sleeper.comes_to(true)));
        }
        fn pulse(&mut self, _pulse: Pulse) {}
    }
    let sleepers = [Sleeper::start(), Sleeper::start()];
    let contender = |name: &str, sleeper: &Sleeper| Contender {
        name: name.to_owned(),
        url: "null:".to_owned(),
        pids: vec![sleeper.0.id()],
    };
    let options = options(vec![contender("a", &sleepers[0]), contender("b", &sleepers[1])]);
    let mut watching = Watching { sleepers: &sleepers, seen: Vec::new() };
    let comparison = compare(&options, &Stop::default(), &mut watching).unwrap();
    let names: Vec<&str> = comparison.slots.iter().map(|slot| slot.run.target.name.as_str()).collect();
    assert_eq!(names, [LIMIT_NAME, "a", "b", LIMIT_NAME, "a", "b"]);
    assert!(watching.seen.iter().all(|still| *still == [true; 2]), "{:?}", watching.seen);
    assert!(sleepers.iter().all(|sleeper| sleeper.comes_to(false)), "they go on at the end");

    let ratio = |target: &str, to: &str| {
        let ratio = comparison.ratios.iter().find(|ratio| ratio.target == target && ratio.to == to);
        ratio.unwrap().figures[&crate::result::Figure::AckP50Us]
    };
    assert_eq!(ratio("a", LIMIT_NAME).rounds, 2);
    assert_eq!(ratio("b", "a").rounds, 2);
    let text = comparison.render_text();
    assert!(text.contains("a (discarded)") && text.contains("b / a"), "{text}");
    assert_eq!(text.matches("to consumer: p50").count(), 2, "{text}");
}

#[test]
fn what_has_several_copies_is_held_against_an_echo_that_has() {
    let contender = Contender { name: "a".to_owned(), url: "null:".to_owned(), pids: Vec::new() };
    let mut options = CompareOptions { rounds: 1, ..options(vec![contender]) };
    options.scenario.replicas = Some(3);
    let comparison = compare(&options, &Stop::default(), &mut Heard(Vec::new())).unwrap();
    let echo = &comparison.slots[0].run;
    assert_eq!(echo.target.name, LIMIT_NAME);
    assert!(echo.target.acknowledgement.words.ends_with("by 2 of 3"), "{:?}", echo.target);
    assert_eq!((echo.requests.acknowledged, echo.requests.refused), (echo.requests.sent, 0));
    let read = echo.end_to_end.as_ref().expect("the scenario has a consumer").summary.samples;
    assert!(read > 0 && echo.integrity.as_ref().is_some_and(Integrity::holds), "{echo:?}");
}

#[test]
fn an_echo_with_a_leader_per_node_takes_part_beside_the_limit() {
    let contender = Contender { name: "a".to_owned(), url: "null:".to_owned(), pids: Vec::new() };
    let mut options = CompareOptions { rounds: 1, leader_per_node: true, ..options(vec![contender]) };
    (options.scenario.replicas, options.scenario.partitions) = (Some(3), 6);
    let comparison = compare(&options, &Stop::default(), &mut Heard(Vec::new())).unwrap();
    let ratios = comparison.ratios.iter().filter(|ratio| ratio.target == "a");
    assert_eq!(ratios.map(|ratio| &ratio.to).collect::<Vec<_>>(), [LIMIT_NAME, LEADER_PER_NODE_NAME]);
    let echo = &comparison.slots[1].run;
    assert_eq!(echo.scenario["partitions"], 3);
    assert_eq!(echo.requests.acknowledged, echo.requests.sent);
    let read = echo.end_to_end.as_ref().expect("the scenario has a consumer").summary.samples;
    assert!(read > 0 && echo.integrity.as_ref().is_some_and(Integrity::holds), "{echo:?}");
}

#[test]
fn a_processs_turn_wakes_it_and_ends_with_the_slot() {
    let sleepers = [Sleeper::start(), Sleeper::start()];
    let contenders = sleepers.each_ref().map(|sleeper| Contender {
        name: sleeper.0.id().to_string(),
        url: "null:".to_owned(),
        pids: vec![sleeper.0.id()],
    });
    let stop = Stop::default();
    let halted = Halted::find(&contenders, &Scenario::default(), stop.halts()).unwrap();
    let running = halted.run(1);
    assert!(sleepers[0].comes_to(true) && sleepers[1].comes_to(false));
    drop(running);
    assert!(sleepers.iter().all(|sleeper| sleeper.comes_to(true)));

    // The benchmark process exits immediately, in the middle of a slot.
    let running = halted.run(0);
    stop.abandon();
    drop(running);
    assert!(sleepers.iter().all(|sleeper| sleeper.comes_to(false)), "nobody is left behind");
}

#[test]
fn proof_of_a_loss_is_not_measured_away() {
    let kept = include_bytes!("../../tests/fixtures/result-run.json");
    let kept = crate::result::Document::parse(kept).unwrap().runs()[0].clone();
    let run = |stolen_cores, lost_records| Run {
        stolen_cores,
        integrity: Some(Integrity { lost_records, ..Integrity::default() }),
        ..kept.clone()
    };
    assert!(counts(&run(0.5, 1)) && counts(&run(0.1, 0)) && !counts(&run(0.5, 0)));
    // Otherwise the least disturbed attempt is used.
    assert_eq!(better(Some(run(0.3, 0)), run(0.5, 0)).stolen_cores, 0.3);
    assert_eq!(better(Some(run(0.5, 0)), run(0.3, 0)).stolen_cores, 0.3);
    assert_eq!(better(Some(run(0.3, 0)), run(0.5, 1)).stolen_cores, 0.5);
}

#[test]
fn a_comparison_that_is_reported_to_stop_keeps_the_slots_that_were_finished() {
    let contender = Contender { name: "a".to_owned(), url: "null:".to_owned(), pids: Vec::new() };
    let stop = Stop::default();
    stop.request();
    let mut heard = Heard(Vec::new());
    let comparison = compare(&options(vec![contender]), &stop, &mut heard).unwrap();
    assert_eq!((comparison.slots.len(), heard.0), (0, vec![format!("1 {LIMIT_NAME}")]));
}

#[test]
fn each_target_is_warmed_before_the_first_round_and_its_runs_say_so() {
    let sleeper = Sleeper::start();
    let contender = Contender { name: "a".to_owned(), url: "null:".to_owned(), pids: vec![sleeper.0.id()] };
    let options = CompareOptions { limit: None, warm_up_runs_max: 3, ..options(vec![contender]) };
    let mut heard = Heard(Vec::new());
    let comparison = compare(&options, &Stop::default(), &mut heard).unwrap();
    let warming = heard.0.iter().take_while(|slot| *slot == "0 a").count();
    assert!((2..=3).contains(&warming), "{:?}", heard.0);
    // A slot disturbed by other load on the machine is repeated.
    let mut rounds = heard.0.split_off(warming);
    rounds.dedup();
    assert_eq!(rounds, ["1 a", "2 a"]);
    let says_so = |slot: &Slot| slot.run.notes.iter().any(|note| note.starts_with("warmed by "));
    assert!(comparison.slots.len() == 2 && comparison.slots.iter().all(says_so));
}

/// Starts a server that responds once, as Redis would, and then exits.
fn responds_once() -> String {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        drop(listener);
        let requested = socket.read(&mut [0; 1024]).unwrap();
        assert!(requested > 0);
        socket.write_all(b"$0\r\n\r\n").unwrap();
    });
    format!("redis://{address}")
}

#[test]
fn what_was_measured_outlasts_a_target_that_fails() {
    let sleeper = Sleeper::start();
    let contender = |name: &str, url| Contender { name: name.to_owned(), url, pids: vec![sleeper.0.id()] };
    let contenders = |first| vec![contender("a", first), contender("b", responds_once())];
    let options = |first| CompareOptions { limit: None, ..options(contenders(first)) };
    let mut heard = Heard(Vec::new());
    let comparison = compare(&options("null:".to_owned()), &Stop::default(), &mut heard).unwrap();
    let measured: Vec<&str> = comparison.slots.iter().map(|slot| slot.run.target.name.as_str()).collect();
    assert_eq!(measured, ["a"]);
    let failure = comparison.failure.as_ref().unwrap();
    assert!(failure.starts_with("b, round 1: no broker at 127.0.0.1:"), "{failure}");
    assert!(comparison.render_text().ends_with(&format!("ended early: {failure}\n")));
    // If no slot was completed, only the error is returned.
    let failed = compare(&options(responds_once()), &Stop::default(), &mut heard);
    assert!(matches!(failed, Err(MeasureError::Target(_))), "{failed:?}");

    let compare = options("null:".to_owned());
    let options = SweepOptions { compare, parameter: "partitions".to_owned(), values: vec![1.0, 3.0] };
    let swept = sweep(&options, &Stop::default(), &mut heard).unwrap();
    assert_eq!((swept.points.len(), swept.points[0].slots.len()), (1, 1));
    assert!(swept.failure.unwrap().starts_with("partitions = 1, b, round 1: no broker at"));
}

#[test]
fn a_sweep_compares_at_every_value() {
    let contender = Contender { name: "null".to_owned(), url: "null:".to_owned(), pids: Vec::new() };
    let compare = CompareOptions { rounds: 1, limit: None, ..options(vec![contender]) };
    let mut options = SweepOptions { compare, parameter: "partitions".to_owned(), values: vec![1.0, 3.0] };
    let mut heard = Heard(Vec::new());
    let swept = sweep(&options, &Stop::default(), &mut heard).unwrap();
    // A slot is measured again if CPU time was stolen.
    heard.0.dedup();
    assert_eq!(heard.0, ["1 partitions = 1, null", "1 partitions = 3, null"]);
    let found: Vec<(f64, &serde_json::Value)> =
        swept.points.iter().map(|point| (point.value, &point.slots[0].run.scenario["partitions"])).collect();
    assert_eq!(found, [(1.0, &1.into()), (3.0, &3.into())]);

    // The last value is invalid, so none of the values is measured.
    options.values = vec![1.0, 0.0];
    assert!(sweep(&options, &Stop::default(), &mut heard).is_err());
    assert_eq!(heard.0.len(), 2);
}
