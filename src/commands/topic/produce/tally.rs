//! Says exactly which lines of the input are stored, after the command has failed.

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
        let Some(&first_failed) = self.missing.iter().chain(&self.doubtful).min() else {
            return match self.last {
                0 => format!("no line is {state}"),
                last => format!("{} {state}, and no later line", first_lines_are(last)),
            };
        };
        let mut clauses = Vec::new();
        if !self.missing.is_empty() {
            let (noun, verb) = if self.missing.len() == 1 { ("line", "is") } else { ("lines", "are") };
            clauses.push(format!("{noun} {} {verb} not {state}", ranges(&self.missing)));
        }
        if let Some((first, last)) = self.doubtful.iter().min().zip(self.doubtful.iter().max()) {
            let lines = match self.doubtful.len() as u64 {
                1 => format!("line {first}"),
                count if count == last - first + 1 => format!("lines {first} to {last}"),
                count => format!("{count} of the lines {first} to {last}"),
            };
            clauses.push(format!("{lines} may or may not be {state}"));
        }
        let failed = (self.missing.len() + self.doubtful.len()) as u64;
        if first_failed + failed <= self.last {
            clauses.push(format!("all other lines up to line {} are {state}, and no later line", self.last));
        } else {
            if first_failed > 1 {
                clauses.insert(0, format!("{} {state}", first_lines_are(first_failed - 1)));
            }
            clauses.push(format!("no later line is {state}"));
        }
        clauses.join("; ")
    }
}

fn first_lines_are(last: u64) -> String {
    if last == 1 { "line 1 is".to_owned() } else { format!("lines 1 to {last} are") }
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
            "lines 3, 7 to 9 are not stored; all other lines up to line 20 are stored, and no later line"
        );
        assert_eq!(
            described(20, &[3], &[20, 12]),
            "line 3 is not stored; 2 of the lines 12 to 20 may or may not be stored; \
             all other lines up to line 20 are stored, and no later line"
        );
    }

    #[test]
    fn a_line_in_doubt_is_never_called_stored() {
        assert_eq!(described(1, &[], &[1]), "line 1 may or may not be stored; no later line is stored");
        assert_eq!(
            described(9, &[9], &[6, 7, 8]),
            "lines 1 to 5 are stored; lines 6 to 8 may or may not be stored; no later line is stored"
        );
        assert_eq!(
            described(3, &[2], &[3]),
            "line 1 is stored; line 2 is not stored; line 3 may or may not be stored; no later line is stored"
        );
        assert_eq!(
            described(3, &[], &[2]),
            "line 2 may or may not be stored; all other lines up to line 3 are stored, and no later line"
        );
    }
}
