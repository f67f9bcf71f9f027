//! Carries the protection of copies over from the logs and snapshots of releases 0.3.0 and 0.4.0.
//!
//! Release 0.3.0 wrote dead letters without having their topic [inherit ACLs](crate::inherited_acls). Unless 0.4.0 has examined them since,
//! their originals are unknown, and their topic is [closed](crate::closed_topics).

use core::ops::Bound;

use ringmain_wire::ids::TopicId;
use ringmain_wire::native::messages::ConfigEntry;

use crate::catalog::{Catalog, Record, Topic};
use crate::config::{ACL_INHERIT_FROM, DEAD_LETTERS};
use crate::level::Level;
use crate::restores::RestoreChange;

impl Catalog {
    /// Handles a topic's new settings. Release 0.3.0 cannot read a log of [`Level::COPIES`], but may have been a mirror's source.
    pub(crate) fn note_dead_letters(&mut self, id: TopicId) {
        let is_early = self.level() < Level::COPIES;
        let is_mirrored = !self.is_upgrade_final() && self.mirrors().unpromoted(id).is_some();
        let Some(topic) = self.topics.get_mut(&id) else { return };
        if is_mirrored && topic.originals().next().is_some() {
            topic.may_have_old_letters = false;
        } else if topic.accepts_dead_letters() && (is_early || is_mirrored)
            || self.restores.old_letters.contains(&id)
        {
            topic.may_have_old_letters = true;
        }
    }

    /// Returns whether a topic may have letters of release 0.3.0 that nobody has examined. A mirrored one inherits what its source does.
    pub(crate) fn has_old_letters(&self, topic: &Topic) -> bool {
        topic.may_have_old_letters
            && self.mirrors().unpromoted(topic.id).is_none()
            && topic.partition_ids().any(|id| !self.restores.examined_letters.contains(&id))
    }

    /// Closes such topics by their settings instead, when the upgrade becomes final or a backup is read.
    pub fn close_old_letters(&mut self) {
        for id in Vec::from_iter(self.stored_topics().filter(|it| self.has_old_letters(it)).map(|it| it.id)) {
            self.close_topic(id);
        }
        self.topics.values_mut().for_each(|topic| topic.may_have_old_letters = false);
        self.restores.old_letters.clear();
    }

    /// Returns the settings that a record with `logged` gives a topic. A controller of release 0.3.0 does not know the originals that this
    /// catalog derives, and leaves them out. So in a log that it may have written, only an empty value removes them.
    pub(crate) fn settings_from_log(&self, id: TopicId, logged: &[ConfigEntry]) -> Vec<ConfigEntry> {
        let (mut configs, key) = (logged.to_vec(), ACL_INHERIT_FROM.to_owned());
        configs.retain(|it| it.key != key || !it.value.is_empty());
        if self.level() < Level::COPIES {
            let current = self.by_id(id).and_then(|topic| topic.configs.get(&key));
            let omitted = current.filter(|_| logged.iter().all(|it| it.key != key)).cloned();
            configs.extend(omitted.map(|value| ConfigEntry { key, value }));
        }
        configs
    }

    /// Returns a record that only raises the log's level, if `next` would otherwise be taken for one of release 0.3.0.
    pub(crate) fn raise_level_for(&self, next: &Record) -> Option<Record> {
        let (Record::CreateTopic { id, configs, .. } | Record::AlterTopic { id, configs }) = next else {
            return None;
        };
        let is_copy = self.by_id(*id).is_some_and(|topic| topic.parents().next().is_some());
        (self.level() < Level::COPIES && (is_copy || configs.iter().any(|it| it.key == DEAD_LETTERS)))
            .then(|| Record::Restore(RestoreChange::SetLettersExamined(Vec::new())))
    }

