//! A text diagram of the operations around a violation, with a lane per process and a bar from each
//! call to its return. The failing operation is drawn with `=` in a lane marked `!`. A bar that
//! ends in `>` is indeterminate. Events are evenly spaced, so the diagram shows order and overlap,
//! not duration.

use crate::kafka::{Action, Anomaly, KafkaOp};

/// The total width of the bars, in columns.
const TOTAL_BAR_COLUMNS: usize = 88;

/// An operation in a diagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bar {
    /// The process that invoked the operation.
    pub process: String,
    /// The operation's id in the history.
    pub id: String,
    /// The request and its response.
    pub label: String,
    /// The position of its call.
    pub call: i64,
    /// The position of its return, or `None` if it may take effect later.
    pub end: Option<i64>,
    /// Whether this operation causes the violation.
    pub failing: bool,
}

/// Escapes terminal control characters in untrusted text and truncates it to one line of
/// `max_chars` characters.
pub fn escape_and_truncate(text: &str, max_chars: usize) -> String {
    let mut escaped = Vec::new();
    for c in text.chars().take(max_chars.saturating_add(1)) {
        match c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            true => escaped.extend(c.escape_default()),
            false => escaped.push(c),
        }
    }
    if escaped.len() > max_chars {
        escaped.truncate(max_chars.saturating_sub(2));
        escaped.extend(['.', '.']);
    }
    escaped.into_iter().collect()
}

/// Renders the bars as the lines of a diagram.
pub fn render_diagram(bars: &[Bar]) -> Vec<String> {
    // At one position calls come first.
    let ends = |bar: &Bar| [Some((bar.call, false)), bar.end.map(|end| (end, true))];
    let mut events: Vec<(i64, bool)> = bars.iter().flat_map(ends).flatten().collect();
    events.sort_unstable();
    events.dedup();
    let step = (TOTAL_BAR_COLUMNS / events.len().max(1)).clamp(2, 14);
    let column = |event| step * events.partition_point(|other| *other < event);
    let mut bars: Vec<&Bar> = bars.iter().collect();
    bars.sort_by_key(|bar| (bar.process.len(), &bar.process, bar.call));
    let mut lanes: Vec<(&str, bool, String)> = Vec::new();
    for bar in bars {
        let from = column((bar.call, false));
        let to = bar.end.map_or(step * events.len(), |end| column((end, true)));
        // A process that continues after an indeterminate operation gets a second lane.
        let free =
            |lane: &(&str, bool, String)| lane.0 == bar.process && lane.2.chars().count() <= from;
        let at = lanes.iter().position(free).unwrap_or(lanes.len());
        if at == lanes.len() {
            lanes.push((&bar.process, false, String::new()));
        }
        let (_, failing, text) = &mut lanes[at];
        *failing |= bar.failing;
        text.push_str(&" ".repeat(from - text.chars().count()));
        text.push_str(&render_bar(bar, to.saturating_sub(from + 1)));
    }
    let widest =
        lanes.iter().map(|lane| escape_and_truncate(lane.0, 16).chars().count()).max().unwrap_or(0);
    let line = |(process, failing, text): (&str, bool, String)| {
        format!(
            "{} {:>widest$}  {text}",
            if failing { '!' } else { ' ' },
            escape_and_truncate(process, 16)
        )
    };
    lanes.into_iter().map(line).collect()
}

/// Renders a bar with inner width `width`, showing its label if that fits, or else its id.
fn render_bar(bar: &Bar, width: usize) -> String {
    let names = [
        escape_and_truncate(&bar.label, TOTAL_BAR_COLUMNS),
        format!("op {}", escape_and_truncate(&bar.id, 16)),
        escape_and_truncate(&bar.id, 16),
    ];
    let name = names.into_iter().find(|name| name.chars().count() <= width).unwrap_or_default();
    let name = if name.chars().count() + 4 <= width { format!(" {name} ") } else { name };
    let inside = if bar.failing { format!("{name:=^width$}") } else { format!("{name:-^width$}") };
    format!("|{inside}{}", if bar.end.is_some() { '|' } else { '>' })
}

/// Returns bars for the operation that shows a Kafka anomaly and for the last operations invoked
/// before it returned.
pub fn anomaly_bars(ops: &[KafkaOp], anomaly: &Anomaly) -> Vec<Bar> {
    let Some(failing) = ops.iter().find(|op| op.id == anomaly.op) else { return Vec::new() };
    let before =
        |op: &&KafkaOp| op.call <= failing.ret.unwrap_or(failing.call) && op.id != failing.id;
    let mut near: Vec<&KafkaOp> = ops.iter().filter(before).collect();
    near.sort_by_key(|op| std::cmp::Reverse(op.call));
    let bar = |op: &KafkaOp| Bar {
        process: op.client.as_deref().unwrap_or("-").to_string(),
        id: op.id.as_str().map_or_else(|| op.id.to_string(), str::to_string),
        label: match &op.action {
            Action::Send(_, value, _) => format!("send {value}"),
            Action::Poll(_) => "poll".to_string(),
        },
        call: op.call,
        end: op.end(),
        failing: op.id == failing.id,
    };
    near.into_iter().take(6).chain([failing]).map(bar).collect()
}
