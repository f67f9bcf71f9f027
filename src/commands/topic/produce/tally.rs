//! Says exactly which lines of the input are stored, after the command has failed.

use std::fmt::Write;

use ringmain_wire::plural::agreeing;

/// What became of the lines that were sent. Lines count from 1, and those that are not listed were acknowledged.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// The last line that the producer accepted.
    last: u64,
    /// The lines that are known not to be stored.
    missing: Vec<u64>,
    /// The lines that may or may not be stored.
    doubtful: Vec<u64>,
}

impl Tally {
    /// Handles a line that the producer has accepted.
    pub(super) const fn handle_sent(&mut self, line: u64) {
        self.last = line;
    }

    /// Handles a line that was sent and not acknowledged.
    pub(super) fn handle_failed(&mut self, line: u64, may_be_stored: bool) {
        if may_be_stored { &mut self.doubtful } else { &mut self.missing }.push(line);
    }

    /// Describes the result. `state` is what an acknowledgement means, such as "stored".
    pub(super) fn describe(mut self, state: &str) -> String {
        self.missing.sort_unstable();
        while self.missing.pop_if(|line| *line == self.last).is_some() {
            self.last -= 1;
        }
        let mut text = match self.last {
            0 => return format!("no line is {state}"),
            1 => format!("line 1 is {state}"),
            last => format!("lines 1 to {last} are {state}"),
        };
        let mut exceptions = Vec::new();
        if !self.missing.is_empty() {
            exceptions.push(format!(
                "{} {}",
                agreeing(self.missing.len(), "line", "lines"),
                ranges(&self.missing)
            ));
        }
        if let Some((first, last)) = self.doubtful.iter().min().zip(self.doubtful.iter().max()) {
            exceptions.push(match self.doubtful.len() as u64 {
                1 => format!("perhaps line {first}"),
                count if count == last - first + 1 => format!("perhaps lines {first} to {last}"),
                count => format!("perhaps {count} of the lines {first} to {last}"),
            });
        }
        if !exceptions.is_empty() {
            let _ = write!(text, " except {}", exceptions.join(" and "));
        }
        text + ", and no later line"
    }
}

/// Lists ascending numbers, with consecutive ones as ranges.
fn ranges(lines: &[u64]) -> String {
    let ranges = lines.chunk_by(|line, next| line + 1 == *next).map(|range| match range {
        [first, .., last] => format!("{first} to {last}"),
        _ => range[0].to_string(),
    });
    Vec::from_iter(ranges).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(last: u64, missing: &[u64], doubtful: &[u64]) -> String {
        let mut tally = Tally::default();
        tally.handle_sent(last);
        missing.iter().for_each(|&line| tally.handle_failed(line, false));
        doubtful.iter().for_each(|&line| tally.handle_failed(line, true));
        tally.describe("stored")
    }

    #[test]
    fn failed_lines_at_the_end_shorten_what_is_stored() {
        assert_eq!(described(0, &[], &[]), "no line is stored");
        assert_eq!(described(2, &[2, 1], &[]), "no line is stored");
        assert_eq!(described(9, &[9, 8], &[]), "lines 1 to 7 are stored, and no later line");
    }

    #[test]
    fn every_hole_is_named() {
        assert_eq!(
            described(20, &[7, 3, 8, 9], &[]),
            "lines 1 to 20 are stored except lines 3, 7 to 9, and no later line"
        );
        assert_eq!(
            described(20, &[3], &[20, 12]),
            "lines 1 to 20 are stored except line 3 and perhaps 2 of the lines 12 to 20, and no later line"
        );
    }
}
