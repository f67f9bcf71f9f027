//! Lists all groups: each shard returns its own in pages sorted by name, and the pages are merged as they arrive.
//!
//! There may be any number of groups. Each is reported in the state it has when its page is built.

use ringmain_wire::collections::{Entry, SortedMap};
use std::collections::VecDeque;

use bytes::Bytes;
use ringmain_access::internal_topics::OFFSETS_TOPIC;
use ringmain_access::permissions::Resource;
use ringmain_coordinators::groups::{Allowance, GroupError, GroupSummary, ListGroups, Name, Request, native};
use ringmain_peer::Peer;
use ringmain_shard::effect::Effects;
use ringmain_shard::event::ConnectionId;
use ringmain_shard::time::Now;
use ringmain_wire::ids::ShardId;
use ringmain_wire::native::frame::NativeHeader;
use ringmain_wire::native::groups::GroupListing;

use super::dispatch::{GroupGather, OriginalRequest};
use super::forwarding::ForwardedBody;
use crate::host::ShardHost;
use crate::host::mail::{Mail, RequestNumber};
use crate::host::permissions::AclEvaluator;
use crate::host::reply::{Reply, Response};
use crate::host::requests::Waiting;

/// The number of groups that a shard returns per page.
const GROUPS_PER_CHUNK: usize = 500;
/// The number of groups merged in one step.
const GROUPS_PER_STEP: usize = 4;

/// The maximum number of concurrent listings per connection. At the limit, the connection is not read until one completes.
const LISTS_MAX: usize = 4;

/// The number of listings in progress for each connection.
#[derive(Debug, Default)]
pub(super) struct Lists(SortedMap<ConnectionId, usize>);

impl Lists {
    /// Registers a new listing if the connection is below its limit, and returns whether it was.
    pub(super) fn begin(&mut self, connection: ConnectionId) -> bool {
        let lists = self.0.entry(connection).or_default();
        let has_room = *lists < LISTS_MAX;
        *lists += usize::from(has_room);
        has_room
    }

    /// Unregisters a completed listing. Returns whether another one may have been waiting for it.
    fn end(&mut self, connection: ConnectionId) -> bool {
        let Entry::Occupied(mut lists) = self.0.entry(connection) else { return false };
        let was_full = *lists.get() == LISTS_MAX;
        *lists.get_mut() -= 1;
        if *lists.get() == 0 {
            lists.remove();
        }
        was_full
    }
}

/// The recipient of a listing.
#[derive(Debug)]
pub(super) enum Recipient {
    /// A client of this shard.
    Client(Reply),
    /// Another node, for a client that expects the groups of this shard in this form.
    Node { peer: Peer, request: u64, header: NativeHeader },
}

/// A listing in progress.
#[derive(Debug)]
pub struct GroupList {
    reader: Recipient,
    wanted: ListGroups,
    sources: Vec<Source>,
    /// The error that has failed the listing.
    error: Option<GroupError>,
    /// Whether a damaged log hides groups.
    is_partial: bool,
    /// The groups merged so far for the native protocol. For Kafka they are encoded as they arrive.
    reported: Vec<GroupListing>,
    /// The listing is queued to continue when there is time.
    is_queued: bool,
}

/// A source of groups: a shard of this node, which is queried page by page, or a shard of another node, which returns all at once.
#[derive(Debug)]
struct Source {
    shard: Option<ShardId>,
    state: State,
    /// The groups received and not yet merged, sorted by name.
    groups: VecDeque<Listed>,
    /// The group after which the last requested page starts.
    after: Option<Name>,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    /// The next page has to be requested, starting after this group.
    NeedsPage(Option<Name>),
    Requested,
    Done,
}

#[derive(Debug)]
enum Listed {
    Local(GroupSummary),
    Remote(GroupListing),
}

impl Listed {
    fn name(&self) -> &str {
        match self {
            Self::Local(group) => &group.group,
            Self::Remote(group) => &group.group,
        }
    }
}

impl GroupList {
    /// Creates a listing of the groups on these shards of this node.
    pub(super) fn new(reader: Recipient, wanted: ListGroups, shards: impl Iterator<Item = ShardId>) -> Self {
        let source = |shard| Source {
            shard: Some(shard),
            state: State::NeedsPage(None),
            groups: VecDeque::new(),
            after: None,
        };
        let sources = shards.map(source).collect();
        Self {
            reader,
            wanted,
            sources,
            error: None,
            is_partial: false,
            reported: Vec::new(),
            is_queued: false,
        }
    }

    /// Adds a shard of another node as a source. Returns the position of its response.
    pub(super) fn add_remote_source(&mut self) -> u32 {
        self.sources.push(Source {
            shard: None,
            state: State::Requested,
            groups: VecDeque::new(),
            after: None,
        });
        self.sources.len() as u32 - 1
    }

