//! Mutant schemata: one build contains all mutants, and an environment variable selects one. A function that a patch changes begins with a
//! conditional return of its patched body. This works on text, as rustfmt leaves it.

use core::ops::Range;
use std::collections::BTreeMap;

/// The environment variable with the name of the mutant to run.
pub(super) const SELECTOR: &str = "RINGMAIN_MUTANT";

/// A source file, and the mutants of its functions.
#[derive(Debug)]
pub(super) struct Schema {
    original: String,
    /// The code to insert, by position.
    branches: BTreeMap<usize, String>,
}

impl Schema {
    pub(super) const fn new(original: String) -> Self {
        Self { original, branches: BTreeMap::new() }
    }

    /// Adds a mutant, given the file with its patch applied.
    pub(super) fn add(&mut self, name: &str, patched: &str) -> Result<(), &'static str> {
        let (before, after) = (bodies(&self.original), bodies(patched));
        if outside(&self.original, &before) != outside(patched, &after) {
            return Err("it changes something other than the bodies of functions that return no `impl`");
        }
        for (old, new) in before.into_iter().zip(after) {
            let (start, body) = (old.start, &patched[new]);
            if self.original[old] != *body {
                self.branches.entry(start).or_default().push_str(&format!(
                    "{{\nstatic IS_SELECTED: std::sync::LazyLock<bool> =\n\
                     std::sync::LazyLock::new(|| std::env::var({SELECTOR:?}).is_ok_and(|name| name == {name:?}));\n\
                     if *IS_SELECTED {{ return {{\n{body}}}; }}\n}}\n"
                ));
            }
        }
        Ok(())
    }

    /// Returns the file with all its mutants.
    pub(super) fn into_source(self) -> String {
        let mut source = self.original;
        for (&position, branch) in self.branches.iter().rev() {
            source.insert_str(position, branch);
            // A constant function cannot read the environment.
            if let Some(start) = source[..position]
                .rsplit_once("fn ")
                .and_then(|(it, _)| it.strip_suffix("const "))
                .map(str::len)
            {
                source.replace_range(start..start + "const ".len(), "");
            }
        }
        source
    }
}

/// Returns where the bodies of the outermost functions are, except for those that cannot have a second one.
fn bodies(source: &str) -> Vec<Range<usize>> {
    let (mut bodies, mut position) = (Vec::new(), 0);
    while let Some(line) = source[position..].split_inclusive('\n').next() {
        let (rest, code) = (&source[position..], line.trim_start());
        let closing = format!("\n{}}}\n", &line[..line.len() - code.len()]);
        if code.split(' ').find(|word| {
            !word.starts_with("pub") && !word.ends_with(')') && !["async", "const"].contains(word)
        }) == Some("fn")
            && let Some((signature, _)) = rest.split_once("{\n")
            && !["-> impl", ";\n", "}\n"].iter().any(|it| signature.contains(it))
            && let Some(end) = rest.find(&closing)
        {
            bodies.push(position + signature.len() + 2..position + end + 1);
            position += end + 1;
        } else {
            position += line.len();
        }
    }
    bodies
}

/// Returns the text around `bodies`.
fn outside<'a>(source: &'a str, bodies: &[Range<usize>]) -> Vec<&'a str> {
    let starts = [0].into_iter().chain(bodies.iter().map(|body| body.end));
    let ends = bodies.iter().map(|body| body.start).chain([source.len()]);
    starts.zip(ends).map(|(start, end)| &source[start..end]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "trait T {\n    fn declared();\n    fn empty() {}\n    fn first(\n        &self,\n    ) -> u8 {\n        1\n    }\n}\n\
                          pub(in crate::a) const fn second() -> u8 {\n    2\n}\npub fn third() -> impl Copy {\n    3\n}\n";

    #[test]
    fn a_patched_body_precedes_the_original_one() {
        let mut schema = Schema::new(SOURCE.to_owned());
        for (name, old, new) in [("a", "2", "5"), ("b", "1", "6"), ("c", "2", "7")] {
            schema.add(name, &SOURCE.replace(old, new)).unwrap();
        }
        let source = schema.into_source();
        let results: Vec<u8> = source.lines().filter_map(|line| line.trim().parse().ok()).collect();
        assert_eq!(results, [6, 1, 5, 7, 2, 3]);
        assert!(source.contains("pub(in crate::a) fn second"));
    }

    #[test]
    fn a_patch_that_would_be_lost_in_part_is_refused() {
        for (old, new) in [("3", "4"), ("&self", "self"), ("declared", "other")] {
            assert!(Schema::new(SOURCE.to_owned()).add("a", &SOURCE.replace(old, new)).is_err(), "{old}");
        }
    }
}
