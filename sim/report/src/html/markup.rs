//! Pieces of a page. Whoever has a [`Html`] has escaped what is in it: there is no other way to one from
//! text that is only known when the program runs. Tables sort by a click on a heading, by the value that
//! [`number`] gives where it differs from what is read; commands have a button that copies them.

use std::fmt::Write;

/// A piece of a page, ready to be put into it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Html(String);

impl Html {
    /// An element of this class, which may be empty, around other pieces.
    pub fn element(
        tag: &'static str,
        class: &'static str,
        inside: impl IntoIterator<Item = Html>,
    ) -> Html {
        let class = if class.is_empty() { class.into() } else { format!(" class=\"{class}\"") };
        let inside: Html = inside.into_iter().collect();
        Html(format!("<{tag}{class}>{inside}</{tag}>"))
    }

    /// An element with these attributes around other pieces.
    pub fn with(
        tag: &'static str,
        attributes: &[(&'static str, &dyn std::fmt::Display)],
        inside: impl IntoIterator<Item = Html>,
    ) -> Html {
        let mut out = format!("<{tag}");
        for (name, value) in attributes {
            let _ = write!(out, " {name}=\"{}\"", text(&value.to_string()));
        }
        let inside: Html = inside.into_iter().collect();
        Html(format!("{out}>{inside}</{tag}>"))
    }

    /// An empty place that a script fills.
    pub fn place(id: &'static str) -> Html {
        Html(format!("<div id=\"{id}\"></div>"))
    }
}

impl std::fmt::Display for Html {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromIterator<Html> for Html {
    fn from_iter<I: IntoIterator<Item = Html>>(pieces: I) -> Html {
        Html(pieces.into_iter().map(|piece| piece.0).collect())
    }
}

/// Any text, as text.
pub fn text(text: &str) -> Html {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&#39;"),
            _ => out.push(c),
        }
    }
    Html(out)
}

/// A figure: what is read, and by what a table sorts it.
pub fn number(value: f64, shown: &str) -> Html {
    Html(format!("<data value=\"{value}\">{}</data>", text(shown)))
}

/// Text whose columns line up.
pub fn preformatted(shown: &str) -> Html {
    Html::element("pre", "", [text(shown)])
}

/// What to type into a terminal.
pub fn command(typed: &str) -> Html {
    Html::element("code", "command", [text(typed)])
}

/// A table that can be sorted.
pub fn table<H: AsRef<str>>(heads: &[H], rows: impl IntoIterator<Item = Vec<Html>>) -> Html {
    let mut out = String::from("<div class=\"table\"><table><thead><tr>");
    for head in heads {
        let _ = write!(out, "<th scope=\"col\">{}</th>", text(head.as_ref()));
    }
    out.push_str("</tr></thead><tbody>\n");
    for row in rows {
        let cells: String = row.iter().map(|cell| format!("<td>{cell}</td>")).collect();
        let _ = writeln!(out, "<tr>{cells}</tr>");
    }
    Html(out + "</tbody></table></div>")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn tables_hold_what_they_are_given() {
        let rows = [vec![text("a<b"), number(1.5, "1.5 ms")]];
        let html = table(&["key", "time"], rows).to_string();
        assert!(
            html.contains("<td>a&lt;b</td><td><data value=\"1.5\">1.5 ms</data></td>"),
            "{html}"
        );
    }

    proptest! {
        #[test]
        fn no_text_can_end_what_it_stands_in(any in ".*") {
            let escaped = text(&any).to_string();
            prop_assert!(!escaped.contains(['<', '>', '"', '\'']));
        }
    }
}
