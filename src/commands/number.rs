//! Parses integer arguments. Errors state the accepted range.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use ringmain_wire::ids::NodeId;
use ringmain_wire::native::cluster::NO_NODE;

/// Returns a parser for numbers within `range`.
pub fn within<N>(range: RangeInclusive<N>) -> impl Fn(&str) -> Result<N, String> + Clone
where
    N: Copy + Display + FromStr + PartialOrd,
{
    move |text: &str| {
        let number = text.parse().ok().filter(|number| range.contains(number));
        number.ok_or_else(|| format!("expected a whole number from {} to {}", range.start(), range.end()))
    }
}

/// Parses a non-negative integer.
pub fn parse_number<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    let number = text.parse::<u64>().ok().and_then(|number| T::try_from(number).ok());
    number.ok_or_else(|| "expected a whole number that is not too large, as in 3".to_owned())
}

/// Parses a node id.
pub fn parse_node(text: &str) -> Result<NodeId, String> {
    let node = NodeId(parse_number(text)?);
    check_node(node).map(|()| node)
}

/// Rejects the id that stands for no node.
pub fn check_node(node: NodeId) -> Result<(), String> {
    if node == NO_NODE {
        return Err(format!("no node can have the number {node}, which stands for none"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_outside_and_words_are_answered_alike() {
        let read = within(1..=16_u16);
        assert_eq!((read("1"), read("16")), (Ok(1), Ok(16)));
        for wrong in ["0", "17", "two", "", "1.5", "-1", "70000"] {
            assert_eq!(read(wrong), Err("expected a whole number from 1 to 16".to_owned()), "{wrong:?}");
        }
    }
}
