//! Tests of hot partition detection: one shard under load, as its samples see it.

use core::time::Duration;

use ringmain_base::time::Mono;
use ringmain_wire::ids::{NodeId, PartitionId, PartitionIndex, ShardId, TopicId};
use ringmain_wire::peer::Peer;

use super::keys::Sample;
use super::loads::Batch;
use super::peers::{self, Peers};
use super::throttle::{Pacing, ThrottleRate};
use super::watch::{Backlog, HOT_SAMPLE_INTERVAL, Limit, Watch};
use super::work_of;

const ORDERS: TopicId = TopicId([1; 16]);
const BATCH_BYTES: usize = 60 << 10;
/// The number of batches per sampling interval that saturates a shard.
const CAPACITY: u32 = 400;

fn partition(index: u32) -> PartitionId {
    PartitionId::new(ORDERS, PartitionIndex(index))
}

/// A shard whose producers obey its throttle rate and are connected to `senders` shards.
struct Shard {
    watch: Watch,
    now: Mono,
    senders: f64,
    /// Time spent on readers and replicas, expressed as a number of batches.
    other_work: u32,
    /// The backlog ahead of the first partition's batches, and ahead of all other batches.
    ahead: [Backlog; 2],
    /// The batch size of the first partition, and of all others.
    bytes: [usize; 2],
    /// Whether the batches of each of the first two partitions are forwarded.
    is_sent_on: [bool; 2],
}

impl Shard {
    fn new() -> Self {
        let mut watch = Watch::new(4);
        watch.hot_share = Some(5);
        Self {
            watch,
            now: Mono(0),
            senders: 1.0,
            other_work: 0,
            ahead: Default::default(),
            bytes: [BATCH_BYTES; 2],
            is_sent_on: [false; 2],
        }
    }

    /// Runs `looks` sampling intervals, offering partition `i` `offered[i]` batches in each. Returns how many batches the first partition
    /// completed in the last interval.
    fn run(&mut self, looks: u32, offered: &[u32]) -> u32 {
        let mut first = 0;
        for _ in 0..looks {
            let pace = self.watch.pace();
            let allowed = |(index, &batches): (u32, &u32)| match pace {
                Some(pace) if pace.partitions.contains(&Some(partition(index))) => {
                    let work = self.senders * pace.work_per_second * HOT_SAMPLE_INTERVAL.as_secs_f64();
                    batches.min(u32::try_from(super::whole(work) / work_of(BATCH_BYTES)).unwrap())
                }
                _ => batches,
            };
            let allowed: Vec<u32> = (0..).zip(offered).map(allowed).collect();
            let room = CAPACITY - self.other_work;
            self.watch.handle_work(HOT_SAMPLE_INTERVAL / CAPACITY * self.other_work);
            let all = allowed.iter().sum::<u32>().max(room);
            let done: Vec<u32> = allowed.iter().map(|batches| (batches * room).div_ceil(all)).collect();
            for (index, &batches) in (0..).zip(&done) {
                for _ in 0..batches {
                    self.watch.handle_batch(
                        self.now,
                        partition(index),
                        Batch {
                            records: 1,
                            bytes: self.bytes[usize::from(index > 0)],
                            is_sent_on: self.is_sent_on.get(index as usize) == Some(&true),
                        },
                        &Sample::default(),
                        self.ahead[usize::from(index > 0)],
                    );
                    self.watch.handle_work(HOT_SAMPLE_INTERVAL / CAPACITY);
                }
            }
            self.now = self.now + HOT_SAMPLE_INTERVAL;
            self.watch.look(self.now);
            first = done[0];
        }
        first
    }

    fn hot(&self) -> Vec<u32> {
        self.watch.hot().map(|load| load.partition.index.get()).collect()
    }
}

#[test]
fn a_partition_is_hot_after_a_second_and_keeps_the_whole_shard_while_it_is_alone() {
    let mut shard = Shard::new();
    shard.run(3, &[1_000]);
    assert!(shard.hot().is_empty());
    assert_eq!((shard.run(40, &[1_000]), shard.hot()), (CAPACITY, vec![0]));
    shard.run(8, &[10]);
    assert!(shard.hot().is_empty());
}

