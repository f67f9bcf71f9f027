//! What the members of a group read: each way of subscribing once, however many members have it, with the topics that this means, which is
//! kept as topics come and go.

use core::net::IpAddr;
use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use regex_lite::Regex;
use ringmain_access::permissions::Caller;

use super::Subscriber;
use super::pattern::compile_taken;
use crate::groups::allowance::Allowance;
use crate::groups::{Name, TopicShape, Topics};

/// Topics that there are.
pub(super) type Reads = BTreeMap<Name, TopicShape>;

/// Names that are asked for at a time.
const NAMES_AT_ONCE: usize = 64;
/// So many bytes of a pattern make matching it a step longer.
const PATTERN_BYTES_A_STEP: usize = 32;

/// Names one of them in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct InterestId(u64);

/// All interests of a group.
#[derive(Debug, Default)]
pub(super) struct Interests {
    known: BTreeMap<InterestId, Interest>,
    ids: BTreeMap<Arc<Subscription>, InterestId>,
    last: InterestId,
    /// That nobody may have any longer.
    unused: Vec<InterestId>,
    /// What anybody reads.
    topics: BTreeMap<Name, Topic>,
    /// Topics that have changed, and the last interest that was looked at for it.
    changed: VecDeque<(Name, InterestId)>,
    /// Interests for which not all topics were looked at.
    new: BTreeMap<InterestId, Progress>,
    /// Whether something else is read than when this was last asked.
    differs: bool,
    /// How many topics all of them read, each for itself.
    reads: usize,
    /// Text of the topics.
    name_bytes: usize,
}

/// Topics by their names, and a pattern of further ones.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Subscription {
    pattern: Option<String>,
    /// Who means topics by that: only those that he may know of.
    user: Option<Name>,
    topics: BTreeSet<String>,
}

#[derive(Debug)]
struct Interest {
    subscription: Arc<Subscription>,
    pattern: Option<Regex>,
    /// From where the first member speaks that has it: the others may be anywhere.
    address: Option<IpAddr>,
    members: usize,
    reads: Arc<Reads>,
}

#[derive(Clone, Copy, Debug)]
struct Topic {
    shape: TopicShape,
    /// How many interests mean it.
    interests: usize,
}

/// How far a look at all topics is.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Progress {
    /// Up to this one of those that are named.
    Named(Option<String>),
    /// Up to this one of all that a pattern may mean.
    Described(Option<String>),
}

impl Interests {
    /// A member has this one from now on.
    pub(super) fn take(&mut self, about: &Subscriber) -> InterestId {
        let user = about.user.clone().filter(|_| about.pattern.is_some());
        let (pattern, topics) = (about.pattern.clone(), about.topics.clone());
        let subscription = Subscription { pattern, user, topics };
        let id = match self.ids.get(&subscription) {
            Some(&id) => id,
            None => {
                self.last.0 += 1;
                let subscription = Arc::new(subscription);
                // What cannot be compiled was refused, or comes from a log of another version.
                let pattern = about.pattern.as_deref().and_then(compile_taken);
                self.ids.insert(subscription.clone(), self.last);
                self.new.insert(self.last, Progress::Named(None));
                let address = about.client_host.trim_start_matches('/').parse().ok();
                let interest = Interest { subscription, pattern, address, members: 0, reads: Arc::default() };
                self.known.insert(self.last, interest);
                self.last
            }
        };
        self.known.entry(id).and_modify(|interest| interest.members += 1);
        id
    }

    /// A member no longer has it.
    pub(super) fn leave(&mut self, id: InterestId) {
        let Some(interest) = self.known.get_mut(&id) else { return };
        interest.members -= 1;
        if interest.members == 0 {
            self.unused.push(id);
        }
    }

    /// Forgets what nobody has taken up again.
    pub(super) fn forget_unused(&mut self) {
        for id in core::mem::take(&mut self.unused) {
            let Some(interest) = self.known.get(&id).filter(|interest| interest.members == 0) else {
                continue;
            };
            let reads = interest.reads.clone();
            self.ids.remove(&interest.subscription);
            self.known.remove(&id);
            self.new.remove(&id);
            self.reads -= reads.len();
            reads.keys().for_each(|topic| self.drop_topic(topic));
        }
    }

    /// A topic has come, gone or grown.
    pub(super) fn handle_topic(&mut self, topic: &Name) {
        if !self.known.is_empty() {
            self.changed.push_back((topic.clone(), InterestId::default()));
        }
    }

    /// Any topics may have changed.
    pub(super) fn look_at_all(&mut self) {
        self.changed = self.topics.keys().map(|topic| (topic.clone(), InterestId::default())).collect();
        self.new = self.known.keys().map(|&id| (id, Progress::Named(None))).collect();
    }

    /// Whether it is known what everybody reads.
    pub(super) fn is_known(&self) -> bool {
        self.changed.is_empty() && self.new.is_empty()
    }

