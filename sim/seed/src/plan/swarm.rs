//! Swarm testing: settings shared by all faults of a plan, so that each seed tests a different mix.
//!
//! Each kind of fault is disabled for a whole seed with probability `kinds_off`, independently of
//! the `chance` of its entries. A run with every kind of fault hides bugs that appear only when one
//! kind acts alone for a long time.
//!
//! The outages that matter usually last just under, exactly or just over one of the system's
//! timeouts. A fault with `lasts = "around"` picks one of the timeouts that the scenario names and
//! samples a duration near it.
//!
//! Not supported: timeouts inside the node that are not settings, and sampling a setting together
//! with the outages near it.
//!
//! Source: Groce and others, "Swarm Testing", ISSTA 2012.

use hardware::draw::RandomStreams;
use host::Rng;
use host::settings::suggest_spelling;
use host::unit::{DurationRange, Ratio, nanos, parse_duration_range};
use util::{Invalid, invalid};
use xxhash_rust::xxh3::xxh3_64;

use crate::Time;

/// The keyword for a duration sampled near a timeout.
const AROUND_TIMEOUT_KEYWORD: &str = "around";

/// The `[swarm]` settings, which apply to all faults of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Swarm {
    /// The probability that a seed disables a given kind of fault.
    pub kinds_off: Ratio,
    /// The timeouts near which `lasts = "around"` samples, in nanoseconds, sorted.
    pub around: Vec<Time>,
}

impl Swarm {
    /// Returns whether this seed disables the fault `kind`.
    pub(crate) fn disables_fault(&self, streams: &RandomStreams, kind: &str) -> bool {
        streams.stream("kind off", xxh3_64(kind.as_bytes()), 0).chance(self.kinds_off.0)
    }

    /// Returns whether every seed disables every kind of fault.
    pub(crate) fn disables_all_faults(&self) -> bool {
        self.kinds_off.0 >= 1_000_000
    }
}

/// The `lasts` key of a fault: alternative durations, one of which is chosen at random.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultDurationSpec(Vec<DurationSpec>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DurationSpec {
    Range(DurationRange),
    AroundTimeout,
}

impl FaultDurationSpec {
    /// Parses `20ms..2s`, `around`, or several of these separated by `|`.
    pub fn parse(text: &str, swarm: &Swarm) -> Result<FaultDurationSpec, Invalid> {
        let parse_one = |text: &str| match text.trim() {
            AROUND_TIMEOUT_KEYWORD if swarm.around.is_empty() => {
                Err("`around` needs a list of timeouts; name their keys in `[swarm] around = \
                     [KEY, ..]`"
                    .into())
            }
            AROUND_TIMEOUT_KEYWORD => Ok(DurationSpec::AroundTimeout),
            text if suggest_spelling(text, [AROUND_TIMEOUT_KEYWORD]).is_some() => Err(invalid!(
                "`{text}` is not a duration; did you mean `{AROUND_TIMEOUT_KEYWORD}`?"
            )),
            text => match parse_duration_range(text)? {
                span if span.max > MAX_FAULT_DURATION => {
                    Err(invalid!("`{text}` is longer than the maximum of one day"))
                }
                span => Ok(DurationSpec::Range(span)),
            },
        };
        text.split('|').map(parse_one).collect::<Result<_, _>>().map(FaultDurationSpec)
    }

    /// Whether a sample can be zero, which means until the heal phase.
    pub(crate) fn may_be_zero(&self) -> bool {
        self.0.iter().any(|it| matches!(it, DurationSpec::Range(span) if span.min.is_zero()))
    }

    /// Samples a duration, in nanoseconds.
    pub fn draw(&self, rng: &mut Rng, swarm: &Swarm) -> Time {
        match self.0[rng.below(self.0.len() as u64) as usize] {
            DurationSpec::Range(span) => rng.between(nanos(span.min), nanos(span.max)),
            DurationSpec::AroundTimeout => {
                let timeout = swarm.around[rng.below(swarm.around.len() as u64) as usize];
                let (low, high) =
                    TIMEOUT_PERCENT_BANDS[rng.below(TIMEOUT_PERCENT_BANDS.len() as u64) as usize];
                rng.between(timeout / 100 * low, timeout / 100 * high)
            }
        }
    }
}

const MAX_FAULT_DURATION: std::time::Duration = std::time::Duration::from_secs(24 * 60 * 60);

/// The ranges below, at and above a timeout, as percentages of it.
const TIMEOUT_PERCENT_BANDS: [(u64, u64); 3] = [(40, 95), (95, 105), (105, 250)];

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn test_swarm_settings() -> Swarm {
        Swarm { kinds_off: Ratio(300_000), around: vec![50_000_000, 150_000_000] }
    }

    #[test]
    fn invalid_durations_are_rejected() {
        assert!(
            FaultDurationSpec::parse("around", &Swarm::default()).unwrap_err().contains("[swarm]")
        );
        assert!(
            FaultDurationSpec::parse("around | 1ms..25h", &test_swarm_settings())
                .unwrap_err()
                .contains("day")
        );
        assert!(FaultDurationSpec::parse("around|3", &test_swarm_settings()).is_err());
        assert!(
            FaultDurationSpec::parse("arond", &test_swarm_settings())
                .unwrap_err()
                .contains("did you mean `around`?")
        );
    }

    #[test]
    fn around_samples_below_at_and_above_every_timeout() {
        let duration = FaultDurationSpec::parse("around", &test_swarm_settings()).unwrap();
        let mut seen = [0; 6];
        for n in 0..600 {
            let sampled =
                duration.draw(&mut RandomStreams::new(n).stream("t", 0, 0), &test_swarm_settings());
            for (i, timeout) in test_swarm_settings().around.iter().enumerate() {
                for (j, (low, high)) in TIMEOUT_PERCENT_BANDS.iter().enumerate() {
                    let inside = sampled >= timeout * low / 100 && sampled <= timeout * high / 100;
                    seen[i * 3 + j] += u64::from(inside);
                }
            }
        }
        assert!(seen.iter().all(|n| *n > 50), "{seen:?}");
    }

    #[test]
    fn fault_kinds_are_disabled_independently_at_the_configured_rate() {
        let off =
            |kind, seed| test_swarm_settings().disables_fault(&RandomStreams::new(seed), kind);
        let count = |kind| (0..2000).filter(|seed| off(kind, *seed)).count();
        assert!((500..700).contains(&count("crash")), "{}", count("crash"));
        let both = (0..2000).filter(|seed| off("crash", *seed) && off("pause", *seed)).count();
        assert!((120..240).contains(&both), "{both}");
    }

    proptest! {
        #[test]
        fn sampled_duration_is_within_the_range(seed: u64, low in 0u64..1000, more in 0u64..1000) {
            let duration = FaultDurationSpec::parse(&format!("{low}us..{}us", low + more), &test_swarm_settings()).unwrap();
            let sampled = duration.draw(&mut RandomStreams::new(seed).stream("t", 0, 0), &test_swarm_settings());
            prop_assert!(sampled >= low * 1000 && sampled <= (low + more) * 1000);
        }

        #[test]
        fn parsing_arbitrary_text_never_panics(text in ".{0,40}") {
            let _ = FaultDurationSpec::parse(&text, &test_swarm_settings());
        }
    }
}
