//! The one rule for rollbacks: until the upgrade is final, nothing is written that the previous release cannot read.
//!
//! The controller logs [`Record::Finalize`](crate::catalog::Record::Finalize) as soon as all members are connected, run this release, and
//! lack `--hold-upgrade`. The previous release cannot read that record, so from then on it refuses the data directories and the backups, and
//! the other nodes refuse it.
//!
//! A new format belongs to [`Level::NEWEST`]. The controller refuses metadata records of that level by itself while they are too early.
//! Whatever writes another new format, to a disk or a bucket, asks [`Catalog::allows`] first.

use ringmain_base::reason::Reason;
use ringmain_wire::ids::NodeId;
use ringmain_wire::native::messages::Counter;

use crate::catalog::Catalog;
use crate::decision::Refusal;
use crate::level::Level;

/// The counter that is 1 once the upgrade is final.
pub const FINAL_COUNTER: &str = "upgrade_final";
/// The name prefix of the counters for nodes that hold the upgrade back. The node id follows, and the value is an [`Obstacle`].
pub const HELD_BACK_PREFIX: &str = "metadata_level_held_back_by_node_";

impl Catalog {
    /// Returns the highest level that may be written. It never falls.
    pub fn allowed_level(&self) -> Level {
        self.finalized.max(Level::PREVIOUS)
    }

    /// Returns whether data of `level` may be written.
    pub fn allows(&self, level: Level) -> bool {
        level <= self.allowed_level()
    }

    /// Returns whether the upgrade to this release is final.
    pub fn is_upgrade_final(&self) -> bool {
        self.allows(Level::NEWEST)
    }
}

/// Returns the error for a request whose result the previous release could not read.
pub fn not_final() -> Refusal {
    let message = "this is available once the upgrade is final; `ringmain cluster info` names the nodes that hold it back";
    Refusal { reason: Reason::Unsupported, message: message.to_owned() }
}

/// Why a node keeps the upgrade from becoming final.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// It runs the previous release.
    PreviousRelease = 1,
    /// It runs with `--hold-upgrade`.
    Held = 2,
    /// It is not connected, and may come back with either.
    Unreachable = 3,
    /// It is the reporting node, and lacks the current metadata. The upgrade may be final without its knowledge.
    Behind = 4,
}

impl Obstacle {
    const ALL: [Self; 4] = [Self::PreviousRelease, Self::Held, Self::Unreachable, Self::Behind];
}

/// What a node knows about its cluster's upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpgradeStatus {
    /// Whether it is final.
    pub is_final: bool,
    /// The nodes that hold it back. If it is final, those whose `--hold-upgrade` came too late.
    pub obstacles: Vec<(NodeId, Obstacle)>,
}

impl UpgradeStatus {
    /// Encodes it among a shard's counters.
    pub fn into_counters(self) -> impl Iterator<Item = Counter> {
        let counter =
            |(node, obstacle)| Counter { name: format!("{HELD_BACK_PREFIX}{node}"), value: obstacle as u64 };
        let is_final = Counter { name: FINAL_COUNTER.to_owned(), value: self.is_final.into() };
        [is_final].into_iter().chain(self.obstacles.into_iter().map(counter))
    }