#[test]
fn hot_partition_with_neighbours_gets_a_quarter_of_the_shard_for_any_number_of_sending_shards() {
    for senders in [1.0, 2.0, 4.0] {
        let mut shard = Shard { senders, ..Shard::new() };
        shard.run(60, &[1_000, 2]);
        for _ in 0..100 {
            let done = shard.run(1, &[1_000, 2]);
            assert!((CAPACITY / 6..CAPACITY / 3).contains(&done), "{senders}: {done}");
        }
        assert_eq!(shard.hot(), [0]);
    }
}

#[test]
fn throttling_ends_when_the_spike_ends_or_neighbours_leave_or_saturate_the_shard() {
    for later in [&[20, 2][..], &[1_000, 0], &[1_000, 150, 150, 150]] {
        let mut shard = Shard::new();
        shard.run(20, &[1_000, 2]);
        assert!(shard.watch.pace().is_some());
        shard.run(45, later);
        assert_eq!(shard.watch.pace(), None, "{later:?}");
    }
}

#[test]
fn spike_does_not_reduce_the_usual_rate_even_on_an_always_busy_shard() {
    for other_work in [0, 160, 220] {
        let mut shard = Shard { other_work, ..Shard::new() };
        let usual = (CAPACITY - other_work) * 11 / 20;
        shard.run(80, &[usual, 2]);
        assert_eq!(shard.watch.pace(), None);
        let in_spike = shard.run(40, &[1_000, 2]);
        assert!(
            shard.watch.pace().is_some() && in_spike > usual * 6 / 5,
            "{other_work}: {in_spike} of {usual}"
        );
        assert_eq!((shard.run(20, &[usual, 2]), shard.hot()), (usual, vec![]), "{other_work}");
    }
}

#[test]
fn no_throttling_if_load_is_even_or_shard_keeps_up_or_it_is_disabled() {
    for offered in [&[200, 200, 200, 2][..], &[370, 2], &[20; 40]] {
        let mut shard = Shard::new();
        shard.run(40, offered);
        assert_eq!((shard.hot(), shard.watch.pace()), (vec![], None), "{offered:?}");
    }
    let mut shard = Shard::new();
    shard.watch.hot_share = Some(100);
    assert_eq!((shard.run(40, &[1_000, 1]), shard.hot()), (CAPACITY, vec![0]));
}

#[test]
fn a_trickle_is_not_blamed_for_a_shard_that_is_busy_with_something_else() {
    let mut shard = Shard::new();
    for _ in 0..40 {
        shard.watch.handle_work(HOT_SAMPLE_INTERVAL);
        shard.run(1, &[20, 1]);
    }
    assert!(shard.hot().is_empty());
}

#[test]
fn hot_partition_gets_the_configured_fraction_when_a_queue_persists() {
    for (percent, batches) in [(5, 14), (50, 140)] {
        let mut shard = Shard { ahead: [Backlog { unwritten: 1 << 20, uncommitted: 0 }; 2], ..Shard::new() };
        shard.watch.hot_share = Some(percent);
        let done = shard.run(40, &[280, 2]);
        assert!((batches - 1..=batches).contains(&done), "{percent}: {done}");
    }
}

#[test]
fn large_batches_that_only_delay_others_get_exactly_the_configured_fraction() {
    for percent in [5, 60] {
        // The other partitions account for less than 1% of the work.
        let mut shard = Shard { bytes: [BATCH_BYTES, 100], ..Shard::new() };
        (shard.watch.hot_share, shard.ahead[1].unwritten) = (Some(percent), 512 << 10);
        let (done, batches) = (shard.run(60, &[1_000, 1]), CAPACITY / 100 * u32::from(percent));
        assert!((batches - 1..=batches).contains(&done), "{percent}: {done}");
    }
}

#[test]
fn disk_stall_leaves_no_steady_load_throttled_even_if_neighbours_always_waited() {
    // A load that has lasted only 6 s does not count as usual yet.
    for (looks, waited) in [(400, 512 << 10), (24, 512 << 10), (400, 0)] {
        let mut shard = Shard::new();
        shard.ahead[1].unwritten = waited;
        shard.run(looks, &[80, 2]);
        let usual = core::mem::replace(&mut shard.ahead, [Backlog { unwritten: 8 << 20, uncommitted: 0 }; 2]);
        shard.run(5, &[80, 2]);
        assert!(shard.watch.pace().is_some());
        shard.ahead = usual;
        assert_eq!((shard.run(40, &[80, 2]), shard.watch.pace()), (80, None), "{looks} {waited}");
    }
}