    /// Finds out what everybody reads, or goes on with that. Whether it is known now.
    pub(super) fn look(&mut self, topics: &dyn Topics, left: &mut Allowance) -> bool {
        while left.is_left() {
            if let Some((topic, last)) = self.changed.front_mut() {
                let next = self.known.range((Bound::Excluded(*last), Bound::Unbounded)).next();
                let Some((&id, _)) = next else {
                    self.changed.pop_front();
                    continue;
                };
                *last = id;
                let topic = topic.clone();
                self.look_at(id, &topic, topics, left);
            } else if let Some((id, progress)) = self.new.pop_first() {
                if let Some(progress) = self.look_on(id, progress, topics, left) {
                    self.new.insert(id, progress);
                }
            } else {
                return true;
            }
        }
        self.is_known()
    }

    /// Whether something else is read than when this was last asked.
    pub(super) fn take_difference(&mut self) -> bool {
        core::mem::take(&mut self.differs)
    }

    /// The next topics of a look at all of them; none at its end.
    fn look_on(
        &mut self,
        id: InterestId,
        progress: Progress,
        topics: &dyn Topics,
        left: &mut Allowance,
    ) -> Option<Progress> {
        let interest = self.known.get(&id)?;
        let names: Vec<String> = match &progress {
            Progress::Named(last) => {
                let after = last.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
                let named = interest.subscription.topics.range::<String, _>((after, Bound::Unbounded));
                named.take(NAMES_AT_ONCE).cloned().collect()
            }
            Progress::Described(_) if interest.pattern.is_none() => return None,
            Progress::Described(last) => topics.names(last.as_deref(), NAMES_AT_ONCE),
        };
        let is_named = matches!(progress, Progress::Named(_));
        if names.is_empty() {
            return is_named.then_some(Progress::Described(None));
        }
        let mut last = None;
        for name in names {
            if !left.is_left() {
                break;
            }
            self.look_at(id, &name, topics, left);
            last = Some(name);
        }
        Some(if is_named { Progress::Named(last) } else { Progress::Described(last) })
    }

    /// Whether a topic is there and meant.
    fn look_at(&mut self, id: InterestId, topic: &str, topics: &dyn Topics, left: &mut Allowance) {
        let Some(interest) = self.known.get_mut(&id) else { return };
        left.spend(1 + interest.subscription.pattern.as_ref().map_or(0, String::len) / PATTERN_BYTES_A_STEP);
        let shape = if interest.means(topic, topics) { topics.find(topic) } else { None };
        let before = interest.reads.get(topic).copied();
        if shape == before {
            return;
        }
        self.differs = true;
        let known = self.topics.get_key_value(topic).map(|(topic, _)| topic.clone());
        let topic = known.unwrap_or_else(|| topic.into());
        let reads = Arc::make_mut(&mut interest.reads);
        let Some(shape) = shape else {
            reads.remove(&topic);
            self.reads -= 1;
            return self.drop_topic(&topic);
        };
        reads.insert(topic.clone(), shape);
        let is_new = before.is_none();
        self.reads += usize::from(is_new);
        if !self.topics.contains_key(&topic) {
            self.name_bytes += topic.len();
        }
        let entry = self.topics.entry(topic).or_insert(Topic { shape, interests: 0 });
        entry.shape = shape;
        entry.interests += usize::from(is_new);
    }

    fn drop_topic(&mut self, topic: &Name) {
        let Some(known) = self.topics.get_mut(topic) else { return };
        known.interests -= 1;
        if known.interests == 0 {
            self.name_bytes -= topic.len();
            self.topics.remove(topic);
        }
    }

    /// What a member with this interest reads.
    pub(super) fn reads(&self, id: InterestId) -> Arc<Reads> {
        self.known.get(&id).map(|interest| interest.reads.clone()).unwrap_or_default()
    }

    /// What anybody reads.
    pub(super) fn topics(&self) -> impl Iterator<Item = (&Name, TopicShape)> {
        self.topics.iter().map(|(name, topic)| (name, topic.shape))
    }

    /// What anybody names, whether it is there or not.
    pub(super) fn named(&self) -> impl Iterator<Item = &String> {
        self.known.values().flat_map(|interest| &interest.subscription.topics)
    }

    /// Whether anybody describes topics instead of naming them.
    pub(super) fn has_patterns(&self) -> bool {
        self.known.values().any(|interest| interest.pattern.is_some())
    }

    /// Whether anybody reads a topic, also if it was not looked at yet.
    pub(super) fn mean(&self, topic: &str) -> bool {
        let means = |interest: &Interest| {
            interest.subscription.topics.contains(topic)
                || interest.pattern.as_ref().is_some_and(|pattern| pattern.is_match(topic))
        };
        self.topics.contains_key(topic) || self.known.values().any(means)
    }