    /// Returns the record that repeats the settings of the next copy after `last`. A snapshot of release 0.4.0 lacks the closings that this
    /// release derives from the log, so catalogs can differ until the controller has logged its own.
    pub(crate) fn repeat_next_copy(&self, last: &mut Option<TopicId>) -> Option<Record> {
        let mut later = self.topics.range((last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let (_, copy) = later.find(|(_, topic)| topic.parents().next().is_some())?;
        let change = copy.change_to(copy.configs.clone());
        self.raise_level_for(&change).or_else(|| {
            *last = Some(copy.id);
            Some(change)
        })
    }

    /// Closes the copies that a snapshot of release 0.4.0 protects by remembering that a name was reused.
    pub(crate) fn with_reused_names_closed(mut self) -> Self {
        for id in Vec::from_iter(self.topics().filter(|it| it.has_reused_name).map(|it| it.id)) {
            self.close_copies(id);
        }
        self.topics.values_mut().for_each(|topic| topic.has_reused_name = false);
        self
    }
}

#[cfg(test)]
mod tests {
    use ringmain_access::permissions::{Acl, AlterAcls, Caller, Kind, Operation, Resource};
    use ringmain_wire::ids::{PartitionId, PartitionIndex, ShardId, TimestampMs};

    use super::*;
    use crate::config::ACL_CLOSED;
    use crate::controller::{AlterTopic, Command, Controller, CreateTopic, Decision, Origin, Step};
    use crate::storage::{RestoreSource, RestoredTopic, StorageChange};
    use crate::upgrade::not_final;

    const DEAD: TopicId = TopicId([1; 16]);

    fn settings(key: &str, value: &str) -> Vec<ConfigEntry> {
        vec![ConfigEntry { key: key.to_owned(), value: value.to_owned() }]
    }

    /// Returns a catalog whose topic `dead` has accepted letters under release 0.3.0, and in which everybody may read every topic.
    fn with_old_letters() -> Catalog {
        let mut catalog = Catalog::default();
        catalog.apply(&Record::CreateTopic {
            id: DEAD,
            name: "dead".to_owned(),
            partitions: 2,
            replication_factor: 1,
            configs: settings(DEAD_LETTERS, "true"),
            assignment: None,
        });
        catalog.apply(&Record::AlterTopic { id: DEAD, configs: Vec::new() });
        let [principal, name, host] = ["User:*", "*", "*"].map(str::to_owned);
        let (kind, operation) = (Kind::Topic, Operation::Read);
        let add = vec![Acl { principal, kind, name, is_prefix: false, operation, is_allowed: true, host }];
        catalog.apply(&Record::AlterAcls(AlterAcls { add, ..AlterAcls::default() }));
        catalog
    }

    fn is_readable(catalog: &Catalog, name: &str) -> bool {
        let caller = Caller { user: Some("ann"), address: None };
        catalog.authorize(caller, &[], Operation::Read, Resource::topic(name)).is_allowed
    }

    fn run(catalog: &mut Catalog, command: Command) -> Decision {
        let mut controller = Controller::new(1);
        controller.handle_command(Origin { shard: ShardId(0), request: 1 }, command);
        loop {
            match controller.poll(catalog).unwrap() {
                Step::Log(record) => {
                    controller.handle_logged(0);
                    catalog.apply(&record);
                    if let Some((_, decision)) = controller.finish_change() {
                        return decision;
                    }
                }
                Step::Respond(_, decision) => return decision,
            }
        }
    }

    fn alter(name: &str, key: &str, value: &str) -> Command {
        Command::Alter(AlterTopic {
            name: name.to_owned(),
            set: settings(key, value),
            ..AlterTopic::default()
        })
    }

    #[test]
    fn old_letters_are_closed_until_their_topic_is_opened_after_the_upgrade() {
        let catalog = &mut with_old_letters();
        let configs = settings(ACL_INHERIT_FROM, "dead");
        let copy = CreateTopic { name: "copy".to_owned(), partitions: 1, configs, ..CreateTopic::default() };
        run(catalog, Command::Create(copy)).unwrap();
        let readable = |catalog: &Catalog| ["dead", "copy"].map(|name| is_readable(catalog, name));
        assert_eq!(readable(catalog), [false; 2]);
        assert_eq!(run(catalog, alter("dead", ACL_CLOSED, "false")), Err(not_final()));
        catalog.apply(&Record::Finalize);
        assert_eq!(readable(catalog), [false; 2]);
        run(catalog, alter("dead", ACL_CLOSED, "false")).unwrap();
        assert_eq!(readable(catalog), [true; 2]);
    }

    #[test]
    fn letters_that_the_previous_release_has_examined_stay_open() {
        let mut catalog = with_old_letters();
        for (index, is_last) in [(0, false), (1, true)] {
            let examined = vec![PartitionId::new(DEAD, PartitionIndex(index))];
            catalog.apply(&Record::Restore(RestoreChange::SetLettersExamined(examined)));
            assert_eq!(is_readable(&catalog, "dead"), is_last);
        }
        catalog.apply(&Record::Finalize);
        catalog.apply(&Record::AddPartitions { id: DEAD, partitions: 3 });
        assert!(is_readable(&catalog, "dead"));
    }

    #[test]
    fn old_letters_in_a_backup_are_restored_closed() {
        let mut backup = with_old_letters();
        let mut catalog = backup.clone();
        catalog.apply(&Record::Finalize);
        run(&mut catalog, alter("dead", ACL_CLOSED, "false")).unwrap();
        backup.close_old_letters();
        let configs = catalog.restored_settings(&backup, backup.by_id(DEAD).unwrap(), "restored");
        let configs = configs.into_iter().map(|(key, value)| ConfigEntry { key, value }).collect();
        let restored =
            CreateTopic { name: "restored".to_owned(), partitions: 1, configs, ..Default::default() };
        run(&mut catalog, Command::Create(restored)).unwrap();
        assert_eq!(["dead", "restored"].map(|name| is_readable(&catalog, name)), [true, false]);
    }

    #[test]
    fn old_letters_that_the_previous_release_has_restored_are_closed() {
        let (mut catalog, id, name) = (with_old_letters(), TopicId([2; 16]), "restored".to_owned());
        catalog.apply(&Record::Restore(RestoreChange::RememberOldLetters(id)));
        catalog.apply(&Record::Storage(StorageChange::CreateRestored(RestoredTopic {
            id,
            name: name.clone(),
            partitions: 1,
            replication_factor: 1,
            configs: Vec::new(),
            source: RestoreSource { cut: String::new(), topic: TopicId([3; 16]) },
        })));
        catalog.apply(&Record::Storage(StorageChange::Trash { id: DEAD, at: TimestampMs(1) }));
        catalog.apply(&Record::Finalize);
        for (id, name) in [(id, name), (DEAD, "dead".to_owned())] {
            catalog.apply(&Record::Storage(StorageChange::Reveal { id, name: name.clone() }));
            assert!(!is_readable(&catalog, &name), "{name}");
        }
    }

    #[test]
    fn this_release_is_not_taken_for_an_old_one_while_the_upgrade_is_held() {
        let create = |key, value| {
            let configs = settings(key, value);
            Command::Create(CreateTopic {
                name: "new".to_owned(),
                partitions: 1,
                configs,
                ..Default::default()
            })
        };
        let catalog = &mut with_old_letters();
        run(catalog, create(DEAD_LETTERS, "true")).unwrap();
        assert!(is_readable(catalog, "new"));

        let catalog = &mut with_old_letters();
        run(catalog, create(ACL_INHERIT_FROM, "missing")).unwrap();
        run(catalog, alter("new", ACL_INHERIT_FROM, "")).unwrap();
        assert!(is_readable(catalog, "new"));
    }
}