#[test]
fn two_hot_partitions_are_found_and_persistent_queues_blame_disk_or_replicas() {
    let mut shard = Shard::new();
    let offered = [&[5_000, 5_000][..], &[1; 60]].concat();
    shard.run(4, &offered);
    assert_eq!(shard.hot(), [0, 1]);
    for (unwritten, uncommitted, limit) in [(8 << 20, 8 << 20, Limit::Disk), (0, 8 << 20, Limit::Replication)]
    {
        let mut shard = Shard { ahead: [Backlog { unwritten, uncommitted }; 2], ..Shard::new() };
        shard.run(4, &[100]);
        assert_eq!(shard.watch.hot().map(|load| load.heat.unwrap().1).collect::<Vec<_>>(), [limit]);
    }
}

#[test]
fn throttled_connections_take_turns_and_none_waits_long() {
    let (mut pacing, now) = (Pacing::default(), Mono(0));
    pacing.set(now, ShardId(1), &[throttle_rate_of(100.0, None)]);
    let mut wait = |now, index, bytes| pacing.charge(now, partition(index), bytes, &mut 0).as_millis();
    assert_eq!([0, 0, 1, 0].map(|index| wait(now, index, BATCH_BYTES)), [10, 20, 0, 30]);
    assert_eq!(wait(now, 0, 100), 0, "a small request is part of a turn");
    assert_eq!(wait(now, 0, 1 << 30), 2_000);
    assert_eq!(wait(now, 0, 100), 2_000, "so much is owed that no turn is longer than a request");
    assert_eq!(wait(now + Duration::from_secs(5), 0, BATCH_BYTES), 0, "nobody has told that pace again");
}

fn peer(node: u32, shard: u16) -> Peer {
    Peer { node: NodeId(node), shard: ShardId(shard) }
}

fn throttle_rate_of(batches_per_second: f64, set_by: Option<Peer>) -> ThrottleRate {
    let work_per_second = batches_per_second * work_of(BATCH_BYTES) as f64;
    ThrottleRate { partitions: [Some(partition(0)), None], work_per_second, set_by }
}

#[test]
fn slower_of_two_throttle_rates_applies_until_withdrawn() {
    let (mut pacing, now) = (Pacing::default(), Mono(0));
    let (own, leaders) = (throttle_rate_of(100.0, None), throttle_rate_of(10.0, Some(peer(2, 0))));
    let mut wait = |paces: &[ThrottleRate]| {
        pacing.set(now, ShardId(1), paces);
        pacing.charge(now, partition(0), BATCH_BYTES, &mut 0).as_millis()
    };
    assert_eq!([wait(&[own, leaders]), wait(&[own, leaders]), wait(&[own]), wait(&[])], [100, 200, 30, 0]);
}

#[test]
fn leader_throttle_ends_when_withdrawn_or_not_renewed() {
    let (mut peers, leader) = (Peers::default(), peer(2, 0));
    peers.handle_report(Mono(0), leader, &peers::reported(Some(throttle_rate_of(5.0, None))));
    peers.handle_report(Mono(0), leader, &peers::reported(Some(throttle_rate_of(10.0, None))));
    assert_eq!(peers.paces().collect::<Vec<_>>(), [throttle_rate_of(10.0, Some(leader))]);
    peers.handle_report(Mono(0), leader, &peers::reported(None));
    assert_eq!(peers.paces().count(), 0);
    peers.handle_report(Mono(0), leader, &peers::reported(Some(throttle_rate_of(10.0, None))));
    let left = [4, 5].map(|seconds| {
        peers.remove_expired(Mono(0) + Duration::from_secs(seconds));
        peers.paces().count()
    });
    assert_eq!(left, [1, 0]);
}

#[test]
fn senders_are_notified_immediately_at_each_sample_and_when_throttling_ends() {
    let mut peers = Peers::default();
    let senders = [peer(3, 0), peer(2, 1), peer(3, 0), peer(3, 2)];
    assert_eq!(senders.map(|sender| peers.handle_sender(Mono(0), sender)), [true, true, false, true]);
    assert_eq!(peers.sending_nodes().collect::<Vec<_>>(), [NodeId(2), NodeId(3)]);
    assert_eq!([false, true, true].map(|is_over| peers.poll_senders(is_over).len()), [3, 3, 0]);
}

#[test]
fn throttle_rate_is_also_divided_among_remote_shards() {
    let mut shard = Shard { senders: 12.0, ..Shard::new() };
    shard.watch.senders_max = 12;
    shard.ahead = [Backlog { unwritten: 4 << 20, uncommitted: 0 }; 2];
    let got = shard.run(60, &[4 * CAPACITY, 5]);
    assert!((CAPACITY / 25..CAPACITY / 15).contains(&got), "{got}");
}

