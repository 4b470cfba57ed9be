//! The arguments of `--choose`, `--derive` and `--vary`, which a scenario's `[tune]` table has in
//! the same form.

use util::{Invalid, invalid};

use super::quantity::Quantity;

/// Which end of the values that hold is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    Smallest,
    Largest,
}

/// A setting to choose.
#[derive(Clone, Debug, PartialEq)]
pub struct Choice {
    pub(super) name: String,
    pub(super) goal: Goal,
    pub(super) at_least: Option<Quantity>,
    pub(super) at_most: Option<Quantity>,
}

impl Choice {
    /// Parses `[min|max] NAME [>= VALUE] [<= VALUE]`.
    pub fn parse(text: &str) -> Result<Choice, Invalid> {
        let spaced = text.replace(">=", " >= ").replace("<=", " <= ");
        let words: Vec<&str> = spaced.split_whitespace().collect();
        let (goal, name, limits) = match words.as_slice() {
            ["min", name, limits @ ..] if is_name(name) => (Goal::Smallest, name, limits),
            ["max", name, limits @ ..] if is_name(name) => (Goal::Largest, name, limits),
            [name, limits @ ..] if is_name(name) => (Goal::Smallest, name, limits),
            _ => return Err(CHOICE_SYNTAX.into()),
        };
        let mut choice = Choice { name: name.to_string(), goal, at_least: None, at_most: None };
        for limit in limits.chunks(2) {
            match limit {
                [">=", value] if choice.at_least.is_none() => {
                    choice.at_least = Some(positive(value)?)
                }
                ["<=", value] if choice.at_most.is_none() => {
                    choice.at_most = Some(positive(value)?)
                }
                _ => return Err(CHOICE_SYNTAX.into()),
            }
        }
        Ok(choice)
    }
}

const CHOICE_SYNTAX: &str = "expected a setting, as in `election_ms`, `election_timeout >= 150ms` or \
    `max snapshot_every <= 1000`; --set gives its starting value";

/// A setting that follows from another.
#[derive(Clone, Debug, PartialEq)]
pub struct Derivation {
    pub(super) name: String,
    pub(super) source: String,
    factor: Factor,
    offset: Option<Quantity>,
}

/// How a derived setting follows from its source.
#[derive(Clone, Debug, PartialEq)]
enum Factor {
    /// The result has the unit of the source.
    Plain(f64),
    /// The source is a plain number, and the result has this unit: `election_ms * 10ms`.
    WithUnit(Quantity),
}

impl Derivation {
    /// Parses `NAME = SOURCE`, optionally followed by `* FACTOR` or `/ DIVISOR`, and by `+ OFFSET`.
    pub fn parse(text: &str) -> Result<Derivation, Invalid> {
        let syntax_error = || {
            "expected a setting as a multiple of another, as in `heartbeat_ms = election_ms / 10`"
                .to_string()
        };
        let (name, formula) = text.split_once('=').ok_or_else(syntax_error)?;
        let (formula, offset) = match formula.split_once('+') {
            Some((product, offset)) => (product, Some(positive(offset)?)),
            None => (formula, None),
        };
        let (source, operation) =
            formula.split_at(formula.find(['*', '/']).unwrap_or(formula.len()));
        let factor = match operation.split_at_checked(1) {
            None => Factor::Plain(1.0),
            Some((operator, operand)) => match (operator, positive(operand)?) {
                ("*", factor) if factor.is_plain_number() => Factor::Plain(factor.amount),
                ("*", factor) => Factor::WithUnit(factor),
                (_, divisor) if divisor.is_plain_number() => Factor::Plain(1.0 / divisor.amount),
                _ => return Err(invalid!("the divisor `{}` must not have a unit", operand.trim())),
            },
        };
        let [name, source] = [name, source].map(|it| it.trim().to_string());
        (is_name(&name) && is_name(&source))
            .then_some(Derivation { name, source, factor, offset })
            .ok_or_else(|| syntax_error().into())
    }

    /// The derived value if the source has `value`, or `None` if the units do not fit.
    pub(super) fn apply(&self, value: &Quantity) -> Option<Quantity> {
        let product = match &self.factor {
            Factor::Plain(factor) => value.scaled(*factor),
            Factor::WithUnit(factor) => {
                value.is_plain_number().then(|| factor.scaled(value.amount))?
            }
        };
        self.offset.as_ref().map_or(Some(product.clone()), |offset| product.plus(offset))
    }
}

/// The variable whose values are the rows of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variation {
    pub(super) name: String,
    pub(super) values: Vec<String>,
}

impl Variation {
    /// Parses `NAME=A,B`, or `NAME=A|B` for values that contain commas.
    pub fn parse(text: &str) -> Result<Variation, Invalid> {
        let (name, list) = text.split_once('=').unwrap_or((text, ""));
        let separator = if list.contains('|') { '|' } else { ',' };
        let values: Vec<String> = list.split(separator).map(|it| it.trim().to_string()).collect();
        if !is_name(name.trim()) || values.iter().any(String::is_empty) {
            return Err("expected a setting and its values, as in `payload=10KB,1MB`".into());
        }
        Ok(Variation { name: name.trim().into(), values })
    }
}

fn is_name(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c))
}

fn positive(text: &str) -> Result<Quantity, Invalid> {
    Quantity::parse(text).filter(|it| it.amount > 0.0 && !it.is_range()).ok_or_else(|| {
        invalid!(
            "`{}` is not a positive number, duration or size, such as 10, 150ms or 4MB",
            text.trim()
        )
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn choice_has_a_goal_and_limits() {
        let choice = Choice::parse("max snapshot_every>=10 <= 1000").unwrap();
        assert_eq!((choice.name.as_str(), choice.goal), ("snapshot_every", Goal::Largest));
        assert_eq!([choice.at_least, choice.at_most], ["10", "1000"].map(Quantity::parse));
        assert_eq!(Choice::parse("max").unwrap().goal, Goal::Smallest, "a setting named `max`");
        for invalid in ["", "a=5", "a b", "a < 5", "a >= 0", "a >= 1 >= 2", "a <=", "a <= 1..2"] {
            assert!(Choice::parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn derived_value_has_the_unit_of_its_source_or_of_its_factor() {
        let derive = |text, source| {
            let value = Derivation::parse(text).unwrap().apply(&Quantity::parse(source).unwrap());
            value.map_or("no value".into(), |it| it.to_string())
        };
        assert_eq!(derive("heartbeat_ms = election_ms / 10", "1200"), "120");
        assert_eq!(derive("load=election_ms*10ms", "1200"), "12s");
        assert_eq!(derive("a = b * 1.5", "1s..2s"), "1500ms..3s");
        assert_eq!(derive("a = b", "4MB"), "4MB");
        assert_eq!(derive("a = b * 4ms + 4s", "250"), "5s");
        assert_eq!(derive("a = b + 1s", "1s..2s"), "2s..3s");
        assert_eq!([derive("a = b + 1", "1s"), derive("a = b * 1ms", "1s")], ["no value"; 2]);
        for invalid in ["a", "a =", "a = b - 1", "a = b / 0", "a = b / 1s", "a = b * c"] {
            assert!(Derivation::parse(invalid).is_err(), "{invalid}");
        }
    }

    proptest! {
        #[test]
        fn parsers_never_panic(text in "[a-c0-9 <>=*/.,|é]{0,20}") {
            let _ = (Choice::parse(&text), Derivation::parse(&text), Variation::parse(&text));
        }
    }
}
