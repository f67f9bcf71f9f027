//! Tests of command line parsing: valid input, invalid input, and commands reserved for a later version.

use clap::error::ErrorKind;

use super::*;

fn parse(line: &str) -> Result<Arguments, clap::Error> {
    Arguments::try_parse_from(std::iter::once("ringmain").chain(line.split_whitespace()))
}

fn refusal(line: &str) -> clap::Error {
    parse(line).expect_err(line)
}

#[test]
fn cli_definition_is_consistent() {
    Arguments::command().debug_assert();
}

#[test]
fn the_commands_of_the_contract_are_understood() {
    let lines = [
        "serve --data-dir d --node-id 2 --shards 3 --kafka a:1 --native 127.0.0.1:0 --http a:2 --rpc a:3 --peers 1@a",
        "serve --log info,ringmain=debug",
        "serve --peers 1@a,2@b --accept-loss",
        "serve --spin off --log debug --log-format json --format json --native-shards 7200",
        "demo",
        "demo --for 3 --rate 5000 --data-dir d --format json",
        "topic create orders --partitions 4 --replication-factor 1 --config a=b --config c=d",
        "topic list --format json",
        "topic describe orders --broker a:1,b:2 --timeout 5",
        "topic alter orders --set a=b --unset c",
        "topic add-partitions orders --partitions 8",
        "topic delete orders",
        "topic produce orders -K : -p 3 -H a=b -H c=d -Z -D \\x00 --acks all -z zstd --report",
        "topic produce orders -k key --acks 1 file another",
        "topic produce orders -K - -D --",
        "topic consume orders -p 1,2 -p 3 --from -10 --to end -n 5 -f %o",
        "topic consume orders --from @-1h -e --format json",
        "topic produce orders --transactional-id t --transaction-timeout 5m",
        "backup now",
        "backup now --full",
        "backup gaps --acknowledge",
        "backup list --from s3://bucket/prefix",
        "mirror acknowledge old",
        "mirror resume old",
        "backup list --format json",
        "backup verify --at 2026-01-31T12:00 --read",
        "backup restore orders --as old --at -1h",
        "tier status",
        "tier claim --timeout 1m",
        "txn list --open",
        "txn describe t --format json",
        "txn abort t",
        "bench limit --dir d",
        "bench run --target ringmain://a:1 --connections 8 --rate 500 --record-bytes 1 --batch-records 2",
        "bench run --broker a:1 --duration 60s --warm-up 5 --acks all --partitions 4 --verify",
        "bench run orders.toml --target null: --saturate --keys zipf:100 -z lz4 --linger 5ms --save d --format json",
        "bench compare orders.toml --target a=ringmain://h:1 --target b=null: --pid a=7 --rounds 5 --no-limit",
        "debug log d/logs/0000000007-0003-000012.log",
        "debug segment 00000000000000004711.log --format json",
        "debug segment 00000000000000004711.log --export d",
        "debug verify data --format json",
        "cluster info --format json",
        "cluster health --wait 5 --broker a:1",
        "acl allow --user ann --operation read,describe-configs --topic orders- --prefix --broker a:1",
        "acl deny --user * --operation all --group g --host 10.0.0.1",
        "acl remove --user ann --operation write --transactional-id t --as root --password-file f",
        "acl allow --user ann --operation alter --cluster",
        "acl list --user ann --format json",
        "acl trial off --as root --password-file f",
        "serve --config ringmain.toml",
        "config print --origin --config ringmain.toml",
        "config lint ringmain.toml",
        "completions zsh",
        "tune check --dir d --capture host.json",
        "tune check --from host.json --format json",
        "tune apply --yes --only disk_scheduler,swap --record r.json",
        "tune revert --format json",
        "tune disk --dir d --dry-run",
        "serve --groups-in-flight 8 --group-size 256KiB",
        "bench pair --pairs 10 --spin 500 --dir d",
    ];
    for line in lines {
        if let Err(error) = parse(line) {
            panic!("{line}: {error}");
        }
    }
}

