//! The determinism check of a sweep. Every failing seed, and one in twenty of the others, is run a
//! second time: in another worker, after other seeds and in a perturbed environment. Both runs must
//! produce the same result, including the digest. The selection depends only on the seed, so a
//! resumed sweep selects the same seeds. A search leaves out some failures; see `repeated_failures`.
//!
//! If the runs differ, neither can be trusted and the verdict is `flaky`. The result's `again`
//! field records `same` or `differs`.
//!
//! Seeds whose worker died or timed out are not selected, because they were already retried in a
//! new worker.

use explain::result::{RerunComparison, SeedResult};
use record::digest::Digest;
use seed::outcome::{FailureClass, Verdict, Violation};

/// One in this many non-failing seeds is run a second time.
const RERUN_ONE_IN: u128 = 20;

/// Returns whether the seed must be run a second time.
pub(crate) fn needs_rerun(run: &SeedResult) -> bool {
    run.has_run() && (run.verdict == Verdict::Fail || is_sampled_for_rerun(run.seed))
}

/// Returns whether the seed is run a second time whatever its verdict.
pub(crate) fn is_sampled_for_rerun(seed: u64) -> bool {
    let mut digest = Digest::default();
    digest.add(|b| b.extend_from_slice(format!("again {seed}").as_bytes()));
    u128::from_str_radix(&digest.hex(), 16).is_ok_and(|hash| hash.is_multiple_of(RERUN_ONE_IN))
}

/// Combines the two runs of a seed into one result, which is flaky if they differ.
pub(crate) fn combine_with_rerun_result(first: SeedResult, second: &SeedResult) -> SeedResult {
    if second.killed_its_worker() && second.class == Some(FailureClass::Time) {
        // A busy machine can cause a timeout, so it is no evidence of nondeterminism.
        return if first.verdict == Verdict::Fail { first } else { second.clone() };
    }
    if first.without_notes() == second.without_notes() {
        return SeedResult { again: Some(RerunComparison::Same), ..first };
    }
    let text = describe_difference(&first.without_notes(), &second.without_notes());
    let mut run = first;
    run.violations
        .insert(0, Violation { check: "again".to_string(), at_ns: 0, hosts: Vec::new(), text });
    run.verdict = Verdict::Flaky;
    run.class = Some(FailureClass::Nondeterminism);
    run.again = Some(RerunComparison::Differs);
    run
}

/// Describes how two runs differ, in one sentence.
fn describe_difference(a: &SeedResult, b: &SeedResult) -> String {
    let describe = |run: &SeedResult| {
        let class = run.class.map_or(String::new(), |class| format!(" {}", class.word()));
        let digest = match run.violations.first() {
            Some(why) if !run.has_run() => format!("none, {:?}", why.text),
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

    fn seed_result(seed: u64, verdict: Verdict, digest: &str) -> SeedResult {
        SeedResult { digest: digest.to_string(), ..SeedResult::empty("swarm", seed, verdict) }
    }

    #[test]
    fn every_failure_and_one_in_twenty_passes_is_rerun() {
        let passing = (0..20_000)
            .filter(|seed| needs_rerun(&seed_result(*seed, Verdict::Pass, "ab")))
            .count();
        assert!((900..1_100).contains(&passing), "{passing} of 20000");
        assert!((0..100).all(|seed| needs_rerun(&seed_result(seed, Verdict::Fail, "ab"))));
        assert!(
            (0..100).all(|seed| !needs_rerun(&seed_result(seed, Verdict::Fail, ""))),
            "a seed that killed its worker is not rerun"
        );
    }

    #[test]
    fn timeout_in_the_second_run_is_not_nondeterminism() {
        let worker_death = |class| SeedResult { class, ..seed_result(3, Verdict::Fail, "") };
        let timeout = worker_death(Some(FailureClass::Time));
        let pass = seed_result(3, Verdict::Pass, "ab");
        assert_eq!(combine_with_rerun_result(pass.clone(), &timeout), timeout);
        let failure = seed_result(3, Verdict::Fail, "ab");
        assert_eq!(combine_with_rerun_result(failure.clone(), &timeout), failure);
        let crash = worker_death(Some(FailureClass::Died));
        assert_eq!(combine_with_rerun_result(pass, &crash).verdict, Verdict::Flaky);
    }

    #[test]
    fn any_difference_is_flaky() {
        let first = seed_result(3, Verdict::Pass, "abcdefabcdefabcdef");
        let same = combine_with_rerun_result(first.clone(), &first);
        assert_eq!((same.again, same.verdict), (Some(RerunComparison::Same), Verdict::Pass));
        let other =
            combine_with_rerun_result(first.clone(), &seed_result(3, Verdict::Fail, "fedcba"));
        assert_eq!((other.again, other.verdict), (Some(RerunComparison::Differs), Verdict::Flaky));
        let text = &other.violations[0].text;
        assert!(text.contains("pass abcdefabcdef;") && text.contains("fail fedcba"), "{text}");
        let polls = SeedResult { polls: 8, ..first.clone() };
        let text = &combine_with_rerun_result(first, &polls).violations[0].text;
        assert!(text.ends_with("differ in polls"), "{text}");
    }
}
