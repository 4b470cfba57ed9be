//! The set of seeds in a sweep: a half-open range, or one shard of it.
//!
//! Shard i of n has the seeds for which `seed % n == i - 1`. The shards of any range are therefore
//! similar in size and in content, and extending the range never moves a seed to another shard.
//!
//! Not supported: contiguous shards, which would change whenever the end of the range does.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use seed::registry::unknown_name_error;
use util::{Invalid, invalid};

/// The maximum number of shards.
const SHARDS_MAX: u64 = 10_000;

/// One part of a sweep that is split across several machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The index of this shard, starting at 1.
    pub number: u64,
    /// The total number of shards.
    pub shard_count: u64,
}

/// The default is a single shard that covers the whole sweep.
impl Default for Shard {
    fn default() -> Shard {
        Shard { number: 1, shard_count: 1 }
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.shard_count)
    }
}

/// Seeds of a range that belong to a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeedSet {
    /// The range, half-open.
    pub range: Range<u64>,
    /// The shard.
    pub shard: Shard,
    /// The explicit seeds, if they come from a file. All of them are in the range and the shard.
    pub explicit_seeds: Option<Arc<BTreeSet<u64>>>,
}

impl From<Range<u64>> for SeedSet {
    fn from(range: Range<u64>) -> SeedSet {
        SeedSet::from_range(range, Shard::default())
    }
}

impl fmt::Display for SeedSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.range.start, self.range.end)?;
        if self.explicit_seeds.is_some() {
            f.write_str(" as listed")?;
        }
        if self.shard.shard_count > 1 { write!(f, " shard {}", self.shard) } else { Ok(()) }
    }
}

impl SeedSet {
    /// Returns the seeds of `range` that belong to `shard`.
    pub fn from_range(range: Range<u64>, shard: Shard) -> SeedSet {
        SeedSet { range, shard, explicit_seeds: None }
    }

    /// Parses a seed list, and returns the seeds for `scenario` that belong to `shard`. Each line
    /// has a seed, optionally followed by a scenario name. Errors start with the line number.
    pub fn parse_list(text: &str, scenario: &str, shard: Shard) -> Result<SeedSet, Invalid> {
        let mut all = BTreeSet::new();
        for (number, line) in (1..).zip(text.lines()) {
            let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
            let Some(seed) = words.next() else { continue };
            let seed = self::parse_seed(seed).map_err(|why| invalid!("{number}: {why}"))?;
            let name = words.next();
            if seed == u64::MAX || name.is_some_and(|name| name.parse::<u64>().is_ok()) {
                return Err(invalid!(
                    "{number}: expected one seed per line, with a value below {}",
                    u64::MAX
                ));
            }
            all.extend(name.is_none_or(|name| name == scenario).then_some(seed));
        }
        all.retain(|seed| seed % shard.shard_count == shard.number - 1);
        let range = all.first().zip(all.last()).map_or(0..0, |(first, last)| *first..last + 1);
        Ok(SeedSet { range, shard, explicit_seeds: Some(Arc::new(all)) })
    }

    /// Returns the first seed that is at least `from`.
    pub fn first_at_or_after(&self, from: u64) -> Option<u64> {
        if let Some(listed) = &self.explicit_seeds {
            return listed.range(from..).next().copied();
        }
        let from = from.max(self.range.start);
        let Shard { number, shard_count } = self.shard;
        let ahead = (number - 1 + shard_count - from % shard_count) % shard_count;
        from.checked_add(ahead).filter(|seed| *seed < self.range.end)
    }

    /// Whether the set contains `seed`.
    pub fn contains(&self, seed: u64) -> bool {
        self.first_at_or_after(seed) == Some(seed)
    }

    /// The number of seeds in the set.
    pub fn count(&self) -> u64 {
        if let Some(listed) = &self.explicit_seeds {
            return listed.len() as u64;
        }
        let first = self.first_at_or_after(self.range.start);
        first.map_or(0, |first| (self.range.end - first).div_ceil(self.shard.shard_count))
    }
}

/// Checks the scenario names in a seed list against the scenarios being `swept` and those that are
/// `known`.
///
/// It is an error if the list names a scenario that does not exist, and has no seed for a swept
/// one. Otherwise skipped lines cause at most a warning, because one list is often shared by a job
/// per scenario. Errors and warnings start with a line number.
pub fn check_seed_list_scenarios(
    text: &str,
    swept: &[String],
    known: &[String],
) -> Result<Option<String>, Invalid> {
    let mut any_swept = false;
    let mut others = Vec::new();
    for (number, line) in (1u64..).zip(text.lines()) {
        let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
        match (words.next(), words.next()) {
            (None, _) => {}
            (_, Some(name)) if swept.iter().all(|s| s != name) => others.push((number, name)),
            _ => any_swept = true,
        }
    }
    let misspelt = others.iter().find(|(_, name)| known.iter().all(|k| k != name));
    let misspelt = misspelt.map(|(number, name)| {
        let names = swept.iter().chain(known).map(String::as_str);
        format!("{number}: {}", unknown_name_error("scenario", name, names))
    });
    match (misspelt, others.first()) {
        (Some(misspelt), _) if !any_swept => Err(misspelt.into()),
        (None, Some((number, name))) if !any_swept => Ok(Some(format!(
            "{number}: this seed is for `{name}`, and the list has no seed for `{}`; use `sweep \
             all` to run all listed seeds",
            swept.join("`, `")
        ))),
        (misspelt, _) => Ok(misspelt),
    }
}

