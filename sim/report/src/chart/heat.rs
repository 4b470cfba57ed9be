//! Renders a heat map as SVG: tiles labelled with their values, one panel per combination of the
//! parameters other than x and y, and a legend with units. Coordinates and colours are integers and
//! there is no timestamp, so the output is reproducible byte for byte. Text uses the viewer's
//! monospace font.
//!
//! Colours run from light to dark across all panels, on a linear or logarithmic scale. Every tile
//! also prints its value.
//!
//! Not supported: interaction, and continuous axes.

use std::fmt::Write;

/// The width and height of a tile, in pixels.
const TILE_SIZE_PX: (i64, i64) = (112, 46);
/// The approximate width of a character, in pixels.
const CHAR_WIDTH_PX: i64 = 8;
/// The margin around the image, in pixels.
const MARGIN_PX: i64 = 16;
/// The height of a line of text, in pixels.
const LINE_HEIGHT_PX: i64 = 20;
/// The number of colour swatches in the legend.
const LEGEND_SWATCH_COUNT: i64 = 5;
/// The RGB gradient stops, from the smallest value to the largest.
const GRADIENT_STOPS: [[i64; 3]; 4] = [[255, 250, 220], [254, 196, 79], [217, 95, 14], [96, 28, 6]];
/// The colour level of the largest value. The smallest value has level 0.
const COLOUR_LEVEL_MAX: i64 = 30_000;

/// How a tile is highlighted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TileHighlight {
    /// Not highlighted.
    None,
    /// The recommended cell.
    Best,
    /// The cell violates a constraint.
    ViolatesConstraint,
}

/// One cell of a heat map.
#[derive(Clone, Debug)]
pub struct HeatMapTile {
    /// The value in thousandths, or `None` if it was not measured.
    pub value_thousandths: Option<i64>,
    /// The formatted value.
    pub value_label: String,
    /// Small text below the value.
    pub note: String,
    /// The tile's highlight.
    pub highlight: TileHighlight,
}

/// One grid of tiles. All panels of a heat map share a colour scale.
#[derive(Clone, Debug)]
pub struct HeatMapPanel {
    /// The values of the parameters that are fixed in this panel. May be empty.
    pub title: String,
    /// The column labels.
    pub column_labels: Vec<String>,
    /// The row labels.
    pub row_labels: Vec<String>,
    /// The tiles, as (column, row, tile).
    pub tiles: Vec<(usize, usize, HeatMapTile)>,
}

/// A heat map of one metric over two parameters.
#[derive(Clone, Debug)]
pub struct HeatMap {
    /// The title at the top of the image.
    pub title: String,
    /// The name and unit of the plotted metric.
    pub metric_label: String,
    /// The label of the horizontal axis.
    pub x_label: String,
    /// The label of the vertical axis.
    pub y_label: String,
    /// Whether the colour scale is logarithmic.
    pub is_log_scale: bool,
    /// The panels, from top to bottom.
    pub panels: Vec<HeatMapPanel>,
}

impl HeatMapPanel {
    /// Creates a panel without tiles.
    pub fn new(title: String) -> HeatMapPanel {
        HeatMapPanel { title, column_labels: Vec::new(), row_labels: Vec::new(), tiles: Vec::new() }
    }

    /// Adds a tile. Columns and rows are ordered by first use.
    pub fn add_tile(&mut self, x: String, y: String, tile: HeatMapTile) {
        let index_of = |labels: &mut Vec<String>, name: String| {
            labels.iter().position(|known| *known == name).unwrap_or_else(|| {
                labels.push(name);
                labels.len() - 1
            })
        };
        let x = index_of(&mut self.column_labels, x);
        let y = index_of(&mut self.row_labels, y);
        self.tiles.push((x, y, tile));
    }

    fn height(&self) -> i64 {
        let title = if self.title.is_empty() { 0 } else { LINE_HEIGHT_PX };
        title + LINE_HEIGHT_PX + self.row_labels.len() as i64 * TILE_SIZE_PX.1 + LINE_HEIGHT_PX
    }
}

