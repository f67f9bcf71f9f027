//! Rebalances many consumer groups simultaneously and repeatedly, while another client produces.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;
use ringmain_wire::native::frame::{Api, Body};
use ringmain_wire::native::groups::{
    GroupAssignment, GroupCaller, GroupErrorCode, GroupProtocol, JoinGroupRequest, JoinGroupResponse,
    SyncGroupRequest, SyncGroupResponse,
};

use super::error::SiegeError;
use super::goals::{Figures, Goal, Reporting};
use super::healthy::Healthy;
use super::latencies::{Latencies, milliseconds, ratio};
use super::run::{Workspace, pause, raise_open_files, run_at_idle_priority};
use crate::crash::session::{Session, SessionError};

/// Number of members per group.
const MEMBERS: usize = 2;
/// The topic that the members subscribe to.
const TOPIC: &str = "orders";
/// Interval between the starts of consecutive rebalances of all groups.
const EVERY: Duration = Duration::from_secs(1);
/// Longer than any member stays silent.
const TIMEOUT_MS: u32 = 60_000;
/// How long the first members wait for a coordinator.
const COORDINATED_WITHIN: Duration = Duration::from_secs(30);
/// Delay before a request is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Options for a run.
#[derive(Clone, Debug)]
pub struct RebalancesOptions {
    /// Number of groups.
    pub groups: usize,
    /// How long the groups keep rebalancing.
    pub time: Duration,
    /// How long the producer is measured beforehand, as a baseline.
    pub calm: Duration,
    /// How the figures are printed and checked.
    pub reporting: Reporting,
    /// Directory for the data. If set, the data is kept after the run.
    pub directory: Option<PathBuf>,
}

/// Runs the test.
///
/// # Errors
/// Returns [`SiegeError::Broken`] or another error if a guarantee was violated, a goal was missed, or the run could not continue.
pub fn run(options: &RebalancesOptions) -> Result<(), SiegeError> {
    raise_open_files()?;
    let workspace = Workspace::make(options.directory.as_deref(), "rebalances")?;
    let mut broker = workspace.start()?;
    let native = workspace.options.native;
    let healthy = Healthy::start(native, 3)?;
    pause(options.calm);
    let besieging = || -> Result<Latencies, SiegeError> {
        run_at_idle_priority()?;
        healthy.enter(1);
        let groups = (0..options.groups).map(|number| Group::gather(native, format!("group-{number}")));
        let mut groups = groups.collect::<Result<Vec<_>, _>>()?;
        rebalance(&mut groups, 0)?;
        healthy.enter(2);
        rebalance_on(&mut groups, options.time)
    };
    let besieged = thread::scope(|scope| scope.spawn(besieging).join().expect("members do not panic"));
    broker.check_alive()?;
    let taken = besieged?;
    let seen = healthy.finish()?;

    let (before, during) = (&seen.parts[0], &seen.parts[2]);
    let mut figures = Figures::of(format!(
        "{} groups of {MEMBERS} members, all of which rebalance every second",
        options.groups
    ));
    let high = |latencies: &Latencies| milliseconds(latencies.percentile(99));
    figures.add("produce p99 before", high(before), "ms", Goal::Reported);
    figures.add("produce p99 meanwhile", high(during), "ms", Goal::Reported);
    figures.add("produce p99, times that before", ratio(before, during), "x", Goal::BelowWhenQuiet(2.0));
    figures.add("all have rebalanced in, median", milliseconds(taken.percentile(50)), "ms", Goal::Reported);
    figures.add("the slowest time", milliseconds(taken.percentile(100)), "ms", Goal::Reported);
    figures.finish(options.reporting)?;
    broker.stop()?;
    workspace.remove()
}

/// Rebalances all groups repeatedly for `time`, and returns the duration of each round.
fn rebalance_on(groups: &mut [Group], time: Duration) -> Result<Latencies, SiegeError> {
    let mut taken = Latencies::default();
    let started = Stopwatch::start();
    for round in 1.. {
        if started.left_of(time).is_none() {
            break;
        }
        let begun = Stopwatch::start();
        rebalance(groups, round)?;
        taken.add(begun.elapsed());
        if let Some(left) = begun.left_of(EVERY) {
            pause(left);
        }
    }
    Ok(taken)
}

/// Moves all groups to their next generation at once, and has every member receive its assignment.
fn rebalance(groups: &mut [Group], round: u64) -> Result<(), SiegeError> {
    groups.iter_mut().try_for_each(|group| group.request_to_join(round))?;
    groups.iter_mut().try_for_each(Group::join_and_assign)?;
    groups.iter_mut().try_for_each(Group::take_assignments)
}

struct Group {
    name: String,
    members: Vec<Member>,
}

/// A consumer that implements only the group protocol.
struct Member {
    session: Session,
    /// The number of its outstanding request.
    requested: u32,
    id: String,
    generation: i32,
}

impl Group {
    /// Connects the group's members. The coordinator gives each an id.
    fn gather(broker: SocketAddr, name: String) -> Result<Self, SiegeError> {
        let members = (0..MEMBERS).map(|_| Member::introduce(broker, &name)).collect::<Result<_, _>>()?;
        Ok(Self { name, members })
    }

    /// Has each member rejoin with changed metadata, which forces a new generation.
    fn request_to_join(&mut self, round: u64) -> Result<(), SiegeError> {
        for member in &mut self.members {
            let request = join(&self.name, &member.id, round);
            member.send_request(Api::JoinGroup, &request)?;
        }
        Ok(())
    }

