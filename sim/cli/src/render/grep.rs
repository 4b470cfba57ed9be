//! The pattern of `run --grep`.

use std::error::Error;

use regex_automata::Input;
use regex_automata::dfa::{Automaton, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;
use report::run::logs::LineMatcher;
use util::Invalid;

/// The memory that compiling a pattern may use. A DFA can be exponential in the pattern's length.
const PATTERN_BYTES_MAX: usize = 2 << 20;

/// A regular expression that may match anywhere in a line. Its character classes are ASCII.
#[derive(Clone, Debug)]
pub struct LogPattern(Box<dense::DFA<Vec<u32>>>);

impl LogPattern {
    /// Compiles a pattern in the syntax of the `regex` crate.
    pub fn parse(pattern: &str) -> Result<LogPattern, Invalid> {
        let limit = Some(PATTERN_BYTES_MAX);
        let built = dense::Builder::new()
            .syntax(syntax::Config::new().unicode(false).utf8(false))
            .thompson(thompson::Config::new().utf8(false).nfa_size_limit(limit))
            .configure(dense::Config::new().dfa_size_limit(limit).determinize_size_limit(limit))
            .build(pattern);
        Ok(built.map(|dfa| LogPattern(Box::new(dfa))).map_err(|error| root_cause(&error))?)
    }
}

impl LineMatcher for LogPattern {
    fn matches(&self, text: &str) -> bool {
        self.0.try_search_fwd(&Input::new(text).earliest(true)).is_ok_and(|found| found.is_some())
    }
}

fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_matches_anywhere_unless_anchored() {
        let matches = |pattern, text| LogPattern::parse(pattern).unwrap().matches(text);
        assert!(matches(r"\bterm \d+|vote", "né: term 12"));
        assert!(matches("(?i)ERROR.*é", "an error in café"));
        assert!(matches(r"^fsync\(", "fsync(3) = 0"));
        assert!(!matches(r"^sync\(", "fsync(3) = 0"));
        assert!(LogPattern::parse("fsync(").unwrap_err().contains("unclosed group"));
    }
}
