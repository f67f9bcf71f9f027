//! What shards tell each other about groups, in letters: members wait for each other, so none of their requests may wait for
//! room.

use ringmain_coordinators::groups::{Answer, Request};
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::time::Now;
use ringmain_wire::ids::{PartitionIndex, ShardId};

use super::Asker;
use crate::host::ShardHost;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::post::Letter;

/// One line of a letter between shards.
#[derive(Debug)]
pub enum GroupPost {
    /// To the shard of a coordinator.
    Ask {
        /// The sender's request,
        request: RequestNumber,
        /// and the place in it.
        place: u32,
        /// Which coordinator; all of the shard's if none is named.
        partition: Option<PartitionIndex>,
        /// What to ask.
        ask: Request,
    },
    /// Back from there.
    Answer {
        /// The request,
        request: RequestNumber,
        /// and the place in it.
        place: u32,
        /// The answer.
        answer: Answer,
    },
}

impl ShardHost {
    /// Sends what is to be said.
    pub(super) fn poll_group_post(&mut self, effects: &mut Effects<Mail>) {
        for (to, letter) in self.groups.post.poll_letters() {
            effects.push(Effect::Mail { to, mail: Mail::Groups { letter } });
        }
    }

    /// A letter has come.
    pub(crate) fn handle_group_post(
        &mut self,
        now: Now,
        from: ShardId,
        letter: Letter<GroupPost>,
        effects: &mut Effects<Mail>,
    ) {
        for line in self.groups.post.open(from, letter) {
            match line {
                GroupPost::Ask { request, place, partition, ask } => {
                    let asker = Asker::Shard { shard: from, request, place };
                    self.ask_coordinator(now, asker, partition, ask, effects);
                }
                GroupPost::Answer { request, place, answer } => {
                    self.handle_group_answer(request, place, answer);
                }
            }
        }
    }
}
