//! Patterns for the names of topics, groups and users.

use regex_lite::Regex;
use ringmain_access::user_export::fingerprint;
use ringmain_access::users::User;
use ringmain_wire::collections::SortedSet;

use crate::catalog::Catalog;
use crate::mirror::Mirror;
use crate::topic_parts::TopicNames;

/// An error is a message for the operator.
type Result<T> = core::result::Result<T, String>;

/// Compiles regular expressions that are separated by commas. Each must match a whole name. A `*` after anything but `.`, `)` or `]` matches
/// any text, so that `orders-*` does what its author expects.
///
/// # Errors
/// Returns why a pattern is invalid.
pub fn compile(pattern: &str) -> Result<Regex> {
    let (mut regex, mut previous, mut in_braces) = (String::new(), ',', false);
    for character in pattern.chars().filter(|character| !character.is_whitespace()) {
        in_braces = character == '{' || in_braces && character != '}';
        match character {
            '*' if !matches!(previous, '.' | ')' | ']') || regex.ends_with("\\.") => regex.push_str(".*"),
            ',' if !in_braces => regex.push('|'),
            _ => regex.push(character),
        }
        previous = character;
    }
    Regex::new(&format!("^(?:{regex})$"))
        .map_err(|error| format!("{pattern:?} is not a pattern for names: {error}"))
}

/// Selects the names that one pattern matches, apart from those that a second one matches and the first does not spell out.
#[derive(Debug)]
pub struct Filter {
    included: Regex,
    excluded: Regex,
    named: SortedSet<String>,
}

impl Filter {
    fn new(included: &str, excluded: &str) -> Result<Self> {
        let named = included
            .split(',')
            .map(|part| part.trim().replace("\\.", "."))
            .filter(|part| !part.contains('*'));
        Ok(Self { included: compile(included)?, excluded: compile(excluded)?, named: named.collect() })
    }

    /// Selects the topics that a mirror copies.
    ///
    /// # Errors
    /// Returns why a pattern is invalid.
    pub fn of_topics(mirror: &Mirror) -> Result<Self> {
        Self::new(&mirror.spec.topics, &mirror.options.excluded_topics)
    }

    /// Selects the groups that a mirror copies.
    ///
    /// # Errors
    /// Returns why a pattern is invalid.
    pub fn of_groups(mirror: &Mirror) -> Result<Self> {
        Self::new(mirror.options.groups.as_deref().unwrap_or("*"), &mirror.options.excluded_groups)
    }

    /// Selects the users that a mirror copies.
    ///
    /// # Errors
    /// Returns why a pattern is invalid.
    pub fn of_users(mirror: &Mirror) -> Result<Self> {
        Self::new(mirror.options.users.as_deref().unwrap_or_default(), "")
    }

    /// Returns the names that are spelled out.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.named.iter().map(String::as_str)
    }

    /// Like [`names`](Self::names), without the regular expressions among them.
    pub fn topic_names(&self) -> impl Iterator<Item = &str> {
        self.names().filter(|name| crate::controller::check_name(name).is_ok())
    }

    /// Returns whether the pattern has this very name.
    pub fn spells_out(&self, name: &str) -> bool {
        self.named.contains(name)
    }

    /// Returns whether a name is selected.
    pub fn matches(&self, name: &str) -> bool {
        self.spells_out(name) || self.included.is_match(name) && !self.excluded.is_match(name)
    }

    /// Returns whether one of the `topics` is selected. The [parts](crate::topic_parts) of a topic are selected or excluded with it.
    pub fn selects(&self, name: &str, topics: &TopicNames) -> bool {
        let names = Vec::from_iter([name].into_iter().chain(topics.owners_of(name)));
        let (mut is_selected, mut is_excluded) = (false, false);
        for name in names.into_iter().rev() {
            is_excluded |= self.excluded.is_match(name) || topics.is_local(name);
            is_selected |= self.spells_out(name) || !is_excluded && self.included.is_match(name);
        }
        is_selected
    }
}

