//! Tests the checks against captured or hand-written hosts; see `fixtures/README.md`.

use std::collections::BTreeSet;

use super::*;

const NVME_SERVER: &str = include_str!("../../fixtures/nvme-server.json");
const CLOUD_VM: &str = include_str!("../../fixtures/cloud-vm.json");
const LAPTOP: &str = include_str!("../../fixtures/laptop.json");
const CONTAINER: &str = include_str!("../../fixtures/container.json");

fn capture(fixture: &str) -> Capture {
    serde_json::from_str(fixture).expect("fixtures are captures")
}

/// Returns the problems found, as `name subject: current`, worst first.
fn costly(fixture: &str) -> Vec<String> {
    let findings = check(&capture(fixture));
    let costly = findings.iter().filter(|finding| matches!(finding.verdict, Verdict::Costs { .. }));
    costly
        .map(|Finding { check, subject, current, .. }| format!("{} {subject}: {current}", check.name))
        .collect()
}

fn unknown(fixture: &str) -> Vec<&'static str> {
    let findings = check(&capture(fixture));
    findings
        .iter()
        .filter(|finding| finding.verdict == Verdict::Unknown)
        .map(|finding| finding.check.name)
        .collect()
}

/// Returns the settings that the named check recommends writing.
fn settings(fixture: &str, name: &str) -> Vec<(String, String)> {
    let findings = check(&capture(fixture));
    let fixes = findings.iter().filter(|finding| finding.check.name == name).filter_map(Finding::fix);
    let settings = fixes.flat_map(|fix| match fix {
        Fix::Settings(settings) => settings.clone(),
        Fix::ByHand(message) => panic!("by hand: {message}"),
    });
    settings.map(|Setting { path, value }| (path, value)).collect()
}

#[test]
fn a_server_with_two_sockets() {
    assert_eq!(
        costly(NVME_SERVER),
        [
            "idle_states : up to 133 µs to leave",
            "governor : powersave",
            "numa_balancing : 2 nodes, on",
            "interrupts enp65s0f0: all 16 to core 0",
            "disk_merges nvme0n1: nomerges 0",
            "hardware_threads : 16 threads on 8 cores",
        ]
    );
    assert_eq!(unknown(NVME_SERVER), [""; 0]);
    let idle = settings(NVME_SERVER, "idle_states");
    assert_eq!(idle.len(), 16);
    assert_eq!(idle[0], ("/sys/devices/system/cpu/cpu0/cpuidle/state3/disable".to_owned(), "1".to_owned()));
    let cores: BTreeSet<String> =
        settings(NVME_SERVER, "interrupts").into_iter().map(|(_, core)| core).collect();
    assert_eq!(cores.len(), 16);
}

#[test]
fn a_virtual_machine_with_virtio() {
    assert_eq!(
        costly(CLOUD_VM),
        [
            "mount_discard /: discard",
            "disk_write_cache vda: write back without FUA",
            "disk_scheduler vda: mq-deadline",
            "disk_merges vda: nomerges 0",
            "reserved_ports : none",
            "network_queues eth0: 1 for 2 cores",
        ]
    );
    assert_eq!(unknown(CLOUD_VM), ["idle_states", "governor"]);
    let scheduler = ("/sys/block/vda/queue/scheduler".to_owned(), "none".to_owned());
    assert_eq!(settings(CLOUD_VM, "disk_scheduler"), [scheduler]);
}

#[test]
fn a_disk_that_rotates_keeps_its_scheduler_and_its_merges() {
    let looked_at = |disk: &str, scheduler: &str| {
        let queue = |file: &str| format!("/sys/block/{disk}/queue/{file}");
        let files = [("rotational", "1"), ("scheduler", scheduler), ("nomerges", "0")];
        let files = files.map(|(file, text)| (queue(file), text.to_owned())).into();
        let capture = Capture { disks: vec![disk.to_owned()], files, ..Capture::default() };
        let findings = check(&capture);
        let costs = findings.iter().filter(|finding| matches!(finding.verdict, Verdict::Costs { .. }));
        let wanted = costs.filter_map(|finding| match finding.fix()? {
            Fix::Settings(settings) => Some(settings[0].value.clone()),
            Fix::ByHand(_) => None,
        });
        wanted.collect::<Vec<_>>()
    };
    assert_eq!(looked_at("sda", "none [mq-deadline] bfq"), [""; 0]);
    assert_eq!(looked_at("sda", "[none] mq-deadline"), ["mq-deadline"]);
    assert_eq!(looked_at("sda", "[none]"), [""; 0], "there is no other");
    assert_eq!(looked_at("vda", "none [mq-deadline]"), ["none", "1"], "its host knows better");
}

