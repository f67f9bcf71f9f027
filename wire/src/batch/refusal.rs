//! The error message for a batch with invalid records. A native response has no field for their number, so it travels in the message.

const OTHERS_REFUSED: &str = " more are refused";

/// Returns the message for a batch with `records` invalid records, of which the first is refused for `reason`.
pub fn refusal_message(reason: &str, records: usize) -> String {
    match records.saturating_sub(1) {
        0 => reason.to_owned(),
        others => format!("{reason}; {others}{OTHERS_REFUSED}"),
    }
}

/// Returns the number of invalid records in a [`refusal_message`], if there are several.
pub fn refused_records(message: &str) -> Option<usize> {
    let (_, others) = message.strip_suffix(OTHERS_REFUSED)?.rsplit_once("; ")?;
    others.parse::<usize>().ok()?.checked_add(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_invalid_records_is_found_in_the_message() {
        let found = |records| refused_records(&refusal_message("it has no key; add one", records));
        assert_eq!([1, 2, 5_000].map(found), [None, Some(2), Some(5_000)]);
    }
}
