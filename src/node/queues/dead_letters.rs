//! Holds dead letters back until their topic [inherits the ACLs](ringmain_metadata::inherited_acls) of the records in them.

use bytes::Bytes;
use ringmain_access::audit::Description;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::{Command, Decision};
use ringmain_queues::{Event, Handle, Key};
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
