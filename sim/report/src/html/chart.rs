//! A study's charts in HTML: the Pareto front as SVG, with each cell's confidence intervals, and
//! heat maps as tables. Both are rendered here, so they work without scripts and in print. The
//! script only names the hovered or selected cell.
//!
//! Not supported: zooming. A study has at most a few hundred cells, and its table lists their
//! values.

use kernel::study::column::figure;

use super::{Html, HtmlPage, text};
use crate::chart::axis::Axis;
use crate::chart::heat::{HeatMap, Mark, Panel, Tile};
use crate::chart::scatter::{PlotPoint, ScatterPlot, axis_label, tick_label};

/// The SVG view box. `X_RANGE` (left, right) and `Y_RANGE` (bottom, top) are the edges of the plot
/// area in it.
const VIEW_BOX: &str = "0 0 860 400";
const X_RANGE: [f64; 2] = [70.0, 830.0];
const Y_RANGE: [f64; 2] = [350.0, 34.0];
/// With more cells than this, error bars would overlap, so only those of the selected cell are
/// drawn.
const ERROR_BARS_MAX: usize = 40;
/// Each mark with its CSS class and legend text, the most important first.
const MARK_STYLES: [(char, &str, &str); 4] = [
    ('>', "best", "recommended"),
    ('t', "today", "current setting"),
    ('*', "front", "on the Pareto front"),
    ('x', "broken", "hollow: violates a constraint"),
];

/// Adds the styles and the script that the charts need to a page.
pub fn with_chart_assets(sheet: HtmlPage) -> HtmlPage {
    sheet.style(include_str!("chart.css")).script(include_str!("chart.js"))
}

/// An axis, and the range of SVG coordinates that it maps to.
struct Scale(Axis, [f64; 2]);

impl Scale {
    fn of(spots: &[PlotPoint], of: fn(&PlotPoint) -> [f64; 3], edges: [f64; 2]) -> Scale {
        let means: Vec<f64> = spots.iter().map(|spot| of(spot)[0]).collect();
        Scale(Axis::of(&means, &spots.iter().flat_map(of).collect::<Vec<_>>()), edges)
    }

    fn at(&self, value: f64) -> f64 {
        let Scale(axis, [from, to]) = self;
        (from + axis.at(value) * (to - from)).round()
    }
}

fn path(class: &str, path_data: String) -> Html {
    Html::with("path", &[("class", &class), ("d", &path_data)], [])
}

fn label((x, y): (f64, f64), anchor: &str, content: &str) -> Html {
    Html::with("text", &[("x", &x), ("y", &y), ("text-anchor", &anchor)], [text(content)])
}

