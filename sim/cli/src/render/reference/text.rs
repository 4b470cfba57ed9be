//! Renders an entry for the terminal.

use report::table::wrap_text;
use report::terminal::ColourMode;

use super::entry::{Entry, Part};

const WIDTH: usize = 100;

pub(crate) fn render(entry: &Entry, colour: ColourMode) -> String {
    let mut text = format!("{}   {}\n", colour.bold(&entry.name), entry.kind);
    text += &wrap_text(&entry.description, 2, WIDTH);
    for part in &entry.parts {
        match part {
            Part::Fact(label, fact) => text += &wrap_text(&format!("{label}: {fact}."), 2, WIDTH),
            Part::Verbatim(lines) => text += &format!("\n  {}\n", lines.replace('\n', "\n  ")),
            Part::Names(label, _, names) => {
                text += &format!("\n  {label}\n{}", wrap_text(&names.join(", "), 4, WIDTH));
            }
            Part::Parameters(heading, parameters) => {
                text += &format!("\n  {heading}\n");
                for parameter in parameters {
                    let name = colour.bold(&parameter.name);
                    text += format!("    {name}   {}", parameter.summary()).trim_end();
                    text += &format!("\n{}", wrap_text(&parameter.description, 8, WIDTH));
                }
            }
        }
    }
    text
}