#[test]
fn invalid_arguments_are_refused() {
    let lines = [
        "serve --shards 0",
        "serve --native nowhere",
        "topic create",
        "backup restore orders",
        "backup verify --at yesterday",
        "topic create orders --partitions 0",
        "topic create orders --partitions 1 --config a",
        "topic alter orders",
        "topic produce orders -K : -k a",
        "topic produce orders --acks 2",
        "topic produce orders -z rar",
        "topic produce orders -D \\0x",
        "topic consume orders --from yesterday",
        "topic consume orders -e --to 5",
        "topic consume orders -f %q",
        "debug log",
        "debug segment a b",
        "debug verify",
        "acl allow --user ann --operation read",
        "acl allow --user ann --operation fly --topic orders",
        "acl allow --user ann --operation read --topic a --group b",
        "topic list --timeout 0",
        "topic list --broker a:x",
        "topic list --format yaml",
        "topic list --unknown",
        "serve --log loud=very=much",
        "serve --log loud",
        "serve --log info,loud",
        "topic produce orders -H nohdr",
        "topic produce orders -H =value",
        "tune apply --only luck",
        "tune check --from host.json --dir d",
        "serve --groups-in-flight 0",
        "serve --group-size 2MiB",
    ];
    for line in lines {
        assert_eq!(refusal(line).exit_code(), 2, "{line}");
    }
}

#[test]
fn mistyped_command_gets_a_suggestion() {
    for (line, meant) in
        [("topic crate orders", "create"), ("topik list", "topic"), ("serve --data-dri x", "--data-dir")]
    {
        let error = refusal(line);
        assert!(error.to_string().contains(meant), "{line}: {error}");
    }
}

#[test]
fn an_option_that_does_not_exist_is_not_offered_as_a_value() {
    let line = ["ringmain", "topic", "produce", "-t", "orders"];
    let error = Arguments::try_parse_from(line).expect_err("no such option");
    assert_eq!(
        usage_failure(&error, &line.map(OsString::from)),
        Failure::usage("unexpected argument '-t' found").hint("see `ringmain topic produce --help`")
    );
}

#[test]
fn a_verb_without_its_noun_is_found() {
    assert_eq!(suggest_command("produce").as_deref(), Some("did you mean `ringmain topic produce`?"));
    assert_eq!(suggest_command("health").as_deref(), Some("did you mean `ringmain cluster health`?"));
    // Commands that this version lacks are not suggested.
}

#[test]
fn error_refers_to_the_help_of_the_intended_command() {
    let help = |line: &str| {
        let arguments: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        help_hint(&arguments)
    };
    assert_eq!(help("ringmain topic create orders --partitions two"), "see `ringmain topic create --help`");
    assert_eq!(help("ringmain --log debug topic list x"), "see `ringmain topic list --help`");
    assert_eq!(help("ringmain --format=json tpic"), "see `ringmain --help`");
}

/// Users who look up a command want an example to copy.
#[test]
fn every_help_has_an_example() {
    fn check(command: &clap::Command, path: &str) {
        let path = format!("{path} {}", command.get_name());
        let mut verbs = command.get_subcommands().filter(|verb| !verb.is_hide_set()).peekable();
        if verbs.peek().is_none() {
            let message = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(message.contains("Example") && message.contains(path.trim()), "{path}: {message}");
        }
        // The benchmarks have their examples in the README, along with the results.
        verbs.filter(|verb| verb.get_name() != "bench").for_each(|verb| check(verb, &path));
    }
    check(&Arguments::command(), "");
}

/// Help is wrapped at the terminal width, and a wrapped example cannot be pasted.
#[test]
fn every_example_fits_a_terminal() {
    const COLUMNS_USUAL: usize = 80;
    fn check(command: &clap::Command) {
        let message = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let examples = message.lines().filter(|line| line.starts_with("  ") || line.starts_with("Example:"));
        for line in examples {
            let columns = line.chars().count();
            assert!(columns <= COLUMNS_USUAL, "{}: {columns} columns: {line}", command.get_name());
        }
        command.get_subcommands().for_each(check);
    }
    check(&Arguments::command());
}

#[test]
fn unknown_level_error_lists_the_valid_levels() {
    let message = refusal("serve --log loud").to_string();
    assert!(message.contains("error, warn, info, debug or trace"), "{message}");
}

#[test]
fn help_and_version_are_no_failures() {
    for line in ["--help", "topic produce --help", "topic consume --help", "serve --help", "bench run --help"]
    {
        assert_eq!(refusal(line).kind(), ErrorKind::DisplayHelp, "{line}");
    }
    assert_eq!(refusal("--version").kind(), ErrorKind::DisplayVersion);
}

#[test]
fn json_output_is_detected_before_parsing() {
    let wants = |line: &str| {
        let arguments: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        wants_json(&arguments)
    };
    assert!(wants("ringmain topic lst --format json"));
    assert!(wants("ringmain --format=json topic"));
    assert!(!wants("ringmain topic produce --format text json"));
    assert!(!wants("ringmain topic produce t -- --format json"));
}
