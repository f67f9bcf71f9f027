//! Assigns the partitions of all topics to the members of a group, either as Kafka's clients do or with as few moves as possible.

use ringmain_wire::collections::{SortedMap, SortedSet};
use ringmain_wire::consumer_protocol::{
    Shares, add_promised, decode_kept, decode_subscription, encode_assignment,
};
use ringmain_wire::ids::PartitionIndex;
use ringmain_wire::native::groups::{GroupAssignment, JoinedGroupMember};

/// An assignment strategy that every member of the group supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Assignor {
    /// Members keep reading during a rebalance and retain the partitions that need not move.
    Cooperative,
    /// Contiguous partitions of each topic.
    Range,
    /// Partitions are assigned in turn, across all topics.
    RoundRobin,
}

impl Assignor {
    /// All assignors, in order of preference.
    pub(super) const ALL: [Self; 3] = [Self::Cooperative, Self::Range, Self::RoundRobin];

    /// Returns the name that Kafka's clients use. Their cooperative assignors disagree with each other, so this one has its own name.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Cooperative => "ringmain-cooperative",
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
        }
    }

    /// Assigns the partitions of all topics. Unknown topics have none.
    ///
    /// A partition that must move but is still owned is assigned to no member: its owner releases it and rejoins. Also returns whether any
    /// partition was withheld in this way.
    pub(super) fn assign(
        self,
        members: &[JoinedGroupMember],
        partitions: &SortedMap<String, u32>,
    ) -> (Vec<GroupAssignment>, bool) {
        let mut readers: Vec<Subscriber<'_>> = members.iter().map(Subscriber::new).collect();
        // Kafka's order: static members first, sorted by instance ID.
        readers.sort_by_key(|reader| {
            let JoinedGroupMember { member, instance, .. } = reader.member;
            (instance.is_none(), instance.as_deref().unwrap_or(member), member.as_str())
        });
        match self {
            Self::Cooperative => assign_sticky(&mut readers, partitions),
            Self::Range => assign_ranges(&mut readers, partitions),
            Self::RoundRobin => assign_round_robin(&mut readers, partitions),
        }
        withhold(&mut readers);
        let withholds = readers.iter().any(|reader| !reader.promised.is_empty());
        let assignments = readers.into_iter().map(|Subscriber { member, shares, promised, .. }| {
            let mut assignment = encode_assignment(
                shares.iter().map(|(topic, partitions)| (topic.as_str(), partitions.as_slice())),
            );
            if self == Self::Cooperative && !promised.is_empty() {
                add_promised(&mut assignment, &promised);
            }
            GroupAssignment { member: member.member.clone(), assignment }
        });
        (assignments.collect(), withholds)
    }
}

struct Subscriber<'a> {
    member: &'a JoinedGroupMember,
    topics: SortedSet<&'a str>,
    /// The partitions that the member keeps reading while it joins.
    kept: Shares,
    shares: Shares,
    /// The partitions that the member gets once others have released them.
    promised: Shares,
}

impl<'a> Subscriber<'a> {
    fn new(member: &'a JoinedGroupMember) -> Self {
        // A member whose metadata cannot be decoded is assigned nothing.
        let topics = decode_subscription(&member.metadata).unwrap_or_default();
        let kept = decode_kept(&member.metadata).unwrap_or_default();
        Self {
            member,
            topics: topics.into_iter().collect(),
            kept,
            shares: Shares::new(),
            promised: Shares::new(),
        }
    }

    fn take(&mut self, topic: &str, partitions: impl Iterator<Item = u32>) {
        let partitions = partitions.map(PartitionIndex);
        self.shares.entry(topic.to_owned()).or_default().extend(partitions);
    }
}

