//! Tests of how `serve` interprets its settings.

use clap::Parser;
use ringmain_wire::ids::NodeId;

use super::*;

#[derive(Debug, Parser)]
struct Line {
    #[command(flatten)]
    serve: ServeArguments,
}

fn options(arguments: &[&str]) -> Result<Setup, Failure> {
    let line = Line::try_parse_from([&["serve"], arguments].concat());
    let line = line.map_err(|error| Failure::usage(error.to_string()))?;
    let values = Values::resolve(&line.serve.settings.0, std::iter::empty(), None)?;
    setup(&line.serve, &values, 4)
}

#[test]
fn the_defaults_are_those_of_the_contract() {
    let options = options(&[]).expect("no flag is needed");
    assert_eq!(options.data_dir, PathBuf::from("./ringmain-data"));
    assert_eq!((options.node, options.shards), (NodeId(1), 4));
    assert_eq!((options.native, options.native_shards), (NATIVE_DEFAULT, Some(7100)));
    assert_eq!((options.spin, options.pin_cores, options.json), (Duration::ZERO, true, false));
    assert_eq!(options.warnings, Vec::<String>::new());
}

#[test]
fn the_ports_of_shards_follow_the_native_port() {
    let base = |arguments: &[&str]| options(arguments).map(|options| options.native_shards).ok().flatten();
    assert_eq!(base(&["--native", "127.0.0.1:0"]), None);
    assert_eq!(base(&["--native", "127.0.0.1:9999"]), None);
    assert_eq!(base(&["--native", "127.0.0.1:9999", "--native-shards", "9100"]), Some(9100));
    assert_eq!(base(&["--native-shards", "0"]), None);
}

#[test]
fn settings_without_a_listener_are_warned_of_once_each() {
    let options = options(&["--kafka", "0.0.0.0:9092", "--http", "0.0.0.0:0", "--native", "0.0.0.0:7092"]);
    let warnings = options.expect("flags of the contract").warnings;
    assert_eq!(warnings.len(), 3, "{warnings:?}");
    assert!(
        warnings[0].contains("--native 0.0.0.0")
            && warnings[1].contains("--kafka 0.0.0.0")
            && warnings[2].contains("--http 0.0.0.0")
    );
}

#[test]
fn required_authentication_warns_of_readable_passwords() {
    let warnings = |flags: &[&str]| options(flags).expect("flags of the contract").warnings;
    let wide = ["--native", "0.0.0.0:7092", "--http", "0.0.0.0:0", "--auth", "required"];
    let reported = warnings(&wide);
    assert!(matches!(reported.as_slice(), [one] if one.contains("passwords")), "{reported:?}");
    assert_eq!(warnings(&wide[4..]), Vec::<String>::new());
}

