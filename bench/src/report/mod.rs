//! Renders result documents as a single HTML page with charts.
//!
//! The page is self-contained and needs no network. Each target has one colour throughout; a dashed line marks a target that acknowledges
//! before a record is on stable storage. Lines are medians over rounds, and the band around them spans the lowest to the highest value.

mod chart;
mod curves;
mod page;
mod paint;
mod section;
mod table;
mod unit;

use crate::result::{DamagedHistogram, Document};

/// A rendered report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The page.
    pub html: String,
    /// The page's charts as separate files.
    pub charts: Vec<ChartFile>,
}

/// A chart as a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChartFile {
    /// The file name without extension: letters, digits and hyphens.
    pub name: String,
    /// The SVG source.
    pub svg: String,
}

/// Renders `documents` in order. Consecutive runs of the same load are shown together.
///
/// # Errors
/// Fails if a histogram is corrupt.
pub fn render(documents: &[Document]) -> Result<Report, DamagedHistogram> {
    let sections = section::sections(documents)?;
    let charts = sections.iter().zip(1..).flat_map(|(section, number)| {
        section
            .charts
            .iter()
            .map(move |chart| ChartFile { name: page::chart_name(number, &chart.name), svg: chart.render() })
    });
    Ok(Report { charts: charts.collect(), html: page::render(&sections) })
}

#[cfg(test)]
mod tests;
