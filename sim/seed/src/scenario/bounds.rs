//! `check.bounds`: limits on metrics, which fail a run that exceeds them.

use config::doc::SettingsReader;
use util::{Invalid, invalid};

use super::Compare;
use crate::condition::validate_quantity;

pub(crate) const BOUNDS_KEY: &str = "check.bounds";

/// A comparison that a metric must satisfy.
#[derive(Clone, Debug)]
pub(crate) struct Bound {
    /// The bound as written.
    pub text: String,
    pub metric: String,
    pub compare: Compare,
    /// The value as written. Its unit is known only once the metric has been reported.
    pub value: String,
}

impl Bound {
    fn parse(text: &str) -> Result<Bound, Invalid> {
        let Some((metric, compare, value)) = Compare::split(text).filter(|it| !it.0.is_empty())
        else {
            return Err(invalid!(
                "`{text}` is not a bound; write a metric, `<=`, `>=` or `==`, and a value, as in \
                 \"write_p99 <= 50ms\""
            ));
        };
        validate_quantity(value).map_err(|why| invalid!("`{text}`: {why}"))?;
        Ok(Bound { text: text.into(), metric: metric.into(), compare, value: value.into() })
    }

    /// Parses bounds that are separated by commas, which is how `--set` gives several.
    pub(super) fn parse_list(text: &str) -> impl Iterator<Item = Result<Bound, Invalid>> {
        text.split(',').map(str::trim).filter(|it| !it.is_empty()).map(Bound::parse)
    }
}

pub(super) fn read_bounds(r: &mut SettingsReader<'_>) -> Vec<Bound> {
    let mut bounds = Vec::new();
    for bound in r.read_list("check", "bounds").iter().flat_map(|text| Bound::parse_list(text)) {
        match bound {
            Ok(bound) => bounds.push(bound),
            Err(why) => r.add_problem(BOUNDS_KEY, why),
        }
    }
    bounds
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn list_has_a_bound_or_an_error_for_each_item() {
        let parsed: Vec<_> =
            Bound::parse_list("write_p99<=5ms, acks >= 9,, acks < 9, a == b").collect();
        let [latency, acks, strict, word] = parsed.try_into().unwrap();
        assert_eq!(latency.unwrap().value, "5ms");
        assert_eq!(acks.unwrap().compare, Compare::AtLeast);
        assert!(strict.unwrap_err().contains("`<=`, `>=` or `==`"));
        assert!(word.unwrap_err().contains("neither a number nor a quantity"));
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in "[a-z<>=, 0-9.%é]{0,30}") {
            prop_assert!(Bound::parse_list(&text).count() <= text.len());
        }
    }
}
