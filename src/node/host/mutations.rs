//! The quota for partitions that are created and deleted. Who owes nothing may change a topic of any size, as with Kafka.

use core::time::Duration;
use std::collections::VecDeque;

use ringmain_access::quotas::Key;
use ringmain_access::quotas::meters::Account;
use ringmain_metadata::catalog::Catalog;
use ringmain_metadata::controller::{Command, PARTITIONS_MAX};
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Mono;

use super::ShardHost;
use super::dispatch::Flow;
use super::mail::Mail;
use super::reply::Form;
use super::requester::Requester;

/// What one request may still change, and has.
#[derive(Debug)]
pub(crate) struct Mutations {
    now: Mono,
    /// None without a quota.
    account: Option<Account>,
    owed: Duration,
    partitions: usize,
    /// Its client understands a refusal. Others get all that they ask for, and wait afterwards.
    may_refuse: bool,
    has_refused: bool,
}

impl Mutations {
    /// Whether the quota has room for a command, which then counts.
    pub(crate) fn admit(&mut self, catalog: &Catalog, command: &Command) -> bool {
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
    /// For the request that is being looked at.
    pub(crate) fn mutations(&mut self, now: Mono, from: &Requester, may_refuse: bool) -> Mutations {
        let account = self.account(from.connection, Key::Mutations);
        let owed = account.map_or(Duration::ZERO, |account| self.throttling.meters().owed(now, account));
        Mutations { now, account, owed, partitions: 0, may_refuse, has_refused: false }
    }

    /// Asks the controller for what was admitted.
    pub(crate) fn ask_for_mutations(
        &mut self,
        from: &Requester,
        form: Form,
        commands: VecDeque<Command>,
        mutations: &Mutations,
        effects: &mut Effects<Mail>,
    ) -> Flow {
        let &Mutations { now, partitions, may_refuse, has_refused, .. } = mutations;
        if !self.state.has_quotas() {
            return self.ask_controller(from, form, commands, effects);
        }
        // Without commands it is answered at once, and has to know of its wait by then. With some it may be looked at again.
        let count = |host: &mut Self| {
            let wait = host.charge(now, from.connection, Key::Mutations, partitions);
            let must_wait = if may_refuse { has_refused } else { partitions > 0 };
            host.mute(now, from.connection, if must_wait { wait } else { Duration::ZERO });
        };
        if commands.is_empty() {
            count(self);
            return self.ask_controller(from, form, commands, effects);
        }
        let flow = self.ask_controller(from, form, commands, effects);
        if flow == Flow::Next {
            count(self);
        }
        flow
    }
}

/// The partitions that come or go by a command, as far as this shard can tell.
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
