//! The subscriptions of a group's members. Each distinct subscription (an "interest") is stored once, however many members have it, with
//! its matching topics, which are kept up to date as topics are created and deleted.

use core::net::IpAddr;
use core::ops::Bound;
use std::collections::VecDeque;
use std::sync::Arc;

use regex_lite::Regex;
use ringmain_access::permissions::Caller;
use ringmain_wire::collections::{SortedMap, SortedSet};

use super::MemberMetadata;
use super::pattern::compile_accepted;
use crate::groups::{Name, TopicShape, Topics};
use ringmain_scheduling::allowance::Allowance;

/// The existing topics that a subscription matches.
pub(super) type MatchedTopics = SortedMap<Name, TopicShape>;

/// The number of topic names fetched at a time.
const NAMES_PER_CHUNK: usize = 64;
/// Matching a pattern costs one more step for each this many bytes of it.
const PATTERN_BYTES_PER_STEP: usize = 32;

/// Identifies an interest within its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct InterestId(u64);

/// All interests of a group.
#[derive(Debug, Default)]
pub(super) struct Interests {
    known: SortedMap<InterestId, Interest>,
    ids: SortedMap<Arc<Subscription>, InterestId>,
    last: InterestId,
    /// Interests that may have no members left.
    unused: Vec<InterestId>,
    /// The topics that any interest matches.
    topics: SortedMap<Name, Topic>,
    /// Changed topics, each with the last interest that has been checked against it.
    changed: VecDeque<(Name, InterestId)>,
    /// Interests that have not been checked against all topics yet.
    new: SortedMap<InterestId, Progress>,
    /// Whether the matched topics have changed since the last `take_changed`.
    has_changed: bool,
    /// The number of matched topics, summed over all interests.
    reads: usize,
    /// The total length of the topic names.
    name_bytes: usize,
}

/// A list of topic names and a pattern for further topics.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Subscription {
    pattern: Option<String>,
    /// The user of the pattern, which matches only topics that this user may describe.
    user: Option<Name>,
    topics: SortedSet<String>,
}

#[derive(Debug)]
struct Interest {
    subscription: Arc<Subscription>,
    pattern: Option<Regex>,
    /// The address of the first member with this interest. Other members may have any address.
    address: Option<IpAddr>,
    members: usize,
    reads: Arc<MatchedTopics>,
}

#[derive(Clone, Copy, Debug)]
struct Topic {
    shape: TopicShape,
    /// The number of interests that match the topic.
    interests: usize,
}

/// The progress of checking an interest against all topics.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Progress {
    /// The named topics have been checked up to this one.
    Named(Option<String>),
    /// The candidates for the pattern have been checked up to this one.
    Described(Option<String>),
}

