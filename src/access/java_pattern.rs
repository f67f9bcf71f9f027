//! Compiles regular expressions in Java's syntax. Constructs that would have a different meaning here are translated or rejected.

use regex_lite::Regex;

/// The maximum size of a compiled pattern, in bytes.
const PROGRAM_BYTES_MAX: usize = 256 * 1024;

/// Compiles a pattern into two expressions: one that searches for it, and one that matches a whole text.
///
/// # Errors
/// Returns a message that says why the pattern is invalid.
pub(super) fn compile(pattern: &str) -> Result<(Regex, Regex), String> {
    let pattern = translated(pattern)?;
    let build = |pattern: &str| {
        let built = regex_lite::RegexBuilder::new(pattern).size_limit(PROGRAM_BYTES_MAX).build();
        built.map_err(|error| error.to_string())
    };
    // Compile the pattern alone first, to reject one that closes a parenthesis it has not opened.
    Ok((build(&pattern)?, build(&format!("^(?:{pattern})$"))?))
}

fn translated(pattern: &str) -> Result<String, String> {
    let mut translated = String::with_capacity(pattern.len());
    // The start of the open character class, and whether the previous character was a quantifier.
    let (mut class, mut is_repeated) = (None, false);
    let mut characters = pattern.char_indices();
    while let Some((index, character)) = characters.next() {
        let was_repeated = core::mem::take(&mut is_repeated);
        match character {
            '\\' => {
                let escaped = characters.next().map(|(_, escaped)| escaped);
                // An escaped `<` or `>` has a different meaning here, and a non-ASCII character cannot be escaped.
                let is_literal = |escaped: &char| matches!(escaped, '<' | '>') || !escaped.is_ascii();
                translated.extend((!escaped.as_ref().is_some_and(is_literal)).then_some('\\'));
                translated.extend(escaped);
                continue;
            }
            '[' if class.is_none() => class = Some(index),
            // At the start of a class, `]` is a literal.
            ']' if class.is_some_and(|begin| !matches!(&pattern[begin..index], "[" | "[^")) => class = None,
            '+' if was_repeated => return Err("possessive quantifiers are not supported".to_owned()),
            '*' | '+' | '?' | '}' if class.is_none() && !pattern[..index].ends_with('(') => {
                is_repeated = true;
            }
            '?' if class.is_none() => {
                let flags =
                    pattern[index + 1..].split(|character: char| !character.is_ascii_alphabetic()).next();
                if flags.is_some_and(|flags| flags.contains('U')) {
                    return Err("the flag U is not supported".to_owned());
                }
            }
            _ => {}
        }
        translated.push(character);
    }
    Ok(translated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_mean_what_they_mean_in_java_or_are_refused() {
        let is_match = |pattern: &str, text: &str| compile(pattern).unwrap().1.is_match(text);
        assert!(is_match(r"a\<b\>", "a<b>") && is_match(r"\ü\,\/", "ü,/"));
        assert!(is_match(r"\w+", "ann") && !is_match(r"\w+", "änn"), "ASCII alone");
        assert!(is_match("a|ab", "ab") && !is_match("a|ab", "abc"));
        assert!(is_match("[]*+]+?", "]+*") && is_match(r"a\++", "a++") && is_match("(?i)ANN", "ann"));
        for refused in [
            "a++", "a*+", "a?+", "a{2}+", "(?U)a", "(?iU:a)", r"(a)\1", "(?=a)", r"\p{L}", "[a&&b]", "a)|(b",
            "(",
        ] {
            assert!(compile(refused).is_err(), "{refused}");
        }
    }
}
