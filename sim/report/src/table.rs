//! Borderless text tables, and helpers that truncate or wrap text. Columns are two spaces apart and
//! numbers are right-aligned. Widths are counted in characters, not bytes, and no line has trailing
//! whitespace.

use tabled::builder::Builder;
use tabled::settings::object::Columns;
use tabled::settings::{Alignment, Padding, Style};

/// Renders rows as an indented table. Columns from index `right` onwards are right-aligned.
pub fn render_table(rows: Vec<Vec<String>>, indent: usize, right: Option<usize>) -> String {
    let mut builder = Builder::default();
    for row in rows {
        builder.push_record(row);
    }
    let mut table = builder.build();
    table.with(Style::empty()).with(Padding::new(0, 2, 0, 0));
    if let Some(first) = right {
        table.modify(Columns::new(first..), Alignment::right());
    }
    let pad = " ".repeat(indent);
    let text = table.to_string();
    text.lines().map(|line| format!("{}\n", format!("{pad}{line}").trim_end())).collect()
}

/// Inserts one text from `below` after each line of `table`. An empty text inserts nothing.
pub fn with_row_notes(table: &str, below: impl IntoIterator<Item = String>) -> String {
    let below = below.into_iter().chain(std::iter::repeat(String::new()));
    table.lines().zip(below).map(|(line, text)| format!("{line}\n{text}")).collect()
}

/// One row of text cells.
pub fn table_row<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.iter().map(|c| (*c).to_string()).collect()
}

/// Collapses whitespace, and truncates the text to `max_chars` characters, ending in `..` if it was
/// longer.
pub fn truncate_line(text: &str, max_chars: usize) -> String {
    let flat = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if flat.chars().count() <= max_chars {
        return flat;
    }
    let head: String = flat.chars().take(max_chars.saturating_sub(2)).collect();
    format!("{}..", head.trim_end())
}

/// Wraps the first line of `text`. Any further lines are a program's output, and are only indented.
pub(crate) fn wrap_first_line(text: &str, indent: usize, width: usize) -> String {
    let mut lines = text.lines();
    let sentence = wrap_text(lines.next().unwrap_or_default(), indent, width);
    lines.fold(sentence, |all, line| format!("{all}{:indent$}  {line}\n", ""))
}

/// Wraps text into indented lines of at most `width` columns. A path or a flag is never split.
pub fn wrap_text(text: &str, indent: usize, width: usize) -> String {
    let pad = " ".repeat(indent);
    let options = textwrap::Options::new(width)
        .initial_indent(&pad)
        .subsequent_indent(&pad)
        .break_words(false)
        // The defaults depend on the features that any crate of a build enables.
        .wrap_algorithm(textwrap::WrapAlgorithm::FirstFit)
        .word_separator(textwrap::WordSeparator::AsciiSpace)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if words.is_empty() { words } else { textwrap::fill(&words, options) + "\n" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up() {
        let text = render_table(vec![table_row(["a", "1"]), table_row(["bbb", "22"])], 2, Some(1));
        assert_eq!(text, "  a     1\n  bbb  22\n");
        let below = ["", "    why\n"].map(str::to_string);
        assert_eq!(with_row_notes(&text, below), "  a     1\n  bbb  22\n    why\n");
    }

    #[test]
    fn long_text_is_wrapped_or_truncated() {
        assert_eq!(wrap_text("one two three", 1, 9), " one two\n three\n");
        assert_eq!(truncate_line("a  long\n text", 8), "a long..");
    }
}
