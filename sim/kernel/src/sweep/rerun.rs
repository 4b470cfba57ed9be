//! Second runs within a sweep: every seed that fails, and one of twenty of the others, is run once more in
//! another worker, after other seeds and in perturbed surroundings, and must give the same line, digest and
//! all. Which of the others depends on the seed alone, so an interrupted sweep asks for the same ones. What
//! differs is `flaky`, a verdict of its own: neither of its runs can be believed. A second run leaves
//! `again` in the line of its seed: `same` or `differs`.
//!
//! Left out: seeds whose worker died or took too long. Each had its second run at once, in a fresh worker.

use seed::digest::Digest;
use seed::outcome::{Class, Verdict, Violation};

use crate::result::{Rerun, SeedResult};

/// One of so many seeds that do not fail is run again.
const ONE_OF: u128 = 20;

/// Whether a result wants a second run.
pub fn wanted(run: &SeedResult) -> bool {
    run.ran() && (run.verdict == Verdict::Fail || chosen(run.seed))
}

fn chosen(seed: u64) -> bool {
    let mut digest = Digest::default();
    digest.add(|b| b.extend_from_slice(format!("again {seed}").as_bytes()));
    u128::from_str_radix(&digest.hex(), 16).is_ok_and(|hash| hash.is_multiple_of(ONE_OF))
}

/// The result of a seed that was run twice.
pub fn compare(first: SeedResult, second: &SeedResult) -> SeedResult {
    if first == *second {
        return SeedResult { again: Some(Rerun::Same), ..first };
    }
    let text = difference(&first, second);
    let mut run = first;
    run.violations
        .insert(0, Violation { check: "again".to_string(), at_ns: 0, hosts: Vec::new(), text });
    run.verdict = Verdict::Flaky;
    run.class = Some(Class::Nondeterminism);
    run.again = Some(Rerun::Differs);
    run
}

/// One sentence about two runs that are not the same.
fn difference(a: &SeedResult, b: &SeedResult) -> String {
    let describe = |run: &SeedResult| {
        let class = run.class.map_or(String::new(), |class| format!(" {}", class.word()));
        let digest = match run.violations.first() {
            Some(why) if !run.ran() => format!("none, {:?}", why.text),
            _ => run.digest.chars().take(12).collect(),
        };
        format!("{}{class} {digest}", run.verdict.word())
    };
    if a.digest != b.digest {
        return format!("two runs, two digests: {}; {}", describe(a), describe(b));
    }
    // The fields are compared as JSON, so that they have the names that the user sees.
    let [first, second] = [a, b].map(|run| serde_json::to_value(run).unwrap_or_default());
    let fields = first.as_object().into_iter().flatten();
    let differing = fields.filter(|(name, value)| second.get(name) != Some(value));
    let names: Vec<&str> = differing.map(|(name, _)| name.as_str()).collect();
    format!("two runs with digest {} differ in {}", describe(a), names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(seed: u64, verdict: Verdict, digest: &str) -> SeedResult {
        SeedResult { digest: digest.to_string(), ..SeedResult::empty("swarm", seed, verdict) }
    }

    #[test]
    fn every_failure_and_one_of_twenty_others() {
        let passing = (0..20_000).filter(|seed| wanted(&run(*seed, Verdict::Pass, "ab"))).count();
        assert!((900..1_100).contains(&passing), "{passing} of 20000");
        assert!((0..100).all(|seed| wanted(&run(seed, Verdict::Fail, "ab"))));
        assert!((0..100).all(|seed| !wanted(&run(seed, Verdict::Fail, ""))), "a worker died of it");
    }

    #[test]
    fn a_difference_of_any_kind_is_flaky() {
        let first = run(3, Verdict::Pass, "abcdefabcdefabcdef");
        let same = compare(first.clone(), &first);
        assert_eq!((same.again, same.verdict), (Some(Rerun::Same), Verdict::Pass));
        let other = compare(first.clone(), &run(3, Verdict::Fail, "fedcba"));
        assert_eq!((other.again, other.verdict), (Some(Rerun::Differs), Verdict::Flaky));
        let text = &other.violations[0].text;
        assert!(text.contains("pass abcdefabcdef;") && text.contains("fail fedcba"), "{text}");
        let polls = SeedResult { polls: 8, ..first.clone() };
        let text = &compare(first, &polls).violations[0].text;
        assert!(text.ends_with("differ in polls"), "{text}");
    }
}
