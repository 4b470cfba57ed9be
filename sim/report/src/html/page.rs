//! The skeleton of every HTML report: title and verdict, introductory lines, sections, data and
//! scripts. Its Content Security Policy forbids all network requests, so opening a report leaks
//! nothing. Text, tables and commands are readable without scripts.

use seed::outcome::Verdict;
use serde::Serialize;

use super::markup::{Html, escaped_text};
use crate::terminal::ColourMode;

const BASE_CSS: &str = include_str!("sheet.css");
const BASE_JS: &str = include_str!("sheet.js");
const CONTENT_SECURITY_POLICY: &str = "\
    default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; img-src data:; \
    base-uri 'none'; form-action 'none'";

/// The severity of a verdict, which determines its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerdictSeverity {
    /// A success.
    Good,
    /// A warning.
    Warn,
    /// A failure.
    Bad,
}

impl VerdictSeverity {
    pub fn of(verdict: Verdict) -> VerdictSeverity {
        match verdict {
            Verdict::Pass | Verdict::Shown => VerdictSeverity::Good,
            Verdict::NotShown | Verdict::Vacuous | Verdict::Unknown => VerdictSeverity::Warn,
            Verdict::Fail | Verdict::Flaky => VerdictSeverity::Bad,
        }
    }

    /// Colours `text` for the terminal.
    pub(crate) fn paint(self, text: &str, colour: ColourMode) -> String {
        match self {
            VerdictSeverity::Good => colour.good(text),
            VerdictSeverity::Warn => colour.warn(text),
            VerdictSeverity::Bad => colour.bad(text),
        }
    }
}

/// Serialises `value` as JSON that is safe inside a `script` element.
pub(crate) fn script_safe_json(value: &impl Serialize) -> String {
    // In JSON, `<` can occur only inside strings, where the escape means the same character.
    runner::json::to_json_string(value).replace('<', "\\u003c")
}

/// A builder for an HTML report.
#[derive(Debug, Default)]
pub struct HtmlPage {
    title: String,
    verdict_badge: Html,
    intro: Vec<Html>,
    body: Vec<Html>,
    /// Embedded JSON, by element id.
    embedded_data: Vec<(&'static str, String)>,
    styles: Vec<&'static str>,
    scripts: Vec<&'static str>,
}

impl HtmlPage {
    /// Creates an empty page with a title.
    pub fn new(title: &str) -> HtmlPage {
        HtmlPage { title: title.to_string(), ..HtmlPage::default() }
    }

    /// Sets the verdict that is shown beside the title.
    pub(crate) fn with_badge(mut self, severity: VerdictSeverity, word: &str) -> HtmlPage {
        let class = match severity {
            VerdictSeverity::Good => "badge good",
            VerdictSeverity::Warn => "badge warn",
            VerdictSeverity::Bad => "badge bad",
        };
        self.verdict_badge = Html::text_element("span", class, word);
        self
    }

    /// Appends an introductory line below the title.
    pub(crate) fn with_intro(mut self, line: Html) -> HtmlPage {
        self.intro.push(Html::element("p", "", [line]));
        self
    }

    /// Appends a section. A section without a heading spans the full page width.
    pub(crate) fn with_section(mut self, heading: &str, content: Html) -> HtmlPage {
        let class = if heading.is_empty() { "wide" } else { "" };
        let heading = (!heading.is_empty()).then(|| Html::text_element("h2", "", heading));
        self.body.push(Html::element("section", class, heading.into_iter().chain([content])));
        self
    }

    /// Embeds `value` as JSON, which scripts read with `sheet.data(name)`.
    pub(crate) fn with_json_data(mut self, name: &'static str, value: &impl Serialize) -> HtmlPage {
        self.embedded_data.push((name, script_safe_json(value)));
        self
    }

    /// Adds a style sheet.
    pub(crate) fn with_style(mut self, css: &'static str) -> HtmlPage {
        self.styles.push(css);
        self
    }

    /// Adds a script. It runs as a separate module, and finds the shared helpers in `window.sheet`.
    pub(crate) fn with_script(mut self, js: &'static str) -> HtmlPage {
        self.scripts.push(js);
        self
    }

    /// Renders the complete HTML document.
    pub fn render(&self) -> String {
        let title = escaped_text(&self.title);
        let styles: String = std::iter::once(&BASE_CSS).chain(&self.styles).copied().collect();
        let script = |js: &&str| format!("<script type=\"module\">\n{js}</script>\n");
        let scripts: String = std::iter::once(&BASE_JS).chain(&self.scripts).map(script).collect();
        let data = |(name, json): &(&str, String)| {
            format!("<script type=\"application/json\" id=\"{name}\">{json}</script>\n")
        };
        let data: String = self.embedded_data.iter().map(data).collect();
        let lead: Html = self.intro.iter().cloned().collect();
        let body: Html = self.body.iter().cloned().collect();
        format!(
            "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
             <meta http-equiv=\"Content-Security-Policy\" content=\"{CONTENT_SECURITY_POLICY}\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
             <title>{title}</title>\n<style>\n{styles}</style>\n</head>\n<body>\n\
             <header><div class=\"top\"><h1>{title}</h1>{}</div>{lead}</header>\n<main>{body}</main>\n\
             {data}{scripts}</body>\n</html>\n",
            self.verdict_badge
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn user_text_cannot_close_the_title_or_data_element() {
        let evil = "</title></script><script>alert(1)</script>";
        let page = HtmlPage::new(evil).with_json_data("run", &json!({ evil: evil })).render();
        assert!(!page.contains("alert(1)</script>"), "{page}");
        let data = page.split("id=\"run\">").nth(1).unwrap().split("</script>").next().unwrap();
        let read: Value = serde_json::from_str(data).unwrap();
        assert_eq!(read[evil], evil);
    }
}