/// Returns the given seed, or else `MADSIM_TEST_SEED`, or else 0.
pub(crate) fn seed_or_default(given: Option<u64>) -> Result<u64, Invalid> {
    match (given, std::env::var("MADSIM_TEST_SEED")) {
        (Some(seed), _) => Ok(seed),
        (None, Ok(text)) => parse_seed(&text).map_err(|why| invalid!("MADSIM_TEST_SEED: {why}")),
        (None, Err(_)) => Ok(0),
    }
}

/// Parses `7` or `0x1f`.
pub fn parse_seed(text: &str) -> Result<u64, Invalid> {
    let text = text.trim();
    if text.contains('/') {
        return Err(invalid!(
            "`{text}` is not a seed; copy the whole `SEED/AIM` that the search printed"
        ));
    }
    let clean: String = text.chars().filter(|c| *c != '_').collect();
    let parsed = match clean.strip_prefix("0x") {
        Some(hex) => u64::from_str_radix(hex, 16),
        None => clean.parse(),
    };
    parsed
        .map_err(|_| invalid!("`{text}` is not a seed; expected an integer from 0 to {}", u64::MAX))
}

/// Parses `A..B`, half-open.
pub fn parse_seed_range(text: &str) -> Result<Range<u64>, Invalid> {
    let Some((from, to)) = text.split_once("..") else {
        return Err(invalid!("`{text}` is not a range of seeds; expected A..B, such as 0..200"));
    };
    if to.starts_with('=') {
        return Err(
            "inclusive seed ranges are not supported; use the half-open A..B, which excludes B"
                .into(),
        );
    }
    let from = parse_seed(from)?;
    let to = parse_seed(to)?;
    if from >= to {
        return Err(invalid!(
            "the seed range {from}..{to} is empty; the end must be greater than the start"
        ));
    }
    Ok(from..to)
}

/// Parses `1/4`.
pub fn parse_shard(text: &str) -> Result<Shard, Invalid> {
    let invalid =
        || format!("`{text}` is not a shard; expected I/N with I from 1 to N, such as 1/4");
    let (number, of) = text.split_once('/').ok_or_else(invalid)?;
    let number: u64 = number.trim().parse().map_err(|_| invalid())?;
    let of: u64 = of.trim().parse().map_err(|_| invalid())?;
    if of > SHARDS_MAX {
        return Err(invalid!("too many shards: {of}; the maximum is {SHARDS_MAX}"));
    }
    if number == 0 || number > of {
        Err(invalid().into())
    } else {
        Ok(Shard { number, shard_count: of })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn collect_seeds(seeds: &SeedSet) -> Vec<u64> {
        let mut out = Vec::new();
        let mut from = 0;
        while let Some(seed) = seeds.first_at_or_after(from) {
            out.push(seed);
            from = seed + 1;
        }
        out
    }

    #[test]
    fn seed_list_is_filtered_by_scenario() {
        let listed = |text| SeedSet::parse_list(text, "swarm", Shard::default());
        let seeds = listed("# failed\r\n61 swarm\r\n\r\n 7\n9 other\n0x10 # old\n7\n").unwrap();
        assert_eq!(
            (collect_seeds(&seeds), seeds.count(), seeds.contains(8)),
            (vec![7, 16, 61], 3, false)
        );
        assert_eq!(listed("").unwrap().count(), 0);
        assert!(listed("1\nx").unwrap_err().starts_with("2: `x` is not a seed"));
        assert!(listed("1 2 3").unwrap_err().contains("one seed"));
    }

    #[test]
    fn unknown_scenario_in_seed_list_is_reported() {
        let check = |text| check_seed_list_scenarios(text, &["tiny".into()], &["swarm".into()]);
        assert_eq!(check("# none failed\n"), Ok(None));
        assert_eq!(check("3 swarm\n4 tiny\n"), Ok(None));
        assert_eq!(check("3 swarm\n4\n"), Ok(None));
        let misspelt = "2: unknown scenario `tniy`; did you mean `tiny`?".to_string();
        assert_eq!(check("3 swarm\n5 tniy\n"), Err(misspelt.clone().into()));
        assert_eq!(check("3 tiny\n5 tniy\n"), Ok(Some(misspelt)));
        assert!(check("\n3 swarm\n").unwrap().unwrap().starts_with("2: this seed is for `swarm`"));
    }

    #[test]
    fn shards_are_counted_from_one() {
        assert_eq!(parse_shard("1/4"), Ok(Shard { number: 1, shard_count: 4 }));
        for wrong in ["0/4", "5/4", "1", "1/0", "a/b", "1/99999", ""] {
            assert!(parse_shard(wrong).is_err(), "{wrong}");
        }
        let seeds = SeedSet::from_range(10..20, parse_shard("2/4").unwrap());
        assert_eq!(collect_seeds(&seeds), [13, 17]);
        assert_eq!(seeds.to_string(), "10..20 shard 2/4");
        assert_eq!(SeedSet::from(3..5).to_string(), "3..5");
    }

    proptest! {
        #[test]
        fn shards_partition_the_range(from in 0u64..99, len in 1u64..99, shard_count in 1u64..9) {
            let range = from..from + len;
            let mut union = Vec::new();
            for number in 1..=shard_count {
                let seeds = SeedSet::from_range(range.clone(), Shard { number, shard_count });
                let mine = collect_seeds(&seeds);
                prop_assert_eq!(mine.len() as u64, seeds.count());
                prop_assert!(mine.iter().all(|s| seeds.contains(*s)));
                union.extend(mine);
            }
            union.sort_unstable();
            prop_assert_eq!(union, range.collect::<Vec<_>>());
        }

        #[test]
        fn shards_near_u64_max_do_not_overflow(number in 1u64..5) {
            let seeds = SeedSet::from_range(u64::MAX - 9..u64::MAX, Shard { number, shard_count: 4 });
            prop_assert_eq!(collect_seeds(&seeds).len() as u64, seeds.count());
        }
    }
}
