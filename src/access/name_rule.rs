//! A rule that maps a certificate's name to a user name: `RULE:pattern/replacement/`, optionally followed by `L` or `U` for lower or upper
//! case. Patterns and replacements use Java's syntax.

use regex_lite::Regex;

use super::java_pattern;

/// A mapping from a certificate's name to a user name.
#[derive(Debug)]
pub(super) enum NameRule {
    /// Uses the name unchanged.
    Whole,
    /// If the pattern matches the whole name, replaces each of its matches.
    Replaced { whole: Regex, found: Regex, by: Vec<ReplacementPart>, letters: CaseConversion },
}

/// The case conversion applied to the result.
#[derive(Clone, Copy, Debug)]
pub(super) enum CaseConversion {
    Unchanged,
    Lower,
    Upper,
}

/// A part of a replacement.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ReplacementPart {
    Text(String),
    /// The text captured by a group of the pattern; empty if the group did not match.
    Group(usize),
}

/// Parses the rule at the start of `text` and returns it with the remaining text.
pub(super) fn next(text: &str) -> Result<(NameRule, &str), String> {
    const EXPECTED: &str = "expected DEFAULT or RULE:pattern/replacement/, with \\/ for a slash in it";
    let body = text.strip_prefix("RULE:").ok_or(EXPECTED)?;
    let (pattern, rest) = until_slash(body).ok_or(EXPECTED)?;
    let (replacement, rest) = until_slash(rest).ok_or(EXPECTED)?;
    let (letters, rest) = match rest.as_bytes().first() {
        Some(b'L') => (CaseConversion::Lower, &rest[1..]),
        Some(b'U') => (CaseConversion::Upper, &rest[1..]),
        _ => (CaseConversion::Unchanged, rest),
    };
    let (found, whole) =
        java_pattern::compile(pattern).map_err(|problem| format!("the pattern {pattern:?}: {problem}"))?;
    let by = parse_replacement(replacement, &found)
        .map_err(|problem| format!("the replacement {replacement:?}: {problem}"))?;
    Ok((NameRule::Replaced { whole, found, by, letters }, rest))
}

/// Splits `text` at the next unescaped slash.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut letters = text.char_indices();
    while let Some((index, character)) = letters.next() {
        match character {
            '\\' => drop(letters.next()),
            '/' => return Some((&text[..index], &text[index + 1..])),
            _ => {}
        }
    }
    None
}

/// Parses a replacement. A group reference takes as many digits as still name an existing group. As in Kafka, a `$` before a number that
/// names no group is a literal.
fn parse_replacement(replacement: &str, found: &Regex) -> Result<Vec<ReplacementPart>, String> {
    let groups = found.captures_len() - 1;
    let (mut parse_replacement, mut text) = (Vec::new(), String::new());
    let mut letters = replacement.chars().peekable();
    while let Some(character) = letters.next() {
        let group = match character {
            '\\' => {
                text.extend(letters.next());
                continue;
            }
            '$' if letters.next_if_eq(&'{').is_some() => {
                let name: String = letters.by_ref().take_while(|character| *character != '}').collect();
                let group = found.capture_names().position(|known| known == Some(&name));
                group.ok_or_else(|| format!("the pattern has no group {name:?}"))?
            }
            '$' => match letters.next().and_then(|character| character.to_digit(10)) {
                None => {
                    return Err("$ must be followed by a group number; write \\$ for a literal dollar sign"
                        .to_owned());
                }
                Some(digit) if digit as usize > groups && groups == 0 => {
                    return Err(format!("the pattern has no group {digit}"));
                }
                Some(digit) if digit as usize > groups => {
                    text.push_str(&format!("${digit}"));
                    continue;
                }
                Some(digit) => {
                    let mut group = digit as usize;
                    while let Some(longer) = letters
                        .peek()
                        .and_then(|character| character.to_digit(10))
                        .map(|digit| 10 * group + digit as usize)
                        .filter(|longer| *longer <= groups)
                    {
                        (group, _) = (longer, letters.next());
                    }
                    group
                }
            },
            character => {
                text.push(character);
                continue;
            }
        };
        parse_replacement
            .extend([ReplacementPart::Text(core::mem::take(&mut text)), ReplacementPart::Group(group)]);
    }
    parse_replacement.push(ReplacementPart::Text(text));
    parse_replacement.retain(|piece| *piece != ReplacementPart::Text(String::new()));
    Ok(parse_replacement)
}

impl NameRule {
    /// Returns the user for a certificate's name, or `None` if the rule does not match it.
    pub(super) fn apply(&self, name: &str) -> Option<String> {
        let Self::Replaced { whole, found, by, letters } = self else { return Some(name.to_owned()) };
        let user = whole.is_match(name).then(|| replaced(name, found, by))?;
        Some(match letters {
            CaseConversion::Unchanged => user,
            CaseConversion::Lower => user.to_lowercase(),
            CaseConversion::Upper => user.to_uppercase(),
        })
    }
}

/// Replaces all matches of a pattern. Unlike this regex engine, Java also finds an empty match directly after another match: `.*` matches
/// twice in `a`.
fn replaced(name: &str, found: &Regex, by: &[ReplacementPart]) -> String {
    let (mut user, mut copied, mut from) = (String::new(), 0, 0);
    while let Some(groups) = (from <= name.len()).then(|| found.captures_at(name, from)).flatten() {
        let whole = groups.get(0).expect("it is what was found");
        user.push_str(&name[copied..whole.start()]);
        for piece in by {
            user.push_str(match piece {
                ReplacementPart::Text(text) => text,
                ReplacementPart::Group(group) => groups.get(*group).map_or("", |found| found.as_str()),
            });
        }
        copied = whole.end();
        let is_empty = whole.is_empty();
        from = copied + if is_empty { name[copied..].chars().next().map_or(1, char::len_utf8) } else { 0 };
    }
    user.push_str(&name[copied..]);
    user
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(rule: &str, name: &str) -> Option<String> {
        let (rule, rest) = next(rule).unwrap();
        assert_eq!(rest, "");
        rule.apply(name)
    }

    #[test]
    fn names_are_replaced_as_java_does_it() {
        for (rule, name, user) in [
            ("RULE:CN=(.*?)/$1/", "CN=ann", "ann"),
            ("RULE:.*/x/", "CN=ann", "xx"),
            ("RULE:^.*$/x/", "CN=ann", "x"),
            ("RULE:(a|b)+/$1/", "abab", "b"),
            ("RULE:(a)|(b)/$1-$2/", "b", "-b"),
            (r"RULE:CN=(.*?)\/(.*)/$2\/$1\$/", "CN=a/b", "b/a$"),
            ("RULE:CN=(.)(.)(.)/$1@$4 $12/U", "CN=ann", "A@$4 A2"),
            ("RULE:CN=(?<name>.*)/${name}/", "CN=ann", "ann"),
        ] {
            assert_eq!(applied(rule, name).as_deref(), Some(user), "{rule}");
        }
        assert_eq!(applied("RULE:CN=a/x/", "CN=ann"), None);
    }

    #[test]
    fn replacements_name_groups_that_there_are() {
        for rule in ["RULE:CN=.*/$1/", "RULE:CN=(.*)/$/", "RULE:CN=(.*)/${name}/", "RULE:CN=(.*/$1/"] {
            assert!(next(rule).is_err(), "{rule}");
        }
    }
}
