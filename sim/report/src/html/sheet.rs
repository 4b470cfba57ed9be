//! The frame of every page: title and verdict, sentences below them, sections, data, scripts. The page may
//! load nothing and send nothing: its own policy forbids it, so an opened file stays between its reader and
//! their disk. Without scripts the text, the tables and the commands are still there.

use serde::Serialize;

use super::markup::{Html, text};

const STYLE: &str = include_str!("sheet.css");
const SCRIPT: &str = include_str!("sheet.js");
const POLICY: &str = "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; \
                      img-src data:; base-uri 'none'; form-action 'none'";

/// How good the news is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// As it should be.
    Good,
    /// To be noticed.
    Warn,
    /// A failure.
    Bad,
}

/// Data as it stands in a page.
pub fn embedded(value: &impl Serialize) -> String {
    // Within strings, the only place where it can be, this is the same character.
    kernel::json::to_string(value).replace('<', "\\u003c")
}

/// A page in the making.
#[derive(Debug)]
pub struct Sheet {
    title: String,
    badge: Html,
    lead: Vec<Html>,
    body: Vec<Html>,
    /// Names with their embedded JSON.
    data: Vec<(&'static str, String)>,
    styles: Vec<&'static str>,
    scripts: Vec<&'static str>,
}

impl Sheet {
    /// A page with this title and nothing on it.
    pub fn new(title: &str) -> Sheet {
        Sheet {
            title: title.to_string(),
            badge: Html::default(),
            lead: Vec::new(),
            body: Vec::new(),
            data: Vec::new(),
            styles: Vec::new(),
            scripts: Vec::new(),
        }
    }

    /// The verdict, beside the title.
    pub fn badge(mut self, tone: Tone, word: &str) -> Sheet {
        let class = match tone {
            Tone::Good => "badge good",
            Tone::Warn => "badge warn",
            Tone::Bad => "badge bad",
        };
        self.badge = Html::element("span", class, [text(word)]);
        self
    }

    /// One more line below the title.
    pub fn lead(mut self, line: Html) -> Sheet {
        self.lead.push(Html::element("p", "", [line]));
        self
    }

    /// One more section. One without a heading takes the page's whole width.
    pub fn section(mut self, heading: &str, content: Html) -> Sheet {
        let class = if heading.is_empty() { "wide" } else { "" };
        let heading = (!heading.is_empty()).then(|| Html::element("h2", "", [text(heading)]));
        self.body.push(Html::element("section", class, heading.into_iter().chain([content])));
        self
    }

    /// What a script reads by `sheet.data(name)`.
    pub fn data(mut self, name: &'static str, value: &impl Serialize) -> Sheet {
        self.data.push((name, embedded(value)));
        self
    }

    /// A style sheet of this kind of page.
    pub fn style(mut self, css: &'static str) -> Sheet {
        self.styles.push(css);
        self
    }

    /// A script of this kind of page: a module of its own, which finds what all pages share in `sheet`.
    pub fn script(mut self, js: &'static str) -> Sheet {
        self.scripts.push(js);
        self
    }

    /// The whole file.
    pub fn render(&self) -> String {
        let title = text(&self.title);
        let styles: String = std::iter::once(&STYLE).chain(&self.styles).copied().collect();
        let script = |js: &&str| format!("<script type=\"module\">\n{js}</script>\n");
        let scripts: String = std::iter::once(&SCRIPT).chain(&self.scripts).map(script).collect();
        let data = |(name, json): &(&str, String)| {
            format!("<script type=\"application/json\" id=\"{name}\">{json}</script>\n")
        };
        let data: String = self.data.iter().map(data).collect();
        let lead: Html = self.lead.iter().cloned().collect();
        let body: Html = self.body.iter().cloned().collect();
        format!(
            "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
             <meta http-equiv=\"Content-Security-Policy\" content=\"{POLICY}\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
             <title>{title}</title>\n<style>\n{styles}</style>\n</head>\n<body>\n\
             <header><div class=\"top\"><h1>{title}</h1>{}</div>{lead}</header>\n<main>{body}</main>\n\
             {data}{scripts}</body>\n</html>\n",
            self.badge
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn users_text_ends_neither_title_nor_data() {
        let evil = "</title></script><script>alert(1)</script>";
        let page = Sheet::new(evil).data("run", &json!({ evil: evil })).render();
        assert!(!page.contains("alert(1)</script>"), "{page}");
        let data = page.split("id=\"run\">").nth(1).unwrap().split("</script>").next().unwrap();
        let read: Value = serde_json::from_str(data).unwrap();
        assert_eq!(read[evil], evil);
    }
}