impl HeatMap {
    /// Renders the heat map as an SVG document.
    pub fn render_svg(&self) -> String {
        let names = self.panels.iter().flat_map(|p| &p.row_labels).chain([&self.y_label]);
        let gutter = MARGIN_PX
            + CHAR_WIDTH_PX * names.map(|n| char_count(n)).max().unwrap_or(0)
            + CHAR_WIDTH_PX;
        let columns = self.panels.iter().map(|p| p.column_labels.len() as i64).max().unwrap_or(0);
        let title = MARGIN_PX
            + CHAR_WIDTH_PX * char_count(&self.title).max(char_count(&self.metric_label) + 4) * 9
                / 8;
        let total_width =
            (gutter + columns.max(LEGEND_SWATCH_COUNT) * TILE_SIZE_PX.0).max(title) + MARGIN_PX;
        let mut body = String::new();
        let mut y = MARGIN_PX + LINE_HEIGHT_PX;
        write_svg_text(&mut body, (MARGIN_PX, y - 6), "title", &self.title);
        y += LINE_HEIGHT_PX;
        write_svg_text(
            &mut body,
            (MARGIN_PX, y - 6),
            "plain",
            &format!("colour: {}", self.metric_label),
        );
        y += LINE_HEIGHT_PX / 2;
        for panel in &self.panels {
            self.draw_panel(&mut body, panel, (gutter, y));
            y += panel.height();
        }
        self.draw_legend(&mut body, (gutter, y + LINE_HEIGHT_PX / 2));
        let total_height = y + LINE_HEIGHT_PX / 2 + TILE_SIZE_PX.1 + 2 * LINE_HEIGHT_PX + MARGIN_PX;
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{total_width}\" height=\"{total_height}\" \
             viewBox=\"0 0 {total_width} {total_height}\">\n<style>text{{font-family:monospace;font-size:13px;fill:#222}}\
             .title{{font-size:15px;font-weight:bold}}.small{{font-size:11px}}\
             .mid{{text-anchor:middle}}.end{{text-anchor:end}}.light{{fill:#fff}}</style>\n\
             <rect width=\"{total_width}\" height=\"{total_height}\" fill=\"#fff\"/>\n{body}</svg>\n"
        )
    }

    fn draw_panel(&self, body: &mut String, panel: &HeatMapPanel, (left, top): (i64, i64)) {
        let mut y = top + LINE_HEIGHT_PX;
        if !panel.title.is_empty() {
            write_svg_text(body, (MARGIN_PX, y - 6), "plain", &panel.title);
            y += LINE_HEIGHT_PX;
        }
        write_svg_text(body, (left - CHAR_WIDTH_PX, y - 6), "end small", &self.y_label);
        for (i, name) in panel.column_labels.iter().enumerate() {
            write_svg_text(
                body,
                (left + i as i64 * TILE_SIZE_PX.0 + TILE_SIZE_PX.0 / 2, y - 6),
                "mid",
                name,
            );
        }
        for (i, name) in panel.row_labels.iter().enumerate() {
            write_svg_text(
                body,
                (left - CHAR_WIDTH_PX, y + i as i64 * TILE_SIZE_PX.1 + TILE_SIZE_PX.1 / 2 + 4),
                "end",
                name,
            );
        }
        for (column, row, tile) in &panel.tiles {
            let position =
                (left + *column as i64 * TILE_SIZE_PX.0, y + *row as i64 * TILE_SIZE_PX.1);
            self.draw_tile(body, tile, position);
        }
        let below = y + panel.row_labels.len() as i64 * TILE_SIZE_PX.1 + 14;
        let middle = left + panel.column_labels.len() as i64 * TILE_SIZE_PX.0 / 2;
        write_svg_text(body, (middle, below), "mid small", &self.x_label);
    }

    fn draw_tile(&self, body: &mut String, tile: &HeatMapTile, (x, y): (i64, i64)) {
        let level = tile.value_thousandths.map(|v| self.colour_level(v));
        let ([r, g, b], dark) =
            level.map_or(([238; 3], false), |l| (gradient_colour(l), l > COLOUR_LEVEL_MAX / 2));
        let (w, h) = TILE_SIZE_PX;
        let _ = writeln!(
            body,
            "<rect x=\"{x}\" y=\"{y}\" width=\"{w}\" height=\"{h}\" fill=\"#{r:02x}{g:02x}{b:02x}\" \
             stroke=\"#fff\"/>"
        );
        let inset = 4;
        let light = if dark { " light" } else { "" };
        let edge = |dashes: &str| {
            let x = x + inset;
            let y = y + inset;
            let w = w - 2 * inset;
            let h = h - 2 * inset;
            format!(
                "<rect x=\"{x}\" y=\"{y}\" width=\"{w}\" height=\"{h}\" fill=\"none\" \
                 stroke=\"#1f5fbf\" stroke-width=\"3\"{dashes}/>\n"
            )
        };
        match tile.highlight {
            TileHighlight::None => {}
            TileHighlight::Best => body.push_str(&edge("")),
            TileHighlight::ViolatesConstraint => {
                let right = x + w - 8;
                let low = y + 16;
                write_svg_text(body, (right, low), &format!("end small{light}"), "x");
            }
        }
        write_svg_text(body, (x + w / 2, y + h / 2), &format!("mid{light}"), &tile.value_label);
        write_svg_text(body, (x + w / 2, y + h / 2 + 15), &format!("mid small{light}"), &tile.note);
    }

    fn draw_legend(&self, body: &mut String, (left, top): (i64, i64)) {
        let Some((min, max)) = self.value_range() else { return };
        write_svg_text(body, (left, top + 10), "small", &self.metric_label);
        for step in 0..LEGEND_SWATCH_COUNT {
            let interpolate = |a: i64, b: i64| a + (b - a) * step / (LEGEND_SWATCH_COUNT - 1);
            let level = interpolate(0, COLOUR_LEVEL_MAX);
            let [r, g, b] = gradient_colour(level);
            let x = left + step * TILE_SIZE_PX.0;
            let y = top + LINE_HEIGHT_PX;
            let w = TILE_SIZE_PX.0;
            let _ = writeln!(
                body,
                "<rect x=\"{x}\" y=\"{y}\" width=\"{w}\" height=\"{LINE_HEIGHT_PX}\" \
                 fill=\"#{r:02x}{g:02x}{b:02x}\" stroke=\"#fff\"/>"
            );
            // On a logarithmic scale, label only the two ends: the interpolated values between them
            // would be misleading.
            if !self.is_log_scale || step == 0 || step == LEGEND_SWATCH_COUNT - 1 {
                let light = if level > COLOUR_LEVEL_MAX / 2 { "mid light" } else { "mid" };
                write_svg_text(
                    body,
                    (x + w / 2, y + 14),
                    light,
                    &format_thousandths(interpolate(min, max)),
                );
            }
        }
        let marks = self.panels.iter().flat_map(|p| &p.tiles).map(|(_, _, t)| t.highlight);
        let marks: Vec<TileHighlight> = marks.collect();
        let mut notes = Vec::new();
        if self.is_log_scale {
            notes.push("logarithmic colour scale");
        }
        if marks.contains(&TileHighlight::Best) {
            notes.push("outlined: recommended");
        }
        if marks.contains(&TileHighlight::ViolatesConstraint) {
            notes.push("x: violates a constraint");
        }
        if self.panels.iter().flat_map(|p| &p.tiles).any(|(_, _, t)| !t.note.is_empty()) {
            notes.push("[95% confidence interval of the mean]");
        }
        write_svg_text(
            body,
            (MARGIN_PX, top + 2 * LINE_HEIGHT_PX + 18),
            "small",
            &notes.join("; "),
        );
    }

    fn value_range(&self) -> Option<(i64, i64)> {
        let tiles = self.panels.iter().flat_map(|p| &p.tiles);
        let values: Vec<i64> = tiles.filter_map(|(_, _, t)| t.value_thousandths).collect();
        Some((*values.iter().min()?, *values.iter().max()?))
    }

    /// Returns the RGB colour of a value.
    pub(crate) fn colour_of(&self, value: i64) -> [i64; 3] {
        gradient_colour(self.colour_level(value))
    }

    /// Maps a value to a colour level, from 0 for the smallest value to `COLOUR_LEVEL_MAX` for the
    /// largest.
    fn colour_level(&self, value: i64) -> i64 {
        let Some((min, max)) = self.value_range() else { return 0 };
        let at = |v: i64| {
            if self.is_log_scale {
                log2_fixed_point(v.saturating_sub(min).max(0) as u64 + 1)
            } else {
                v - min
            }
        };
        let part = i128::from(at(value));
        let whole = i128::from(at(max));
        if whole == 0 { 0 } else { (part * i128::from(COLOUR_LEVEL_MAX) / whole) as i64 }
    }
}