    /// Text of the topics, and what their places take; what else it holds in memory.
    pub(super) fn bytes(&self) -> (usize, usize) {
        (self.name_bytes + self.topics.len() * 128, self.reads * 64)
    }
}

impl Interest {
    fn means(&self, topic: &str, topics: &dyn Topics) -> bool {
        let is_described = || self.pattern.as_ref().is_some_and(|pattern| pattern.is_match(topic));
        let reader = Caller { user: self.subscription.user.as_deref(), address: self.address };
        self.subscription.topics.contains(topic)
            || topics.is_for_patterns(topic) && is_described() && topics.shows(reader, topic)
    }
}

#[cfg(test)]
mod tests {
    use ringmain_metadata::coordinator_settings::OwnTimes;
    use ringmain_wire::ids::TopicId;

    use super::*;

    #[derive(Default)]
    struct There(BTreeMap<String, TopicShape>);

    impl Topics for There {
        fn find(&self, name: &str) -> Option<TopicShape> {
            self.0.get(name).copied()
        }

        fn names(&self, after: Option<&str>, count: usize) -> Vec<String> {
            let after = after.map_or(Bound::Unbounded, Bound::Excluded);
            self.0
                .range::<str, _>((after, Bound::Unbounded))
                .take(count)
                .map(|(name, _)| name.clone())
                .collect()
        }

        fn is_for_patterns(&self, name: &str) -> bool {
            !name.starts_with('_')
        }

        fn shows(&self, reader: Caller<'_>, name: &str) -> bool {
            reader.user != Some("eve") || name == "orders-007"
        }

        fn own_times(&self, _: &str) -> OwnTimes {
            OwnTimes::default()
        }
    }

    fn shape(partitions: u32) -> TopicShape {
        TopicShape { id: TopicId([1; 16]), partitions }
    }

    fn read(interests: &Interests, id: InterestId) -> Vec<(String, u32)> {
        interests.reads(id).iter().map(|(name, shape)| (name.to_string(), shape.partitions)).collect()
    }

    #[test]
    fn topics_are_looked_at_once_in_pieces_and_then_as_they_change() {
        let mut there = There((0..500).map(|number| (format!("orders-{number:03}"), shape(1))).collect());
        there.0.insert("bills".into(), shape(2));
        let mut interests = Interests::default();
        let pattern = Subscriber { pattern: Some("orders-.*".into()), ..Subscriber::default() };
        let named = Subscriber { topics: ["bills".into(), "gone".into()].into(), ..Subscriber::default() };
        let ids = [&pattern, &named, &pattern].map(|about| interests.take(about));
        assert_eq!(ids[0], ids[2]);
        let mut pieces = 1;
        while !interests.look(&there, &mut Allowance::new(100)) {
            pieces += 1;
        }
        assert_eq!((pieces, interests.reads(ids[0]).len(), interests.take_difference()), (6, 500, true));
        assert_eq!(read(&interests, ids[1]), [("bills".to_owned(), 2)]);

        for (name, shape) in [("gone", Some(shape(3))), ("orders-007", None), ("bills", Some(shape(4)))] {
            match shape {
                Some(shape) => drop(there.0.insert(name.into(), shape)),
                None => drop(there.0.remove(name)),
            }
            interests.handle_topic(&name.into());
        }
        // Each of three topics for each of two interests, and no other one.
        assert!(interests.look(&there, &mut Allowance::new(7)) && interests.take_difference());
        assert_eq!(read(&interests, ids[1]), [("bills".to_owned(), 4), ("gone".to_owned(), 3)]);
        assert_eq!((interests.reads(ids[0]).len(), interests.topics().count()), (499, 501));

        interests.leave(ids[0]);
        interests.forget_unused();
        assert_eq!(interests.topics().count(), 501, "somebody reads them");
        interests.leave(ids[2]);
        interests.forget_unused();
        assert_eq!((interests.topics().count(), interests.bytes()), (2, (9 + 2 * 128, 2 * 64)));
        assert!(!interests.take_difference());
    }

    #[test]
    fn a_pattern_means_only_what_its_user_may_know_of() {
        let there = There((0..10).map(|number| (format!("orders-{number:03}"), shape(1))).collect());
        let mut interests = Interests::default();
        let of = |user: &str| Subscriber {
            pattern: Some("orders-.*".into()),
            topics: ["orders-001".into()].into(),
            user: Some(user.into()),
            ..Subscriber::default()
        };
        let ids = ["ann", "eve"].map(|user| interests.take(&of(user)));
        assert!(interests.look(&there, &mut Allowance::new(usize::MAX)));
        assert_eq!(interests.reads(ids[0]).len(), 10);
        let named = ["orders-001", "orders-007"].map(|name| (name.to_owned(), 1));
        assert_eq!(read(&interests, ids[1]), named, "what is named was permitted before");
    }
}