#[test]
fn http_uses_its_default_port_unless_it_is_taken_and_was_not_requested() {
    let values = |flags: &[(&'static str, &str)]| {
        let flags = flags.iter().map(|&(name, text)| (name, text.to_owned())).collect();
        Values::resolve(&flags, std::iter::empty(), None).expect("settings")
    };
    let served = |flags: &[(&'static str, &str)]| http(&values(flags));
    let http = |address: &str, or_any_port| {
        Ok(Some(HttpSetup { address: address.parse().expect("an address"), or_any_port, rate: None }))
    };
    assert_eq!(served(&[]), http("127.0.0.1:8080", true));
    assert_eq!(served(&[("listen.http", "127.0.0.1:8080")]), http("127.0.0.1:8080", false));
    assert_eq!(served(&[("listen.http", "off")]), Ok(None));
    assert_eq!(options(&["--http-names", "a, b,"]).expect("valid names").http_names, ["a", "b"]);
}

#[test]
fn more_shards_than_cores_are_not_pinned() {
    let crowded = options(&["--shards", "5"]).expect("a flag of the contract");
    assert!(!crowded.pin_cores);
    assert_eq!(crowded.warnings, ["--shards 5: this host has 4 cores, the shards take turns on them"]);
    assert!(!options(&["--shards", "2", "--no-pin"]).expect("a flag of the contract").pin_cores);
    assert!(options(&["--shards", "0"]).is_err());
}

#[test]
fn nodes_on_one_host_are_not_pinned_to_the_same_core() {
    let is_pinned =
        |peers: &str| options(&["--shards", "1", "--peers", peers]).expect("flags of the contract").pin_cores;
    assert!(!is_pinned("1@127.0.0.1:5,2@127.0.0.1:6"));
    assert!(!is_pinned("1@broker:5,2@broker:6"));
    assert!(is_pinned("1@10.0.0.1:5,2@10.0.0.2:5"));
    let with_cores = options(&["--shards", "1", "--cores", "2-3", "--peers", "1@broker:5,2@broker:6"]);
    assert!(with_cores.expect("valid flags").pin_cores);
}

#[test]
fn far_more_shards_than_cores_are_refused() {
    assert!(options(&["--shards", "8"]).is_ok());
    let refused = Failure::usage("--shards 9: this host has 4 cores");
    let refused = refused.hint("use at most 8, or leave --shards out");
    assert_eq!(options(&["--shards", "9"]).map(drop), Err(refused));
}

#[test]
fn shard_ports_stay_in_range_and_skip_the_shared_one() {
    let check = |base: &str, native: &str| {
        options(&["--native-shards", base, "--native", native]).map(|options| options.native_shards)
    };
    assert_eq!(check("7088", "127.0.0.1:7092"), Ok(Some(7088)));
    assert_eq!(check("7093", "127.0.0.1:7092"), Ok(Some(7093)));
    for base in ["7089", "7092"] {
        assert!(check(base, "127.0.0.1:7092").is_err(), "{base}");
    }
    assert_eq!(check("65532", "127.0.0.1:0"), Ok(Some(65532)));
    let refused = Failure::usage("--native-shards 65533: 4 ports from there on end at 65536");
    let hint = "ports end at 65535; use a lower BASE, or 0 for any free ports";
    assert_eq!(check("65533", "127.0.0.1:0"), Err(refused.hint(hint)));
}

#[test]
fn the_scrub_has_a_rate_and_a_period_or_is_off() {
    let scrub = |arguments: &[&str]| {
        options(arguments).map(|options| (options.upkeep.scrub_bytes_per_second, options.upkeep.scrub_every))
    };
    let day = Duration::from_secs(86_400);
    assert_eq!(scrub(&[]), Ok((16 << 20, Some(day))));
    assert_eq!(scrub(&["--scrub-rate", "1MiB", "--scrub-every", "1w"]), Ok((1 << 20, Some(7 * day))));
    assert_eq!(scrub(&["--scrub-every", "off"]), Ok((16 << 20, None)));
    assert!(scrub(&["--scrub-every", "59s"]).is_err() && scrub(&["--scrub-every", "often"]).is_err());
    let refused = Failure::usage("--scrub-rate 1: segments are read at 65536 bytes a second or more");
    let hint = "use --scrub-rate 64KiB or more, or --scrub-every off";
    assert_eq!(scrub(&["--scrub-rate", "1"]), Err(refused.hint(hint)));
}

#[test]
fn a_node_with_peers_keeps_the_id_in_its_directory() {
    use ringmain_server::boot::disk::DataDirectory;
    use ringmain_server::boot::{BootOptions, Entropy, boot};

    let root = tempfile::tempdir().unwrap();
    let flags = ["--data-dir", root.path().to_str().unwrap(), "--peers", "1@127.0.0.1:5,2@127.0.0.1:6"];
    assert_eq!(options(&flags).unwrap().node, NodeId(1));
    let entropy = Entropy { cluster_id: [1; 16], disk_id: [2; 16], salt: ringmain_wal::group::LogSalt(3) };
    let now = ringmain_wire::ids::TimestampMs(0);
    let first = BootOptions { node: NodeId(2), shards: 1, tail_bytes_max: 1 << 20, now, entropy };
    assert!(boot(&mut DataDirectory::lock(root.path()).unwrap(), first, &mut |_| ()).is_ok());
    assert_eq!(options(&flags).unwrap().node, NodeId(2));
    assert_eq!(
        options(&[&flags[..], &["--node-id", "1"]].concat()).unwrap().node,
        NodeId(1),
        "a start refuses that"
    );
}
