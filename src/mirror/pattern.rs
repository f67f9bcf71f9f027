//! Patterns for topic names.

use regex_lite::Regex;

use crate::Result;

/// Compiles regular expressions that are separated by commas. Each must match a whole name. A `*` after anything but `.`, `)` or `]` matches
/// any text, so that `orders-*` does what its author expects.
pub(crate) fn compile(pattern: &str) -> Result<Regex> {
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
        .map_err(|error| format!("{pattern:?} is not a pattern for topics: {error}"))
}

/// Returns a pattern that also matches `names`.
pub(crate) fn extend<'a>(pattern: &str, names: impl Iterator<Item = &'a str>) -> String {
    let regex = compile(pattern).ok();
    let others = names.filter(|name| regex.as_ref().is_some_and(|regex| !regex.is_match(name)));
    others.fold(pattern.to_owned(), |pattern, name| pattern + "," + &name.replace('.', "\\."))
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
}
