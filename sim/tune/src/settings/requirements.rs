//! Judges one run. It holds only if it shows that every requirement is met: a run that has not
//! tested one of them is inconclusive, and never counts for a value.

use seed::check::Measure;
use seed::outcome::Verdict;
use seed::scenario::Compare;
use study::row::StudyRunRow;

use super::bound::Bound;
use super::conditions::Condition;
use super::search::{Breach, Requirement};
use crate::machine::format_ns;

/// What a run shows.
#[derive(Clone, Debug, PartialEq)]
pub enum Judgement {
    Holds,
    /// Never empty.
    Breaks(Vec<Breach>),
    /// The run shows neither, for this reason.
    Inconclusive(String),
}

/// Judges a run of `condition`, whose first columns are the metrics of its bounds.
pub fn judge(condition: &Condition, row: &StudyRunRow) -> Judgement {
    let measure = |column: usize| {
        let (value, unit) = (*row.data.get(column)?)?;
        Some(Measure { name: "", value, unit })
    };
    // A metric that was cut off is only a lower bound, so it can still exceed an upper limit.
    let is_cut_off = |column: usize| row.cut_off_columns.contains(&column);
    let bounds = || condition.bounds.iter().enumerate();
    let decided =
        bounds().filter(|(column, it)| it.compare != Compare::AtLeast || !is_cut_off(*column));
    let mut breaches: Vec<Breach> =
        decided.filter_map(|(column, bound)| bound.breach(&measure(column)?)).collect();
    if let Some(violation) = &row.violation {
        let sentence = violation.text.lines().next().unwrap_or_default();
        breaches.push(Breach {
            requirement: Requirement::Check(violation.check.clone()),
            excess: 0.0,
            text: format!("{} fails ({sentence})", violation.check),
        });
    }
    if !breaches.is_empty() {
        return Judgement::Breaks(breaches);
    }

    let unproven = bounds().find_map(|(column, Bound { metric, compare, .. })| {
        if measure(column).is_none() {
            return Some(format!("the run has no metric `{metric}`"));
        }
        (is_cut_off(column) && *compare != Compare::AtLeast)
            .then(|| format!("the end of the load cut `{metric}` off; lengthen the load"))
    });
    let unfired = row.unfired_faults.first().or(row.late_faults.first());
    let reason = match row.verdict {
        Verdict::Pass => None,
        _ if row.killed_its_worker() => {
            Some("the run exceeded --memory or --seed-timeout, or crashed".into())
        }
        other => row
            .undecided
            .as_deref()
            .map(in_one_line)
            .or(unproven.clone())
            .or(Some(format!("the verdict is `{}`", other.word()))),
    };
    let reason = reason
        .or_else(|| unfired.map(|kind| format!("the fault `{kind}` did not fire during the load")))
        .or_else(|| {
            let kind = row.unmet_faults.first().filter(|_| condition.needs_effect)?;
            Some(format!("the fault `{kind}` met nothing that it could affect; add load"))
        })
        .or_else(|| {
            (row.load_ns < condition.load_min_ns).then(|| {
                let load = format_ns(row.load_ns);
                format!("the load ended after {load}, before the disruption was over; lengthen it")
            })
        })
        .or_else(|| {
            let outage_ns = measure(condition.bounds.len())?.value;
            (condition.leader_gone_from_ns? + outage_ns >= row.load_ns).then(|| {
                let load = format_ns(row.load_ns);
                format!(
                    "no member took over well within the load of {load}; lengthen it if one would"
                )
            })
        })
        .or(unproven);
    reason.map_or(Judgement::Holds, Judgement::Inconclusive)
}

/// Fits a reason into the cell of a table. Of a traceback, the last line says the most.
fn in_one_line(text: &str) -> String {
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let first = lines.next().unwrap_or_default();
    lines.next_back().map_or(first.into(), |last| format!("{first} ... {last}"))
}

#[cfg(test)]
mod tests {
    use super::super::conditions::ConditionKind;
    use super::*;

    /// Judges a run of 3 s with these JSON fields against `write_max <= 1s`.
    fn judge_fields(fields: &str, write_max_ms: Option<u64>) -> Judgement {
        let value = write_max_ms.map_or("null".into(), |ms| (ms * 1_000_000).to_string());
        let line = format!(r#"{{"cell":"c","seed":0,"units":["ms"],"values":[{value}],{fields}}}"#);
        let condition = Condition {
            kind: ConditionKind::NoFaults,
            file: String::new(),
            bounds: vec![Bound::parse("write_max <= 1s").unwrap()],
            load_min_ns: 2_000_000_000,
            needs_effect: true,
            leader_gone_from_ns: None,
        };
        judge(&condition, &StudyRunRow::parse(&line).unwrap())
    }

    const PASS: &str = r#""verdict":"pass","class":"","load_ns":3000000000"#;

    #[test]
    fn run_that_has_not_tested_everything_never_holds() {
        assert_eq!(judge_fields(PASS, Some(900)), Judgement::Holds);
        for (fields, value, reason) in [
            (PASS.to_string(), None, "no metric `write_max`"),
            (format!(r#"{PASS},"cut_off_columns":[0]"#), Some(900), "cut `write_max` off"),
            (format!(r#"{PASS},"unfired_faults":["pause"]"#), Some(900), "`pause` did not fire"),
            (format!(r#"{PASS},"late_faults":["crash"]"#), Some(900), "`crash` did not fire"),
            (format!(r#"{PASS},"unmet_faults":["pause"]"#), Some(900), "`pause` met nothing"),
            (PASS.replace("3000000000", "1000000000"), Some(900), "before the disruption was over"),
            (PASS.replace("pass", "vacuous") + r#","undecided":"no acks""#, Some(900), "no acks"),
            (
                PASS.replace("pass", "vacuous") + r#","undecided":"a\nb\n c\n""#,
                Some(900),
                "a ... c",
            ),
            (PASS.replace("pass", "unknown"), Some(900), "`unknown`"),
            (PASS.replace("pass", "fail"), Some(900), "`fail`"),
        ] {
            let judgement = judge_fields(&fields, value);
            assert!(
                matches!(&judgement, Judgement::Inconclusive(why) if why.contains(reason)),
                "{fields}: {judgement:?}"
            );
        }
    }

    #[test]
    fn metric_that_was_cut_off_can_still_exceed_its_bound() {
        let judgement = judge_fields(&format!(r#"{PASS},"cut_off_columns":[0]"#), Some(1_500));
        let Judgement::Breaks(breaches) = judgement else { panic!("{judgement:?}") };
        assert_eq!(breaches[0].text, "write_max 1.5 s > 1s");
    }
}
