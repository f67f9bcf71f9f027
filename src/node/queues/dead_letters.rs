//! Holds dead letters back until their topic exists, and [inherits the ACLs](ringmain_metadata::inherited_acls) of the records in them.

use bytes::Bytes;
use ringmain_access::audit::Description;
use ringmain_metadata::catalog::{Catalog, Topic};
use ringmain_metadata::controller::{Command, CreateTopic, Decision};
use ringmain_metadata::share_settings::dead_letter_settings;
use ringmain_queues::{Event, Handle, Key};
use ringmain_shard::reason::Reason;
use ringmain_wire::ids::{PartitionId, TopicId};
use ringmain_wire::peer::queues::{ShareOperation, ShareReply};

use super::{Origin, Queues, Request, Task};
use crate::host::requests::Waiting;

/// A batch of dead letters on its way to `partition`.
#[derive(Debug)]
pub(crate) struct Letters {
    pub(super) handle: Handle,
    pub(super) partition: PartitionId,
    pub(super) batch: Bytes,
}

impl Letters {
    const fn topics(&self) -> (TopicId, TopicId) {
        (self.handle.key.partition.topic, self.partition.topic)
    }
}

/// What a shard knows when it has letters to append.
pub(super) struct Conditions<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) has_logins: bool,
    /// Whether it can send a command to the controller now.
    pub(super) has_room: bool,
}

impl Queues {
    /// Returns the command that creates the default dead-letter topic for a share partition, and what waits for that.
    pub(super) fn create_letter_topic(
        &mut self,
        handle: Handle,
        Conditions { catalog, has_logins, has_room }: Conditions<'_>,
    ) -> Option<(Command, Waiting)> {
        let obstacle = match catalog.topic_of(handle.key.partition) {
            None => "their topic has been deleted",
            // Nobody has asked for this copy, so it must not have other readers than the jobs.
            Some(_) if has_logins && !catalog.inherits_acls() => {
                "the queue names no dead-letter topic, and a new one would lack the jobs' ACLs, because security.acl_inheritance is off"
            }
            Some(source) if is_being_replaced(catalog, source) => {
                "their read-only dead-letter topic is in the trash, as during a failback; otherwise undelete or purge it"
            }
            Some(_) if !has_room => "the controller is busy",
            Some(source) => {
                let name = catalog.default_dead_letter_topic(source);
                let topic = CreateTopic {
                    name: name.clone(),
                    partitions: 1,
                    replication_factor: 0,
                    configs: dead_letter_settings(source.settings_in_force().is_encrypted),
                    assignment: None,
                    validate_only: false,
                };
                return Some((Command::Create(topic), Waiting::DeadLetterTopic(Box::new((handle, name)))));
            }
        };
        self.tasks.push_back(Task::Event(handle, Event::Created(Err(obstacle.to_owned()))));
        None
    }

    /// Handles the controller's decision on the creation of the dead-letter topic `name`.
    pub(crate) fn handle_created(&mut self, (handle, name): (Handle, String), decision: Decision) {
        let result = match decision {
            Ok(_) => {
                Description::new(format!("topic {name:?} created")).log_as("(dead letters)", "changed");
                Ok(())
            }
            Err(refusal) if refusal.reason == Reason::TopicExists => Ok(()),
            Err(refusal) => {
                Err(format!("the dead-letter topic {name} cannot be created: {}", refusal.message))
            }
        };
        self.tasks.push_back(Task::Event(handle, Event::Created(result)));
    }

    /// Appends the letters, or returns the command that must protect their topic first, and what waits for that.
    pub(super) fn append_letters(
        &mut self,
        letters: Letters,
        Conditions { catalog, has_logins, has_room }: Conditions<'_>,
    ) -> Option<(Command, Waiting)> {
        let (source, target) = letters.topics();
        let Some((source, target)) = catalog.by_id(source).zip(catalog.by_id(target)) else {
            self.refuse(letters, "it has been deleted".to_owned());
            return None;
        };
        // Other nodes are known to have the setting only once the controller has responded.
        let is_protected =
            target.inherits_from(source) && (!has_logins || self.protected.contains(&letters.topics()));
        if is_protected || !catalog.share_settings(&letters.handle.key.group).copies_record {
            self.route(letters);
            return None;
        }
        if !has_room {
            self.refuse(letters, "the controller is busy".to_owned());
            return None;
        }
        self.protected.retain(|&(source, target)| catalog.by_id(source).and(catalog.by_id(target)).is_some());
        let line = (!target.inherits_from(source)).then(|| {
            let names = Vec::from_iter(source.originals().chain([&*source.name])).join(",");
            format!("topic {:?} inherits the ACLs of {names:?}", target.name)
        });
        Some((Command::Alter(target.inherit_from(source)), Waiting::DeadLetters(Box::new((letters, line)))))
    }

    /// Handles the controller's decision on the topic of `letters`. `line` is for the audit log.
    pub(crate) fn handle_protected(
        &mut self,
        (letters, line): (Letters, Option<String>),
        decision: Decision,
    ) {
        match decision {
            Ok(_) => {
                line.into_iter().for_each(|line| Description::new(line).log_as("(dead letters)", "changed"));
                self.protected.insert(letters.topics());
                self.route(letters);
            }
            Err(refusal) => {
                self.refuse(letters, format!("it cannot inherit their ACLs: {}", refusal.message));
            }
        }
    }

    fn route(&mut self, Letters { handle, partition, batch }: Letters) {
        let key = Key { partition, group: handle.key.group.clone() };
        let request = Request { key, operation: ShareOperation::Append, batch, may_forward: true };
        self.tasks.push_back(Task::Route(Origin::Append(handle), request));
    }

    fn refuse(&mut self, letters: Letters, why: String) {
        self.tasks.push_back(Task::Event(letters.handle, Event::Appended(ShareReply::Refused(why))));
    }
}

/// Returns whether a reversal may be replacing the default dead-letter topic of `source`. A new one would take the name of its copy.
fn is_being_replaced(catalog: &Catalog, source: &Topic) -> bool {
    let name = catalog.default_dead_letter_topic(source);
    source.settings_in_force().is_read_only
        && catalog.trashed().any(|(_, topic)| topic.name == name && topic.settings_in_force().is_read_only)
}
