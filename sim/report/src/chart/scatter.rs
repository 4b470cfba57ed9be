//! A scatter plot of a study's cells by two columns, which shows their Pareto front. Lower is
//! better on both axes, so the best cells are at the lower left.
//!
//! In the terminal, the plot is 16 lines of ASCII, and each cell is drawn with its mark from the
//! table. If cells overlap, the most important mark wins: recommended, current setting, on the
//! front, unmarked, violating a constraint. Only the HTML version shows confidence intervals and
//! cell names.

use crate::chart::axis::Axis;

/// The height of the plot area, in lines.
const PLOT_ROWS: usize = 12;
/// The width of the plot area, in characters.
const PLOT_COLUMNS: usize = 64;
/// The symbol of an unmarked cell.
const UNMARKED_SYMBOL: char = 'o';
/// Marks from the least to the most important.
const MARKS_ASCENDING_PRIORITY: [char; 5] = ['x', UNMARKED_SYMBOL, '*', 't', '>'];

/// A scatter plot of a study's cells by two of its columns.
#[derive(Clone, Debug)]
pub struct ScatterPlot {
    /// The labels of the x and y axes, with units.
    pub axis_labels: [String; 2],
    /// One point per cell.
    pub points: Vec<PlotPoint>,
}

/// One cell of a study in a scatter plot.
#[derive(Clone, Debug)]
pub struct PlotPoint {
    /// The x value: the mean, and the lower and upper bounds of its confidence interval.
    pub x_with_ci: [f64; 3],
    /// The y value, in the same form as `x_with_ci`.
    pub y_with_ci: [f64; 3],
    /// The cell's marks in the table, the most important first.
    pub table_marks: String,
    /// The cell's parameter values.
    pub label: String,
}

impl ScatterPlot {
    /// Renders the plot for the terminal, indented by two spaces.
    pub fn render_text(&self) -> String {
        let picture = render_ascii([&self.axis_labels[0], &self.axis_labels[1]], &self.points);
        picture.lines().map(|line| format!("  {line}\n")).collect()
    }
}

/// Renders `points` as an ASCII plot. `x` and `y` are the axis labels, with units.
fn render_ascii([x, y]: [&str; 2], points: &[PlotPoint]) -> String {
    let values = |of: fn(&PlotPoint) -> f64| points.iter().map(of).collect::<Vec<_>>();
    let x_axis = Axis::from_values(&values(|p| p.x_with_ci[0]), &[]);
    let y_axis = Axis::from_values(&values(|p| p.y_with_ci[0]), &[]);
    let position = |axis: &Axis, value: f64, length: usize| {
        (axis.position_of(value) * (length - 1) as f64).round() as usize
    };
    let mut grid = vec![vec![' '; PLOT_COLUMNS]; PLOT_ROWS];
    let priority = |mark: char| MARKS_ASCENDING_PRIORITY.iter().position(|known| *known == mark);
    for point in points {
        let mark = point.table_marks.chars().next().unwrap_or(UNMARKED_SYMBOL);
        let row = PLOT_ROWS - 1 - position(&y_axis, point.y_with_ci[0], PLOT_ROWS);
        let current = &mut grid[row][position(&x_axis, point.x_with_ci[0], PLOT_COLUMNS)];
        if priority(mark) >= priority(*current) {
            *current = mark;
        }
    }
    let mut y_labels = vec![String::new(); PLOT_ROWS];
    for tick in y_axis.ticks(PLOT_ROWS / 3) {
        y_labels[PLOT_ROWS - 1 - position(&y_axis, tick, PLOT_ROWS)] = tick_label(tick);
    }
    let gutter = y_labels.iter().map(String::len).max().unwrap_or(0);
    let mut text = format!("{}\n", axis_label(y, &y_axis));
    for (tick, row) in y_labels.iter().zip(&grid) {
        let row: String = row.iter().collect();
        text.push_str(format!("{tick:>gutter$} |{row}").trim_end());
        text.push('\n');
    }
    text.push_str(&format!("{:gutter$} +{}\n", "", "-".repeat(PLOT_COLUMNS)));
    // Offsets in this line are relative to the lower left corner of the plot.
    let mut x_labels = String::new();
    for tick in x_axis.ticks(PLOT_COLUMNS / 10) {
        let label = tick_label(tick);
        let at = position(&x_axis, tick, PLOT_COLUMNS) + 1;
        let begin = at.saturating_sub(label.len() / 2);
        if x_labels.is_empty() || begin > x_labels.len() {
            x_labels = format!("{x_labels:begin$}{label}");
        }
    }
    text.push_str(&format!("{:gutter$} {x_labels}\n", ""));
    let name = axis_label(x, &x_axis);
    text + &format!("{name:>0$}\n", gutter + 2 + PLOT_COLUMNS)
}

/// Returns the label of an axis, with a note if the scale is logarithmic.
pub(crate) fn axis_label(name: &str, axis: &Axis) -> String {
    if axis.is_log() { format!("{name} (log scale)") } else { name.to_string() }
}

/// Formats a tick value, rounded to six significant digits to hide floating-point noise.
pub(crate) fn tick_label(value: f64) -> String {
    let exact: f64 = format!("{value:.5e}").parse().unwrap_or(value);
    exact.to_string()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn point(x: f64, y: f64, mark: Option<char>) -> PlotPoint {
        let table_marks = String::from_iter(mark);
        PlotPoint { x_with_ci: [x; 3], y_with_ci: [y; 3], table_marks, label: String::new() }
    }

    #[test]
    fn pareto_front_is_at_the_lower_left() {
        let points = [
            point(170.0, 1.2e3, Some('x')),
            point(217.0, 301.0, Some('x')),
            point(391.0, 76.5, Some('>')),
            point(417.0, 52.5, Some('*')),
            point(750.0, 0.0, Some('*')),
            point(760.0, 90.0, None),
        ];
        let expected = "\
needless_elections /h (log scale)
     |
     |             x
1000 |
     |
     |
 300 |                 x
     |
     |
 100 |                                                            o
     |                               >
     |                                 *
   0 |                                                           *
     +----------------------------------------------------------------
      0              200             400            600             800
                                                             outage ms
";
        let text = render_ascii(["outage ms", "needless_elections /h"], &points);
        assert_eq!(text, expected, "\n{text}");
    }

    #[test]
    fn most_important_mark_wins_on_overlap() {
        let at = |mark| point(1.0, 1.0, mark);
        let text = render_ascii(["a", "b"], &[at(Some('>')), at(None), at(Some('x'))]);
        assert!(text.contains('>') && !text.contains('x'), "{text}");
    }

    proptest! {
        #[test]
        fn plot_has_a_fixed_size(
            points in prop::collection::vec((0.0f64..1e9, prop_oneof![Just(0.0), 0.0f64..1e3]), 0..50),
        ) {
            let points: Vec<_> = points.into_iter().map(|(x, y)| point(x, y, None)).collect();
            let text = render_ascii(["a ms", "b /h"], &points);
            prop_assert_eq!(text.lines().count(), 16);
            prop_assert!(text.lines().all(|l| l.chars().count() <= 90 && l.trim_end() == l));
            prop_assert_eq!(text.contains(UNMARKED_SYMBOL), !points.is_empty());
        }
    }
}
