//! Enforces the quota on created and deleted partitions. As in Kafka, a client without quota debt may change a topic of any size.

use core::time::Duration;
use std::collections::VecDeque;

use ringmain_access::quotas::Key;
use ringmain_access::quotas::meters::Account;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::{Command, PARTITIONS_MAX};
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Mono;

use super::ShardHost;
use super::mail::Mail;
use super::protocol::Flow;
use super::reply::ResponseContext;
use super::requester::Requester;

/// Tracks the partition mutations of one request against its quota.
#[derive(Debug)]
pub struct Mutations {
    now: Mono,
    /// `None` if no quota applies.
    account: Option<Account>,
    owed: Duration,
    partitions: usize,
    /// Whether the client understands a rejection. Other clients get everything they request and are throttled afterwards.
    may_refuse: bool,
    has_refused: bool,
}

impl Mutations {
    /// Returns whether the quota admits a command, and counts the command if so.
    pub fn admit(&mut self, catalog: &Catalog, command: &Command) -> bool {
        let Some(account) = self.account else { return true };
        let partitions = partitions_of(catalog, command) as usize;
        let is_used_up = self.owed.saturating_add(account.cost(self.partitions)) > account.burst();
        if self.may_refuse && is_used_up && partitions > 0 {
            self.has_refused = true;
            return false;
        }
        self.partitions += partitions;
        true
    }
}

impl ShardHost {
    /// Starts tracking the mutations of the request that is being processed.
    pub fn mutations(&mut self, now: Mono, from: &Requester, may_refuse: bool) -> Mutations {
        let account = self.account(from.connection, Key::Mutations);
        let owed = account.map_or(Duration::ZERO, |account| self.throttling.meters().owed(now, account));
        Mutations { now, account, owed, partitions: 0, may_refuse, has_refused: false }
    }

    /// Submits the admitted commands to the controller.
    pub fn submit_mutations(
        &mut self,
        from: &Requester,
        context: ResponseContext,
        commands: VecDeque<Command>,
        mutations: &Mutations,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let &Mutations { now, partitions, may_refuse, has_refused, .. } = mutations;
        if !self.state.has_quotas() {
            return self.submit_to_controller(from, context, commands, effects);
        }
        // Without commands, the response is sent immediately, so the throttle time must be set first. With commands, the request may be
        // processed again.
        let count = |host: &mut Self| {
            let wait = host.charge(now, from.connection, Key::Mutations, partitions);
            let must_wait = if may_refuse { has_refused } else { partitions > 0 };
            host.mute(now, from.connection, if must_wait { wait } else { Duration::ZERO });
        };
        if commands.is_empty() {
            count(self);
            return self.submit_to_controller(from, context, commands, effects);
        }
        let flow = self.submit_to_controller(from, context, commands, effects);
        if flow == Flow::Next {
            count(self);
        }
        flow
    }
}

/// Returns the number of partitions that a command creates or deletes, as far as this shard knows.
fn partitions_of(catalog: &Catalog, command: &Command) -> u32 {
    let known = |name| catalog.by_name(name).map(|topic| topic.partitions);
    let partitions = match command {
        Command::Create(create) if !create.validate_only && known(&create.name).is_none() => {
            create.partitions
        }
        Command::AddPartitions(add) => {
            known(&add.name).map_or(0, |known| add.partitions.saturating_sub(known))
        }
        Command::Delete(delete) => known(&delete.name).unwrap_or(0),
        _ => 0,
    };
    if partitions > PARTITIONS_MAX { 0 } else { partitions }
}