impl Catalog {
    /// Returns the users of a promoted mirror whose changes a reversal brings to its source. One that has become a super user is not copied
    /// back, and so would be deleted there. That is right only if it has another password.
    pub fn users_to_follow_back(&self, mirror: &Mirror) -> Vec<String> {
        let filter = Filter::of_users(mirror);
        let is_followed = |(name, known): &(&String, &Vec<String>)| {
            let is_raised = |user: &User| {
                user.is_super && known.contains(&fingerprint(Some(&User { is_super: false, ..user.clone() })))
            };
            !self.users.get(name).is_some_and(is_raised)
                || filter.as_ref().is_ok_and(|it| it.spells_out(name))
        };
        mirror.users.iter().filter(is_followed).map(|(name, _)| name.clone()).collect()
    }

    /// Returns the users that a mirror has copied, and that have been changed or deleted here since.
    pub fn changed_users(&self, mirror: &Mirror) -> Vec<String> {
        let changed =
            mirror.users.iter().filter(|(name, known)| !known.contains(&fingerprint(self.users.get(name))));
        changed.map(|(name, _)| name.clone()).collect()
    }
}

/// Returns a mirror's pattern for topics, extended so that it also selects `names`.
pub fn extend<'a>(mirror: &Mirror, names: impl Iterator<Item = &'a str>) -> String {
    let (filter, names) = (Filter::of_topics(mirror).ok(), Vec::from_iter(names));
    let topics = TopicNames::from_iter(&names);
    let others = names.iter().filter(|name| filter.as_ref().is_some_and(|it| !it.selects(name, &topics)));
    others.fold(mirror.spec.topics.clone(), |pattern, name| pattern + "," + &name.replace('.', "\\."))
}

#[cfg(test)]
mod tests {
    #[test]
    fn globs_and_regular_expressions_match_whole_names() {
        let names = ["orders", "orders-eu", "orders.v2", "preorders", "pay"];
        let matching = |pattern| {
            let regex = super::compile(pattern).unwrap();
            names.into_iter().filter(|name| regex.is_match(name)).collect::<Vec<_>>()
        };
        assert_eq!(matching("*"), names);
        assert_eq!(matching("orders, pay"), ["orders", "pay"]);
        assert_eq!(matching("orders-*"), ["orders-eu"]);
        assert_eq!(matching("orders.*"), ["orders", "orders-eu", "orders.v2"]);
        assert_eq!(matching(r"orders\.*,[a-z]{2,3}"), ["orders.v2", "pay"]);
        assert!(super::compile("(").is_err());
    }

    #[test]
    fn an_exclusion_spares_only_the_names_that_are_spelled_out() {
        let filter = super::Filter::new(r"*, tmp\.kept", "tmp*").unwrap();
        assert_eq!(["orders", "tmp.other", "tmp.kept"].map(|name| filter.matches(name)), [true, false, true]);
    }

    #[test]
    fn letters_and_journals_go_with_their_topic_and_a_standbys_own_stay() {
        use crate::share_settings::{default_dead_letter_topics, journal_of};

        let long = "j".repeat(245);
        for topic in ["jobs", "jobs.local", long.as_str()] {
            let [letters, local] = default_dead_letter_topics(topic);
            let names = [topic.to_owned(), journal_of(&letters), letters, journal_of(&local), local];
            let topics = super::TopicNames::from_iter(&names);
            for (included, excluded, is_copied) in
                [(topic, "", true), ("*", "*-letters", true), ("*", topic, false), ("other", "", false)]
            {
                let filter = super::Filter::new(included, excluded).unwrap();
                let selected = names.each_ref().map(|name| filter.selects(name, &topics));
                assert_eq!(
                    selected,
                    [is_copied, is_copied, is_copied, false, false],
                    "{included} {excluded}"
                );
            }
        }
    }
}
