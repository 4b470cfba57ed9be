//! Line charts as one SVG image: panels that share their categories on the x axis, each with its
//! own y axis. The same markup is a file of its own and a part of an HTML report.

use super::markup::{Html, escaped_text};
use crate::chart::axis::Axis;
use crate::chart::scatter::{axis_label, tick_label};

const PANELS_PER_ROW: usize = 2;
const PANEL_WIDTH_PX: f64 = 440.0;
const PANEL_HEIGHT_PX: f64 = 260.0;
/// The height of the title and the legend.
const HEADER_PX: f64 = 56.0;
/// The left and right edges of the plot area within a panel.
const PLOT_X_PX: [f64; 2] = [70.0, 420.0];
/// Its bottom and top edges.
const PLOT_Y_PX: [f64; 2] = [210.0, 44.0];
const Y_TICKS_MAX: usize = 6;
const LINE_COLOUR: &str = "#1b6ca8";
const CROSS_COLOUR: &str = "#c0392b";

/// Panels over the same categories.
#[derive(Clone, Debug)]
pub struct LineChart {
    /// The title at the top of the image.
    pub title: String,
    /// Says what the dots and the crosses are.
    pub legend: String,
    /// The label of the x axis.
    pub x_label: String,
    /// The positions on the x axis, which are evenly spaced.
    pub categories: Vec<String>,
    /// The panels, from left to right and top to bottom.
    pub panels: Vec<LinePanel>,
}

/// One quantity. Each list has an entry for each category.
#[derive(Clone, Debug)]
pub struct LinePanel {
    /// The name and unit of the quantity.
    pub y_label: String,
    /// The points of the line, each with its label.
    pub dots: Vec<Option<(f64, String)>>,
    /// Values that are marked with a cross.
    pub crosses: Vec<Option<f64>>,
}

impl LineChart {
    /// Renders the `svg` element.
    pub fn render_svg(&self) -> Html {
        let width = PANEL_WIDTH_PX * PANELS_PER_ROW as f64;
        let height =
            HEADER_PX + PANEL_HEIGHT_PX * self.panels.len().div_ceil(PANELS_PER_ROW) as f64;
        let background = Html::element_with_attributes(
            "rect",
            &[("width", &width), ("height", &height), ("fill", &"#fff")],
            [],
        );
        let header = [
            background,
            label([16.0, 22.0], "start", &self.title),
            label([16.0, 42.0], "start", &self.legend),
        ];
        let panels = self.panels.iter().enumerate().map(|(index, panel)| {
            let left = PANEL_WIDTH_PX * (index % PANELS_PER_ROW) as f64;
            let top = HEADER_PX + PANEL_HEIGHT_PX * (index / PANELS_PER_ROW) as f64;
            let transform = format!("translate({left} {top})");
            Html::element_with_attributes("g", &[("transform", &transform)], self.draw(panel))
        });
        let attributes: [(_, &dyn std::fmt::Display); _] = [
            ("xmlns", &"http://www.w3.org/2000/svg"),
            ("viewBox", &format!("0 0 {width} {height}")),
            ("width", &width),
            ("style", &"max-width:100%;font:12px monospace"),
            ("role", &"img"),
            ("aria-label", &self.title),
        ];
        Html::element_with_attributes("svg", &attributes, header.into_iter().chain(panels))
    }

    fn draw(&self, panel: &LinePanel) -> Vec<Html> {
        assert_eq!(panel.dots.len(), self.categories.len());
        assert_eq!(panel.crosses.len(), self.categories.len());
        let [left, right] = PLOT_X_PX;
        let [bottom, top] = PLOT_Y_PX;
        let dots = panel.dots.iter().flatten().map(|(value, _)| *value);
        let values: Vec<f64> = dots.chain(panel.crosses.iter().flatten().copied()).collect();
        let axis = Axis::from_values(&values, &[]);
        let x_of = |index: usize| {
            (left + (right - left) * (index as f64 + 0.5) / self.categories.len() as f64).round()
        };
        let y_of = |value: f64| (bottom + (top - bottom) * axis.position_of(value)).round();

        let mut parts = vec![
            label([16.0, 18.0], "start", &axis_label(&panel.y_label, &axis)),
            label([(left + right) / 2.0, bottom + 36.0], "middle", &self.x_label),
        ];
        for tick in axis.ticks(Y_TICKS_MAX) {
            let y = y_of(tick);
            parts.push(path(&format!("M{left} {y}H{right}"), "#ddd", 1));
            parts.push(label([left - 6.0, y + 4.0], "end", &tick_label(tick)));
        }
        let mut previous = None;
        for (index, category) in self.categories.iter().enumerate() {
            let x = x_of(index);
            parts.push(label([x, bottom + 18.0], "middle", category));
            if let Some(value) = panel.crosses[index] {
                let cross = format!("M{x} {}m-4 -4l8 8m0 -8l-8 8", y_of(value));
                parts.push(path(&cross, CROSS_COLOUR, 2));
            }
            // A category without a value breaks the line.
            let from = previous.take();
            let Some((value, text)) = &panel.dots[index] else { continue };
            let point = format!("{x} {}", y_of(*value));
            parts.extend(from.map(|from| path(&format!("M{from}L{point}"), LINE_COLOUR, 2)));
            parts.push(path(&format!("M{point}h0"), LINE_COLOUR, 8));
            parts.push(label([x, y_of(*value) - 10.0], "middle", text));
            previous = Some(point);
        }
        parts
    }
}

fn path(data: &str, colour: &str, width_px: u32) -> Html {
    Html::element_with_attributes(
        "path",
        &[
            ("d", &data),
            ("stroke", &colour),
            ("stroke-width", &width_px),
            ("stroke-linecap", &"round"),
        ],
        [],
    )
}

fn label([x, y]: [f64; 2], anchor: &str, text: &str) -> Html {
    Html::element_with_attributes(
        "text",
        // The image has its own background, so a report's colours must not apply.
        &[("x", &x), ("y", &y), ("text-anchor", &anchor), ("style", &"fill:#222")],
        [escaped_text(text)],
    )
}
