//! The numbered inputs of one run: first the corpus, then its mutations.

use super::Target;
use super::corpus;
use super::dice::Dice;
use super::mutate::{Entry, mutate};

/// All inputs for one target under one seed.
#[derive(Debug)]
pub struct Cases {
    target: &'static Target,
    corpus: Vec<Entry>,
    seed: u64,
    mutations: u64,
}

impl Cases {
    /// Creates the cases from the target's committed corpus and `mutations` mutations of it.
    ///
    /// # Errors
    /// Returns an error if the corpus cannot be read or is empty.
    pub fn new(target: &'static Target, seed: u64, mutations: u64) -> Result<Self, corpus::CorpusError> {
        let corpus = corpus::read(target)?.into_iter().map(Entry::new).collect();
        Ok(Self { target, corpus, seed, mutations })
    }

    /// Returns the number of cases: the corpus entries plus the mutations.
    pub fn count(&self) -> u64 {
        self.corpus.len() as u64 + self.mutations
    }

    /// Returns the input of a case. The result is deterministic.
    pub fn input(&self, case: u64) -> Vec<u8> {
        if let Some(entry) = usize::try_from(case).ok().and_then(|case| self.corpus.get(case)) {
            return entry.bytes.clone();
        }
        let mut dice = Dice::new(self.seed, case);
        let mut input = mutate(&self.corpus, &mut dice);
        // Sometimes leave the checksums wrong, to cover the code that verifies them.
        if let Some(seal) = self.target.seal
            && !dice.once_in(4)
        {
            seal(&mut input);
        }
        input
    }
}
