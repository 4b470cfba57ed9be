//! Regular expressions that scenarios match against lines of output.

use regex_lite::Regex;
use util::{Invalid, invalid};

use crate::settings::Setting;

/// A regular expression that may match anywhere in a line. The empty pattern matches nothing.
#[derive(Clone, Debug, Default)]
pub struct LinePattern(Option<Regex>);

impl LinePattern {
    /// Whether the pattern is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Whether the pattern matches a part of `line`.
    pub fn matches(&self, line: &str) -> bool {
        self.0.as_ref().is_some_and(|regex| regex.is_match(line))
    }

    /// The text that the named group captures in `line`.
    pub fn capture<'a>(&self, line: &'a str, group: &str) -> Option<&'a str> {
        Some(self.0.as_ref()?.captures(line)?.name(group)?.as_str())
    }
}

impl PartialEq for LinePattern {
    fn eq(&self, other: &LinePattern) -> bool {
        self.show() == other.show()
    }
}

impl Eq for LinePattern {}

impl Setting for LinePattern {
    const KIND: &'static str = "pattern";

    fn parse(text: &str, _: &'static str) -> Result<LinePattern, Invalid> {
        let regex = (!text.is_empty()).then(|| Regex::new(text)).transpose();
        regex
            .map(LinePattern)
            .map_err(|why| invalid!("`{text}` is not a regular expression: {why}"))
    }

    fn show(&self) -> String {
        self.0.as_ref().map_or("", Regex::as_str).to_string()
    }
}
