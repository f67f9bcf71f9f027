//! Clusters that return to older metadata, while the bucket has their later history.

use std::fs;

use ringmain_client::{PartitionIndex, Start};

use super::backups::objects;
use super::cluster::wait;
use super::directory;
use super::resumes::{self, empty_disk, recover};
use super::tier::{read, write};

#[test]
fn a_backup_after_a_recovery_repairs_a_partition_that_has_not_changed() {
    let directory = directory();
    let mut cluster = resumes::start(directory.path());
    resumes::create(&cluster, "orders", "1:2:3", "");
    let client = cluster.client(0);
    write(&client, "orders", 0..2);
    client.back_up().unwrap();
    (0..3).for_each(|node| cluster.stop_node(node));
    (1..3).for_each(|node| empty_disk(&cluster, node));
    (0..3).for_each(|node| cluster.start_node(node));
    recover(&cluster);
    let client = cluster.client(0);
    wait(|| client.offset_of("orders", PartitionIndex(0), Start::End), Result::is_ok).unwrap();
    objects(directory.path(), &client, "orders").into_iter().for_each(|path| fs::remove_file(path).unwrap());
    assert_eq!(wait(|| client.back_up(), Result::is_ok).unwrap().problems, [""; 0]);
    client.restore_whole_topic("orders", "restored", None).unwrap();
    assert_eq!(read(&client, "restored"), [0, 1]);
}