    /// Decodes it from the counters of a node's first shard. Returns `None` for the previous release, which does not report it.
    pub fn from_counters(counters: &[Counter]) -> Option<Self> {
        let is_final = counters.iter().find(|counter| counter.name == FINAL_COUNTER)?.value == 1;
        let obstacle = |counter: &Counter| {
            let node = NodeId(counter.name.strip_prefix(HELD_BACK_PREFIX)?.parse().ok()?);
            Some((node, Obstacle::ALL.into_iter().find(|&it| it as u64 == counter.value)?))
        };
        Some(Self { is_final, obstacles: counters.iter().filter_map(obstacle).collect() })
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{Offset, ProducerId, ShardId, TimestampMs, TopicId};
    use ringmain_wire::native::messages::ConfigEntry;

    use super::*;
    use crate::catalog::Record;
    use crate::config::ACL_INHERIT_FROM;
    use crate::config::keyed::SCHEDULE_TARGET;
    use crate::controller::{Command, Controller, DeleteTopic, Origin, Step};

    const ORIGIN: Origin = Origin { shard: ShardId(0), request: 1 };
    const IDS: Record = Record::ProducerIds { next: ProducerId(1) };

    /// Returns what the controller logs for `command`, or by itself.
    fn logged(catalog: &mut Catalog, may_finalize: bool, command: Option<Command>) -> Vec<Record> {
        let (mut controller, mut records) = (Controller::new(1), Vec::new());
        controller.set_may_finalize(may_finalize);
        command.into_iter().for_each(|command| controller.handle_command(ORIGIN, command));
        while let Some(Step::Log(record)) = controller.poll(catalog) {
            controller.handle_logged(0);
            catalog.apply(&Record::decode(&record.encode()).unwrap());
            controller.finish_change();
            records.push(record);
        }
        records
    }

    #[test]
    fn the_upgrade_becomes_final_once_and_only_when_nothing_holds_it() {
        let catalog = &mut Catalog::default();
        assert_eq!(logged(catalog, false, Some(Command::ProducerIds { count: 1 })), [IDS]);
        assert!(catalog.allows(Level::PREVIOUS) && !catalog.allows(Level::NEWEST));
        assert_eq!(logged(catalog, true, None), [Record::Finalize]);
        assert_eq!(logged(catalog, true, None), []);
        assert!(catalog.allows(Level::NEWEST));
        assert!(!catalog.has_layout(), "partitions are placed as before");
    }

    #[test]
    fn all_catalogs_agree_on_closed_copies_once_the_upgrade_is_final() {
        let id = |number| TopicId([number; 16]);
        let create = |number, name: &str, settings: &[(&str, &str)]| {
            let entry = |&(key, value): &(&str, &str)| ConfigEntry { key: key.into(), value: value.into() };
            let (name, configs) = (name.to_owned(), settings.iter().map(entry).collect());
            let (partitions, replication_factor, assignment) = (1, 1, None);
            Record::CreateTopic { id: id(number), name, partitions, replication_factor, configs, assignment }
        };
        let original = create(1, "orders", &[]);
        let copy = create(2, "dead", &[(ACL_INHERIT_FROM, "orders")]);
        let schedules = create(3, "later", &[(SCHEDULE_TARGET, "orders")]);
        let namesake = create(4, "orders", &[]);
        // A snapshot of release 0.4.0 shows only the topics that are left.
        let snapshot = [namesake.clone(), copy.clone(), schedules.clone()];
        let log = [original, copy, schedules, Record::DeleteTopic { id: id(1) }, namesake];
        let closed = |catalog: &Catalog| [2, 3].map(|it| catalog.is_closed(catalog.by_id(id(it)).unwrap()));
        for (of_controller, of_other, expected) in [(&log[..], &snapshot[..], true), (&snapshot, &log, false)]
        {
            let [mut controller, mut other] = [of_controller, of_other].map(|records| {
                let mut catalog = Catalog::default();
                records.iter().for_each(|record| drop(catalog.apply(record)));
                catalog
            });
            assert_ne!(closed(&controller), closed(&other));
            logged(&mut controller, true, None).iter().for_each(|record| drop(other.apply(record)));
            assert!(other.is_upgrade_final());
            assert_eq!([closed(&controller), closed(&other)], [[expected; 2]; 2]);
        }
    }

    #[test]
    fn an_empty_log_stays_empty_until_its_first_change() {
        let catalog = &mut Catalog::default();
        assert_eq!(logged(catalog, true, None), []);
        assert_eq!(
            logged(
                catalog,
                true,
                Some(Command::Delete(DeleteTopic { name: "missing".to_owned(), id: None }))
            ),
            []
        );
        assert_eq!(logged(catalog, true, Some(Command::ProducerIds { count: 1 })), [Record::Finalize, IDS]);
    }

    #[test]
    fn a_snapshot_keeps_the_upgrade_final_and_is_refused_before() {
        let mut catalog = Catalog::default();
        let part = |catalog: &Catalog| catalog.snapshot(Offset(1), 1 << 20).remove(0);
        assert_eq!(Record::Snapshot(part(&catalog)).level(), Level::PREVIOUS);
        catalog.apply(&Record::Finalize);
        let record = Record::decode(&Record::Snapshot(part(&catalog)).encode()).unwrap();
        assert_eq!(record.level(), Level::NEWEST);
        let mut loaded = Catalog::at(Offset(1));
        loaded.replay(TimestampMs(0), record).unwrap();
        assert!(loaded.is_upgrade_final());

        let mut controller = Controller::new(1);
        controller.handle_command(ORIGIN, Command::Snapshot(part(&catalog)));
        assert_eq!(controller.poll(&Catalog::default()), Some(Step::Respond(ORIGIN, Err(not_final()))));
    }
}
