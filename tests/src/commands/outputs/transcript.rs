//! The transcript format: `$ command`, followed by `| ` lines for stdout, `! ` lines for stderr, and `= ` with the exit code if it is not
//! 0. All other lines are commentary and are preserved.

use core::fmt;

/// A command and its result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Exchange {
    pub(super) command: String,
    pub(super) stdout: Vec<String>,
    pub(super) stderr: Vec<String>,
    pub(super) exit: i32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Words(String),
    Exchange(Exchange),
}

/// A session: commands in order, with commentary between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Transcript {
    parts: Vec<Part>,
}

impl Transcript {
    /// # Errors
    /// Returns an error that names a line belonging to no command.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut parts: Vec<Part> = Vec::new();
        for (index, line) in text.lines().enumerate() {
            let (mark, rest) = line.split_at_checked(2).unwrap_or((line, ""));
            let mark = mark.trim_end();
            if mark == "$" {
                parts.push(Part::Exchange(Exchange { command: rest.to_owned(), ..Exchange::default() }));
                continue;
            }
            if !matches!(mark, "|" | "!" | "=") {
                parts.push(Part::Words(line.to_owned()));
                continue;
            }
            let Some(Part::Exchange(exchange)) = parts.last_mut() else {
                return Err(format!("line {}: no command stands above it", index + 1));
            };
            match mark {
                "|" => exchange.stdout.push(rest.to_owned()),
                "!" => exchange.stderr.push(rest.to_owned()),
                _ => {
                    exchange.exit = rest.parse().map_err(|_| format!("line {}: no exit code", index + 1))?;
                }
            }
        }
        Ok(Self { parts })
    }

    /// The commands.
    pub(super) fn exchanges(&self) -> impl Iterator<Item = &Exchange> {
        self.parts.iter().filter_map(|part| match part {
            Part::Exchange(exchange) => Some(exchange),
            Part::Words(_) => None,
        })
    }

    /// Returns a copy of the transcript with each exchange replaced.
    pub(super) fn with_each<E>(
        &self,
        mut change: impl FnMut(&Exchange) -> Result<Exchange, E>,
    ) -> Result<Self, E> {
        let parts = self.parts.iter().map(|part| match part {
            Part::Exchange(exchange) => change(exchange).map(Part::Exchange),
            words => Ok(words.clone()),
        });
        Ok(Self { parts: parts.collect::<Result<_, E>>()? })
    }
}

impl fmt::Display for Exchange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "$ {}", self.command)?;
        for (mark, lines) in [("|", &self.stdout), ("!", &self.stderr)] {
            for line in lines {
                writeln!(out, "{}", format!("{mark} {line}").trim_end())?;
            }
        }
        if self.exit == 0 { Ok(()) } else { writeln!(out, "= {}", self.exit) }
    }
}

impl fmt::Display for Transcript {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts.iter().try_for_each(|part| match part {
            Part::Words(words) => writeln!(out, "{words}"),
            Part::Exchange(exchange) => write!(out, "{exchange}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_read_is_written_again() {
        let text = "About topics.\n\n$ ringmain topic list\n| NAME\n|\n| a  b\n\n$ ringmain topic lst\n! error: no\n= 2\n";
        let transcript = Transcript::parse(text).unwrap();
        assert_eq!(transcript.to_string(), text);
        let exchanges: Vec<_> = transcript.exchanges().collect();
        assert_eq!((exchanges[0].stdout.len(), exchanges[0].exit), (3, 0));
        assert_eq!((exchanges[1].stderr[0].as_str(), exchanges[1].exit), ("error: no", 2));
    }

    #[test]
    fn an_answer_without_a_command_is_refused() {
        assert!(Transcript::parse("words\n| a\n").is_err());
        assert!(Transcript::parse("$ a\n= b\n").is_err());
    }
}
