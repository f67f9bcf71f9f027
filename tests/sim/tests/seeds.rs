//! Runs a few seeds of each simulator. Use `cargo sim` for thousands.
//!
//! These are integration tests because unit tests would compile both simulators, the largest part of the library, a second time.

use ringmain_sim::cluster::scenarios::SCENARIOS;
use ringmain_sim::{Coverage, cluster, run};

#[test]
fn a_seed_decides_everything() {
    for seed in 0..12 {
        let (first, second) = (run(seed), run(seed));
        assert_eq!((first.trace_hash, first.events), (second.trace_hash, second.events), "seed {seed}");
    }
    assert_ne!(run(1).trace_hash, run(2).trace_hash);
}

#[test]
fn a_hundred_seeds_violate_no_invariant() {
    let mut met = Coverage::default();
    for seed in 0..100 {
        let outcome = run(seed);
        met.add(&outcome.coverage);
        assert_eq!(outcome.failure, None, "seed {seed}");
    }
    assert!(met.acknowledged > 1_000 && met.kills > 0 && met.power_losses > 0, "{met:?}");
    assert!(met.compactions > 100 && met.compacted_away_bytes > 100_000, "{met:?}");
}

#[test]
fn a_cluster_loses_nothing_and_converges() {
    for seed in 0..2 {
        let outcome = cluster::run(seed);
        assert_eq!(outcome.failure, None, "seed {seed}");
        assert!(outcome.acknowledged > 0, "seed {seed}");
        assert_eq!(outcome.trace_hash, cluster::run(seed).trace_hash, "seed {seed}");
    }
}

#[test]
fn known_data_loss_scenarios_lose_nothing() {
    for scenario in SCENARIOS {
        for seed in 0..1 {
            let outcome = cluster::run_scenario(scenario, seed);
            assert_eq!(outcome.failure, None, "{} with seed {seed}", scenario.name);
            assert!(outcome.acknowledged > 0, "{} with seed {seed}", scenario.name);
        }
    }
}

#[test]
fn a_cluster_with_changing_nodes_and_replicas_loses_nothing() {
    // The last seeds have found violations in the past.
    for seed in (0..8).chain([2665, 2893, 12085, 15604, 22092, 43188]) {
        let outcome = cluster::run_growing(seed);
        assert_eq!(outcome.failure, None, "seed {seed}");
        assert!(outcome.acknowledged > 0, "seed {seed}");
    }
}

#[test]
fn transactions_are_whole_or_absent() {
    // In seed 160 a node is asked for offsets before it knows the topic that stores them.
    for seed in (0..8).chain([160]) {
        let outcome = cluster::run_transactions(seed);
        assert_eq!(outcome.failure, None, "seed {seed}");
        assert!(outcome.met.contains_key("transaction committed"), "seed {seed}");
    }
    assert_eq!(cluster::run_transactions(0).trace_hash, cluster::run_transactions(0).trace_hash);
}

#[test]
fn a_transaction_that_a_late_request_ends_is_noticed() {
    let mut failures = (0..40).filter_map(|seed| cluster::run_careless_transactions(seed).failure);
    let is_torn = |what: &str| what.starts_with("transaction ") && what.contains("; but ");
    assert!(failures.any(|(violation, _)| is_torn(&violation.what)));
}

#[test]
fn disk_copies_stay_out_and_nodes_are_found_at_new_addresses() {
    let mut unmet = cluster::identity::WANTED.to_vec();
    for seed in 0..100 {
        let outcome = cluster::identity::run(seed);
        assert_eq!(outcome.failure, None, "seed {seed}");
        unmet.retain(|what| !outcome.met.contains_key(what));
        if unmet.is_empty() {
            return;
        }
    }
    panic!("no seed has met {unmet:?}");
}

/// Makes a test of each of these [`cluster::checks`].
macro_rules! checks {
    ($($name:ident,)*) => {$(
        #[test]
        fn $name() {
            cluster::checks::$name();
        }
    )*};
}

checks! {
    leaders_move_once_to_the_node_that_reaches_all,
    a_node_with_an_empty_disk_permits_nothing_that_the_cluster_forbids,
    a_node_that_was_away_serves_no_deleted_user,
    a_node_without_auth_enforces_the_permissions_of_its_cluster,
    a_reader_that_is_given_nothing_more_is_noticed_before_another_one_reads,
    a_node_that_is_cut_off_gives_nobody_a_deleted_topic,
    new_partitions_avoid_a_node_that_is_down_also_if_no_running_process_has_heard_it,
    a_replaced_disk_is_repaired_whatever_throttle_a_move_has_and_is_reported_until_then,
    a_leader_slows_down_the_producers_of_another_node_until_it_is_killed_and_nothing_is_lost,
    a_forwarding_node_throttles_a_spike_and_nothing_is_lost_when_it_is_killed,
    by_default_a_bulk_load_keeps_its_rate_and_nothing_is_lost_when_its_leader_is_killed,
    a_created_topic_that_is_missing_is_detected,
}
