//! The line chart used throughout the report: one line per target, labelled at its end, with a band for the spread over rounds.

mod axis;
mod draw;
mod labels;

use super::paint::Paint;
use super::unit::Unit;
pub(super) use axis::Scale;

/// A chart, ready to be drawn.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Chart {
    /// The file name, without extension.
    pub(super) name: String,
    /// The chart's title.
    pub(super) title: String,
    /// The horizontal axis.
    pub(super) x: Dimension,
    /// The vertical axis.
    pub(super) y: Dimension,
    /// One series per line.
    pub(super) series: Vec<Series>,
}

/// What is measured along one axis.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Dimension {
    /// The axis title.
    pub(super) title: String,
    /// The unit of the values.
    pub(super) unit: Unit,
    /// The scale of the axis.
    pub(super) scale: Scale,
    /// The values to label; if empty, round numbers are chosen.
    pub(super) ticks: Vec<f64>,
    /// Extra values that the axis must cover, so that adjacent charts have the same axis.
    pub(super) reach: Vec<f64>,
}

/// The line of one target.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Series {
    /// The target's name.
    pub(super) label: String,
    /// The line's colour and style.
    pub(super) paint: Paint,
    /// The points, from left to right.
    pub(super) points: Vec<Point>,
    /// Whether each point is a separate measurement and is drawn as a dot.
    pub(super) dots: bool,
}

/// The median over rounds, and the lowest and highest of them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Point {
    pub(super) x: f64,
    pub(super) median: f64,
    pub(super) lowest: f64,
    pub(super) highest: f64,
}

impl Dimension {
    /// Creates an axis with ticks at round numbers.
    pub(super) fn new(title: impl Into<String>, unit: Unit, scale: Scale) -> Self {
        Self { title: title.into(), unit, scale, ticks: Vec::new(), reach: Vec::new() }
    }
}

impl Chart {
    /// Renders the chart as self-contained SVG. CSS classes let a page override its colours.
    pub(super) fn render(&self) -> String {
        draw::svg(self)
    }
}