fn char_count(text: &str) -> i64 {
    text.chars().count() as i64
}

fn write_svg_text(body: &mut String, (x, y): (i64, i64), class: &str, text: &str) {
    if text.is_empty() {
        return;
    }
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let _ = writeln!(body, "<text x=\"{x}\" y=\"{y}\" class=\"{class}\">{text}</text>");
}

/// Returns the RGB colour of a level from 0 to `COLOUR_LEVEL_MAX`.
fn gradient_colour(level: i64) -> [i64; 3] {
    let span = COLOUR_LEVEL_MAX / (GRADIENT_STOPS.len() as i64 - 1);
    let first = (level / span).clamp(0, GRADIENT_STOPS.len() as i64 - 2) as usize;
    let within = level - first as i64 * span;
    let a = GRADIENT_STOPS[first];
    let b = GRADIENT_STOPS[first + 1];
    std::array::from_fn(|i| a[i] + (b[i] - a[i]) * within / span)
}

/// Returns the base-2 logarithm of `n` (at least 1) as a fixed-point number with 16 fractional
/// bits.
fn log2_fixed_point(n: u64) -> i64 {
    let whole = n.ilog2();
    // Compute the fraction bit by bit: squaring `x` doubles its logarithm.
    let mut x = (u128::from(n) << 32) >> whole;
    let mut fraction = 0;
    for _ in 0..16 {
        x = (x * x) >> 32;
        fraction <<= 1;
        if x >> 33 != 0 {
            (x, fraction) = (x >> 1, fraction | 1);
        }
    }
    (i64::from(whole) << 16) | fraction
}