    /// Waits for the new generation, whose leader then assigns the partitions.
    fn join_and_assign(&mut self) -> Result<(), SiegeError> {
        let mut leaders = 0;
        for member in &mut self.members {
            let joined: JoinGroupResponse = member.response(Api::JoinGroup)?;
            check(&self.name, "joins", joined.error)?;
            if joined.generation <= member.generation {
                let promise = "a member that has changed begins a generation";
                return Err(SiegeError::broken(format!("{promise}: group {} did not", self.name)));
            }
            member.generation = joined.generation;
            let leads = joined.leader == member.id;
            if leads && joined.members.len() != MEMBERS {
                let there = joined.members.len();
                return Err(SiegeError::broken(format!(
                    "whoever joins is in the next generation: group {} has {there} of {MEMBERS} members",
                    self.name
                )));
            }
            leaders += usize::from(leads);
            let assign = |member: String| {
                let assignment = assignment(&member, joined.generation);
                GroupAssignment { member, assignment }
            };
            let members = joined.members.into_iter().map(|joined| joined.member);
            let assignments = if leads { members.map(assign).collect() } else { Vec::new() };
            let from = GroupCaller {
                group: self.name.clone(),
                member: member.id.clone(),
                instance: None,
                generation: joined.generation,
            };
            member.send_request(Api::SyncGroup, &SyncGroupRequest { from, assignments })?;
        }
        if leaders == 1 {
            return Ok(());
        }
        Err(SiegeError::broken(format!("a group has one leader: group {} has {leaders}", self.name)))
    }

    fn take_assignments(&mut self) -> Result<(), SiegeError> {
        for member in &mut self.members {
            let synced: SyncGroupResponse = member.response(Api::SyncGroup)?;
            check(&self.name, "gets its assignment", synced.error)?;
            if synced.assignment != assignment(&member.id, member.generation) {
                let promise = "a member gets what the leader assigns to it";
                return Err(SiegeError::broken(format!("{promise}: one of group {} did not", self.name)));
            }
        }
        Ok(())
    }
}

impl Member {
    /// Connects and requests a member id, retrying until the group has a coordinator.
    fn introduce(broker: SocketAddr, group: &str) -> Result<Self, SiegeError> {
        let (mut session, _) = Session::connect(broker)?;
        let started = Stopwatch::start();
        loop {
            let (response, _): (JoinGroupResponse, _) =
                session.request(Api::JoinGroup, &join(group, "", 0))?;
            match GroupErrorCode::from_number(response.error) {
                Some(GroupErrorCode::MemberIdRequired) => {
                    return Ok(Self { session, requested: 0, id: response.member, generation: 0 });
                }
                Some(
                    GroupErrorCode::Loading | GroupErrorCode::Unavailable | GroupErrorCode::NotCoordinator,
                ) if started.left_of(COORDINATED_WITHIN).is_some() => pause(RETRY_PAUSE),
                _ => return check(group, "gets an id", response.error).and(Err(no_id(group))),
            }
        }
    }

    fn send_request(&mut self, api: Api, request: &impl Body) -> Result<(), SessionError> {
        self.requested = self.session.send(api, request, &[])?;
        Ok(())
    }

    fn response<A: Body>(&mut self, api: Api) -> Result<A, SessionError> {
        Ok(self.session.receive(api, self.requested)?.0)
    }
}

fn check(group: &str, what: &str, error: u16) -> Result<(), SiegeError> {
    if error == 0 {
        return Ok(());
    }
    let why = GroupErrorCode::from_number(error).map_or("an unknown error", GroupErrorCode::name);
    Err(SiegeError::broken(format!("a member {what}: one of group {group} was refused with {why}")))
}

fn no_id(group: &str) -> SiegeError {
    SiegeError::broken(format!("a newcomer is given an id to join with: one of group {group} was not"))
}

fn join(group: &str, member: &str, round: u64) -> JoinGroupRequest {
    JoinGroupRequest {
        group: group.to_owned(),
        member: member.to_owned(),
        instance: None,
        client: "siege".to_owned(),
        protocol_type: "consumer".to_owned(),
        protocols: vec![GroupProtocol { name: "range".to_owned(), metadata: subscription(round) }],
        session_timeout_ms: TIMEOUT_MS,
        rebalance_timeout_ms: TIMEOUT_MS,
        reason: None,
    }
}

/// Encodes a Kafka consumer subscription, version 0: the topics and arbitrary user data.
fn subscription(round: u64) -> Vec<u8> {
    let version = 0_i16.to_be_bytes();
    let topics = 1_i32.to_be_bytes();
    let length = (TOPIC.len() as i16).to_be_bytes();
    let own = round.to_be_bytes();
    let own_length = (own.len() as i32).to_be_bytes();
    [&version[..], &topics, &length, TOPIC.as_bytes(), &own_length, &own].concat()
}

/// Returns an assignment that is unique to the member and generation.
fn assignment(member: &str, generation: i32) -> Vec<u8> {
    format!("{generation} {member}").into_bytes()
}

#[cfg(test)]
mod tests {
    use ringmain_server::serve::{Beside, Setup};

    use super::*;

    #[test]
    fn every_member_gets_its_assignment_in_each_generation() {
        // Avoid the system's temporary directory, which may be in memory.
        let directory = tempfile::tempdir_in(concat!(env!("CARGO_MANIFEST_DIR"), "/../../target")).unwrap();
        let node = Beside::start(Setup::small(directory.path().to_owned(), 2)).unwrap();
        let gather = |number: u32| Group::gather(node.native(), format!("group-{number}")).unwrap();
        let mut groups: Vec<Group> = (0..3).map(gather).collect();
        (0..3).for_each(|round| rebalance(&mut groups, round).unwrap());
        let members = groups.iter().flat_map(|group| &group.members);
        assert_eq!(members.map(|member| member.generation).collect::<Vec<_>>(), [3; 3 * MEMBERS]);
        node.stop().unwrap();
    }
}
