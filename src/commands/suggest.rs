//! Suggestions for mistyped names.

/// The one of `names` that somebody may have meant who wrote `name`.
pub fn nearest(name: &str, names: impl Iterator<Item = String>) -> Option<String> {
    /// Below this two names have hardly anything in common.
    const ALIKE_MIN: f64 = 0.8;
    let alike = names.map(|known| (strsim::jaro_winkler(name, &known), known));
    alike.filter(|(alike, _)| *alike > ALIKE_MIN).max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, known)| known)
}
