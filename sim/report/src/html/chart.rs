//! A study's charts in HTML: the Pareto front as SVG, with each cell's confidence intervals, and
//! heat maps as tables. Both are rendered here, so they work without scripts and in print. The
//! script only names the hovered or selected cell.
//!
//! Not supported: zooming. A study has at most a few hundred cells, and its table lists their
//! values.

use super::{Html, HtmlPage, escaped_text};
use crate::chart::axis::Axis;
use crate::chart::heat::{HeatMap, HeatMapPanel, HeatMapTile, TileHighlight};
use crate::chart::scatter::{PlotPoint, ScatterPlot, axis_label, tick_label};
use crate::text::format_significant;

/// The SVG view box. `PLOT_X_EDGES` (left, right) and `PLOT_Y_EDGES` (bottom, top) are the edges of
/// the plot area in it.
const VIEW_BOX: &str = "0 0 860 400";
const PLOT_X_EDGES: [f64; 2] = [70.0, 830.0];
const PLOT_Y_EDGES: [f64; 2] = [350.0, 34.0];
/// With more cells than this, error bars would overlap, so only those of the selected cell are
/// drawn.
const ERROR_BAR_CELLS_MAX: usize = 40;
/// Each mark with its CSS class and legend text, the most important first.
const MARK_STYLES: [(char, &str, &str); 4] = [
    ('>', "best", "recommended"),
    ('t', "today", "current setting"),
    ('*', "front", "on the Pareto front"),
    ('x', "broken", "hollow: violates a constraint"),
];

/// Adds the styles and the script that the charts need to a page.
pub(crate) fn with_chart_assets(page: HtmlPage) -> HtmlPage {
    page.with_style(include_str!("chart.css")).with_script(include_str!("chart.js"))
}

/// An axis, and the range of SVG coordinates that it maps to.
struct SvgScale(Axis, [f64; 2]);

impl SvgScale {
    fn from_points(
        points: &[PlotPoint],
        of: fn(&PlotPoint) -> [f64; 3],
        edges: [f64; 2],
    ) -> SvgScale {
        let means: Vec<f64> = points.iter().map(|point| of(point)[0]).collect();
        SvgScale(Axis::from_values(&means, &points.iter().flat_map(of).collect::<Vec<_>>()), edges)
    }

    fn coordinate_of(&self, value: f64) -> f64 {
        let SvgScale(axis, [from, to]) = self;
        (from + axis.position_of(value) * (to - from)).round()
    }
}

fn svg_path_element(class: &str, path_data: String) -> Html {
    Html::element_with_attributes("path", &[("class", &class), ("d", &path_data)], [])
}

fn svg_label((x, y): (f64, f64), anchor: &str, content: &str) -> Html {
    Html::element_with_attributes(
        "text",
        &[("x", &x), ("y", &y), ("text-anchor", &anchor)],
        [escaped_text(content)],
    )
}

/// Renders a scatter plot as an SVG figure with a legend.
pub(crate) fn render_scatter_plot(plot: &ScatterPlot) -> Html {
    let x = SvgScale::from_points(&plot.points, |s| s.x_with_ci, PLOT_X_EDGES);
    let y = SvgScale::from_points(&plot.points, |s| s.y_with_ci, PLOT_Y_EDGES);
    let [left, right] = PLOT_X_EDGES;
    let [bottom, top] = PLOT_Y_EDGES;
    let mut parts = vec![
        svg_label((right, bottom + 42.0), "end", &axis_label(&plot.axis_labels[0], &x.0)),
        svg_label((left, top - 18.0), "start", &axis_label(&plot.axis_labels[1], &y.0)),
    ];
    for tick in x.0.ticks(10) {
        parts.push(svg_path_element("grid", format!("M{} {bottom}V{top}", x.coordinate_of(tick))));
        parts.push(svg_label((x.coordinate_of(tick), bottom + 22.0), "middle", &tick_label(tick)));
    }
    for tick in y.0.ticks(7) {
        parts.push(svg_path_element("grid", format!("M{left} {}H{right}", y.coordinate_of(tick))));
        parts.push(svg_label((left - 10.0, y.coordinate_of(tick) + 4.0), "end", &tick_label(tick)));
    }
    let mut points: Vec<&PlotPoint> = plot.points.iter().collect();
    // Sort by mark: later points are drawn on top of earlier ones.
    points.sort_by_key(|point| {
        MARK_STYLES.map(|(mark, ..)| mark != 'x' && point.table_marks.contains(mark))
    });
    parts.extend(points.iter().map(|point| render_plot_point(point, &plot.axis_labels, (&x, &y))));
    let class = if points.len() > ERROR_BAR_CELLS_MAX { "crowded" } else { "" };
    let description = format!(
        "{} against {}; use the arrow keys to select a cell",
        plot.axis_labels[1], plot.axis_labels[0]
    );
    let picture = Html::element_with_attributes(
        "svg",
        &[
            ("viewBox", &VIEW_BOX),
            ("class", &class),
            ("tabindex", &0),
            ("role", &"group"),
            ("aria-label", &description),
        ],
        parts,
    );
    let used_marks = MARK_STYLES
        .iter()
        .filter(|(mark, ..)| points.iter().any(|s| s.table_marks.contains(*mark)));
    let legend = Html::element(
        "div",
        "key",
        used_marks.map(|(_, class, meaning)| Html::text_element("span", class, meaning)),
    );
    let caption = Html::element_with_attributes("figcaption", &[("aria-live", &"polite")], []);
    Html::element("figure", "plane", [picture, legend, caption])
}

