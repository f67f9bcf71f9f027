//! Tests of whom a replica votes for, and what it does afterwards.

use ringmain_wal::state::Vote;

use super::*;
use crate::replica::message::{Append, Body};
use crate::replica::position::Position;

/// Delivers a message to the third node from node `from`, which is in `epoch`.
fn report(cluster: &mut Cluster, from: usize, epoch: LeaderEpoch, body: Body) {
    let message = Message { partition: ID, epoch, from: cluster.members[from].copy, body };
    cluster.hear(from, 2, message);
}

/// Returns the third node's epoch plus `epochs`.
fn later(cluster: &Cluster, epochs: i32) -> LeaderEpoch {
    LeaderEpoch(cluster.members[2].replicas.epoch(ID).unwrap().get() + epochs)
}

/// Returns a position beyond the end of every log.
fn ahead(epoch: LeaderEpoch) -> Position {
    Position { epoch, offset: Offset(9) }
}

#[test]
fn follower_votes_for_no_other_replica_in_its_leaders_epoch() {
    for has_leader in [false, true] {
        let mut cluster = Cluster::new(47, NODES);
        cluster.heal();
        let epoch = later(&cluster, 1);
        if has_leader {
            // The follower lacks the preceding entries, so its own log does not show that the epoch has started.
            let append = Append {
                round: 0,
                previous: ahead(epoch),
                entries: Vec::new().into(),
                high_watermark: Offset(0),
                log_start: Offset(0),
                forgotten_upto: Offset(0),
            };
            report(&mut cluster, 0, epoch, Body::Append(append));
        }
        report(&mut cluster, 1, epoch, Body::RequestVote { position: ahead(epoch), is_real: true });
        let given = Vote { epoch, candidate: Some(NodeId(1)) };
        let vote = cluster.members[2].store.partition(ID).unwrap().vote();
        assert_eq!(vote == given, !has_leader, "it would wait for the one that it voted for");
    }
}

#[test]
fn replica_that_votes_for_another_stops_requesting_votes() {
    let mut cluster = Cluster::new(48, NODES);
    cluster.heal();
    let [epoch, next] = [1, 2].map(|epochs| later(&cluster, epochs));
    // The replica learns of an election, but not of a leader.
    report(&mut cluster, 1, epoch, Body::Voted { granted: false, is_real: false });
    cluster.under_way.clear();
    (0..40).for_each(|_| cluster.pass(10));
    let requests = |(from, _, message): &(usize, usize, Message)| {
        *from == 2
            && message.epoch == next
            && matches!(message.body, Body::RequestVote { is_real: false, .. })
    };
    assert!(cluster.under_way.iter().any(requests));
    report(&mut cluster, 1, epoch, Body::RequestVote { position: ahead(epoch), is_real: true });
    report(&mut cluster, 1, next, Body::Voted { granted: true, is_real: false });
    assert_eq!(cluster.members[2].replicas.epoch(ID), Some(epoch), "it does not stand against that one");
}
