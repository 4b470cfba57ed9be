//! A scatter plot of a study's cells by two columns, which shows their Pareto front. Lower is
//! better on both axes, so the best cells are at the lower left.
//!
//! In the terminal, the plot is 16 lines of ASCII, and each cell is drawn with its mark from the
//! table. If cells overlap, the most important mark wins: recommended, current setting, on the
//! front, unmarked, violating a constraint. Only the HTML version shows confidence intervals and
//! cell names.

use crate::chart::axis::Axis;

/// The height of the plot area, in lines.
const ROWS: usize = 12;
/// The width of the plot area, in characters.
const COLUMNS: usize = 64;
/// The symbol of an unmarked cell.
const PLAIN: char = 'o';
/// Marks from the least to the most important.
const MARKS: [char; 5] = ['x', PLAIN, '*', 't', '>'];

/// A scatter plot of a study's cells by two of its columns.
#[derive(Clone, Debug)]
pub struct Plane {
    /// The labels of the x and y axes, with units.
    pub names: [String; 2],
    /// One point per cell.
    pub spots: Vec<Spot>,
}

/// One cell of a study in a scatter plot.
#[derive(Clone, Debug)]
pub struct Spot {
    /// The x value: the mean, and the lower and upper bounds of its confidence interval.
    pub x: [f64; 3],
    /// The y value, in the same form as `x`.
    pub y: [f64; 3],
    /// The cell's marks in the table, the most important first.
    pub marks: String,
    /// The cell's parameter values.
    pub name: String,
}

impl Plane {
    /// Renders the plot for the terminal, indented by two spaces.
    pub fn text(&self) -> String {
        let point = |s: &Spot| Point { x: s.x[0], y: s.y[0], mark: s.marks.chars().next() };
        let points: Vec<Point> = self.spots.iter().map(point).collect();
        let picture = front_text([&self.names[0], &self.names[1]], &points);
        picture.lines().map(|line| format!("  {line}\n")).collect()
    }
}

/// A point of the terminal plot, which has no confidence intervals.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Point {
    /// The value on the horizontal axis.
    pub x: f64,
    /// The value on the vertical axis.
    pub y: f64,
    /// The cell's most important mark, if it has any.
    pub mark: Option<char>,
}

/// Renders `points` as an ASCII plot. `x` and `y` are the axis labels, with units.
fn front_text([x, y]: [&str; 2], points: &[Point]) -> String {
    let values = |of: fn(&Point) -> f64| points.iter().map(of).collect::<Vec<_>>();
    let across = Axis::of(&values(|p| p.x), &[]);
    let up = Axis::of(&values(|p| p.y), &[]);
    let place = |axis: &Axis, value: f64, places: usize| {
        (axis.at(value) * (places - 1) as f64).round() as usize
    };
    let mut grid = vec![vec![' '; COLUMNS]; ROWS];
    let weight = |mark: char| MARKS.iter().position(|known| *known == mark);
    for point in points {
        let mark = point.mark.unwrap_or(PLAIN);
        let row = ROWS - 1 - place(&up, point.y, ROWS);
        let there = &mut grid[row][place(&across, point.x, COLUMNS)];
        if weight(mark) >= weight(*there) {
            *there = mark;
        }
    }
    let mut left = vec![String::new(); ROWS];
    for tick in up.ticks(ROWS / 3) {
        left[ROWS - 1 - place(&up, tick, ROWS)] = written(tick);
    }
    let gutter = left.iter().map(String::len).max().unwrap_or(0);
    let mut text = format!("{}\n", named(y, &up));
    for (tick, row) in left.iter().zip(&grid) {
        let row: String = row.iter().collect();
        text.push_str(format!("{tick:>gutter$} |{row}").trim_end());
        text.push('\n');
    }
    text.push_str(&format!("{:gutter$} +{}\n", "", "-".repeat(COLUMNS)));
    // Offsets in this line are relative to the lower left corner of the plot.
    let mut below = String::new();
    for tick in across.ticks(COLUMNS / 10) {
        let word = written(tick);
        let at = place(&across, tick, COLUMNS) + 1;
        let begin = at.saturating_sub(word.len() / 2);
        if below.is_empty() || begin > below.len() {
            below = format!("{below:begin$}{word}");
        }
    }
    text.push_str(&format!("{:gutter$} {below}\n", ""));
    let name = named(x, &across);
    text + &format!("{name:>0$}\n", gutter + 2 + COLUMNS)
}

/// Returns the label of an axis, with a note if the scale is logarithmic.
pub fn named(name: &str, axis: &Axis) -> String {
    if axis.is_log() { format!("{name} (log scale)") } else { name.to_string() }
}

/// Formats a tick value, rounded to six significant digits to hide floating-point noise.
pub fn written(value: f64) -> String {
    let exact: f64 = format!("{value:.5e}").parse().unwrap_or(value);
    exact.to_string()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn pareto_front_is_at_the_lower_left() {
        let point = |x, y, mark| Point { x, y, mark };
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
        let text = front_text(["outage ms", "needless_elections /h"], &points);
        assert_eq!(text, expected, "\n{text}");
    }

    #[test]
    fn most_important_mark_wins_on_overlap() {
        let at = |mark| Point { x: 1.0, y: 1.0, mark };
        let text = front_text(["a", "b"], &[at(Some('>')), at(None), at(Some('x'))]);
        assert!(text.contains('>') && !text.contains('x'), "{text}");
    }

    proptest! {
        #[test]
        fn plot_has_a_fixed_size(
            points in prop::collection::vec((0.0f64..1e9, prop_oneof![Just(0.0), 0.0f64..1e3]), 0..50),
        ) {
            let points: Vec<Point> =
                points.into_iter().map(|(x, y)| Point { x, y, mark: None }).collect();
            let text = front_text(["a ms", "b /h"], &points);
            prop_assert_eq!(text.lines().count(), 16);
            prop_assert!(text.lines().all(|l| l.chars().count() <= 90 && l.trim_end() == l));
            prop_assert_eq!(text.contains(PLAIN), !points.is_empty());
        }
    }
}