/// Renders a scatter plot as an SVG figure with a legend.
pub fn scatter_plot(plane: &ScatterPlot) -> Html {
    let x = Scale::of(&plane.points, |s| s.x, X_RANGE);
    let y = Scale::of(&plane.points, |s| s.y, Y_RANGE);
    let [left, right] = X_RANGE;
    let [bottom, top] = Y_RANGE;
    let mut parts = vec![
        label((right, bottom + 42.0), "end", &axis_label(&plane.axis_labels[0], &x.0)),
        label((left, top - 18.0), "start", &axis_label(&plane.axis_labels[1], &y.0)),
    ];
    for tick in x.0.ticks(10) {
        parts.push(path("grid", format!("M{} {bottom}V{top}", x.at(tick))));
        parts.push(label((x.at(tick), bottom + 22.0), "middle", &tick_label(tick)));
    }
    for tick in y.0.ticks(7) {
        parts.push(path("grid", format!("M{left} {}H{right}", y.at(tick))));
        parts.push(label((left - 10.0, y.at(tick) + 4.0), "end", &tick_label(tick)));
    }
    let mut spots: Vec<&PlotPoint> = plane.points.iter().collect();
    // Sort by mark: later points are drawn on top of earlier ones.
    spots
        .sort_by_key(|spot| MARK_STYLES.map(|(mark, ..)| mark != 'x' && spot.marks.contains(mark)));
    parts.extend(spots.iter().map(|spot| dot(spot, &plane.axis_labels, (&x, &y))));
    let class = if spots.len() > ERROR_BARS_MAX { "crowded" } else { "" };
    let description = format!(
        "{} against {}; use the arrow keys to select a cell",
        plane.axis_labels[1], plane.axis_labels[0]
    );
    let picture = Html::with(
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
    let used_marks =
        MARK_STYLES.iter().filter(|(mark, ..)| spots.iter().any(|s| s.marks.contains(*mark)));
    let legend = Html::element(
        "div",
        "key",
        used_marks.map(|(_, class, meaning)| Html::element("span", class, [text(meaning)])),
    );
    let caption = Html::with("figcaption", &[("aria-live", &"polite")], []);
    Html::element("figure", "plane", [picture, legend, caption])
}

fn dot(spot: &PlotPoint, names: &[String; 2], (x, y): (&Scale, &Scale)) -> Html {
    let [at_x, left, right] = spot.x.map(|v| x.at(v));
    let [at_y, low, high] = spot.y.map(|v| y.at(v));
    let kind = MARK_STYLES
        .iter()
        .find(|(mark, ..)| spot.marks.starts_with(*mark))
        .map_or("", |kind| kind.1);
    let tooltip = format!(
        "{}: {} {}, {} {}",
        spot.name,
        names[0],
        figure(spot.x[0]),
        names[1],
        figure(spot.y[0])
    );
    let hollow = if spot.marks.contains('x') { "hollow" } else { "" };
    let radius = if kind == "best" { 8 } else { 5 };
    let inside = [
        Html::element("title", "", [text(&tooltip)]),
        path("interval", format!("M{left} {at_y}H{right}M{at_x} {low}V{high}")),
        Html::with("circle", &[("cx", &at_x), ("cy", &at_y), ("r", &radius)], []),
    ];
    Html::with("g", &[("class", &format!("spot {kind} {hollow}"))], inside)
}

/// Renders a heat map as tables, one per panel, side by side.
pub fn heat_map(heat: &HeatMap) -> Html {
    let HeatMap { metric: what, x, y, .. } = heat;
    let description = format!(
        "{what}, by {x} (columns) and {y} (rows). Outlined: recommended. Struck through: \
         violates a constraint."
    );
    let panels = Html::element("div", "heat", heat.panels.iter().map(|one| panel(heat, one)));
    [Html::element("p", "", [text(&description)]), panels].into_iter().collect()
}

fn panel(heat: &HeatMap, panel: &Panel) -> Html {
    let name = |scope: &str, name: &str| Html::with("th", &[("scope", &scope)], [text(name)]);
    let empty = Html::element("td", "", []);
    let mut grid = vec![vec![empty.clone(); panel.xs.len()]; panel.ys.len()];
    for (x, y, one) in &panel.tiles {
        grid[*y][*x] = tile(heat, one);
    }
    let head = [empty].into_iter().chain(panel.xs.iter().map(|x| name("col", x)));
    let top = [Html::element("caption", "", [text(&panel.title)]), Html::element("tr", "", head)];
    let row = |(y, tiles): (&String, Vec<Html>)| {
        Html::element("tr", "", [name("row", y)].into_iter().chain(tiles))
    };
    Html::element("table", "", top.into_iter().chain(panel.ys.iter().zip(grid).map(row)))
}

fn tile(heat: &HeatMap, tile: &Tile) -> Html {
    let style = tile.value.map_or(String::new(), |value| {
        let [r, g, b] = heat.colour(value);
        let ink = if 3 * r + 6 * g + b > 1_150 { "#111" } else { "#fff" };
        format!("background:rgb({r} {g} {b});color:{ink}")
    });
    let class = match tile.mark {
        Mark::Best => "best",
        Mark::Violating => "broken",
        Mark::None => "",
    };
    let inside = [
        Html::element("b", "", [text(&tile.text)]),
        Html::element("small", "", [text(&tile.note)]),
    ];
    Html::with("td", &[("class", &class), ("style", &style)], inside)
}
