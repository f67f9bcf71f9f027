//! Tests when the upgrade of a single node becomes final. `cargo failover --upgrade` does that for a cluster.

use ringmain_client::CreateTopicRequest;
use ringmain_metadata::upgrade::{Obstacle, UpgradeStatus};
use ringmain_server::serve::Setup;
use ringmain_wire::ids::NodeId;

use super::{client_of, directory};

#[test]
fn a_single_node_is_upgraded_for_good_once_it_has_data_and_runs_without_the_hold() {
    let directory = directory();
    // Runs the node, and returns the state of the upgrade after `topic` is created.
    let run = |holds_upgrade, topic: Option<&str>| {
        let node = Setup { holds_upgrade, ..Setup::small(directory.path().to_owned(), 2) }.start().unwrap();
        let client = client_of(&node);
        if let Some(name) = topic {
            client.create_topic(CreateTopicRequest::new(name, 1)).unwrap();
        }
        let status = UpgradeStatus::from_counters(&client.stats().unwrap().shards[0].counters).unwrap();
        node.stop().unwrap();
        (status.is_final, status.obstacles)
    };
    let held = vec![(NodeId(1), Obstacle::Held)];
    assert_eq!(run(false, None), (false, vec![]), "an empty node may still join a cluster of either release");
    assert_eq!(run(true, Some("a")), (false, held.clone()));
    assert_eq!(run(false, Some("b")), (true, vec![]));
    assert_eq!(run(true, None), (true, held), "there is no return");
}
