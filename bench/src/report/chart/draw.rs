//! Renders a chart as SVG. Colours are set as attributes, so that a standalone file looks right and a page's CSS can override them.

use std::fmt::Write;

use super::axis::Axis;
use super::labels::spread;
use super::{Chart, Dimension, Point, Series};
use crate::report::page::escape;

const WIDTH: f64 = 480.0;
const HEIGHT: f64 = 316.0;
const TOP: f64 = 56.0;
const BOTTOM: f64 = HEIGHT - 42.0;
const EDGE: f64 = 4.0;
/// Height of one line of labels.
const LINE_HEIGHT: f64 = 14.5;
/// Longer labels are truncated; the tooltip shows the full name.
const LABEL_CHARACTERS_MAX: usize = 22;
/// Maximum tooltips per series. More would be too dense to point at.
const TOOLTIPS_MAX: usize = 100;

const INK: &str = "#1c1f24";
const QUIET: &str = "#5c636e";
const GRID: &str = "#e2e5ea";
const PAPER: &str = "#ffffff";

/// The part of a chart that data is drawn in.
struct Frame {
    left: f64,
    right: f64,
    x: Axis,
    y: Axis,
}

impl Frame {
    fn of(chart: &Chart) -> Self {
        let points = || chart.series.iter().flat_map(|series| &series.points);
        let x = axis(&chart.x, points().map(|point| point.x));
        let y = axis(&chart.y, points().flat_map(|point| [point.lowest, point.median, point.highest]));
        let longest =
            |texts: &mut dyn Iterator<Item = String>| texts.map(|it| width(&it)).fold(0.0, f64::max);
        let numbers = longest(&mut y.ticks.iter().map(|&tick| chart.y.unit.show(tick)));
        let names = longest(&mut chart.series.iter().map(|series| shortened(&series.label)));
        Self { left: EDGE + numbers + 8.0, right: WIDTH - EDGE - names - 10.0, x, y }
    }

    fn x(&self, value: f64) -> f64 {
        self.left + self.x.position(value) * (self.right - self.left)
    }

    fn y(&self, value: f64) -> f64 {
        BOTTOM - self.y.position(value) * (BOTTOM - TOP)
    }
}

pub(super) fn svg(chart: &Chart) -> String {
    let mut out = String::new();
    write_chart(chart, &mut out).expect("writing to a String does not fail");
    out
}

fn write_chart(chart: &Chart, out: &mut String) -> std::fmt::Result {
    let frame = Frame::of(chart);
    let (title, what) = (escape(&chart.title), escape(&chart.y.title));
    write!(
        out,
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\" \
         aria-label=\"{title}\" font-family=\"system-ui, 'Helvetica Neue', Arial, sans-serif\" font-size=\"12\">\n\
         <rect class=\"paper\" width=\"{WIDTH}\" height=\"{HEIGHT}\" fill=\"{PAPER}\"/>\n\
         <text class=\"ink\" x=\"{EDGE}\" y=\"16\" font-size=\"14\" font-weight=\"600\" fill=\"{INK}\">{title}</text>\n\
         <text class=\"quiet\" x=\"{EDGE}\" y=\"34\" fill=\"{QUIET}\">{what}</text>\n"
    )?;
    write_grid(chart, &frame, out)?;
    for series in &chart.series {
        write_series(chart, series, &frame, out)?;
    }
    write_labels(chart, &frame, out)?;
    out.push_str("</svg>");
    Ok(())
}

fn write_grid(chart: &Chart, frame: &Frame, out: &mut String) -> std::fmt::Result {
    let Frame { left, right, .. } = frame;
    writeln!(out, "<g class=\"quiet\" fill=\"{QUIET}\">")?;
    for &tick in &frame.y.ticks {
        let (y, text) = (frame.y(tick), chart.y.unit.show(tick));
        writeln!(
            out,
            "<path class=\"grid\" d=\"M{left:.1} {y:.1}H{right:.1}\" stroke=\"{GRID}\"/>\
             <text x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"end\">{text}</text>",
            left - 7.0,
            y + 4.0
        )?;
    }
    let ticks = &frame.x.ticks;
    let every = (1..=ticks.len()).find(|&every| has_room(chart, frame, every)).unwrap_or(1);
    for (index, &tick) in ticks.iter().enumerate() {
        let x = frame.x(tick);
        write!(out, "<path d=\"M{x:.1} {BOTTOM}v4\" stroke=\"{QUIET}\"/>")?;
        if index % every == 0 {
            let (y, text) = (BOTTOM + 17.0, chart.x.unit.show(tick));
            write!(out, "<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"middle\">{text}</text>")?;
        }
        out.push('\n');
    }
    write!(
        out,
        "<path d=\"M{left:.1} {BOTTOM}H{right:.1}\" stroke=\"{QUIET}\"/>\
         <text x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"middle\">{}</text>\n</g>\n",
        f64::midpoint(*left, *right),
        HEIGHT - 7.0,
        escape(&chart.x.title)
    )
}

