//! Suggestions for mistyped names.

/// Returns the entry of `names` that is most similar to `name`, as a suggestion for a misspelling.
pub fn nearest(name: &str, names: impl Iterator<Item = String>) -> Option<String> {
    /// Below this two names have hardly anything in common.
    const SIMILARITY_MIN: f64 = 0.8;
    let alike = names.map(|known| (strsim::jaro_winkler(name, &known), known));
    alike
        .filter(|(alike, _)| *alike > SIMILARITY_MIN)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, known)| known)
}