impl Interests {
    /// Registers a member's subscription and returns the id of its interest.
    pub(super) fn take(&mut self, about: &MemberMetadata) -> InterestId {
        let user = about.user.clone().filter(|_| about.pattern.is_some());
        let (pattern, topics) = (about.pattern.clone(), about.topics.clone());
        let subscription = Subscription { pattern, user, topics };
        let id = match self.ids.get(&subscription) {
            Some(&id) => id,
            None => {
                self.last.0 += 1;
                let subscription = Arc::new(subscription);
                // A pattern that does not compile was either rejected earlier or comes from another version's log.
                let pattern = about.pattern.as_deref().and_then(compile_accepted);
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

    /// Unregisters a member from an interest.
    pub(super) fn leave(&mut self, id: InterestId) {
        let Some(interest) = self.known.get_mut(&id) else { return };
        interest.members -= 1;
        if interest.members == 0 {
            self.unused.push(id);
        }
    }

    /// Removes the interests that still have no members.
    pub(super) fn remove_unused(&mut self) {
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

    /// Handles the creation, deletion or growth of a topic.
    pub(super) fn handle_topic(&mut self, topic: &Name) {
        if !self.known.is_empty() {
            self.changed.push_back((topic.clone(), InterestId::default()));
        }
    }

    /// Schedules a full rescan, because any topic may have changed.
    pub(super) fn schedule_rescan(&mut self) {
        self.changed = self.topics.keys().map(|topic| (topic.clone(), InterestId::default())).collect();
        self.new = self.known.keys().map(|&id| (id, Progress::Named(None))).collect();
    }

    /// Returns whether all subscriptions are resolved.
    pub(super) fn is_resolved(&self) -> bool {
        self.changed.is_empty() && self.new.is_empty()
    }

    /// Starts or continues resolving the subscriptions. Returns whether all are resolved.
    pub(super) fn resolve(&mut self, topics: &dyn Topics, left: &mut Allowance) -> bool {
        while left.is_left() {
            if let Some((topic, last)) = self.changed.front_mut() {
                let next = self.known.range((Bound::Excluded(*last), Bound::Unbounded)).next();
                let Some((&id, _)) = next else {
                    self.changed.pop_front();
                    continue;
                };
                *last = id;
                let topic = topic.clone();
                self.update_match(id, &topic, topics, left);
            } else if let Some((id, progress)) = self.new.pop_first() {
                if let Some(progress) = self.continue_scan(id, progress, topics, left) {
                    self.new.insert(id, progress);
                }
            } else {
                return true;
            }
        }
        self.is_resolved()
    }

    /// Returns whether the matched topics have changed since the last call.
    pub(super) fn take_changed(&mut self) -> bool {
        core::mem::take(&mut self.has_changed)
    }

    /// Checks an interest against the next topics of a full scan. Returns `None` at the end of the scan.
    fn continue_scan(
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
                named.take(NAMES_PER_CHUNK).cloned().collect()
            }
            Progress::Described(_) if interest.pattern.is_none() => return None,
            Progress::Described(last) => topics.names(last.as_deref(), NAMES_PER_CHUNK),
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
            self.update_match(id, &name, topics, left);
            last = Some(name);
        }
        Some(if is_named { Progress::Named(last) } else { Progress::Described(last) })
    }

    /// Updates whether an interest matches a topic, which must also exist.
    fn update_match(&mut self, id: InterestId, topic: &str, topics: &dyn Topics, left: &mut Allowance) {
        let Some(interest) = self.known.get_mut(&id) else { return };
        left.spend(
            1 + interest.subscription.pattern.as_ref().map_or(0, String::len) / PATTERN_BYTES_PER_STEP,
        );
        let shape = if interest.matches_topic(topic, topics) { topics.find(topic) } else { None };
        let before = interest.reads.get(topic).copied();
        if shape == before {
            return;
        }
        self.has_changed = true;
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

    /// Returns the topics that an interest matches.
    pub(super) fn reads(&self, id: InterestId) -> Arc<MatchedTopics> {
        self.known.get(&id).map(|interest| interest.reads.clone()).unwrap_or_default()
    }

    /// Returns the topics that any interest matches.
    pub(super) fn topics(&self) -> impl Iterator<Item = (&Name, TopicShape)> {
        self.topics.iter().map(|(name, topic)| (name, topic.shape))
    }

    /// Returns the topics that any interest names, whether or not they exist.
    pub(super) fn named(&self) -> impl Iterator<Item = &String> {
        self.known.values().flat_map(|interest| &interest.subscription.topics)
    }

    /// Returns whether any interest has a pattern.
    pub(super) fn has_patterns(&self) -> bool {
        self.known.values().any(|interest| interest.pattern.is_some())
    }

    /// Returns whether any interest matches a topic, even one that has not been checked yet.
    pub(super) fn any_matches(&self, topic: &str) -> bool {
        let matches_topic = |interest: &Interest| {
            interest.subscription.topics.contains(topic)
                || interest.pattern.as_ref().is_some_and(|pattern| pattern.is_match(topic))
        };
        self.topics.contains_key(topic) || self.known.values().any(matches_topic)
    }

    /// Returns the size of the topics' names and entries, and the remaining memory used.
    pub(super) fn bytes(&self) -> (usize, usize) {
        (self.name_bytes + self.topics.len() * 128, self.reads * 64)
    }
}

impl Interest {
    fn matches_topic(&self, topic: &str, topics: &dyn Topics) -> bool {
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
    struct There(SortedMap<String, TopicShape>);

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
    fn topics_are_scanned_once_in_chunks_and_then_on_change() {
        let mut there = There((0..500).map(|number| (format!("orders-{number:03}"), shape(1))).collect());
        there.0.insert("bills".into(), shape(2));
        let mut interests = Interests::default();
        let pattern = MemberMetadata { pattern: Some("orders-.*".into()), ..MemberMetadata::default() };
        let named =
            MemberMetadata { topics: ["bills".into(), "gone".into()].into(), ..MemberMetadata::default() };
        let ids = [&pattern, &named, &pattern].map(|about| interests.take(about));
        assert_eq!(ids[0], ids[2]);
        let mut pieces = 1;
        while !interests.resolve(&there, &mut Allowance::new(100)) {
            pieces += 1;
        }
        assert_eq!((pieces, interests.reads(ids[0]).len(), interests.take_changed()), (6, 500, true));
        assert_eq!(read(&interests, ids[1]), [("bills".to_owned(), 2)]);

        for (name, shape) in [("gone", Some(shape(3))), ("orders-007", None), ("bills", Some(shape(4)))] {
            match shape {
                Some(shape) => drop(there.0.insert(name.into(), shape)),
                None => drop(there.0.remove(name)),
            }
            interests.handle_topic(&name.into());
        }
        // The scan covers three topics for each of two interests, and no others.
        assert!(interests.resolve(&there, &mut Allowance::new(7)) && interests.take_changed());
        assert_eq!(read(&interests, ids[1]), [("bills".to_owned(), 4), ("gone".to_owned(), 3)]);
        assert_eq!((interests.reads(ids[0]).len(), interests.topics().count()), (499, 501));

        interests.leave(ids[0]);
        interests.remove_unused();
        assert_eq!(interests.topics().count(), 501, "somebody reads them");
        interests.leave(ids[2]);
        interests.remove_unused();
        assert_eq!((interests.topics().count(), interests.bytes()), (2, (9 + 2 * 128, 2 * 64)));
        assert!(!interests.take_changed());
    }

    #[test]
    fn pattern_matches_only_topics_visible_to_its_user() {
        let there = There((0..10).map(|number| (format!("orders-{number:03}"), shape(1))).collect());
        let mut interests = Interests::default();
        let of = |user: &str| MemberMetadata {
            pattern: Some("orders-.*".into()),
            topics: ["orders-001".into()].into(),
            user: Some(user.into()),
            ..MemberMetadata::default()
        };
        let ids = ["ann", "eve"].map(|user| interests.take(&of(user)));
        assert!(interests.resolve(&there, &mut Allowance::new(usize::MAX)));
        assert_eq!(interests.reads(ids[0]).len(), 10);
        let named = ["orders-001", "orders-007"].map(|name| (name.to_owned(), 1));
        assert_eq!(read(&interests, ids[1]), named, "what is named was permitted before");
    }
}