fn render_plot_point(
    point: &PlotPoint,
    names: &[String; 2],
    (x, y): (&SvgScale, &SvgScale),
) -> Html {
    let [at_x, left, right] = point.x_with_ci.map(|v| x.coordinate_of(v));
    let [at_y, low, high] = point.y_with_ci.map(|v| y.coordinate_of(v));
    let kind = MARK_STYLES
        .iter()
        .find(|(mark, ..)| point.table_marks.starts_with(*mark))
        .map_or("", |kind| kind.1);
    let tooltip = format!(
        "{}: {} {}, {} {}",
        point.label,
        names[0],
        format_significant(point.x_with_ci[0]),
        names[1],
        format_significant(point.y_with_ci[0])
    );
    let hollow = if point.table_marks.contains('x') { "hollow" } else { "" };
    let radius = if kind == "best" { 8 } else { 5 };
    let inside = [
        Html::text_element("title", "", &tooltip),
        svg_path_element("interval", format!("M{left} {at_y}H{right}M{at_x} {low}V{high}")),
        Html::element_with_attributes(
            "circle",
            &[("cx", &at_x), ("cy", &at_y), ("r", &radius)],
            [],
        ),
    ];
    Html::element_with_attributes("g", &[("class", &format!("spot {kind} {hollow}"))], inside)
}

/// Renders a heat map as tables, one per panel, side by side.
pub fn render_heat_map(heat: &HeatMap) -> Html {
    let HeatMap { metric_label: what, x_label: x, y_label: y, .. } = heat;
    let description = format!(
        "{what}, by {x} (columns) and {y} (rows). Outlined: recommended. Struck through: \
         violates a constraint."
    );
    let panels =
        Html::element("div", "heat", heat.panels.iter().map(|one| render_heat_panel(heat, one)));
    [Html::text_element("p", "", &description), panels].into_iter().collect()
}

fn render_heat_panel(heat: &HeatMap, panel: &HeatMapPanel) -> Html {
    let name = |scope: &str, name: &str| {
        Html::element_with_attributes("th", &[("scope", &scope)], [escaped_text(name)])
    };
    let empty = Html::element("td", "", []);
    let mut grid = vec![vec![empty.clone(); panel.column_labels.len()]; panel.row_labels.len()];
    for (x, y, one) in &panel.tiles {
        grid[*y][*x] = render_heat_tile(heat, one);
    }
    let head = [empty].into_iter().chain(panel.column_labels.iter().map(|x| name("col", x)));
    let top = [Html::text_element("caption", "", &panel.title), Html::element("tr", "", head)];
    let row = |(y, tiles): (&String, Vec<Html>)| {
        Html::element("tr", "", [name("row", y)].into_iter().chain(tiles))
    };
    Html::element("table", "", top.into_iter().chain(panel.row_labels.iter().zip(grid).map(row)))
}

fn render_heat_tile(heat: &HeatMap, tile: &HeatMapTile) -> Html {
    let style = tile.value_thousandths.map_or(String::new(), |value| {
        let [r, g, b] = heat.colour_of(value);
        let ink = if 3 * r + 6 * g + b > 1_150 { "#111" } else { "#fff" };
        format!("background:rgb({r} {g} {b});color:{ink}")
    });
    let class = match tile.highlight {
        TileHighlight::Best => "best",
        TileHighlight::ViolatesConstraint => "broken",
        TileHighlight::None => "",
    };
    let inside = [
        Html::text_element("b", "", &tile.value_label),
        Html::text_element("small", "", &tile.note),
    ];
    Html::element_with_attributes("td", &[("class", &class), ("style", &style)], inside)
}
