//! A Pareto front: cells by two columns, the first to the right and the second upwards; in the terminal in
//! sixteen lines of plain characters at most. Less is better in both, so what is good lies at the lower
//! left. Cells are drawn with the marks that they have in the table, and where several share a place, with
//! the one that matters most: recommended, today's, on the front, none, breaking a constraint.
//!
//! Left to pages: intervals, which stand in the table, and which cell is which but for the recommended one.

use crate::chart::axis::Axis;

/// Lines of the picture between its name and its lower edge.
const ROWS: usize = 12;
/// Characters from its left to its right edge.
const COLUMNS: usize = 64;
/// What a cell without a mark is drawn as.
const PLAIN: char = 'o';
/// Marks from the least to the most important.
const MARKS: [char; 5] = ['x', PLAIN, '*', 't', '>'];

/// Cells by two columns.
#[derive(Clone, Debug)]
pub struct Plane {
    /// The columns, with their units.
    pub names: [String; 2],
    /// The cells.
    pub spots: Vec<Spot>,
}

/// A cell with all that a page shows of it.
#[derive(Clone, Debug)]
pub struct Spot {
    /// To the right: the mean and the ends of its interval.
    pub x: [f64; 3],
    /// Upwards.
    pub y: [f64; 3],
    /// Its marks in the table, the most important first.
    pub marks: String,
    /// Which cell it is.
    pub name: String,
}

impl Plane {
    /// For the terminal, indented.
    pub fn text(&self) -> String {
        let point = |s: &Spot| Point { x: s.x[0], y: s.y[0], mark: s.marks.chars().next() };
        let points: Vec<Point> = self.spots.iter().map(point).collect();
        let picture = front_text([&self.names[0], &self.names[1]], &points);
        picture.lines().map(|line| format!("  {line}\n")).collect()
    }
}

/// A cell as the terminal shows it.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Point {
    /// To the right.
    pub x: f64,
    /// Upwards.
    pub y: f64,
    /// The first of its marks in the table; none if it has none.
    pub mark: Option<char>,
}

/// Draws points; the names of the two columns have their units with them.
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
    // From the place of the lower left corner on.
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

/// A column's name, and that its axis is no even one.
pub fn named(name: &str, axis: &Axis) -> String {
    if axis.is_log() { format!("{name}, by logarithm") } else { name.to_string() }
}

/// A round number without digits that say nothing.
pub fn written(value: f64) -> String {
    let exact: f64 = format!("{value:.5e}").parse().unwrap_or(value);
    exact.to_string()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_front_lies_at_the_lower_left() {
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
needless_elections /h, by logarithm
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
    fn what_matters_most_hides_the_rest() {
        let at = |mark| Point { x: 1.0, y: 1.0, mark };
        let text = front_text(["a", "b"], &[at(Some('>')), at(None), at(Some('x'))]);
        assert!(text.contains('>') && !text.contains('x'), "{text}");
    }

    proptest! {
        #[test]
        fn pictures_have_their_size(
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