    /// Fails the listing. Outstanding requests still get their responses.
    pub(super) fn fail(&mut self, error: GroupError) {
        self.error.get_or_insert(error);
        self.reported.clear();
        self.sources.iter_mut().for_each(|source| source.groups.clear());
    }

    /// Handles the next page of a shard's groups.
    pub(super) fn handle_part(&mut self, position: u32, part: Result<Vec<GroupSummary>, GroupError>) {
        let source = &mut self.sources[position as usize];
        source.state = State::Done;
        match part {
            Ok(groups) => {
                if groups.len() == GROUPS_PER_CHUNK {
                    source.state = State::NeedsPage(groups.last().map(|group| group.group.clone()));
                }
                source.groups.extend(groups.into_iter().map(Listed::Local).filter(|_| self.error.is_none()));
            }
            Err(GroupError::Damaged) => {
                (self.is_partial, self.wanted.skips_damaged) = (true, true);
                source.state = State::NeedsPage(source.after.take());
            }
            Err(error) => self.fail(error),
        }
    }

    /// Handles all groups that a shard of another node coordinates, encoded as a frame for the client.
    pub(super) fn handle_frame(&mut self, position: u32, frame: &Bytes) {
        let source = &mut self.sources[position as usize];
        source.state = State::Done;
        match native::listings(frame) {
            Ok((groups, is_partial)) => {
                self.is_partial |= is_partial;
                let groups = groups.into_iter().map(Listed::Remote);
                source.groups.extend(groups.filter(|_| self.error.is_none()));
            }
            Err(error) => self.fail(error),
        }
    }

    /// Merges the received groups in name order as far as the allowance permits, keeping those that `shows` accepts.
    pub(super) fn merge(&mut self, left: &mut Allowance, shows: impl Fn(&str) -> bool) {
        while left.is_left() && self.can_emit() {
            left.spend(1);
            for _ in 0..GROUPS_PER_STEP {
                let sources = self.sources.iter_mut().filter(|source| !source.groups.is_empty());
                let next = sources.min_by(|one, other| one.groups[0].name().cmp(other.groups[0].name()));
                let Some(group) = next.and_then(|source| source.groups.pop_front()) else { return };
                if shows(group.name()) {
                    self.report(group);
                }
                if !self.can_emit() {
                    return;
                }
            }
        }
    }

    /// Returns whether the next group in name order is known.
    fn can_emit(&self) -> bool {
        let is_known = |source: &Source| source.state == State::Done || !source.groups.is_empty();
        self.sources.iter().all(is_known) && self.sources.iter().any(|source| !source.groups.is_empty())
    }

    fn report(&mut self, group: Listed) {
        if let (Recipient::Client(reply), Listed::Local(group)) = (&mut self.reader, &group)
            && reply.context.encoder.add_group(group)
        {
            return;
        }
        // A group that is moving may be reported by both of its coordinators.
        if self.reported.last().is_none_or(|last| last.group != group.name()) {
            self.reported.push(match group {
                Listed::Local(group) => native::listed(group),
                Listed::Remote(group) => group,
            });
        }
    }

    /// Returns the requests for the next pages, each with its position and target shard.
    pub(super) fn poll_requests(&mut self) -> Vec<(u32, ShardId, Request)> {
        let mut requests = Vec::new();
        let sources = (0..).zip(&mut self.sources).filter(|_| self.error.is_none());
        for (position, source) in sources.filter(|(_, source)| source.groups.is_empty()) {
            if let (Some(shard), State::NeedsPage(after)) = (source.shard, &mut source.state) {
                let list = ListGroups { after: after.take(), ..self.wanted.clone() };
                (source.state, source.after) = (State::Requested, list.after.clone());
                requests.push((position, shard, Request::List(list)));
            }
        }
        requests
    }

    /// Marks the listing as queued if it can make progress and is not queued yet. Returns whether the caller has to enqueue it.
    pub(super) fn try_mark_queued(&mut self) -> bool {
        let needs_request =
            |source: &Source| source.groups.is_empty() && matches!(source.state, State::NeedsPage(_));
        let can_continue = self.can_emit() || self.error.is_none() && self.sources.iter().any(needs_request);
        can_continue && !core::mem::replace(&mut self.is_queued, true)
    }

    /// Marks the listing as no longer queued.
    pub(super) fn mark_dequeued(&mut self) {
        self.is_queued = false;
    }

    /// Returns whether the listing has completed or failed, and no response is outstanding.
    pub(super) fn is_over(&self) -> bool {
        let is_over = |source: &Source| match source.state {
            State::Requested => false,
            State::NeedsPage(_) => self.error.is_some(),
            State::Done => source.groups.is_empty(),
        };
        self.sources.iter().all(is_over)
    }
}

