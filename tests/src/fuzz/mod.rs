//! A fuzzer, with a registry that exposes every parser of external input as a plain function.
//!
//! A target runs over a committed corpus and mutations of it. Cases are numbered, and a seed and a case always give the same input, so the
//! two are enough to replay a failure. Cases run in a separate process with limited memory. Panics, aborts, stack overflows, excessive
//! allocations and infinite loops are all detected from how that process ends. Canaries with a planted bug of each kind verify this.

pub mod cases;
pub mod corpus;
pub mod inside;
pub mod registry;
pub mod supervise;

mod canaries;
pub(crate) mod dice;
pub(crate) mod mutate;
pub(crate) mod targets;

/// A fuzz target: one parser, or one entry point to several.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The target's name on the command line and in the corpus.
    pub name: &'static str,
    /// Parses the bytes and checks the invariants of the result.
    pub run: fn(&[u8]) -> Verdict,
    /// Returns the valid encodings that make up the corpus.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Recomputes the checksums in the bytes, so that mutations reach the code past the checksum checks.
    pub seal: Option<fn(&mut [u8])>,
    /// How the target's planted bug shows up. If set, the run fails when it finds nothing or something else.
    pub planted: Option<Ending>,
}

/// How a process ended after hitting a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// It panicked.
    Panicked,
    /// It was killed by a signal: an allocation failed or the stack overflowed.
    Killed,
    /// It did not terminate.
    Hung,
    /// It exited with an error, or no input was accepted.
    Failed,
}

/// Whether a parser accepted its input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The input was accepted, in whole or in part.
    Accepted,
    /// The input was rejected with an error.
    Refused,
}

impl Target {
    const fn new(name: &'static str, run: fn(&[u8]) -> Verdict, seeds: fn() -> Vec<Vec<u8>>) -> Self {
        Self { name, run, seeds, seal: None, planted: None }
    }

    const fn sealed(self, seal: fn(&mut [u8])) -> Self {
        Self { seal: Some(seal), ..self }
    }

    const fn planted(self, ending: Ending) -> Self {
        Self { planted: Some(ending), ..self }
    }
}

impl Verdict {
    /// Returns `Accepted` for `Ok` and `Refused` for `Err`.
    pub(crate) const fn of<T, E>(result: &Result<T, E>) -> Self {
        if result.is_ok() { Self::Accepted } else { Self::Refused }
    }
}
