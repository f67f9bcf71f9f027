//! Assigns each target one colour for all charts and tables, and dashes if it acknowledges before stable storage.

use crate::result::Durability;

/// Colour pairs for white and near-black backgrounds. They also differ in lightness and are distinguishable with every common kind of
/// colour blindness. Each has a contrast of at least 4:1 with its background.
pub(super) const TARGETS: [(&str, &str); 7] = [
    ("#0a62b0", "#63b3f4"),
    ("#c24a00", "#ff9d5c"),
    ("#00785a", "#3ccb9f"),
    ("#a03c86", "#ea9bd3"),
    ("#806000", "#dcb44a"),
    ("#5a48b0", "#afa2f8"),
    ("#7c4a30", "#cfa284"),
];
/// Grey for the physical limit, which is not a competitor.
pub(super) const LIMIT: (&str, &str) = ("#666c75", "#a3a9b3");

/// How a target is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Paint {
    /// Index into [`TARGETS`]; `None` for the physical limit.
    color: Option<usize>,
    /// Whether the target acknowledges before a record is on stable storage.
    pub(super) dashed: bool,
}

impl Paint {
    /// Returns whether the target is the physical limit.
    pub(super) fn is_limit(self) -> bool {
        self.color.is_none()
    }

    /// Returns the target's CSS class.
    pub(super) fn class(self) -> String {
        self.color.map_or("limit".to_owned(), |index| format!("target-{index}"))
    }

    /// Returns the colour for a white background, used by files without a stylesheet.
    pub(super) fn on_white(self) -> &'static str {
        self.color.map_or(LIMIT, |index| TARGETS[index]).0
    }
}

/// Assigns colours by name, in order of first appearance.
#[derive(Debug, Default)]
pub(super) struct Palette {
    names: Vec<String>,
    limits: Vec<String>,
}

impl Palette {
    /// Marks `name` as the physical limit wherever it appears.
    pub(super) fn limit(&mut self, name: &str) {
        self.limits.push(name.to_owned());
    }

    /// Returns the style of the named target. Colours repeat if there are more targets than colours.
    pub(super) fn paint(&mut self, name: &str, durability: Durability) -> Paint {
        let dashed = durability != Durability::Synced;
        if self.limits.iter().any(|limit| limit == name) {
            return Paint { color: None, dashed };
        }
        let index = self.names.iter().position(|known| known == name).unwrap_or_else(|| {
            self.names.push(name.to_owned());
            self.names.len() - 1
        });
        Paint { color: Some(index % TARGETS.len()), dashed }
    }
}