/// Returns whether the labels of each `every`th tick on the x axis fit without overlapping.
fn has_room(chart: &Chart, frame: &Frame, every: usize) -> bool {
    let mut free_from = f64::NEG_INFINITY;
    frame.x.ticks.iter().step_by(every).all(|&tick| {
        let (x, half) = (frame.x(tick), width(&chart.x.unit.show(tick)) / 2.0);
        let is_free = x - half >= free_from;
        free_from = x + half + 6.0;
        is_free
    })
}

fn write_series(chart: &Chart, series: &Series, frame: &Frame, out: &mut String) -> std::fmt::Result {
    let Series { label, paint, points, dots } = series;
    writeln!(out, "<g class=\"{}\" color=\"{}\" fill=\"none\">", paint.class(), paint.on_white())?;
    if points.len() > 1 && points.iter().any(|point| point.lowest < point.highest) {
        let over = points.iter().map(|point| (point.x, point.highest));
        let under = points.iter().rev().map(|point| (point.x, point.lowest));
        let band = path(frame, over.chain(under));
        writeln!(out, "<path d=\"{band}Z\" fill=\"currentColor\" fill-opacity=\"0.13\"/>")?;
    }
    let line = path(frame, points.iter().map(|point| (point.x, point.median)));
    let dashes = if paint.dashed { " stroke-dasharray=\"6 3.5\"" } else { "" };
    writeln!(
        out,
        "<path d=\"{line}\" stroke=\"currentColor\" stroke-width=\"1.9\" stroke-linejoin=\"round\"{dashes}/>"
    )?;
    let seen = *dots || points.len() == 1;
    for point in points.iter().step_by(points.len().div_ceil(TOOLTIPS_MAX).max(1)) {
        let (x, y) = (frame.x(point.x), frame.y(point.median));
        let message = escape(&tooltip(chart, label, point));
        if seen {
            write!(out, "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"2.9\" fill=\"currentColor\"/>")?;
        }
        writeln!(
            out,
            "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"7\" fill=\"#000\" fill-opacity=\"0\"><title>{message}</title></circle>"
        )?;
    }
    out.push_str("</g>\n");
    Ok(())
}

fn write_labels(chart: &Chart, frame: &Frame, out: &mut String) -> std::fmt::Result {
    let ends: Vec<(&Series, &Point)> =
        chart.series.iter().filter_map(|series| Some((series, series.points.last()?))).collect();
    let wanted: Vec<f64> = ends.iter().map(|(_, point)| frame.y(point.median)).collect();
    let positions = spread(&wanted, LINE_HEIGHT, TOP, BOTTOM);
    for (((series, point), wanted), position) in ends.into_iter().zip(wanted).zip(positions) {
        let (x, paint) = (frame.x(point.x), series.paint);
        write!(out, "<g class=\"{}\" color=\"{}\">", paint.class(), paint.on_white())?;
        if (wanted - position).abs() > 5.0 {
            write!(
                out,
                "<path d=\"M{:.1} {wanted:.1}L{:.1} {position:.1}\" stroke=\"currentColor\" stroke-width=\"0.7\"/>",
                x + 2.0,
                x + 8.0
            )?;
        }
        writeln!(
            out,
            "<text class=\"halo\" x=\"{:.1}\" y=\"{:.1}\" fill=\"currentColor\" stroke=\"{PAPER}\" \
             stroke-width=\"3\" stroke-linejoin=\"round\" paint-order=\"stroke\">{}</text></g>",
            x + 9.0,
            position + 4.0,
            escape(&shortened(&series.label))
        )?;
    }
    Ok(())
}

fn axis(dimension: &Dimension, values: impl Iterator<Item = f64> + Clone) -> Axis {
    let values = values.chain(dimension.reach.iter().copied());
    if dimension.ticks.is_empty() {
        Axis::around(dimension.scale, values)
    } else {
        Axis::over(dimension.scale, &dimension.ticks, values)
    }
}

fn path(frame: &Frame, positions: impl Iterator<Item = (f64, f64)>) -> String {
    let mut path = String::new();
    for (x, y) in positions {
        let step = if path.is_empty() { 'M' } else { 'L' };
        write!(path, "{step}{:.1} {:.1}", frame.x(x), frame.y(y)).expect("writing to a String does not fail");
    }
    path
}

fn tooltip(chart: &Chart, label: &str, point: &Point) -> String {
    let show = |value| chart.y.unit.show(value);
    let spread = if point.lowest < point.highest {
        format!(" ({} to {})", show(point.lowest), show(point.highest))
    } else {
        String::new()
    };
    format!("{label}, {}: {}{spread}", chart.x.unit.show(point.x), show(point.median))
}

fn shortened(label: &str) -> String {
    if label.chars().count() <= LABEL_CHARACTERS_MAX {
        return label.to_owned();
    }
    let kept: String = label.chars().take(LABEL_CHARACTERS_MAX - 1).collect();
    format!("{}…", kept.trim_end())
}

/// Estimates the width of 12 px text in the widest default browser font.
fn width(text: &str) -> f64 {
    let letter = |letter: char| match letter {
        'i' | 'j' | 'l' | '.' | ',' | ':' | '|' | '\'' | ' ' => 4.0,
        'm' | 'w' | 'M' | 'W' | '%' => 11.5,
        'A'..='Z' => 8.6,
        _ => 7.5,
    };
    text.chars().map(letter).sum()
}
