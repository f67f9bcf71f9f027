//! Tests that defaults parse, and that values parse as users write them.

use ringmain_commands::suggest::nearest;

use super::*;

#[test]
fn every_default_can_be_read_and_names_are_in_order() {
    for key in KEYS {
        assert_eq!((key.check)(key.default), Ok(()), "{}", key.name);
        assert!(key.name.split('.').count() == 2 && key.flag.starts_with("--"), "{}", key.name);
    }
    let sections = |name: &'static str| KEYS.iter().position(|key| key.name.starts_with(name));
    assert!(sections("node.") < sections("listen.") && sections("listen.") < sections("storage."));
}

#[test]
fn variables_have_two_underscores_between_section_and_name() {
    assert_eq!(find("storage.log_size").unwrap().variable(), "RINGMAIN_STORAGE__LOG_SIZE");
}

#[test]
fn mistyped_setting_gets_a_suggestion() {
    let names = || KEYS.iter().map(|key| key.name.to_owned());
    assert_eq!(nearest("storage.logsize", names()).as_deref(), Some("storage.log_size"));
    assert_eq!(nearest("weather", names()), None);
}

#[test]
fn numbers_are_whole_and_fit() {
    assert!((find("node.id").unwrap().check)("4294967295").is_err(), "it stands for no node");
    assert_eq!(parse_number::<u16>("65535"), Ok(u16::MAX));
    assert!(parse_number::<u16>("65536").is_err() && parse_number::<u32>("1.5").is_err());
    assert_eq!(parse_auto("auto", parse_shards), Ok(None));
    assert_eq!(parse_auto("2", parse_shards), Ok(Some(2)));
    assert!(parse_shards("0").is_err() && parse_shards("1025").is_err());
}

#[test]
fn a_time_after_which_data_is_deleted_needs_a_unit() {
    let checks = include_str!("../../../../packaging/helm/ringmain/templates/_checks.tpl");
    for name in [TRASH.name, GROUP_OFFSETS_RETENTION.name, BACKUP_KEEP.name] {
        let check = find(name).unwrap().check;
        assert!(check("7").unwrap_err().contains("needs a unit, as in 7d"), "{name}");
        assert!(check("0.5").is_err() && check("7d").is_ok() && check("7s").is_ok(), "{name}");
        assert!(checks.contains(&format!("{name:?}")), "the Helm chart checks {name}");
    }
    assert_eq!(parse_retention("0"), Ok(Duration::ZERO));
}

#[test]
fn transactions_time_out_as_in_the_coordinator_and_within_the_range_of_kafka() {
    let default = find(TRANSACTION_TIMEOUT_MAX.name).unwrap().default;
    assert_eq!(parse_timeout_max(default), Ok(ringmain_coordinators::transactions::TIMEOUT_MAX_DEFAULT));
    assert_eq!(
        ["0ms", "1ms", "2147483647ms", "25d"].map(|text| parse_timeout_max(text).is_ok()),
        [false, true, true, false]
    );
}

#[test]
fn the_helm_chart_knows_which_settings_take_false_instead_of_off() {
    let chart = include_str!("../../../../packaging/helm/ringmain/templates/statefulset.yaml");
    let booleans = KEYS.iter().filter(|key| key.unit == "true or false");
    let names: Vec<String> = booleans.map(|key| format!("{:?}", key.name)).collect();
    assert!(chart.contains(&format!("(list {})", names.join(" "))), "{names:?}");
}