impl ShardHost {
    /// Starts listing all groups or, for another node's client, those coordinated on this shard. Other nodes are queried only if there is
    /// an `original`.
    pub(super) fn begin_list(
        &mut self,
        now: Now,
        reader: Recipient,
        wanted: ListGroups,
        original: Option<OriginalRequest>,
    ) {
        let has_log = self.state.catalog.by_name(OFFSETS_TOPIC).is_some();
        let shards = match reader {
            // Without the offsets topic there are no groups.
            _ if !has_log => 0..0,
            Recipient::Client(_) => 0..self.state.identity.shards,
            Recipient::Node { .. } => self.state.identity.shard.get()..self.state.identity.shard.get() + 1,
        };
        let list = GroupList::new(reader, wanted, shards.map(ShardId));
        let number = self.requests.insert(Waiting::Groups(GroupGather::List(Box::new(list))));
        if let Some(original) = original.filter(|_| has_log) {
            self.request_remote_group_lists(now, number, &original);
        }
        self.advance_group_gather(number);
    }

    /// Continues a listing: merges the received pages and requests the next ones.
    pub(super) fn continue_group_list(
        &mut self,
        now: Now,
        number: RequestNumber,
        left: &mut Allowance,
        effects: &mut Effects<Mail>,
    ) {
        let Some(Waiting::Groups(GroupGather::List(list))) = self.requests.get_mut(number) else { return };
        list.mark_dequeued();
        let evaluator = AclEvaluator::new(&self.state.catalog, self.access.login_manager.logins.demand);
        match &list.reader {
            // The forwarding node filters out what its client may not see.
            Recipient::Node { .. } => list.merge(left, |_| true),
            Recipient::Client(reply) => match self.clients.connections.get(&reply.key.connection) {
                Some(connection) => {
                    let client = connection.client();
                    let sees_all = evaluator.shows(client, Resource::CLUSTER);
                    list.merge(left, |group| sees_all || evaluator.shows(client, Resource::group(group)));
                }
                // The client has disconnected.
                None => {
                    list.fail(GroupError::Unavailable);
                    list.merge(left, |_| false);
                }
            },
        }
        for (position, shard, part) in list.poll_requests() {
            self.send_to_shard(now, shard, (number, position), None, part, effects);
        }
    }

    /// Sends the result of a completed or failed listing.
    pub(super) fn finish_list(&mut self, list: GroupList) {
        let (groups, error) = (list.reported, list.error.or(list.is_partial.then_some(GroupError::Damaged)));
        match list.reader {
            Recipient::Client(reply) => {
                let key = reply.key;
                reply.respond(self, Response::GroupList(groups, error));
                if self.groups.lists.end(key.connection) {
                    self.clients.turns.postpone(key.connection);
                }
            }
            Recipient::Node { peer, request, header } => {
                self.state.respond_to_node::<ForwardedBody>(
                    peer,
                    request,
                    native::encode_listing(header, groups, error.as_ref()),
                );
            }
        }
    }

    /// Returns the next page of the groups coordinated on this shard, in name order.
    pub(super) fn list_local_groups(&self, list: &ListGroups) -> Result<Vec<GroupSummary>, GroupError> {
        if list.only_overtaken {
            return self.list_overtaken_groups(list);
        }
        let mut next = SortedMap::new();
        for slot in self.groups.slots.open.values().filter(|slot| !(list.skips_damaged && slot.is_damaged()))
        {
            let mut groups = slot.serving()?.list(&list.prefix, list.after.as_deref());
            if let Some(first) = groups.next() {
                next.insert(first.group.clone(), (first, groups));
            }
        }
        let mut listed_groups = Vec::new();
        while listed_groups.len() < GROUPS_PER_CHUNK
            && let Some((_, (group, mut groups))) = next.pop_first()
        {
            listed_groups.push(group);
            if let Some(behind) = groups.next() {
                next.insert(behind.group.clone(), (behind, groups));
            }
        }
        Ok(listed_groups)
    }

    /// Like `list_local_groups`, for the groups that have lost records.
    fn list_overtaken_groups(&self, list: &ListGroups) -> Result<Vec<GroupSummary>, GroupError> {
        let topics = AclEvaluator::new(&self.state.catalog, self.access.login_manager.logins.demand);
        let mut groups = Vec::new();
        for slot in self.groups.slots.open.values().filter(|slot| !(list.skips_damaged && slot.is_damaged()))
        {
            groups.extend(slot.serving()?.list_overtaken(list, GROUPS_PER_CHUNK, &topics)?);
        }
        groups.sort_by(|one, other| one.group.cmp(&other.group));
        groups.truncate(GROUPS_PER_CHUNK);
        Ok(groups)
    }
}