fn limits(shard: &Shard) -> Vec<(u32, Limit)> {
    shard.watch.hot().filter_map(|load| Some((load.partition.index.get(), load.heat?.1))).collect()
}

#[test]
fn forwarded_load_is_hot_when_cpu_bound_and_reevaluated_on_leader_change() {
    let mut shard = Shard { is_sent_on: [true, false], ..Shard::new() };
    // A trickle that waits for the disk does not mask the hot partition.
    shard.ahead[1].unwritten = 4 << 20;
    shard.run(6, &[4 * CAPACITY, 5]);
    assert_eq!(limits(&shard), [(0, Limit::Forwarding)]);
    assert!(shard.watch.pace().is_some());
    shard.is_sent_on[0] = false;
    shard.run(6, &[4 * CAPACITY, 5]);
    assert_eq!(limits(&shard), [(0, Limit::Processor)]);
}

#[test]
fn high_latency_to_the_leader_makes_nothing_hot() {
    let mut shard = Shard { is_sent_on: [true, false], ..Shard::new() };
    shard.ahead[0].uncommitted = 16 << 20;
    shard.run(20, &[CAPACITY / 4, CAPACITY / 5]);
    assert_eq!(limits(&shard), []);
}

#[test]
fn forwarded_load_is_ignored_when_the_disk_is_the_bottleneck() {
    let mut shard = Shard { is_sent_on: [false, true], ..Shard::new() };
    shard.ahead[0].unwritten = 4 << 20;
    shard.run(20, &[CAPACITY / 4, CAPACITY / 3]);
    assert_eq!((limits(&shard), shard.watch.pace()), (vec![(0, Limit::Disk)], None));
    // With a neighbour that is led locally, the hot partition is throttled and stays throttled.
    let offered = [CAPACITY / 4, CAPACITY / 3, 2];
    shard.run(4, &offered);
    assert!((0..20).all(|_| shard.run(1, &offered) <= CAPACITY / 30));
}

/// Writes `records[i]` records in the `i`th sampling interval, beside another partition, to a shard that is far from saturated. Returns
/// the limit that is reported after each interval.
fn sale(records: &[u32], key_of: fn(u32) -> Option<[u8; 4]>) -> Vec<Option<&'static str>> {
    const BATCH_RECORDS: u32 = 500;
    let (mut shard, mut sample) = (Shard::new(), Sample::default());
    let look = |&records: &u32| {
        for first in (0..records).step_by(BATCH_RECORDS as usize) {
            sample.begin(BATCH_RECORDS);
            for index in 0..BATCH_RECORDS {
                sample.offer(index, key_of(first + index).as_ref().map(|key| &key[..]), Some(&[7; 200]));
            }
            let batch = Batch { records: BATCH_RECORDS, bytes: 100_000, is_sent_on: false };
            shard.watch.handle_batch(shard.now, partition(42), batch, &sample, Backlog::default());
        }
        shard.run(1, &[1]);
        assert_eq!(shard.watch.pace(), None, "the shard keeps up");
        shard.watch.loads.0.iter().find_map(|load| Some(load.reported_heat()?.1))
    };
    records.iter().map(look).collect()
}

#[test]
fn one_key_at_100_000_records_a_second_is_hot_on_a_shard_that_keeps_up_however_unevenly_it_arrives() {
    for second in [[25_000; 4], [50_000, 0, 50_000, 0], [100_000, 0, 0, 0]] {
        let limits = sale(&[second.repeat(4), vec![0; 16]].concat(), |_| Some(*b"sale"));
        assert_eq!((limits[2], limits[31]), (None, None), "{second:?}");
        assert_eq!(limits[3..16], [Some("key"); 13], "{second:?}");
    }
}

#[test]
fn many_keys_no_key_a_low_rate_and_a_single_burst_make_no_hot_key() {
    let burst = [vec![500; 8], vec![60_000], vec![500; 8]].concat();
    for limits in [
        sale(&[25_000; 8], |number| Some(number.to_le_bytes())),
        sale(&[25_000; 8], |_| None),
        sale(&[10_000; 8], |_| Some(*b"sale")),
        sale(&burst, |_| Some(*b"sale")),
    ] {
        assert!(limits.iter().all(Option::is_none), "{limits:?}");
    }
}
