//! HTML fragments. Run-time text can become [`Html`] only by being escaped. Tables sort when a
//! heading is clicked, using the sort key of [`sortable_number`] where there is one. Commands get a
//! copy button.

use std::fmt::Write;

/// An HTML fragment whose text is already escaped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Html(String);

impl Html {
    /// Creates an element with a CSS class, which may be empty, and children.
    pub fn element(
        tag: &'static str,
        class: &'static str,
        children: impl IntoIterator<Item = Html>,
    ) -> Html {
        let class = if class.is_empty() { class.into() } else { format!(" class=\"{class}\"") };
        let children: Html = children.into_iter().collect();
        Html(format!("<{tag}{class}>{children}</{tag}>"))
    }

    /// Creates an element with a CSS class, which may be empty, that contains only `text`.
    pub(crate) fn text_element(tag: &'static str, class: &'static str, text: &str) -> Html {
        Html::element(tag, class, [escaped_text(text)])
    }

    /// Creates an element with attributes and children.
    pub(crate) fn element_with_attributes(
        tag: &'static str,
        attributes: &[(&'static str, &dyn std::fmt::Display)],
        children: impl IntoIterator<Item = Html>,
    ) -> Html {
        let mut out = format!("<{tag}");
        for (name, value) in attributes {
            let _ = write!(out, " {name}=\"{}\"", escaped_text(&value.to_string()));
        }
        let children: Html = children.into_iter().collect();
        Html(format!("{out}>{children}</{tag}>"))
    }

    /// Creates an empty `div` for a script to fill.
    pub(crate) fn empty_div(id: &'static str) -> Html {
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

/// Escapes text for use in HTML.
pub(crate) fn escaped_text(text: &str) -> Html {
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

/// Creates a number that is displayed as `label` and sorted by `value`.
pub(crate) fn sortable_number(value: f64, label: &str) -> Html {
    Html(format!("<data value=\"{value}\">{}</data>", escaped_text(label)))
}

/// Creates a `pre` element, for text with aligned columns.
pub fn preformatted(content: &str) -> Html {
    Html::text_element("pre", "", content)
}

/// Creates a shell command with a copy button.
pub(crate) fn copyable_command(command_line: &str) -> Html {
    Html::text_element("code", "command", command_line)
}

/// Creates a sortable table.
pub(crate) fn sortable_table<H: AsRef<str>>(
    heads: &[H],
    rows: impl IntoIterator<Item = Vec<Html>>,
) -> Html {
    let mut out = String::from("<div class=\"table\"><table><thead><tr>");
    for head in heads {
        let _ = write!(out, "<th scope=\"col\">{}</th>", escaped_text(head.as_ref()));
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
    fn table_escapes_text_and_keeps_sort_keys() {
        let rows = [vec![escaped_text("a<b"), sortable_number(1.5, "1.5 ms")]];
        let html = sortable_table(&["key", "time"], rows).to_string();
        assert!(
            html.contains("<td>a&lt;b</td><td><data value=\"1.5\">1.5 ms</data></td>"),
            "{html}"
        );
    }

    proptest! {
        #[test]
        fn escaped_text_has_no_markup_characters(any in ".*") {
            let escaped = escaped_text(&any).to_string();
            prop_assert!(!escaped.contains(['<', '>', '"', '\'']));
        }
    }
}
