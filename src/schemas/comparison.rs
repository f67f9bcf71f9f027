//! Bounds the comparison of two schemas, whose references can make it recursive, and far larger than their texts.
//!
//! Within a comparison, an error is a path, a colon and a description. Each level prepends its part of the path.

use std::collections::BTreeSet;

const DEPTH_MAX: usize = 400;
const STEPS_MAX: usize = 4_000_000;

/// The pairs of types that are compatible if those that are still being compared are.
#[derive(Default)]
pub(crate) struct Memo<Pair> {
    assumed: BTreeSet<Pair>,
    order: Vec<Pair>,
    depth: usize,
    steps: usize,
}

impl<Pair: Copy + Ord> Memo<Pair> {
    pub(crate) fn charge(&mut self, steps: usize) -> Result<(), String> {
        self.steps += steps;
        if self.steps > STEPS_MAX { Err(String::new()) } else { Ok(()) }
    }

    /// Returns the mark for [`Self::end`], or `None` if the pair need not be compared.
    pub(crate) fn begin(&mut self, pair: Pair) -> Result<Option<usize>, String> {
        self.charge(if self.depth < DEPTH_MAX { 4 } else { STEPS_MAX })?;
        Ok(self.assumed.insert(pair).then(|| {
            self.depth += 1;
            self.order.push(pair);
            self.order.len() - 1
        }))
    }

    /// After a failure, forgets the results that may have relied on the pair.
    pub(crate) fn end(&mut self, mark: usize, result: Result<(), String>) -> Result<(), String> {
        self.depth -= 1;
        if let Err(problem) = &result {
            self.steps += problem.len() / 256;
            for pair in self.order.drain(mark..) {
                self.assumed.remove(&pair);
            }
        }
        result
    }

    /// Completes the result of the outermost pair.
    pub(crate) fn conclude(self, result: Result<(), String>, root: &str) -> Result<(), String> {
        result.map_err(|problem| {
            if self.steps > STEPS_MAX {
                "the schemas are too complex to compare".to_owned()
            } else {
                [root, &problem].concat()
            }
        })
    }
}
