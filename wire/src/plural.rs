//! Formats counts in messages, with the singular for one.

use core::fmt::Display;

/// Formats a count and a noun whose plural ends in s.
pub fn counted<N: Copy + Display + PartialEq + From<u8>>(count: N, name: &str) -> String {
    format!("{count} {name}{}", agreeing(count, "", "s"))
}

/// Returns the singular or plural form that agrees with `count`.
pub fn agreeing<N: Copy + PartialEq + From<u8>>(
    count: N,
    one: &'static str,
    several: &'static str,
) -> &'static str {
    if count == N::from(1_u8) { one } else { several }
}

/// Formats an integer with thousands separators.
pub fn grouped(number: impl Into<u128>) -> String {
    let digits = number.into().to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_thing_is_reported_in_the_singular() {
        let reported = [0_u64, 1, 2].map(|count| counted(count, "partition"));
        assert_eq!(reported, ["0 partitions", "1 partition", "2 partitions"]);
        assert_eq!([0, 1, 2].map(|count: usize| agreeing(count, "is", "are")), ["are", "is", "are"]);
    }
}
