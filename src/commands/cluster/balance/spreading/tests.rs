//! Examples and properties of the planner.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

fn on(nodes: &[u32], load: u64) -> Partition {
    Partition { nodes: nodes.iter().copied().map(NodeId).collect(), load, topic: 0, bytes: 0 }
}

fn racks(racks: &[&'static str]) -> Vec<Location<'static>> {
    let location = |(node, rack): (u32, &&'static str)| Location {
        node: NodeId(node),
        rack: Some(*rack).filter(|rack| !rack.is_empty()),
        host: None,
    };
    (1..).zip(racks).map(location).collect()
}

fn counts(partitions: &[Partition], role: Role, nodes: u32) -> Vec<usize> {
    let count = |node| {
        partitions.iter().filter(|partition| role.of(&partition.nodes).contains(&NodeId(node))).count()
    };
    (1..=nodes).map(count).collect()
}

#[test]
fn a_new_node_gets_its_part_and_what_is_even_stays() {
    let nodes = racks(&["", "", "", ""]);
    let after = spread(&nodes, vec![on(&[1, 2, 3], 0); 12]);
    assert_eq!((counts(&after, Role::Replica, 4), counts(&after, Role::Leader, 4)), (vec![9; 4], vec![3; 4]));
    assert_eq!(spread(&nodes, after.clone()), after);
}

#[test]
fn partitions_with_a_replica_on_a_node_that_is_down_stay_and_count() {
    let before = [vec![on(&[1, 4], 0); 2], vec![on(&[1, 2], 0); 2]].concat();
    let after = spread(&racks(&["", "", ""]), before.clone());
    assert_eq!(after[..2], before[..2]);
    assert_eq!(counts(&after, Role::Replica, 4), [2; 4]);
}

#[test]
fn partitions_with_all_the_load_do_not_stay_on_one_node() {
    let before = [vec![on(&[1], 500); 2], vec![on(&[2], 0); 2]].concat();
    let after = spread(&racks(&["", ""]), before);
    assert_ne!(after[0].nodes, after[1].nodes);
    assert_eq!(counts(&after, Role::Replica, 2), [2, 2]);
}

#[test]
fn replicas_leave_a_rack_that_has_two_and_never_join_one() {
    let after = spread(&racks(&["a", "a", "b", "b", "c", "c"]), vec![on(&[1, 2, 3], 0); 6]);
    for Partition { nodes, .. } in &after {
        let mut racks: Vec<u32> = nodes.iter().map(|node| node.get().div_ceil(2)).collect();
        racks.sort_unstable();
        assert_eq!(racks, [1, 2, 3]);
    }
    assert_eq!(counts(&after, Role::Replica, 6), [3; 6]);
}

#[test]
fn replicas_leave_a_host_that_has_two_with_no_racks_or_too_few() {
    for names in [[""; 6], ["a", "a", "a", "a", "b", "b"]] {
        let hosts = racks(&names).into_iter().zip(["x", "x", "y", "y", "z", "z"]);
        let nodes: Vec<_> = hosts.map(|(location, host)| Location { host: Some(host), ..location }).collect();
        let after = spread(&nodes, vec![on(&[1, 2, 5], 0); 6]);
        for Partition { nodes, .. } in &after {
            assert_eq!(
                nodes.iter().map(|node| node.get().div_ceil(2)).collect::<BTreeSet<_>>().len(),
                3,
                "{nodes:?}"
            );
        }
        assert_eq!(counts(&after, Role::Replica, 6), [3; 6]);
        assert_eq!(spread(&nodes, after.clone()), after);
    }
}

fn stored(partitions: &[Partition], node: u32) -> u64 {
    partitions
        .iter()
        .filter(|partition| partition.nodes.contains(&NodeId(node)))
        .map(|partition| partition.bytes)
        .sum()
}

#[test]
fn empty_partitions_do_not_make_up_for_large_ones() {
    let partition = |topic| match topic {
        0..2 => Partition { topic, bytes: 1 << 30, ..on(&[1], 0) },
        _ => Partition { topic, ..on(&[2], 0) },
    };
    let after = spread(&racks(&["", ""]), (0..100).map(partition).collect());
    assert_eq!((stored(&after, 2), counts(&after, Role::Replica, 2)), (1 << 30, vec![50, 50]));
}

#[test]
fn a_large_cluster_copies_little_more_than_its_new_nodes_need_and_ignores_small_changes() {
    let nodes = racks(&["a", "b", "c"].repeat(4));
    for per_topic in [1, 20, 20_000] {
        let partition = |index: u32| Partition {
            topic: index as usize / per_topic,
            bytes: (u64::from(index) * 7_919 % 1_000).pow(3),
            ..on(&[0, 1, 2].map(|replica| (index + replica) % 9 + 1), u64::from(index % 97))
        };
        let before: Vec<Partition> = (0..20_000).map(partition).collect();
        let mut after = spread(&nodes, before.clone());
        let average = (1..=12).map(|node| stored(&after, node)).sum::<u64>() / 12;
        assert!((1..=12).all(|node| stored(&after, node).abs_diff(average) < average / 20), "{per_topic}");
        let copied = |(before, after): (&Partition, &Partition)| {
            after.bytes * after.nodes.iter().filter(|node| !before.nodes.contains(node)).count() as u64
        };
        let copied: u64 = before.iter().zip(&after).map(copied).sum();
        assert!(copied < 3 * average * 11 / 10, "{per_topic}: {copied} for 3 times {average}");
        after.iter_mut().step_by(7).for_each(|partition| partition.bytes += partition.bytes / 20);
        assert!(spread(&nodes, after.clone()) == after, "{per_topic}");
    }
}

/// Generates a number of nodes, and topics that are placed on them at random.
fn clusters() -> impl Strategy<Value = (u32, Vec<Partition>)> {
    (1..=8_u32).prop_flat_map(|count| {
        let amount = || prop_oneof![Just(0), 0..1_000_u64, 0..1_u64 << 40];
        let partition = (Just((1..=count).collect::<Vec<_>>()).prop_shuffle(), amount(), amount());
        let topic = (1..=count.min(4) as usize, prop::collection::vec(partition, 1..16));
        prop::collection::vec(topic, 0..6).prop_map(move |topics| {
            let mut all = Vec::new();
            for (topic, (replicas, partitions)) in topics.into_iter().enumerate() {
                for (nodes, bytes, load) in partitions {
                    all.push(Partition { topic, bytes, ..on(&nodes[..replicas], load) });
                }
            }
            (count, all)
        })
    })
}

proptest! {
    #[test]
    fn without_racks_every_topic_is_even((count, before) in clusters()) {
        let nodes = racks(&vec![""; count as usize]);
        let after = spread(&nodes, before);
        for topic in after.chunk_by(|a, b| a.topic == b.topic) {
            for role in [Role::Replica, Role::Leader] {
                let counts = counts(topic, role, count);
                prop_assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1, "{role:?}: {counts:?}");
            }
        }
        prop_assert_eq!(spread(&nodes, after.clone()), after);
    }

    #[test]
    fn plans_are_valid_use_all_racks_and_are_final(
        (count, before) in clusters(),
        names in prop::collection::vec(prop::sample::select(vec!["a", "b", "c"]), 8),
        down in 0..2_u32,
    ) {
        let names = &names[..(count - down) as usize];
        let nodes = racks(names);
        let after = spread(&nodes, before.clone());
        for (before, after) in before.iter().zip(&after) {
            if before.nodes.iter().any(|node| node.get() > count - down) {
                prop_assert_eq!(before, after);
                continue;
            }
            prop_assert_eq!(BTreeSet::from_iter(&after.nodes).len(), before.nodes.len());
            let used: BTreeSet<_> = after.nodes.iter().map(|node| names[node.get() as usize - 1]).collect();
            prop_assert_eq!(used.len(), BTreeSet::from_iter(names).len().min(after.nodes.len()));
        }
        prop_assert_eq!(spread(&nodes, after.clone()), after);
    }
}