/// Removes from each assignment the partitions that another member still owns.
fn withhold(readers: &mut [Subscriber<'_>]) {
    let mut owners: SortedMap<String, SortedMap<PartitionIndex, SortedSet<usize>>> = SortedMap::new();
    for (index, reader) in readers.iter().enumerate() {
        for (topic, partitions) in &reader.kept {
            let owners = owners.entry(topic.clone()).or_default();
            for &partition in partitions {
                owners.entry(partition).or_default().insert(index);
            }
        }
    }
    for (index, Subscriber { shares, promised, .. }) in readers.iter_mut().enumerate() {
        shares.retain(|topic, partitions| {
            let Some(owners) = owners.get(topic) else { return true };
            let is_kept = |partition: &mut PartitionIndex| {
                owners.get(partition).is_some_and(|all| all.iter().ne([&index]))
            };
            for partition in partitions.extract_if(.., is_kept) {
                promised.entry(topic.clone()).or_default().push(partition);
            }
            !partitions.is_empty()
        });
    }
}

/// Members keep their partitions, the least loaded get the unowned ones, and then partitions move until no move improves the balance.
fn assign_sticky(readers: &mut [Subscriber<'_>], partitions: &SortedMap<String, u32>) {
    let mut loads = vec![0_usize; readers.len()];
    // For each topic: its subscribers with their partitions, and the unowned partitions.
    let mut topics = Vec::new();
    for (topic, &count) in partitions {
        let mut free: SortedSet<u32> = (0..count).collect();
        let mut holdings: Vec<(usize, Vec<u32>)> = Vec::new();
        for (index, reader) in readers.iter().enumerate().filter(|(_, it)| it.topics.contains(topic.as_str()))
        {
            let kept = reader.kept.get(topic).into_iter().flatten().map(|partition| partition.get());
            let kept: Vec<u32> = kept.filter(|partition| free.remove(partition)).collect();
            loads[index] += kept.len();
            holdings.push((index, kept));
        }
        topics.push((topic, holdings, free));
    }
    for (_, holdings, free) in &mut topics {
        for &partition in free.iter() {
            let least = holdings.iter_mut().min_by_key(|(index, holding)| (loads[*index], holding.len()));
            let Some((index, holding)) = least else { break };
            loads[*index] += 1;
            holding.push(partition);
        }
    }
    // Move one partition per topic at a time, so that a new member gets some of every topic.
    while topics.iter_mut().map(|(_, holdings, _)| usize::from(move_one(holdings, &mut loads))).sum::<usize>()
        > 0
    {}
    for (topic, holdings, _) in topics {
        for (index, mut holding) in holdings.into_iter().filter(|(_, holding)| !holding.is_empty()) {
            holding.sort_unstable();
            readers[index].take(topic, holding.into_iter());
        }
    }
}

/// Moves one partition of a topic from the most loaded member to the least loaded, if that improves the balance.
fn move_one(holdings: &mut [(usize, Vec<u32>)], loads: &mut [usize]) -> bool {
    let load = |&holding: &usize| loads[holdings[holding].0];
    let most = (0..holdings.len()).filter(|&holding| !holdings[holding].1.is_empty()).max_by_key(load);
    let least = (0..holdings.len()).min_by_key(load);
    let Some((from, to)) = most.zip(least).filter(|(from, to)| load(from) > load(to) + 1) else {
        return false;
    };
    let moved = holdings[from].1.pop();
    holdings[to].1.extend(moved);
    loads[holdings[from].0] -= 1;
    loads[holdings[to].0] += 1;
    true
}

fn assign_ranges(readers: &mut [Subscriber<'_>], partitions: &SortedMap<String, u32>) {
    for (topic, &count) in partitions {
        let readers = readers.iter_mut().filter(|reader| reader.topics.contains(topic.as_str()));
        let mut readers: Vec<_> = readers.collect();
        let all = u32::try_from(readers.len()).unwrap_or(u32::MAX).max(1);
        let (each, more) = (count / all, count % all);
        let mut next = 0;
        for (index, reader) in (0..).zip(&mut readers) {
            let end = next + each + u32::from(index < more);
            if end > next {
                reader.take(topic, next..end);
            }
            next = end;
        }
    }
}

fn assign_round_robin(readers: &mut [Subscriber<'_>], partitions: &SortedMap<String, u32>) {
    let count = readers.len();
    let mut turn = 0;
    for (topic, &partitions) in partitions {
        for partition in 0..partitions {
            let in_turn = (turn..turn + count).map(|index| index % count);
            let mut reads = in_turn.filter(|&index| readers[index].topics.contains(topic.as_str()));
            let Some(index) = reads.next() else { break };
            readers[index].take(topic, core::iter::once(partition));
            turn = index + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use ringmain_wire::consumer_protocol::{decode_assignment, encode_keeping, encode_subscription};

    use super::*;

    fn member(id: &str, instance: Option<&str>, topics: &[&str]) -> JoinedGroupMember {
        JoinedGroupMember {
            member: id.to_owned(),
            instance: instance.map(str::to_owned),
            metadata: encode_subscription(topics.iter().copied()),
        }
    }

    /// Returns each member's assignment as text: `a0-2` is the first three partitions of `a`.
    fn assigned(
        assignor: Assignor,
        members: &[JoinedGroupMember],
        partitions: &[(&str, u32)],
    ) -> Vec<String> {
        let partitions = partitions.iter().map(|&(topic, count)| (topic.to_owned(), count)).collect();
        let assignments = assignor.assign(members, &partitions).0.into_iter().map(|assignments| {
            let shares = decode_assignment(&assignments.assignment).expect("it was just written");
            let shares = shares.into_iter().map(|(topic, partitions)| {
                let partitions: Vec<String> = partitions.iter().map(ToString::to_string).collect();
                format!("{topic}:{}", partitions.join(","))
            });
            format!("{} {}", assignments.member, shares.collect::<Vec<_>>().join(" "))
        });
        assignments.collect()
    }

    fn keeping(id: &str, kept: &[u32]) -> JoinedGroupMember {
        let kept = Shares::from([("orders".to_owned(), kept.iter().copied().map(PartitionIndex).collect())]);
        JoinedGroupMember { metadata: encode_keeping(["orders"].into_iter(), &kept), ..member(id, None, &[]) }
    }

    #[test]
    fn only_necessary_partitions_move_and_only_after_revocation() {
        let round =
            |members: &[JoinedGroupMember]| assigned(Assignor::Cooperative, members, &[("orders", 6)]);
        let first = round(&[keeping("a", &[0, 2, 4]), keeping("b", &[1, 3, 5]), keeping("c", &[])]);
        assert_eq!(first, ["a orders:0,2", "b orders:1,3", "c "]);
        let a_is_slow = round(&[keeping("a", &[0, 2, 4]), keeping("b", &[1, 3]), keeping("c", &[])]);
        assert_eq!(a_is_slow, ["a orders:0,2", "b orders:1,3", "c orders:5"]);
        let last = round(&[keeping("a", &[0, 2]), keeping("b", &[1, 3]), keeping("c", &[5])]);
        assert_eq!(last, ["a orders:0,2", "b orders:1,3", "c orders:4,5"]);
        let b_has_left = round(&[keeping("a", &[0, 2]), keeping("c", &[4, 5])]);
        assert_eq!(b_has_left, ["a orders:0,1,2", "c orders:3,4,5"]);
    }

    #[test]
    fn doubly_claimed_or_nonexistent_partitions_are_not_assigned() {
        let members = [keeping("a", &[0, 1, 9]), keeping("b", &[1, 2, 3])];
        assert_eq!(
            assigned(Assignor::Cooperative, &members, &[("orders", 4)]),
            ["a orders:0", "b orders:2,3"]
        );
    }

    #[test]
    fn ranges_wait_for_their_current_owners_to_revoke() {
        let members = [keeping("a", &[0, 1, 2]), member("b", None, &["orders"])];
        assert_eq!(assigned(Assignor::Range, &members, &[("orders", 4)]), ["a orders:0,1", "b orders:3"]);
    }

    #[test]
    fn members_with_different_topics_get_as_much_as_each_other() {
        let members = [member("a", None, &["images", "orders"]), member("b", None, &["orders"])];
        let assignments =
            assigned(Assignor::Cooperative, &members, &[("images", 2), ("orders", 4), ("unread", 1)]);
        assert_eq!(assignments, ["a images:0,1 orders:2", "b orders:0,1,3"]);
    }

    #[test]
    fn ranges_are_contiguous_and_the_first_members_get_one_more() {
        let four = ["c1", "c2", "c3", "c4"].map(|id| member(id, None, &["orders"]));
        let assignments = assigned(Assignor::Range, &four, &[("orders", 10)]);
        assert_eq!(assignments, ["c1 orders:0,1,2", "c2 orders:3,4,5", "c3 orders:6,7", "c4 orders:8,9"]);
        let assignments = assigned(Assignor::Range, &four, &[("orders", 2)]);
        assert_eq!(assignments, ["c1 orders:0", "c2 orders:1", "c3 ", "c4 "]);
    }

    #[test]
    fn only_subscribers_get_partitions_and_static_members_come_first() {
        let members = [
            member("b", None, &["orders", "images"]),
            member("a", None, &["orders"]),
            member("z", Some("1"), &["images"]),
            JoinedGroupMember { member: "odd".into(), metadata: vec![7], ..Default::default() },
        ];
        let topics = [("images", 3), ("orders", 2), ("unread", 5)];
        assert_eq!(
            assigned(Assignor::Range, &members, &topics),
            ["z images:0,1", "a orders:0", "b images:2 orders:1", "odd "]
        );
        assert_eq!(
            assigned(Assignor::RoundRobin, &members, &topics),
            ["z images:0,2", "a orders:0", "b images:1 orders:1", "odd "]
        );
    }
}