#[test]
fn a_laptop_that_saves_power() {
    assert_eq!(
        costly(LAPTOP),
        [
            "mount_discard /: discard",
            "swap : in use, vm.swappiness 60",
            "huge_pages : always, and made room for at once",
            "idle_states : up to 1048 µs to leave",
            "governor : powersave",
            "disk_scheduler nvme0n1: mq-deadline",
            "disk_merges nvme0n1: nomerges 0",
            "hardware_threads : 8 threads on 4 cores",
            "clock_source : hpet",
            "network_queues wlan0: 1 for 8 cores",
        ]
    );
    // Shards 0 to 3 would share two cores.
    let threads =
        check(&capture(LAPTOP)).into_iter().find(|finding| finding.check.name == "hardware_threads");
    let message = "ringmain serve --shards 4 --no-pin, or nosmt among the kernel's arguments".to_owned();
    assert_eq!(threads.as_ref().and_then(Finding::fix), Some(&Fix::ByHand(message)));
}

#[test]
fn a_container_that_may_not_use_io_uring() {
    assert_eq!(
        costly(CONTAINER),
        [
            "open_files : 1024",
            "filesystem /: overlay",
            "io_uring : refused to this process by a seccomp filter (EPERM)",
            "locked_memory : 65536",
        ]
    );
    let unseen: BTreeSet<&str> = unknown(CONTAINER).into_iter().collect();
    let wanted = [
        "busy_polling",
        "disk_merges",
        "disk_scheduler",
        "disk_write_cache",
        "governor",
        "hardware_threads",
        "idle_states",
        "interrupts",
        "network_queues",
        "reserved_ports",
    ];
    assert_eq!(unseen, BTreeSet::from(wanted));
}

#[test]
fn a_host_that_shows_nothing_is_unknown_all_over() {
    let findings = check(&Capture::default());
    assert_eq!(findings.len(), CHECKS.len());
    assert!(findings.iter().all(|finding| finding.verdict == Verdict::Unknown), "{findings:?}");
}

#[test]
fn a_switch_for_io_uring_is_turned_back_on() {
    let mut capture = capture(CLOUD_VM);
    capture.ring = "EPERM".to_owned();
    capture.files.insert("/proc/sys/kernel/io_uring_disabled".to_owned(), "2".to_owned());
    let findings = check(&capture);
    let ring = findings.iter().find(|finding| finding.check.name == "io_uring").unwrap();
    assert_eq!(ring.current, "switched off (io_uring_disabled = 2)");
    assert!(matches!(ring.fix(), Some(Fix::Settings(settings)) if settings[0].value == "0"));
}

#[test]
fn ports_of_nodes_are_reserved_beside_those_of_others() {
    let wanted = |given_out: &str, reserved: &str| {
        let files = [("ip_local_port_range", given_out), ("ip_local_reserved_ports", reserved)];
        let files = files.map(|(name, text)| (format!("/proc/sys/net/ipv4/{name}"), text.to_owned()));
        let findings = check(&Capture { files: files.into(), ..Capture::default() });
        let finding = findings.iter().find(|finding| finding.check.name == "reserved_ports");
        match finding.and_then(Finding::fix) {
            Some(Fix::Settings(settings)) => Some(settings[0].value.clone()),
            _ => None,
        }
    };
    let value = |text: &str| Some(text.to_owned());
    assert_eq!(wanted("32768\t60999", ""), value("33092,33100-33163"));
    assert_eq!(wanted("32768\t60999", "80,33093-33101"), value("80,33092-33163"));
    assert_eq!(wanted("32768\t60999", "33000-34000"), None);
    assert_eq!(wanted("49152\t65535", ""), None, "nobody is given them");
}

#[test]
fn names_are_unique_and_every_effect_has_a_source() {
    let names: BTreeSet<&str> = CHECKS.iter().map(|check| check.name).collect();
    assert_eq!(names.len(), CHECKS.len());
    assert!(CHECKS.iter().all(|check| !check.source.is_empty() && !check.effect.is_empty()));
}