/// Formats `n / 1000` with up to two decimals.
fn format_thousandths(n: i64) -> String {
    if n.abs() >= 100_000 {
        return (n / 1_000).to_string();
    }
    let text = format!("{}.{:02}", n / 1_000, n.abs() % 1_000 / 10);
    text.trim_end_matches('0').trim_end_matches('.').to_string()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn test_heat_map(values: &[i64], is_log_scale: bool) -> HeatMap {
        let mut panel = HeatMapPanel::new("p < q".to_string());
        for (i, value) in values.iter().enumerate() {
            let value_label = value.to_string();
            let note = String::new();
            let tile = HeatMapTile {
                value_thousandths: Some(*value),
                value_label,
                note,
                highlight: TileHighlight::None,
            };
            panel.add_tile(format!("x{}", i % 3), format!("y{}", i / 3), tile);
        }
        let text = |t: &str| t.to_string();
        HeatMap {
            title: text("T"),
            metric_label: text("w ms"),
            x_label: text("x"),
            y_label: text("y"),
            is_log_scale,
            panels: vec![panel],
        }
    }

    #[test]
    fn fixed_point_log2_and_formatting() {
        assert_eq!(
            (log2_fixed_point(1), log2_fixed_point(2), log2_fixed_point(1 << 40)),
            (0, 65_536, 40 << 16)
        );
        assert_eq!(log2_fixed_point(3), 103_872, "1.58496 in 65,536ths");
        assert_eq!(format_thousandths(1_500), "1.5");
        assert_eq!(format_thousandths(0), "0");
        assert_eq!(format_thousandths(123_456), "123");
    }

    #[test]
    fn svg_escapes_text_and_prints_values() {
        let svg = test_heat_map(&[1_000, 7_777], false).render_svg();
        assert!(svg.contains("p &lt; q") && svg.contains(">7777</text>"), "{svg}");
        assert_eq!(svg, test_heat_map(&[1_000, 7_777], false).render_svg());
    }

    proptest! {
        /// A larger value never gets a lighter colour, and the extremes get the extreme levels.
        #[test]
        fn levels_are_monotonic(
            values in prop::collection::vec(0i64..1_000_000_000_000, 2..20),
            log in any::<bool>(),
        ) {
            let heat = test_heat_map(&values, log);
            let mut sorted = values.clone();
            sorted.sort_unstable();
            let levels: Vec<i64> = sorted.iter().map(|v| heat.colour_level(*v)).collect();
            prop_assert!(levels.is_sorted());
            prop_assert_eq!(levels[0], 0);
            let max = if sorted[0] == sorted[sorted.len() - 1] { 0 } else { COLOUR_LEVEL_MAX };
            prop_assert_eq!(levels[levels.len() - 1], max);
            for level in levels {
                prop_assert!(gradient_colour(level).iter().all(|c| (0..=255).contains(c)));
            }
        }
    }
}
